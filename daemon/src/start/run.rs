//! The tasks of weaved, and their end.

use std::sync::Arc;
use std::time::Duration;

use control::QueryId;
use dataplane::{Datapath, Sleeve};
use futures_util::FutureExt as _;
use link::Links;
use model::IfName;
use netfilter::filter::FilterReconciler;
use service::handover::Offer;
use store::{Slot, Store};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::containers::Containers;
use super::dns::Dns;
use super::listeners::Listeners;
use super::restored;
use crate::driver::control_task::{self, Control, Input, unix_ms};
use crate::process::shutdown::{Ending, Shutdown};
use crate::reconcile::Reconciler;
use crate::routes::app::App;
use crate::routes::listener::{CHANGING, READING};
use crate::routes::server::Server;
use crate::routes::{metrics, peers, weave_net};
use crate::steering::{BridgeTables, Steering};
use crate::watchers::container_side;
use crate::watchers::underlay_watch;

/// Time limit for the last write, shorter than the time limit of a stop
const LAST_WRITE: Duration = Duration::from_secs(3);

/// A weaved that is ready to start
pub(crate) struct Daemon {
    pub(super) control: Control,
    pub(super) app: App,
    pub(super) steering: options::OnOff,
    /// Server of the control socket
    pub(super) server: Server,
    pub(super) handover: Option<Offer>,
    pub(super) listeners: Listeners,
    pub(super) links: Links,
    /// Devices that do not lead to other hosts
    pub(super) own_devices: Vec<IfName>,
    /// Device of the sleeve
    pub(super) tap: IfName,
    pub(super) containers: Containers,
    pub(super) packet_filter: FilterReconciler,
    pub(super) dns: Dns,
    pub(super) inputs: mpsc::Sender<Input>,
    /// Queries of other hosts
    pub(super) queries: mpsc::Receiver<(QueryId, Vec<u8>)>,
}

/// A running weaved
pub(crate) struct Running {
    tasks: TaskTracker,
    handover: Option<Offer>,
    sleeve: Sleeve,
    datapath: Datapath,
    store: Arc<Store>,
}

impl Daemon {
    /// Returns the handler of API requests
    pub(crate) fn app(&self) -> App {
        self.app.clone()
    }

    /// Starts all tasks
    pub(crate) fn spawn(mut self, shutdown: &Shutdown) -> Running {
        let tasks = Tasks::default();
        let stop = shutdown.token();
        let running = Running {
            tasks: tasks.0.clone(),
            handover: self.handover.take(),
            sleeve: self.control.sleeve.clone(),
            datapath: self.control.datapath.clone(),
            store: Arc::clone(&self.app.store),
        };
        let reconciler = self.reconciler();
        tasks.spawn(stop.clone().run_until_cancelled_owned(self.steering().run()));

        let Containers {
            attachments,
            host_leg,
            tables,
            side,
            range,
            port_guard,
            repairs,
            ..
        } = self.containers;
        let container_side = Arc::clone(&side.borrow());
        let overlay_mtu = self.control.plane.config().overlay_mtu;
        tasks.spawn(Arc::clone(&self.app.reporter).audit_paths(overlay_mtu, stop.clone()));
        tasks.spawn(Arc::clone(&self.app.reporter).measure_direct_paths(stop.clone()));
        tasks.spawn(
            stop.clone()
                .run_until_cancelled_owned(Arc::clone(&self.app.reporter).audit_host()),
        );
        let exposures = self
            .app
            .clone()
            .replace_lost_exposures(self.control.lost_addresses.subscribe());
        tasks.spawn(stop.clone().run_until_cancelled_owned(exposures));
        let tunnel_ends = self.control.tunnel_ends.subscribe();
        tasks.spawn(self.control.run(shutdown.clone()));
        tasks.spawn(control_task::accept(
            self.listeners.control,
            port_guard.clone(),
            self.app.tracer.perf_gate(),
            self.inputs.clone(),
            stop.clone(),
        ));
        tasks.spawn(container_side::watch(
            self.links.clone(),
            host_leg.device().clone(),
            range,
            side,
            self.inputs.clone(),
            stop.clone(),
        ));
        tasks.spawn(peers::serve(
            self.app.clone(),
            self.queries,
            self.inputs.clone(),
            stop.clone(),
        ));
        let endpoints = &self.app.reporter.endpoints;
        let own_addresses = crate::watchers::own_addresses::report(
            endpoints.clone(),
            host_leg.clone(),
            self.app.control.clone(),
        );
        tasks.spawn(stop.clone().run_until_cancelled_owned(own_addresses));
        let attached = endpoints.clone();
        let addresses = move || attached.borrow().addresses();
        let foreign_rules = self
            .packet_filter
            .foreign_rules(self.links.clone())
            .with_neighbors(tunnel_ends)
            .run(addresses);
        tasks.spawn(stop.clone().run_until_cancelled_owned(foreign_rules));
        let policies = self.app.reporter.policies.clone().run();
        let agents = self.app.reporter.agents.clone().run();
        tasks.spawn(stop.clone().run_until_cancelled_owned(agents));
        tasks.spawn(stop.clone().run_until_cancelled_owned(policies));
        tasks.spawn(
            stop.clone()
                .run_until_cancelled_owned(self.app.clone().follow_podman()),
        );
        let podman_names = self.app.names.clone().follow_podman();
        tasks.spawn(stop.clone().run_until_cancelled_owned(podman_names));
        let restored = restored::complete(self.app.clone());
        tasks.spawn(stop.clone().run_until_cancelled_owned(restored));
        tasks.spawn(stop.clone().run_until_cancelled_owned(tables.run()));
        tasks.spawn(self.packet_filter.run(stop.clone()));
        tasks.spawn(self.server.serve(self.app.clone(), stop.clone()));
        let [status, http] = self.listeners.weave_net;
        type Routes = fn() -> axum::Router<App>;
        let ports: [(_, Routes, _); 4] = [
            (self.listeners.policy_metrics, metrics::policy_routes, READING),
            (self.listeners.metrics, metrics::routes, READING),
            (status, || weave_net::routes(false), READING),
            (http, || weave_net::routes(true), CHANGING),
        ];
        for (listener, routes, limit) in ports {
            let Some(listener) = listener else { continue };
            let port_guard = listener
                .closed_port(&container_side)
                .map(|_closed| port_guard.clone());
            tasks.spawn(listener.serve(
                routes().with_state(self.app.clone()),
                limit,
                port_guard,
                stop.clone(),
            ));
        }
        let dual_stack = self.app.reporter.dual_stack.clone().run();
        tasks.spawn(stop.clone().run_until_cancelled_owned(dual_stack));
        let sizes = reconciler.packet_sizer.clone().run(
            self.links.clone(),
            reconciler.datapath.clone(),
            endpoints.clone(),
        );
        tasks.spawn(stop.clone().run_until_cancelled_owned(sizes));
        tasks.spawn(reconciler.run(stop.clone()));
        self.dns.spawn(&tasks.0, &self.links, stop);
        tasks.spawn(underlay_watch::watch_links(
            self.links,
            self.own_devices,
            attachments,
            self.inputs,
            repairs,
            stop.clone(),
        ));
        tasks.0.close();
        running
    }

    fn steering(&self) -> Steering {
        let config = self.control.plane.config();
        Steering {
            mode: self.steering,
            links: self.links.clone(),
            datapath: self.control.datapath.clone(),
            host_leg: self.containers.host_leg.clone(),
            tables: BridgeTables::new(
                self.containers.tables.clone(),
                config,
                self.containers.repairs.clone(),
            ),
            records: self.app.reporter.endpoints.clone(),
            prefix: self.app.reporter.dual_stack.subscribe(),
            hosts: self.control.hosts.subscribe(),
            tunnel_ends: self.control.tunnel_ends.subscribe(),
            inputs: self.inputs.clone(),
        }
    }

    fn reconciler(&self) -> Reconciler {
        Reconciler {
            links: self.links.clone(),
            routers: self.app.routers.clone(),
            datapath: self.control.datapath.clone(),
            sleeve: self.control.sleeve.clone(),
            attachments: self.containers.attachments.clone(),
            host_leg: self.containers.host_leg.clone(),
            namespaces: self.containers.namespaces.clone(),
            packet_sizer: self.app.reporter.packet_sizer.clone(),
            tap: self.tap.clone(),
            range: self.containers.range,
            dns_address: self.dns.given_address(),
            repairs: self.containers.repairs.clone(),
        }
    }
}

impl Running {
    /// Ends all tasks and threads; the kernel keeps forwarding
    pub(crate) async fn drain(self, ending: Ending) {
        self.tasks.wait().await;
        drop(self.handover);
        let (sleeve, datapath, store) = (self.sleeve, self.datapath, self.store);
        store.put(Slot::ENDED_AT, &unix_ms()).later();
        if matches!(ending, Ending::Restart | Ending::Stop) {
            store.put(Slot::STOPPED, &true).later();
        }
        let stopped = tokio::task::spawn_blocking(move || {
            sleeve.stop();
            datapath.stop();
            store.close(LAST_WRITE);
            store.unwritten()
        });
        if let Ok(Some(error)) = stopped.await {
            log::error!("the latest changes are lost: {:#}", anyhow::Error::from(error));
        }
    }
}

/// Tasks of one type: the runtime's code would otherwise be compiled for each
#[derive(Default)]
struct Tasks(TaskTracker);

impl Tasks {
    fn spawn(&self, task: impl Future + Send + 'static) {
        self.0.spawn(task.map(drop).boxed());
    }
}
