//! A pool of slow connections through a Service and under a policy, with default options.
//!
//! wrk and nginx are the machine's programs, in the network namespaces of two pods.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, anyhow, ensure};
use lab::cluster::{Cluster, PATIENCE, Pod, Profile, Proxy};
use lab::command::{Background, is_installed};
use lab::judge::netstat::Netstat;
use lab::requirement::{Kernel, Skip, is_kernel_before};
use lab::topology::Lab;
use lab::wait::wait_until;
use serde_json::json;

use super::caller::call;
use super::paths::service;
use super::{LIMIT, install, two_pods};
use crate::kernel_path::accelerator::share;
use crate::main_job::has_backend_of_run;
use crate::policies::only;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-pools",
    "500 paced connections of wrk to nginx, through a Service and under a policy, are accelerated until a deny",
    act,
)
.on(Kernel::Any)
.within(LIMIT);

const CONNECTIONS: i64 = 500;
/// Script of wrk for two requests a second on each connection
const PACE: &str = "function delay() return math.random(250, 750) end";
/// Packets of about ten requests on each connection
const SAMPLE: i64 = 30 * CONNECTIONS;
/// Share of them that has to skip both the switch and the tunnel
const LEAST_PERCENT: f64 = 90.0;

const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// Probes without any arrival after which the server counts as cut off; they outlast the pauses of wrk
const SILENT_PROBES: u32 = 200;
const CLOSED_PORT: u16 = 9;
/// The limit even for a weaved that gets no CPU time
const LONGEST_DELAY: Duration = Duration::from_millis(250);

fn act(lab: &mut Lab) -> Result<()> {
    ensure!(
        !is_kernel_before([6, 1]),
        Skip("the accelerator needs Linux 6.1".to_owned())
    );
    ensure!(
        is_installed("nginx")? && is_installed("wrk")?,
        Skip("nginx or wrk is not installed".to_owned())
    );
    let cluster = Cluster::start_as(Profile::Kubeadm, lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    for node in &cluster.nodes {
        has_backend_of_run(node)?;
        share::prepare(node)?;
    }
    let [client, server] = &two_pods(&cluster, ["client", "server"])?;
    let _nginx = start_nginx(&cluster, server)?;
    let address = add_guarded_service(&cluster, client, server)?;
    let mut wrk = start_wrk(&cluster, client, address)?;
    wait_until("wrk has all its connections", PATIENCE, || {
        Ok(Netstat::of(&server.namespace)?.count("TcpCurrEstab")? >= CONNECTIONS)
    })?;

    for mode in [Proxy::Iptables, Proxy::Nftables] {
        println!("kube-proxy in the mode {mode:?}");
        for (node, pod) in cluster.nodes.iter().zip([client, server]) {
            cluster.change_proxy(node, mode)?;
            share::wait_accelerated(node, &pod.namespace, SAMPLE, LEAST_PERCENT)?;
        }
    }

    let delay = thread::scope(|scope| {
        let watch = scope.spawn(|| delay_of_denial(client, server));
        cluster.apply_all(&[only("nobody", "server")])?;
        watch
            .join()
            .map_err(|_panic| anyhow!("the probes have panicked"))?
    })?;
    ensure!(wrk.is_running()?, "wrk has ended: {}", wrk.complained());
    let finding = format!("the pool has passed for {delay:.0?} after the first new flow was denied");
    ensure!(delay <= LONGEST_DELAY, finding);
    println!("{finding}");
    Ok(())
}

/// Returns the address of a Service for the server, once a policy admits only the client
fn add_guarded_service(cluster: &Cluster, client: &Pod, server: &Pod) -> Result<SocketAddr> {
    let address = SocketAddr::from((cluster.profile.service(80), 80));
    let spec = json!({"clusterIP": address.ip(), "ports": [{"port": address.port()}]});
    let answers = |address| client.namespace.enter(|| Ok(call(address).is_ok()));
    let direct = SocketAddr::from((server.address, address.port()));
    wait_until("nginx answers", PATIENCE, || answers(direct))?;
    // Only a denial shows that the policy is in force.
    cluster.apply_all(&[service("web", "server", spec), only("nobody", "server")])?;
    wait_until("the server is isolated", PATIENCE, || Ok(!answers(direct)?))?;
    cluster.apply_all(&[only("client", "server")])?;
    wait_until("the Service answers", PATIENCE, || answers(address))?;
    Ok(address)
}

fn start_nginx(cluster: &Cluster, pod: &Pod) -> Result<Background> {
    let file = format!("{}/nginx.conf", cluster.control.files().display());
    let page = "x".repeat(600);
    // A guest lacks the default directories.
    let directories = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|module| format!("{module}_temp_path {file}.d;"))
        .concat();
    let settings = format!(
        "daemon off; master_process off; pid {file}.pid;
         events {{ worker_connections 1000; }}
         http {{ access_log off; {directories} server {{ listen 80; return 200 {page}; }} }}"
    );
    fs::write(&file, settings)?;
    pod.namespace
        .output(&["nginx", "-t", "-e", "stderr", "-c", &file])?;
    pod.namespace.start(&["nginx", "-e", "stderr", "-c", &file])
}

fn start_wrk(cluster: &Cluster, pod: &Pod, server: SocketAddr) -> Result<Background> {
    let script = format!("{}/pace.lua", cluster.control.files().display());
    fs::write(&script, PACE)?;
    let connections = CONNECTIONS.to_string();
    let url = format!("http://{server}/");
    pod.namespace
        .start(&["wrk", "-t1", "-d1h", "-c", &connections, "-s", &script, &url])
}

/// Returns the time for which the server gets segments after its node has begun to deny new flows
///
/// The way of a policy from kubectl to that node takes any time. Each probe is a new flow, and so has no lease.
fn delay_of_denial(client: &Pod, server: &Pod) -> Result<Duration> {
    let end = Instant::now() + PATIENCE;
    let mut counters = Netstat::of(&server.namespace)?;
    let mut read_at = Instant::now();
    let mut denied_at = None;
    let mut last_segment_after = None;
    let mut silent_probes = 0;
    while silent_probes < SILENT_PROBES {
        ensure!(Instant::now() < end, "the server still gets packets");
        let socket = client
            .namespace
            .enter(|| Ok(UdpSocket::bind((client.address, 0))?))?;
        socket.send_to(b"?", (server.address, CLOSED_PORT))?;
        let sent_at = Instant::now();
        thread::sleep(PROBE_INTERVAL);

        let earlier_read_at = std::mem::replace(&mut read_at, Instant::now());
        let earlier = std::mem::replace(&mut counters, Netstat::of(&server.namespace)?);
        let has_grown = |name| anyhow::Ok(counters.count(name)? > earlier.count(name)?);
        silent_probes += 1;
        denied_at.get_or_insert(sent_at);
        if has_grown("UdpNoPorts")? {
            denied_at = None;
            silent_probes = 0;
        }
        if has_grown("TcpInSegs")? {
            last_segment_after = Some(earlier_read_at);
            silent_probes = 0;
        }
    }
    let last_segment = last_segment_after.context("the pool had ended before the denial")?;
    Ok(last_segment.saturating_duration_since(denied_at.context("no probe was denied")?))
}
