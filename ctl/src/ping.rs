//! `ping`: round trip and loss on each path to another host.

use std::time::Duration;

use anyhow::{Result, ensure};
use api::{PingRequest, routes};
use clap::Args;

use crate::completion;
use crate::daemon::Daemon;
use crate::print::{self, Format};
use crate::text;

/// Time limit, for the largest count on a busy host
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct PingArgs {
    /// Host with a direct connection: its name or nickname
    #[arg(value_name = "PEER", add = completion::peers())]
    pub(crate) peer: String,
    /// Number of pings on each path, ten per second; at most 100
    #[arg(long, short, default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(PingRequest::MAX_COUNT)))]
    pub(crate) count: u16,
    /// Format of the output
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
}

pub(crate) fn ping(args: &PingArgs, daemon: &Daemon) -> Result<()> {
    let request = PingRequest {
        peer: args.peer.clone(),
        count: args.count,
    };
    let ping = daemon.with_timeout(TIMEOUT)?.call_with(&routes::PING, &request)?;
    print::answer(&ping, args.format, text::Ping)?;
    ensure!(
        ping.paths.iter().any(|path| !path.rtts_us.is_empty()),
        "{} replies on no path; weavectl check looks for the cause",
        ping.peer.nickname
    );
    Ok(())
}
