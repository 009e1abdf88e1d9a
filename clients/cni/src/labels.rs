//! The labels of podman's containers, by which network policies select them.
//!
//! netavark passes none, and `podman inspect` answers only after the start. While the network has policies, the start
//! waits for `podman generate spec`, which needs no lock. In each case, another process asks afterwards.

use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use api::{ContainerSpec, ImageLabels, LabelRequest, Labels, routes};
use cni::{Code, Failure};
use model::ContainerId;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::warn;
use crate::weaved::Weaved;

/// First argument of the process that asks later
pub(crate) const COMMAND: &str = "send-labels";

/// Time for which a start waits for podman
const TIMEOUT: Duration = Duration::from_secs(3);

/// Sends the labels of a container that has no interface yet, if policies need them
pub(crate) fn send_ahead(container: &ContainerId, weaved: &Weaved) {
    let is_needed = weaved.get(&routes::NEEDS_LABELS).unwrap_or_default();
    if is_needed && let Some(labels) = of_spec(container) {
        // The start does not wait for the image: the mark of an inherited namespace follows later.
        let labels = ImageLabels::Used
            .apply(labels, Some(&Labels::new()))
            .unwrap_or_default();
        let _sent_again_later = tell(weaved, container.as_str(), labels, true);
    }
}

fn of_spec(container: &ContainerId) -> Option<Labels> {
    let mut command = Command::new("podman");
    command.args(["generate", "spec", "--", container.as_str()]);
    let mut podman = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    let (mut output, (sender, printed)) = (podman.stdout.take()?, mpsc::channel());
    std::thread::spawn(move || {
        let mut json = Vec::new();
        sender.send(output.read_to_end(&mut json).map(|_length| json))
    });
    let json = printed.recv_timeout(TIMEOUT);
    let _has_ended = podman.kill().and_then(|()| podman.wait());
    let mut spec: serde_json::Map<String, Value> = serde_json::from_slice(&json.ok()?.ok()?).ok()?;
    spec.remove("labels")
        .map_or(Some(Labels::new()), |labels| serde_json::from_value(labels).ok())
}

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
    let labels: Option<Labels> = inspect("container", container, ".Config.Labels")?;
    let labels = labels.unwrap_or_default();
    let image = ImageLabels::Used
        .needs_image(&labels)
        .then(|| of_image(container).ok());
    let labels = ImageLabels::Used.apply(labels, image.flatten().as_ref());
    let weaved = Weaved::new(Some(Path::new(socket)))?;
    tell(&weaved, container, labels.unwrap_or_default(), false)
}

/// Returns the labels of a container's image; one that runs from a directory has no image
fn of_image(container: &str) -> Result<Labels, Failure> {
    let image: String = inspect("container", container, ".Image")?;
    if image.is_empty() {
        return Ok(Labels::new());
    }
    let labels: Option<Labels> = inspect("image", &image, ".Labels")?;
    Ok(labels.unwrap_or_default())
}

/// Returns a field of a container or an image
fn inspect<T: DeserializeOwned>(kind: &str, id: &str, field: &str) -> Result<T, Failure> {
    let line = [
        kind,
        "inspect",
        &format!("--format={{{{json {field}}}}}"),
        "--",
        id,
    ];
    let output = Command::new("podman").args(line).output();
    let output = output.map_err(|error| Code::Io.because(format!("cannot run podman: {error}")))?;
    serde_json::from_slice(&output.stdout)
        .map_err(|_no_answer| Code::Other.because(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

pub(crate) fn tell(weaved: &Weaved, container: &str, labels: Labels, ahead: bool) -> Result<(), Failure> {
    let request = LabelRequest {
        container: ContainerSpec::Name(container.to_owned()),
        labels,
        ahead,
    };
    weaved.call(&routes::SET_LABELS, &request)
}
