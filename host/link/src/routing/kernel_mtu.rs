//! Path MTU as the kernel knows it.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use sys::get_option;

/// Returns the size of the longest IP packet that the kernel sends from an address to a UDP port, unfragmented
///
/// It depends on the MTU of the device and of the route, and on reports of routers, which the kernel forgets after ten
/// minutes.
pub fn kernel_mtu(local: IpAddr, remote: SocketAddr) -> io::Result<u16> {
    let socket = UdpSocket::bind((local, 0))?;
    // Sends nothing, but looks up the route.
    socket.connect(remote)?;
    let (level, option) = match remote {
        SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MTU),
        SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_MTU),
    };
    let [mtu] = get_option(&socket, level, option)?;
    // That of a loopback device is longer than any packet.
    Ok(u16::try_from(mtu).unwrap_or(u16::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{run, with_test_host};

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn follows_the_device_and_the_route() {
        with_test_host(async |_links| {
            let ip = |line: &str| run("ip", &line.split(' ').collect::<Vec<_>>());
            ip("link add veth0 type veth peer name veth1");
            ip("link set veth0 up");
            ip("link set veth1 up");
            ip("address add 192.0.2.1/24 dev veth0");
            ip("address add 2001:db8::1/64 dev veth0 nodad");
            for (local, remote) in [("192.0.2.1", "192.0.2.2"), ("2001:db8::1", "2001:db8::2")] {
                let read = || {
                    let to = SocketAddr::new(remote.parse().unwrap(), 6784);
                    kernel_mtu(local.parse().unwrap(), to).unwrap()
                };
                assert_eq!(read(), 1500);
                ip(&format!("route add {remote} dev veth0 mtu 1400"));
                assert_eq!(read(), 1400);
            }
        });
    }
}
