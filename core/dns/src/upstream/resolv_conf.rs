//! Name servers of `/etc/resolv.conf`; search lists and options are left to the client.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};

/// Most servers to query, as in the C library (`MAXNS`, `resolv.conf(5)`)
pub const MAX_SERVERS: usize = 3;

/// Returns the servers of a `resolv.conf` in their order, without those for which `own` returns true
///
/// `interface` returns the index of an interface in a link-local address (`fe80::1%eth0`); such an address without
/// an index is skipped, and so are invalid addresses.
pub fn servers(
    text: &str,
    own: impl Fn(IpAddr) -> bool,
    interface: impl Fn(&str) -> Option<u32>,
) -> Vec<SocketAddr> {
    let mut servers = Vec::new();
    for line in text.lines() {
        let line = line.split(['#', ';']).next().unwrap_or_default();
        let mut words = line.split_whitespace();
        if !words
            .next()
            .is_some_and(|word| word.eq_ignore_ascii_case("nameserver"))
        {
            continue;
        }
        let server = words.next().and_then(|word| server(word, &interface));
        let server = server.filter(|server| !own(server.ip()) && !servers.contains(server));
        servers.extend(server);
    }
    servers.truncate(MAX_SERVERS);
    servers
}

/// Port of DNS servers
const PORT: u16 = 53;

fn server(word: &str, interface: impl Fn(&str) -> Option<u32>) -> Option<SocketAddr> {
    let Some((address, zone)) = word.split_once('%') else {
        return Some(SocketAddr::new(word.parse().ok()?, PORT));
    };
    let address: Ipv6Addr = address.parse().ok()?;
    let index = zone.parse().ok().or_else(|| interface(zone))?;
    Some(SocketAddrV6::new(address, PORT, 0, index).into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn returns_servers_in_file_order_without_duplicates_and_own_addresses() {
        let text = "# made by hand\n\
            search example.com lan\n\
            nameserver 192.0.2.1 # the first\n\
            nameserver 10.32.0.1\n\
            nameserver 192.0.2.1\n\
            \tnameserver\tfe80::1%eth0\n\
            nameserver fe80::3%none\n\
            ;nameserver 192.0.2.9\n\
            nameserver\n\
            nameserver router\n\
            nameserver fe80::2%7\n\
            nameserver 2001:db8::1\n\
            nameservers 192.0.2.8\n\
            options timeout:1 edns0\n";
        let own = |address: IpAddr| address == IpAddr::from([10, 32, 0, 1]);
        let interface = |name: &str| (name == "eth0").then_some(2);
        let servers: Vec<String> = servers(text, own, interface)
            .iter()
            .map(SocketAddr::to_string)
            .collect();
        assert_eq!(servers, ["192.0.2.1:53", "[fe80::1%2]:53", "[fe80::2%7]:53"]);
    }

    #[test]
    fn limits_number_of_servers() {
        let text: String = (0..20).map(|n| format!("nameserver 192.0.2.{n}\n")).collect();
        assert_eq!(servers(&text, |_| false, |_| None).len(), MAX_SERVERS);
    }

    proptest! {
        #[test]
        fn accepts_any_text(text in "(nameserver |[%#;:.0-9a-f \n]){0,40}") {
            let _servers = servers(&text, |_| false, |_| Some(1));
        }
    }
}
