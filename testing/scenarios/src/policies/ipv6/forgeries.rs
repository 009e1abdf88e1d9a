//! Frames of IPv6 that a container makes by hand. A packet socket in their target tells whether they arrive.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Result, ensure};
use lab::ipv6::IpVersion::V6;
use lab::judge::frames::{Injector, internet_checksum};
use lab::judge::reach::Station;
use lab::wait::{Look, wait_for};
use model::Mac;
use socket2::{Domain, Socket, Type};

use crate::policies::PATIENCE;

const UDP: u8 = 17;
const FRAGMENT: u8 = 44;
const ICMPV6: u8 = 58;
const DESTINATION_OPTIONS: u8 = 60;

const LINK_LOCAL: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 7);
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// The server's policy opens the first port to its client, and the second to nobody
const OPEN_PORT: u16 = 85;
const CLOSED_PORT: u16 = 70;

/// A packet whose last bytes are its number in the list
#[derive(Clone)]
struct Packet {
    source: Ipv6Addr,
    destination: Ipv6Addr,
    next_header: u8,
    payload: Vec<u8>,
}

const MARK: &[u8] = b"case-";

/// Sends each packet to an isolated server, from its client or from a stranger; with `is_open`, all have to arrive
pub(super) fn check([server, client, stranger]: [&Station; 3], is_open: bool) -> Result<()> {
    let [to, friend, own] = [server, client, stranger].map(|station| match V6.of(station.address) {
        IpAddr::V6(address) => address,
        IpAddr::V4(address) => address.to_ipv6_mapped(),
    });
    let floating = Ipv6Addr::from_bits(own.to_bits() + 100);
    let whole = |packet| vec![packet];
    let behind_options = |packet: Packet| vec![packet.behind_options()];
    let fragments = |packet: Packet| packet.split_at(8);
    let cut_in_options = |packet: Packet| packet.behind_options().behind_options().split_at(8);
    let udp = |source, port| Packet::datagram(source, to, port);
    let advertises = |target| Packet::discovery(own, to, 136, target);
    let cases: [(&str, &Station, Packet, Disguise, bool); 19] = [
        ("a stranger", stranger, udp(own, OPEN_PORT), whole, false),
        ("a forged source", stranger, udp(friend, OPEN_PORT), whole, false),
        (
            "a forged source in fragments",
            stranger,
            udp(friend, OPEN_PORT),
            fragments,
            false,
        ),
        (
            "a link-local source",
            stranger,
            udp(LINK_LOCAL, OPEN_PORT),
            whole,
            false,
        ),
        (
            "link-local addresses",
            stranger,
            Packet::datagram(LINK_LOCAL, LINK_LOCAL, OPEN_PORT),
            whole,
            false,
        ),
        (
            "multicast of a stranger",
            stranger,
            Packet::datagram(own, ALL_NODES, OPEN_PORT),
            whole,
            false,
        ),
        (
            "a closed port behind options",
            client,
            udp(friend, CLOSED_PORT),
            behind_options,
            false,
        ),
        (
            "a closed port in fragments",
            client,
            udp(friend, CLOSED_PORT),
            fragments,
            false,
        ),
        (
            "a closed port in a later fragment",
            client,
            udp(friend, CLOSED_PORT),
            cut_in_options,
            false,
        ),
        (
            "a forged solicitation",
            stranger,
            Packet::discovery(friend, to, 135, floating),
            whole,
            false,
        ),
        (
            "a forged advertisement",
            stranger,
            advertises(friend),
            whole,
            false,
        ),
        (
            "a forged advertisement behind options",
            stranger,
            advertises(friend),
            behind_options,
            false,
        ),
        (
            "a forged advertisement in fragments",
            stranger,
            advertises(friend),
            fragments,
            false,
        ),
        (
            "a router advertisement",
            stranger,
            Packet::discovery(LINK_LOCAL, ALL_NODES, 134, own),
            whole,
            false,
        ),
        (
            "a redirect",
            stranger,
            Packet::discovery(LINK_LOCAL, to, 137, own),
            whole,
            false,
        ),
        (
            "the advertisement of a floating address",
            stranger,
            advertises(floating),
            whole,
            true,
        ),
        (
            "allowed multicast",
            client,
            Packet::datagram(friend, ALL_NODES, OPEN_PORT),
            whole,
            true,
        ),
        (
            "an open port behind options",
            client,
            udp(friend, OPEN_PORT),
            behind_options,
            true,
        ),
        (
            "an open port in fragments",
            client,
            udp(friend, OPEN_PORT),
            fragments,
            true,
        ),
    ];

    let all_of_ipv6 = Some(i32::from(0x86dd_u16.to_be()).into());
    let mut ear = server
        .namespace
        .enter(|| Ok(Socket::new(Domain::PACKET, Type::RAW.nonblocking(), all_of_ipv6)?))?;
    let mac_of = |station: &Station| anyhow::Ok(station.namespace.mac("ethwe")?.parse::<Mac>()?);
    let [server_mac, client_mac, stranger_mac] = [mac_of(server)?, mac_of(client)?, mac_of(stranger)?];
    let expected = BTreeSet::from_iter(cases.iter().filter(|case| case.4 || is_open).map(|case| case.0));
    let mut arrived = BTreeSet::new();
    let mut rounds = 0;
    wait_for("the expected packets", PATIENCE, || {
        for (number, (_name, sender, packet, shape, _passes)) in (0..).zip(&cases) {
            let injector = Injector::open(&sender.namespace, "ethwe")?;
            let mac = if sender.address == client.address {
                client_mac
            } else {
                stranger_mac
            };
            for part in shape(packet.clone().numbered(number)) {
                injector.send(&part.frame(mac, server_mac))?;
            }
        }
        let mut frame = [0; 2000];
        while let Ok(length) = ear.read(&mut frame) {
            if let [before @ .., number] = &frame[..length]
                && before.ends_with(MARK)
            {
                arrived.insert(cases[usize::from(*number)].0);
            }
        }
        // The later rounds meet the flows that the first has caused.
        rounds += 1;
        ensure!(
            rounds > 3 && expected.is_subset(&arrived),
            "missing: {:?}",
            &expected - &arrived
        );
        Ok(Look::Done(()))
    })?;
    ensure!(
        arrived == expected,
        "these have arrived: {:?}",
        &arrived - &expected
    );
    Ok(())
}

impl Packet {
    fn datagram(source: Ipv6Addr, destination: Ipv6Addr, port: u16) -> Self {
        let header = [40_000, port, 16, 0].map(u16::to_be_bytes);
        Self {
            source,
            destination,
            next_header: UDP,
            payload: header.concat(),
        }
    }

    fn discovery(source: Ipv6Addr, destination: Ipv6Addr, kind: u8, target: Ipv6Addr) -> Self {
        Self {
            source,
            destination,
            next_header: ICMPV6,
            payload: [&[kind, 0, 0, 0, 0, 0, 0, 0][..], &target.octets()].concat(),
        }
    }

    /// Appends the number in the form of an experimental option of neighbor discovery, and sets the checksum
    fn numbered(mut self, number: u8) -> Self {
        self.payload.extend([&[253, 1], MARK, &[number]].concat());
        let rest = [0, self.payload.len() as u8, 0, self.next_header];
        let checksum = internet_checksum(
            &[
                &self.source.octets()[..],
                &self.destination.octets(),
                &rest,
                &self.payload,
            ]
            .concat(),
        );
        let offset = if self.next_header == UDP { 6 } else { 2 };
        self.payload[offset..offset + 2].copy_from_slice(&checksum.to_be_bytes());
        self
    }

    fn behind_options(self) -> Self {
        let padding = [self.next_header, 0, 1, 4, 0, 0, 0, 0];
        Self {
            next_header: DESTINATION_OPTIONS,
            payload: [&padding[..], &self.payload].concat(),
            ..self
        }
    }

    fn split_at(self, offset: u8) -> Vec<Self> {
        let id = rand::random::<[u8; 4]>();
        let (first, second) = self.payload.split_at(offset.into());
        let fragment = |offset_and_more, data| Self {
            next_header: FRAGMENT,
            payload: [&[self.next_header, 0, 0, offset_and_more][..], &id, data].concat(),
            ..self
        };
        vec![fragment(1, first), fragment(offset, second)]
    }

    fn frame(&self, from: Mac, to: Mac) -> Vec<u8> {
        let to = if self.destination.is_multicast() {
            [0x33, 0x33, 0, 0, 0, 1]
        } else {
            to.octets()
        };
        let header = [
            0x86,
            0xdd,
            0x60,
            0,
            0,
            0,
            0,
            self.payload.len() as u8,
            self.next_header,
            255,
        ];
        [
            &to[..],
            &from.octets(),
            &header,
            &self.source.octets(),
            &self.destination.octets(),
            &self.payload,
        ]
        .concat()
    }
}

/// Turns a packet into those that are sent
type Disguise = fn(Packet) -> Vec<Packet>;
