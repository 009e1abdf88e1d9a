//! Addresses of this host's containers, and requests that wait for one.

mod avoided;
mod checks;
mod dormant;
mod in_use;
mod pings;
mod request;
mod search;
mod spread;
mod supply;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Instant;

use ipnetwork::Ipv4Network;
use model::ContainerId;

use self::avoided::Choice;
pub use self::dormant::Dormant;
use self::request::Request;
pub(crate) use self::request::{Kind, Removal};
use self::search::Search;
pub(crate) use self::supply::{reserve_for_networks, reserve_in};
use crate::cluster::Cluster;
use crate::output::{Event, Output, Refusal, Ticket};
use crate::owner::Owner;
use crate::range::Span;
use crate::record::{MAX_USES, Need, Record, TransferRequest};
use crate::state::Held;
use crate::status::{Conflict, Contest, Pending, Waits};

/// The number of requests that may wait at once
const MAX_REQUESTS: usize = 4096;

/// Addresses of containers, and the requests for more
#[derive(Debug, Default)]
pub(crate) struct Allocation {
    held: BTreeMap<u32, Held>,
    /// The addresses of `held` whose containers do not run
    dormant: BTreeMap<u32, Dormant>,
    /// The addresses of `held` that were kept before their last grant, with their holders and terms of that time
    displaced: BTreeMap<u32, (Held, Dormant)>,
    /// Requests that wait, oldest first
    requests: Vec<Request>,
    /// Searches for donors of addresses that requests lack
    searches: BTreeMap<Wanted, Search>,
    /// The number of the last request to another owner
    last_number: u64,
    /// Requests to other owners, for this peer's record
    transfers: Vec<TransferRequest>,
    pings: pings::Pings,
    checks: Vec<(Ticket, checks::Check)>,
    unconfirmed: Option<spread::Unconfirmed>,
    /// Blocks that were donated without a request since the last change of `held`, with their recipients
    spread_blocks: BTreeSet<(Span, Owner)>,
    conflicts: BTreeSet<Conflict>,
    pub(crate) subnets: in_use::InUse,
    /// Ranges that automatic addresses come from last, without host bits
    pub(crate) avoided: BTreeSet<Ipv4Network>,
    /// The subnets of this host's networks; none on a host without a container runtime that has networks
    pub(crate) networks: Option<BTreeSet<Ipv4Network>>,
}

/// Addresses that a request or a reserve lacks; those for containers are first in the order
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Wanted {
    need: Need,
    span: Span,
    /// All of them, a single address, rather than some
    exact: bool,
    /// The request can be served from an avoided range instead, so it justifies no last resort
    is_optional: bool,
}

impl Wanted {
    /// Returns the wish for any addresses of a span
    const fn some(need: Need, span: Span) -> Self {
        Self {
            need,
            span,
            exact: false,
            is_optional: false,
        }
    }
}

/// The result of trying to serve a request
enum Outcome {
    Done(Output),
    Waits(Waits),
    /// Other owners have to donate addresses first
    Lacks(Wanted),
}

impl Allocation {
    /// Continues with the stored addresses of containers
    pub(crate) fn restored(held: BTreeMap<u32, Held>) -> Self {
        Self {
            held,
            ..Self::default()
        }
    }

    /// Skips the numbers that an earlier run may have used
    pub(crate) const fn skip_numbers(&mut self, last: u64) {
        self.last_number = last;
    }

    /// Requests the lowest free host address of a subnet, unless the container has one
    pub(crate) fn allocate(
        &mut self,
        cluster: &mut Cluster,
        ticket: Ticket,
        container: ContainerId,
        subnet: Ipv4Network,
    ) {
        let why = if subnet.network() != subnet.ip() {
            Some(Refusal::HostBits(subnet))
        } else if subnet.prefix() > 30 {
            Some(Refusal::TooSmall(subnet))
        } else if !cluster.range().covers(Span::of(subnet)) {
            let range = cluster.config().range;
            Some(Refusal::OutOfBounds { subnet, range })
        } else {
            None
        };
        if let Some(why) = why {
            cluster.outbox().defer(Output::Refused { ticket, why });
        } else if let Some(address) = self.resume_in(&container, subnet) {
            cluster.outbox().push(Output::Granted { ticket, address });
        } else {
            self.request(cluster, ticket, Some(container), Kind::Subnet(subnet));
        }
    }

    /// Requests an address; one outside the range is granted at once
    pub(crate) fn claim(
        &mut self,
        cluster: &mut Cluster,
        ticket: Ticket,
        container: ContainerId,
        address: Ipv4Network,
    ) {
        let at = u32::from(address.ip());
        if self.dormant.contains_key(&at) {
            let granted = self.grant(cluster, ticket, &container, at, address.prefix());
            cluster.outbox().defer(granted);
        } else if let Some(held) = self.held.get(&at) {
            cluster
                .outbox()
                .push(answer_to_held(ticket, &container, address, &held.container));
        } else if cluster.range().contains(at) {
            self.request(cluster, ticket, Some(container), Kind::Address(address));
        } else {
            let network = address;
            self.hold(cluster, Held { container, network });
            cluster.outbox().defer(Output::Granted { ticket, address });
        }
    }

    /// Records the address of a running container, whoever owns it
    pub(crate) fn reclaim(&mut self, cluster: &mut Cluster, held: Held) {
        self.dormant.remove(&held.network.ip().into());
        if self.held.get(&held.network.ip().into()) != Some(&held) {
            self.hold(cluster, held);
        }
    }

    /// Releases one address, or all, of a container; returns the released ones
    pub(crate) fn release(
        &mut self,
        cluster: &mut Cluster,
        container: &ContainerId,
        address: Option<Ipv4Addr>,
    ) -> Vec<Ipv4Network> {
        let is_released = |held: &&Held| {
            held.container == *container && address.is_none_or(|address| held.network.ip() == address)
        };
        let held = self.held.values().filter(is_released);
        let released: Vec<Ipv4Network> = held.map(|held| held.network).collect();
        for network in &released {
            self.free(cluster, network.ip().into());
        }
        released
    }

    /// Adds a request, unless too many wait or this peer has left
    pub(crate) fn request(
        &mut self,
        cluster: &mut Cluster,
        ticket: Ticket,
        container: Option<ContainerId>,
        kind: Kind,
    ) {
        let why = if cluster.has_left() {
            Refusal::Left
        } else if self.requests.len() >= MAX_REQUESTS {
            Refusal::TooMany(self.requests.len())
        } else {
            return self.requests.push(Request::new(ticket, container, kind));
        };
        cluster.outbox().defer(Output::Refused { ticket, why });
    }

    pub(crate) fn cancel(&mut self, ticket: Ticket) {
        self.requests.retain(|request| request.ticket != ticket);
        self.checks.retain(|(waiting, _check)| *waiting != ticket);
    }

    /// Refuses all requests: this peer leaves
    pub(crate) fn refuse_all(&mut self, cluster: &mut Cluster) {
        for Request { ticket, .. } in std::mem::take(&mut self.requests) {
            let why = Refusal::Left;
            cluster.outbox().defer(Output::Refused { ticket, why });
        }
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(crate) fn pending(&self) -> Vec<Pending> {
        self.requests.iter().map(Request::status).collect()
    }

    pub(crate) fn conflicts(&self) -> Vec<Conflict> {
        self.conflicts.iter().cloned().collect()
    }

    /// Returns the addresses in a span that containers of this host have
    pub(crate) fn held_within(&self, span: Span) -> impl DoubleEndedIterator<Item = u32> {
        self.held
            .range(span.first..=span.last)
            .map(|(address, _)| *address)
    }

    /// Returns true if a container of this host has the address
    pub(crate) fn is_held(&self, address: u32) -> bool {
        self.held.contains_key(&address)
    }

    /// Returns true if a container of any host has the address
    pub(crate) fn is_used(&self, cluster: &Cluster, address: u32) -> bool {
        self.is_held(address) || cluster.is_used_elsewhere(address)
    }

    /// Returns when to call [`Allocation::step`] although nothing changed
    pub(crate) fn poll_timeout(&self, cluster: &Cluster) -> Option<Instant> {
        let retries = self
            .searches
            .values()
            .filter_map(|search| search.poll_timeout(cluster));
        let releases = self.dormant.values().map(|terms| terms.until);
        let votes = self.requests.iter().filter_map(|request| request.ping_voters_at);
        retries
            .chain(releases)
            .chain(votes)
            .chain(self.requests.iter().filter_map(|request| request.avoids_until))
            .chain(self.pings.poll_timeout(cluster))
            .min()
    }

    /// Grants requests that can be served, and requests addresses for the others from their owners
    pub(crate) fn step(&mut self, cluster: &mut Cluster, now: Instant) {
        for gained in cluster.take_gained() {
            // Requests that still lack addresses ask for them again.
            let searches = self.searches.iter_mut();
            for (_, search) in searches.filter(|(wanted, _)| wanted.span.meet(gained).is_some()) {
                *search = Search::default();
            }
        }
        self.pings.review(cluster, now);
        self.answer_checks(cluster, now);
        self.spread(cluster, now);
        let mut lacking = BTreeSet::new();
        for mut request in std::mem::take(&mut self.requests) {
            request.has_stopped_avoiding |= request.avoids_until.take_if(|until| *until <= now).is_some();
            match self.serve(cluster, &mut request, now) {
                Outcome::Done(output) => {
                    cluster.outbox().defer(output);
                    cluster.outbox().mark_changed();
                    continue;
                }
                Outcome::Waits(Waits::Vote) => self.await_vote(cluster, &mut request, now),
                Outcome::Waits(waits) => request.waits = waits,
                Outcome::Lacks(wanted) => {
                    lacking.insert(wanted);
                    let requested = self.searches.get(&wanted).and_then(Search::awaited);
                    request.waits = requested.map_or_else(
                        || self.waits_without_donor(cluster, wanted.span),
                        |donor| Waits::Answer(donor.name),
                    );
                }
            }
            self.requests.push(request);
        }
        if lacking.is_empty() && !cluster.has_left() && cluster.may_allocate(now) {
            lacking.extend(self.lacking_reserves(cluster));
        }
        self.search(cluster, &lacking, now);
    }

    /// Pings the voters if they are slow to decide: one that cannot store its vote is as good as unreachable
    fn await_vote(&mut self, cluster: &Cluster, request: &mut Request, now: Instant) {
        if std::mem::replace(&mut request.waits, Waits::Vote) != Waits::Vote {
            request.ping_voters_at = Some(model::later(now, cluster.config().timers.settle));
        }
        if request.ping_voters_at.take_if(|at| *at <= now).is_some() {
            for voter in cluster.electorate().live() {
                self.ping(cluster, *voter, now);
            }
        }
    }

    fn serve(&mut self, cluster: &mut Cluster, request: &mut Request, now: Instant) -> Outcome {
        let ticket = request.ticket;
        if let Kind::Subnet(subnet) | Kind::Address(subnet) = request.kind
            && let Some(holder) = self.awaited_holder(Span::of(subnet))
        {
            return Outcome::Waits(Waits::Answer(holder.name));
        }
        match (&request.kind, &request.container) {
            (Kind::First, _) if cluster.configuration().is_some() => Outcome::Done(Output::Primed { ticket }),
            (Kind::Removal(removal), _) if cluster.detector().reaches(removal.name) => {
                let why = Refusal::Reachable(removal.name);
                Outcome::Done(Output::Refused { ticket, why })
            }
            (Kind::Removal(removal), _) => {
                if !removal
                    .owners
                    .iter()
                    .all(|owner| cluster.removed().contains(*owner))
                {
                    if cluster.can_decide_without(self.silent_owners()) {
                        return Outcome::Waits(Waits::Vote);
                    }
                    cluster.remove_without_quorum(&removal.owners);
                }
                let addresses = removal.addresses;
                Outcome::Done(Output::Removed { ticket, addresses })
            }
            _ if cluster.configuration().is_none() => Outcome::Waits(Waits::Consensus),
            _ if !cluster.may_allocate(now) => Outcome::Waits(Waits::Fence),
            (&Kind::Subnet(subnet), Some(container)) => {
                let container = container.clone();
                self.serve_subnet(cluster, request, &container, subnet, now)
            }
            (Kind::Address(address), Some(container)) => {
                self.serve_address(cluster, ticket, container, *address, now)
            }
            (Kind::Subnet(_) | Kind::Address(_) | Kind::First, _) => Outcome::Waits(Waits::Consensus),
        }
    }

    fn serve_subnet(
        &mut self,
        cluster: &mut Cluster,
        request: &mut Request,
        container: &ContainerId,
        subnet: Ipv4Network,
        now: Instant,
    ) -> Outcome {
        let ticket = request.ticket;
        if let Some(address) = self.resume_in(container, subnet) {
            return Outcome::Done(Output::Granted { ticket, address });
        }
        let Some(hosts) = Span::hosts(subnet) else {
            let why = Refusal::TooSmall(subnet);
            return Outcome::Done(Output::Refused { ticket, why });
        };
        match self.choose(cluster, request, subnet, hosts, now) {
            Choice::Own(address) => {
                Outcome::Done(self.grant(cluster, ticket, container, address, subnet.prefix()))
            }
            Choice::Ask(wanted) => Outcome::Lacks(wanted),
        }
    }

    fn serve_address(
        &mut self,
        cluster: &mut Cluster,
        ticket: Ticket,
        container: &ContainerId,
        address: Ipv4Network,
        now: Instant,
    ) -> Outcome {
        let at = u32::from(address.ip());
        let wanted = Wanted {
            exact: true,
            ..Wanted::some(Need::Container, Span::one(at))
        };
        if self.dormant.contains_key(&at) {
            return Outcome::Done(self.grant(cluster, ticket, container, at, address.prefix()));
        }
        if let Some(held) = self.held.get(&at) {
            return Outcome::Done(answer_to_held(ticket, container, address, &held.container));
        }
        if let Some(peer) = self.searches.get(&wanted).and_then(Search::used_by) {
            let why = Refusal::OwnedByPeer { address, peer };
            return Outcome::Done(Output::Refused { ticket, why });
        }
        let rival = cluster.contest(at, now).and_then(|contest| match contest {
            Contest::AbsentOwner(peer) => Some(peer),
            Contest::AbsentVoters(peers) => peers.first().copied(),
        });
        if let Some(peer) = rival {
            let why = Refusal::OwnedByPeer { address, peer };
            return Outcome::Done(Output::Refused { ticket, why });
        }
        if cluster.own(at).is_some() {
            if !cluster.is_sure(now) {
                return Outcome::Waits(Waits::Fence);
            }
            return Outcome::Done(self.grant(cluster, ticket, container, at, address.prefix()));
        }
        Outcome::Lacks(wanted)
    }

    /// Returns the address that the container has in the subnet, or that is kept for it there
    fn resume_in(&mut self, container: &ContainerId, subnet: Ipv4Network) -> Option<Ipv4Network> {
        let hosts = Span::hosts(subnet)?;
        let is_fixed = |address: &u32| self.dormant.get(address).is_some_and(|terms| terms.is_fixed);
        let mut held = self.held.range(hosts.first..=hosts.last);
        let (&address, _) =
            held.find(|(address, held)| held.container == *container && !is_fixed(address))?;
        self.wake(address);
        Ipv4Network::new(Ipv4Addr::from(address), subnet.prefix()).ok()
    }

    fn grant(
        &mut self,
        cluster: &mut Cluster,
        ticket: Ticket,
        container: &ContainerId,
        address: u32,
        prefix: u8,
    ) -> Output {
        let address = Ipv4Addr::from(address);
        let network = Ipv4Network::new(address, prefix).unwrap_or_else(|_| Ipv4Network::from(address));
        let container = container.clone();
        self.hold(cluster, Held { container, network });
        let address = network;
        Output::Granted { ticket, address }
    }

    fn hold(&mut self, cluster: &mut Cluster, held: Held) {
        let address = held.network.ip();
        cluster.outbox().persist_address(address, Some(held.clone()));
        cluster.outbox().mark_changed();
        self.wake(address.into());
        self.held.insert(address.into(), held);
        self.spread_blocks.clear();
    }

    fn free(&mut self, cluster: &mut Cluster, address: u32) {
        self.held.remove(&address);
        self.spread_blocks.clear();
        self.displaced.remove(&address);
        self.dormant.remove(&address);
        cluster.outbox().persist_address(address.into(), None);
        cluster.outbox().mark_changed();
    }

    /// Writes requests, free and used addresses to this peer's record
    pub(crate) fn report(&self, cluster: &Cluster, record: &mut Record) {
        record.requests_start = cluster.configuration().is_none() && self.has_requests();
        record.requests.clone_from(&self.transfers);
        record.has_free = !cluster.has_left() && self.has_free(cluster);
        record.uses = if cluster.has_left() {
            vec![]
        } else {
            self.foreign_uses(cluster)
        };
    }

    /// Returns addresses of containers here that another peer owns, or that containers elsewhere use as well
    fn foreign_uses(&self, cluster: &Cluster) -> Vec<u32> {
        let is_foreign =
            |address: &u32| cluster.own(*address).is_none() || cluster.is_used_elsewhere(*address);
        let held = self.held_within(cluster.range()).filter(is_foreign);
        held.take(MAX_USES).collect()
    }

    /// Reports addresses that containers of another peer have as well
    pub(crate) fn report_conflicts(&mut self, cluster: &mut Cluster) {
        let conflicts = self.held.iter().flat_map(|(address, held)| {
            let users = cluster.records().uses().of(*address, cluster.me());
            users.map(|user| Conflict {
                address: (*address).into(),
                container: held.container.clone(),
                peer: user.name,
            })
        });
        let conflicts: BTreeSet<Conflict> = conflicts.collect();
        for new in conflicts.difference(&self.conflicts).cloned() {
            let Conflict {
                address,
                container,
                peer,
            } = new;
            cluster.outbox().event(Event::Conflict {
                address,
                container,
                peer,
            });
        }
        self.conflicts = conflicts;
    }
}

/// Answers a request for an address that a container of this host has
fn answer_to_held(
    ticket: Ticket,
    container: &ContainerId,
    address: Ipv4Network,
    holder: &ContainerId,
) -> Output {
    if holder == container {
        return Output::Granted { ticket, address };
    }
    let why = Refusal::OwnedByContainer {
        address: address.ip(),
        container: holder.clone(),
    };
    Output::Refused { ticket, why }
}

#[cfg(test)]
mod tests;
