//! The calls of Nomad, and those of a Kubernetes whose runtime tells no uid.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use api::{catalog, routes};
use ipnetwork::Ipv4Network;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{Runtime, address_of, wait_ping};
use crate::docker::wait_name;
use crate::faults::reports::{has_code, recovers};
use crate::policies::{apply, only, policy};
use crate::scenario::Scenario;

pub(crate) const NOMAD: Scenario = Scenario::new(
    "cni-nomad",
    "a group of Nomad has a name, and labels by which policies select it from its start",
    nomad,
)
.on(Kernel::OwnFirst);

pub(crate) const PODS: Scenario = Scenario::new(
    "cni-pods",
    "policies hold for pods without a uid; failed starts show, STATUS does not hang, and a pod awaits its address",
    pods,
).on(Kernel::OwnFirst);

/// A container with an interface
struct Started {
    container: Container,
    address: Ipv4Addr,
}

fn nomad(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    host.launch(&Launch::plain())?;
    let group = |name| json!({"matchLabels": {"nomad/job": "shop", "nomad/group": name}});
    let spec = json!({"podSelector": group("db"), "ingress": [{"from": [{"podSelector": group("cart")}]}]});
    apply(&host, &[policy("db", spec)])?;
    let arguments = "NOMAD_NAMESPACE=default;NOMAD_JOB_ID=shop;NOMAD_GROUP_NAME";
    let other = Started::new(lab, &host, arguments, "other")?;
    let cart = Started::new(lab, &host, arguments, "cart")?;
    other.wait_reach(&cart)?;
    let db = Started::new(lab, &host, arguments, "db")?;
    // Only this attempt is early enough to find a late policy, and only the next one is known to have a working path.
    ensure!(!other.reaches(&db)?, "the policy misses the start of the group");
    cart.wait_reach(&db)?;
    ensure!(!other.reaches(&db)?, "the policy misses the group");

    host.restart_with(&[])?;
    wait_name(&host, "db.shop", &[db.address], PATIENCE)?;
    cart.wait_reach(&db)?;
    Runtime::new(&host)?.ok("DEL", (&db.container, "eth0"), &json!({}))?;
    wait_name(&host, "db.shop", &[], PATIENCE).map(drop)
}

fn pods(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    host.launch(&Launch::plain())?;
    let pod = |app| json!({"pod": {"uid": "1", "labels": {"app": app}}});
    let objects = json!({
        "policy/shop/db": {"policy": {"spec": only("web", "db")["spec"]}},
        "pod/shop/web": pod("web"),
        "pod/shop/db": pod("db"),
        "pod/shop/old": pod("db"),
    });
    send(&host, &routes::UPDATE_CLUSTER, &json!({"objects": objects}))?;
    let arguments = "K8S_POD_NAMESPACE=shop;K8S_POD_NAME";
    let web = Started::new(lab, &host, arguments, "web")?;
    let db = Started::new(lab, &host, arguments, "db")?;
    web.wait_reach(&db)?;
    // This gives the record that release 0.4.0 has made of a pod without a uid.
    let old = Started::new(lab, &host, "K8S_POD_NAME", "old")?;
    ensure!(!old.reaches(&db)?, "the policy misses the start of the pod");
    db.wait_reach(&old)?;
    ensure!(!old.reaches(&db)?, "the policy misses the pod");
    let listed =
        json!({"agent": api::Agent::WeaveKube, "containers": [{"name": "shop/old", "address": old.address}]});
    send(&host, &routes::COMPARE_CONTAINERS, &listed)?;
    wait_until("the policy covers the old pod", PATIENCE, || {
        Ok(web.reaches(&old)? && !db.reaches(&old)?)
    })?;

    send(
        &host,
        &routes::UPDATE_CLUSTER,
        &json!({"objects": {"pod/shop/web": null}}),
    )?;
    web.wait_reach(&db)?;
    db.wait_reach(&web)?;

    send(&host, &routes::UPDATE_CLUSTER, &json!({"replaces": true}))?;
    failures_show(&host, &lab.container("late")?)?;
    addresses_outlast_a_restart(&host, [&lab.container("kept")?, &lab.container("job")?])
}

/// weave-kube tells nothing after the restart, as on a node that does not reach the API server yet
fn addresses_outlast_a_restart(host: &Host, [kept, job]: [&Container; 2]) -> Result<()> {
    let avoided: Ipv4Network = "10.32.0.0/24".parse()?;
    send(
        host,
        &routes::SET_CLUSTER_ADDRESSES,
        &json!({"avoided_ranges": [avoided]}),
    )?;
    let described = json!([{"pod": "shop/db-0", "uid": "1-1", "owner": "StatefulSet/db"}]);
    send(host, &routes::DESCRIBE_PODS, &described)?;
    let runtime = Runtime {
        arguments: "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=db-0;K8S_POD_UID=1-1",
        ..Runtime::new(host)?
    };
    let first = address_of(&runtime.ok("ADD", (kept, "eth0"), &json!({}))?)?;
    runtime.ok("DEL", (kept, "eth0"), &json!({}))?;

    host.restart_with(&[])?;
    runtime.fails(
        "ADD",
        (kept, "eth0"),
        &json!({}),
        (11, "is reserved as shop/db-0"),
    )?;
    let of_job = Runtime {
        arguments: "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=job;K8S_POD_UID=2-2",
        ..Runtime::new(host)?
    };
    let automatic = address_of(&of_job.ok("ADD", (job, "eth0"), &json!({}))?)?;
    ensure!(!avoided.contains(automatic.parse()?), "a pod has got {automatic}");
    send(host, &routes::DESCRIBE_PODS, &described)?;
    let second = address_of(&runtime.ok("ADD", (kept, "eth0"), &json!({}))?)?;
    ensure!(first == second, "the pod had {first}, and has {second}");
    recovers(host)
}

fn failures_show(host: &Host, container: &Container) -> Result<()> {
    let runtime = Runtime {
        arguments: "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=late",
        ..Runtime::new(host)?
    };
    let interface = (container, "eth0");
    runtime.fails(
        "ADD",
        interface,
        &json!({"ipam": {"subnet": "192.0.2.0/24"}}),
        (7, "192.0.2.0/24"),
    )?;
    has_code(host, catalog::START_FAILED, "shop/late: has not started")?;
    runtime.ok("ADD", interface, &json!({}))?;
    recovers(host)?;

    host.signal_weaved(Signal::SIGSTOP)?;
    let status = runtime.fails("STATUS", interface, &json!({}), (50, "within 3s"));
    host.signal_weaved(Signal::SIGCONT).and(status)
}

/// Sends a request in place of weave-kube
fn send<Request, Reply>(host: &Host, route: &api::Route<Request, Reply>, body: &Value) -> Result<()> {
    let socket = host.socket();
    let curl = format!("curl -fsS --noproxy '*' --unix-socket '{}'", socket.display());
    host.sh(&format!(
        "{curl} -X {} -d '{body}' http://weaved{}",
        route.method, route.path
    ))
    .map(drop)
}

impl Started {
    /// Adds a container; its name is the value of the last key in `arguments`
    fn new(lab: &mut Lab, host: &Host, arguments: &str, name: &str) -> Result<Self> {
        let container = lab.container(name)?;
        let runtime = Runtime {
            arguments: &format!("{arguments}={name}"),
            ..Runtime::new(host)?
        };
        let address = address_of(&runtime.ok("ADD", (&container, "eth0"), &json!({}))?)?.parse()?;
        Ok(Self { container, address })
    }

    fn reaches(&self, other: &Self) -> Result<bool> {
        let ping = ["ping", "-c1", "-W1", &other.address.to_string()];
        Ok(self.container.namespace().run(&ping)?.status.success())
    }

    fn wait_reach(&self, other: &Self) -> Result<()> {
        wait_ping(self.container.namespace(), &other.address.to_string())
    }
}
