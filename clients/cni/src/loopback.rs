//! The plugin `loopback`, without which containerd starts no pod, for nodes that lack the reference plugins.

use std::path::Path;

use cni::call::required;
use cni::{Code, Version};
use link::{Links, NetnsRef};
use serde_json::json;

use crate::{Reply, variable};

pub(crate) const NAME: &str = "loopback";

pub(crate) fn run(command: &str, version: Version) -> Reply {
    if command != "ADD" {
        return Ok(None);
    }
    let path: String = required(&variable, "CNI_NETNS")?;
    enable(Path::new(&path))
        .map_err(|error| Code::Other.because(format!("cannot enable lo in {path}: {error}")))?;
    Ok(Some(
        json!({"cniVersion": version.name(), "interfaces": [{"name": "lo", "sandbox": path}]}),
    ))
}

fn enable(netns: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let links = Links::open_in(&NetnsRef::Path(netns.to_owned()).open()?).await?;
        links.ensure_up(&"lo".parse()?).await?;
        Ok(())
    })
}
