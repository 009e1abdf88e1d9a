//! A kernel without nftables, for a single weaved.

use anyhow::Result;

use super::preload::Preload;
use crate::topology::Host;
use crate::weave::Launch;

/// Returns launch options with which the weaved of this host finds no nftables in the kernel
pub fn without_nftables(host: &Host, launch: &Launch) -> Result<Launch> {
    let preload = Preload::compile(host, "no-nftables", include_str!("no_nftables.c"))?;
    Ok(preload.under(launch))
}
