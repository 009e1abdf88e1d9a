//! Three hosts: every name is known on each of them, and removed from each of them immediately.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::resolving;
use lab::topology::{Container, Host, Lab};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{AT_ONCE, ask, attach_one, expose, getent, reused, set, wait_set};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "names-everywhere",
    "three hosts learn and forget every name immediately; an address moves to another container",
    act,
)
.timed(Timed::Always);

/// Number of times that a container ends and another one gets its name
const ROUNDS: usize = 3;

/// Limit of responses; with a random order, one of three addresses leads none of them less than once in 10¹⁰ runs
const ANSWERS: usize = 64;

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let hosts = hosts.each_ref();
    launch_mesh(&hosts, &Launch::plain(), usual_path())?;

    let mut same = Same::start(lab, hosts)?;
    same.is_known("after all have begun")?;
    all_come_first(hosts[0])?;
    same.rounds(lab)?;
    same.has_more()?;
    let servers = answers_inside(lab, &same)?;
    is_listed(&same, &servers)?;
    reused::act(lab, hosts)?;
    Ok(())
}

/// One container on each host, all with the same name
struct Same<'a> {
    hosts: [&'a Host; 3],
    containers: Vec<(Container, Ipv4Addr)>,
}

impl<'a> Same<'a> {
    const NAME: &'static str = "web.weave.local";

    fn start(lab: &mut Lab, hosts: [&'a Host; 3]) -> Result<Self> {
        let mut containers = Vec::new();
        for (index, host) in hosts.into_iter().enumerate() {
            let container = lab.container(&format!("web{}", index + 1))?;
            let address = attach_one(host, &container, "web", &[])?;
            containers.push((container, address));
        }
        Ok(Self { hosts, containers })
    }

    fn addresses(&self) -> BTreeSet<Ipv4Addr> {
        self.containers
            .iter()
            .map(|(_container, address)| *address)
            .collect()
    }

    fn is_known(&self, when: &str) -> Result<Duration> {
        wait_set(&self.hosts, Self::NAME, &self.addresses(), AT_ONCE).with_context(|| when.to_owned())
    }

    /// Containers end, and others start, on one host after the other
    fn rounds(&mut self, lab: &mut Lab) -> Result<()> {
        let mut worst = [Duration::ZERO; 2];
        for round in 0..ROUNDS {
            let place = round % self.hosts.len();
            let (container, _address) = self.containers.remove(place);
            container.end()?;
            let went = self.is_known(&format!("{container} has ended"))?;
            let container = lab.container(&format!("again{round}"))?;
            let address = attach_one(self.hosts[place], &container, "web", &[])?;
            self.containers.insert(place, (container, address));
            let came = self.is_known("another one has begun")?;
            worst = [worst[0].max(went), worst[1].max(came)];
        }
        println!(
            "{ROUNDS} rounds on three hosts: a name is gone from all within {:.0?}, and known to all within {:.0?}",
            worst[0], worst[1]
        );
        Ok(())
    }

    /// Manually added addresses, of a container and outside the network
    fn has_more(&self) -> Result<()> {
        let [host1, _host2, host3] = self.hosts;
        let container = self.containers[0].0.namespace().name();
        let more: Ipv4Addr = [10, 99, 0, 7].into();
        let outside: Ipv4Addr = [192, 0, 2, 99].into();
        let add = ["dns-add", "10.99.0.7", container, "-h", "web"];
        let refused = host1.weavectl(&add)?.refused()?;
        ensure!(refused.contains("does not have 10.99.0.7"), "{refused}");
        host1.ctl(&["attach", "--without-dns", "10.99.0.7/24", container])?;
        host1.ctl(&add)?;
        host3.ctl(&["dns-add", "192.0.2.99", "-h", "web.weave.local"])?;
        let mut wanted = self.addresses();
        wanted.extend([more, outside]);
        wait_set(&self.hosts, Self::NAME, &wanted, AT_ONCE)?;
        // Only the host that added it can remove it: another host has no such name of its own.
        host1.weavectl(&["dns-remove", "192.0.2.99", "-h", "web"])?;
        ensure!(
            set(host3, Self::NAME)?.contains(&outside),
            "one host took another's name"
        );
        host3.ctl(&["dns-remove", "192.0.2.99", "-h", "web"])?;
        wanted.remove(&outside);
        wait_set(&self.hosts, Self::NAME, &wanted, AT_ONCE)?;
        host1.ctl(&["dns-remove", "10.99.0.7", container])?;
        host1.ctl(&["detach", "10.99.0.7/24", container])?;
        self.is_known("what was added was removed")?;
        Ok(())
    }
}

/// The first address varies, so clients that use the first one are distributed
fn all_come_first(host: &Host) -> Result<()> {
    let all = set(host, Same::NAME)?;
    let mut first = BTreeSet::new();
    for _ in 0..ANSWERS {
        let answer = ask(host, &[Same::NAME])?.expect("NOERROR")?;
        first.extend(answer.addresses()?.first().copied());
        if first == all {
            break;
        }
    }
    ensure!(
        first == all,
        "of {all:?} only {first:?} came first in {ANSWERS} answers"
    );
    Ok(())
}

/// Name resolution of programs in containers, with and without a search domain
fn answers_inside(lab: &mut Lab, same: &Same<'_>) -> Result<Vec<Ipv4Addr>> {
    let mut servers = Vec::new();
    for (index, host) in same.hosts.into_iter().enumerate() {
        servers.push(expose(host, &["-h", &format!("gate{}", index + 1)])?);
    }
    let [host1, host2, _host3] = same.hosts;
    let container = same.containers[0].0.namespace().name();
    host1.ctl(&["dns-add", container, "-h", "first"])?;
    let address = same.containers[0].1;
    wait_set(
        &same.hosts,
        "first.weave.local",
        &BTreeSet::from([address]),
        AT_ONCE,
    )?;
    let gate = servers[1];
    wait_set(&same.hosts, "gate2.weave.local", &BTreeSet::from([gate]), AT_ONCE)?;
    for ((container, _address), server) in same.containers.iter().zip(&servers) {
        for (search, name) in [
            ("weave.local", "first"),
            (".", "first"),
            (".", "FIRST.weave.local"),
        ] {
            getent(lab, container, *server, search, (name, address))?;
        }
        let line = ["ping", "-c1", "-W30", "gate2"];
        let namespace = container.namespace();
        let printed =
            resolving::run(namespace, (*server).into(), "weave.local", &lab.files(), &line)?.ok()?;
        ensure!(
            printed.contains(&format!("({gate})")),
            "{container} pings gate2: {printed}"
        );
    }
    // The names of a host are removed with its address.
    host2.ctl(&["hide"])?;
    wait_set(&same.hosts, "gate2.weave.local", &BTreeSet::new(), AT_ONCE)?;
    host2.ctl(&[
        "expose",
        "--without-masquerade",
        &format!("{gate}/12"),
        "-h",
        "gate2",
    ])?;
    wait_set(&same.hosts, "gate2.weave.local", &BTreeSet::from([gate]), AT_ONCE)?;
    Ok(servers)
}

/// Output of `ps` and `status dns`
fn is_listed(same: &Same<'_>, servers: &[Ipv4Addr]) -> Result<()> {
    let [host1, ..] = same.hosts;
    let (container, address) = &same.containers[0];
    let name = container.namespace().name();
    let of_the_host = format!(
        "weave:expose {} {}/12",
        host1.namespace().mac("weave")?,
        servers[0]
    );
    let inside = container.mac()?;
    let of_the_container = format!("{name} {inside} {address}/12");
    let words = |text: String| -> Vec<String> {
        let lines = text
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        lines.collect()
    };
    let begin_with = |lines: &[String], expected: &[&String]| {
        let mut pairs = lines.iter().zip(expected);
        lines.len() == expected.len() && pairs.all(|(line, expected)| line.starts_with(expected.as_str()))
    };
    let all = words(host1.ctl(&["ps", "--weave-net"])?);
    ensure!(
        begin_with(&all, &[&of_the_host, &of_the_container]),
        "ps says {all:?}, expected {of_the_host:?} and {of_the_container:?}"
    );
    let some = words(host1.ctl(&["ps", "--weave-net", name])?);
    ensure!(begin_with(&some, &[&of_the_container]), "ps {name} says {some:?}");
    let missing = host1.weavectl(&["ps", "nobody"])?;
    ensure!(missing.status.code() == Some(4), "{missing}");

    let peer = host1.status()?.router.nickname;
    let listed = words(host1.ctl(&["status", "dns"])?);
    for line in [
        format!("web {address} {name} {peer}"),
        format!("gate1 {} weave:expose {peer}", servers[0]),
    ] {
        ensure!(listed.contains(&line), "status dns has no {line:?}: {listed:?}");
    }
    for host in same.hosts {
        let mut found = words(host.ctl(&["status", "dns"])?);
        let mut expected = listed.clone();
        found.sort();
        expected.sort();
        ensure!(expected == found, "{host} lists {found:?}, {host1} {expected:?}");
    }
    Ok(())
}
