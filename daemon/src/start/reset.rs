//! Removal of devices, flows and state from this host.

use std::fs;
use std::time::Duration;

use anyhow::Context as _;
use link::Links;
use netfilter::tables::Tables;
use options::WeavedArgs;
use service::handover;
use service::repairs::Repairs;
use store::{Directory, Store};

use crate::credentials::key_cache::KeyCache;
use crate::host_leg::Ipv6Forwarding;
use crate::namespaces;
use crate::start::TAP;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Removes the datapath or bridge with its ports, the TAP, the devices of containers, and the state
///
/// Missing objects are no error, and a failure does not stop the removal of the rest.
pub(crate) async fn reset(args: &WeavedArgs) -> anyhow::Result<()> {
    let datapath = &args.options.datapath;
    let state_dir = &args.options.state_dir;
    let socket = &args.socket.socket;
    let links = Links::open()?;
    // A state that is in use or damaged does not open.
    if Directory::new(state_dir).files().iter().any(|file| file.exists())
        && let Ok(store) = Store::open(state_dir)
    {
        namespaces::clear(store.attachments().unwrap_or_default()).await;
        store.close(CLOSE_TIMEOUT);
    }
    // Locked first, because a running daemon that uses this state must keep its devices.
    let mut directory = Directory::new(state_dir);
    directory.take_over()?;
    // A supervisor would keep the TAP in use.
    drop(handover::collect(socket));
    let mut failed = dataplane::remove(datapath, &TAP.parse()?, &links).await;
    let tables = Tables::new(datapath.clone(), Repairs::default());
    failed.extend(
        Ipv6Forwarding::open(&args.options, socket, tables)
            .undo()
            .await
            .err(),
    );
    KeyCache::of(args).remove();
    failed.extend(crate::routers::clear(&links).await.err());
    if let Err(error) = netfilter::filter::remove(datapath).await {
        failed.push(error);
    }
    let others = [
        state_dir.join(options::LAUNCH_RECORD),
        state_dir.join(options::DOCKER_ADDRESSES),
        state_dir.join(options::DOCKER_RECORDS),
        socket.to_owned(),
        socket.with_added_extension(options::RESET_FAILURE),
    ];
    for path in directory
        .files()
        .into_iter()
        .chain(others)
        .chain(handover::sockets(socket))
    {
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            failed.push(anyhow::Error::from(error).context(format!("cannot remove {}", path.display())));
        }
    }
    // Directories with other files stay.
    let _others_inside = fs::remove_dir(state_dir);
    if let Some(dir) = socket.parent() {
        let _others_inside = fs::remove_dir(dir);
    }
    let Some(first) = failed.pop() else { return Ok(()) };
    for error in failed {
        log::error!("{error:#}");
    }
    Err(first).context("reset is incomplete")
}

/// Leaves the cause of a failure for the weavectl that has requested the reset, and sees only the end of this process
pub(crate) fn report_failure(args: &WeavedArgs, error: &anyhow::Error) {
    let path = args.socket.socket.with_added_extension(options::RESET_FAILURE);
    let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
    if let Err(error) = directory.and_then(|()| fs::write(&path, format!("{error:#}"))) {
        log::error!("cannot write {}: {error}", path.display());
    }
}
