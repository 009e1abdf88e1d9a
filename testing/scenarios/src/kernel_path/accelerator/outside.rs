//! Traffic with a machine on the hosts' LAN: to published ports, by a NodePort, and with masquerading.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::chatter::Protocol::{Tcp, Udp};
use lab::judge::pool::{Pool, Shape};
use lab::judge::{nft, stream};
use lab::namespace::Namespace;
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, promised_or, wait_for};

use super::pools::{WARM_ROUNDS, end_within};
use super::stage::{AFTER_AN_EVENT, GATEWAY, Part, Stage, WHEN_BUSY};
use super::ways::{counts_each, forwarded, pass};

/// Addresses that the near host translates to its own container, and to the far one
const PUBLISHED: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
const NODE_PORT: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);

const STREAM_BYTES: u64 = 16 << 20;

/// The ways between the machine and a container
struct Way<'a> {
    name: &'static str,
    client: &'a Namespace,
    server: &'a Namespace,
    address: Ipv4Addr,
}

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let [near, far, machine] = &stage.sites;
    let host = &near.host;
    let outside = machine.host.address()?;
    let rules = format!(
        "table ip gate {{ chain arriving {{ type nat hook prerouting priority -100; \
         ip daddr {PUBLISHED} dnat to {}; ip daddr {NODE_PORT} dnat to {}; }}; \
         chain leaving {{ type nat hook postrouting priority 100; \
         ip saddr {outside} ip daddr {} masquerade; }}; }}",
        near.address, far.address, far.address
    );
    nft::apply(host.namespace(), &rules)?;
    host.ctl(&["expose", &format!("{GATEWAY}/24"), "--expose-to=published"])?;
    stage.script(
        &machine.host,
        "ip route add 198.51.100.0/24 via $NEAR; iptables -I INPUT -j ACCEPT",
    )?;
    let client = near.container.namespace();
    client.ip(&["route", "replace", "default", "via", &GATEWAY.to_string()])?;
    let way = |name, client, server, address: Ipv4Addr| Way {
        name,
        client,
        server,
        address,
    };
    let ways = [
        way("published port", machine.host.namespace(), client, PUBLISHED),
        way(
            "NodePort",
            machine.host.namespace(),
            far.container.namespace(),
            NODE_PORT,
        ),
        way("masquerading", client, machine.host.namespace(), outside),
    ];
    for way in &ways {
        stage.firewall_judges(way).context(way.name)?;
    }
    let [published, _, masquerading] = &ways;
    stage.obstacles_hold(published)?;
    stage.new_router_counts(masquerading, outside)
}

impl Stage {
    /// Starts a slow pool of each protocol, and waits until they skip the near host's filter and tunnel
    fn leased_pools(&self, way: &Way<'_>) -> Result<Vec<Pool>> {
        let start = |protocol| {
            let destination = (way.address, self.new_port()).into();
            Pool::start(way.client, way.server, destination, Shape::slow(protocol))
        };
        let pools = vec![start(Tcp)?, start(Udp)?];
        let host = &self.sites[0].host;
        wait_for("the pools skip the filter", PATIENCE, || {
            let passed = || anyhow::Ok(forwarded(host)? + Part::Tunnel.packets(host)?);
            let before = passed()?;
            let requests = pass(&pools, 8)?;
            let seen = passed()? - before;
            ensure!(
                4 * seen < requests,
                "it saw {seen} packets for {requests} requests; {}",
                self.check()?
            );
            Ok(Look::Done(()))
        })?;
        Ok(pools)
    }

    fn firewall_judges(&self, way: &Way<'_>) -> Result<()> {
        let host = &self.sites[0].host;
        let pools = self.leased_pools(way)?;
        stream::tcp(way.client, way.server, way.address, (1, STREAM_BYTES), PATIENCE)?;
        host.sh("nft add rule inet judge step ct direction original drop")?;
        end_within(pools, promised_or(AFTER_AN_EVENT, WHEN_BUSY))?;

        // Packets that the firewall has never accepted get no lease, however many they are.
        let destination = (way.address, self.new_port()).into();
        let unwanted = Pool::start(way.client, way.server, destination, Shape::slow(Udp))?;
        std::thread::sleep(Duration::from_secs(2));
        let tally = unwanted.tally();
        ensure!(tally.sent > 0 && tally.arrived == 0, "{tally:?}");
        host.sh("nft flush chain inet judge step").map(drop)
    }

    /// Each obstacle has the filter see all packets from outside
    fn obstacles_hold(&self, way: &Way<'_>) -> Result<()> {
        let host = &self.sites[0].host;
        for (add, remove) in [
            (
                "nft add rule inet judge step iifname eth0 limit rate over 100000/second drop",
                "nft flush chain inet judge step",
            ),
            (
                "ip xfrm policy add src 192.0.2.0/24 dst 10.32.0.0/24 dir fwd tmpl proto esp",
                "ip xfrm policy delete src 192.0.2.0/24 dst 10.32.0.0/24 dir fwd",
            ),
        ] {
            let pools = self.leased_pools(way)?;
            host.sh(add)?;
            self.wait_reason("outside")?;
            counts_each(&pools, 2, || forwarded(host)).context(add)?;
            drop(pools);
            self.wait_skipped(&self.service_pools()?).context(add)?;
            host.sh(remove)?;
        }
        Ok(())
    }

    /// A lease has the MAC address of the next machine
    fn new_router_counts(&self, way: &Way<'_>, address: Ipv4Addr) -> Result<()> {
        let pools = self.leased_pools(way)?;
        pass(&pools, WARM_ROUNDS)?;
        let change = format!("ip neighbor replace {address} dev eth0 lladdr 02:00:00:00:00:99 nud permanent");
        self.sites[0].host.sh(&change)?;
        end_within(pools, promised_or(AFTER_AN_EVENT, WHEN_BUSY)).context("another MAC address")
    }
}
