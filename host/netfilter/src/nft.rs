//! The program `nft`, which lists the rules of other programs. It can crash on the sets of a later version.

use std::time::Duration;

use crate::subprocess::{self, SubprocessError};

/// Time limit for one listing, which takes milliseconds on most hosts
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs `nft`, and returns its output
pub(crate) async fn run(args: &[&str]) -> Result<String, SubprocessError> {
    subprocess::run("nft", args, "", TIMEOUT).await
}
