//! Packets that pass the host, with rules like those of kube-proxy.

use std::net::Ipv4Addr;

use anyhow::Result;
use api::PortProtocol::{Tcp, Udp};
use lab::judge::nft;
use lab::judge::reach::{self, Probe, Station};
use lab::judge::translated::udp_source;
use lab::requirement::{Kernel, Skip};
use lab::topology::{ETHERNET, Lab};
use lab::weave::{Launch, launch_mesh, usual_path};
use serde_json::json;

use super::{PATIENCE, app, apply, only, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "policy-services",
    "a connection to a Service is judged by its real server; policies also apply to the host and to the outside",
    act,
)
.on(Kernel::Any);

/// Label and host of the containers 10.2.0.1, 10.2.0.2, …, which have the Services 10.96.0.1, 10.96.0.2, …
const CONTAINERS: [(&str, usize); 5] = [("web", 0), ("db", 0), ("db", 1), ("other", 0), ("other", 1)];

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2, outside] = lab.hosts(["host1", "host2", "outside"])?;
    if let Some(why) = nft::lacks_masquerading(host1.namespace())? {
        return Err(Skip(why).into());
    }
    lab.segment(&[&host1, &host2, &outside], ETHERNET)?;
    let hosts = [&host1, &host2];
    launch_mesh(
        &hosts,
        &Launch::plain().flag("--kubernetes").flag("--ipalloc-range=none"),
        usual_path(),
    )?;
    for (host, gateway) in hosts.into_iter().zip([254, 253]) {
        host.ctl(&[
            "expose",
            &format!("10.2.0.{gateway}/24"),
            "--expose-to",
            "published",
        ])?;
        host.namespace().sysctl("ipv4/ip_forward", "1")?;
        let to = |n| format!("ip daddr 10.96.0.{n} dnat to 10.2.0.{n}\n");
        let rules: String = (1..=CONTAINERS.len()).map(to).collect();
        host.sh(&format!(
            "nft 'table ip proxy {{ chain services {{ type nat hook prerouting priority -100\n{rules}}}\n}}'"
        ))?;
    }
    let mut stations = Vec::new();
    for (number, (app, host)) in (1..).zip(CONTAINERS) {
        let container = lab.container(&format!("{app}{number}"))?;
        hosts[host].attach(
            &container,
            &[&format!("10.2.0.{number}/24"), "--label", &format!("app={app}")],
        )?;
        container.namespace().ip(&[
            "route",
            "add",
            "default",
            "via",
            &format!("10.2.0.{}", 254 - host),
        ])?;
        stations.push(Station::open(
            container.namespace(),
            Ipv4Addr::new(10, 2, 0, number),
        )?);
    }
    let (leg, far) = (Ipv4Addr::new(10, 2, 0, 254), outside.address()?);
    stations.extend([
        Station::open(host1.namespace(), leg)?,
        Station::open(outside.namespace(), far)?,
    ]);
    let blocks = [leg, far].map(|address| json!({"ipBlock": {"cidr": format!("{address}/32")}}));
    let egress = json!([{"to": [{"podSelector": app("db")}]}, {"to": blocks, "ports": [{"port": 81}]}]);
    let web = json!({"podSelector": app("web"), "policyTypes": ["Ingress", "Egress"], "egress": egress});
    apply(&host1, &[only("web", "db"), policy("web", web)])?;

    let mut probes = Vec::new();
    let mut add = |from, to, [by_tcp, by_udp]: [bool; 2]| {
        let services = [((Tcp, 81), by_tcp), ((Udp, 81), by_udp)];
        probes.extend(services.map(|(service, expected)| Probe {
            from,
            to,
            service,
            expected,
        }));
    };
    for (from, (client, _host)) in CONTAINERS.into_iter().enumerate() {
        for (number, (server, _host)) in (1..)
            .zip(CONTAINERS)
            .filter(|(number, _)| usize::from(*number) != from + 1)
        {
            let is_allowed = if client == "web" {
                server == "db"
            } else {
                server == "other"
            };
            add(from, Ipv4Addr::new(10, 2, 0, number), [is_allowed; 2]);
            add(from, Ipv4Addr::new(10, 96, 0, number), [is_allowed; 2]);
        }
        add(from, leg, [true, client != "web"]);
        add(from, far, [true, client != "web"]);
    }
    // A host reaches its own containers, and counts as any other peer elsewhere.
    for (station, (app, host)) in stations.iter().zip(CONTAINERS) {
        add(
            CONTAINERS.len(),
            station.address,
            [host == 0 || app == "other"; 2],
        );
    }
    reach::wait(&stations, &probes, PATIENCE)?;
    let namespaces: Vec<_> = stations.into_iter().map(|station| station.namespace).collect();
    for number in [2, 3] {
        udp_source(
            &namespaces[0],
            &format!("10.96.0.{number}:80"),
            &namespaces[number - 1],
        )?;
    }
    Ok(())
}
