//! `perf`: the speed to another host, beside that of the underlay.

use std::time::Duration;

use anyhow::Result;
use api::{PerfRequest, routes};
use clap::Args;

use crate::completion;
use crate::daemon::Daemon;
use crate::print::{self, Format};
use crate::text;

/// Time limit, for the longest streams on a busy host
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Args)]
pub(crate) struct PerfArgs {
    /// Other host: its name or nickname
    #[arg(value_name = "PEER", add = completion::peers())]
    pub(crate) peer: String,
    /// Duration of each of the four streams, in seconds; at most 10
    #[arg(long, short, value_name = "SECONDS", default_value_t = 2)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=i64::from(PerfRequest::MAX_SECONDS)))]
    pub(crate) time: u8,
    /// Format of the output
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
}

pub(crate) fn perf(args: &PerfArgs, daemon: &Daemon) -> Result<()> {
    let request = PerfRequest {
        peer: args.peer.clone(),
        seconds: args.time,
    };
    let perf = daemon.with_timeout(TIMEOUT)?.call_with(&routes::PERF, &request)?;
    print::answer(&perf, args.format, text::Perf)
}
