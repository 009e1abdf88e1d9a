//! The costs of 1,000 network policies in a real cluster of two nodes, most of whose pods exist only as objects.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::cluster::{Api, Cluster, PATIENCE, Pod, Proxy, sleeper};
use lab::parallel::at_once;
use lab::topology::Lab;
use lab::wait::wait_until;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::policy_costs::{POLICIES, policy};
use crate::series::Series;
use crate::table::Table;

const PODS: [usize; 2] = [100, 10_000];
const LISTED_PODS: usize = 1000;
const POD_PATH: &str = "/api/v1/namespaces/default/pods";
const POLICY_PATH: &str = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";

/// The results
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Policies {
    /// Time from the request that changes a label to the first datagram that it allows, in ms; with 100 and 10,000 pods
    pub label_ms: [f64; 2],
    /// Peak resident memory of weave-kube and of weaved, in MB
    pub memory_mb: [f64; 2],
    /// Bytes from the API server to a node, relative to 1,000 pods as plain JSON: while they are created without a
    /// policy, and for the first policy
    #[serde(default)]
    pub reads: Option<[f64; 2]>,
}

/// Creates pods that are only objects
fn add_pods(api: &Api, numbers: std::ops::Range<usize>) -> Result<()> {
    let add = |n: usize| {
        let labels =
            json!({"app": format!("a{}", n % POLICIES), "tier": (["front", "back"][n % 2]), "team": "shop"});
        let containers =
            json!([{"name": "main", "image": "none", "ports": [{"name": "http", "containerPort": 80}]}]);
        let spec =
            json!({"nodeName": "paper", "tolerations": [{"operator": "Exists"}], "containers": containers});
        api.send(
            "POST",
            POD_PATH,
            &json!({"metadata": {"name": format!("p{n}"), "labels": labels}, "spec": spec}),
        )?;
        let address = format!("10.47.{}.{}", 100 + n / 250, 1 + n % 250);
        api.send(
            "PATCH",
            &format!("{POD_PATH}/p{n}/status"),
            &json!({"status": {"podIP": address}}),
        )
    };
    at_once(&[0, 1, 2, 3], |first| {
        numbers.clone().skip(*first).step_by(4).try_for_each(add)
    })
    .map(drop)
}

pub(crate) fn measure(lab: &mut Lab) -> Result<Policies> {
    let reads = reads(&mut Lab::new()?)?;
    let (cluster, api) = start(lab, 2)?;
    let real = |name, node: usize| {
        let mut pod = sleeper(name, &cluster.nodes[node]);
        pod["metadata"]["labels"] = json!({"real": "yes", "tier": "front"});
        pod
    };
    cluster.apply_all(&[real("client", 0), real("server", 1)])?;
    let (client, server) = (cluster.pod("client")?, cluster.pod("server")?);

    add_pods(&api, 0..PODS[0])?;
    (0..POLICIES).try_for_each(|n| api.send("POST", POLICY_PATH, &policy(n)))?;
    let few = label_ms(&api, &client, &server)?;
    add_pods(&api, PODS[0]..PODS[1])?;
    let set_has_all = format!(
        "[ $(nft list table ip weave-policy | grep -o '10[.]47[.]' | wc -l) -ge {} ]",
        PODS[1] / 2
    );
    wait_until("the kernel has the pods", PATIENCE, || {
        Ok(cluster.nodes[1].shell(&set_has_all)?.status.success())
    })?;
    let many = label_ms(&api, &client, &server)?;
    let peak = |program: &str| {
        let status = format!("/proc/$(pgrep --oldest --exact {program})/status");
        let kilobytes = cluster.nodes[1].sh(&format!("awk '/^VmHWM/ {{ print $2 }}' {status}"))?;
        anyhow::Ok(kilobytes.trim().parse::<f64>()? * 1024.0 / 1e6)
    };
    // One pod has seen them come, and the next one reads and lists them.
    let watching = [peak("weave-kube")?, peak("weaved")?];
    cluster.sh("kubectl --namespace kube-system delete pods --selector name=weave-net")?;
    cluster.wait_for_network()?;
    label_ms(&api, &client, &server)?;
    Ok(Policies {
        label_ms: [few, many],
        reads: Some(reads),
        memory_mb: [
            watching[0].max(peak("weave-kube")?),
            watching[1].max(peak("weaved")?),
        ],
    })
}

/// Starts a cluster with the network, and with a Node for the pods that are only objects
fn start(lab: &mut Lab, nodes: usize) -> Result<(Cluster, Api)> {
    let cluster = Cluster::start(lab, nodes, 0, Proxy::Iptables)?;
    cluster.sh("kubectl apply --filename $PACKAGING/weave-net.yaml")?;
    cluster.wait_for_network()?;
    let paper = json!({"name": "paper", "labels": {"kubernetes.io/os": "windows"}});
    cluster.apply_all(&[json!({"apiVersion": "v1", "kind": "Node", "metadata": paper})])?;
    let api = cluster.api()?;
    Ok((cluster, api))
}

/// Returns [`Policies::reads`], by the counter of the node's link
fn reads(lab: &mut Lab) -> Result<[f64; 2]> {
    let (cluster, api) = start(lab, 1)?;
    let node = &cluster.nodes[0];
    let counter = format!("cat /sys/class/net/{}/statistics/rx_bytes", node.legs()[0].device);
    let received = || anyhow::Ok(node.sh(&counter)?.trim().parse::<f64>()?);
    let at_first = received()?;
    add_pods(&api, 0..LISTED_PODS)?;
    let with_pods = received()?;
    api.send("POST", POLICY_PATH, &policy(0))?;
    // weaved gets the policy only with all pods.
    wait_until("weaved has the policy", PATIENCE, || {
        Ok(node.sh("weavectl policy list")?.contains("default"))
    })?;
    let with_policy = received()?;
    let plain: f64 = cluster
        .sh("kubectl get --raw /api/v1/pods | wc -c")?
        .trim()
        .parse()?;
    Ok([(with_pods - at_first) / plain, (with_policy - with_pods) / plain])
}

/// Returns the median time until a label of the client takes effect on the node of the server
fn label_ms(api: &Api, client: &Pod, server: &Pod) -> Result<f64> {
    let bind = |pod: &Pod| pod.namespace.enter(|| Ok(UdpSocket::bind((pod.address, 0))?));
    let (near, far) = (bind(client)?, bind(server)?);
    far.set_nonblocking(true)?;
    // A timeout of the socket would count in ticks of the kernel.
    let passes = || {
        near.send_to(b"?", far.local_addr()?)?;
        std::thread::sleep(Duration::from_micros(100));
        anyhow::Ok(far.recv(&mut [0]).is_ok())
    };
    let label = |tier| {
        api.send(
            "PATCH",
            &format!("{POD_PATH}/client"),
            &json!({"metadata": {"labels": {"tier": tier}}}),
        )
    };
    let mut times = Series::default();
    for _turn in 0..15 {
        label("none")?;
        // Also for the check that weaved makes after each change of its tables.
        wait_until("the client is shut out", PATIENCE, || {
            Ok((0..2000).all(|_| passes().is_ok_and(|it| !it)))
        })?;
        let begun = Instant::now();
        label("front")?;
        while !passes()? {
            ensure!(begun.elapsed() < PATIENCE, "the label has no effect");
        }
        times.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    Ok(times.median().unwrap_or_default())
}

impl Policies {
    pub(crate) fn table(&self) -> Table {
        let ([few, many], [agent, weaved]) = (self.label_ms, self.memory_mb);
        let mut table = Table::new(["1,000 policies and 10,000 pods, on a bridge", "median"]);
        for (label, value) in [
            ("a changed label, ms", format!("{many:.1}")),
            ("the same with 100 pods, ms", format!("{few:.1}")),
            (
                "peak memory of weave-kube and weaved, MB",
                format!("{agent:.1} + {weaved:.1}"),
            ),
        ] {
            table.row([label.to_owned(), value]);
        }
        let labels = [
            "bytes to a node while 1,000 pods start without a policy, relative to their JSON",
            "the same for the first policy",
        ];
        for (label, share) in labels.into_iter().zip(self.reads.into_iter().flatten()) {
            table.row([label.to_owned(), format!("{share:.3}")]);
        }
        table
    }
}
