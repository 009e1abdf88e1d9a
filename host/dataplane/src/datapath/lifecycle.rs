//! Creation or adoption of the switch and the TAP, and their removal.

use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use anyhow::Context as _;
use control::TopologyRoutes;
use link::tap::{Tap, TapOptions};
use link::{LinkKind, Links};
use model::IfName;
use tokio::sync::mpsc;

use super::Datapath;
use super::selection::Kernel;
use crate::accelerator::Accelerator;
use crate::backend::Backend;
use crate::bridge::{self, Bridge};
use crate::config::{Context, DatapathConfig, Tables};
use crate::event::Event;
use crate::kernel_traffic::LatestCounters;
use crate::ovs::{self, OpenVSwitch};
use crate::sleeve::SleevePort;

impl Datapath {
    /// Creates or adopts the switch, and removes what another back end has left; also returns the port for the sleeve
    pub async fn open(
        config: DatapathConfig,
        kernel: Kernel,
        links: &Links,
        routes: TopologyRoutes,
        events: mpsc::Sender<Event>,
    ) -> anyhow::Result<(Self, SleevePort)> {
        let context = Arc::new(Context {
            config,
            links: links.clone(),
            tables: Tables::new(),
            events,
            switch_index: AtomicU32::default(),
            tap_index: AtomicU32::default(),
            counters: LatestCounters::default(),
        });
        prepare(&kernel, &context).await?;
        let port = SleevePort {
            tap: open_tap(&context.config)?,
            tables: context.tables.clone(),
            events: context.events.clone(),
        };
        let backend: Arc<dyn Backend> = match kernel {
            Kernel::Datapath(odp) => {
                let is_new = links.index(&context.config.name).await?.is_none();
                let backend = OpenVSwitch::start(*odp, &context, routes)?;
                if is_new {
                    ovs::name_host(&context).await?;
                }
                Arc::new(backend)
            }
            Kernel::Bridge(fastdp, _) => Arc::new(Bridge::open(fastdp, &context, routes).await?),
        };
        let datapath = Self {
            accelerator: Arc::new(Accelerator::start(&context, &backend)),
            backend,
            context,
        };
        let set_up = datapath.set_up(true, None).await;
        set_up.context("cannot set up the devices of the network")?;
        Ok((datapath, port))
    }
}

/// Claims the name of the switch for the selected back end; containers of another one move to it
async fn prepare(kernel: &Kernel, context: &Context) -> anyhow::Result<()> {
    let (links, name) = (&context.links, &context.config.name);
    match kernel {
        Kernel::Datapath(_) => {
            if let Some(found) = links.link(name).await?
                && found.kind != LinkKind::Openvswitch
            {
                anyhow::ensure!(
                    found.kind == LinkKind::Bridge,
                    "--datapath {name}: an interface of this name exists ({}); remove it, or choose another name",
                    found.kind
                );
                links.delete(name).await?;
            }
            bridge::remove_tunnels(links).await
        }
        Kernel::Bridge(..) => {
            if let Err(error) = ovs::remove(name) {
                log::warn!("{error:#}");
            }
            let created = bridge::create(context).await;
            created.with_context(|| format!("cannot create the bridge {name}"))
        }
    }
}

/// Name of the files of the TAP that systemd keeps during a restart, so that no frame of a container is lost
const KEPT_QUEUE: &str = "tap-queue";
const KEPT_WRITER: &str = "tap-writer";

fn open_tap(config: &DatapathConfig) -> anyhow::Result<Tap> {
    let options = TapOptions {
        queues: config.tap_queues.into(),
        ..TapOptions::default()
    };
    let name = &config.tap;
    let (mut queues, mut writer) = (Vec::new(), None);
    let kept = service::kept_files();
    let is_kept = !kept.is_empty();
    let held = config
        .control_socket
        .as_deref()
        .map(service::handover::collect)
        .unwrap_or_default();
    // Both are the same files, and none may stay open if they are of no use.
    let files = [kept, held].into_iter().find(|files| !files.is_empty());
    for (role, file) in files.into_iter().flatten() {
        match role.as_str() {
            KEPT_QUEUE => queues.push(file),
            KEPT_WRITER => writer = Some(file),
            _ => {}
        }
    }
    if !queues.is_empty() {
        match Tap::take_over(name, options, queues, writer) {
            Ok(tap) if is_kept => return Ok(tap),
            Ok(tap) => return Ok(keep_tap(tap)),
            Err(error) => log::info!("the files of the TAP from the previous run are of no use: {error}"),
        }
        release_tap();
    }
    let tap = Tap::open(name, options).with_context(|| format!("cannot open the TAP {name}"))?;
    Ok(keep_tap(tap))
}

/// Returns the files of the TAP, with the names under which the next run expects them
pub fn tap_files(tap: &Tap) -> impl Iterator<Item = (&'static str, BorrowedFd<'_>)> {
    let writer = (tap.queues.len() > 1).then(|| (KEPT_WRITER, tap.writer.as_fd()));
    tap.queues
        .iter()
        .map(|queue| (KEPT_QUEUE, queue.as_fd()))
        .chain(writer)
}

/// Asks systemd to keep the files of the TAP
fn keep_tap(tap: Tap) -> Tap {
    tap_files(&tap).for_each(|(name, file)| service::keep_file(name, file));
    tap
}

/// Asks systemd to close its files of the TAP, which otherwise stays in use
fn release_tap() {
    service::release_files(KEPT_QUEUE);
    service::release_files(KEPT_WRITER);
}

/// Removes the switch of any back end, the TAP and the devices of containers; returns the failures
pub async fn remove(name: &IfName, tap: &IfName, links: &Links) -> Vec<anyhow::Error> {
    let mut failed = Vec::new();
    failed.extend(ovs::remove(name).err());
    let freed = link::accelerator::Programs::take_back(None, name);
    failed.extend(
        freed
            .context("cannot remove the accelerator's filters from a network card")
            .err(),
    );
    failed.extend(bridge::remove_tunnels(links).await.err());
    failed.extend(links.free_mtu(name, &[]).await.err().map(anyhow::Error::from));
    release_tap();
    if let Err(error) = Tap::remove(tap) {
        failed.push(anyhow::Error::from(error).context(format!("cannot remove {tap}")));
    }
    let found = match links.list().await {
        Ok(found) => found,
        Err(error) => {
            failed.push(error.into());
            return failed;
        }
    };
    for state in found {
        let container =
            state.kind == LinkKind::Veth && state.name.as_str().starts_with(link::HOST_END_PREFIX);
        let bridge = state.kind == LinkKind::Bridge && state.name == *name;
        if (container || bridge)
            && let Err(error) = links.delete(&state.name).await
        {
            failed.push(anyhow::Error::from(error).context(format!("cannot remove {}", state.name)));
        }
    }
    failed
}
