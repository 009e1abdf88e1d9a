//! Addresses of DNS servers.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

use docker::dockerd::Resolver;
use docker::files::resolv_conf::Site;
use serde::{Serialize, Serializer};

/// Listen address of the DNS server for this host
pub const LOCAL_DNS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6753);

/// Resolver settings of a host
pub const RESOLV_CONF: &str = "/etc/resolv.conf";

/// Returns the resolver settings that Docker gives to containers; `read` returns the content of a file
pub fn site(read: impl Fn(&str) -> Option<Vec<u8>>) -> Site {
    let text = crate::decode(&read(RESOLV_CONF).unwrap_or_default());
    Site::of(&text, &Resolver::find(read))
}

/// The address of a DNS server; without a port in its text form, the port is 53
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DnsAddress(pub SocketAddr);

const DNS_PORT: u16 = 53;

impl FromStr for DnsAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let without_port = || text.parse().ok().map(|ip: IpAddr| SocketAddr::new(ip, DNS_PORT));
        match text.parse().ok().or_else(without_port) {
            Some(address) => Ok(Self(address)),
            None => Err("expected an IP address, or an IP address with a port, such as 127.0.0.1:53"),
        }
    }
}

impl fmt::Display for DnsAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.port() {
            DNS_PORT => write!(f, "{}", self.0.ip()),
            _other => write!(f, "{}", self.0),
        }
    }
}

impl Serialize for DnsAddress {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Parses an IP address with a port other than 0
pub(crate) fn with_port(text: &str) -> Result<SocketAddr, &'static str> {
    let address: Option<SocketAddr> = text.parse().ok();
    address
        .filter(|address| address.port() != 0)
        .ok_or("expected an IP address with a port, such as 127.0.0.1:6782")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_defaults_to_53() {
        for (text, printed) in [
            ("192.0.2.1", "192.0.2.1"),
            ("192.0.2.1:53", "192.0.2.1"),
            ("127.0.0.1:6753", "127.0.0.1:6753"),
            ("::1", "::1"),
            ("[::1]:5353", "[::1]:5353"),
        ] {
            assert_eq!(text.parse::<DnsAddress>().unwrap().to_string(), printed);
        }
        assert!("host1".parse::<DnsAddress>().is_err());
    }
}
