//! ARP requests (RFC 826) from one device, and all replies to them.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use model::{IfName, Mac};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::frames::ipv6;
use crate::frames::packet::PacketSocket;

const ETHERTYPE: [u8; 2] = [0x08, 0x06];
const REPLY: [u8; 2] = [0, 2];

/// The MAC address of 224.0.0.1
const ALL_HOSTS: [u8; 6] = [0x01, 0x00, 0x5e, 0, 0, 1];

/// Returns the Ethernet frame of a request for the MAC address of `target`
pub(crate) fn request(mac: Mac, sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    let mut frame = Vec::with_capacity(42);
    frame.extend(Mac::BROADCAST.octets());
    frame.extend(mac.octets());
    frame.extend(ETHERTYPE);
    frame.extend([0, 1, 0x08, 0x00, 6, 4, 0, 1]);
    frame.extend(mac.octets());
    frame.extend(sender.octets());
    frame.extend(Mac::ZERO.octets());
    frame.extend(target.octets());
    frame
}

/// Returns the MAC addresses of all interfaces that reply for `target` within `wait`; more than one share the address
///
/// `mac` and `sender` are the addresses of the device. Blocks the thread, in whose namespace the device is.
pub fn owners(
    device: &IfName,
    (mac, sender): (Mac, Ipv4Addr),
    target: Ipv4Addr,
    wait: Duration,
) -> io::Result<BTreeSet<Mac>> {
    // A broadcast would be steered to one of them.
    let mut question = request(mac, sender, target);
    question[..ALL_HOSTS.len()].copy_from_slice(&ALL_HOSTS);
    ask(device, &question, wait, |frame| owner(frame, target))
}

/// Like [`owners`], by a probe for a duplicate address, which needs no own address and changes no cache
pub fn probe(device: &IfName, mac: Mac, target: IpAddr, wait: Duration) -> io::Result<BTreeSet<Mac>> {
    match target {
        IpAddr::V4(target) => owners(device, (mac, Ipv4Addr::UNSPECIFIED), target, wait),
        IpAddr::V6(target) => ask(device, &ipv6::probe(mac, target), wait, |frame| {
            ipv6::advertiser(frame, target)
        }),
    }
}

/// Sends a frame, and collects the senders of the answers that have its Ethernet type
fn ask(
    device: &IfName,
    question: &[u8],
    wait: Duration,
    sender_of: impl Fn(&[u8]) -> Option<Mac>,
) -> io::Result<BTreeSet<Mac>> {
    let socket = PacketSocket::open_for(device, u16::from_be_bytes([question[12], question[13]]))?;
    socket.send(question)?;
    let begun = Instant::now();
    let mut owners = BTreeSet::new();
    loop {
        let left = wait.saturating_sub(begun.elapsed());
        let millis = PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO);
        let mut ready = [PollFd::new(socket.as_fd(), PollFlags::POLLIN)];
        if left < Duration::from_millis(1) || poll(&mut ready, millis)? == 0 {
            return Ok(owners);
        }
        let mut frame = [0; 128];
        let length = socket.receive(&mut frame)?;
        owners.extend(frame.get(..length).and_then(&sender_of));
    }
}

/// Returns the sender's MAC address of a reply for `target`
fn owner(frame: &[u8], target: Ipv4Addr) -> Option<Mac> {
    let is_reply = frame.get(12..14)? == ETHERTYPE && frame.get(20..22)? == REPLY;
    let mac = <[u8; 6]>::try_from(frame.get(22..28)?).ok()?;
    (is_reply && frame.get(28..32)? == target.octets()).then(|| Mac::new(mac))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replies_for_the_address_count() {
        let mac = Mac::new([2, 0, 0, 0, 0, 7]);
        let [own, other] = [Ipv4Addr::new(10, 32, 0, 1), Ipv4Addr::new(10, 32, 0, 2)];
        let request = request(mac, own, other);
        assert_eq!((request.len(), owner(&request, own)), (42, None));
        let mut reply = request;
        reply[21] = 2;
        assert_eq!(owner(&reply, own), Some(mac));
        assert_eq!(owner(&reply, other), None);
        for length in 0..reply.len() {
            let _no_panic = owner(&reply[..length], own);
        }
    }
}
