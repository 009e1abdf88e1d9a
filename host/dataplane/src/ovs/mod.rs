//! The thread that owns the switch and the kernel's datapath, and its handle for other tasks.

mod batch;
mod counters;
mod messages;
mod moderation;
pub(crate) mod tunnels;
mod upcall_handler;
mod worker;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::Context as _;
use api::{ApiError, Dispatch, DropReason, ErrorKind};
use control::TopologyRoutes;
use control::{Fastdp, Path};
use control::{FlowDump, MacLocation, OutgoingHeartbeat};
use model::{IfName, PeerName};
use nix::sys::eventfd::{EfdFlags, EventFd};
use odp::{Dpif as _, Odp, UpcallSocket, Upcalls as _, VportEvents};
use tokio::sync::{mpsc, oneshot};

use self::messages::{Message, Signals, Status};
use self::worker::Worker;
pub(crate) use self::worker::{VXLAN_PREFIX, vxlan};
use crate::Event;
use crate::config::DatapathConfig;
use crate::dry_run::{Frame, SwitchDecision};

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
pub(crate) struct SwitchThread {
    messages: SyncSender<Message>,
    signals: Arc<Signals>,
    name: IfName,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl SwitchThread {
    /// Creates or adopts the datapath and its ports, and starts the thread
    pub(crate) fn start(
        mut odp: Odp,
        config: &DatapathConfig,
        routes: TopologyRoutes,
        control: mpsc::Sender<Event>,
    ) -> anyhow::Result<Self> {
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
        let now = Instant::now();
        let mut worker = Worker::new(odp, datapath, upcalls, config, routes, control, now)?;
        let of_thread = Arc::clone(&signals);
        let thread = std::thread::Builder::new()
            .name("switch".into())
            .spawn(move || worker.run(&of_thread, &mut port_events, &receiver))
            .context("cannot start the switch thread")?;
        Ok(Self {
            messages,
            signals,
            name: config.name.clone(),
            thread: Mutex::new(Some(thread)),
        })
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "Open vSwitch datapath {} ({UPCALL_SOCKETS} upcall sockets for all ports)",
            self.name
        )
    }

    pub(crate) fn set_fastdp(&self, peer: PeerName, fastdp: Option<Fastdp>) {
        self.send(Message::SetFastdp(peer, fastdp));
    }

    pub(crate) fn set_path(&self, peer: PeerName, path: Option<Path>) {
        self.send(Message::SetPath(peer, path));
    }

    pub(crate) fn set_routes(&self, routes: TopologyRoutes) {
        self.send(Message::SetRoutes(routes));
    }

    pub(crate) fn reconcile_flows(&self) {
        self.send(Message::ReconcileFlows);
    }

    /// Sends a heartbeat, or drops it if the queue is full
    pub(crate) fn send_heartbeat(&self, heartbeat: OutgoingHeartbeat) {
        if self.messages.try_send(Message::SendHeartbeat(heartbeat)).is_err() {
            self.signals.unsent_heartbeats.fetch_add(1, Ordering::Relaxed);
        }
        self.wake();
    }

    pub(crate) async fn add_port(&self, device: IfName) -> Result<(), String> {
        self.request(|reply| Message::AddPort(device, reply)).await?
    }

    /// Creates the datapath again if it was deleted; returns whether it was
    pub(crate) async fn restore(&self) -> Result<bool, String> {
        self.request(Message::RestoreDatapath).await?
    }

    pub(crate) async fn status(&self) -> Result<(api::Datapath, BTreeMap<DropReason, u64>), ApiError> {
        let status = self.request(Message::ReadStatus).await.map_err(internal)?;
        // Without statistics while the datapath is missing, which the status reports as a problem of its own.
        let Status { stats, mut drops } = status.unwrap_or_default();
        let unsent = self.signals.unsent_heartbeats.load(Ordering::Relaxed);
        if unsent > 0 {
            drops.insert(DropReason::FastdpHeartbeatNotSent, unsent);
        }
        let datapath = api::Datapath::Fastdp {
            name: self.name.clone(),
            dispatch: Dispatch::PerPort {
                sockets: UPCALL_SOCKETS,
            },
            stats,
        };
        Ok((datapath, drops))
    }

    pub(crate) async fn flows(&self) -> Result<FlowDump, ApiError> {
        self.request(Message::DumpFlows)
            .await
            .and_then(|dump| dump)
            .map_err(internal)
    }

    pub(crate) async fn dry_run(&self, frame: Frame) -> Result<SwitchDecision, ApiError> {
        let decision = self.request(|reply| Message::DryRun(frame, reply)).await;
        decision.flatten().map_err(internal)
    }

    pub(crate) async fn traffic(&self) -> Result<BTreeMap<PeerName, api::Traffic>, ApiError> {
        self.request(Message::ReadTraffic).await.map_err(internal)
    }

    pub(crate) async fn macs(&self) -> Result<Vec<MacLocation>, ApiError> {
        self.request(Message::ListMacs).await.map_err(internal)
    }

    pub(crate) fn stop(&self) {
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

    /// Sends a message that must not be lost; waits if the queue is full
    ///
    /// There is no deadlock: the switch thread never waits for the control task.
    fn send(&self, message: Message) {
        let _stopping = self.messages.send(message);
        self.wake();
    }

    async fn request<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> Message) -> Result<T, String> {
        let (sender, reply) = oneshot::channel();
        match self.messages.try_send(message(sender)) {
            Ok(()) => self.wake(),
            Err(TrySendError::Full(_)) => return Err("the switch is too busy; try again".to_owned()),
            Err(TrySendError::Disconnected(_)) => return Err("the switch has stopped".to_owned()),
        }
        reply
            .await
            .map_err(|_dropped| "the switch has stopped".to_owned())
    }

    fn wake(&self) {
        // Fails only after 2^64 wakes without a read.
        let _readable_already = self.signals.wake.write(1);
    }
}

fn internal(error: String) -> ApiError {
    ApiError::new(ErrorKind::Internal, error)
}
