//! The stored state: peer name, allocation ring, addresses of containers, and targets.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use model::{ContainerId, Mac, PeerName, Target};
use serde::Serialize;

use crate::gob::{Value, decode};
use crate::{Error, bolt};

/// Major version of the format
const VERSION: u8 = 1;
/// Owner of the addresses of the host itself
const HOST: &str = "weave:expose";

/// State of Weave Net on one host
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct State {
    /// Name of the host's peer
    pub peer: Option<PeerName>,
    /// Range of automatic allocation; none if Weave Net allocated no addresses
    pub range: Option<Ipv4Network>,
    /// Peers to which Weave Net connected, as the user gave them
    pub targets: Vec<Target>,
    /// Addresses of the host itself
    pub host: Vec<Ipv4Network>,
    /// Addresses of each container
    pub containers: BTreeMap<ContainerId, Vec<Ipv4Network>>,
    /// Addresses of unknown containers, allocated through Docker's network driver
    pub others: Vec<Ipv4Network>,
}

impl State {
    /// Decodes the content of a database
    ///
    /// # Errors
    ///
    /// If the file is no database of Weave Net, or is damaged.
    pub fn parse(file: &[u8]) -> Result<Self, Error> {
        let pairs = bolt::bucket(file, b"top")?.ok_or(Error::Foreign)?;
        match pairs.get(&b"version"[..]).and_then(|version| version.first()) {
            Some(&VERSION) | None => {}
            Some(other) => return Err(Error::Version(*other)),
        }
        let mut state = Self::default();
        let mut read = |key: &'static str, set: fn(&mut Self, &Value<'_>) -> Option<()>| {
            let Some(bytes) = pairs.get(key.as_bytes()) else {
                return Ok(());
            };
            let value = decode(bytes);
            value
                .and_then(|value| set(&mut state, &value))
                .ok_or(Error::Value(key))
        };
        read("peername", Self::set_peer)?;
        read("ring", Self::set_range)?;
        read("directPeers", Self::set_targets)?;
        read("ownedAddresses", Self::set_addresses)?;
        Ok(state)
    }

    fn set_peer(&mut self, name: &Value<'_>) -> Option<()> {
        let Value::Unsigned(bits) = name else {
            return None;
        };
        self.peer = Some(Mac::from_bits(*bits).into());
        Some(())
    }

    /// Reads the range of the ring, whose end is the address after the last one
    fn set_range(&mut self, ring: &Value<'_>) -> Option<()> {
        let start = u32::try_from(ring.unsigned("Start")?).ok()?;
        let end = u32::try_from(ring.unsigned("End")?).ok()?;
        let size = end.wrapping_sub(start);
        let prefix = u8::try_from(size.leading_zeros()).ok()?.checked_add(1)?;
        let range = Ipv4Network::new(start.into(), prefix).ok()?;
        self.range = Some(range);
        (size.is_power_of_two() && range.network() == range.ip()).then_some(())
    }

    fn set_targets(&mut self, targets: &Value<'_>) -> Option<()> {
        let Value::List(targets) = targets else {
            return None;
        };
        let targets = targets.iter().map(|target| target.as_text()?.parse().ok());
        self.targets = targets.collect::<Option<_>>()?;
        Some(())
    }

    fn set_addresses(&mut self, owned: &Value<'_>) -> Option<()> {
        let Value::Map(owned) = owned else {
            return None;
        };
        for (owner, addresses) in owned {
            let owner = owner.as_text()?;
            let addresses = addresses.list("Cidrs")?.iter().map(address);
            let addresses: Vec<Ipv4Network> = addresses.collect::<Option<_>>()?;
            if owner == HOST {
                self.host = addresses;
            } else if owner.parse::<Ipv4Addr>().is_ok() {
                // Weave Net files an address without a container id under itself.
                self.others.extend(addresses);
            } else {
                self.containers.insert(owner.parse().ok()?, addresses);
            }
        }
        self.others.sort();
        Some(())
    }
}

fn address(cidr: &Value<'_>) -> Option<Ipv4Network> {
    let address = u32::try_from(cidr.unsigned("Addr")?).ok()?;
    let prefix = u8::try_from(cidr.signed("PrefixLen")?).ok()?;
    Ipv4Network::new(address.into(), prefix).ok()
}
