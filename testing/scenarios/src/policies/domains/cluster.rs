//! Policies by domain name on a real cluster with CoreDNS.

use anyhow::{Context as _, Result, ensure};
use lab::cluster::{Cluster, PATIENCE, Proxy, sleeper};
use lab::internet::Internet;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for};
use serde_json::json;

use super::programs::{LISTED, Programs, mounts};
use super::sites;
use crate::kubernetes::{LIMIT, add_password, install, wait_for_event};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-domains",
    "a pod reaches only the listed sites, and resolves the cluster's names; its download survives a new password",
    act,
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 1, Proxy::Nftables)?;
    let [first, node, outside] = [0, 1, 2].map(|position| &cluster.nodes[position]);
    let internet = Internet::start(outside)?;
    [first, node]
        .into_iter()
        .try_for_each(|node| internet.connect(node))?;
    install(&cluster)?;
    cluster.add_dns_with(&format!("forward . {}", internet.name_server()?))?;
    cluster.wait("kubectl --namespace kube-system get pod coredns | grep 1/1")?;

    let mut pod = sleeper("agent", node);
    let mounts = mounts(&lab.files())?;
    let volumes = mounts.iter().enumerate();
    let (volumes, places): (Vec<_>, Vec<_>) = volumes
        .map(|(number, (from, to))| {
            let name = format!("volume{number}");
            let volume = json!({"name": name, "hostPath": {"path": from}});
            (volume, json!({"name": name, "mountPath": to, "readOnly": true}))
        })
        .unzip();
    pod["spec"]["volumes"] = volumes.into();
    let container = &mut pod["spec"]["containers"][0];
    container["volumeMounts"] = places.into();
    container["securityContext"] = json!({"capabilities": {"drop": ["NET_RAW"]}});
    let alias = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "alias"},
        "spec": {"type": "ExternalName", "externalName": "www.allowed.test"}});
    cluster.apply_all(&[sites(LISTED), alias, pod])?;
    cluster.pod("agent")?;
    let shell = |script: &str| {
        let quoted = script.replace('\'', "'\\''");
        cluster.shell(&format!("kubectl exec agent -- /bin/sh -c '{quoted}'"))
    };
    let agent = Programs {
        name: "agent",
        shell: Box::new(shell),
    };
    agent.reach_only_listed(&internet)?;
    agent
        .output("/probes/fetch alias")
        .context("by a Service that is an alias")?;
    let found = agent.output("/usr/bin/dig +short +search kubernetes")?;
    ensure!(
        found.trim() == cluster.profile.service(1).to_string(),
        "the API server is {found:?}"
    );
    let why = cluster.ctl(first, "why default/agent www.allowed.test tcp/80")?;
    ensure!(why.contains("default/sites lists www.allowed.test:80"), "{why}");
    let listed = cluster.ctl(first, "policy list")?;
    ensure!(listed.contains(LISTED), "{listed}");

    agent.start_download()?;
    add_password(&cluster)?;
    agent.download_goes_on()?;
    wait_for("the nodes meet again", PATIENCE, || {
        agent
            .output("/usr/bin/dig +short +search kubernetes | /bin/grep '^[0-9.]*$'")
            .map(Look::Done)
    })?;
    agent.reach_only_listed(&internet).context("with a password")?;

    cluster.apply_all(&[sites("https://www.allowed.test/")])?;
    wait_for_event(&cluster, "PolicyNotUnderstood", "write www.allowed.test:443")?;
    wait_for("the policy allows nothing", PATIENCE, || {
        agent.download_has_stopped().map(Look::Done)
    })?;
    cluster.sh("kubectl delete networkpolicy sites")?;
    wait_for("the pod is open", PATIENCE, || {
        agent.output("/probes/fetch 198.18.0.9").map(Look::Done)
    })?;
    let found = agent.output("/usr/bin/dig +short at-198-18-0-9.other.test")?;
    ensure!(
        found.trim() == "198.18.0.9",
        "without the policy, it finds {found:?}"
    );
    Ok(())
}
