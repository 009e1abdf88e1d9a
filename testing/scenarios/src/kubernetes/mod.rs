//! Kubernetes: the manifest on real clusters.

mod caller;
pub(crate) mod changing_nodes;
mod clashes;
pub(crate) mod collection;
pub(crate) mod dual_stack;
pub(crate) mod first_steps;
pub(crate) mod from_flannel;
pub(crate) mod helm;
pub(crate) mod kills;
pub(crate) mod lost_endpoint;
pub(crate) mod moved;
pub(crate) mod moves;
pub(crate) mod neighbors;
pub(crate) mod networks;
pub(crate) mod nodes;
mod page;
pub(crate) mod passwords;
mod paths;
pub(crate) mod pools;
pub(crate) mod prefix;
pub(crate) mod profiles;
pub(crate) mod record;
pub(crate) mod replies;
pub(crate) mod restored_etcd;
pub(crate) mod runtimes;
pub(crate) mod stock_kernel;
pub(crate) mod stray_segments;
pub(crate) mod upgrade;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, PATIENCE, Pod, sleeper};
use lab::judge::ping::{Ping, Pinging, Pings};
use lab::judge::transfer::accept;
use lab::topology::Host;
use lab::wait::{Look, wait_for};
use serde_json::{Value, json};

/// Time limit of a scenario with a cluster
pub(crate) const LIMIT: Duration = Duration::from_secs(900);

const INSTALL: &str = "kubectl apply --filename $PACKAGING/weave-net.yaml";

/// Applies the manifest, and waits for its pods
pub(crate) fn install(cluster: &Cluster) -> Result<()> {
    cluster.sh(INSTALL)?;
    cluster.wait_for_network()
}

/// Gives a running cluster a password by the commands of the manual, which restart each weaved
pub(crate) fn add_password(cluster: &Cluster) -> Result<()> {
    let [add, _rotate] = page::blocks(passwords::SCENARIO.name)?;
    cluster.sh(&add)?;
    wait_for_old_pods(cluster)
}

/// Replaces the pods of the DaemonSet, while one pod pings another every 10 ms
fn update_under_pings(cluster: &Cluster, from: &Pod, to: Ipv4Addr) -> Result<Pings> {
    cluster.retain_logs();
    let pinging = start_pings(from, to)?;
    cluster.sh("kubectl --namespace kube-system rollout restart daemonset weave-net")?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)?;
    pinging.finish()
}

/// Starts a ping every 10 ms, and waits for the first answers
fn start_pings(from: &Pod, to: Ipv4Addr) -> Result<Pinging> {
    let pinging = Ping::to(to)
        .every(Duration::from_millis(10))
        .start(&from.namespace)?;
    pinging.wait_answers(10, PATIENCE)?;
    Ok(pinging)
}

/// Waits until one pod answers another
fn wait_reach(from: &Pod, to: &Pod) -> Result<()> {
    wait_reach_address(from, to.address.into())
}

fn wait_reach_address(from: &Pod, address: IpAddr) -> Result<()> {
    let address = address.to_string();
    let look = || {
        from.namespace
            .output(&["ping", "-c1", "-W1", &address])
            .map(Look::Done)
    };
    wait_for(&format!("{} reaches {address}", from.address), PATIENCE, look).map(drop)
}

/// Starts pods with these names on the first two nodes, and waits until they reach each other
fn two_pods(cluster: &Cluster, [first, second]: [&str; 2]) -> Result<[Pod; 2]> {
    cluster.apply_all(&[
        sleeper(first, &cluster.nodes[0]),
        sleeper(second, &cluster.nodes[1]),
    ])?;
    let pods = [cluster.pod(first)?, cluster.pod(second)?];
    wait_reach(&pods[0], &pods[1])?;
    Ok(pods)
}

/// Waits for the addresses in the status of a pod; kubelet may publish them after the pod has begun to run
fn published_addresses(cluster: &Cluster, pod: &str) -> Result<String> {
    let script = format!("kubectl get pod {pod} --output 'jsonpath={{.status.podIPs[*].ip}}' | grep .");
    Ok(cluster.wait(&script)?.trim_end().to_owned())
}

/// Runs kubectl in the namespace of the DaemonSet
fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.sh(&format!("kubectl --namespace kube-system {line}"))
}

/// Waits for an Event with this reason whose text matches a basic regular expression
pub(crate) fn wait_for_event(cluster: &Cluster, reason: &str, pattern: &str) -> Result<()> {
    let events =
        format!("kubectl get events --field-selector reason={reason} --output custom-columns=:message");
    print!(
        "{reason}: {}",
        cluster.wait(&format!("{events} | grep --max-count 1 -e '{pattern}'"))?
    );
    Ok(())
}

/// Waits until the status of a node has this text
fn wait_for_status(node: &Host, text: &str) -> Result<()> {
    let look = || {
        let status = node.shell("weavectl status")?.stdout;
        ensure!(status.contains(text), "it is {status}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("the status of {node} has {text:?}"), PATIENCE, look).map(drop)
}

/// Fails unless the update has reached only one node, whose new pod is not ready
fn ensure_update_has_stopped(cluster: &Cluster) -> Result<()> {
    let pods = kubectl(cluster, "get pods --selector name=weave-net --no-headers")?;
    let unready = pods.lines().filter(|pod| pod.contains(" 0/1 ")).count();
    ensure!(
        unready >= 1 && pods.lines().count() == cluster.nodes.len() + 1,
        "the DaemonSet has\n{pods}"
    );
    Ok(())
}

/// Takes the last change of the DaemonSet back
fn undo_update(cluster: &Cluster) -> Result<()> {
    kubectl(cluster, "rollout undo daemonset weave-net")?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)
}

/// Returns a value of the ConfigMap
fn recorded(cluster: &Cluster, key: &str) -> Result<String> {
    kubectl(
        cluster,
        &format!("get configmap weave-net --output jsonpath={{.data.{key}}}"),
    )
}

/// Waits until the record and the ConfigMap both have this value
fn wait_until_recorded(cluster: &Cluster, value: &str) -> Result<()> {
    let script = format!(
        "for map in weave-net weave-net-record; do
             kubectl --namespace kube-system get configmap $map --output jsonpath={{.data}} | grep -F '{value}'
         done"
    );
    cluster.wait(&script).map(drop)
}

/// Returns the IPv6 address that kubelet reports for a pod of a dual-stack cluster
fn ipv6_of(cluster: &Cluster, pod: &str) -> Result<Ipv6Addr> {
    let script = format!("kubectl get pod {pod} --output 'jsonpath={{.status.podIPs[1].ip}}' | grep :");
    Ok(cluster.wait(&script)?.trim().parse()?)
}

/// Waits until a pod reaches a server through port 80 of this address, and the server sees the expected source
fn wait_for_ipv6_source(client: &Pod, address: IpAddr, server: &Pod, expected: Ipv6Addr) -> Result<()> {
    let look = || {
        let listener = server
            .namespace
            .enter(|| Ok(TcpListener::bind((Ipv6Addr::UNSPECIFIED, 80))?))?;
        let connect = || {
            Ok(TcpStream::connect_timeout(
                &(address, 80).into(),
                Duration::from_secs(3),
            )?)
        };
        let _open = client.namespace.enter(connect)?;
        let source = accept(&listener, PATIENCE)?.peer_addr()?.ip();
        ensure!(source == expected, "the server sees {source}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("{expected} reaches {address}"), PATIENCE, look).map(drop)
}

/// Returns a Service for port 80 of the pods with this label, at the address of this number in each version of IP
fn web_service(cluster: &Cluster, app: &str, number: u8) -> Value {
    let addresses = cluster.profile.addresses(cluster.profile.service(number));
    let spec = json!({
        "clusterIP": addresses[0], "clusterIPs": addresses, "ipFamilyPolicy": "PreferDualStack", "ports": [{"port": 80}],
    });
    paths::service(app, app, spec)
}

fn wait_for_old_pods(cluster: &Cluster) -> Result<()> {
    let script = "pods=$(kubectl --namespace kube-system get pods --selector name=weave-net --no-headers)
                  echo \"$pods\"; ! echo \"$pods\" | grep -v ' 1/1 *Running '";
    cluster.wait(script).map(drop)
}
