//! Many hosts on one network: their start, and what is asked of all of them.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::judge::{cpu, nft};
use lab::site::Site;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, wait_for};
use lab::weave::{Launch, Version};

use crate::idle::run_time;

/// Time limit for all hosts to agree
pub(super) const LIMIT: Duration = Duration::from_secs(600);

/// Number of programs that run at once
const THREADS: usize = 8;

/// Options of the hosts of a network
#[derive(Debug, Clone)]
pub struct Setup {
    common: Launch,
    pub(super) is_ring: bool,
    pub(super) is_mixed: bool,
}

impl Setup {
    /// Creates default options, or those for a ring, and for both back ends in turn
    pub fn new(is_ring: bool, is_mixed: bool) -> Self {
        let plain = Launch::plain();
        Self {
            common: if is_ring { plain.flag("--mesh=ring") } else { plain },
            is_ring,
            is_mixed,
        }
    }

    /// Returns the default options, but with pruning of multicast
    pub(super) fn pruning() -> Self {
        Self {
            common: Launch::plain().flag("--steering=on"),
            ..Self::new(false, false)
        }
    }

    /// Returns the default options of the release before
    pub(super) fn previous() -> Self {
        Self {
            common: Launch::plain().version(Version::Previous),
            ..Self::new(false, false)
        }
    }

    /// Returns these options with a target
    pub(super) fn joining(&self, seed: &Host) -> Result<Self> {
        Ok(Self {
            common: self.common.clone().peer(seed.address()?),
            ..*self
        })
    }

    /// Returns the options of a host
    pub(super) fn of(&self, host: &Host) -> Launch {
        match (self.is_mixed, is_odd(host)) {
            (false, _) => self.common.clone(),
            (true, true) => self.common.clone().flag("--fastdp=bridge"),
            (true, false) => self.common.clone().flag("--fastdp=datapath"),
        }
    }
}

/// Returns true if the name of a host ends with an odd number
pub(super) fn is_odd(host: &Host) -> bool {
    host.name().ends_with(['1', '3', '5', '7', '9'])
}

/// Creates this many hosts, each with a container that is not attached
pub(super) fn create(lab: &mut Lab, count: usize) -> Result<(Vec<Site>, Vec<Host>)> {
    let sites = (1..=count).map(|n| Site::create(lab, &format!("n{n}")));
    let mut sites: Vec<Site> = sites.collect::<Result<_>>()?;
    // Outside the allocation, whose first agreement is measured by itself.
    for site in &mut sites {
        site.address = Ipv4Addr::new(10, 99, 0, site.address.octets()[3]);
    }
    let hosts: Vec<Host> = sites.iter().map(|site| site.host.clone()).collect();
    lab.segment(&hosts.iter().collect::<Vec<_>>(), ETHERNET)?;
    learn_addresses(&hosts)?;
    Ok((sites, hosts))
}

/// Starts all hosts at once, each told of the first one; returns false if they do not agree within the time limit
pub(super) fn start_all(hosts: &[Host], setup: &Setup) -> Result<bool> {
    let until = Instant::now() + LIMIT;
    let (first, others) = hosts.split_first().context("a network has hosts")?;
    first.launch(&setup.of(first))?;
    let joining = setup.joining(first)?;
    let is_in_time = || Instant::now() < until;
    for_all(others, |host| {
        if is_in_time() {
            start(host, &joining)
        } else {
            Ok(())
        }
    })?;
    // One after the other: the questions cost CPU time, too.
    let knows_all = |host: &Host| {
        host.status()
            .is_ok_and(|status| status.router.peers.total == hosts.len())
    };
    for host in hosts {
        while is_in_time() && !knows_all(host) {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    Ok(is_in_time())
}

/// Returns the time until each host has reserved an address
pub(super) fn allocate_on_all(hosts: &[Host]) -> Result<Duration> {
    let request = serde_json::json!({ "address": "net:default" });
    let route = format!("POST {}", api::routes::RESERVE_ADDRESS.path);
    let begun = Instant::now();
    for_all(hosts, |host| {
        let reserve = || lab::http::call(&host.socket(), &route, Some(&request), LIMIT).map(Look::Done);
        wait_for("an address", LIMIT, reserve).map(drop)
    })?;
    Ok(begun.elapsed())
}

/// Starts weaved on a host; `weavectl launch` may give up waiting for the connection while many others start
pub(super) fn start(host: &Host, setup: &Setup) -> Result<()> {
    let launched = host.launch(&setup.of(host));
    if host.weaved_pid().is_ok() {
        Ok(())
    } else {
        launched
    }
}

/// Enters the link-layer addresses of all hosts on all others: the kernel has one ARP table for all namespaces,
/// with room for a thousand
fn learn_addresses(hosts: &[Host]) -> Result<()> {
    let address = |host: &Host| {
        let leg = host.legs().into_iter().next().context("the host has a device")?;
        let links = host.namespace().ip_json(&["link", "show", "dev", &leg.device])?;
        let mac = links[0]["address"]
            .as_str()
            .context("the device has an address")?;
        Ok(format!(
            "neighbor replace {} lladdr {mac} dev {} nud permanent\n",
            leg.address, leg.device
        ))
    };
    let lines: Vec<String> = hosts.iter().map(address).collect::<Result<_>>()?;
    for_all(hosts, |host| {
        let own = host.address()?.to_string();
        let others = lines.iter().filter(|line| !line.contains(&format!(" {own} ")));
        let file = host.files().join("neighbors");
        std::fs::write(&file, others.cloned().collect::<String>())?;
        host.namespace()
            .ip(&["-batch", &file.to_string_lossy()])
            .map(drop)
    })
}

/// Drops all packets between two halves, or accepts them again
pub(super) fn set_partition(near: &[Host], far: &[Host], is_cut: bool) -> Result<()> {
    let range = |half: &[Host]| -> Result<(Ipv4Addr, Ipv4Addr)> {
        let (first, last) = (half.first().context("no host")?, half.last().context("no host")?);
        Ok((first.address()?, last.address()?))
    };
    for (half, other) in [(near, far), (far, near)] {
        let (from, to) = range(other)?;
        let script = if is_cut {
            format!(
                "table ip scale {{\n chain input {{\n  type filter hook input priority -400;\n  \
                 ip saddr {from}-{to} drop\n }}\n}}"
            )
        } else {
            "delete table ip scale".to_owned()
        };
        for_all(half, |host| nft::apply(host.namespace(), &script))?;
    }
    Ok(())
}

/// Waits until each of these hosts knows this number of peers
pub(super) fn wait_known(hosts: &[Host], peers: usize) -> Result<()> {
    for_all(hosts, |host| {
        let look = || {
            let total = host.status()?.router.peers.total;
            Ok(if total == peers {
                Look::Done(())
            } else {
                Look::NotYet(format!("{host} knows {total}"))
            })
        };
        wait_for(&format!("{peers} peers are known"), LIMIT, look).map(drop)
    })
}

/// Returns the CPU time of all running daemons and of the programs that they have run, in seconds
pub(super) fn cpu_time(hosts: &[Host]) -> Result<f64> {
    let running = hosts.iter().filter_map(|host| host.weaved_pid().ok());
    let times = running.map(|pid| Ok(run_time(pid)? + cpu::time_of_children(pid)?));
    Ok(times.sum::<Result<Duration>>()?.as_secs_f64())
}

/// Returns the number of bytes that each host has sent
pub(super) fn sent_bytes(hosts: &[Host]) -> Result<Vec<f64>> {
    let sent = |host: &Host| {
        let links = host.namespace().ip_json(&["-s", "link", "show", "dev", "eth0"])?;
        links[0]["stats64"]["tx"]["bytes"]
            .as_f64()
            .context("ip -s has no counter")
    };
    hosts.iter().map(sent).collect()
}

/// Calls a function for each host, for several at the same time
pub(super) fn for_all(hosts: &[Host], act: impl Fn(&Host) -> Result<()> + Sync) -> Result<()> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<()> {
        while let Some(host) = hosts.get(next.fetch_add(1, Ordering::Relaxed)) {
            act(host).with_context(|| host.to_string())?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        for thread in threads {
            let result = thread.join();
            ensure!(result.is_ok(), "a thread panicked");
            result.unwrap_or(Ok(()))?;
        }
        Ok(())
    })
}
