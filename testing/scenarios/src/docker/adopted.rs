//! Running containers get their names back after a lost state, and get names when DNS is switched on.

use anyhow::Result;
use lab::topology::Lab;
use lab::weave::{Launch, program};

use super::{PATIENCE, one_host, wait_name};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-adopted",
    "containers have their names after a run without DNS, and after a lost state",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let docker = one_host(lab)?;
    let (host, direct) = (docker.host(), docker.direct());
    docker.proxied().sleeper("proxied", &[])?;
    host.stop()?;
    host.launch(&Launch::plain().flag("--no-dns"))?;
    direct.sleeper("driven", &["--network=weave", "--network-alias=alias"])?;
    direct.sleeper("manual", &["--network=none", "--hostname=two.weave.local"])?;
    let (weavectl, socket) = (program("weavectl")?, host.socket());
    let attach = format!(
        "{} --socket {} attach manual",
        weavectl.display(),
        socket.display()
    );
    direct.script(&attach)?.ok()?;
    let names = [
        ("proxied", "proxied"),
        ("driven", "driven"),
        ("alias", "driven"),
        ("two", "manual"),
    ];
    for loses_state in [false, true] {
        host.stop()?;
        if loses_state {
            std::fs::remove_dir_all(host.state_dir())?;
        }
        host.launch(&Launch::plain())?;
        for (name, container) in names {
            wait_name(host, name, &[direct.address(container)?], PATIENCE)?;
        }
    }
    Ok(())
}
