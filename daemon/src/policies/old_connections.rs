//! TCP connections whose start conntrack has not seen: the sockets of the container tell who their server is.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use api::{PolicyMode, PortProtocol};
use endpoints::Record;
use endpoints::floating::RouteUse;
use ipnetwork::IpNetwork;
use netlink::TcpSocket;
use netlink::netfilter::OldConnections;
use policy::Opening;

use super::guests::{self, Ends};
use super::{InForce, Policies};
use crate::namespaces::namespace::Namespace;

/// Source and destination of a segment
pub(super) type Segment = (SocketAddr, SocketAddr);

/// Seconds for which an entry lasts that only lets a segment get its reset
const FOR_RESET: u32 = 10;

/// Seconds for which the entry for a guest waits for the next segment
const FOR_GUEST: u32 = 150;

/// A connection whose entry in conntrack has to be right
struct Entry {
    client: SocketAddr,
    server: SocketAddr,
    /// A missing entry is added; one that needs NAT has to come from the client's next segment
    is_added: bool,
    mark: u32,
    seconds: Option<u32>,
}

/// Returns the connections of a container
pub(super) async fn sockets(record: &Record) -> Result<Vec<TcpSocket>, String> {
    let Some(namespace) = Namespace::of(record) else {
        return Ok(Vec::new());
    };
    let mut sockets = namespace.visit(|| Ok(netlink::tcp_sockets()?)).await?;
    sockets.retain(|socket| !socket.local.ip().is_loopback() && socket.local.ip() != socket.remote.ip());
    Ok(sockets)
}

impl Policies {
    /// Gives all connections of the isolated containers with these ends on the host their right entries
    pub(super) async fn orient_all(&self, in_force: &InForce, devices: &BTreeSet<&str>) {
        let records = self.0.parts.endpoints.borrow().clone();
        for record in records
            .iter()
            .filter(|record| devices.contains(record.host_if.as_str()))
        {
            self.orient(in_force, record, None).await;
        }
    }

    /// Does the same for all isolated containers, after entries have been removed
    pub(crate) async fn orient_isolated(&self) {
        let in_force = self.in_force();
        self.orient_all(&in_force, &in_force.isolated()).await;
    }

    /// Does the same for the connections of some segments
    pub(super) async fn orient_segments(&self, segments: &BTreeSet<Segment>) {
        let (in_force, records) = (self.in_force(), self.0.parts.endpoints.borrow().clone());
        let ends: BTreeSet<IpAddr> = segments
            .iter()
            .flat_map(|(from, to)| [from.ip(), to.ip()])
            .collect();
        let isolated = in_force.isolated();
        for record in records
            .iter()
            .filter(|record| isolated.contains(record.host_if.as_str()))
        {
            if record.addresses.iter().any(|own| ends.contains(&own.ip())) {
                self.orient(&in_force, record, Some(segments)).await;
            }
        }
    }

    async fn orient(&self, in_force: &InForce, record: &Record, only: Option<&BTreeSet<Segment>>) {
        let written = async {
            let sockets = sockets(record).await?;
            let without_socket = without_socket(record, only, &sockets);
            let of_guests = guests::possible_ends(record, &without_socket).await;
            let of_guests = of_guests.map_err(|error| format!("{error:#}"))?;
            let entries = self.entries(in_force, record, &sockets, only, &of_guests);
            if entries.is_empty() {
                return Ok(());
            }
            let written = tokio::task::spawn_blocking(move || write(&entries)).await;
            written
                .map_err(Into::into)
                .flatten()
                .map_err(|error| error.to_string())
        };
        // The warning is not repeated for each retransmission.
        let level = if only.is_none() {
            log::Level::Warn
        } else {
            log::Level::Debug
        };
        if let Err(cause) = written.await {
            log::log!(
                level,
                "container {}: its connections that are older than its policies have to reconnect: {cause}",
                record.id
            );
        }
    }

    fn entries(
        &self,
        in_force: &InForce,
        record: &Record,
        sockets: &[TcpSocket],
        only: Option<&BTreeSet<Segment>>,
        of_guests: &BTreeMap<Segment, Vec<Ends>>,
    ) -> Vec<Entry> {
        let judged = record
            .addresses
            .iter()
            .filter(|address| address.is_ipv4() || record.is_derived(address));
        let own = Vec::from_iter(judged.map(IpNetwork::ip));
        let is_on_link = |address: IpAddr| record.addresses.iter().any(|it| it.contains(address));
        let view = self.0.parts.namespaces.view();
        // Another host translates these connections, so their entries here need no NAT.
        let is_behind_router = |peer: IpAddr| {
            let mut routes = view.floating.routes.iter();
            let route = routes.find(|route| {
                route.listed.prefix.contains(peer)
                    && matches!(view.floating.use_of(route, record), RouteUse::Routed(_))
            });
            route.is_some_and(|route| !route.is_held)
        };
        let has_datapath = !self.0.parts.datapath.capabilities().passes_netfilter;
        let exposed = in_force
            .details_of(self.0.parts.name)
            .map_or(&[][..], |it| &it.exposed);
        let is_host = |peer: IpAddr| {
            let twin = record.ipv6_prefix.and_then(|prefix| prefix.ipv4_of(peer));
            exposed.iter().any(|own| *own == peer || Some(*own) == twin)
        };
        let forbidden = |client: SocketAddr, server| {
            Opening::new(client.ip(), server, PortProtocol::Tcp as u8)
                .filter(|opening| !in_force.judge(*opening).allowed)
        };
        let bypasses_host = |peer: IpAddr| match is_on_link(peer) {
            true => !is_host(peer),
            false => is_behind_router(peer) && !view.is_routed_by_host(record),
        };
        let entry = |(client, server), peer: IpAddr| Entry {
            client,
            server,
            is_added: true,
            mark: match has_datapath && bypasses_host(peer) {
                true => dataplane::DIRECT_MARK,
                false => 0,
            },
            seconds: None,
        };
        let mut unanswered = only.cloned().unwrap_or_default();
        let mut entries = Vec::new();
        for socket in sockets.iter().filter(|socket| own.contains(&socket.local.ip())) {
            let has_arrived = unanswered.remove(&(socket.remote, socket.local));
            if !(has_arrived || only.is_none_or(|only| only.contains(&(socket.local, socket.remote)))) {
                continue;
            }
            let (client, server) = socket.ends();

            // Its next segment is not new, and so the rules of an audit do not report it.
            if self.0.parts.mode == PolicyMode::Audit
                && let Some(opening) = forbidden(client, server)
            {
                self.record_denial_in(opening, in_force);
            }
            let peer = socket.remote.ip();
            entries.push(Entry {
                is_added: has_arrived || socket.is_server || is_on_link(peer) || is_behind_router(peer),
                ..entry((client, server), peer)
            });
        }
        for (segment @ (from, to), possible) in of_guests {
            unanswered.remove(segment);
            let peer = if own.contains(&to.ip()) { from } else { to };
            let allowed = possible
                .iter()
                .find(|(client, server)| forbidden(*client, *server).is_none());
            // As for a socket, a guest's connection to another network gets its entry from its own segment, with NAT.
            if let Some(ends @ (client, _server)) = allowed
                && (client != from || peer == from || is_on_link(peer.ip()))
            {
                // The next segment gives it the usual time. Retransmissions can be two minutes apart.
                entries.push(Entry {
                    seconds: Some(FOR_GUEST),
                    ..entry(*ends, peer.ip())
                });
            }
        }
        // The container has lost such a connection, and tells its peer so if that may reach it.
        for (from, to) in unanswered
            .into_iter()
            .filter(|(_from, to)| own.contains(&to.ip()))
        {
            if forbidden(from, to).is_none() {
                entries.push(Entry {
                    seconds: Some(FOR_RESET),
                    ..entry((from, to), from.ip())
                });
            }
        }
        entries
    }
}

/// Returns the segments from or to a container that belong to none of its sockets
fn without_socket(
    record: &Record,
    segments: Option<&BTreeSet<Segment>>,
    sockets: &[TcpSocket],
) -> BTreeSet<Segment> {
    let is_own = |end: &SocketAddr| record.addresses.iter().any(|own| own.ip() == end.ip());
    let mut segments = segments.cloned().unwrap_or_default();
    segments.retain(|(from, to)| is_own(from) || is_own(to));
    for socket in sockets {
        segments.remove(&(socket.local, socket.remote));
        segments.remove(&(socket.remote, socket.local));
    }
    segments
}

fn write(entries: &[Entry]) -> std::io::Result<()> {
    let table = OldConnections::open()?;
    for entry in entries {
        let (client, server) = (entry.client, entry.server);
        match entry.seconds {
            Some(seconds) => table.add_for(seconds, client, server, entry.mark)?,
            None if !table.correct(client, server)? && entry.is_added => {
                table.add(client, server, entry.mark)?
            }
            None => {}
        }
    }
    Ok(())
}
