//! External names: queries are forwarded to the host's own servers, and their responses are returned.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::command::Background;
use lab::judge::dig::{self, Answer};
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, promised, wait_for, wait_until};
use lab::weave::Launch;

use super::{ask, attach_one, expose, getent};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "names-of-elsewhere",
    "external names are forwarded to the servers of resolv.conf, which may change",
    act,
)
.timed(Timed::InAll);

/// Time limit to detect a change of resolv.conf, with a margin
const NOTICED: Duration = Duration::from_secs(3);

/// Timeout of DNS clients
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

const DNSMASQ: &str = "/usr/sbin/dnsmasq";

fn act(lab: &mut Lab) -> Result<()> {
    let [host, first, second] = lab.hosts_on_segment(["host1", "first", "second"])?;
    let (address1, address2) = (Ipv4Addr::new(203, 0, 113, 1), Ipv4Addr::new(203, 0, 113, 2));
    let servers = [
        Server::start(&first, address1)?,
        Server::start(&second, address2)?,
    ];

    let file = lab.files().join("resolv.conf");
    write(&file, &[servers[0].address])?;
    let path = file.to_str().context("a path that is not UTF-8")?;
    host.launch(&Launch::plain().flag("--resolv-conf").flag(path))?;
    passes_on(&host, &servers[0])?;
    from_a_container(lab, &host, address1)?;
    follows_the_file(&host, &file, &servers, [address1, address2])?;
    goes_to_the_next(&host, &file, &servers[1], address2)?;
    Ok(())
}

/// A DNS server that is independent of weaved
pub(crate) struct Server {
    /// Its address
    pub(crate) address: Ipv4Addr,
    _running: Background,
}

impl Server {
    /// Starts the server on a host; `www.example.test` has this address
    pub(crate) fn start(host: &Host, www: Ipv4Addr) -> Result<Self> {
        let address = host.address()?;
        let mut line = vec![
            DNSMASQ.to_owned(),
            "--keep-in-foreground".to_owned(),
            "--conf-file=/dev/null".to_owned(),
            "--pid-file".to_owned(),
            "--no-resolv".to_owned(),
            "--no-hosts".to_owned(),
            "--user=root".to_owned(),
            "--bind-interfaces".to_owned(),
            format!("--listen-address={address}"),
            "--local-ttl=300".to_owned(),
            "--local=/example.test/113.0.203.in-addr.arpa/".to_owned(),
            format!("--host-record=www.example.test,{www}"),
            "--host-record=mail.example.test,203.0.113.9,2001:db8::9".to_owned(),
            "--mx-host=example.test,mail.example.test,10".to_owned(),
            "--cname=alias.example.test,www.example.test".to_owned(),
        ];
        for number in 1..=60 {
            line.push(format!("--host-record=many.example.test,198.51.100.{number}"));
        }
        let line: Vec<&str> = line.iter().map(String::as_str).collect();
        let running = host.namespace().start(&line)?;
        let server = Self {
            address,
            _running: running,
        };
        wait_until("the server responds", PATIENCE, || {
            Ok(server.ask(host, &["www.example.test"])?.addresses()? == [www])
        })?;
        Ok(server)
    }

    fn ask(&self, from: &Host, options: &[&str]) -> Result<Answer> {
        dig::ask(
            from.namespace(),
            SocketAddr::new(self.address.into(), 53),
            options,
        )
    }
}

/// Responses of every type and length are the server's own
fn passes_on(host: &Host, server: &Server) -> Result<()> {
    for question in [
        &["www.example.test"][..],
        &["www.example.test", "AAAA"],
        &["example.test", "MX"],
        &["alias.example.test"],
        &["mail.example.test", "AAAA"],
        &["-x", "203.0.113.9"],
        &["nobody.example.test"],
        &["+tcp", "www.example.test"],
        &["+noedns", "many.example.test"],
        &["+noedns", "+ignore", "many.example.test"],
        &["+tcp", "many.example.test"],
        &["other.example"],
    ] {
        let (direct, passed) = (server.ask(host, question)?, ask(host, question)?);
        let sorted = |answer: &Answer| {
            let mut records = answer.records.clone();
            records.sort();
            records
        };
        // Servers rotate the order of addresses, and so the content of a truncated response.
        let is_cut = direct.flags.contains("tc");
        ensure!(
            direct.status == passed.status
                && direct.flags == passed.flags
                && direct.records.len() == passed.records.len()
                && (is_cut || sorted(&direct) == sorted(&passed)),
            "{question:?}: the server says {direct:?}, weaved {passed:?}"
        );
    }
    let long = ask(host, &["+noedns", "+ignore", "many.example.test"])?;
    ensure!(
        long.flags.contains("tc"),
        "60 addresses fit in 512 bytes: {long:?}"
    );
    // Queries for names of containers are never forwarded.
    ask(host, &["nobody.weave.local"])?.expect("NXDOMAIN")?;
    ask(host, &["nobody1"])?.expect("NXDOMAIN")?;
    Ok(())
}

fn from_a_container(lab: &mut Lab, host: &Host, www: Ipv4Addr) -> Result<()> {
    let container = lab.container("asker")?;
    let address = attach_one(host, &container, "asker", &[])?;
    let server = expose(host, &[])?;
    for (search, name) in [
        ("weave.local", "www.example.test"),
        ("weave.local", "alias.example.test"),
        ("weave.local example.test", "www"),
    ] {
        getent(lab, &container, server, search, (name, www))?;
    }
    getent(
        lab,
        &container,
        server,
        "weave.local example.test",
        ("asker", address),
    )
}

/// The file is replaced, and then its content
fn follows_the_file(host: &Host, file: &Path, servers: &[Server; 2], www: [Ipv4Addr; 2]) -> Result<()> {
    let replacement = file.with_extension("new");
    write(&replacement, &[servers[1].address])?;
    fs::rename(&replacement, file)?;
    let replaced = wait_www(host, www[1])?;
    write(file, &[servers[0].address])?;
    let rewritten = wait_www(host, www[0])?;
    println!("resolv.conf replaced: followed after {replaced:.1?}; rewritten: after {rewritten:.1?}");
    Ok(())
}

/// Missing or silent servers do not delay clients beyond their timeout
fn goes_to_the_next(host: &Host, file: &Path, alive: &Server, www: Ipv4Addr) -> Result<()> {
    // An unused address, so that not even an error returns.
    let nobody = Ipv4Addr::new(192, 168, 101, 200);
    write(file, &[nobody, alive.address])?;
    wait_www(host, www)?;
    let begun = Instant::now();
    let answer = ask(host, &["www.example.test"])?.expect("NOERROR")?;
    let took = begun.elapsed();
    ensure!(
        answer.addresses()? == [www] && took < promised(CLIENT_TIMEOUT),
        "{answer:?} after {took:?}"
    );

    write(file, &[])?;
    wait_for("nobody is asked", promised(NOTICED), || {
        let answer = ask(host, &["www.example.test"])?;
        ensure!(answer.status == "SERVFAIL", "{}", answer.status);
        Ok(Look::Done(()))
    })?;
    let begun = Instant::now();
    ask(host, &["www.example.test"])?.expect("SERVFAIL")?;
    let refused = begun.elapsed();
    // In a guest the start of dig takes a second.
    ensure!(
        refused < promised(CLIENT_TIMEOUT / 2),
        "SERVFAIL took {refused:?}"
    );
    ask(host, &["asker.weave.local"])?.expect("NOERROR")?;
    println!("the first of two servers is dead: {took:.1?}; there is none: SERVFAIL after {refused:.0?}");
    Ok(())
}

fn wait_www(host: &Host, wanted: Ipv4Addr) -> Result<Duration> {
    let ((), took) = wait_for(
        &format!("www.example.test is {wanted}"),
        promised(NOTICED),
        || {
            let found = ask(host, &["www.example.test"])?.addresses()?;
            ensure!(found == [wanted], "{found:?}");
            Ok(Look::Done(()))
        },
    )?;
    Ok(took)
}

fn write(file: &Path, servers: &[Ipv4Addr]) -> Result<()> {
    let lines: Vec<String> = servers
        .iter()
        .map(|server| format!("nameserver {server}\n"))
        .collect();
    fs::write(file, lines.concat()).with_context(|| format!("cannot write {}", file.display()))
}
