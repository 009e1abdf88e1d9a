//! The state file of a host with every feature in use, compared with that of the latest release.

use std::path::Path;

use anyhow::Result;
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::Version;
use nix::sys::signal::Signal;
use redb::{Database, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use releases::{Facts, stored};

use super::features::Features;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "stored-values",
    "a host with every feature in use stores its values as the last release does, or in a new format",
    |lab| stored::check(&facts(lab, Version::This)?),
);

/// Values whose facts depend on the machine: on its file system, and on whether it has an id
const OF_THE_MACHINE: [&str; 2] = ["origin", "machine"];

/// A value that exists only while another host lags behind; a unit test of the daemon has its form
const TRANSIENT: &str = "unconfirmed";

/// Returns the facts about the state that a version stores
pub(crate) fn facts(lab: &mut Lab, version: Version) -> Result<Facts> {
    let features = Features::start(lab, version)?;
    features.work()?;
    let host = &features.near.host;
    // A request to stop would end the direct path.
    host.signal_weaved(Signal::SIGTERM)?;
    let file = host.state_dir().join("weaved.redb");
    let (facts, _waited) = wait_for("weaved has closed its state", PATIENCE, || {
        read(&file).map(Look::Done)
    })?;
    println!("{} facts", facts.len());
    Ok(&facts | &facts_of_whole_report())
}

/// A host stores whole reports only beside earlier releases; only their subject differs in form from a policy
fn facts_of_whole_report() -> Facts {
    let subject = policy::Subject::Host(model::Mac::from_bits(1).into());
    stored::facts(
        "policy",
        serde_json::json!({"subject": subject}).to_string().as_bytes(),
    )
}

/// Reads the tables as the releases do
fn read(file: &Path) -> Result<Facts> {
    let database = Database::open(file)?;
    let transaction = database.begin_read()?;
    let mut facts = Facts::new();
    for table in ["values", "attachments", "ipam"] {
        let definition = TableDefinition::<&str, &[u8]>::new(table);
        for entry in transaction.open_table(definition)?.iter()? {
            let (key, value) = entry?;
            let key = key.value();
            let value = value.value();
            facts.append(&mut match (table, key.split_once('/')) {
                ("values", None) if OF_THE_MACHINE.contains(&key) || key == TRANSIENT => continue,
                ("values", None) => stored::facts(key, value),
                // The element of a set is the end of its key.
                ("values", Some((set, element))) if value.is_empty() => {
                    stored::facts(set, element.as_bytes())
                }
                ("values", Some((map, _key))) => stored::facts(map, value),
                ("ipam", _) => stored::facts(&format!("ipam/{key}"), value),
                _records => stored::facts(table, value),
            });
        }
    }
    let addresses = TableDefinition::<u32, &[u8]>::new("addresses");
    for entry in transaction.open_table(addresses)?.iter()? {
        let (_address, holder) = entry?;
        facts.append(&mut stored::facts("addresses", holder.value()));
    }
    Ok(facts)
}
