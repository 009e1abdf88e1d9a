//! `ipam prime` and `rmpeer`.

use anyhow::Result;
use api::{BanRequest, RemovePeersRequest, routes};
use clap::Args;

use crate::completion;
use crate::containers::ADDRESS_TIMEOUT;
use crate::daemon::Daemon;
use crate::exit::clean;
use crate::print;

#[derive(Debug, Args)]
pub(crate) struct RmpeerArgs {
    /// Ban the peer: every host refuses its key, even with the right password
    #[arg(long)]
    pub(crate) ban: bool,
    /// Accept the key of a banned peer again
    #[arg(long, conflicts_with = "ban")]
    pub(crate) unban: bool,
    /// Names or nicknames, as shown by `status ipam` and `status peers`; with --unban also keys
    #[arg(value_name = "PEER", required = true, add = completion::peers())]
    pub(crate) peers: Vec<String>,
}

pub(crate) fn prime(daemon: &Daemon) -> Result<()> {
    daemon
        .with_timeout(ADDRESS_TIMEOUT)?
        .call_with_progress(&routes::PRIME, &())?;
    Ok(())
}

/// Removes peers one by one, so that completed removals are printed even if a later one fails
pub(crate) fn rmpeer(args: &RmpeerArgs, daemon: &Daemon) -> Result<()> {
    if args.ban || args.unban {
        return ban(args, &daemon.with_timeout(ADDRESS_TIMEOUT)?);
    }
    args.peers.iter().try_for_each(|peer| remove_peer(peer, daemon))
}

pub(crate) fn remove_peer(peer: &str, daemon: &Daemon) -> Result<()> {
    let request = RemovePeersRequest {
        peers: vec![peer.to_owned()],
    };
    let removed = daemon
        .with_timeout(ADDRESS_TIMEOUT)?
        .call_with(&routes::REMOVE_PEERS, &request)?;
    removed
        .iter()
        .try_for_each(|one| print_removal(&one.peer, one.addresses))
}

pub(crate) fn print_removal(peer: &str, addresses: u64) -> Result<()> {
    print::text(&format_args!("{addresses} IPs taken over from {}\n", clean(peer)))
}

/// Bans peers, or accepts them again; the addresses of a banned host are reassigned after it becomes unreachable
fn ban(args: &RmpeerArgs, daemon: &Daemon) -> Result<()> {
    for peer in &args.peers {
        let request = BanRequest {
            peer: peer.clone(),
            refused: args.ban,
        };
        let banned = daemon.call_with(&routes::BAN, &request)?;
        let verb = if args.ban { "refused" } else { "accepted" };
        print::text(&format_args!(
            "{verb}: {} with the key {}\n",
            banned.peer,
            clean(&banned.key)
        ))?;
    }
    Ok(())
}
