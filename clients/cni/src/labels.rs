//! The labels of podman's containers, by which network policies select them.
//!
//! netavark passes none, and podman answers about a container only after its start. So another process asks.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use api::{ContainerSpec, LabelRequest, Labels, routes};
use cni::{Code, Failure};
use model::ContainerId;

use crate::warn;
use crate::weaved::Weaved;

/// First argument of that process
pub(crate) const COMMAND: &str = "send-labels";

/// Starts the process, which outlives this one
pub(crate) fn send_later(container: &ContainerId, weaved: &Weaved) {
    let mut command = Command::new("/proc/self/exe");
    command
        .args([COMMAND, container.as_str()])
        .arg(weaved.socket())
        .process_group(0);
    // podman waits until nobody holds the plugin's output.
    let started = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    if let Err(error) = started {
        warn(&format_args!(
            "policies isolate the container, whose labels cannot be read: {error}"
        ));
    }
}

/// Asks podman, and tells weaved; after a failure, the status of weaved names the container
pub(crate) fn send(container: &str, socket: &str) -> Result<(), Failure> {
    let line = [
        "container",
        "inspect",
        "--format={{json .Config.Labels}}",
        "--",
        container,
    ];
    let output = Command::new("podman").args(line).output();
    let output = output.map_err(|error| Code::Io.because(format!("cannot run podman: {error}")))?;
    let labels: Option<Labels> = serde_json::from_slice(&output.stdout).map_err(|_no_answer| {
        Code::Other.because(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    })?;
    let request = LabelRequest {
        container: ContainerSpec::Name(container.to_owned()),
        labels: labels.unwrap_or_default(),
        ahead: false,
    };
    Weaved::new(Some(Path::new(socket)))?.call(&routes::SET_LABELS, &request)
}
