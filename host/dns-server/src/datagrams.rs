//! Datagrams with the address to which the client sent them, from which it expects the response (RFC 2181, 4.1).

use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd as _};

use nix::libc::{in_addr, in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Both ends of a query
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub(super) client: SocketAddr,
    local: Option<Local>,
}

#[derive(Debug, Clone, Copy)]
enum Local {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

/// Lets a socket for all addresses of the host learn the destination of each datagram
pub(super) fn learn_destinations(socket: &impl AsFd, address: SocketAddr) -> io::Result<()> {
    Ok(match address {
        _ if !address.ip().is_unspecified() => Ok(()),
        SocketAddr::V4(_) => setsockopt(socket, sockopt::Ipv4PacketInfo, &true),
        SocketAddr::V6(_) => setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true),
    }?)
}

/// Returns a buffer for the destination of a datagram
pub(super) fn control_buffer() -> Vec<u8> {
    nix::cmsg_space!(in6_pktinfo)
}

/// Receives a datagram if one waits
pub(super) fn receive(
    socket: &UdpSocket,
    buffer: &mut [u8],
    control: &mut [u8],
) -> io::Result<(usize, Ends)> {
    socket.try_io(Interest::READABLE, || {
        let mut buffers = [IoSliceMut::new(buffer)];
        let received =
            recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut buffers, Some(control), MsgFlags::empty())?;
        let client = received.address.and_then(|address| {
            let v4 = address.as_sockaddr_in().map(|it| SocketAddr::from(*it));
            v4.or_else(|| address.as_sockaddr_in6().map(|it| SocketAddr::from(*it)))
        });
        let local = received.cmsgs()?.find_map(|message| {
            // The routes choose the device, which may differ from that of the query.
            if let ControlMessageOwned::Ipv4PacketInfo(info) = message {
                Some(Local::V4(in_pktinfo {
                    ipi_ifindex: 0,
                    ipi_addr: in_addr { s_addr: 0 },
                    ..info
                }))
            } else if let ControlMessageOwned::Ipv6PacketInfo(info) = message {
                Some(Local::V6(in6_pktinfo {
                    ipi6_ifindex: 0,
                    ..info
                }))
            } else {
                None
            }
        });
        let client = client.ok_or(io::ErrorKind::InvalidData)?;
        Ok((received.bytes, Ends { client, local }))
    })
}

/// Sends a response without waiting for room in the socket's buffer
pub(super) fn send(socket: &UdpSocket, reply: &[u8], ends: &Ends) -> io::Result<()> {
    let local = ends.local.as_ref().map(|local| match local {
        Local::V4(info) => ControlMessage::Ipv4PacketInfo(info),
        Local::V6(info) => ControlMessage::Ipv6PacketInfo(info),
    });
    let (bytes, client) = ([IoSlice::new(reply)], SockaddrStorage::from(ends.client));
    sendmsg(
        socket.as_raw_fd(),
        &bytes,
        local.as_slice(),
        MsgFlags::empty(),
        Some(&client),
    )?;
    Ok(())
}
