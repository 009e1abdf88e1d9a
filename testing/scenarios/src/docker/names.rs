//! Names of containers started through weave-docker: shared names, reused addresses, and host names set by users.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::judge::dig;
use lab::topology::Lab;
use lab::wait::{Look, promised, wait_for};
use lab::weave::Launch;

use super::{AT_ONCE, NAMES, two_hosts, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-names",
    "containers with the same name, reused addresses, host names set in every way",
    act,
)
.timed(Timed::InAll);

/// Number of restarts of containers with the same name
const ROUNDS: usize = 5;

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    of_one_name(&docker1, &docker2)?;
    reverse(&docker1, &docker2)?;
    as_told(&docker1)
}

/// Each host has a container with this name; they end and start in turn
fn of_one_name(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let both = |addresses: &[Ipv4Addr]| -> Result<()> {
        for docker in [docker1, docker2] {
            wait_name(docker.host(), "same", addresses, AT_ONCE)?;
        }
        Ok(())
    };
    docker2.proxied().sleeper("same", &[])?;
    let mut last = docker2.proxied().address("same")?;
    both(&[last])?;
    for round in 0..ROUNDS {
        let (begins, ends) = match round % 2 {
            0 => (docker1, docker2),
            _ => (docker2, docker1),
        };
        begins.proxied().sleeper("same", &[])?;
        let next = begins.proxied().address("same")?;
        both(&[last, next])?;
        ends.direct().kill_process("same")?;
        both(&[next])?;
        ends.proxied().remove(&["same"])?;
        last = next;
    }
    for docker in [docker1, docker2] {
        docker.proxied().run(&["rm", "-f", "same"])?;
    }
    both(&[])
}

/// An address resolves to its current container, not to the previous one
fn reverse(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let address = "WEAVE_CIDR=10.2.8.1/24";
    for (docker, name) in [(docker1, "first"), (docker1, "second"), (docker2, "third")] {
        docker.proxied().sleeper(name, &["-e", address])?;
        for docker in [docker1, docker2] {
            let whole = format!("{name}.weave.local.");
            wait_for(&format!("10.2.8.1 is {name}"), promised(AT_ONCE), || {
                let answer = dig::ask(docker.host().namespace(), NAMES, &["-x", "10.2.8.1"])?;
                let called: Vec<_> = answer.records.iter().filter_map(|record| record.last()).collect();
                ensure!(called == [&whole], "{called:?}");
                Ok(Look::Done(()))
            })?;
        }
        docker.proxied().remove(&[name])?;
    }
    Ok(())
}

/// Host names and hosts set by users stay in every form
fn as_told(docker1: &Docker) -> Result<()> {
    let client = docker1.proxied();
    struct Case {
        options: &'static [&'static str],
        hostname: &'static str,
        dns_name: &'static str,
    }
    let cases = [
        Case {
            options: &["-h", "own", "--name", "told"],
            hostname: "own",
            dns_name: "told",
        },
        Case {
            options: &["--name", "told", "-hown"],
            hostname: "own",
            dns_name: "told",
        },
        Case {
            options: &["--hostname", "own", "--name=told"],
            hostname: "own",
            dns_name: "told",
        },
        Case {
            options: &["--name", "told", "--hostname=own.weave.local"],
            hostname: "own",
            dns_name: "own",
        },
        Case {
            options: &["--name", "told", "-h", "own", "--domainname", "example.org"],
            hostname: "own",
            dns_name: "told",
        },
        Case {
            options: &["--name", "told"],
            hostname: "told",
            dns_name: "told",
        },
    ];
    for Case {
        options,
        hostname,
        dns_name: name,
    } in cases
    {
        let line = [&["run", "-d"], options, &[IMAGE, "sleep", "1000000"]].concat();
        client.output(&line)?;
        let own = client.exec("told", &["hostname", "-s"])?;
        ensure!(
            own.trim() == hostname,
            "with {options:?} the host is called {own}"
        );
        wait_name(docker1.host(), name, &[client.address("told")?], AT_ONCE)?;
        client.remove(&["told"])?;
        wait_name(docker1.host(), name, &[], AT_ONCE)?;
    }
    client.sleeper("server", &[])?;
    let find = "ping -c1 -W30 server >/dev/null 2>&1 && echo found; grep friend /etc/hosts";
    for (options, is_found) in [
        (&["--env=WEAVE_CIDR="], true),
        (&["--env=WEAVE_CIDR=none"], false),
    ] {
        let line = [
            &["run", "--rm", "--add-host=friend:10.9.9.9"],
            &options[..],
            &[IMAGE, "sh", "-c", find],
        ];
        let told = client.output(&line.concat())?;
        ensure!(
            told.contains("10.9.9.9\tfriend") && told.contains("found") == is_found,
            "with {options:?}: {told}"
        );
    }
    client.remove(&["server"])
}
