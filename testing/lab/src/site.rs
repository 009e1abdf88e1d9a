//! A site: a host with one container.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use model::PathKind;

use crate::judge::iperf::{self, Rate};
use crate::judge::path::Witness;
use crate::judge::ping::{Ping, Pinging, Pings};
use crate::topology::{Container, ETHERNET, Host, Lab};
use crate::weave::{Launch, MEETING, launch_mesh};

/// A host with one container
#[derive(Debug, Clone)]
pub struct Site {
    /// The host
    pub host: Host,
    /// The container
    pub container: Container,
    /// Overlay address of the container
    pub address: Ipv4Addr,
}

impl Site {
    /// Creates a host and a container, neither attached to anything; the third site gets 10.32.0.3
    pub fn create(lab: &mut Lab, host: &str) -> Result<Self> {
        let number = u8::try_from(lab.all_hosts().len() + 1)?;
        Ok(Self {
            host: lab.host(host)?,
            container: lab.container(&format!("c-{host}"))?,
            address: Ipv4Addr::new(10, 32, 0, number),
        })
    }

    /// Returns the container's address with its prefix length
    pub fn cidr(&self) -> String {
        format!("{}/24", self.address)
    }

    /// Attaches the container
    pub fn attach(&self) -> Result<()> {
        self.host.attach(&self.container, &[&self.cidr()])
    }

    /// Pings another site's container from this one's
    pub fn ping(&self, other: &Self, ping: impl FnOnce(Ping) -> Ping) -> Result<Pings> {
        ping(Ping::to(other.address))
            .run(self.container.namespace())
            .with_context(|| format!("{} pings {}", self.container, other.container))
    }

    /// Starts an endless ping to another site's container
    pub fn pinging(&self, other: &Self, interval: Duration) -> Result<Pinging> {
        let ping = Ping::to(other.address).every(interval);
        ping.start(self.container.namespace())
    }

    /// Starts traffic to another site's container for later judgments of its path, and waits until it flows
    pub fn witness(&self, other: &Self) -> Result<Witness> {
        let witness = self.early_witness(other)?;
        witness
            .flows()
            .with_context(|| format!("{} pings {}", self.container, other.container))?;
        Ok(witness)
    }

    /// Starts such traffic to a container that is not reachable yet
    pub fn early_witness(&self, other: &Self) -> Result<Witness> {
        Witness::start(&self.host, &self.container, other.address)
    }

    /// Runs one TCP stream from this site's container to another's
    pub fn iperf(&self, other: &Self, lasts: Duration) -> Result<Rate> {
        iperf::measure(
            self.container.namespace(),
            other.container.namespace(),
            other.address,
            lasts,
        )
        .with_context(|| format!("a stream from {} to {}", self.container, other.container))
    }

    /// Starts such a stream at a rate that takes little CPU time, and so fills no queue of a busy machine
    pub fn slow_stream(&self, other: &Self) -> Result<iperf::Stream> {
        const MEGABITS: u32 = 50;
        iperf::start_slow(
            self.container.namespace(),
            other.container.namespace(),
            other.address,
            MEGABITS,
        )
    }

    /// Starts one TCP stream from this site's container to another's
    pub fn stream(&self, other: &Self) -> Result<iperf::Stream> {
        iperf::start_endless(
            self.container.namespace(),
            other.container.namespace(),
            other.address,
        )
    }
}

/// Creates sites with hosts on a common network, without launching weaved
pub fn on_one_network<const N: usize>(lab: &mut Lab, names: [&str; N], mtu: u16) -> Result<[Site; N]> {
    let sites = names
        .iter()
        .map(|name| Site::create(lab, name))
        .collect::<Result<Vec<_>>>()?;
    let hosts: Vec<&Host> = sites.iter().map(|site| &site.host).collect();
    lab.segment(&hosts, mtu)?;
    sites
        .try_into()
        .map_err(|_sites| anyhow::anyhow!("as many sites as names"))
}

/// Launches weaved on every host with the same options, waits for a full mesh with this kind of path, and attaches
/// the containers
pub fn launch_and_attach(sites: &[Site], launch: &Launch, path: PathKind) -> Result<()> {
    let hosts: Vec<&Host> = sites.iter().map(|site| &site.host).collect();
    launch_mesh(&hosts, launch, path)?;
    sites.iter().try_for_each(Site::attach)
}

/// Creates sites on a common network with the MTU of Ethernet, and calls [`launch_and_attach`]
pub fn full_mesh<const N: usize>(
    lab: &mut Lab,
    names: [&str; N],
    launch: &Launch,
    path: PathKind,
) -> Result<[Site; N]> {
    let sites = on_one_network(lab, names, ETHERNET)?;
    launch_and_attach(&sites, launch, path)?;
    Ok(sites)
}

/// Creates sites in a line: each host is linked only with the previous and the next one, and launched with the
/// previous one as its target; waits for connections and attaches the containers
pub fn in_a_line<const N: usize>(
    lab: &mut Lab,
    names: [&str; N],
    launch: &Launch,
    path: PathKind,
) -> Result<[Site; N]> {
    let sites = names
        .iter()
        .map(|name| Site::create(lab, name))
        .collect::<Result<Vec<_>>>()?;
    let pairs: Vec<(&Site, &Site)> = sites.iter().zip(sites.iter().skip(1)).collect();
    for (near, far) in &pairs {
        lab.link(&near.host, &far.host, ETHERNET)?;
    }
    let mut before: Option<&Host> = None;
    for Site { host, .. } in &sites {
        let mut launch = launch.clone().flag("--no-discovery");
        if let Some(before) = before {
            launch = launch.peer(before.address_for(host)?);
        }
        host.launch(&launch)?;
        before = Some(host);
    }
    for (near, far) in &pairs {
        near.host.wait_path(&far.host, path, MEETING)?;
        far.host.wait_path(&near.host, path, MEETING)?;
    }
    for site in &sites {
        site.host.wait_peers(N, 2 * pairs.len(), MEETING)?;
    }
    sites.iter().try_for_each(Site::attach)?;
    sites
        .try_into()
        .map_err(|_sites| anyhow::anyhow!("as many sites as names"))
}

/// Pings from every site's container to every other's; fails unless each request is answered once
pub fn ping_all_pairs(sites: &[Site]) -> Result<Vec<Pings>> {
    let mut all = Vec::new();
    for from in sites {
        for to in sites.iter().filter(|to| to.address != from.address) {
            let pings = from.ping(to, |ping| ping)?.all_answered();
            all.push(pings.with_context(|| format!("{} pings {}", from.container, to.container))?);
        }
    }
    Ok(all)
}
