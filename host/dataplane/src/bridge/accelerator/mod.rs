//! The accelerator: busy flows skip the bridge and the packet filter, which still judge one of their frames each 10 ms.
//!
//! ```text
//!  counters of devices ─► ports ─► programs on the busy ones ─► busy flow ─► bridge: is its station known?
//!                                                                              └─► conntrack: may it miss packets?
//!                                                                                    └─► flows
//! ```
//! Whatever fails here costs only speed. See docs/decisions/032-accelerator.md.

mod flows;
mod ports;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use api::{AcceleratorState, AcceleratorStatus};
use control::AcceleratedFlow;
use link::{AcceleratedPort, BusyFlows, FilterWatch, FlowKey, Transport};
use model::IfName;
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};

use self::flows::Flows;
use self::ports::Activity;
use crate::config::Context;
use crate::kernel_traffic::DeviceCounters;

/// Maximum number of admissions at once, and the pause after them; they bound the cost of many short flows
const BATCH: usize = 32;
const PAUSE: Duration = Duration::from_millis(50);

/// Interval at which the counters of devices are read
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// Time without frames after which a flow is removed, at the earliest
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Handle of the accelerator
#[derive(Debug)]
pub(super) struct Accelerator {
    shared: Arc<Shared>,
    task: Option<AbortHandle>,
}

#[derive(Debug)]
struct Shared {
    context: Arc<Context>,
    status: Mutex<AcceleratorStatus>,
    /// None before the first busy port; locked only on threads that may block
    flows: Mutex<Option<Flows>>,
}

/// Traffic of the ports, and their state by their indexes
#[derive(Debug, Default)]
struct Ports {
    activity: Activity,
    attached: BTreeMap<u32, AcceleratedPort>,
    /// Busy ports with filters of others, which the programs would bypass, or that refused them
    excluded: BTreeSet<u32>,
}

impl Accelerator {
    pub(super) fn start(context: &Arc<Context>) -> Self {
        let shared = Arc::new(Shared {
            context: Arc::clone(context),
            status: Mutex::default(),
            flows: Mutex::default(),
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

    pub(super) fn status(&self) -> AcceleratorStatus {
        lock(&self.shared.status).clone()
    }

    /// Returns the admitted flows
    pub(super) async fn flows(&self) -> anyhow::Result<Vec<AcceleratedFlow>> {
        let flows = self
            .shared
            .with_flows(|flows| Ok(flows.list().collect::<Vec<_>>()));
        let flows = flows.await?.unwrap_or_default();
        let devices = self.shared.context.links.devices().await?;
        let names: BTreeMap<u32, &IfName> = devices.iter().map(|it| (it.index, &it.name)).collect();
        let named = flows.into_iter().filter_map(|(key, state)| {
            Some(AcceleratedFlow {
                ports: [
                    (*names.get(&key.port)?).clone(),
                    (*names.get(&state.port)?).clone(),
                ],
                macs: [key.source, key.destination],
                connection: api::FlowConnection {
                    protocol: match key.connection.transport {
                        Transport::Tcp => api::FlowProtocol::Tcp,
                        Transport::Udp => api::FlowProtocol::Udp,
                    },
                    source: key.connection.source,
                    destination: key.connection.destination,
                },
                counted: (state.packets, state.bytes),
                used: state.judged.map(|at| at.as_millis() as u64),
            })
        });
        Ok(named.collect())
    }

    /// Ends all flows, and leaves their connections to conntrack; blocks
    pub(super) fn stop(&self) {
        self.task.iter().for_each(AbortHandle::abort);
        if let Some(Err(error)) = lock(&self.shared.flows).take().map(|mut flows| flows.sweep(true)) {
            log::debug!("cannot return the accelerator's connections to conntrack: {error}");
        }
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        let mut ports = Ports::default();
        let Err(error) = self.follow(&mut ports).await;
        self.give_up(&error);
        let _runtime_ends = spawn_blocking(|| drop(ports)).await;
    }

    fn give_up(&self, error: &anyhow::Error) {
        log::info!("the accelerator is not available, so all frames pass the bridge: {error:#}");
        *lock(&self.status) = AcceleratorStatus {
            state: AcceleratorState::Unavailable,
            reason: Some(format!("{error:#}")),
            ..AcceleratorStatus::default()
        };
    }

    async fn follow(self: &Arc<Self>, ports: &mut Ports) -> anyhow::Result<Infallible> {
        let [mut readings, mut sweeps] = [READ_INTERVAL, SWEEP_INTERVAL].map(|period| {
            let mut timer = interval(period);
            timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
            timer
        });
        // The loader reads megabytes of the kernel's types, which a quiet host is spared.
        while !ports.read() || self.choose(ports).await.unwrap_or_default().is_empty() {
            readings.tick().await;
        }
        let mut filters = FilterWatch::open().context("cannot watch traffic control")?;
        let loaded = spawn_blocking(link::Accelerator::load).await?;
        let (kernel, mut busy) = loaded.context("the kernel refuses its programs")?;
        *lock(&self.flows) = Some(Flows::new(kernel));
        let mut next_batch = Instant::now();
        let mut done = self.attach(ports).await;
        loop {
            if let Err(error) = done {
                log::debug!("accelerator: {error:#}");
            }
            lock(&self.status).ports = ports.attached.len();
            let has_flows = lock(&self.status).flows > 0;
            done = tokio::select! {
                _now = readings.tick() => match ports.read() {
                    true => self.attach(ports).await,
                    false => Ok(()),
                },
                () = filters.changed() => self.check_filters(ports).await,
                reported = reports_from(next_batch, &mut busy) => {
                    next_batch = Instant::now() + PAUSE;
                    self.admit(&reported.context("cannot read its reports")?).await
                }
                _now = sweeps.tick(), if has_flows => self.with_flows(|flows| flows.sweep(false)).await.map(drop),
            };
        }
    }

    /// Returns the ports that should have the programs
    async fn choose(&self, ports: &mut Ports) -> anyhow::Result<BTreeMap<u32, IfName>> {
        let (devices, bridge) = (self.context.links.devices().await?, self.context.switch());
        let exists = |index: &u32| devices.binary_search_by_key(index, |it| it.index).is_ok();
        ports.excluded.retain(exists);
        let eligible = devices
            .iter()
            .filter(|device| device.master == Some(bridge) && !ports.excluded.contains(&device.index))
            .map(|port| (port, port.name.as_str(), ports.attached.contains_key(&port.index)));
        let chosen = ports.activity.choose(eligible).into_iter();
        Ok(chosen.map(|port| (port.index, port.name.clone())).collect())
    }

    /// Moves the programs to the busiest ports
    async fn attach(self: &Arc<Self>, ports: &mut Ports) -> anyhow::Result<()> {
        let mut chosen = self.choose(ports).await?;
        let surplus = ports
            .attached
            .extract_if(.., |index, _| chosen.remove(index).is_none());
        detach(surplus.collect()).await?;
        for (index, name) in chosen {
            if self.context.links.filters_received_ip(index).await? {
                ports.excluded.insert(index);
                continue;
            }
            match self.with_flows(move |flows| flows.kernel.attach(&name)).await {
                Ok(attached) => ports.attached.extend(attached.map(|attached| (index, attached))),
                Err(error) => {
                    log::debug!("the port with the index {index} stays without the accelerator: {error:#}");
                    ports.excluded.insert(index);
                }
            }
        }
        Ok(())
    }

    /// Removes the programs from ports that have got filters
    async fn check_filters(&self, ports: &mut Ports) -> anyhow::Result<()> {
        ports.excluded.clear();
        for index in ports.attached.keys() {
            if self.context.links.filters_received_ip(*index).await != Ok(false) {
                ports.excluded.insert(*index);
            }
        }
        let filtered = ports
            .attached
            .extract_if(.., |index, _| ports.excluded.contains(index));
        detach(filtered.collect()).await
    }

    /// Admits the latest of the reported flows
    async fn admit(self: &Arc<Self>, reported: &[FlowKey]) -> anyhow::Result<()> {
        let (links, bridge) = (&self.context.links, self.context.switch());
        let mut known = Vec::new();
        for key in reported.iter().rev().take(BATCH) {
            // The bridge floods the frames to an unknown station.
            if let Some(station) = links.station(bridge, key.destination).await? {
                known.push((*key, station.port));
            }
        }
        self.with_flows(move |flows| flows.admit(&known)).await.map(drop)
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

impl Ports {
    /// Reads the counters; returns true if a device is or was busy
    fn read(&mut self) -> bool {
        self.activity
            .record(DeviceCounters::read().frames(), Instant::now())
    }
}

async fn reports_from(earliest: Instant, busy: &mut BusyFlows) -> io::Result<Vec<FlowKey>> {
    tokio::time::sleep_until(earliest.into()).await;
    busy.next().await
}

async fn detach(ports: Vec<(u32, AcceleratedPort)>) -> anyhow::Result<()> {
    if !ports.is_empty() {
        spawn_blocking(|| drop(ports)).await?;
    }
    Ok(())
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}
