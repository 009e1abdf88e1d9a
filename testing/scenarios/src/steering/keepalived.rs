//! The manual's recipe for a floating address, with real keepalived.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result};
use lab::judge::ping::Ping;
use lab::wait::{PATIENCE, wait_until};

use super::Network;
use super::member::{Member, asks_for, reaches_only};

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 100);

pub(super) fn follows_the_manual(network: &Network) -> Result<()> {
    let page = pages::read("docs/broadcasts.md")?.text;
    let block = |start: &str| {
        let text = page
            .split("```")
            .find_map(|block| block.split_once('\n')?.1.strip_prefix(start));
        text.with_context(|| format!("the page has no block that begins with {start}"))
    };
    let host = &network.hosts[0];
    host.ctl(&Vec::from_iter(block("weavectl ")?.split_whitespace()))?;
    let configuration = host.files().join("keepalived.conf");
    std::fs::write(
        &configuration,
        format!("vrrp_instance{}", block("vrrp_instance")?),
    )?;
    let start = |member: &Member| {
        let file = |kind: &str| host.files().join(format!("{}-{kind}.pid", member.name));
        member.namespace().start(&[
            "keepalived",
            "--dont-fork",
            "--vrrp",
            &format!("--use-file={}", configuration.display()),
            &format!("--pid={}", file("main").display()),
            &format!("--vrrp_pid={}", file("vrrp").display()),
        ])
    };
    let serves = |member: &Member| {
        wait_until(&format!("{} serves {ADDRESS}", member.name), PATIENCE, || {
            let has_address = member.ip("address show")?.contains(&format!("{ADDRESS}/"));
            Ok(has_address
                && Ping::to(ADDRESS)
                    .count(1)
                    .run(network.client.namespace())?
                    .all_answered()
                    .is_ok())
        })
    };

    let _first = start(&network.idle)?;
    serves(&network.idle)?;
    let _second = start(&network.server)?;
    // Even a first request reaches everyone, so no other host has a part in it.
    let ask = || {
        network.client.namespace().ip(&["neighbor", "flush", "all"])?;
        Ping::to(ADDRESS)
            .count(1)
            .run(network.client.namespace())
            .map(drop)
    };
    let others = [&network.idle, &network.server];
    reaches_only("a request", &others, &["idle", "server"], ask, |frame| {
        asks_for(frame, ADDRESS.into())
    })?;
    network.idle.ip("link set down")?;
    serves(&network.server).map(drop)
}
