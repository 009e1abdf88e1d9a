//! An address that Docker accepts beside those of narrower subnets inside its own.

use ipnetwork::Ipv4Network;

/// An address with a longer prefix, and the routes to the rest of its subnet
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Narrowed {
    /// The address, whose subnet now overlaps none of the inner ones
    pub address: Ipv4Network,
    /// The other parts of its subnet, without the inner ones
    pub routes: Vec<Ipv4Network>,
}

/// Cuts the inner subnets out of that of an address; none if there is none inside it, or one has the address
pub fn narrowed(address: Ipv4Network, inner: &[Ipv4Network]) -> Option<Narrowed> {
    let mut routes = Vec::new();
    let mut open = vec![Ipv4Network::new(address.network(), address.prefix()).ok()?];
    while let Some(part) = open.pop() {
        if !inner.iter().any(|subnet| subnet.overlaps(part)) {
            routes.push(part);
        } else if !inner.iter().any(|subnet| subnet.is_supernet_of(part)) {
            for end in [part.broadcast(), part.network()] {
                let half = Ipv4Network::new(end, part.prefix().saturating_add(1)).ok()?;
                open.push(Ipv4Network::new(half.network(), half.prefix()).ok()?);
            }
        }
    }
    let own = routes.iter().position(|part| part.contains(address.ip()))?;
    let prefix = routes.remove(own).prefix();
    let narrowed = Ipv4Network::new(address.ip(), prefix).ok()?;
    (narrowed != address).then_some(Narrowed {
        address: narrowed,
        routes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> Ipv4Network {
        text.parse().unwrap()
    }

    #[test]
    fn covers_the_subnet_without_the_inner_ones() {
        let inner = ["10.32.2.0/24", "10.32.7.0/24", "10.3.0.0/24"].map(net);
        let expected = Narrowed {
            address: net("10.32.0.9/23"),
            routes: ["10.32.3.0/24", "10.32.4.0/23", "10.32.6.0/24"].map(net).into(),
        };
        assert_eq!(narrowed(net("10.32.0.9/21"), &inner), Some(expected));
        assert_eq!(narrowed(net("10.32.2.9/21"), &inner), None);
        assert_eq!(narrowed(net("10.40.0.9/21"), &inner), None);
    }
}
