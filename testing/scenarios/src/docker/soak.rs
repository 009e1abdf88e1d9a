//! Soak test: containers of three hosts start and end, while daemons are killed, links fail, rules are flushed, and a
//! disk is full.
//!
//! `SOAK_MINUTES` sets the time, `SOAK_SEED` repeats a run.

use std::collections::BTreeMap;
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use api::{AcceleratorState, StoreState};
use lab::docker::{Client, Docker, IMAGE};
use lab::fault::disk::SmallDisk;
use lab::fault::{Traffic, cut};
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, launch_mesh, usual_path};
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::PATIENCE;
use crate::scenario::Scenario;

/// Time limit; it leaves room for an hour with `SOAK_MINUTES`
const SOAK: Duration = Duration::from_secs(90 * 60);

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-soak",
    "ten minutes of starts, kills, partitions and flushes on three hosts leave nothing behind",
    act,
)
.within(SOAK);

/// Containers that run at a time on all hosts
const MOST: usize = 24;
/// Hold time of addresses of ended containers, and wait at the end
const HOLD: Duration = Duration::from_secs(5);
/// Containers that start and end before the first measurement, which fills caches and memory pools
const WARM_UP: usize = 60;
/// Maximum growth of weaved's memory: records of removed names, which are kept for a while
const MEMORY_KB: u64 = 4_000;
/// Interval of the printed memory
const REPORT_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Maximum growth of its file descriptors and threads
const SPARE: usize = 12;

/// Resources that can leak on a host
#[derive(Debug)]
struct Usage {
    devices: usize,
    descriptors: usize,
    threads: usize,
    memory_kb: u64,
    addresses: u32,
    names: usize,
}

impl Usage {
    fn of(host: &Host) -> Result<Self> {
        let process = format!("/proc/{}", host.weaved_pid()?);
        let count = |directory: &str| {
            Ok::<_, std::io::Error>(fs::read_dir(format!("{process}/{directory}"))?.count())
        };
        // weaved creates this port some time after its start, so one that has just restarted may lack it.
        let mut devices = host.namespace().devices()?;
        devices.retain(|name| name != "vethwe-probe");
        Ok(Self {
            devices: devices.len(),
            descriptors: count("fd")?,
            threads: count("task")?,
            memory_kb: host.weaved_kilobytes()?,
            addresses: host.ipam()?.active,
            names: host.names()?.len(),
        })
    }
}

struct Soak {
    dockers: [Docker; 3],
    /// The disk of host3's state
    disk: SmallDisk,
    launch: Launch,
    rng: StdRng,
    /// Running containers by name, and their hosts
    live: BTreeMap<String, usize>,
    started: usize,
    /// Number of each kind of disturbance
    done: BTreeMap<&'static str, usize>,
}

fn act(lab: &mut Lab) -> Result<()> {
    let number = |name: &str, default| match std::env::var(name) {
        Ok(text) => text.parse::<u64>().with_context(|| format!("{name}={text}")),
        Err(_unset) => Ok(default),
    };
    let minutes = number("SOAK_MINUTES", 10)?;
    let seed = number("SOAK_SEED", rand::random())?;
    println!("{minutes} min, SOAK_SEED={seed}");
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let [host1, host2, host3] = &hosts;
    let launch = Launch::plain().flag(&format!("--ipalloc-hold={}s", HOLD.as_secs()));
    let disk = SmallDisk::mount(host3)?;
    let mut dockers = Docker::boot([host1, host2, host3])?;
    launch_mesh(&[host1, host2, host3], &launch, usual_path())?;
    for docker in &mut dockers {
        docker.start_agent(&[])?;
    }
    let mut soak = Soak {
        dockers,
        disk,
        launch,
        rng: StdRng::seed_from_u64(seed),
        live: BTreeMap::new(),
        started: 0,
        done: BTreeMap::new(),
    };
    // Docker creates its bridges with the first container.
    while soak.started < WARM_UP {
        soak.start_on_each_host()?;
    }
    soak.load_accelerators()?;
    soak.end_all()?;
    let before = hosts.iter().map(Usage::of).collect::<Result<Vec<_>>>()?;

    let end = Instant::now() + Duration::from_secs(60 * minutes);
    let mut next_report = Instant::now() + REPORT_INTERVAL;
    while Instant::now() < end {
        if Instant::now() >= next_report {
            let memory = hosts
                .iter()
                .map(Host::weaved_kilobytes)
                .collect::<Result<Vec<_>>>()?;
            println!("{} containers; memory of weaved in kB: {memory:?}", soak.started);
            next_report += REPORT_INTERVAL;
        }
        soak.step()
            .with_context(|| format!("after {} containers, {:?}", soak.started, soak.done))?;
    }
    println!("{} containers; {:?}", soak.started, soak.done);
    soak.judge()?;
    soak.load_accelerators()?;
    soak.end_all()?;

    for (host, before) in hosts.iter().zip(&before) {
        let after = Usage::of(host)?;
        println!("{host} at the start: {before:?}");
        println!("{host} at the end:   {after:?}");
        ensure!(after.devices == before.devices, "{host} has other devices");
        ensure!(after.addresses == before.addresses, "{host} leaked addresses");
        ensure!(after.names == before.names, "{host} leaked names");
        ensure!(
            after.descriptors <= before.descriptors + SPARE,
            "{host} leaked descriptors"
        );
        ensure!(after.threads <= before.threads + SPARE, "{host} leaked threads");
        ensure!(
            after.memory_kb <= before.memory_kb + MEMORY_KB,
            "{host} leaked memory"
        );
    }
    Ok(())
}

impl Soak {
    fn step(&mut self) -> Result<()> {
        let host = self.rng.random_range(0..3);
        let other = (host + self.rng.random_range(1..3)) % 3;
        let kind = match self.rng.random_range(0..1000) {
            0..480 => return self.start_on_each_host(),
            480..900 => return self.remove_on_each_host(),
            900..925 => self.restart_container()?,
            925..940 => self.pause()?,
            940..952 => self.crash_loop(host)?,
            952..965 => self.rename()?,
            965..975 => self.kill_weaved(host)?,
            975..981 => self.kill_agent(host)?,
            981..985 => self.kill_docker(host)?,
            985..991 => self.cut(host, other)?,
            991..995 => self.flush_rules(host)?,
            995..998 => self.fill_disk()?,
            _rest => self.stall(host)?,
        };
        *self.done.entry(kind).or_default() += 1;
        Ok(())
    }

    fn start_on_each_host(&mut self) -> Result<()> {
        if self.live.len() + self.dockers.len() > MOST {
            return self.remove_on_each_host();
        }
        let first = self.started + 1;
        let name = |host| format!("c{}", first + host);
        self.on_each_host(|host, client| client.sleeper(&name(host), &["--restart=always"]))?;
        self.started += self.dockers.len();
        self.live
            .extend((0..self.dockers.len()).map(|host| (name(host), host)));
        Ok(())
    }

    /// Removes one container of each host that has any
    fn remove_on_each_host(&mut self) -> Result<()> {
        let mut removed = BTreeMap::new();
        for host in 0..self.dockers.len() {
            let names: Vec<_> = self.live.iter().filter(|(_, at)| **at == host).collect();
            if !names.is_empty() {
                let (name, _) = names[self.rng.random_range(0..names.len())];
                removed.insert(host, name.clone());
            }
        }
        self.live.retain(|name, host| removed[host] != *name);
        self.on_each_host(|host, client| match removed.get(&host) {
            Some(name) => client.remove(&[name]),
            None => Ok(()),
        })
    }

    /// Does the same on all hosts in parallel
    fn on_each_host(&self, work: impl Fn(usize, &Client) -> Result<()> + Sync) -> Result<()> {
        std::thread::scope(|scope| {
            let work = &work;
            let clients = self.dockers.iter().map(Docker::proxied).enumerate();
            let all: Vec<_> = clients
                .map(|(host, client)| scope.spawn(move || work(host, &client)))
                .collect();
            all.into_iter()
                .try_for_each(|one| one.join().unwrap_or_else(|_panicked| bail!("a thread panicked")))
        })
    }

    fn any(&mut self) -> Option<String> {
        let count = self.live.len();
        let at = (count > 0).then(|| self.rng.random_range(0..count))?;
        self.live.keys().nth(at).cloned()
    }

    fn restart_container(&mut self) -> Result<&'static str> {
        if let Some(name) = self.any() {
            let client = self.dockers[self.live[&name]].direct();
            client.output(&["restart", "-t0", &name])?;
        }
        Ok("restart of a container")
    }

    fn pause(&mut self) -> Result<&'static str> {
        if let Some(name) = self.any() {
            let client = self.dockers[self.live[&name]].direct();
            client.output(&["pause", &name])?;
            client.output(&["unpause", &name])?;
        }
        Ok("pause of a container")
    }

    fn rename(&mut self) -> Result<&'static str> {
        if let Some(name) = self.any() {
            let host = self.live.remove(&name).context("a live container has a host")?;
            let other = format!("{name}r");
            let client = self.dockers[host].direct();
            client.output(&["rename", &name, &other])?;
            self.live.insert(other, host);
        }
        Ok("rename of a container")
    }

    fn fill_disk(&mut self) -> Result<&'static str> {
        self.disk.fill()?;
        sleep(Duration::from_secs(self.rng.random_range(1..10)));
        self.disk.free()?;
        let host = self.dockers[2].host();
        wait_until("the state is on disk again", PATIENCE, || {
            Ok(host
                .status()?
                .store
                .is_some_and(|store| store.state == StoreState::Ok))
        })?;
        Ok("full disk")
    }

    fn crash_loop(&mut self, host: usize) -> Result<&'static str> {
        let client = self.dockers[host].proxied();
        let line = ["run", "-d", "--restart=always", "--name=crashing", IMAGE, "false"];
        client.output(&line)?;
        sleep(Duration::from_secs(2));
        client.remove(&["crashing"])?;
        Ok("crash loop")
    }

    fn kill_weaved(&mut self, host: usize) -> Result<&'static str> {
        self.dockers[host].host().kill_weaved()?;
        self.launch(host)?;
        Ok("kill of weaved")
    }

    fn launch(&self, host: usize) -> Result<()> {
        let host = self.dockers[host].host();
        let peers = self
            .dockers
            .iter()
            .map(Docker::host)
            .filter(|peer| peer.name() != host.name());
        let mut launch = self.launch.clone();
        for peer in peers {
            launch = launch.peer(peer.address()?);
        }
        host.launch(&launch)
    }

    fn kill_agent(&mut self, host: usize) -> Result<&'static str> {
        self.dockers[host].end_agent(Signal::SIGKILL)?;
        self.dockers[host].start_agent(&[])?;
        Ok("kill of weave-docker")
    }

    fn kill_docker(&mut self, host: usize) -> Result<&'static str> {
        self.dockers[host].end_dockerd(Signal::SIGKILL)?;
        self.dockers[host].start_dockerd()?;
        let client = self.dockers[host].direct();
        for (name, _) in self.live.iter().filter(|(_, at)| **at == host) {
            wait_until("containers run again", 3 * PATIENCE, || {
                Ok(client.pid(name).is_ok_and(|pid| pid > 0))
            })?;
        }
        Ok("kill of dockerd")
    }

    fn cut(&mut self, host: usize, other: usize) -> Result<&'static str> {
        let fault = cut(
            self.dockers[host].host(),
            self.dockers[other].host(),
            Traffic::All,
        )?;
        sleep(Duration::from_secs(self.rng.random_range(1..15)));
        fault.heal()?;
        Ok("cut between two hosts")
    }

    fn flush_rules(&mut self, host: usize) -> Result<&'static str> {
        let script = "nft flush ruleset; iptables -F FORWARD; true";
        self.dockers[host].sh(script)?;
        Ok("flush of all rules")
    }

    fn stall(&mut self, host: usize) -> Result<&'static str> {
        let host = self.dockers[host].host();
        host.signal_weaved(Signal::SIGSTOP)?;
        sleep(Duration::from_secs(60));
        host.signal_weaved(Signal::SIGCONT)?;
        Ok("weaved stopped for 60 s")
    }

    /// Every running container is reachable by name from every host, and no host reports a problem
    fn judge(&mut self) -> Result<()> {
        while self.live.len() + self.dockers.len() > MOST {
            self.remove_on_each_host()?;
        }
        self.start_on_each_host()?;
        for (at, docker) in self.dockers.iter().enumerate() {
            for peer in self
                .dockers
                .iter()
                .map(Docker::host)
                .filter(|peer| peer.name() != docker.host().name())
            {
                docker.host().wait_path(peer, usual_path(), MEETING * 3)?;
            }
            wait_until("no problem is left", PATIENCE * 2, || {
                Ok(docker.host().status()?.problems.is_empty())
            })?;
            let from = self.live.iter().find(|(_, host)| **host == at);
            let (from, _) = from.context("a host has no container")?;
            for name in self.live.keys() {
                wait_until(&format!("{from} reaches {name}"), PATIENCE, || {
                    Ok(docker.direct().ping(from, name).is_ok())
                })?;
            }
        }
        Ok(())
    }

    /// Sends traffic until each weaved has loaded its accelerator, so that both measurements include its descriptors
    fn load_accelerators(&self) -> Result<()> {
        for (at, docker) in self.dockers.iter().enumerate() {
            let from = self.live.iter().find(|(_, host)| **host == at);
            let (from, _) = from.context("a host has no container")?;
            let to = self.live.iter().find(|(_, host)| **host != at);
            let (to, _) = to.context("the other hosts have no container")?;
            wait_until("the accelerator is loaded", PATIENCE, || {
                docker.direct().exec(from, &["ping", "-q", "-A", "-c100", to])?;
                let accelerator = docker.host().status()?.accelerator.unwrap_or_default();
                Ok(accelerator.state != AcceleratorState::On || accelerator.ports > 0)
            })?;
        }
        Ok(())
    }

    /// Removes every container, and waits until none of their addresses is held
    fn end_all(&mut self) -> Result<()> {
        while !self.live.is_empty() {
            self.remove_on_each_host()?;
        }
        for docker in &self.dockers {
            wait_until("all addresses and names are free", PATIENCE * 2, || {
                let host = docker.host();
                Ok(host.ipam()?.active == 0 && host.names()?.is_empty())
            })?;
        }
        Ok(())
    }
}
