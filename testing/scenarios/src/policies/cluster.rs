//! Policies on a real cluster.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use api::PortProtocol::Udp;
use lab::cluster::{Api, Cluster, PATIENCE, Profile, Proxy, sleeper};
use lab::ipv6::IpVersion;
use lab::judge::reach::{self, PORTS, Probe, Station};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use serde_json::{Value, json};

use super::agreement::describe;
use super::cases::{Pod, Service, Step, generator, services};
use super::{app, cyclonus, only, policy, with_blocks_of};
use crate::kubernetes::{LIMIT, install};
use crate::scenario::Scenario;

pub(crate) const CASES: Scenario = Scenario::new(
    "kubernetes-policy-cases",
    "real packets agree with generated cases and some of cyclonus, by the address of a pod and by its ClusterIP",
    |lab| cases(lab, IpVersion::V4),
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

pub(crate) const IPV6_CASES: Scenario = Scenario::new(
    "kubernetes-policy-ipv6",
    "on a dual-stack cluster, real packets agree with generated cases, also by Services that have only IPv6",
    |lab| cases(lab, IpVersion::V6),
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

pub(crate) const IN_TIME: Scenario = Scenario::new(
    "kubernetes-policy-gaps",
    "policies hold for new pods, without the API server and in an update; one that is not understood isolates",
    in_time,
)
.on(Kernel::Plain)
.within(LIMIT);

/// Numbers of cases; each takes 20 s in a guest, and `policy-sample` has many more without a cluster
const GENERATED_CASES: u64 = 8;
const RECORDED_CASES: usize = 8;

fn station(cluster: &Cluster, name: &str) -> Result<Station> {
    let pod = cluster.pod(name)?;
    Station::open(&pod.namespace, pod.address)
}

/// Pods of the cases, each with a Service
struct Pods<'a> {
    cluster: &'a Cluster,
    version: IpVersion,
    api: Api,
    stations: Vec<Station>,
    /// Position of each station by its pod's name, with its ClusterIP
    known: BTreeMap<String, (usize, Ipv4Addr)>,
    /// Namespaces and pods, as they were last applied
    applied: Vec<Value>,
    /// Paths of the present policies in the API
    policies: Vec<String>,
}

fn cases(lab: &mut Lab, version: IpVersion) -> Result<()> {
    let (profile, recorded) = match version {
        IpVersion::V4 => (Profile::Prepared, cyclonus::cases()?),
        IpVersion::V6 => (Profile::DualStack, Vec::new()),
    };
    // The guest's kernel has no match of iptables for SCTP.
    let cluster = Cluster::start_as(profile, lab, 2, 0, Proxy::Nftables)?;
    install(&cluster)?;
    let mut pods = Pods {
        cluster: &cluster,
        version,
        api: cluster.api()?,
        stations: Vec::new(),
        known: BTreeMap::new(),
        applied: Vec::new(),
        policies: Vec::new(),
    };
    // The blocks of generated policies lie around the addresses that the pods really have.
    let mut empty = generator::empty_cluster();
    pods.create(&empty)?;
    for pod in &mut empty.pods {
        let (position, _cluster_ip) = pods.known[&pod.full_name()];
        pod.address = pods.stations[position].address;
    }
    let mut cases = generator::cases(&empty, GENERATED_CASES);
    let stride = recorded.len().div_ceil(RECORDED_CASES).max(1);
    cases.extend(recorded.into_iter().step_by(stride));
    let begun = Instant::now();
    let mut attempts = 0;
    for case in &cases {
        for step in &case.steps {
            attempts += pods.check(step).with_context(|| describe(case, step))?;
        }
    }
    println!(
        "{attempts} attempts of {} cases agree, in {:.0?}",
        cases.len(),
        begun.elapsed()
    );
    Ok(())
}

impl Pods<'_> {
    /// Returns the number of attempts
    fn check(&mut self, step: &Step) -> Result<usize> {
        self.create(step)?;
        self.replace_policies(&step.policies)?;
        let probes = step.probes(|pod| {
            let (position, cluster_ip) = self.known[&pod.full_name()];
            (position, vec![self.stations[position].address, cluster_ip])
        })?;
        reach::wait(&self.stations, &probes, PATIENCE).map(|()| probes.len())
    }

    fn replace_policies(&mut self, policies: &[Value]) -> Result<()> {
        for path in self.policies.drain(..) {
            self.api.send("DELETE", &path, &json!({}))?;
        }
        for policy in policies {
            // Both blocks of cyclonus have all pods, and one is a part of the other.
            let text = with_blocks_of(self.version, policy)
                .to_string()
                .replace("192.168.1.0/24", "10.0.0.0/8")
                .replace("192.168.1.0/28", "10.32.0.0/12");
            let field = |name: &str| policy["metadata"][name].as_str().context("a policy has no name");
            let path = format!(
                "/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies",
                field("namespace")?
            );
            self.api.send("POST", &path, &serde_json::from_str(&text)?)?;
            self.policies.push(format!("{path}/{}", field("name")?));
        }
        Ok(())
    }

    /// Creates and labels the namespaces and pods of a step; those of earlier steps stay
    fn create(&mut self, step: &Step) -> Result<()> {
        let mut objects = Vec::new();
        for (name, labels) in &step.namespaces {
            objects.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}));
            objects.push(json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "lab", "namespace": name}}));
        }
        let service_port = |(protocol, port): Service| {
            let name = format!("{}{port}", protocol.id());
            json!({"name": name, "protocol": protocol, "port": port})
        };
        let service_ports = Value::from_iter(services(&PORTS).into_iter().map(service_port));
        let container_port = |declared: &api::NamedPort| {
            let api::NamedPort { name, protocol, port } = declared;
            json!({"name": name, "protocol": protocol, "containerPort": port})
        };
        for wanted in &step.pods {
            let Pod {
                namespace,
                name,
                labels,
                ports,
                ..
            } = wanted;
            let next = (
                self.known.len(),
                Ipv4Addr::new(10, 96, 1, u8::try_from(self.known.len() + 1)?),
            );
            let (position, cluster_ip) = *self.known.entry(wanted.full_name()).or_insert(next);
            let mut pod = sleeper(name, &self.cluster.nodes[position % 2]);
            pod["metadata"] = json!({"name": name, "namespace": namespace, "labels": labels});
            pod["metadata"]["labels"]["lab"] = json!(name);
            pod["spec"]["serviceAccountName"] = json!("lab");
            if !ports.is_empty() {
                pod["spec"]["containers"][0]["ports"] = ports.iter().map(container_port).collect();
            }
            let cluster_ip = self.version.of(cluster_ip);
            let spec = json!({"selector": {"lab": name}, "clusterIP": cluster_ip, "ports": service_ports});
            let metadata = json!({"name": name, "namespace": namespace});
            objects.extend([
                pod,
                json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
            ]);
        }
        let changed: Vec<Value> = objects
            .iter()
            .filter(|it| !self.applied.contains(it))
            .cloned()
            .collect();
        if !changed.is_empty() {
            let list = json!({"apiVersion": "v1", "kind": "List", "items": changed});
            std::fs::write(self.cluster.control.files().join("pods.json"), list.to_string())?;
            // The validation would fetch and parse the whole schema of the API for each case.
            self.cluster
                .sh("kubectl apply --server-side --validate=false --filename pods.json")?;
        }
        self.applied = objects;
        for wanted in &step.pods {
            if self.known[&wanted.full_name()].0 == self.stations.len() {
                let pod = self.cluster.pod_in(&wanted.namespace, &wanted.name)?;
                self.stations
                    .push(Station::open_in(self.version, &pod.namespace, pod.address)?);
            }
        }
        Ok(())
    }
}

fn in_time(lab: &mut Lab) -> Result<()> {
    let mut cluster = Cluster::start(lab, 2, 0, Proxy::Nftables)?;
    install(&cluster)?;
    let [node1, node2] = [0, 1].map(|at| cluster.nodes[at].clone());
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"},
        "spec": {"selector": {"app": "db"}, "clusterIP": "10.96.0.20", "ports": [{"port": 80, "protocol": "UDP"}]}});
    let egress =
        json!({"podSelector": app("web"), "egress": [{"to": [{"podSelector": app("db")}]}], "ingress": [{}]});
    let pods = [
        sleeper("db", &node1),
        sleeper("web", &node2),
        sleeper("other", &node2),
    ];
    cluster.apply_all(&[&[only("web", "db"), policy("web", egress), service], &pods[..]].concat())?;
    let stations = ["db", "web", "other"].map(|name| station(&cluster, name));
    let stations = stations.into_iter().collect::<Result<Vec<_>>>()?;
    let (db, other) = (stations[0].address, stations[2].address);
    let probe = |from, to, expected| Probe {
        from,
        to,
        service: (Udp, 80),
        expected,
    };
    let by_service = Ipv4Addr::new(10, 96, 0, 20);
    let forbidden = [
        probe(2, db, false),
        probe(2, by_service, false),
        probe(1, other, false),
    ];
    let table = [
        &forbidden[..],
        &[
            probe(1, db, true),
            probe(1, by_service, true),
            probe(0, by_service, true),
        ],
    ]
    .concat();
    reach::wait(&stations, &table, PATIENCE)?;
    node1
        .sh(&format!("ping -c1 -W5 {db}"))
        .context("a node reaches its own pods")?;
    node1.sh("curl --noproxy '*' --silent 127.0.0.1:6781/metrics | grep '^weavenpc_blocked.*dport=\"80\",protocol=\"udp\"'")?;
    let why = cluster.ctl(&node2, "why default/web default/db udp/80")?;
    ensure!(
        why.contains("ingress of default/db: allowed by default/db, ingress[0]"),
        "{why}"
    );

    // Its very first packets: one that is allowed, and one that is not.
    let mut first = sleeper("first", &node2);
    first["metadata"]["labels"]["app"] = json!("web");
    first["spec"]["restartPolicy"] = json!("Never");
    let script = format!("ping -c1 -W2 {other} & ping -c1 -W2 {db} && ! wait $!");
    first["spec"]["containers"][0]["command"] = json!(["sh", "-c", script]);
    cluster.apply_all(&[first])?;
    let phase = cluster
        .wait("kubectl get pod first --output jsonpath={.status.phase} | grep -e Succeeded -e Failed")?;
    ensure!(
        phase.contains("Succeeded"),
        "{}",
        cluster.sh("kubectl logs first")?
    );

    cluster.sh("kubectl --namespace kube-system rollout restart daemonset weave-net")?;
    let updated =
        "kubectl --namespace kube-system rollout status daemonset weave-net --watch=false | grep success";
    let mut attempts = Vec::new();
    wait_until("the update is complete", PATIENCE, || {
        attempts.extend((0..10).map(|_| reach::attempt(&stations, &forbidden)));
        Ok(cluster.shell(updated)?.status.success())
    })?;
    attempts
        .into_iter()
        .collect::<Result<()>>()
        .context("during an update")?;
    reach::wait(&stations, &table, PATIENCE)?;

    cluster.kill_api_server()?;
    let status = "curl --noproxy '*' --silent --unix-socket /run/weave/weaved.sock http://weaved/v1/status";
    let says_so = || {
        Ok(node1
            .sh(status)?
            .contains("pods have the policies and labels of 20"))
    };
    wait_until("the status says since when", PATIENCE, says_so)?;
    node1.sh(
        "curl --noproxy '*' --silent --unix-socket /run/weave/weaved.sock -X POST http://weaved/v1/stop",
    )?;
    reach::attempt(&stations, &forbidden)?;
    wait_until("the next weaved says it, too", PATIENCE, says_so)?;
    node1.sh("nft delete table ip weave-policy")?;
    reach::wait(&stations, &table, PATIENCE).context("without the API server")?;
    cluster.start_api_server()?;

    let octal =
        json!({"podSelector": app("other"), "ingress": [{"from": [{"ipBlock": {"cidr": "010.0.0.0/8"}}]}]});
    cluster.apply_all(&[policy("octal", octal)])?;
    cluster.wait(
        "kubectl describe networkpolicy octal; kubectl get events | grep 'PolicyNotUnderstood.*octal'",
    )?;
    reach::wait(&stations, &[probe(0, other, false), probe(1, db, true)], PATIENCE)
}
