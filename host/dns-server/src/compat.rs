//! The servers inside containers for a program that leaves them to this crate, as release 0.4.0 has offered.

use std::collections::BTreeMap;
use std::path::Path;

use api::{Problem, ProblemKind, ipv4_addresses};
use endpoints::Record;
use endpoints::wanted::NameServer;
use link::NetnsRef;
use tokio::sync::watch;

use crate::{InsideServer, InsideServers, LocalEndpoints, RETRY};

/// Follows the records until it is dropped
pub(super) async fn serve(
    servers: InsideServers,
    mut endpoints: LocalEndpoints,
    problems: watch::Sender<Vec<Problem>>,
) {
    let mut running = BTreeMap::new();
    loop {
        let records = endpoints.records.borrow_and_update().clone();
        let needed = |record: &Record| {
            let key = (record.netns.clone()?, record.dns_server?);
            let client = *ipv4_addresses(&record.addresses).first()?;
            Some((key, (record.id.container.clone(), client)))
        };
        let mut wanted = BTreeMap::from_iter(records.iter().filter_map(needed));
        running.retain(|key, _server| wanted.remove(key).is_some());
        let mut failures = Vec::new();
        for ((path, server), (container, client)) in wanted {
            match start(&servers, &path, NameServer { server, client }).await {
                Ok(started) => drop(running.insert((path, server), started)),
                Err(error) => failures.push(Problem {
                    kind: ProblemKind::DnsAddress,
                    subject: container.to_string(),
                    message: format!("the container cannot use its name server {server}: {error:#}"),
                }),
            }
        }
        let earlier = problems.send_replace(failures.clone());
        for new in failures.iter().filter(|failure| !earlier.contains(failure)) {
            log::warn!("{}: {}", new.subject, new.message);
        }
        endpoints.served.send_replace(records.version());
        tokio::select! {
            Ok(()) = endpoints.records.changed() => {}
            () = tokio::time::sleep(RETRY) => {}
        }
    }
}

async fn start(servers: &InsideServers, path: &Path, wanted: NameServer) -> anyhow::Result<InsideServer> {
    let netns = NetnsRef::Path(path.to_owned()).open()?;
    let started = servers.start(&netns, wanted).await?;
    netfilter::redirect::dns(
        &netns,
        wanted.server,
        started.redirection.udp,
        started.redirection.tcp,
    )
    .await?;
    Ok(started)
}
