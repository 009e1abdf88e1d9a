//! The program `nft`, which reads and writes the rules of nf_tables.

use std::time::Duration;

use nftables::schema::NfCmd;
use serde_json::{Value, json};

use crate::subprocess::{self, SubprocessError};

/// Time limit for one run: a transaction takes milliseconds, unless another program holds the kernel's lock
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs commands as one transaction
pub(crate) async fn apply(commands: &[NfCmd<'_>]) -> Result<(), SubprocessError> {
    let commands: Vec<Value> = commands.iter().map(encode).collect();
    let input = json!({ "nftables": commands }).to_string();
    run(&["-j", "-f", "-"], &input).await.map(drop)
}

/// Runs `nft`, and returns its output
pub(crate) async fn run(args: &[&str], input: &str) -> Result<String, SubprocessError> {
    subprocess::run("nft", args, input, TIMEOUT).await
}

/// Returns a command as libnftables-json(5) defines it, which the crate `nftables` misses in two places
fn encode(command: &NfCmd<'_>) -> Value {
    let mut command = json!(command);
    // The crate has no type for verdicts, the values of all maps of weaved.
    if let Some(values) = command.pointer_mut("/add/map/map") {
        *values = json!("verdict");
    }
    // It writes `notrack` as a string.
    if let Some(Value::Array(statements)) = command.pointer_mut("/add/rule/expr") {
        for statement in statements.iter_mut().filter(|statement| **statement == "notrack") {
            *statement = json!({ "notrack": null });
        }
    }
    command
}
