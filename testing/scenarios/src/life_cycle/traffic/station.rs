//! The servers in a container, and what its kernel shows.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use anyhow::Result;
use lab::ipv6::IpVersion;
use lab::namespace::enter;
use nix::ifaddrs::getifaddrs;
use socket2::{Domain, Socket, Type};

use crate::life_cycle::model::promises::{HIGH_PORT, LOW_PORT};

/// A running container; its sockets keep its network namespace alive, so it has to be dropped before the end
#[derive(Debug)]
pub(crate) struct Station {
    pub(super) namespace: PathBuf,
    pub(super) listeners: [TcpListener; 2],
    pub(super) datagrams: UdpSocket,
    /// Number of the container's ends before this start
    pub(super) ends: u32,
    /// Source port of its last closed connection to a Service, over IPv4 and over IPv6
    pub(super) used_ports: [Option<u16>; 2],
}

impl Station {
    /// Opens the servers, whose sockets of IPv6 take both versions
    pub(super) fn open(namespace: PathBuf, ends: u32) -> Result<Self> {
        let listen = |port| {
            let socket = bound(IpVersion::V6, Type::STREAM, port)?;
            socket.listen(128)?;
            anyhow::Ok(TcpListener::from(socket))
        };
        let (listeners, datagrams) = enter(&namespace, || {
            let listeners = [listen(LOW_PORT)?, listen(HIGH_PORT)?];
            Ok((listeners, bound(IpVersion::V6, Type::DGRAM, LOW_PORT)?.into()))
        })?;
        Ok(Self {
            namespace,
            listeners,
            datagrams,
            ends,
            used_ports: [None; 2],
        })
    }

    /// Joins the multicast group that belongs to its address, and returns that group
    pub(super) fn join_own_group(&self, address: Ipv4Addr) -> Ipv4Addr {
        let [_first, second, third, fourth] = address.octets();
        let group = Ipv4Addr::new(239, second, third, fourth);
        let _is_a_member_already = self.datagrams.join_multicast_v4(&group, &address);
        group
    }

    /// Returns true if ARP has the MAC address of a neighbor
    pub(super) fn knows(&self, neighbor: Ipv4Addr) -> bool {
        let table = enter(&self.namespace, || {
            Ok(fs::read_to_string("/proc/thread-self/net/arp")?)
        });
        let neighbor = neighbor.to_string();
        table.unwrap_or_default().lines().any(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            matches!(columns[..], [address, _type, flags, ..] if address == neighbor && flags != "0x0")
        })
    }
}

/// Returns a socket that never blocks, with this port; 0 leaves the choice to the kernel
pub(super) fn bound(version: IpVersion, kind: Type, port: u16) -> Result<Socket> {
    let address = version.any(port);
    let socket = Socket::new(Domain::for_address(address), kind.nonblocking(), None)?;
    if port != 0 {
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
    }
    Ok(socket)
}

/// Returns the addresses of the default range on the interfaces of a network namespace
///
/// The next hop of a route is left out, since each side of a partition may have it. It is the only /32.
pub(crate) fn addresses_in(namespace: &Path) -> Result<Vec<Ipv4Addr>> {
    enter(namespace, || {
        let all = getifaddrs()?.filter_map(|interface| {
            let is_next_hop = interface.netmask?.as_sockaddr_in()?.ip() == Ipv4Addr::BROADCAST;
            (!is_next_hop).then_some(interface.address?.as_sockaddr_in()?.ip())
        });
        Ok(all
            .filter(|address| matches!(address.octets(), [10, 32..48, ..]))
            .collect())
    })
}
