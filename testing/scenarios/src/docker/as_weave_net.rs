//! Containers as scripts for Weave Net expect them.

use std::os::unix::fs::symlink;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::topology::Lab;
use lab::weave::program;

use super::{PATIENCE, wait_name};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-as-weave-net",
    "after weave launch, entry scripts find /sys/class/net/ethwe, and attach and dns-add name as in Weave Net",
    act,
);

/// The wait of an entry script, and then one for the multicast route
const WAIT: &str = "until grep -qs 1 /sys/class/net/ethwe/carrier; do sleep 0.1; done; \
                    until ip route | grep -q '^224.0.0.0/4 dev ethwe '; do sleep 0.1; done";

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    let [docker] = Docker::boot([&host])?;
    let (direct, proxied) = (docker.direct(), docker.proxied());
    let link = host.files().join("weave");
    symlink(program("weavectl")?, &link)?;
    let weave = |line: &str| docker.sh(&format!("{} {line}", link.display()));
    for command in ["env", "config"] {
        ensure!(
            weave(command)?.is_empty(),
            "weave {command} prints without a proxy"
        );
    }
    let launch = format!(
        "launch --no-systemd --state-dir {} --log-file {} --no-default-ipalloc",
        host.state_dir().display(),
        host.log_file().display()
    );
    weave(&launch)?;

    proxied.sleeper("c1", &["--env=WEAVE_CIDR="])?;
    let has_ethwe = || direct.exec("c1", &["timeout", "60", "sh", "-c", WAIT]);
    has_ethwe()?;
    let address = direct.address("c1")?;
    proxied.network("a1", "10.3.0.0/24")?;
    direct.output(&["network", "connect", "a1", "c1"])?;
    direct.output(&["restart", "--time=0", "c1"])?;
    let has_both = "until ip address show ethwe | grep -q \"inet $0/\"; do sleep 0.1; done; ip address | grep 'inet 10.3.0.'";
    let line = ["timeout", "60", "sh", "-c", has_both, &address.to_string()];
    direct
        .exec("c1", &line)
        .context("it has restarted on two networks")?;
    direct.output(&["network", "disconnect", "a1", "c1"])?;
    has_ethwe()?;
    proxied.output(&["run", "--rm", IMAGE, "test", "!", "-e", "/sys/class/net/ethwe"])?;

    direct.sleeper("plain", &[])?;
    direct.sleeper("named", &["--hostname=db.weave.local"])?;
    weave("attach plain")?;
    weave("attach named")?;
    proxied.ping("c1", &direct.address("plain")?.to_string())?;
    let named = direct.address("named")?;
    wait_name(&host, "db", &[named], PATIENCE)?;
    wait_name(&host, "plain", &[], PATIENCE)?;
    weave("dns-add 192.0.2.7 named -h db.weave.local")?;
    weave("stop")?;
    weave(&launch)?;
    wait_name(&host, "db", &[named, [192, 0, 2, 7].into()], PATIENCE)?;
    direct.remove(&["named"])?;
    wait_name(&host, "db", &[], PATIENCE).map(drop)
}
