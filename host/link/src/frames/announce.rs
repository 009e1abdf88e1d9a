//! Announcement of addresses to neighbors: gratuitous ARP and unsolicited neighbor advertisements.
//!
//! ```text
//! gratuitous ARP, request form (RFC 5227 section 3)     neighbor advertisement  (RFC 4861 section 4.4)
//!   dst ff:ff:ff:ff:ff:ff  src MAC  type 0x0806            dst 33:33:00:00:00:01  src MAC  type 0x86dd
//!   htype 1  ptype 0x0800  hlen 6  plen 4  op 1            IPv6: hop limit 255, src IP, dst ff02::1
//!   sha MAC  spa IP  tha 0  tpa IP                         ICMPv6 136: override, target IP, option 2: MAC
//! ```

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::{IfName, Mac};
use nix::errno::Errno;

use crate::frames::packet::PacketSocket;
use crate::frames::{arp, ipv6, queries};
use crate::netns::{EnterError, Netns};

/// Sends one announcement per address from `device` inside `netns`
///
/// The frames bypass the queuing discipline, so they are sent even if the device has just come up. Call this
/// after the other end of the device is connected to the overlay.
pub async fn announce(
    netns: &Netns,
    device: &IfName,
    mac: Mac,
    addresses: &[IpNetwork],
) -> Result<(), AnnounceError> {
    let frames = addresses.iter().map(|address| frame(mac, address.ip())).collect();
    send(netns, device, frames).await
}

/// Asks the stations behind a device for their multicast groups, which they report within a second
pub async fn query_groups(netns: &Netns, device: &IfName, mac: Mac) -> Result<(), AnnounceError> {
    send(netns, device, vec![queries::igmp(mac), queries::mld(mac)]).await
}

async fn send(netns: &Netns, device: &IfName, frames: Vec<Vec<u8>>) -> Result<(), AnnounceError> {
    let device = device.clone();
    netns
        .run(move || {
            let socket = PacketSocket::open(&device)?;
            frames.iter().try_for_each(|frame| socket.send(frame))
        })
        .await?
        .map_err(AnnounceError::Send)
}

/// Announcement not sent; neighbors learn the address when their caches expire
#[derive(Debug, thiserror::Error)]
pub enum AnnounceError {
    /// No thread could enter the namespace
    #[error("cannot enter the network namespace")]
    Enter(#[from] EnterError),
    /// The device is down or gone, or `CAP_NET_RAW` is missing
    #[error("cannot send an announcement")]
    Send(#[source] Errno),
}

/// Returns the Ethernet frame that announces `address` at `mac`
fn frame(mac: Mac, address: IpAddr) -> Vec<u8> {
    match address {
        // Requests of an own address
        IpAddr::V4(ip) => arp::request(mac, ip, ip),
        IpAddr::V6(ip) => ipv6::advertisement(mac, ip),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: Mac = Mac::new([0x7a, 0xc0, 0, 0x12, 0x34, 0x56]);

    /// Like `arping -U` of iputils, without padding
    #[test]
    fn gratuitous_arp_requests_its_own_address() {
        #[rustfmt::skip]
        let expected = [
            0xff, 0xff, 0xff, 0xff, 0xff, 0xff,     // broadcast
            0x7a, 0xc0, 0x00, 0x12, 0x34, 0x56,     // source
            0x08, 0x06,                             // ARP
            0x00, 0x01, 0x08, 0x00, 0x06, 0x04,     // Ethernet, IPv4
            0x00, 0x01,                             // request
            0x7a, 0xc0, 0x00, 0x12, 0x34, 0x56,     // sender hardware address
            10, 32, 0, 5,                           // sender protocol address
            0x00, 0x00, 0x00, 0x00, 0x00, 0x00,     // target hardware address
            10, 32, 0, 5,                           // target protocol address
        ];
        assert_eq!(frame(MAC, "10.32.0.5".parse().unwrap()), expected);
    }

    #[test]
    fn neighbor_advertisement_has_valid_checksum() {
        let frame = frame(MAC, "fd00::5".parse().unwrap());
        assert_eq!(frame.len(), 86);
        let covered = [&frame[22..], &[0, 32, 0, ipv6::ICMPV6]].concat();
        // The sum over a message with a valid checksum is zero.
        assert_eq!(ipv6::checksum(&covered), [0, 0]);
    }
}
