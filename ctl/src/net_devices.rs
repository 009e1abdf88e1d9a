//! Network devices of this host: their counters and their addresses.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};

use nix::sys::socket::SockaddrStorage;

/// Returns the received and sent bytes, and the received and sent packets, of each device
pub(crate) fn counters() -> BTreeMap<String, [u64; 4]> {
    // Unlike /sys, which shows the namespace in which it was mounted
    parse(&fs::read_to_string("/proc/self/net/dev").unwrap_or_default())
}

/// Parses the table of `/proc/net/dev`: 8 columns of received data, then 8 of sent data
fn parse(text: &str) -> BTreeMap<String, [u64; 4]> {
    let devices = text.lines().filter_map(|line| {
        let (name, counters) = line.split_once(':')?;
        let counters: Vec<u64> = counters
            .split_whitespace()
            .map_while(|value| value.parse().ok())
            .collect();
        match counters.as_slice() {
            [bytes, packets, _, _, _, _, _, _, sent_bytes, sent_packets, ..] => Some((
                name.trim().to_owned(),
                [*bytes, *sent_bytes, *packets, *sent_packets],
            )),
            _other => None,
        }
    });
    devices.collect()
}

/// Returns all addresses, each with its device
fn addresses() -> impl Iterator<Item = (String, SockaddrStorage)> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    all.filter_map(|one| Some((one.interface_name, one.address?)))
}

/// Returns the first IPv4 address of a device
pub(crate) fn address(device: &str) -> Option<Ipv4Addr> {
    addresses().find_map(|(name, address)| Some(address.as_sockaddr_in().filter(|_| name == device)?.ip()))
}

/// Returns the MAC address of a device
pub(crate) fn mac(device: &str) -> Option<model::Mac> {
    let octets =
        addresses().find_map(|(name, address)| address.as_link_addr().filter(|_| name == device)?.addr());
    octets.map(model::Mac::new)
}

/// Returns true if a device has this address
pub(crate) fn has_address(wanted: IpAddr) -> bool {
    addresses().any(|(_, address)| {
        address.as_sockaddr_in().is_some_and(|it| it.ip() == wanted)
            || address.as_sockaddr_in6().is_some_and(|it| it.ip() == wanted)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_table_of_the_kernel() {
        let text = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     100       2    0    0    0     0          0         0      100       2    0    0    0     0       0          0
vethwepl: 5000      50    0    0    0     0          0         0     7000      70    0    0    0     0       0          0
";
        let expected = [("lo", [100, 100, 2, 2]), ("vethwepl", [5000, 7000, 50, 70])];
        assert_eq!(
            parse(text),
            expected
                .map(|(name, counters)| (name.to_owned(), counters))
                .into()
        );
    }
}
