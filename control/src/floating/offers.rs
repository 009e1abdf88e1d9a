//! The topics of advertised routes.
//!
//! ```text
//!  router ── offer ──► host of a container ── selection ──► router ── receipt ──► the container gets the route
//! ```

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use api::{Replies, RouteSpec};
use model::{IfName, Mac, PeerName};
use replica::table::{Lifetime, Table, Topic};
use serde::{Deserialize, Serialize};

use super::election::NEXT_HOP_PREFIX;

/// The routes that a host advertises, by their ids
pub(crate) struct RouteOffers;

impl Topic for RouteOffers {
    const NAME: &'static str = "routes";
    const LIFETIME: Lifetime = Lifetime::UNTIL_REMOVED;
    type Key = String;
    type Value = Offer;
}

/// The selected containers of a host: for each [audience](Offer::audience), a number that grows with each new selection
pub(crate) struct Selections;

impl Topic for Selections {
    const NAME: &'static str = "selections";
    const LIFETIME: Lifetime = Lifetime::UNTIL_REMOVED;
    type Key = Ipv4Addr;
    type Value = BTreeMap<String, u64>;
}

/// For each host, the number up to which a router has rules for its selections
pub(crate) struct Receipts;

impl Topic for Receipts {
    const NAME: &'static str = "receipts";
    const LIFETIME: Lifetime = Lifetime::UNTIL_REMOVED;
    type Key = PeerName;
    type Value = u64;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(super) spec: RouteSpec,
    pub(super) device: IfName,
    /// The source is no address of the router's own
    pub(super) floats: bool,
    pub(super) managed: bool,
    /// The address of the router on the network
    pub(super) address: Ipv4Addr,
    /// A copy, for hosts that get the offer before the reservation
    pub(super) next_hop: Ipv4Addr,
    pub(super) has_rules: bool,
    /// Another router should take over
    pub(super) is_leaving: bool,
    pub(super) fault: Option<String>,
    /// Another machine has the source; that is no reason for a failover, since the next router would find the same
    pub(super) obstacle: Option<String>,
    /// That machine, if it is no router; the source stays its own until an administrator advertises the route again
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) barred_by: Option<Mac>,
    /// The MAC address of the device, if the source floats
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) mac: Option<Mac>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) replies: Replies,
    /// Grows before each restart during which the router forwards nothing
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) restarts: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Offer {
    pub(super) fn floating_source(&self) -> Option<IpAddr> {
        self.spec.source.filter(|_source| self.floats)
    }

    pub(super) fn id(&self) -> String {
        self.id_with(self.floating_source())
    }

    /// Returns the key of its selections, which a change of the source leaves as it is
    ///
    /// Otherwise the router would not know its clients until their hosts have followed, and would masquerade them.
    pub(super) fn audience(&self) -> String {
        self.id_with(None)
    }

    fn id_with(&self, source: Option<IpAddr>) -> String {
        let identity = (self.spec.prefix, &self.spec.selector, source);
        let hash = blake3::hash(&serde_json::to_vec(&identity).unwrap_or_default());
        hash.to_hex().chars().take(16).collect()
    }

    /// Returns the name of its reservation; routes with the same egress address have to move together
    pub(super) fn next_hop_name(&self) -> String {
        let subject = self
            .floating_source()
            .map_or_else(|| self.id(), |source| source.to_string());
        format!("{NEXT_HOP_PREFIX}{subject}")
    }

    pub(super) const fn works(&self) -> bool {
        self.has_rules && self.fault.is_none()
    }

    /// Returns true if it has missed replies, and has seen none since
    pub(super) fn is_suspect(&self) -> bool {
        self.replies != Replies::Expected
    }
}

/// The three topics, parsed
#[derive(Debug, Default)]
pub(super) struct Offers {
    pub(super) routes: BTreeMap<String, BTreeMap<PeerName, Offer>>,
    /// By audience, and then by host and container
    pub(super) selections: BTreeMap<String, BTreeMap<(PeerName, Ipv4Addr), u64>>,
    /// By router and host
    pub(super) receipts: BTreeMap<(PeerName, PeerName), u64>,
    /// Counts the changes that it has followed
    pub(super) version: u64,
}

impl Offers {
    pub(super) fn follow(&mut self, table: &mut Table) {
        let has_routes = table.take_change::<RouteOffers>();
        if has_routes {
            self.routes.clear();
            for (host, id, offer) in table.entries::<RouteOffers>() {
                if offer.spec.check().is_ok() && offer.id() == id {
                    self.routes.entry(id).or_default().insert(host, offer);
                }
            }
        }
        let has_selections = table.take_change::<Selections>();
        if has_selections {
            self.selections.clear();
            for (host, address, serials) in table.entries::<Selections>() {
                for (id, serial) in serials {
                    self.selections
                        .entry(id)
                        .or_default()
                        .insert((host, address), serial);
                }
            }
        }
        let has_receipts = table.take_change::<Receipts>();
        if has_receipts {
            self.receipts = table
                .entries::<Receipts>()
                .map(|(router, host, serial)| ((router, host), serial))
                .collect();
        }
        self.version += u64::from(has_routes || has_selections || has_receipts);
    }

    /// Returns true if a machine that is no router has had the source of an offer
    ///
    /// A router that was removed while it still ran is taken for such a machine, but only until it returns.
    pub(super) fn is_barred(&self, offer: &Offer) -> bool {
        let is_router = |mac| self.all().any(|(_host, other)| other.mac == Some(mac));
        offer.barred_by.is_some_and(|mac| !is_router(mac))
    }

    /// Returns the offers of all routers and routes
    pub(super) fn all(&self) -> impl Iterator<Item = (PeerName, &Offer)> {
        self.routes.values().flatten().map(|(host, offer)| (*host, offer))
    }

    pub(super) fn of_host(&self, host: PeerName) -> BTreeMap<String, Offer> {
        self.routes
            .iter()
            .filter_map(|(id, offers)| Some((id.clone(), offers.get(&host)?.clone())))
            .collect()
    }
}
