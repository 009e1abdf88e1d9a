//! `weavectl dns-add` and `dns-remove` for containers, addresses, and outside hosts.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};

use super::{Hosts, finds};

/// One unused address on the network, and one outside
const OTHER: &str = "10.99.0.7";

pub(super) fn act(hosts: &Hosts, web: Ipv4Addr) -> Result<()> {
    let docker = &hosts.host1;
    let id = docker.direct().inspect("web")?;
    let id = id["Id"].as_str().and_then(|id| id.get(..12));
    let id = id.context("an id that is too short")?;
    let other: Ipv4Addr = OTHER.parse()?;
    let outside = hosts.outside;
    let own = web.to_string();
    let printer = outside.to_string();
    struct Case<'a> {
        /// Arguments of dns-add
        line: &'a [&'a str],
        name: &'a str,
        addresses: &'a [Ipv4Addr],
    }
    let cases = [
        Case {
            line: &["web", "-h", "www"],
            name: "www",
            addresses: &[web],
        },
        Case {
            line: &[id, "-h", "www.corp.example"],
            name: "www",
            addresses: &[web],
        },
        Case {
            line: &[&own, "web", "-h", "more"],
            name: "more",
            addresses: &[web],
        },
        Case {
            line: &[&printer, "-h", "printer"],
            name: "printer",
            addresses: &[outside],
        },
        Case {
            line: &[&printer, OTHER, "-h", "Printer.Corp.Example."],
            name: "printer",
            addresses: &[outside, other],
        },
    ];
    for Case {
        line,
        name,
        addresses,
    } in cases
    {
        let typed = line.join(" ");
        let change = |verb: &str| docker.shell(&format!("weavectl {verb} {typed}"))?.ok();
        change("dns-add")?;
        hosts
            .known(name, addresses)
            .with_context(|| format!("dns-add {typed}"))?;
        if !addresses.contains(&other) {
            finds(&hosts.host2.proxied(), "asker", name, addresses)?;
        }
        change("dns-remove")?;
        let left: &[Ipv4Addr] = if name == "web" { &[web] } else { &[] };
        hosts
            .known(name, left)
            .with_context(|| format!("dns-remove {typed}"))?;
    }
    of_the_nameless(hosts)?;
    with_its_container(hosts)?;
    for line in [
        "dns-add gone -h www",
        "dns-add 10.99.0.7 gone",
        "dns-add 10.99.0.7 web",
        "dns-add 10.99.0.7 web -h more",
        "dns-add 10.99.0.7",
        "dns-add web -h www.elsewhere.example",
    ] {
        let refused = docker.shell(&format!("weavectl {line}"))?.refused()?;
        ensure!(refused.lines().count() == 1, "{line}: {refused}");
    }
    hosts.known("web", &[web])
}

/// A container attached without a name gets one
fn of_the_nameless(hosts: &Hosts) -> Result<()> {
    let docker = &hosts.host1;
    docker.direct().sleeper("late", &["--hostname=other"])?;
    docker.sh("weavectl attach --without-dns late")?;
    hosts.known("late", &[])?;
    docker.sh("weavectl dns-add late")?;
    let address = docker.direct().address("late")?;
    hosts.known("late", &[address])?;
    docker.sh("weavectl dns-remove late")?;
    hosts.known("late", &[])?;
    docker.direct().remove(&["late"])
}

/// Manually added names are removed with their container
fn with_its_container(hosts: &Hosts) -> Result<()> {
    let client = hosts.host1.proxied();
    client.sleeper("short", &[])?;
    let address = client.address("short")?;
    hosts.host1.sh("weavectl dns-add short -h by-hand")?;
    hosts.known("by-hand", &[address])?;
    client.remove(&["short"])?;
    for name in ["short", "by-hand"] {
        hosts.known(name, &[])?;
    }
    Ok(())
}
