//! Redirection of a container's DNS queries to sockets of weaved in its own network namespace.
//!
//! A socket on port 53 would keep the container from running a name server of its own.

use std::io;
use std::net::Ipv4Addr;

use link::Netns;

use crate::nft;
use crate::subprocess::SubprocessError;

/// Sends the queries for `server` to these ports of 127.0.0.1, instead of those of an earlier call
pub async fn dns(netns: &Netns, server: Ipv4Addr, udp: u16, tcp: u16) -> Result<(), SubprocessError> {
    let chain = format!("ip weave-dns to-{}", server.to_bits());
    let rule = |protocol, port| {
        format!("add rule {chain} ip daddr {server} {protocol} dport 53 dnat to 127.0.0.1:{port}")
    };
    let script = [
        "add table ip weave-dns".to_owned(),
        format!("add chain {chain} {{ type nat hook output priority -100; }}"),
        format!("flush chain {chain}"),
        rule("udp", udp),
        rule("tcp", tcp),
    ];
    // A program starts in the namespace of the thread that starts it.
    let run = move || tokio::runtime::Handle::current().block_on(nft::run(&["-f", "-"], &script.join("\n")));
    let entered = netns.run(run).await;
    entered
        .map_err(|error| SubprocessError::Run(io::Error::other(error)))?
        .map(drop)
}
