//! Pods behind translated addresses: a Service with the rules of kube-proxy, and a port of the plugin `portmap`.

use anyhow::{Context as _, Result, ensure};
use lab::judge::nft;
use lab::judge::translated::{sees, try_source};
use lab::requirement::{Kernel, Skip};
use lab::topology::Lab;
use lab::weave::{Launch, launch_mesh, usual_path};
use serde_json::json;

use super::{Runtime, address_of};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-published",
    "pods reach Services, themselves and the outside; clients reach a published port with their address, and no other",
    act,
)
.on(Kernel::AnyInAll);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2, outside] = lab.hosts_on_segment(["host1", "host2", "outside"])?;
    if let Some(reason) = nft::lacks_masquerading(host1.namespace())? {
        return Err(Skip(reason).into());
    }
    launch_mesh(&[&host1, &host2], &Launch::plain(), usual_path())?;
    let arguments = "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web;K8S_POD_UID=1;IgnoreUnknown=1";
    let [here, there] = [Runtime::new(&host1)?, Runtime::new(&host2)?].map(|it| Runtime { arguments, ..it });
    let (one, two) = (lab.container("one")?, lab.container("two")?);
    let config = json!({"cniVersion": "1.0.0"});
    let result = here.ok("ADD", (&one, "eth0"), &config)?;
    let (own, remote) = (
        address_of(&result)?,
        address_of(&there.ok("ADD", (&two, "eth0"), &config)?)?,
    );
    let gateway = result["ips"][0]["gateway"].as_str().context("no gateway")?;
    let ports = json!({"portMappings": [{"hostPort": 8080, "containerPort": 80, "protocol": "tcp"}]});
    let chained =
        json!({"cniVersion": "1.0.0", "type": "portmap", "runtimeConfig": ports, "prevResult": result});
    here.ok("ADD", (&one, "eth0"), &chained)?;
    let (node, client) = (host1.address()?.to_string(), outside.address()?.to_string());
    host1.sh(&format!(
        "iptables -t nat -A PREROUTING -d 10.96.0.1 -j DNAT --to {own}
         iptables -t nat -A PREROUTING -d 10.96.0.2 -j DNAT --to {remote}
         iptables -t nat -A POSTROUTING -s {own} -d {own} -j MASQUERADE
         iptables -P FORWARD DROP"
    ))?;
    outside.namespace().ip(&["route", "add", &own, "via", &node])?;

    let (one, two, outside) = (one.namespace(), two.namespace(), outside.namespace());
    // Open vSwitch passes no reply to the packet filter unless it is addressed to the host.
    let has_bridge = matches!(host1.status()?.datapath, api::Datapath::Bridge { .. });
    let work = || {
        sees(one, "10.96.0.2:80", two, if has_bridge { &own } else { gateway })?;
        sees(one, "10.96.0.1:80", one, gateway)?;
        sees(one, &format!("{client}:80"), outside, &node)?;
        sees(outside, &format!("{node}:8080"), one, &client)?;
        ensure!(
            try_source(outside, &format!("{own}:80"), one).is_err(),
            "the pod is open to the underlay"
        );
        anyhow::Ok(())
    };
    work()?;
    host1.kill_weaved()?;
    host1.launch(&Launch::plain().peer(host2.address()?))?;
    host1.namespace().ip(&[
        "link",
        "delete",
        result["interfaces"][0]["name"].as_str().unwrap_or_default(),
    ])?;
    work().context("weaved has restarted, and has repaired the interface")
}
