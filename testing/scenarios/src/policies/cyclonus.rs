//! The cases of the cyclonus project (Apache-2.0), with the verdicts of its own simulation.
//!
//! They are not a part of this project: `WEAVE_CYCLONUS` names their file.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use api::{Labels, NamedPort, PortProtocol};
use lab::command::run_here;
use lab::judge::reach::PORTS;
use serde::Deserialize;
use serde_json::Value;

use super::cases::reference::{Allowed, Reference};
use super::cases::{Case, Pod, Service, Step, pairs, services};

#[derive(Debug, Deserialize)]
struct File {
    cases: Vec<RecordedCase>,
}

#[derive(Debug, Deserialize)]
struct RecordedCase {
    description: String,
    steps: Vec<RecordedStep>,
}

/// A state of the cluster, and its verdicts
#[derive(Debug, Deserialize)]
struct RecordedStep {
    namespaces: BTreeMap<String, Labels>,
    /// Namespace, name, address and labels
    pods: Vec<(String, String, Ipv4Addr, Labels)>,
    policies: Option<Vec<Value>>,
    probed: Vec<Service>,
    blocked: Option<Vec<Blocked>>,
}

/// Client, server, service, and `I` or `E` for each end that refuses
type Blocked = (String, String, PortProtocol, u16, String);

/// Returns the cases, or none without their file; fails unless the reference agrees with each of their verdicts
pub(super) fn cases() -> Result<Vec<Case>> {
    let Ok(path) = std::env::var("WEAVE_CYCLONUS") else {
        println!("only generated cases: WEAVE_CYCLONUS names no file");
        return Ok(Vec::new());
    };
    let json = run_here(&["gzip", "--decompress", "--stdout", &path])?.ok()?;
    let mut cases = Vec::new();
    for RecordedCase { description, steps } in serde_json::from_str::<File>(&json)?.cases {
        let steps = steps.into_iter().map(RecordedStep::checked);
        let steps = steps
            .collect::<Result<_>>()
            .with_context(|| description.clone())?;
        cases.push(Case { description, steps });
    }
    ensure!(!cases.is_empty(), "{path} has no cases");
    println!("the reference agrees with {} cases of cyclonus", cases.len());
    Ok(cases)
}

impl RecordedStep {
    fn checked(self) -> Result<Step> {
        let pod = |(namespace, name, address, labels)| Pod {
            namespace,
            name,
            address,
            labels,
            ports: ports(),
        };
        let step = Step {
            namespaces: self.namespaces,
            pods: self.pods.into_iter().map(pod).collect(),
            policies: self.policies.unwrap_or_default(),
        };
        let mut refusing_ends = BTreeMap::new();
        for (client, server, protocol, port, ends) in self.blocked.unwrap_or_default() {
            refusing_ends.insert((client, server, (protocol, port)), ends);
        }
        let reference = Reference::of(&step)?;
        for (client, server) in pairs(step.pods.len()) {
            let client = &step.pods[client];
            let server = &step.pods[server];
            for &service in &self.probed {
                let connection = (client.full_name(), server.full_name(), service);
                let ends = refusing_ends.get(&connection).map_or("", String::as_str);
                let recorded = Allowed {
                    by_client: !ends.contains('E'),
                    by_server: !ends.contains('I'),
                };
                let allowed = reference.judge(client.address, server.address, service);
                ensure!(
                    allowed == recorded,
                    "{connection:?}: the reference says {allowed:?}, cyclonus {recorded:?}"
                );
            }
        }
        Ok(step)
    }
}

/// Returns the ports that each pod serves
fn ports() -> Vec<NamedPort> {
    let named = |(protocol, port): Service| NamedPort {
        name: format!("serve-{port}-{}", protocol.id()),
        protocol,
        port,
    };
    services(&PORTS).into_iter().map(named).collect()
}
