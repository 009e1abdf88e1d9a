//! Compose files with the kinds of network setting that real projects have; each runs on two hosts.

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::wait::{Look, wait_for};

use super::plain_compose::query_arrives;
use super::{PATIENCE, address_on, operate};

/// Starts the servers of each project on one host, and their clients on the other
pub(super) fn work_across_hosts(servers: &Docker, clients: &Docker) -> Result<()> {
    let mail = include_str!("usual_files/mail.yaml");
    up(servers, "mail", mail, "resolver store scanner")?;
    up(clients, "mail", mail, "relay")?;
    let scanner = address_on(servers, "mail-scanner-1", "mail_filters")?.to_string();
    for (line, printed) in [
        ("ping -4 -c1 -W5 imap", "from 172.22.1.250"),
        ("ping -4 -c1 -W5 mailbox", "from 172.22.1.250"),
        ("ping -6 -c1 -W5 store", "from fd25:143:993:"),
        ("ping -c1 -W5 scanner", &scanner),
    ] {
        prints(clients, "mail-relay-1", line, printed)?;
    }
    let relay = (clients, "mail-relay-1");
    let resolver = (servers, "mail-resolver-1");
    ensure!(
        query_arrives(relay, resolver)?,
        "the file's own resolver is not asked"
    );

    let vpn = include_str!("usual_files/vpn.yaml");
    up(servers, "vpn", vpn, "gateway")?;
    up(clients, "vpn", vpn, "portal")?;
    prints(
        clients,
        "vpn-portal-1",
        "ping -4 -c1 -W5 gateway",
        "from 10.42.7.7",
    )?;
    prints(
        clients,
        "vpn-portal-1",
        "ping -6 -c1 -W5 gateway",
        "from fd51:820::7",
    )
}

fn up(docker: &Docker, project: &str, file: &str, services: &str) -> Result<()> {
    std::fs::write(docker.host().files().join("compose.yaml"), file)?;
    let script = format!("eval $(weavectl env); docker compose -p {project} up --detach {services}");
    let started = operate(docker, &script)?.ok();
    started
        .with_context(|| format!("the project {project}"))
        .map(drop)
}

fn prints(docker: &Docker, container: &str, line: &str, expected: &str) -> Result<()> {
    let look = || {
        let printed = docker
            .direct()
            .exec(container, &Vec::from_iter(line.split(' ')))?;
        ensure!(printed.contains(expected), "{printed}");
        Ok(Look::Done(()))
    };
    wait_for(
        &format!("{line} prints {expected} in {container}"),
        PATIENCE,
        look,
    )
    .map(drop)
}
