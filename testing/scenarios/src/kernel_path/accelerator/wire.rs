//! Steps that judge the packets themselves, on the switch between the hosts and in the containers.

use anyhow::{Result, ensure};
use lab::judge::chatter::{Chatter, Protocol};
use lab::judge::netstat::Netstat;
use lab::judge::nft;
use lab::namespace::Namespace;
use lab::wait::wait_until;
use lab::weave::{MEETING, VXLAN_PORT};

use super::stage::{Flows, PORT, Part, SERVICES, Stage};
use crate::faults::reports::sh;

/// Length of messages that fit the usual path, but not one of [`NARROW`] bytes
const LONG: usize = 1301;
const NARROW: u16 = 1330;

impl Stage {
    /// The sender's ECT appears on the wire, and a mark of congestion from there reaches the receiver
    pub(super) fn ecn(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        // Linux 7.3 ignores `ip6 ecn set`, so the rule writes the version and the class.
        let capable = "table inet marks { chain out { type filter hook output priority 0; \
            th dport 7000 ip ecn set ect1; th dport 7000 meta nfproto ipv6 @nh,0,16 set 0x6010; }; }";
        nft::apply(near.container.namespace(), capable)?;
        flows.pass()?;
        self.on_the_wire("ip ecn ect1 ip ecn set ce")?;
        flows.pass()?;
        let counter = "table inet marks { counter unmarked {}; chain in { type filter hook input priority 0; \
            th dport 7000 ip ecn != ce counter name unmarked; th dport 7000 ip6 ecn != ce counter name unmarked; }; }";
        nft::apply(far.container.namespace(), counter)?;
        flows.pass()?;
        let unmarked = nft::packets(far.container.namespace(), "inet marks", "unmarked")?;
        ensure!(unmarked == 0, "{unmarked} packets have lost a mark of ECN");
        nft::apply(&self.wire, "delete table bridge wire")?;
        nft::apply(near.container.namespace(), "delete table inet marks")
    }

    /// A busy flow of long datagrams learns a smaller MTU by ICMP, and goes on in fragments
    pub(super) fn smaller_mtu(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        let long = self.long_flow(Protocol::Udp, far.address.into())?;
        self.wait_way(std::slice::from_ref(&long), Part::Tunnel, self.is_on)?;
        near.host.change_mtu(&far.host, NARROW)?;
        far.host.change_mtu(&near.host, NARROW)?;
        wait_until("the client knows the smaller MTU", MEETING, || {
            let route = near
                .container
                .namespace()
                .ip(&["route", "get", &far.address.to_string()])?;
            Ok(route.contains(&format!("mtu {}", NARROW - 50)))
        })?;
        long.passes(200)?;
        flows.pass()
    }

    /// Without offloads, each checksum is complete on the wire, and each receiver verifies it
    ///
    /// The far weaved is killed halfway, so that the kernel's own VXLAN is the partner of the near accelerator.
    pub(super) fn checksums_and_kill(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        let long = [
            self.long_flow(Protocol::Udp, SERVICES[0].into())?,
            self.long_flow(Protocol::Tcp, SERVICES[0].into())?,
        ];
        let all_pass = || {
            long.iter()
                .chain(&flows.clients)
                .try_for_each(|client| client.passes(200))
        };
        self.on_the_wire("udp checksum 0 counter name counted")?;
        for site in [near, far] {
            sh(site.host.namespace(), "ethtool -K eth0 tx off rx off >/dev/null")?;
        }
        self.wait_way(&long, Part::Tunnel, self.is_on)?;
        all_pass()?;
        sh(
            far.container.namespace(),
            "ethtool -K ethwe tx off rx off >/dev/null",
        )?;
        self.wait_usual(flows)?;
        far.host.kill_weaved()?;
        all_pass()?;
        for site in [near, far] {
            for namespace in [site.host.namespace(), site.container.namespace()] {
                let wrong = wrong_checksums(namespace)?;
                ensure!(wrong == 0, "{} has {wrong} wrong checksums", namespace.name());
            }
        }
        let without = nft::packets(&self.wire, "bridge wire", "counted")?;
        ensure!(without == 0, "{without} packets have no outer checksum");

        // Every other reply to the near host, so that the others keep the verdict fresh
        let damaged = format!(
            "ip daddr {} numgen inc mod 2 0 counter name counted @th,48,16 set 0x1234",
            near.host.address()?
        );
        self.on_the_wire(&damaged)?;
        wait_until("the wire has damaged packets", MEETING, || {
            Ok(nft::packets(&self.wire, "bridge wire", "counted")? >= 100)
        })?;
        nft::apply(&self.wire, "flush chain bridge wire forward")?;
        let damaged = nft::packets(&self.wire, "bridge wire", "counted")?;
        // One packet in 65,536 has this checksum by right.
        wait_until("the near host has refused them all", MEETING, || {
            Ok(wrong_checksums(near.host.namespace())?.cast_unsigned() + 1 >= damaged)
        })
        .map(drop)
    }

    fn long_flow(&self, protocol: Protocol, server: std::net::IpAddr) -> Result<Chatter> {
        let client = self.sites[0].container.namespace();
        let flow = Chatter::with_length(client, protocol, (server, PORT).into(), LONG)?;
        self.count_requests(flow.local)?;
        Ok(flow)
    }

    /// Replaces the rule of the wire for VXLAN packets
    pub(super) fn on_the_wire(&self, rule: &str) -> Result<()> {
        let table = format!(
            "add table bridge wire; delete table bridge wire; table bridge wire {{ counter counted {{}}; \
             chain forward {{ type filter hook forward priority 0; udp dport {VXLAN_PORT} {rule}; }}; }}"
        );
        nft::apply(&self.wire, &table)
    }
}

fn wrong_checksums(namespace: &Namespace) -> Result<i64> {
    let counters = Netstat::of(namespace)?;
    let names = ["TcpInCsumErrors", "UdpInCsumErrors", "IpExtInCsumErrors"];
    names.into_iter().map(|name| counters.count(name)).sum()
}
