//! The cluster's DNS Service and domain. weaved needs them for pods whose policies list domains, since it gets all
//! their lookups.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use k8s_openapi::api::core::v1::Service;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use crate::Agent;

/// Interval of the searches once both are known, and the longest one before
const REFRESH: Duration = Duration::from_secs(600);

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The known facts about the cluster's DNS
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClusterDns {
    pub(crate) server: Option<Ipv4Addr>,
    pub(crate) domain: Option<String>,
}

/// Keeps them current, unless the operator has given both
pub(crate) async fn follow(agent: &Agent, api: kube::Client) -> Infallible {
    let given = &agent.settings.cluster_dns;
    let services = Api::<Service>::namespaced(api, "kube-system");
    let mut pause = agent.spread_pause();
    loop {
        let mut found = given.clone();
        if found.server.is_none() {
            let listed = services.list(&ListParams::default()).await;
            found.server = listed.ok().and_then(|listed| server(&listed.items));
        }
        publish(agent, &found);
        // CoreDNS starts only once this node has its network.
        if let (Some(server), None) = (found.server, &found.domain) {
            found.domain = timeout(ANSWER_TIMEOUT, ask_for_domain(server))
                .await
                .ok()
                .flatten();
            publish(agent, &found);
        }
        if found.server.is_some() && found.domain.is_some() {
            sleep(REFRESH).await;
            continue;
        }
        tokio::select! {
            () = sleep(pause) => pause = REFRESH.min(pause * 2),
            () = agent.needs_cluster_dns.notified() => pause = agent.spread_pause(),
        }
    }
}

/// A search that has failed takes nothing back
fn publish(agent: &Agent, found: &ClusterDns) {
    agent.cluster_dns.send_if_modified(|known| {
        let merged = ClusterDns {
            server: found.server.or(known.server),
            domain: found.domain.clone().or_else(|| known.domain.clone()),
        };
        std::mem::replace(known, merged) != *known
    });
}

/// Returns the address of the Service for DNS, which distributions call kube-dns, coredns, or otherwise
fn server(services: &[Service]) -> Option<Ipv4Addr> {
    let address = |service: &Service| {
        let spec = service.spec.as_ref()?;
        let mut ports = spec.ports.iter().flatten();
        ports.find(|port| port.port == 53 && port.protocol.as_deref() == Some("UDP"))?;
        spec.cluster_ips
            .iter()
            .flatten()
            .find_map(|address| address.parse().ok())
    };
    let usual = services.iter().filter(|service| service.name_any() == "kube-dns");
    usual.chain(services).find_map(address)
}

/// The reverse name of a Service is `NAME.NAMESPACE.svc.DOMAIN`
async fn ask_for_domain(server: Ipv4Addr) -> Option<String> {
    let mut query = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from(server), RecordType::PTR));
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await.ok()?;
    socket.connect((server, 53)).await.ok()?;
    socket.send(&query.to_vec().ok()?).await.ok()?;
    let mut bytes = [0; 512];
    let length = socket.recv(&mut bytes).await.ok()?;
    let reply = Message::from_vec(&bytes[..length]).ok()?;
    let mut records = reply
        .answers
        .iter()
        .filter(|_record| reply.metadata.id == query.metadata.id);
    records.find_map(|record| {
        let RData::PTR(name) = &record.data else {
            return None;
        };
        let name = name.to_ascii();
        let (_service, domain) = name.split_once(".kube-system.svc.")?;
        Some(domain.trim_end_matches('.').to_owned())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_the_service_under_any_name() {
        let service = |name: &str, protocol: &str, addresses: &[&str]| -> Service {
            let spec = json!({"clusterIPs": addresses, "ports": [{"port": 53, "protocol": protocol}]});
            serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap()
        };
        let headless = service("coredns-metrics", "UDP", &["None"]);
        let other = service("coredns", "UDP", &["fd00::3", "10.233.0.3"]);
        let usual = service("kube-dns", "UDP", &["10.96.0.10"]);
        for (services, wanted) in [
            (
                vec![headless.clone(), service("probe", "TCP", &["10.96.0.7"])],
                None,
            ),
            (vec![headless, other.clone()], Some([10, 233, 0, 3])),
            (vec![other, usual], Some([10, 96, 0, 10])),
        ] {
            assert_eq!(server(&services), wanted.map(Ipv4Addr::from));
        }
    }
}
