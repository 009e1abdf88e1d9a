//! DNS queries of containers are accepted on a host whose packet filter drops by default.

use anyhow::{Result, ensure};
use lab::topology::Lab;
use lab::wait::{Look, wait_for, wait_until};

use super::{PATIENCE, iptables, one_host};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-closed",
    "containers can query their host's DNS server even if its packet filter drops by default",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let docker = one_host(lab)?;
    let client = docker.proxied();
    for name in ["asker", "asked"] {
        client.sleeper(name, &[])?;
    }
    let host = docker.host();
    for (closes, opens) in [
        (&["-P", "INPUT", "DROP"][..], &["-P", "INPUT", "ACCEPT"][..]),
        (&["-A", "INPUT", "-j", "DROP"], &["-D", "INPUT", "-j", "DROP"]),
    ] {
        iptables(host, closes)?;
        wait_for("a container is answered", PATIENCE, || {
            let asked = client.run(&["exec", "asker", "nslookup", "asked.weave.local"])?;
            ensure!(asked.status.success(), "{asked}");
            Ok(Look::Done(()))
        })?;
        let rules = iptables(host, &["-S"])?;
        ensure!(rules.contains("--dport 53 -j ACCEPT"), "{rules}");
        iptables(host, opens)?;
        wait_until("rules that nobody needs are gone", PATIENCE, || {
            Ok(!iptables(host, &["-S"])?.contains("--dport 53"))
        })?;
    }
    client.remove(&["asker", "asked"])
}
