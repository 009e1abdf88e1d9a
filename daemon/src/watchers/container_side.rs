//! Updates the container side when devices, addresses or routes change.

use std::sync::Arc;
use std::time::Duration;

use ipnetwork::Ipv4Network;
use link::LinkChanges;
use link::{LinkEvent, LinkKind, Links, NetlinkError};
use model::IfName;
use netfilter::container_side::ContainerSide;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::driver::control_task::Input;

/// Delay after a change: Docker makes several changes at once
const QUIET: Duration = Duration::from_millis(50);

/// Reads the current container side; `range` is that of the address allocation
pub(crate) async fn read(
    links: &Links,
    own: &IfName,
    range: Option<Ipv4Network>,
) -> Result<ContainerSide, NetlinkError> {
    let devices = links.devices().await?;
    // Routes only remove networks from the result.
    let networks = Vec::from_iter(ContainerSide::of(own, range, &devices, &[]).networks);
    let routes = links.routes_overlapping(&networks).await?;
    Ok(ContainerSide::of(own, range, &devices, &routes))
}

/// Publishes the container side whenever it changes, until `stop`
pub(crate) async fn watch(
    links: Links,
    own: IfName,
    range: Option<Ipv4Network>,
    container_side: watch::Sender<Arc<ContainerSide>>,
    inputs: mpsc::Sender<Input>,
    stop: CancellationToken,
) {
    let Some(mut changes) =
        LinkChanges::watch(&links, stop, "new bridges for containers are not detected").await
    else {
        return;
    };
    let mut reported = None;
    while let Some(found) = changes
        .read("this host's devices", || read(&links, &own, range))
        .await
    {
        let networks = found.unadvertised();
        if **container_side.borrow() != found {
            container_side.send_replace(Arc::new(found));
        }
        if reported.replace(networks.clone()).as_ref() != Some(&networks)
            && inputs
                .send(Input::InternalNetworks(networks.clone()))
                .await
                .is_err()
        {
            return;
        }
        let concerns = |event: &LinkEvent| {
            let (LinkEvent::Route(route) | LinkEvent::RouteRemoved(route)) = event else {
                return !is_about_a_port(event);
            };
            route.is_default()
                || networks
                    .iter()
                    .any(|network| link::overlap(*network, route.destination))
        };
        if !changes.wait_for(concerns).await {
            return;
        }
        changes.skip(QUIET).await;
    }
}

/// Returns true for events of tunnels and bridge ports, which have no addresses and change with every neighbor
fn is_about_a_port(event: &LinkEvent) -> bool {
    if let LinkEvent::Link(link) = event {
        return link.kind == LinkKind::Vxlan && dataplane::is_tunnel(link.name.as_str());
    }
    matches!(event, LinkEvent::BridgePort { .. })
}

#[cfg(test)]
mod tests {
    use testkit::{on_a_host, sh};

    use super::*;

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn detects_bridges_with_containers_in_the_kernel() {
        on_a_host(|links| async move {
            sh("ip netns add container");
            for (bridge, address, port) in [
                ("web0", "172.20.0.1/16", "container"),
                ("br0", "192.168.77.1/24", "here"),
            ] {
                sh(&format!("ip link add {bridge} type bridge"));
                sh(&format!("ip address add {address} dev {bridge}"));
                sh(&format!("ip link add {port} master {bridge} type veth peer far"));
                match port {
                    "container" => sh("ip link set far netns container"),
                    _ => sh("ip link set far up"),
                };
            }
            let own = "weave".parse().unwrap();
            let container_side = read(&links, &own, None).await.unwrap();
            assert_eq!(container_side.bridges, ["web0".parse().unwrap()].into());
            assert_eq!(container_side.networks, ["172.20.0.0/16".parse().unwrap()].into());
        });
    }
}
