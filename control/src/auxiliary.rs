//! Replicated state that most networks do not need: neighbors exchange it only once it exists.

use std::collections::BTreeSet;
use std::time::Instant;

use gossip::{Channel, Topology};
use ipam::{Holders, Relay};
use model::PeerName;
use policy::Shared;
use rand::rngs::StdRng;
use replica::{Keys, Malformed};

use crate::config::ControlConfig;
use crate::ipv6::Ipv6Hosts;
use crate::networks::Registry;
use crate::replicated::{ADDRESSES, HOLDERS, IPV6, NETWORKS, POLICIES, Replicated};

/// The lists of addresses outside the allocation, the networks of runtimes, network policies, and the allocation of
/// others on a host without one
#[derive(Debug)]
pub(crate) struct Auxiliary {
    pub(crate) holders: Replicated<Holders>,
    pub(crate) networks: Replicated<Registry>,
    pub(crate) ipv6: Replicated<Ipv6Hosts>,
    pub(crate) policies: Replicated<Shared>,
    relay: Option<Replicated<Relay>>,
}

impl Auxiliary {
    pub(crate) fn new(config: &ControlConfig, unix_ms: u64, rng: StdRng) -> Self {
        let (name, range) = (config.name, config.ipam.as_ref().map(|ipam| ipam.range));
        let holders = Holders::new(name, config.identity.clone(), config.epoch, range);
        let relay = range
            .is_none()
            .then(|| Relay::new(name, config.identity.clone(), unix_ms, rng));
        let networks = Registry::new(name, config.identity.clone(), config.epoch);
        Self {
            holders: Replicated::silent(holders, name, HOLDERS),
            networks: Replicated::silent(networks, name, NETWORKS),
            ipv6: Replicated::silent(
                Ipv6Hosts::new(name, config.identity.clone(), config.epoch),
                name,
                IPV6,
            ),
            policies: Replicated::silent(Shared::new(name, config.identity.clone()), name, POLICIES),
            relay: relay.map(|relay| Replicated::silent(relay, name, ADDRESSES)),
        }
    }

    /// Returns true if one of the states uses the channel
    pub(crate) fn is_on(&self, channel: Channel) -> bool {
        self.holders.is_on(channel)
            || self.networks.is_on(channel)
            || self.ipv6.is_on(channel)
            || self.policies.is_on(channel)
            || self.relay.as_ref().is_some_and(|relay| relay.is_on(channel))
    }

    pub(crate) fn up(&mut self, neighbor: PeerName, now: Instant) {
        self.holders.up(neighbor, now);
        self.networks.up(neighbor, now);
        self.ipv6.up(neighbor, now);
        self.policies.up(neighbor, now);
        if let Some(relay) = &mut self.relay {
            relay.up(neighbor, now);
        }
    }

    pub(crate) fn down(&mut self, neighbor: PeerName) {
        self.holders.down(neighbor);
        self.networks.down(neighbor);
        self.ipv6.down(neighbor);
        self.policies.down(neighbor);
        if let Some(relay) = &mut self.relay {
            relay.down(neighbor);
            relay.state.down(neighbor);
        }
    }

    pub(crate) fn doubt(&mut self, neighbor: PeerName, now: Instant) {
        self.holders.doubt(neighbor, now);
        self.networks.doubt(neighbor, now);
        self.ipv6.doubt(neighbor, now);
        self.policies.doubt(neighbor, now);
        if let Some(relay) = &mut self.relay {
            relay.doubt(neighbor, now);
        }
    }

    pub(crate) fn reachable(&mut self, peers: &BTreeSet<PeerName>, now: Instant) {
        self.holders.state.reachable(peers);
        self.networks.state.set_reachable(peers);
        self.ipv6.state.set_reachable(peers);
        self.policies.state.set_reachable(peers, now);
        if let Some(relay) = &mut self.relay {
            relay.state.reachable(peers, now);
        }
    }

    /// Handles a message of a neighbor on one of the channels
    ///
    /// # Errors
    ///
    /// If the message is malformed; the caller closes the connection.
    pub(crate) fn handle_message(
        &mut self,
        (from, channel): (PeerName, Channel),
        bytes: &[u8],
        keys: &dyn Keys,
        topology: &Topology,
        now: Instant,
    ) -> Result<(), Malformed> {
        if self.networks.is_on(channel) {
            self.networks.speak(now);
            return self.networks.handle_message(from, bytes, keys, topology, now);
        }
        if self.ipv6.is_on(channel) {
            self.ipv6.speak(now);
            return self.ipv6.handle_message(from, bytes, keys, topology, now);
        }
        if self.policies.is_on(channel) {
            self.policies.speak(now);
            return self.policies.handle_message(from, bytes, keys, topology, now);
        }
        let Some(relay) = self.relay.as_mut().filter(|relay| relay.is_on(channel)) else {
            // Some host has a list, which this one may lack.
            self.holders.speak(now);
            return self.holders.handle_message(from, bytes, keys, topology, now);
        };
        relay.state.listen_to(from);
        let result = relay.handle_message(from, bytes, keys, topology, now);
        if relay.state.follow(now) {
            relay.doubt_all(now);
            relay.speak(now);
        }
        result
    }

    /// Returns the next message and its neighbor
    pub(crate) fn poll_send(&mut self, now: Instant) -> Option<(PeerName, Channel, Vec<u8>)> {
        if !self.holders.state.is_empty() {
            self.holders.speak(now);
        }
        if self.holders.state.take_sync_request() {
            self.holders.doubt_all(now);
        }
        self.holders.flood();
        if !self.networks.state.is_empty() {
            self.networks.speak(now);
        }
        if self.networks.state.take_sync_request() {
            self.networks.doubt_all(now);
        }
        self.networks.flood();
        if !self.ipv6.state.is_empty() {
            self.ipv6.speak(now);
        }
        if self.ipv6.state.take_sync_request() {
            self.ipv6.doubt_all(now);
        }
        self.ipv6.flood();
        if !self.policies.state.is_empty() {
            self.policies.speak(now);
        }
        if self.policies.state.take_sync_request() {
            self.policies.doubt_all(now);
        }
        self.policies.flood();
        self.holders
            .poll_send()
            .or_else(|| self.networks.poll_send())
            .or_else(|| self.ipv6.poll_send())
            .or_else(|| self.policies.poll_send())
            .or_else(|| {
                let relay = self.relay.as_mut()?;
                if relay.state.take_sync_request() {
                    relay.doubt_all(now);
                }
                relay.flood();
                relay.poll_send()
            })
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.holders.handle_timeout(now);
        self.networks.handle_timeout(now);
        self.ipv6.handle_timeout(now);
        self.policies.state.handle_timeout(now);
        self.policies.handle_timeout(now);
        if let Some(relay) = &mut self.relay {
            relay.state.handle_timeout(now);
            relay.handle_timeout(now);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let of_relay = self.relay.iter();
        let of_relay = of_relay.flat_map(|relay| [relay.poll_timeout(), relay.state.poll_timeout()]);
        let others = [
            self.holders.poll_timeout(),
            self.networks.poll_timeout(),
            self.ipv6.poll_timeout(),
            self.policies.poll_timeout(),
            self.policies.state.poll_timeout(),
        ];
        of_relay.chain(others).flatten().min()
    }

    /// Returns the number of malformed messages
    pub(crate) fn malformed(&self) -> u64 {
        let of_relay = self.relay.as_ref().map_or(0, Replicated::malformed);
        of_relay
            .saturating_add(self.holders.malformed())
            .saturating_add(self.networks.malformed())
            .saturating_add(self.ipv6.malformed())
            .saturating_add(self.policies.malformed())
    }
}
