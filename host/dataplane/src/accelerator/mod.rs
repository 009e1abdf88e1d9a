//! The accelerator: busy flows skip the switch, the packet filter and the kernel's VXLAN, which still judge one of
//! their frames each 10 ms.
//!
//! ```text
//!  counters ─► devices ─► programs on the busy ones ─► busy flow ─► switch: is its station known?
//!                                                                     └─► conntrack: may it miss packets?
//!                                                                           └─► flows
//! ```
//! Whatever fails here costs only speed. See docs/decisions/032-accelerator.md.

mod activity;
mod devices;
mod flows;
mod limits;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use api::{AcceleratorState, AcceleratorStatus};
use control::AcceleratedFlow;
use link::{AcceleratedTunnels, BusyFlows, FilterWatch, FlowKey, FlowRoute, FlowState, Transport};
use model::IfName;
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};

use self::devices::Devices;
use self::flows::Flows;
use self::limits::{Limit, RecentLimits};
use crate::backend::Backend;
use crate::config::Context;

/// Maximum number of admissions at once, and the pause after them; they bound the cost of many short flows
const BATCH: usize = 32;
const PAUSE: Duration = Duration::from_millis(50);

/// Interval at which the counters of devices are read
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// Time without a gain after which a flow is removed, at the earliest
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Handle of the accelerator
#[derive(Debug)]
pub(crate) struct Accelerator {
    shared: Arc<Shared>,
    task: Option<AbortHandle>,
}

/// Purpose of a list of flows
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    Flows,
    /// To be added to the switch's counters of pairs of stations
    Pairs,
}

#[derive(Debug)]
struct Shared {
    context: Arc<Context>,
    backend: Arc<dyn Backend>,
    status: Mutex<AcceleratorStatus>,
    /// None before the first busy port; locked only on threads that may block
    flows: Mutex<Option<Flows>>,
    /// Frames that have skipped each tunnel since the last reading of the devices, by its index
    skipped: Mutex<BTreeMap<u32, u64>>,
}

impl Accelerator {
    pub(crate) fn start(context: &Arc<Context>, backend: &Arc<dyn Backend>) -> Self {
        let shared = Arc::new(Shared {
            context: Arc::clone(context),
            backend: Arc::clone(backend),
            status: Mutex::default(),
            flows: Mutex::default(),
            skipped: Mutex::default(),
        });
        let mut task = None;
        if context.config.accelerator {
            match link::Accelerator::probe() {
                Ok(()) => {
                    lock(&shared.status).state = AcceleratorState::On;
                    task = Some(tokio::spawn(Arc::clone(&shared).run()).abort_handle());
                }
                Err(error) => {
                    shared.give_up(&anyhow::Error::from(error).context("it needs Linux 6.6, and BPF"))
                }
            }
        }
        Self { shared, task }
    }

    pub(crate) fn status(&self) -> AcceleratorStatus {
        lock(&self.shared.status).clone()
    }

    /// Returns the admitted flows
    pub(crate) async fn flows(&self, listing: Listing) -> anyhow::Result<Vec<AcceleratedFlow>> {
        if self.status().flows == 0 {
            return Ok(Vec::new());
        }
        let flows = self
            .shared
            .with_flows(|flows| Ok(flows.list().collect::<Vec<_>>()));
        let flows = flows.await?.unwrap_or_default();
        let devices = self.shared.context.links.devices().await?;
        let names: BTreeMap<u32, &IfName> = devices.iter().map(|it| (it.index, &it.name)).collect();
        // A switch with flows has counted the judged frames of pairs itself.
        let counts_judged = listing == Listing::Flows || !self.shared.backend.shares_tunnel();
        let mut listed = Vec::new();
        for (key, state) in &flows {
            let view = || view(key, state, &names, counts_judged);
            listed.extend(view());
            // A frame that the host routes crosses the switch twice, between two pairs of stations.
            if listing == Listing::Pairs && state.route.source != key.source {
                let macs = [state.route.source, state.route.destination];
                listed.extend(view().map(|flow| AcceleratedFlow { macs, ..flow }));
            }
        }
        Ok(listed)
    }

    /// Tells the back end of all frames that have skipped it so far
    pub(crate) async fn count(&self) -> anyhow::Result<()> {
        if self.status().flows == 0 {
            return Ok(());
        }
        let read = |flows: &mut Flows| {
            flows.read_counters();
            Ok(())
        };
        self.shared.count_after(read).await
    }

    /// Ends all flows, and leaves their connections to conntrack; blocks
    pub(crate) fn stop(&self) {
        self.task.iter().for_each(AbortHandle::abort);
        if let Some(Err(error)) = lock(&self.shared.flows).take().map(|mut flows| flows.sweep(true)) {
            log::debug!("cannot return the accelerator's connections to conntrack: {error}");
        }
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        let mut devices = Devices::default();
        let Err(error) = self.follow(&mut devices).await;
        self.give_up(&error);
        let _runtime_ends = spawn_blocking(|| drop(devices)).await;
    }

    fn give_up(&self, error: &anyhow::Error) {
        log::info!("the accelerator is not available, so all frames pass the switch: {error:#}");
        *lock(&self.status) = AcceleratorStatus {
            state: AcceleratorState::Unavailable,
            reason: Some(format!("{error:#}")),
            ..AcceleratorStatus::default()
        };
    }

    async fn follow(self: &Arc<Self>, devices: &mut Devices) -> anyhow::Result<Infallible> {
        let [mut readings, mut sweeps] = [READ_INTERVAL, SWEEP_INTERVAL].map(|period| {
            let mut timer = interval(period);
            timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
            timer
        });
        let tunnels = AcceleratedTunnels {
            port: self.context.config.vxlan_port,
            is_shared: self.backend.shares_tunnel(),
        };
        // The loader reads megabytes of the kernel's types, which a quiet host is spared.
        loop {
            readings.tick().await;
            if devices.read() {
                let chosen = devices.choose(&self.context, tunnels.is_shared).await;
                if chosen.is_ok_and(|chosen| !chosen.is_empty()) {
                    break;
                }
            }
        }
        let mut filters = FilterWatch::open().context("cannot watch traffic control")?;
        let loaded = spawn_blocking(move || link::Accelerator::load_for(tunnels)).await?;
        let (kernel, mut busy) = loaded.context("the kernel refuses its programs")?;
        *lock(&self.flows) = Some(Flows::new(kernel, !tunnels.is_shared));
        let mut limits = RecentLimits::default();
        let mut next_batch = Instant::now();
        let mut done = self.attach(devices).await;
        loop {
            if let Err(error) = done {
                log::debug!("accelerator: {error:#}");
            }
            self.publish(devices, &mut limits);
            let has_flows = lock(&self.status).flows > 0;
            done = tokio::select! {
                _now = readings.tick() => {
                    devices.add_skipped(&std::mem::take(&mut lock(&self.skipped)));
                    match devices.read() {
                        true => self.attach(devices).await,
                        false => Ok(()),
                    }
                }
                () = filters.changed() => self.check_traffic_control(devices).await,
                reported = reports_from(next_batch, &mut busy) => {
                    next_batch = Instant::now() + PAUSE;
                    self.admit(reported.context("cannot read its reports")?, &mut limits).await
                }
                _now = sweeps.tick(), if has_flows => self.count_after(|flows| flows.sweep(false)).await,
            };
        }
    }

    fn publish(&self, devices: &Devices, limits: &mut RecentLimits) {
        let lasting = devices.excluded.values().cloned();
        let lasting = lasting.chain(devices.lacks_card.then_some(Limit::NoCard));
        let mut status = lock(&self.status);
        status.ports = devices.attached.len();
        status.reason = limits.describe(lasting, Instant::now());
    }

    /// Moves the programs to the busiest devices
    async fn attach(self: &Arc<Self>, devices: &mut Devices) -> anyhow::Result<()> {
        let mut chosen = devices
            .choose(&self.context, self.backend.shares_tunnel())
            .await?;
        let surplus = devices
            .attached
            .extract_if(.., |index, _| chosen.remove(index).is_none());
        detach(surplus.collect()).await?;
        for (index, device) in chosen {
            if let Some(limit) = device.obstacle(&self.context.links, index).await? {
                devices.excluded.insert(index, limit);
                continue;
            }
            let (name, role) = (device.name.clone(), device.role);
            match self
                .with_flows(move |flows| flows.kernel.attach_as(&name, role))
                .await
            {
                Ok(programs) => devices
                    .attached
                    .extend(programs.map(|programs| (index, (device, programs)))),
                Err(error) => {
                    log::debug!("{} stays without the accelerator: {error:#}", device.name);
                    devices.excluded.insert(index, Limit::Refused(device.name));
                }
            }
        }
        Ok(())
    }

    /// Removes the programs from devices that have got filters or queues
    async fn check_traffic_control(&self, devices: &mut Devices) -> anyhow::Result<()> {
        devices.excluded.clear();
        for (index, (device, _programs)) in &devices.attached {
            let obstacle = device.obstacle(&self.context.links, *index).await;
            let limit = obstacle.unwrap_or_else(|_error| Some(Limit::Refused(device.name.clone())));
            devices.excluded.extend(limit.map(|limit| (*index, limit)));
        }
        let excluded = devices
            .attached
            .extract_if(.., |index, _| devices.excluded.contains_key(index));
        detach(excluded.collect()).await
    }

    /// Admits reported flows
    async fn admit(
        self: &Arc<Self>,
        mut reported: Vec<(FlowKey, FlowRoute)>,
        limits: &mut RecentLimits,
    ) -> anyhow::Result<()> {
        for _relayed in reported.extract_if(.., |(_key, route)| route.is_from_card && route.is_to_tunnel) {
            limits.note(Limit::Relay, Instant::now());
        }
        // The switch floods the frames to an unknown station, and one port would get them all.
        let stations = reported.iter().map(|(_key, route)| route.destination).collect();
        let known = self.backend.known_stations(stations).await?;
        reported.retain(|(_key, route)| known.contains(&route.destination));
        let refused = self.with_flows(move |flows| flows.admit(&reported)).await?;
        let is_translated = |(key, route): &(FlowKey, FlowRoute)| key.connection != route.connection;
        if refused.iter().flatten().any(is_translated) {
            limits.note(Limit::ForeignTranslation, Instant::now());
        }
        Ok(())
    }

    /// Runs a job that reads the counters of flows, and passes their growth on
    async fn count_after(
        self: &Arc<Self>,
        job: impl FnOnce(&mut Flows) -> io::Result<()> + Send + 'static,
    ) -> anyhow::Result<()> {
        let done = self.with_flows(|flows| Ok((job(flows), flows.take_growth())));
        let Some((outcome, growth)) = done.await? else {
            return Ok(());
        };
        for (tunnel, frames) in &growth.by_tunnel {
            *lock(&self.skipped).entry(*tunnel).or_default() += frames;
        }
        self.backend.count_bypassed(growth.by_neighbor()).await?;
        Ok(outcome?)
    }

    /// Runs a job on a thread that may block; returns none while the programs are not loaded
    async fn with_flows<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&mut Flows) -> io::Result<T> + Send + 'static,
    ) -> anyhow::Result<Option<T>> {
        let shared = Arc::clone(self);
        let done = spawn_blocking(move || {
            let mut flows = lock(&shared.flows);
            let done = flows.as_mut().map(job).transpose();
            lock(&shared.status).flows = flows.as_ref().map_or(0, Flows::len);
            done
        });
        Ok(done.await??)
    }
}

/// Returns a flow with the names of its devices; none if one of them is gone
fn view(
    key: &FlowKey,
    state: &FlowState,
    names: &BTreeMap<u32, &IfName>,
    counts_judged: bool,
) -> Option<AcceleratedFlow> {
    let connection = |connection: link::Connection| api::FlowConnection {
        protocol: match connection.transport {
            Transport::Tcp => api::FlowProtocol::Tcp,
            Transport::Udp => api::FlowProtocol::Udp,
        },
        source: connection.source,
        destination: connection.destination,
    };
    let name = |index: u32| names.get(&index).copied().cloned();
    let entry = state.tunnel.filter(|_tunnel| state.route.is_from_card);
    let translated = Some(state.route.connection).filter(|translated| *translated != key.connection);
    let (by_tunnel, direct) = (state.by_tunnel, state.direct);
    Some(AcceleratedFlow {
        ports: [name(entry.unwrap_or(key.port))?, name(state.port)?],
        macs: [key.source, key.destination],
        connection: connection(key.connection),
        translated: translated.map(connection),
        counted: match counts_judged {
            true => (state.packets, state.bytes),
            false => (by_tunnel.packets + direct.packets, by_tunnel.bytes + direct.bytes),
        },
        used: state.judged.map(|at| at.as_millis() as u64),
    })
}

/// Returns the latest reports, as many as one batch may have
async fn reports_from(earliest: Instant, busy: &mut BusyFlows) -> io::Result<Vec<(FlowKey, FlowRoute)>> {
    tokio::time::sleep_until(earliest.into()).await;
    let keys = busy.next().await?;
    let routes = keys.iter().rev().filter_map(|key| Some((*key, busy.route(key)?)));
    Ok(routes.take(BATCH).collect())
}

async fn detach<T: Send + 'static>(programs: Vec<T>) -> anyhow::Result<()> {
    if !programs.is_empty() {
        spawn_blocking(|| drop(programs)).await?;
    }
    Ok(())
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}
