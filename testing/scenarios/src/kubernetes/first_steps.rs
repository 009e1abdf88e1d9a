//! The life of the manifest on a cluster, as its page tells it. This is also the demonstration.

use std::net::UdpSocket;

use anyhow::{Context as _, Result, ensure};
use lab::cluster::{Cluster, PATIENCE, Pod, Profile, Proxy};
use lab::judge::ping::Ping;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;

use super::paths::Paths;
use super::{LIMIT, page, update_under_pings, wait_for_old_pods};
use crate::main_job::{self, End};
use crate::scenario::Scenario;

pub(crate) const MAIN_JOB: Scenario = Scenario::new(
    "kubernetes-main-job",
    "one kubectl apply gives pods iperf3, Services and policies",
    |lab| use_the_network(lab).map(drop),
)
.on(Kernel::OpenVswitch)
.early()
.within(LIMIT);

pub(crate) const SCENARIO: Scenario = Scenario::new(
    NAME,
    "after the main job of a cluster, an update loses no packet, and the removal leaves nothing",
    act,
)
.on(Kernel::Any)
.within(LIMIT);

const NAME: &str = "kubernetes-first-steps";

const TRACKED: &str = "conntrack --dump --proto udp";

/// Starts a cluster, installs the manifest, and checks what pods can do; returns pods on two nodes
fn use_the_network(lab: &mut Lab) -> Result<(Cluster, [Pod; 2])> {
    let [install, _uninstall] = page::blocks(NAME)?;
    println!("starting Kubernetes with two nodes");
    let cluster = Cluster::start_as(Profile::Kubeadm, lab, 2, 0, Proxy::Iptables)?;
    let nodes = [&cluster.nodes[0], &cluster.nodes[1]];
    cluster.sh(
        "helm template weave-net $PACKAGING/chart --namespace kube-system | diff - $PACKAGING/weave-net.yaml",
    )?;
    page::copy_packaging(&cluster)?;
    // No Secret is created, so that the kernel forwards the traffic.
    print!("{install}");
    print!("{}", cluster.sh(&install)?);
    cluster.wait("kubectl wait nodes --all --for condition=NetworkUnavailable=False")?;
    let paths = Paths::create(&cluster, nodes)?;
    print!(
        "{}",
        cluster.sh("kubectl get nodes --output wide; kubectl get pods --all-namespaces --output wide")?
    );
    paths.check()?;

    let a = cluster.pod("a")?;
    let c = cluster.pod("c")?;
    let ctls = nodes.map(|node| |line: &str| node.sh(&format!("weavectl {line}")));
    let ends = [(0, &a), (1, &c)].map(|(index, pod)| End {
        host: nodes[index],
        ctl: &ctls[index],
        container: &pod.namespace,
        interface: "eth0",
    });
    main_job::run(&ends, c.address, "iperf3 between pods")?;
    paths.check_policies()?;
    drop(paths);
    Ok((cluster, [a, c]))
}

fn act(lab: &mut Lab) -> Result<()> {
    let (cluster, [a, c]) = use_the_network(lab)?;
    let nodes = [&cluster.nodes[0], &cluster.nodes[1]];
    let pinging = Ping::to(c.address).start(&a.namespace)?;
    for (line, expected) in [
        ("ps", "default/a"),
        ("why default/a default/c", "default/c"),
        ("ps --all-hosts", "default/c"),
        ("top --count 1", "default/a"),
        ("check", ""),
    ] {
        let printed = cluster.ctl(nodes[0], line)?;
        println!("weavectl {line}\n{printed}");
        ensure!(
            printed.contains(expected),
            "weavectl {line} does not name {expected}"
        );
    }
    pinging.finish()?;
    let exec = format!(
        "kubectl --namespace kube-system exec {} --container weave",
        Cluster::pod_of(nodes[0])
    );
    cluster.sh(&format!(
        "{exec} -- /home/weave/weave --local status | grep 'Status: ready'"
    ))?;
    nodes[0].sh("curl --noproxy '*' --silent --fail http://127.0.0.1:6784/status")?;

    let pings = update_under_pings(&cluster, &a, c.address)?.all_answered()?;
    println!("a rolling update has lost 0 of {} pings", pings.sent);

    let translated = send_datagram(&cluster, &a)?;
    cluster.sh("kubectl delete pods --all; kubectl --namespace kube-system delete pod coredns")?;
    wait_until("the node forgets the pod's datagram", PATIENCE, || {
        Ok(!nodes[0].sh(TRACKED)?.contains(&translated))
    })?;
    uninstall(&cluster)?;
    let objects =
        cluster.sh("kubectl get configmaps,nodes --all-namespaces --output jsonpath={.items[*].metadata}")?;
    ensure!(
        !objects.contains("weave-net") && !objects.contains("weave.works"),
        "the record or an annotation is left: {objects}"
    );
    let conditions = cluster.sh("kubectl get nodes --output jsonpath={..conditions[*].type}")?;
    ensure!(
        !conditions.contains("NetworkUnavailable"),
        "a condition is left: {conditions}"
    );
    for node in nodes {
        let left = node.sh(
            "(ip -brief link; nft list ruleset; iptables-save; find /etc/cni /opt/cni /run/udev; \
             find /var/lib/weave -mindepth 1) | grep -e weave -e vethwe -e loopback || true",
        )?;
        ensure!(left.is_empty(), "{node} still has {left}");
    }
    println!("the removal has left nothing");
    Ok(())
}

/// Runs the commands of the page; the last one, which deletes the objects, waits for the end of the old pods
fn uninstall(cluster: &Cluster) -> Result<()> {
    let [_install, commands] = page::blocks(NAME)?;
    let parts = commands.trim_end().rsplit_once('\n');
    let (clean_nodes, delete_objects) = parts.context("the page uninstalls with only one command")?;
    cluster.sh(clean_nodes)?;
    wait_for_old_pods(cluster)?;
    cluster.sh(delete_objects)?;
    Ok(())
}

/// Sends a datagram to the outside, which the node tracks for an hour; returns a part of its entry
fn send_datagram(cluster: &Cluster, pod: &Pod) -> Result<String> {
    let node = &cluster.nodes[0];
    node.namespace()
        .sysctl("netfilter/nf_conntrack_udp_timeout", "3600")?;
    let bind = |namespace: &Namespace, port| namespace.enter(|| Ok(UdpSocket::bind(("0.0.0.0", port))?));
    let server = bind(cluster.outside.namespace(), 999)?;
    server.set_read_timeout(Some(PATIENCE))?;
    let mut ports = Vec::new();
    // One random port may be the client's own.
    for port in [999, 998] {
        bind(&pod.namespace, port)?.send_to(b"?", (cluster.outside.address()?, 999))?;
        ports.push(server.recv_from(&mut [0])?.1.port());
    }
    ensure!(ports != [999, 998], "the source ports are not random");
    let entry = "sport=999 dport=999".to_owned();
    ensure!(
        node.sh(TRACKED)?.contains(&entry),
        "the node does not track the datagram"
    );
    Ok(entry)
}
