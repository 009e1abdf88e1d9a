//! The server for a container whose policies list domains. It gets all of its lookups, whichever server they are for.
//!
//! | name | reply |
//! |---|---|
//! | of the network, or for a pod of its cluster | as without the policies |
//! | listed | that of an upstream server, once its addresses are allowed |
//! | any other | NXDOMAIN, unless the policies let the container ask for any name |
//!
//! Docker's resolver gets no query, since it would forward it.

use std::fmt::Debug;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use dns::docker_resolver::{Verdict, verdict};
use dns::filtered::{Lookup, Resolution, is_truncated};
use dns::{Answer, Transport};
use endpoints::wanted::NameFilter;
use futures_util::future::BoxFuture;
use rand::rngs::StdRng;

use super::clients::Forwarding;
use super::responder::Responder;

/// The policies of containers, each of which is known by one of its addresses
pub trait NamePolicies: Debug + Send + Sync {
    /// Decides about a lookup, which a rule for one of these servers would open; none if the policies are unknown
    fn treat<'a>(
        &'a self,
        client: Ipv4Addr,
        name: &'a str,
        servers: &'a [SocketAddr],
    ) -> BoxFuture<'a, Option<Treatment>>;

    /// Notes that a lookup was refused, or would have been
    fn report_refusal(&self, client: Ipv4Addr, name: &str);

    /// Allows the addresses at the end of a chain of aliases if a rule lists one; returns false if that has failed
    fn allow<'a>(
        &'a self,
        client: Ipv4Addr,
        names: &'a [String],
        addresses: &'a [Ipv4Addr],
    ) -> BoxFuture<'a, bool>;

    /// Returns the address of the cluster's DNS Service, and the domain of its own names
    fn cluster_dns(&self) -> Option<(SocketAddr, String)>;
}

/// The decision about a lookup
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    /// The container may connect to the IPv4 addresses of the name, and to no others
    Listed,
    /// The container may know the answer
    Forwarded,
    /// The same, but it would be refused if policies were enforced
    Audited,
    /// No other server learns of the lookup
    Refused,
}

/// The filter of one container
#[derive(Debug)]
pub(super) struct Filter {
    pub(super) container: NameFilter,
    pub(super) policies: Arc<dyn NamePolicies>,
    /// The zone has the names of the network
    pub(super) has_zone: bool,
}

impl Filter {
    /// Returns the reply to a query; none for a failure
    pub(super) async fn reply(
        &self,
        responder: &Responder,
        query: &[u8],
        transport: Transport,
        rng: &mut StdRng,
    ) -> Option<Vec<u8>> {
        let lookup = match Lookup::read(query, transport) {
            Ok(lookup) => lookup,
            Err(reply) => return reply,
        };
        let client = self.container.client;
        let cluster = self
            .container
            .is_pod
            .then(|| self.policies.cluster_dns())
            .flatten();
        if let Some((server, domain)) = &cluster
            && (is_within(lookup.name(), domain) || lookup.is_private_reverse())
        {
            let resolution = resolve(responder, &lookup, vec![*server], rng).await;
            // A Service of the type ExternalName is an alias, perhaps of a listed name.
            return self.allowed_reply(resolution, 1).await;
        }
        let has_zone = self.has_zone && !self.container.is_pod;
        if has_zone
            && let Answer::Reply(reply) =
                responder.answer_inside(&self.container, false, query, transport, rng)
        {
            return Some(reply);
        }
        let servers = match cluster {
            Some((server, _domain)) => vec![server],
            None => responder.servers_for(&Forwarding::AsDocker),
        };
        // On an internal network, only the list opens lookups. The container may have a second network with a way out.
        let is_internal = self.container.server == Some(docker::create::INTERNAL_DNS);
        let openable = if is_internal { &[] } else { &servers[..] };
        let treatment = self.policies.treat(client, lookup.name(), openable).await?;
        let reply = match treatment {
            Treatment::Refused => Some(lookup.no_name()),
            Treatment::Listed if lookup.asks_for_other_addresses() => Some(lookup.no_records()),
            Treatment::Listed | Treatment::Forwarded | Treatment::Audited => {
                self.allowed_reply(resolve(responder, &lookup, servers, rng).await, 0)
                    .await
            }
        };
        // In Docker, the container has no search domain of weaved, by which it would find a name with dots.
        if has_zone
            && self.container.sandbox.is_some()
            && treatment != Treatment::Listed
            && reply
                .as_deref()
                .is_none_or(|reply| verdict(reply) == Verdict::Nothing)
            && let Answer::Reply(reply) =
                responder.answer_inside(&self.container, true, query, transport, rng)
        {
            return Some(reply);
        }
        if matches!(treatment, Treatment::Refused | Treatment::Audited) {
            self.policies.report_refusal(client, lookup.name());
        }
        reply
    }

    /// Returns a reply once the policies allow its addresses, if they list a name of its chain from the `first` on
    async fn allowed_reply(&self, resolution: Option<Resolution>, first: usize) -> Option<Vec<u8>> {
        let Resolution {
            names,
            addresses,
            reply,
            ..
        } = resolution?;
        let is_allowed = self
            .policies
            .allow(self.container.client, &names[first..], &addresses);
        is_allowed.await.then_some(reply)
    }
}

/// Asks upstream servers, over TCP if a datagram is too small for the answer
async fn resolve(
    responder: &Responder,
    lookup: &Lookup,
    servers: Vec<SocketAddr>,
    rng: &mut StdRng,
) -> Option<Resolution> {
    let query = lookup.upstream_query();
    let mut reply = responder
        .ask(&query, servers.clone(), Transport::Udp, rng)
        .await?;
    if is_truncated(&reply) {
        reply = responder.ask(&query, servers, Transport::Tcp, rng).await?;
    }
    lookup.resolve(&reply)
}

fn is_within(name: &str, domain: &str) -> bool {
    let before = name.strip_suffix(domain);
    before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
}
