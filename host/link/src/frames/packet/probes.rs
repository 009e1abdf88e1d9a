//! Sockets for tests of a tunnel. The kernel shows them all packets, so each is open only for a moment.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};

use model::{IfName, Vni};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockProtocol, SockType, SockaddrStorage};
use path::checksum::{complement, fold, sum};
use path::headers::{IPPROTO_UDP, IPV4, ipv4, udp, word};
use sys::set_option;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::{
    ACCEPT, DROP, IF_EQUAL, LOAD_WORD, PACKET_IGNORE_OUTGOING, PACKET_VNET_HDR, PacketSocket, RETURN,
    attach_filter, bind, receive, step,
};

/// Raw socket for VXLAN packets of one host, with an identifier that no device has
#[derive(Debug)]
pub struct TunnelReader {
    fd: AsyncFd<OwnedFd>,
    /// Offset of the inner frame
    frame_at: u32,
    is_ipv4: bool,
}

impl TunnelReader {
    /// Opens a socket in the calling thread's namespace; must be called in the context of a Tokio runtime
    pub fn open(from: IpAddr, vni: Vni) -> io::Result<Self> {
        // UDP and VXLAN have 8 bytes each. Only sockets of IPv4 also get the IP header.
        let (family, frame_at) = match from {
            IpAddr::V4(_) => (AddressFamily::Inet, 20 + 16),
            IpAddr::V6(_) => (AddressFamily::Inet6, 16),
        };
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let fd = socket::socket(family, SockType::Raw, flags, SockProtocol::Udp)?;
        attach_filter(&fd, &with_word(frame_at - 4, u32::from(vni) << 8))?;
        if from.is_ipv6() {
            set_option(
                &fd,
                libc::IPPROTO_IPV6,
                libc::IPV6_CHECKSUM,
                &(udp::CHECKSUM as libc::c_int),
            )?;
        }
        socket::connect(fd.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(from, 0)))?;
        // Packets from before the filter may have filled the queue.
        while receive(&fd, &mut []).is_ok() {}
        // SAFETY: the descriptor stays open until it is dropped with the `AsyncFd`.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?;
        Ok(Self {
            fd,
            frame_at,
            is_ipv4: from.is_ipv4(),
        })
    }

    /// Receives the inner frame of one packet, which is empty if the packet is corrupt; cancel-safe
    pub async fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
        let length = self
            .fd
            .async_io(Interest::READABLE, |fd| Ok(receive(fd, buffer)?))
            .await?;
        let is_intact = |packet: &&[u8]| !self.is_ipv4 || has_udp_checksum(packet) == Some(true);
        let frame = buffer
            .get(..length)
            .filter(is_intact)
            .and_then(|packet| packet.get(self.frame_at as usize..));
        Ok(frame.unwrap_or_default())
    }
}

/// Returns whether UDP would accept an IPv4 packet; the kernel does not check that for a raw socket
fn has_udp_checksum(packet: &[u8]) -> Option<bool> {
    let (header, datagram) = packet.split_at_checked(IPV4)?;
    let pseudo = u64::from(sum(&header[ipv4::SOURCE..])) + u64::from(IPPROTO_UDP) + datagram.len() as u64;
    // Between virtual devices, the field has only the sum of the pseudo header.
    let is_omitted = [0, fold(pseudo)].contains(&word(datagram, udp::CHECKSUM)?);
    Some(is_omitted || complement(pseudo + u64::from(sum(datagram))) == 0)
}

/// Packet sockets for frames that follow a `virtio_net_hdr`, which leaves segmentation and checksums to the devices
#[derive(Debug)]
pub struct OffloadSocket {
    sender: PacketSocket,
    receiver: OwnedFd,
}

impl OffloadSocket {
    /// Sends on one device; receives, from all devices, the frames that have `mark` at the offset `at`
    pub fn open(device: &IfName, at: u32, mark: u32) -> io::Result<Self> {
        let (sender, receiver) = (
            super::socket(libc::SOCK_NONBLOCK)?,
            super::socket(libc::SOCK_NONBLOCK)?,
        );
        for fd in [&sender, &receiver] {
            set_option(fd, libc::SOL_PACKET, PACKET_VNET_HDR, &1_i32)?;
        }
        bind(&sender, nix::net::if_::if_nametoindex(device.as_str())?, 0)?;
        attach_filter(&receiver, &with_word(at, mark))?;
        set_option(&receiver, libc::SOL_PACKET, PACKET_IGNORE_OUTGOING, &1_i32)?;
        bind(&receiver, 0, libc::ETH_P_ALL as u16)?;
        Ok(Self {
            sender: PacketSocket { fd: sender.into() },
            receiver,
        })
    }

    /// Sends a header and its frame
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        Ok(self.sender.send(frame)?)
    }

    /// Returns the next header and frame that have arrived
    pub fn receive<'a>(&self, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let length = receive(&self.receiver, buffer).ok()?;
        buffer.get(..length)
    }
}

/// Returns a filter program that accepts packets with a value at an offset
const fn with_word(at: u32, value: u32) -> [libc::sock_filter; 4] {
    [
        step(LOAD_WORD, 0, 0, at),
        step(IF_EQUAL, 0, 1, value),
        step(RETURN, 0, 0, ACCEPT),
        step(RETURN, 0, 0, DROP),
    ]
}
