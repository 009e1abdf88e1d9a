//! A datapath of Open vSwitch as the switch.
//!
//! One thread owns the datapath. It answers each upcall with a flow, and takes changes and requests from a queue.

mod batch;
mod counters;
mod messages;
mod moderation;
mod tunnels;
mod upcall_handler;
mod worker;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::Context as _;
use api::{Dispatch, DropReason, RepairKind, Traffic};
use control::{FlowDump, MacLocation, OutgoingHeartbeat, TopologyRoutes};
use futures_util::future::BoxFuture;
use link::{LinkKind, LinkState};
use model::{IfName, PeerName};
use netfilter::filter::TunnelGuard;
use nix::sys::eventfd::{EfdFlags, EventFd};
use odp::{Dpif as _, Odp, OpenError, UpcallSocket, Upcalls as _, VportEvents};
use overlay::{Capabilities, FastdpHere};
use service::repairs::Repairs;
use tokio::sync::oneshot;

use self::messages::{Message, Signals};
pub(crate) use self::worker::{VXLAN_PREFIX, vxlan};
use crate::backend::{Backend, Change, Enforcement, Refused, Reply, internal, port_refused};
use crate::config::Context;
use crate::dry_run::{Frame, SwitchDecision};

type Worker = worker::Worker<Odp, UpcallSocket>;

/// Capacity of the message queue; heartbeats are two a second for each neighbor
const MESSAGES: usize = 8192;
/// Receive buffer of each upcall socket, for bursts while the thread handles other upcalls
const RECEIVE_BUFFER: usize = 4 << 20;
/// Number of upcall sockets
///
/// The first is for VXLAN ports, so that no container blocks heartbeats. Each other port uses one of the others, so
/// that a container that fills its socket leaves most others alone.
const UPCALL_SOCKETS: usize = 1 + 8;

/// Handle of the running thread
#[derive(Debug)]
pub(crate) struct OpenVSwitch {
    messages: SyncSender<Message<Worker>>,
    signals: Arc<Signals>,
    context: Arc<Context>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl OpenVSwitch {
    /// Creates or adopts the datapath and its ports, and starts the thread
    pub(crate) fn start(
        mut odp: Odp,
        context: &Arc<Context>,
        routes: TopologyRoutes,
    ) -> anyhow::Result<Self> {
        let Context {
            config,
            tables,
            events,
            ..
        } = &**context;
        let upcalls: Result<Vec<_>, _> = (0..UPCALL_SOCKETS)
            .map(|_| UpcallSocket::open(RECEIVE_BUFFER))
            .collect();
        let upcalls = upcalls.context("cannot open the sockets for upcalls")?;
        let pids: Vec<_> = upcalls.iter().map(UpcallSocket::pid).collect();
        let datapath = odp
            .create_or_adopt(&config.name, &pids)
            .context("cannot create the datapath")?;
        // Before the worker lists the ports, so that no change is missed.
        let mut port_events = VportEvents::open().context("cannot watch the datapath's ports")?;
        let signals = Arc::new(Signals {
            wake: EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?,
            stopping: AtomicBool::new(false),
            unsent_heartbeats: AtomicU64::new(0),
        });
        let (messages, receiver) = sync_channel(MESSAGES);
        let mut worker = Worker::new(
            odp,
            datapath,
            upcalls,
            (config, tables),
            routes,
            events.clone(),
            Instant::now(),
        )?;
        let of_thread = Arc::clone(&signals);
        let thread = std::thread::Builder::new()
            .name("switch".into())
            .spawn(move || worker.run(&of_thread, &mut port_events, &receiver))
            .context("cannot start the switch thread")?;
        Ok(Self {
            messages,
            signals,
            context: Arc::clone(context),
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Runs a function on the thread
    fn request<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Worker, Instant) -> anyhow::Result<T> + Send + 'static,
    ) -> Reply<'_, T> {
        let (sender, reply) = oneshot::channel();
        let message = Message::Request(Box::new(move |worker, now| {
            let _requester_gone = sender.send(function(worker, now));
        }));
        Box::pin(async move {
            match self.messages.try_send(message) {
                Ok(()) => self.wake(),
                Err(TrySendError::Full(_)) => return Err(internal("the switch is too busy; try again")),
                // Dropping the message closes the channel of the reply.
                Err(TrySendError::Disconnected(message)) => drop(message),
            }
            let result = reply
                .await
                .map_err(|_closed| internal("the switch has stopped"))?;
            result.map_err(internal)
        })
    }

    fn wake(&self) {
        // Fails only after 2^64 wakes without a read.
        let _readable_already = self.signals.wake.write(1);
    }
}

impl fmt::Display for OpenVSwitch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.context.config.name;
        write!(
            f,
            "Open vSwitch datapath {name} ({UPCALL_SOCKETS} upcall sockets for all ports)"
        )
    }
}

impl Backend for OpenVSwitch {
    fn capabilities(&self) -> Capabilities {
        FastdpHere::Datapath.capabilities()
    }

    fn apply(&self, change: Change) {
        // Waits if the queue is full. There is no deadlock: the thread never waits for the control task.
        let _stopping = self.messages.send(Message::Change(change));
        self.wake();
    }

    fn send_heartbeat(&self, heartbeat: OutgoingHeartbeat) -> Option<u16> {
        if self.messages.try_send(Message::Heartbeat(heartbeat)).is_err() {
            self.signals.unsent_heartbeats.fetch_add(1, Ordering::Relaxed);
        }
        self.wake();
        None
    }

    fn tunnel_guard(&self) -> Option<TunnelGuard> {
        None
    }

    fn master(&self) -> Option<u32> {
        None
    }

    fn add_port<'a>(&'a self, device: &'a IfName) -> Reply<'a, ()> {
        let name = device.clone();
        let added = self.request(move |worker, now| worker.add_port(&name, now));
        Box::pin(async move { added.await.map_err(|error| port_refused(device, error)) })
    }

    fn restore_switch(&self) -> BoxFuture<'_, anyhow::Result<bool>> {
        Box::pin(async { Ok(self.request(Worker::restore_datapath).await?) })
    }

    fn set_up_tap(&self, _: &LinkState, _: Option<&Repairs>) -> BoxFuture<'_, anyhow::Result<()>> {
        // Ports have no options: flows decide everything.
        Box::pin(async { Ok(()) })
    }

    fn repair_tunnels<'a>(
        &'a self,
        devices: &'a [LinkState],
        _thorough: bool,
        repairs: Option<&'a Repairs>,
    ) -> BoxFuture<'a, anyhow::Result<()>> {
        // The thread itself replaces VXLAN ports that were removed.
        Box::pin(async move {
            let switch = Some(self.context.switch());
            for device in devices {
                if let Some(mac) = device.mac.filter(|_mac| Some(device.index) == switch) {
                    let set = self.request(move |worker, now| {
                        worker.set_host_mac(mac, now);
                        Ok(())
                    });
                    set.await?;
                }
                if device.kind == LinkKind::Vxlan && device.master == switch && !device.up {
                    self.context.links.ensure_up(&device.name).await?;
                    if let Some(repairs) = repairs {
                        repairs.done(RepairKind::Port, &device.name, "was down");
                    }
                }
            }
            Ok(())
        })
    }

    fn status(&self) -> Reply<'_, (api::Datapath, BTreeMap<DropReason, u64>)> {
        Box::pin(async {
            // Without statistics while the datapath is missing, which the status reports as a problem of its own.
            let status = self.request(|worker, _now| Ok(worker.status().unwrap_or_default()));
            let (stats, mut drops) = status.await?;
            let unsent = self.signals.unsent_heartbeats.load(Ordering::Relaxed);
            if unsent > 0 {
                drops.insert(DropReason::FastdpHeartbeatNotSent, unsent);
            }
            let datapath = api::Datapath::Fastdp {
                name: self.context.config.name.clone(),
                dispatch: Dispatch::PerPort {
                    sockets: UPCALL_SOCKETS,
                },
                stats,
            };
            Ok((datapath, drops))
        })
    }

    fn set_policies(&self, enforcement: Option<Enforcement>) -> Reply<'_, ()> {
        self.request(|worker, now| {
            worker.set_policies(enforcement, now);
            Ok(())
        })
    }

    fn refused(&self) -> Reply<'_, Refused> {
        self.request(|worker, now| Ok(worker.refused(now)))
    }

    fn flows(&self) -> Reply<'_, FlowDump> {
        self.request(|worker, _now| worker.dump())
    }

    fn macs(&self) -> Reply<'_, Vec<MacLocation>> {
        self.request(|worker, now| Ok(worker.macs(now)))
    }

    fn traffic(&self) -> Reply<'_, BTreeMap<PeerName, Traffic>> {
        self.request(|worker, now| Ok(worker.traffic(now)))
    }

    fn dry_run(&self, frame: Frame) -> Reply<'_, SwitchDecision> {
        self.request(move |worker, now| worker.dry_run(&frame, now))
    }

    fn stop(&self) {
        self.signals.stopping.store(true, Ordering::SeqCst);
        self.wake();
        let thread = self
            .thread
            .lock()
            .map(|mut thread| thread.take())
            .unwrap_or_default();
        if let Some(thread) = thread {
            // A panic has ended the process before this.
            thread.join().expect("a thread that ends returns");
        }
    }
}

/// Removes a datapath with its flows and VXLAN ports; succeeds if there is none
pub(crate) fn remove(name: &IfName) -> anyhow::Result<()> {
    let mut odp = match Odp::open() {
        Ok(odp) => odp,
        Err(OpenError::NoOpenVSwitch) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    odp.delete_datapath(name)
        .with_context(|| format!("cannot remove the datapath {name}"))
}
