//! Follows the multicast groups of each port: its reports at once, and the list of its kernel soon after any hint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use endpoints::{Record, Records};
use link::{FrameReader, LinkState, Links, NamespaceChange, NamespacesWatch, NetnsRef};
use model::{Bucket, HOST_END_PREFIX, IfName, Mac, Rate, SLEEVE_DEVICE, TUNNEL_PREFIX};
use overlay::steering::{Listeners, Memberships};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Delay of a reading, which joins hints, and keeps out of the way of a container's start
const READ_DELAY: Duration = Duration::from_millis(500);

/// Interval in which some ports are read without a hint, since a packet socket joins a group in silence
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);
const AUDITED_PORTS: usize = 8;

/// Number of ports that are read before other changes have their turn
const PORTS_AT_ONCE: usize = 8;

/// Pause after a report; the list makes up for those that the socket drops meanwhile
const REPORT_PAUSE: Duration = Duration::from_millis(2);

/// Time for which the ports of an earlier run get all multicast, while they answer the query for their groups
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// Length up to which a report is read
const MAX_REPORT: usize = 1536;

/// Rate of updates, and the delay of one beyond it; each has the kernel describe the devices that are being set up
const UPDATES: Rate = Rate {
    per_second: 10.0,
    burst: 10.0,
};
const UPDATE_DELAY: Duration = Duration::from_millis(100);

pub(super) struct PortListeners {
    links: Links,
    /// The host's own device
    device: IfName,
    /// Groups matter, and not only whether a port wants all of them
    prunes: bool,
    ports: BTreeMap<IfName, Port>,
    reports: mpsc::Receiver<(IfName, Vec<u8>)>,
    sender: mpsc::Sender<(IfName, Vec<u8>)>,
    settings: Option<NamespacesWatch>,
    /// None before the first update
    next_audit: Option<Instant>,
    updates: Bucket,
    delayed_until: Option<Instant>,
    latest: Listeners<IfName>,
}

struct Port {
    index: u32,
    peer_netns: Option<i32>,
    /// Its container is known, and so its list can be read
    is_located: bool,
    memberships: Memberships,
    /// None if its reports cannot be read
    reader: Option<AbortHandle>,
    read_at: Instant,
    read_due: Option<Instant>,
    /// End of the wait for the answers to a query
    asked_until: Option<Instant>,
}

impl PortListeners {
    pub(super) async fn open(links: Links, device: IfName, prunes: bool) -> Self {
        let (sender, reports) = mpsc::channel(256);
        // The task that repairs containers reports the same failure.
        let settings = links.watch_multicast_of_others().await.ok();
        Self {
            links,
            device,
            prunes,
            ports: BTreeMap::new(),
            reports,
            sender,
            settings,
            next_audit: None,
            updates: Bucket::full(UPDATES, Instant::now().into_std()),
            delayed_until: None,
            latest: Listeners::default(),
        }
    }

    /// Follows the ports of these endpoints, reads those that are due, and returns the groups of all
    ///
    /// `bridge` is the index of the switch, if others can add ports to it.
    pub(super) async fn update(&mut self, records: &Records, bridge: Option<u32>) -> Listeners<IfName> {
        let now = Instant::now();
        if self.updates.take(UPDATES, now.into_std()) {
            self.delayed_until = None;
            self.latest = self.follow(records, bridge, now).await;
        } else {
            self.delayed_until = Some(now + UPDATE_DELAY);
        }
        self.latest.clone()
    }

    async fn follow(&mut self, records: &Records, bridge: Option<u32>, now: Instant) -> Listeners<IfName> {
        let records = BTreeMap::from_iter(records.iter().map(|record| (&record.host_if, record)));
        let all_devices: Arc<Vec<LinkState>> = self.links.devices().await.unwrap_or_default();
        let is_first = self.next_audit.is_none();
        self.plan_audit(now);
        let mut listeners = Listeners::default();
        let mut former = std::mem::take(&mut self.ports);
        let mut readings = 0;
        // While containers are starting, their reports suffice, and the lists can wait.
        let has_new_ports = records.keys().any(|device| !former.contains_key(*device));
        let most_readings = if has_new_ports { 1 } else { PORTS_AT_ONCE };
        for device in all_devices
            .iter()
            .filter(|device| device.name == self.device || records.contains_key(&device.name))
        {
            let record = records.get(&device.name).copied();
            let mut port = former
                .remove(&device.name)
                .filter(|port| port.index == device.index)
                .unwrap_or_else(|| self.open_port(device, now));
            port.peer_netns = device.peer_netns;
            let is_located = record.is_none_or(|record| record.netns.is_some());
            if std::mem::replace(&mut port.is_located, is_located) != is_located {
                port.doubt();
            }
            // The members of an earlier run must not miss a frame.
            if is_first || readings < most_readings && port.read_due.is_some_and(|due| due <= now) {
                readings += 1;
                self.read(&mut port, device, record, is_first).await;
            }
            // No list has the groups of a network stack in user space, whose reports the earlier run has got.
            if is_first
                && self.prunes
                && record.is_some()
                && let Some(mac) = device.mac
            {
                let _port_is_down = link::query_groups(self.links.netns(), &device.name, mac).await;
                port.asked_until = Some(Instant::now() + ANSWER_TIME);
            }
            port.asked_until.take_if(|until| *until <= now);
            let is_opaque = port.asked_until.is_some()
                || port.reader.is_none()
                || record.is_some_and(|record| !record.handed_over.is_empty());
            listeners.add(
                device.name.clone(),
                port.memberships
                    .groups(now.into_std())
                    .filter(|_groups| !is_opaque)
                    .as_ref(),
            );
            self.ports.insert(device.name.clone(), port);
        }
        // Nothing tells the groups of a machine that the operator has put on the bridge by hand.
        for device in all_devices
            .iter()
            .filter(|device| is_foreign_port(device, bridge))
        {
            listeners.add(device.name.clone(), None);
        }
        if self.ports.is_empty() {
            // The devices are unknown, so the next update begins anew, and all multicast passes until then.
            self.next_audit = None;
            listeners.add(self.device.clone(), None);
        }
        listeners
    }

    /// Waits until [`Self::update`] is due, for at most [`AUDIT_INTERVAL`]; cancel-safe
    pub(super) async fn changed(&mut self) {
        let latest = self.next_audit.unwrap_or_else(|| Instant::now() + READ_DELAY);
        loop {
            let due = self
                .ports
                .values()
                .flat_map(|port| port.read_due.into_iter().chain(port.asked_until))
                .fold(latest, Instant::min);
            tokio::select! {
                () = tokio::time::sleep_until(self.delayed_until.unwrap_or(due)) => return,
                Some(report) = self.reports.recv() => {
                    if self.take_reports(report) {
                        return;
                    }
                }
                Some(change) = async { self.settings.as_mut()?.changed().await.ok() } => self.doubt_ports(change),
            }
        }
    }

    /// Takes a report and all that wait; returns true if a port wants more than before
    fn take_reports(&mut self, first: (IfName, Vec<u8>)) -> bool {
        let mut has_grown = false;
        for (device, frame) in [first]
            .into_iter()
            .chain(std::iter::from_fn(|| self.reports.try_recv().ok()))
        {
            if let Some(port) = self.ports.get_mut(&device) {
                port.doubt();
                has_grown |= port.memberships.observe(&frame, Instant::now().into_std());
            }
        }
        has_grown
    }

    fn doubt_ports(&mut self, change: NamespaceChange) {
        for port in self.ports.values_mut() {
            if change == NamespaceChange::Overrun || port.peer_netns.map(NamespaceChange::In) == Some(change)
            {
                port.doubt();
            }
        }
    }

    fn plan_audit(&mut self, now: Instant) {
        if self.next_audit.is_some_and(|due| now < due) {
            return;
        }
        self.next_audit = Some(now + AUDIT_INTERVAL);
        let mut ports = Vec::from_iter(self.ports.values_mut());
        // No event tells of the host's own device.
        ports.sort_by_key(|port| (port.peer_netns.is_some(), port.read_at));
        for port in ports.into_iter().take(AUDITED_PORTS) {
            port.read_due = Some(now);
        }
    }

    fn open_port(&self, device: &LinkState, now: Instant) -> Port {
        let name = device.name.clone();
        let socket = FrameReader::for_multicast_reports(device.index, name == self.device);
        let socket =
            socket.inspect_err(|error| log::debug!("cannot read the multicast reports of {name}: {error}"));
        Port {
            index: device.index,
            peer_netns: device.peer_netns,
            is_located: false,
            memberships: Memberships::default(),
            reader: socket
                .ok()
                .map(|socket| tokio::spawn(pass_reports(socket, name, self.sender.clone())).abort_handle()),
            read_at: now,
            read_due: None,
            asked_until: None,
        }
    }

    async fn read(&self, port: &mut Port, device: &LinkState, record: Option<&Record>, is_first: bool) {
        port.read_due = None;
        match self.listed_groups(device, record).await {
            Ok(groups) => {
                port.read_at = Instant::now();
                port.memberships.set_listed(groups);
            }
            // Mostly the container has just ended, which must not draw all multicast to this host. Its reports count.
            Err(error) if !is_first => log::debug!(
                "cannot read the multicast groups behind {}: {error:#}",
                device.name
            ),
            Err(_unknown) => port.memberships.set_listed(None),
        }
    }

    async fn listed_groups(
        &self,
        device: &LinkState,
        record: Option<&Record>,
    ) -> anyhow::Result<Option<BTreeSet<Mac>>> {
        let Some(record) = record else {
            return Ok(self.links.netns().multicast_groups(device.index).await?);
        };
        match record.netns.clone().zip(device.peer) {
            Some((path, index)) => Ok(NetnsRef::Path(path).open()?.multicast_groups(index).await?),
            None => Ok(Some(BTreeSet::new())),
        }
    }
}

impl Port {
    fn doubt(&mut self) {
        self.read_due.get_or_insert_with(|| Instant::now() + READ_DELAY);
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.reader.iter().for_each(AbortHandle::abort);
    }
}

fn is_foreign_port(device: &LinkState, bridge: Option<u32>) -> bool {
    let is_ours = [HOST_END_PREFIX, TUNNEL_PREFIX, SLEEVE_DEVICE]
        .iter()
        .any(|prefix| device.name.as_str().starts_with(prefix));
    bridge.is_some() && device.master == bridge && !is_ours
}

async fn pass_reports(socket: FrameReader, device: IfName, reports: mpsc::Sender<(IfName, Vec<u8>)>) {
    let mut buffer = vec![0; MAX_REPORT];
    loop {
        // An error means that the device has gone down, which is a hint as well.
        let frame = socket.receive(&mut buffer).await.unwrap_or_default();
        if reports.send((device.clone(), frame.to_vec())).await.is_err() {
            return;
        }
        tokio::time::sleep(REPORT_PAUSE).await;
    }
}
