//! Each command of CNI, and what remains of an interface after faults.

use anyhow::{Context as _, Result, ensure};
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};
use serde_json::{Value, json};

use super::{PATIENCE, Runtime, address_of, host_ends, wait_ping};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-interfaces",
    "ADD, CHECK, DEL, GC and STATUS: interfaces as requested, also after repairs, and nothing left of the others",
    act,
)
.on(Kernel::Any);

const MAC: &str = "02:00:00:00:00:07";

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag("--ipalloc-hold=0s");
    launch_mesh(&[&host1, &host2], &launch, usual_path())?;
    let (here, there) = (Runtime::new(&host1)?, Runtime::new(&host2)?);
    let (one, two) = (lab.container("one")?, lab.container("two")?);
    let restart = || host1.launch(&launch.clone().peer(host2.address()?));

    let old = there.ok(
        "ADD",
        (&two, "eth0"),
        &json!({"cniVersion": "0.2.0", "isGateway": false}),
    )?;
    let remote = old["ip4"]["ip"].as_str().and_then(|text| text.split('/').next());
    let remote = remote.with_context(|| format!("no address in {old}"))?;
    let mut config = json!({
        "ipam": {"gateway": remote, "routes": [{"dst": "0.0.0.0/0"}, {"dst": "192.0.2.0/24", "priority": 7}]},
        "runtimeConfig": {"mac": MAC, "ips": ["10.32.9.9"]},
    });
    config["prevResult"] = here.ok("ADD", (&one, "eth0"), &config)?;
    let is_whole = || {
        wait_for("eth0 is as requested", PATIENCE, || {
            let namespace = one.namespace();
            let routes = namespace.ip(&["route"])?;
            let wanted = [
                format!("default via {remote} dev eth0"),
                format!("192.0.2.0/24 via {remote} dev eth0 metric 7"),
            ];
            ensure!(wanted.iter().all(|route| routes.contains(route)), "{routes}");
            ensure!(namespace.mac("eth0")? == MAC, "it has another MAC address");
            ensure!(
                namespace.addresses("eth0")?.contains(&"10.32.9.9/12".to_owned()),
                "it lacks its address"
            );
            Ok(Look::Done(()))
        })?;
        wait_ping(one.namespace(), remote)?;
        here.ok("CHECK", (&one, "eth0"), &config).map(drop)
    };
    is_whole()?;
    here.fails(
        "ADD",
        (&one, "eth0"),
        &json!({"isGateway": false}),
        (100, "already"),
    )?;

    let end = config["prevResult"]["interfaces"][0]["name"]
        .as_str()
        .context("no end on the host")?;
    let limits = shape(here, &one, &config["prevResult"], end)?;
    host1.kill_weaved()?;
    restart()?;
    is_whole().context("weaved has restarted")?;
    // Its first check has seen the limits.
    wait_until("weaved has the limits", PATIENCE, || {
        Ok(host1
            .shell(&format!(
                "grep -q bwp {}/weaved.redb",
                host1.state_dir().display()
            ))?
            .status
            .success())
    })?;
    host1.namespace().ip(&["link", "delete", end])?;
    is_whole().context("its end on the host was deleted")?;
    wait_until(&format!("the new end has {limits}"), PATIENCE, || {
        Ok(limits_of(&host1, end)? == limits)
    })?;
    one.namespace().ip(&["link", "set", "eth0", "down"])?;
    is_whole().context("it was down")?;
    one.namespace().ip(&["route", "delete", "default"])?;
    here.fails("CHECK", (&one, "eth0"), &config, (100, "the route to 0.0.0.0/0"))?;

    delegated(here, &one)?;
    refused(here, &one)?;

    let without_gateway = |name| json!({"name": name, "isGateway": false});
    here.ok("ADD", (&one, "net2"), &without_gateway("weave"))?;
    here.ok("ADD", (&one, "net3"), &without_gateway("other"))?;
    here.ok(
        "GC",
        (&one, ""),
        &json!({"cni.dev/valid-attachments": [{"containerID": "one", "ifname": "eth0"}]}),
    )?;
    let left = one.namespace().devices()?;
    ensure!(
        left.contains("eth0") && left.contains("net3") && !left.contains("net2"),
        "GC has left {left:?}"
    );

    let ipam = json!({"type": "weave-ipam"});
    let held = address_of(&here.ok("ADD", (&two, "mv0"), &ipam)?)?;
    host1.kill_weaved()?;
    restart()?;
    ensure!(
        address_of(&here.ok("ADD", (&two, "mv1"), &ipam)?)? != held,
        "weave-ipam gives {held} twice"
    );
    here.ok("STATUS", (&one, ""), &json!({}))?;
    let with_grace = |seconds: u32| json!({"statusGraceSeconds": seconds});
    here.ok("STATUS", (&one, ""), &with_grace(900))?;
    host1.kill_weaved()?;
    here.ok("STATUS", (&one, ""), &with_grace(900))?;
    here.fails("STATUS", (&one, ""), &with_grace(0), (50, "not running"))?;
    here.fails("STATUS", (&one, ""), &json!({}), (50, "not running"))?;
    here.fails("ADD", (&one, "net4"), &json!({}), (11, "not running"))?;
    for _again in 0..2 {
        for name in ["eth0", "net3"] {
            here.ok("DEL", (&one, name), &json!({}))?;
        }
        here.ok("DEL", (&two, "mv0"), &ipam)?;
    }
    ensure!(
        host_ends(&host1)?.is_empty(),
        "DEL without weaved has left a device"
    );
    restart()?;
    here.ok("ADD", (&two, "mv1"), &ipam)?;
    here.ok("ADD", (&two, "mv2"), &ipam)?;
    let collect = |network: &str, valid: Value| {
        let fields = json!({"type": "weave-ipam", "name": network, "cni.dev/valid-attachments": valid});
        here.ok("GC", (&two, ""), &fields).map(drop)
    };
    collect("other", json!([]))?;
    collect("weave", json!([{"containerID": two.name(), "ifname": "mv1"}]))?;
    wait_until("GC has freed one address", PATIENCE, || {
        Ok(host1.ipam()?.active == 1)
    })?;
    here.ok("DEL", (&two, "mv1"), &ipam)?;
    spares_pods(here, &two)?;
    wait_until("all addresses are free", PATIENCE, || {
        Ok(host1.ipam()?.active == 0)
    })
    .map(drop)
}

/// Behind Multus, CRI-O's GC lists no pod for this network
fn spares_pods(runtime: Runtime<'_>, pod: &Container) -> Result<()> {
    let runtime = Runtime {
        arguments: "K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod;K8S_POD_UID=1",
        ..runtime
    };
    let plugins = [("pod0", "weave-cni"), ("pod1", "weave-ipam")];
    let config = |plugin| json!({"type": plugin, "isGateway": false, "cni.dev/valid-attachments": null});
    for (name, plugin) in plugins {
        runtime.ok("ADD", (pod, name), &config(plugin))?;
        let in_use = runtime.host.ipam()?.active;
        runtime.ok("GC", (pod, ""), &config(plugin))?;
        ensure!(
            runtime.host.ipam()?.active >= in_use,
            "GC of {plugin} has released the address of a pod"
        );
    }
    ensure!(
        pod.namespace().devices()?.contains("pod0"),
        "GC has taken the interface of a pod"
    );
    plugins
        .into_iter()
        .try_for_each(|(name, plugin)| runtime.ok("DEL", (pod, name), &config(plugin)).map(drop))
}

/// A second interface gets its address from `host-local`, which has it back after a failure and after DEL
fn delegated(runtime: Runtime<'_>, container: &Container) -> Result<()> {
    let state = runtime.host.files().join("host-local");
    let config = |routes: Value| {
        let ipam = json!({"type": "host-local", "subnet": "10.7.0.0/24", "dataDir": state, "routes": routes});
        json!({"cniVersion": "1.0.0", "ipam": ipam})
    };
    let is_allocated = |address: &str| state.join("weave").join(address).exists();
    let unreachable = config(json!([{"dst": "198.51.100.0/24", "gw": "203.0.113.1"}]));
    runtime.fails("ADD", (container, "net1"), &unreachable, (100, "198.51.100.0/24"))?;
    ensure!(
        !is_allocated("10.7.0.2"),
        "a failed ADD keeps the address of host-local"
    );
    let config = config(json!([{"dst": "198.51.100.0/24"}]));
    let address = address_of(&runtime.ok("ADD", (container, "net1"), &config)?)?;
    let routes = container.namespace().ip(&["route"])?;
    ensure!(
        is_allocated(&address) && routes.contains("198.51.100.0/24 via 10.7.0.1 dev net1"),
        "{routes}"
    );
    runtime.ok("DEL", (container, "net1"), &config)?;
    ensure!(!is_allocated(&address), "DEL keeps the address of host-local");
    Ok(())
}

fn refused(runtime: Runtime<'_>, container: &Container) -> Result<()> {
    let state = || anyhow::Ok((host_ends(runtime.host)?, runtime.host.ipam()?.active));
    let before = state()?;
    let far = json!({"routes": [{"dst": "198.51.100.0/24", "gw": "203.0.113.1"}]});
    for (command, name, fields, error) in [
        ("ADD", "net1", json!({"cniVersion": "2.0.0"}), (1, "1.1.0")),
        ("GC", "net1", json!({"cniVersion": "1.0.0"}), (1, "1.1.0")),
        ("ADD", "a/b", json!({}), (4, "CNI_IFNAME")),
        ("MOVE", "net1", json!({}), (4, "CNI_COMMAND")),
        (
            "ADD",
            "net1",
            json!({"ipam": {"type": "dhcp6"}}),
            (7, "\"dhcp6\" is not in"),
        ),
        (
            "ADD",
            "net1",
            json!({"isGateway": false, "ipam": {"subnet": "10.99.0.0/24"}}),
            (7, "10.99.0.0/24"),
        ),
        (
            "ADD",
            "lo",
            json!({"isGateway": false}),
            (100, "another interface lo"),
        ),
        (
            "ADD",
            "net1",
            json!({"isGateway": false, "ipam": far}),
            (100, "198.51.100.0/24"),
        ),
        ("CHECK", "net1", json!({}), (3, "no interface net1")),
    ] {
        runtime.fails(command, (container, name), &fields, error)?;
    }
    let after = state()?;
    ensure!(
        after == before,
        "failed calls have changed {before:?} to {after:?}"
    );
    Ok(())
}

/// Runs the plugin `bandwidth` after ours; returns the limits that it has set
fn shape(runtime: Runtime<'_>, container: &Container, result: &Value, end: &str) -> Result<String> {
    let mut result = result.clone();
    result["cniVersion"] = "1.0.0".into();
    let rates = json!({"ingressRate": 8_000_000, "ingressBurst": 800_000, "egressRate": 16_000_000, "egressBurst": 800_000});
    let chained = json!({"cniVersion": "1.0.0", "type": "bandwidth", "runtimeConfig": {"bandwidth": rates}, "prevResult": result});
    runtime.ok("ADD", (container, "eth0"), &chained)?;
    let limits = limits_of(runtime.host, end)?;
    ensure!(
        limits.contains("rate 8Mbit") && limits.contains("Redirect"),
        "{limits}"
    );
    Ok(limits)
}

fn limits_of(host: &Host, end: &str) -> Result<String> {
    host.sh(&format!("(tc qdisc show dev {end}; tc filter show dev {end} ingress) | grep -o -e 'rate .*' -e 'Egress Redirect[^)]*' | uniq"))
}
