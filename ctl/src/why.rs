//! `why`: whether a container reaches another one, and the cause if it does not.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use api::{Attempt, PortProtocol, TraceRequest, VerdictRequest, routes};
use api_client::ClientError;
use clap::Args;

use crate::completion;
use crate::daemon::Daemon;
use crate::exit::{CannotTell, Undelivered, is_not_found};
use crate::print::{self, Format};
use crate::text;

/// Time limit, for a way with hosts that do not answer
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct WhyArgs {
    /// Container that sends, on any host: its DNS name, pod, id or address
    #[arg(value_name = "FROM", add = completion::names())]
    pub(crate) from: String,
    /// Container that receives, on any host: its DNS name, pod, id or address
    #[arg(value_name = "TO", add = completion::names())]
    pub(crate) to: String,
    /// Port to connect to, for example tcp/80; for udp and sctp, only the network policies are asked
    #[arg(value_name = "PROTOCOL/PORT", value_parser = port)]
    pub(crate) port: Option<(PortProtocol, u16)>,
    /// Format of the output
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
}

fn port(text: &str) -> Result<(PortProtocol, u16), String> {
    let (protocol, port) = text.split_once('/').unwrap_or_default();
    let protocol = PortProtocol::ALL.into_iter().find(|it| it.id() == protocol);
    protocol
        .zip(port.parse().ok().filter(|port| *port != 0))
        .ok_or_else(|| "expected tcp/PORT, udp/PORT or sctp/PORT, for example tcp/80".to_owned())
}

pub(crate) fn why(args: &WhyArgs, daemon: &Daemon) -> Result<()> {
    let daemon = daemon.with_timeout(TIMEOUT)?;
    if args
        .port
        .is_some_and(|(protocol, _port)| protocol != PortProtocol::Tcp)
    {
        return verdict(args, &daemon);
    }
    let request = TraceRequest {
        from: args.from.clone(),
        to: args.to.clone(),
        tcp_port: args.port.map(|(_tcp, port)| port),
    };
    let has_address = [&args.from, &args.to]
        .iter()
        .any(|end| end.parse::<Ipv4Addr>().is_ok());
    let has_policies = || {
        daemon
            .call(&routes::STATUS)
            .is_ok_and(|it| it.policy.is_some_and(|it| it.policies > 0))
    };
    let trace = match daemon.call_with(&routes::TRACE, &request) {
        // No probe reaches an address outside the network, but policies apply to it.
        Err(error) if error.is_not_found() && has_address && has_policies() => return verdict(args, &daemon),
        traced => traced.map_err(cannot_tell)?,
    };
    print::answer(&trace, args.format, text::Trace)?;
    match trace.delivered {
        Some(true) => Ok(()),
        Some(false) => Err(Undelivered.into()),
        None => Err(CannotTell.into()),
    }
}

/// Prints only what the policies say
fn verdict(args: &WhyArgs, daemon: &Daemon) -> Result<()> {
    let (protocol, port) = args
        .port
        .map_or((Attempt::ICMP, 0), |(protocol, port)| (protocol as u8, port));
    let request = VerdictRequest {
        from: args.from.clone(),
        to: args.to.clone(),
        protocol,
        port,
    };
    let verdict = daemon
        .call_with(&routes::POLICY_VERDICT, &request)
        .map_err(cannot_tell)?;
    print::answer(&verdict, args.format, text::Verdict)?;
    match verdict.allowed {
        true => Ok(()),
        false => Err(Undelivered.into()),
    }
}

/// Keeps a failed request from having the exit status of a lost probe
fn cannot_tell(error: ClientError) -> anyhow::Error {
    let error = anyhow::Error::from(error);
    match is_not_found(&error) {
        true => error,
        false => error.context(CannotTell),
    }
}
