//! Reactions to changes of devices and routes.

use std::collections::BTreeSet;
use std::time::Duration;

use link::LinkChanges;
use link::{LinkEvent, Links};
use model::IfName;
use service::repairs::Repairs;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::attachments::Attachments;
use crate::driver::control_task::Input;

/// Delay after a change, because changes come in bursts
const BURST_DELAY: Duration = Duration::from_millis(100);
/// Shortest and longest interval of reports about routes to single networks. Each report measures all paths again, and
/// a routing daemon never stops changing routes.
const ROUTE_INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// Reports containers that end and changes of the underlay, until `stop`
pub(crate) async fn watch_links(
    links: Links,
    own: Vec<IfName>,
    attachments: Attachments,
    inputs: mpsc::Sender<Input>,
    repairs: Repairs,
    stop: CancellationToken,
) {
    let effect = "changes of the network are not detected";
    let Some(mut changes) = LinkChanges::watch(&links, stop, effect).await else {
        return;
    };
    let mut schedule = Schedule::new(Instant::now());
    let mut added = BTreeSet::new();
    loop {
        if schedule.take_due(Instant::now()) {
            let Some(underlay) = changes
                .read("the underlay network", || links.underlay(&own))
                .await
            else {
                return;
            };
            if inputs.send(Input::NetworkChanged(underlay)).await.is_err() {
                return;
            }
        }
        let next = match schedule.due {
            Some(due) => timeout_at(due, changes.next()).await,
            None => Ok(changes.next().await),
        };
        let Ok(next) = next else { continue };
        let Some(event) = next else { return };
        if let LinkEvent::LinkRemoved { name, .. } = &event {
            device_removed(&attachments, name, &repairs);
        }
        if concerns_underlay(&event, &own) && !is_renewal(&event, &mut added) {
            schedule.changed(&event, Instant::now());
        }
    }
}

/// Time of the next report of a changed underlay
#[derive(Debug)]
struct Schedule {
    due: Option<Instant>,
    /// Earliest time for a report about routes
    routes_from: Instant,
    interval: Duration,
}

impl Schedule {
    const fn new(now: Instant) -> Self {
        Self {
            due: None,
            routes_from: now,
            interval: ROUTE_INTERVAL.0,
        }
    }

    fn changed(&mut self, event: &LinkEvent, now: Instant) {
        let soon = now + BURST_DELAY;
        let is_route =
            matches!(event, LinkEvent::Route(route) | LinkEvent::RouteRemoved(route) if !route.is_default());
        if !is_route {
            self.due = Some(self.due.map_or(soon, |due| due.min(soon)));
        } else if self.due.is_none() {
            self.interval = match now < self.routes_from {
                true => (self.interval * 2).min(ROUTE_INTERVAL.1),
                false => ROUTE_INTERVAL.0,
            };
            let due = soon.max(self.routes_from);
            (self.due, self.routes_from) = (Some(due), due + self.interval);
        }
    }

    fn take_due(&mut self, now: Instant) -> bool {
        self.due.take_if(|due| *due <= now).is_some()
    }
}

/// Handles a removed device in a separate task, because changes of containers may wait for the disk
fn device_removed(attachments: &Attachments, name: &IfName, repairs: &Repairs) {
    let (attachments, name, repairs) = (attachments.clone(), name.clone(), repairs.clone());
    tokio::spawn(async move { attachments.device_removed(&name, &repairs).await });
}

fn concerns_underlay(event: &LinkEvent, own: &[IfName]) -> bool {
    let is_underlay = |name: &IfName| {
        let kernels = ["ovs-system", "vxlan_sys_"];
        let ours = kernels.iter().chain(&[
            link::HOST_END_PREFIX,
            link::PENDING_END_PREFIX,
            diagnosis::PERF_PORT,
        ]);
        !own.contains(name) && !ours.into_iter().any(|prefix| name.as_str().starts_with(prefix))
    };
    match event {
        LinkEvent::Link(state) => is_underlay(&state.name),
        LinkEvent::LinkRemoved { name, .. } => is_underlay(name),
        LinkEvent::BridgePort { .. } => false,
        LinkEvent::Address { .. }
        | LinkEvent::AddressRemoved { .. }
        | LinkEvent::Route(_)
        | LinkEvent::RouteRemoved(_)
        | LinkEvent::Overrun => true,
    }
}

/// Returns true for another lease of an address, as a router takes every few seconds
fn is_renewal(event: &LinkEvent, added: &mut BTreeSet<(u32, ipnetwork::IpNetwork)>) -> bool {
    if matches!(event, LinkEvent::AddressRemoved { .. } | LinkEvent::Overrun) {
        added.clear();
    }
    matches!(event, LinkEvent::Address { index, address } if !added.insert((*index, *address)))
}

#[cfg(test)]
mod tests {
    use link::RouteState;

    use super::*;

    fn route(destination: &str) -> LinkEvent {
        LinkEvent::Route(RouteState {
            destination: destination.parse().unwrap(),
            gateway: None,
            devices: vec![2],
            metric: 0,
        })
    }

    #[test]
    fn endless_changes_of_routes_cause_few_reports_and_delay_no_other() {
        let mut now = Instant::now();
        let (mut schedule, mut reports) = (Schedule::new(now), 0);
        // For two minutes
        for _ in 0..2400 {
            schedule.changed(&route("100.64.0.1/32"), now);
            now += BURST_DELAY / 2;
            reports += u32::from(schedule.take_due(now));
        }
        assert_eq!(reports, 8);
        schedule.changed(&route("0.0.0.0/0"), now);
        assert!(schedule.take_due(now + BURST_DELAY));
    }
}
