//! The nftables table for masquerading.

use std::io;

use model::IfName;

use netfilter::nft::{self, Family, TIMEOUT};
use netfilter::subprocess::SubprocessError;

/// Runs a script as one transaction
pub(super) async fn apply(script: &str) -> Result<(), NftError> {
    Ok(nft::apply(script).await?)
}

/// Returns the listing of a table without counters and handles; none if it does not exist
pub(super) async fn table(name: &IfName) -> Result<Option<String>, NftError> {
    Ok(nft::table(Family::Ip, name).await?)
}

/// Returns true if the table exists; without `nft` or nf_tables, it does not
pub(super) async fn exists(name: &IfName) -> bool {
    matches!(table(name).await, Ok(Some(_)))
}

/// Failure to read or write the rules
#[derive(Debug, thiserror::Error)]
pub(crate) enum NftError {
    /// `nft` is not installed
    #[error("masquerading needs the program nft: install nftables, or expose with --without-masquerade")]
    Absent,
    /// `nft` could not run
    #[error("cannot run nft")]
    Run(#[source] io::Error),
    /// `nft` did not end in time
    #[error("nft has not ended within {} s", TIMEOUT.as_secs())]
    Slow,
    /// `nft` or the kernel refused the request
    #[error(
        "nft refused the rules ({0}); does this kernel have nf_tables with NAT? --without-masquerade needs none"
    )]
    Refused(String),
}

impl From<SubprocessError> for NftError {
    fn from(error: SubprocessError) -> Self {
        match error {
            SubprocessError::Run(error) if error.kind() == io::ErrorKind::NotFound => Self::Absent,
            SubprocessError::Run(error) => Self::Run(error),
            SubprocessError::Slow(_patience) => Self::Slow,
            SubprocessError::Refused(text) => Self::Refused(text),
        }
    }
}
