//! The evaluator and real packets agree with the reference, in generated cases and in those of cyclonus.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use api::{Attempt, ClusterUpdate, routes};
use lab::judge::reach::{self, Station};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::PATIENCE;
use lab::weave::{Launch, launch_mesh, usual_path};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use serde_json::json;

use super::cases::reference::{Allowed, Reference};
use super::cases::{Case, Pod, Step, generator, pairs, services};
use super::cyclonus;
use crate::scenario::{LIMIT, Scenario};
use crate::state::call;

pub(crate) const EVALUATOR: Scenario = Scenario::new(
    "policy-evaluator",
    "the evaluator agrees with the reference in hundreds of cases, for ingress and for egress",
    evaluate,
)
.on(Kernel::Own);

pub(crate) const GENERATED: Scenario = Scenario::new(
    "policy-generated",
    "real packets between pods on two hosts agree with the reference in a few generated cases",
    few_generated,
)
.on(Kernel::OpenVswitch);

pub(crate) const SAMPLE: Scenario = Scenario::new(
    "policy-sample",
    "the same in many generated cases, and in a seeded sample of those of cyclonus",
    sample,
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

/// Numbers of cases
const EVALUATED_CASES: u64 = 300;
const FEW_CASES: u64 = 10;
const SAMPLED_CASES: u64 = 40;

/// Ports of the pods, and their neighbors, which show the ends of ranges
const EVALUATED_PORTS: [u16; 4] = [79, 80, 81, 82];

/// Addresses of no pod: among those of the generated cases, and far from them
const OUTSIDERS: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 44, 0, 10), Ipv4Addr::new(198, 51, 100, 7)];

fn evaluate(_lab: &mut Lab) -> Result<()> {
    let mut cases = generator::cases(&generator::empty_cluster(), EVALUATED_CASES);
    cases.extend(cyclonus::cases()?);
    // One for all steps, so that what an earlier one leaves behind shows.
    let mut cluster = policy::Cluster::default();
    let mut earlier_keys: Vec<String> = Vec::new();
    let mut counts = BTreeMap::new();
    for case in &cases {
        for step in &case.steps {
            let objects = step.objects();
            for key in earlier_keys.iter().filter(|key| !objects.contains_key(*key)) {
                cluster.set(key, None);
            }
            earlier_keys = objects.keys().cloned().collect();
            for (key, object) in objects {
                cluster.set(&key, object);
            }
            compare(&cluster, step, &mut counts).with_context(|| describe(case, step))?;
        }
    }
    let total: usize = counts.values().sum();
    println!("{total} verdicts of {} cases agree: {counts:?}", cases.len());
    ensure!(
        counts.len() == 4 && counts.values().all(|count| *count > total / 200),
        "the cases have too few verdicts of one kind"
    );
    Ok(())
}

/// Compares all verdicts of a step, and counts them by their kind
fn compare(cluster: &policy::Cluster, step: &Step, counts: &mut BTreeMap<Allowed, usize>) -> Result<()> {
    let world = cluster.world(Arc::default(), []);
    let reference = Reference::of(step)?;
    let addresses: Vec<Ipv4Addr> = step.pods.iter().map(|pod| pod.address).chain(OUTSIDERS).collect();
    let services = services(&EVALUATED_PORTS);
    for (client, server) in pairs(addresses.len()) {
        for &(protocol, port) in &services {
            let attempt = Attempt {
                from: addresses[client],
                to: addresses[server],
                protocol: protocol as u8,
                port,
            };
            let expected = reference.judge(attempt.from, attempt.to, (protocol, port));
            let verdict = world.judge(attempt);
            let allowed = Allowed {
                by_client: verdict.egress.ruling.allows(),
                by_server: verdict.ingress.ruling.allows(),
            };
            ensure!(allowed == expected, "{attempt:?}: {verdict:?}, not {expected:?}");
            *counts.entry(expected).or_default() += 1;
        }
    }
    Ok(())
}

fn few_generated(lab: &mut Lab) -> Result<()> {
    let hosts = launch(lab)?;
    send_packets(
        lab,
        &hosts,
        &generator::cases(&generator::empty_cluster(), FEW_CASES),
    )
}

fn sample(lab: &mut Lab) -> Result<()> {
    let hosts = launch(lab)?;
    send_packets(
        lab,
        &hosts,
        &generator::cases(&generator::empty_cluster(), SAMPLED_CASES),
    )?;
    let mut recorded = cyclonus::cases()?;
    if recorded.is_empty() {
        return Ok(());
    }
    recorded.shuffle(&mut StdRng::seed_from_u64(1));
    recorded.truncate(usize::try_from(SAMPLED_CASES)?);
    send_packets(lab, &hosts, &recorded)
}

fn launch(lab: &mut Lab) -> Result<[Host; 2]> {
    let hosts = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag("--kubernetes").flag("--ipalloc-range=none");
    launch_mesh(&hosts.each_ref(), &launch, usual_path())?;
    Ok(hosts)
}

/// Attempts each connection of each step; the pods are on the hosts in turn, and stay
fn send_packets(lab: &mut Lab, hosts: &[Host; 2], cases: &[Case]) -> Result<()> {
    let mut stations = Vec::new();
    let mut positions = BTreeMap::new();
    let mut passed = 0;
    let mut refused = 0;
    for case in cases {
        for step in &case.steps {
            let update = json!(ClusterUpdate {
                replaces: true,
                objects: step.objects(),
                ..ClusterUpdate::default()
            });
            for host in hosts {
                call(host, routes::UPDATE_CLUSTER.path, Some(&update))?;
            }
            for pod in &step.pods {
                if let Entry::Vacant(entry) = positions.entry(pod.full_name()) {
                    entry.insert(stations.len());
                    stations.push(start(lab, &hosts[stations.len() % 2], pod)?);
                }
            }
            let probes = step.probes(|pod| (positions[&pod.full_name()], vec![pod.address]))?;
            reach::wait(&stations, &probes, PATIENCE).with_context(|| describe(case, step))?;
            passed += probes.iter().filter(|probe| probe.expected).count();
            refused += probes.iter().filter(|probe| !probe.expected).count();
        }
    }
    println!(
        "{} cases agree: {passed} connections passed, {refused} did not",
        cases.len()
    );
    ensure!(
        passed.min(refused) > (passed + refused) / 20,
        "the cases have too few verdicts of one kind"
    );
    Ok(())
}

fn start(lab: &mut Lab, host: &Host, pod: &Pod) -> Result<Station> {
    let container = lab.container(&format!("{}{}", pod.namespace, pod.name))?;
    let request = json!({
        "container": container.name(), "interface": "eth0", "netns": container.namespace().path(), "network": "n",
        "addresses": [format!("{}/24", pod.address)], "pod": pod.full_name(),
    });
    call(host, routes::ADD_INTERFACE.path, Some(&request))?;
    Station::open(container.namespace(), pod.address)
}

pub(super) fn describe(case: &Case, step: &Step) -> String {
    format!("{}, with\n{}\n", case.description, step.describe())
}
