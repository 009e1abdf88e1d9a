//! The choice of the router that holds a next hop. Each router decides for itself; the ledger settles a tie.

use std::collections::BTreeMap;
use std::time::Instant;

use model::PeerName;

use super::offers::Offer;
use crate::ControlPlane;

/// The start of the names of next hops; no name of a user has a colon
pub(super) const NEXT_HOP_PREFIX: &str = "route:";

/// The holder of a next hop, in place of a container
pub(super) const ROUTER: &str = "weave:router";

/// The standing of a router; the order of the fields decides between two
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Merit {
    /// Number of the routes through the next hop that it can serve
    routes: usize,
    priority: u16,
}

type Merits = BTreeMap<PeerName, Merit>;

pub(super) fn is_next_hop(name: &str) -> bool {
    name.starts_with(NEXT_HOP_PREFIX)
}

impl ControlPlane {
    pub(super) fn elect_routers(&mut self, now: Instant) {
        let restarts = self
            .floating
            .offers
            .all()
            .map(|(host, offer)| (host, offer.restarts));
        // After its start, the router still needs keys and paths.
        let wait = 2 * self.config.restart_grace;
        self.floating.restarts.follow(restarts.collect(), wait, now);
        let merits = self.merits();
        let own = self.floating.offers.of_host(self.config.name).into_values();
        let own = BTreeMap::from_iter(own.map(|offer| (offer.next_hop_name(), offer)));
        let mut held = Vec::new();
        for (name, merits) in &merits {
            held.extend(
                own.get(name)
                    .and_then(|offer| self.contend(name, offer, merits, now)),
            );
        }
        let ledger = &mut self.floating.ledger;
        ledger.vacate(|address, claimant| claimant.as_str() == ROUTER && !held.contains(&address));
        self.floating.handed_over.retain(|address| held.contains(address));
        let names = ledger.published().map(|(name, _address)| name.clone());
        for unused in Vec::from_iter(names.filter(|name| is_next_hop(name) && !merits.contains_key(name))) {
            let _frees_room =
                ledger.define(&unused, None, None, &mut self.auxiliary.table.state, self.unix_ms);
        }
    }

    /// Takes a next hop if that is due; returns its address if this host should have it
    fn contend(
        &mut self,
        name: &str,
        offer: &Offer,
        merits: &Merits,
        now: Instant,
    ) -> Option<std::net::Ipv4Addr> {
        let own = self.config.name;
        // After a release, a container may have the former address, so the driver gets another one.
        let entry = self.floating.ledger.get(name)?;
        let address = entry.ip()?;
        // Of two hosts, neither can tell which one is cut off.
        let is_cut_off = self.floating.presence.is_alone() && merits.len() > 1 && self.member_count() > 2;
        let lacks_news = self.lacks_news_about(entry, now);
        let holder = entry.holder.as_ref().map(|_router| entry.host);
        if holder == Some(own) {
            // The other routers may still share the LAN of the egress address.
            let steps_down = is_cut_off && offer.floats && !lacks_news && self.mesh.held().is_empty();
            return (!steps_down).then_some(address);
        }
        let is_awaited =
            holder.is_some_and(|holder| !self.forwards(holder) && self.floating.restarts.awaits(holder));
        let holder = holder.filter(|holder| self.forwards(*holder));
        // Nobody can take the addresses off a host whose weaved is stopped.
        let stays = is_awaited
            || holder.is_some_and(|holder| !self.is_running(holder) || !self.outranks(holder, name, merits));
        if stays || is_cut_off || lacks_news || self.best_router(merits) != Some(own) {
            return None;
        }
        let table = &mut self.auxiliary.table.state;
        self.floating
            .ledger
            .claim(address, ROUTER.parse().ok()?, table, self.unix_ms)
            .ok()?;
        log::info!("this host is the active router to {}", offer.spec);
        self.floating.handed_over.extend(holder.map(|_holder| address));
        self.floating.announce(address, now);
        Some(address)
    }

    /// Returns true if this host should take a next hop from a running router
    fn outranks(&self, holder: PeerName, name: &str, merits: &Merits) -> bool {
        let own = self.config.name;
        let [of_holder, of_own] = [holder, own].map(|host| merits.get(&host).copied().unwrap_or_default());
        // A priority must not undo a handover for missing replies, or cause another one.
        let is_in_doubt = self.floating.offers.all().any(|(host, offer)| {
            [holder, own].contains(&host) && offer.is_suspect() && offer.next_hop_name() == name
        });
        of_own.routes > of_holder.routes || of_own > of_holder && !is_in_doubt
    }

    /// Returns true while this host has a next hop that another router should take
    pub fn is_handing_over(&self) -> bool {
        let own = self.config.name;
        self.merits().iter().any(|(name, merits)| {
            let is_held = self
                .floating
                .ledger
                .get(name)
                .is_some_and(|entry| entry.host == own && entry.holder.is_some());
            let own_routes = merits.get(&own).map_or(0, |merit| merit.routes);
            // Right after a start, a standby may be connected, but still without a path and not yet in the topology.
            let is_there = |host| self.is_present(host) || self.neighbors.view(host).is_some();
            let is_better = |(host, merit): (&PeerName, &Merit)| merit.routes > own_routes && is_there(*host);
            is_held && merits.iter().any(is_better)
        })
    }

    fn merits(&self) -> BTreeMap<String, Merits> {
        let mut all: BTreeMap<String, Merits> = BTreeMap::new();
        for (host, offer) in self.floating.offers.all() {
            let merit = all
                .entry(offer.next_hop_name())
                .or_default()
                .entry(host)
                .or_default();
            if offer.works() && !offer.is_leaving {
                merit.routes += 1;
                merit.priority = merit.priority.max(offer.spec.priority);
            }
        }
        all
    }

    fn best_router(&self, merits: &Merits) -> Option<PeerName> {
        let able = merits
            .iter()
            .filter(|(host, merit)| merit.routes > 0 && self.forwards(**host) && self.is_running(**host));
        able.max_by_key(|(_host, merit)| **merit)
            .map(|(host, _merit)| *host)
    }

    /// Returns true if some path leads to a host; heartbeats tell that sooner than its connections time out
    pub(super) fn forwards(&self, host: PeerName) -> bool {
        host == self.config.name
            || self.hops.table().next(&self.topology, host).is_some()
                && !self.floating.presence.vanished.contains(&host)
    }
}
