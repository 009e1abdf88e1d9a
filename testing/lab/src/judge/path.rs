//! The path that frames really take, by a capture of traffic that began before an event.
//!
//! Traffic that begins after an event starts with ARP, which makes every switch learn again, and so hides stale
//! state. The capture depends neither on weaved nor on the host's packet filter.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use model::PathKind;

use super::capture;
use super::ping::{Ping, Pinging, Pings};
use crate::namespace::Namespace;
use crate::topology::{Container, Host};
use crate::wait::{Look, PATIENCE, promised_or, scaled, wait_for};
use crate::weave::MEETING;

/// Time in which frames have to follow a change of the path
const FOLLOWING: Duration = Duration::from_secs(1);
/// The same on a busy machine; after much longer, ARP would replace stale state
const FOLLOWING_WHEN_BUSY: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(25);
/// Number of consecutive exchanges that prove a path
const PROOF: usize = 16;

/// Size of the IP packets; unusual, so that the kernel keeps other traffic out of the capture
const PACKET: usize = 528;
/// Headers before such a packet in a tunnel: UDP, VXLAN, Ethernet
const TUNNEL: usize = 8 + 8 + 14;
/// Longest headers before those of the tunnel: the capture's link layer, IPv6
const OUTER: usize = 20 + 40;

/// A continuous ping between two containers, whose path can be judged at any time
#[derive(Debug)]
pub struct Witness {
    ping: Pinging,
    host: Host,
    to: Ipv4Addr,
}

impl Witness {
    /// Starts traffic from a container of this host to an address, which need not be reachable yet
    pub fn start(host: &Host, container: &Container, to: Ipv4Addr) -> Result<Self> {
        let ping = Ping::to(to).whole_packets_of(PACKET as u32).every(INTERVAL);
        Ok(Self {
            ping: ping.start(container.namespace())?,
            host: host.clone(),
            to,
        })
    }

    /// Fails unless requests leave the host by this path, and replies arrive by it, soon after the call
    ///
    /// Frames count as the sleeve's if they cross the underlay outside of VXLAN, since the sleeve may encrypt them.
    pub fn takes(&self, path: PathKind) -> Result<()> {
        let what = format!("traffic of {} with {} takes {path}", self.host.name(), self.to);
        let longest = PACKET + TUNNEL + OUTER;
        let filter = format!("(icmp or udp) and greater {PACKET} and less {longest}");
        // Not among the files of the host, which scenarios compare
        let files = self.host.files().parent().context("a host outside of a lab")?;
        let capturing = capture::start_on_all_devices(self.host.namespace(), longest, &filter, files)?;
        let (strays, _took) = wait_for(&what, PATIENCE, || {
            let all = exchanges(&capturing.frames_so_far()?, self.to);
            let on_path = all.iter().rev().take_while(|paths| **paths == [path; 2]).count();
            ensure!(on_path >= PROOF, "{}", describe(&all));
            Ok(Look::Done(
                all.iter().filter(|paths| **paths != [path; 2]).count(),
            ))
        })?;
        // Counted, not timed: a busy machine delays the ping as it delays weaved.
        let late = INTERVAL * u32::try_from(strays)?;
        let limit = scaled(promised_or(FOLLOWING, FOLLOWING_WHEN_BUSY));
        ensure!(late <= limit, "{what} only after {late:?}");
        self.flows().context(what)
    }

    /// Waits until the host and its neighbor have chosen this path; then as [`Self::takes`]
    pub fn follows(&self, neighbor: &Host, path: PathKind) -> Result<()> {
        self.host.wait_path(neighbor, path, MEETING)?;
        neighbor.wait_path(&self.host, path, MEETING)?;
        self.takes(path)
    }

    /// Waits for another reply, by any path
    pub fn flows(&self) -> Result<()> {
        self.ping.wait_answers(1, PATIENCE)
    }

    /// Ends the traffic, and returns its losses since the start
    pub fn finish(self) -> Result<Pings> {
        self.ping.finish()
    }
}

/// Returns the kernel's count of `"bytes"` or `"packets"` on a device, as the sum of both directions
pub fn carried(namespace: &Namespace, device: &str, unit: &str) -> Result<u64> {
    let links = namespace.ip_json(&["-s", "link", "show", "dev", device])?;
    let counts = ["rx", "tx"].map(|direction| links[0]["stats64"][direction][unit].as_u64());
    let sum: Option<u64> = counts.into_iter().sum();
    sum.with_context(|| format!("no counters: {links}"))
}

/// Forms in which a request or a reply was captured
#[derive(Debug, Clone, Copy, Default)]
struct Seen {
    bare: bool,
    in_vxlan: bool,
}

/// Returns the paths of request and reply for each exchange with this address, oldest first
///
/// A request is bare before it is in a tunnel, and a reply afterwards. So an exchange with both bare packets lies
/// completely within the capture.
fn exchanges(frames: &[Vec<u8>], with: Ipv4Addr) -> Vec<[PathKind; 2]> {
    let mut all = BTreeMap::<_, [Seen; 2]>::new();
    for (headers, packet) in frames
        .iter()
        .filter_map(|frame| frame.split_last_chunk::<PACKET>())
    {
        // Version and header length, protocol, type of ICMP
        let (direction, address) = match (packet[0], packet[9], packet[20]) {
            (0x45, 1, 8) => (0, &packet[16..20]),
            (0x45, 1, 0) => (1, &packet[12..16]),
            _ => continue,
        };
        if address != with.octets() {
            continue;
        }
        let (id, sequence) = (&packet[24..26], &packet[26..28]);
        let seen = &mut all.entry((sequence, id)).or_default()[direction];
        match headers.last_chunk() {
            Some(tunnel) => seen.in_vxlan |= is_vxlan(tunnel),
            None => seen.bare = true,
        }
    }
    let path = |seen: Seen| match seen.in_vxlan {
        true => PathKind::Fastdp,
        false => PathKind::Sleeve,
    };
    let complete = all.into_values().filter(|both| both.iter().all(|seen| seen.bare));
    complete.map(|both| both.map(path)).collect()
}

/// Recognizes the length of UDP and the flags of VXLAN, on any port
fn is_vxlan(headers: &[u8; TUNNEL]) -> bool {
    headers[4..6] == ((TUNNEL + PACKET) as u16).to_be_bytes() && headers[8..12] == [8, 0, 0, 0]
}

fn describe(exchanges: &[[PathKind; 2]]) -> String {
    let [requests, replies] = [0, 1].map(|direction| {
        let paths = exchanges.iter().map(|paths| paths[direction]);
        paths.filter(|path| *path == PathKind::Fastdp).count()
    });
    let all = exchanges.len();
    format!("of {all} answered pings, VXLAN carried {requests} requests and {replies} replies")
}

#[cfg(test)]
mod tests {
    use PathKind::{Fastdp, Sleeve};

    use super::*;

    const FAR: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 2);
    const REQUEST: u8 = 8;
    const REPLY: u8 = 0;

    fn frame(headers: &[u8], kind: u8, sequence: u8) -> Vec<u8> {
        let mut packet = [0; PACKET];
        (packet[0], packet[9], packet[20], packet[27]) = (0x45, 1, kind, sequence);
        let address = if kind == REQUEST { 16..20 } else { 12..16 };
        packet[address].copy_from_slice(&FAR.octets());
        [&[0; 20], headers, &packet].concat()
    }

    #[test]
    fn judges_each_direction_of_complete_exchanges() {
        let mut vxlan = [0; TUNNEL];
        vxlan[4..9].copy_from_slice(&[0x02, 0x2e, 0, 0, 8]);
        let frames = [
            frame(&[], REPLY, 1),
            frame(&[], REQUEST, 2),
            frame(&vxlan, REQUEST, 2),
            frame(&[1; 42], REPLY, 2),
            frame(&[], REPLY, 2),
            frame(&[], REQUEST, 3),
            frame(&vxlan, REPLY, 3),
            frame(&[], REPLY, 3),
            // The host drops the reply.
            frame(&[], REQUEST, 4),
            frame(&vxlan, REPLY, 4),
        ];
        assert_eq!(exchanges(&frames, FAR), [[Fastdp, Sleeve], [Sleeve, Fastdp]]);
        assert!(exchanges(&frames, Ipv4Addr::LOCALHOST).is_empty());
    }
}
