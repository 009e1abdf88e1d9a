//! `check`: tests this host and its connections, before and after it joins a network.
//!
//! [`facts`] reads the state of the host, of weaved and of other hosts. `host`, `network`, `containers`, `peers` and
//! `joining` judge what weaved cannot see, and do no I/O. [`problems`] adds the verdicts of weaved.

mod containers;
mod facts;
mod forward_chains;
mod host;
mod ipv6_forwarding;
mod joining;
mod member;
mod network;
mod peers;
mod port_test;
mod problems;
mod remote;
mod vpn;

use anyhow::Result;
use clap::Args;
use serde::Serialize;

use self::facts::Facts;
use crate::completion;
use crate::daemon::Daemon;
use crate::exit::{Degraded, wrong_usage};
use crate::print::{self, Format};
use crate::{targets, text};

#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// Also check the connections to these hosts, which need not be peers yet
    #[arg(value_name = "PEER", add = completion::targets())]
    pub(crate) peers: Vec<String>,
    /// Respond to `weavectl check` of other hosts until Ctrl-C, which tests all ports in both directions
    #[arg(long, conflicts_with_all = ["peers", "format", "json"])]
    pub(crate) listen: bool,
    /// Control port [default: that of the running weaved, or 6783]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..65535))]
    pub(crate) port: Option<u16>,
    /// Format of the output
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
    /// Short for `--format json`
    #[arg(long, conflicts_with = "format")]
    pub(crate) json: bool,
}

/// Result of one check
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Check {
    /// Identifier of the check
    pub(crate) id: &'static str,
    /// Affected peer or device; absent for this host
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
    pub(crate) outcome: Outcome,
    /// Finding, with the remedy unless all is well
    pub(crate) message: String,
    /// Code of the problem, if weaved reports it
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Ok,
    /// Works, but not as well as it could
    Warning,
    Failed,
    /// Not possible here, or not needed
    Skipped,
}

impl Check {
    fn new(id: &'static str, outcome: Outcome, message: impl Into<String>) -> Self {
        Self {
            id,
            subject: None,
            outcome,
            message: message.into(),
            code: None,
        }
    }

    fn ok(id: &'static str, message: impl Into<String>) -> Self {
        Self::new(id, Outcome::Ok, message)
    }

    fn warning(id: &'static str, message: impl Into<String>) -> Self {
        Self::new(id, Outcome::Warning, message)
    }

    fn failed(id: &'static str, message: impl Into<String>) -> Self {
        Self::new(id, Outcome::Failed, message)
    }

    fn skipped(id: &'static str, message: impl Into<String>) -> Self {
        Self::new(id, Outcome::Skipped, message)
    }

    fn of(self, subject: impl Into<String>) -> Self {
        Self {
            subject: Some(subject.into()),
            ..self
        }
    }
}

pub(crate) fn check(args: &CheckArgs, daemon: &Daemon) -> Result<()> {
    if args.listen {
        return port_test::listen(args.port.unwrap_or(options::DEFAULT_PORT));
    }
    let peers = targets::parse(&args.peers).map_err(wrong_usage)?;
    options::check_peers(&peers).map_err(wrong_usage)?;
    let facts = Facts::read(daemon, &peers, args.port);
    let checks = all(&facts);
    let format = if args.json { Format::Json } else { args.format };
    print::answer(&checks, format, |checks| text::Checks(checks))?;
    match checks.iter().any(|check| check.outcome == Outcome::Failed) {
        true => Err(Degraded("at least one check failed").into()),
        false => Ok(()),
    }
}

fn all(facts: &Facts) -> Vec<Check> {
    let mut checks = host::checks(facts);
    checks.extend(network::checks(facts));
    checks.extend(member::checks(facts));
    checks.extend(containers::checks(facts));
    checks.extend(facts.policy_gaps.iter().map(|gap| {
        let subject = format!("{} on {}", gap.container, gap.host.nickname);
        Check::warning("policy_gap", &gap.message).of(subject)
    }));
    checks.extend(peers::checks(facts));
    checks.extend(joining::checks(facts));
    problems::merge(&mut checks, facts);
    checks
}

#[cfg(test)]
mod tests;
