//! The operator hides a host that is the gateway of a container of CNI.

use anyhow::{Context as _, Result, ensure};
use lab::judge::ping::Ping;
use lab::topology::Lab;
use lab::weave::Launch;
use serde_json::json;

use super::Runtime;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-hidden-gateway",
    "hide warns of the containers of CNI that lose their gateway, and a restart gives them a new one",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    host.launch(&Launch::plain())?;
    let runtime = Runtime::new(&host)?;
    let container = lab.container("c1")?;
    let call = |command| runtime.ok(command, (&container, "eth0"), &json!({}));
    call("ADD")?;

    let hidden = host.weavectl(&["hide"])?;
    let warning = format!("{} may be the gateway", hidden.stdout.trim());
    ensure!(
        hidden.status.success() && hidden.stderr.contains(&warning),
        "{hidden}"
    );

    call("DEL")?;
    let result = call("ADD")?;
    let gateway = result["ips"][0]["gateway"]
        .as_str()
        .context("the result has no gateway")?;
    let ping = Ping::to(gateway.parse::<std::net::Ipv4Addr>()?);
    ping.run(container.namespace())?.all_answered().map(drop)
}
