//! weave-kube, the process of the DaemonSet: runs weaved on a node, and keeps the network in step with the cluster.
//!
//! ```text
//!  API server ──► nodes ──┬─► supervisor ── starts ──► weaved ◄── local ──► CNI files, probes
//!       ▲                 └─► cluster ── control API ───┘
//!       └── registry, condition, Events ──┘
//! ```
//! `policies` passes NetworkPolicy to weaved. Only it, `nodes` and `cluster` wait for the API server, so pods start
//! and stop while it is away.
#![forbid(unsafe_code)]

mod cluster;
mod local;
mod nodes;
mod policies;
mod probe;
mod registry;
mod services;
mod settings;
mod supervisor;
mod turn;
mod uninstall;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use nix::mount::{MsFlags, mount};
use nix::sys::statvfs::{FsFlags, statvfs};
use options::LogOptions;
use tokio::sync::watch;

use crate::nodes::Nodes;
use crate::probe::Verdict;
use crate::settings::Settings;
use crate::supervisor::Run;

/// Runs weaved in a pod of the DaemonSet weave-net; its settings are the variables of that pod
#[derive(Debug, Parser)]
#[command(name = "weave-kube", version)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    log: LogOptions,
}

#[derive(Debug, Clone, Subcommand)]
enum Command {
    /// Succeed if pods of this node get their network
    Ready,
    /// Succeed unless weave-kube or weaved hangs
    Alive,
    /// Print the Service at an address and its ready endpoints as JSON, for weavectl why
    #[command(hide = true)]
    Service(services::Destination),
}

/// State that the tasks share
#[derive(Debug)]
struct Agent {
    settings: Settings,
    weaved: api_client::Client,
    /// None until the API server has listed them
    nodes: watch::Sender<Option<Arc<Nodes>>>,
    run: watch::Sender<Run>,
    readiness: watch::Sender<Verdict>,
    /// weaved has had the policies of the cluster, or knows that there are none
    has_sent_policies: AtomicBool,
    /// The attempt to enter this peer into the registry has ended
    has_tried_to_register: AtomicBool,
}

fn main() -> ExitCode {
    service::answer_version(concat!("weave-kube ", env!("LONG_VERSION")));
    let args = Args::parse();
    match args.command {
        Some(Command::Ready) => probe::answer(|state| state.ready),
        Some(Command::Alive) => probe::answer(|state| state.alive),
        Some(Command::Service(destination)) => services::print(&destination),
        None => service::run(&args.log, 1, run()),
    }
}

async fn run() -> Result<()> {
    let (settings, warnings) = Settings::read(&|name| std::env::var(name).ok())?;
    warnings.iter().for_each(|warning| log::warn!("{warning}"));
    let config = kube::Config::infer().await;
    let config = config.context("no credentials for the API server; weave-kube runs in a pod")?;
    let api = kube::Client::try_from(config).context("cannot create a client of the API server")?;
    make_sysctls_writable();
    let agent = Agent {
        weaved: api_client::Client::new(&settings.socket),
        settings,
        nodes: watch::Sender::new(None),
        run: watch::Sender::new(Run::Starting),
        readiness: watch::Sender::new(Err("weave-kube starts".to_owned())),
        has_sent_policies: AtomicBool::new(false),
        has_tried_to_register: AtomicBool::new(false),
    };
    if agent.settings.uninstalls {
        return tokio::select! {
            ended = uninstall::run(&agent, api) => ended,
            failed = probe::publish(&agent) => failed,
        };
    }
    tokio::select! {
        ended = supervisor::run(&agent) => ended,
        failed = probe::publish(&agent) => failed,
        never = nodes::follow(api.clone(), &agent.nodes) => match never {},
        never = local::run(&agent) => match never {},
        never = policies::run(&agent, api.clone()) => match never {},
        never = cluster::run(&agent, api) => match never {},
    }
}

/// Runtimes mount /proc/sys read-only unless the container is privileged, and weaved sets up each interface there
fn make_sysctls_writable() {
    const SYSCTLS: &str = "/proc/sys";
    if statvfs(SYSCTLS).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY)) {
        let (none, flags) = (None::<&str>, MsFlags::MS_REMOUNT | MsFlags::MS_BIND);
        if let Err(error) = mount(none, SYSCTLS, none, flags, none) {
            log::warn!("cannot make {SYSCTLS} writable ({error}); run the container privileged");
        }
    }
}
