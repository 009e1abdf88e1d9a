//! The labels of a Docker container that weaved gets, which are the same as from weave-docker.

use anyhow::{Result, bail};
use api::{ImageLabels, Labels};

use super::{DockerContainer, docker};
use crate::daemon::Daemon;
use crate::launch;

impl DockerContainer {
    /// Returns its labels for policies, with those of its image marked or removed
    pub(crate) fn policy_labels(&self, daemon: &Daemon) -> Result<Labels> {
        let treatment = ImageLabels::ignored_if(launch::ignores_image_labels(daemon.socket()));
        let image = match treatment.needs_image(&self.labels) {
            true => of_image(&self.image),
            false => Ok(Labels::new()),
        };
        match treatment.apply(self.labels.clone(), image.as_ref().ok()) {
            Some(labels) => Ok(labels),
            None => bail!(
                "cannot tell the container's labels from those of its image, as --ignore-image-labels requires: {}",
                image.err().unwrap_or_default()
            ),
        }
    }
}

fn of_image(id: &str) -> Result<Labels, String> {
    // The templates of some versions fail for an image without labels.
    let text = docker(&["image", "inspect", "--", id])?;
    let parse = || {
        let [image]: [serde_json::Value; 1] = serde_json::from_str(&text)?;
        serde_json::from_value::<Option<Labels>>(image["Config"]["Labels"].clone())
    };
    let labels = parse().map_err(|error| format!("unexpected output of docker image inspect: {error}"))?;
    Ok(labels.unwrap_or_default())
}
