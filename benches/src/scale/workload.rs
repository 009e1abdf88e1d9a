//! The containers and policies of a full host, and its meters.

use std::fs::File;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::judge::nft;
use lab::namespace::enter;
use lab::topology::Host;
use lab::weave::PORT;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::network::LIMIT;
use crate::growth::new_namespace;
use crate::pods::policy_costs::apply;

/// Containers of a full host, which is the default limit of Kubernetes
pub(super) const CONTAINERS: u32 = 110;

/// Port of [`Running::socket`]
pub(super) const UDP_PORT: u16 = 5000;

/// Number of labels, and of policies
const APPS: u32 = 10;

/// Duration of a measurement, which has one regular comparison of each replicated state
pub(super) const PERIOD: Duration = replica::COMPARE;

/// The number of a container in the network, from which all that it has follows
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload(pub(super) u32);

/// A workload on a real host
pub(super) struct Running {
    _namespace: File,
    pub(super) path: PathBuf,
    pub(super) address: Ipv4Addr,
    pub(super) attach_time: Duration,
}

impl Running {
    /// Opens a socket in the container, which waits this long for a datagram
    pub(super) fn socket(&self, timeout: Duration) -> Result<UdpSocket> {
        let socket = enter(&self.path, || {
            Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, UDP_PORT))?)
        })?;
        socket.set_read_timeout(Some(timeout))?;
        Ok(socket)
    }
}

impl Workload {
    pub(super) fn name(self) -> String {
        format!("shop-{}", self.0)
    }

    pub(super) fn id(self) -> String {
        format!("{:08x}", self.0).repeat(8)
    }

    pub(super) fn labels(self) -> Value {
        json!({"app": format!("app{}", self.0 % APPS)})
    }

    pub(super) fn attach(self, host: &Host) -> Result<Running> {
        let namespace = new_namespace()?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd());
        let request = json!({
            "container": path, "addresses": ["net:default"],
            "id": self.id(), "name": self.name(),
        });
        let labels =
            json!({"container": path, "writer": "administrator", "labels": self.labels(), "ahead": true});
        let post = |route, body| lab::http::call(&host.socket(), &format!("POST {route}"), Some(body), LIMIT);
        let begun = Instant::now();
        post(api::routes::CHANGE_LABELS.path, &labels)?;
        let answer = post(api::routes::ATTACH.path, &request)?;
        let address = answer["addresses"][0]
            .as_str()
            .and_then(|cidr| cidr.split('/').next());
        Ok(Running {
            _namespace: namespace,
            path: path.into(),
            address: address
                .with_context(|| format!("no address in {answer}"))?
                .parse()?,
            attach_time: begun.elapsed(),
        })
    }
}

/// Lets each app accept only the next one, so that a full host needs every container of the network in its rules
pub(super) fn apply_policies(host: &Host) -> Result<()> {
    let app = |number| json!({"matchLabels": Workload(number).labels()});
    let policy = |number| {
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "metadata": {"name": format!("app{number}")},
            "spec": {"podSelector": app(number), "ingress": [{"from": [{"podSelector": app(number + 1)}]}]},
        })
    };
    apply(host, (0..APPS).map(policy))
}

/// The costs of a host, as its kernel counts them
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Costs {
    pub(super) cpu_ms: f64,
    /// Received on control connections, with the headers of IP and TCP, and acknowledgments
    pub(super) gossip_bytes: f64,
}

impl Costs {
    /// Counts gossip at the hook `input` of its receiver, or `output` of its senders
    pub(super) fn start_counting(host: &Host, hook: &str) -> Result<()> {
        let script = format!(
            "add table ip costs; add counter ip costs gossip; \
             add chain ip costs count {{ type filter hook {hook} priority -400; }}; \
             add rule ip costs count tcp sport {PORT} counter name gossip; \
             add rule ip costs count tcp dport {PORT} counter name gossip"
        );
        nft::apply(host.namespace(), &script)
    }

    /// Returns the mean costs of these hosts during an action; `counting` has their counters of gossip
    pub(super) fn during(
        hosts: &[Host],
        counting: &[Host],
        act: impl FnOnce() -> Result<()>,
    ) -> Result<Self> {
        let before = Self::so_far(hosts, counting)?;
        act()?;
        Ok(Self::so_far(hosts, counting)?.above(before, hosts.len() as u32))
    }

    /// Returns one of `parts` equal parts of the difference
    pub(super) fn above(self, base: Self, parts: u32) -> Self {
        Self {
            cpu_ms: (self.cpu_ms - base.cpu_ms) / f64::from(parts),
            gossip_bytes: (self.gossip_bytes - base.gossip_bytes) / f64::from(parts),
        }
    }

    /// Returns the share of a core, if these are the costs of a [`PERIOD`]
    pub(super) fn cpu_percent(self) -> f64 {
        self.cpu_ms / 10.0 / PERIOD.as_secs_f64()
    }

    fn so_far(hosts: &[Host], counting: &[Host]) -> Result<Self> {
        let mut sum = Self::default();
        for (host, counting) in hosts.iter().zip(counting) {
            sum.cpu_ms += cpu_time(host)?.as_secs_f64() * 1e3;
            sum.gossip_bytes += nft::bytes(counting.namespace(), "ip costs", "gossip")? as f64;
        }
        Ok(sum)
    }
}

/// Returns the CPU time of weaved, with that of its ended threads and of the programs that it has run
pub(super) fn cpu_time(host: &Host) -> Result<Duration> {
    let pid = host.weaved_pid()?;
    Ok(Duration::from(clock_getcpuclockid(Pid::from_raw(pid))?.now()?)
        + lab::judge::cpu::time_of_children(pid)?)
}

/// Waits until a host has this number of names
pub(super) fn wait_names(host: &Host, count: usize) -> Result<()> {
    let begun = Instant::now();
    loop {
        let known = host.status()?.dns.map_or(0, |dns| dns.entries);
        if known == count {
            return Ok(());
        }
        anyhow::ensure!(
            begun.elapsed() < 4 * PERIOD,
            "{host} has {known} of {count} names"
        );
        std::thread::sleep(Duration::from_secs(1));
    }
}
