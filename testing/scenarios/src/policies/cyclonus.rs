//! The cases of the cyclonus project (Apache-2.0), with the verdicts of its own simulation.
//!
//! They are not a part of this project: `WEAVE_CYCLONUS` names their file.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use api::{Attempt, ClusterObject, ClusterUpdate, Labels, NamedPort, PortProtocol, routes};
use lab::command::run_here;
use lab::judge::reach::{self, PORTS, Probe, Station};
use lab::requirement::{Kernel, Skip};
use lab::topology::Lab;
use lab::weave::{Launch, launch_mesh, usual_path};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use serde::Deserialize;
use serde_json::{Value, json};

use super::PATIENCE;
use crate::scenario::Scenario;
use crate::state::call;

pub(crate) const EVALUATOR: Scenario = Scenario::new(
    "policy-evaluator",
    "the evaluator agrees with each verdict of cyclonus, for ingress and for egress",
    evaluate,
)
.on(Kernel::Own);

pub(crate) const SAMPLE: Scenario = Scenario::new(
    "policy-sample",
    "real packets between pods on two hosts agree with a seeded sample of the cases of cyclonus",
    sample,
)
.on(Kernel::Any);

#[derive(Debug, Deserialize)]
struct Cases {
    cases: Vec<Case>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Case {
    pub(super) description: String,
    pub(super) steps: Vec<Step>,
}

/// A state of the cluster, and its verdicts
#[derive(Debug, Deserialize)]
pub(super) struct Step {
    pub(super) namespaces: BTreeMap<String, Labels>,
    /// Namespace, name, address and labels
    pub(super) pods: Vec<(String, String, Ipv4Addr, Labels)>,
    #[serde(deserialize_with = "or_empty")]
    pub(super) policies: Vec<Value>,
    probed: Vec<(PortProtocol, u16)>,
    /// Client, server, service, and `I` or `E` for each end that refuses
    #[serde(deserialize_with = "or_empty")]
    blocked: Vec<(String, String, PortProtocol, u16, String)>,
}

/// A connection between the pods at two positions of a step, and the ends that refuse it
type Verdict<'a> = ([usize; 2], (PortProtocol, u16), &'a str);

fn or_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

pub(super) fn read() -> Result<Vec<Case>> {
    let path = std::env::var("WEAVE_CYCLONUS")
        .map_err(|_unset| Skip("WEAVE_CYCLONUS names no file of cases".into()))?;
    let json = run_here(&["gzip", "--decompress", "--stdout", &path])?.ok()?;
    Ok(serde_json::from_str::<Cases>(&json)?.cases)
}

/// Returns the ports that each pod serves
pub(super) fn ports() -> Vec<NamedPort> {
    let named = |protocol: PortProtocol| {
        PORTS.map(|port| NamedPort {
            name: format!("serve-{port}-{}", protocol.id()),
            protocol,
            port,
        })
    };
    PortProtocol::ALL.into_iter().flat_map(named).collect()
}

impl Step {
    pub(super) fn name(&self, pod: usize) -> String {
        format!("{}/{}", self.pods[pod].0, self.pods[pod].1)
    }

    /// Returns all verdicts but those of a pod to itself, which always works
    pub(super) fn verdicts(&self) -> Vec<Verdict<'_>> {
        let blocked = self.blocked.iter();
        let blocked: BTreeMap<_, _> = blocked
            .map(|(a, b, protocol, port, by)| ((a, b, (*protocol, *port)), by))
            .collect();
        let names: Vec<String> = (0..self.pods.len()).map(|pod| self.name(pod)).collect();
        let pairs = (0..names.len()).flat_map(|from| (0..names.len()).map(move |to| [from, to]));
        let mut verdicts = Vec::new();
        for [from, to] in pairs.filter(|[from, to]| from != to) {
            let by = |service| {
                blocked
                    .get(&(&names[from], &names[to], service))
                    .map_or("", |by| by.as_str())
            };
            verdicts.extend(
                self.probed
                    .iter()
                    .map(|service| ([from, to], *service, by(*service))),
            );
        }
        verdicts
    }

    /// Returns the objects as weave-kube reports them
    fn objects(&self) -> BTreeMap<String, Option<ClusterObject>> {
        let namespaces = self.namespaces.iter().map(|(name, labels)| {
            (
                format!("namespace/{name}"),
                ClusterObject::Namespace {
                    labels: labels.clone(),
                },
            )
        });
        let pods = self.pods.iter().map(|(namespace, name, address, labels)| {
            let (uid, labels, ports, address) = (String::new(), labels.clone(), ports(), Some(*address));
            (
                format!("pod/{namespace}/{name}"),
                ClusterObject::Pod {
                    uid,
                    labels,
                    ports,
                    address,
                },
            )
        });
        let policies = self.policies.iter().map(|policy| {
            let [namespace, name] =
                ["namespace", "name"].map(|it| policy["metadata"][it].as_str().unwrap_or_default());
            let (spec, fault) = (policy["spec"].clone(), None);
            (
                format!("policy/{namespace}/{name}"),
                ClusterObject::Policy { spec, fault },
            )
        });
        namespaces
            .chain(pods)
            .chain(policies)
            .map(|(key, object)| (key, Some(object)))
            .collect()
    }
}

fn evaluate(_lab: &mut Lab) -> Result<()> {
    let mut count = 0;
    for case in read()? {
        for step in &case.steps {
            let mut cluster = policy::Cluster::default();
            for (key, object) in step.objects() {
                cluster.set(&key, object);
            }
            let world = cluster.world(Arc::default(), []);
            for (ends, (protocol, port), by) in step.verdicts() {
                let ([from, to], protocol) = (ends.map(|pod| step.pods[pod].2), protocol as u8);
                let verdict = world.judge(Attempt {
                    from,
                    to,
                    protocol,
                    port,
                });
                let refuses = [&verdict.ingress, &verdict.egress].map(|end| !end.ruling.allows());
                ensure!(
                    refuses == ['I', 'E'].map(|end| by.contains(end)),
                    "{}: {verdict:?}, not {by:?}",
                    case.description
                );
                count += 1;
            }
        }
    }
    ensure!(count > 0, "the file has no verdicts");
    println!("{count} verdicts agree");
    Ok(())
}

fn sample(lab: &mut Lab) -> Result<()> {
    let mut cases = read()?;
    let pods = cases
        .first()
        .and_then(|case| case.steps.first())
        .context("no cases")?
        .pods
        .clone();
    let hosts = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag("--kubernetes").flag("--ipalloc-range=none");
    launch_mesh(&[&hosts[0], &hosts[1]], &launch, usual_path())?;
    let mut stations = Vec::new();
    for ((namespace, name, address, _labels), host) in pods.iter().zip(hosts.iter().cycle()) {
        let container = lab.container(&format!("{namespace}{name}"))?;
        let request = json!({
            "container": container.name(), "interface": "eth0", "netns": container.namespace().path(), "network": "n",
            "addresses": [format!("{address}/24")], "pod": format!("{namespace}/{name}"),
        });
        call(host, routes::ADD_INTERFACE.path, Some(&request))?;
        stations.push(Station::open(container.namespace(), *address)?);
    }
    cases.shuffle(&mut StdRng::seed_from_u64(1));
    for case in cases.iter().take(40) {
        for step in case.steps.iter().filter(|step| step.pods.len() == pods.len()) {
            let update = json!(ClusterUpdate {
                replaces: true,
                objects: step.objects(),
                ..ClusterUpdate::default()
            });
            hosts
                .iter()
                .try_for_each(|host| call(host, routes::UPDATE_CLUSTER.path, Some(&update)).map(drop))?;
            let probe = |([from, to], service, by): Verdict<'_>| Probe {
                from,
                to: stations[to].address,
                service,
                expected: by.is_empty(),
            };
            let probes: Vec<Probe> = step.verdicts().into_iter().map(probe).collect();
            reach::wait(&stations, &probes, PATIENCE).with_context(|| case.description.clone())?;
        }
    }
    Ok(())
}
