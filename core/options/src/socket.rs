//! The socket of weaved.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

/// Socket of the control API
#[derive(Debug, Clone, PartialEq, Eq, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct SocketOption {
    /// Socket of weaved's control API
    #[arg(long, global = true, value_name = "PATH", default_value = api::DEFAULT_SOCKET, env = "WEAVE_SOCKET")]
    pub socket: PathBuf,
}
