//! The proof that a pod can start: the plugin of this image attaches an empty network namespace, and removes it.

use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, bail};
use link::Netns;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Id of the container, which `weavectl ps` shows for that moment
const CONTAINER: &str = "weave-kube-rehearsal";

pub(crate) async fn run(socket: &Path) -> Result<()> {
    let namespace = empty_namespace()
        .await
        .context("cannot create a network namespace")?;
    // weaved runs in this container, and so sees the same /proc.
    let path = format!(
        "/proc/{}/fd/{}",
        std::process::id(),
        namespace.as_fd().as_raw_fd()
    );
    let added = call("ADD", &path, socket).await;
    added.and(call("DEL", &path, socket).await)
}

async fn empty_namespace() -> Result<Netns> {
    Ok(Netns::current()?.run(Netns::create).await??)
}

async fn call(command: &str, namespace: &str, socket: &Path) -> Result<()> {
    let config = json!({"cniVersion": "1.0.0", "name": "weave", "type": cni::list::PLUGIN, "socket": socket});
    let mut plugin = Command::new(cni::list::PLUGIN)
        .envs([("CNI_COMMAND", command), ("CNI_NETNS", namespace)])
        .envs([("CNI_CONTAINERID", CONTAINER), ("CNI_IFNAME", "eth0")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("cannot run weave-cni")?;
    if let Some(mut input) = plugin.stdin.take() {
        input.write_all(config.to_string().as_bytes()).await?;
    }
    let output = plugin.wait_with_output().await?;
    if output.status.success() {
        return Ok(());
    }
    match serde_json::from_slice::<cni::Failure>(&output.stdout) {
        Ok(failure) => Err(failure.into()),
        Err(_no_reply) => bail!("weave-cni has ended with {}", output.status),
    }
}
