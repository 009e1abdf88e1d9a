//! `status` and `ps` in the formats of Weave Net.

use anyhow::Result;
use api::{Attachment, Datapath, HOST_CONTAINER, routes};
use weave_net::status::{Connections, Ipam, Names, Peers, Status, Targets};

use crate::daemon::Daemon;
use crate::status::StatusPart;
use crate::{docker, net_devices, print};

/// Prints a part of the status; returns nothing for a part that Weave Net lacks
pub(crate) fn status(part: Option<StatusPart>, daemon: &Daemon) -> Result<Option<()>> {
    let text = match part {
        None => {
            let (status, proxy) = (&daemon.call(&routes::STATUS)?, &docker::proxy_addresses());
            format!("\n{}\n", Status { status, proxy })
        }
        Some(StatusPart::Connections) => Connections {
            connections: &daemon.call(&routes::CONNECTIONS)?,
            port: daemon.call(&routes::STATUS)?.router.port,
            now: jiff::Timestamp::now(),
        }
        .to_string(),
        Some(StatusPart::Peers) => Peers(&daemon.peers()?).to_string(),
        Some(StatusPart::Targets) => Targets(&daemon.call(&routes::TARGETS)?).to_string(),
        Some(StatusPart::Ipam) => Ipam(&daemon.call(&routes::IPAM)?).to_string(),
        Some(StatusPart::Dns) => Names(&daemon.call(&routes::NAMES)?).to_string(),
        Some(StatusPart::Keys) => return Ok(None),
    };
    print::text(&text).map(Some)
}

/// Prints the attached ones of these containers under the given names; by default the host and all containers
pub(crate) fn ps(names: &[String], daemon: &Daemon) -> Result<()> {
    let (host, attached): (Vec<_>, Vec<_>) = (daemon.call(&routes::CONTAINERS)?.into_iter())
        .partition(|one| one.container.as_str() == HOST_CONTAINER);
    let of_host = || -> Result<String> {
        if let Some(host) = host.first() {
            return Ok(line(HOST_CONTAINER, host));
        }
        let (Datapath::Fastdp { name, .. } | Datapath::Bridge { name, .. }) =
            daemon.call(&routes::STATUS)?.datapath;
        Ok(net_devices::mac(name.as_str())
            .map_or_else(String::new, |mac| format!("{HOST_CONTAINER} {mac}\n")))
    };
    let mut text = String::new();
    if names.is_empty() {
        text = of_host()?;
        let is_nameless = |one: &Attachment| ::docker::connected::is_endpoint_key(one.container.as_str());
        let ids = attached
            .iter()
            .any(is_nameless)
            .then(docker::ids_by_mac)
            .unwrap_or_default();
        for one in &attached {
            let id = ids.get(&one.mac).map_or(one.container.as_str(), String::as_str);
            text += &line(id, one);
        }
    }
    for name in names {
        if name == HOST_CONTAINER {
            text += &of_host()?;
        } else {
            let found = crate::containers::attachments_of(name, &attached);
            text.extend(found.iter().map(|one| line(name, one)));
        }
    }
    print::text(&text)
}

/// Returns the line of a container: name, MAC address, addresses
pub(crate) fn line(name: &str, container: &Attachment) -> String {
    let addresses: String = container
        .addresses
        .iter()
        .map(|address| format!(" {address}"))
        .collect();
    format!("{} {}{addresses}\n", api::short_id(name), container.mac)
}
