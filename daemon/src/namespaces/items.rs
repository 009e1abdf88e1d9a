//! Writes, reads and removes each kind of [`Item`] in the kernel.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context as _, Result};
use api::InterfaceRoute;
use endpoints::wanted::{Device, Item, PolicyRules, RouteRules, RouterAddresses, Routing};
use link::{Links, NetlinkError, Netns, PolicyRouting, Route, sysctl};
use netfilter::fences;
use netfilter::network_policy::outside;
use netfilter::redirect::{self, Redirection};
use netfilter::router;
use netfilter::tables::{GuestTables, Tables};
use netlink::netfilter::OldConnections;

use super::namespace::Namespace;

/// The namespace that has an item
#[derive(Debug, Clone)]
pub(crate) enum Site {
    Host(Links, Tables),
    Container(Namespace),
}

/// A number that changes with an item in the kernel; none if the item is missing
pub(super) type Fingerprint = Option<u64>;

/// The fingerprint of an item that can only be there or not
const PRESENT: Fingerprint = Some(0);

/// Seconds for which a router's addresses outlast a weaved without which the host forwards nothing
const LEASE: u32 = 5;

impl Site {
    /// Writes an item; `redirections` lead to the sockets of its servers
    pub(crate) async fn write(&self, item: &Item, redirections: &[Redirection]) -> Result<Fingerprint> {
        match item {
            Item::Address(device, address) => {
                self.links().await?.add_address(&device.name, *address).await?;
            }
            Item::Route(device, route) => {
                let (links, index) = self.find(device).await?;
                links.add_route(index, kernel_route(route)).await?;
            }
            Item::Ipv6Multicast(device) => {
                let (links, index) = self.find(device).await?;
                links.route_ipv6_multicast(index).await?;
            }
            Item::Routing(wanted) => {
                let (links, wanted) = self.policy_routing(wanted).await?;
                links.set_policy_routing(wanted).await?;
            }
            Item::RouteTable(rules) => self.set_route_table(rules).await?,
            Item::RouterAddresses(wanted) => {
                let (links, places) = self.places(wanted).await?;
                let lease = wanted.lease.map(|_renewal| LEASE);
                links.set_floating_addresses(&places, lease).await?;
            }
            Item::Muted(device) => drop(self.links().await?.ensure_down(&device.name).await?),
            Item::OwnArpOnly(device) => {
                let (links, _index) = self.find(device).await?;
                let written = links.write_sysctls(sysctl::one_of_several(&device.name)).await?;
                written.warnings.into_iter().next().map_or(Ok(()), Err)?;
            }
            // Its server holds its table, which nobody else can change.
            Item::NetworkNames(_) => {}
            Item::Fences(_)
            | Item::Policies(_)
            | Item::NameServers(_)
            | Item::NameFilter(_)
            | Item::Replies(_) => {
                if let Item::NameFilter(_) = item {
                    // The filter listens there, and a namespace that was made by hand has it down.
                    self.links().await?.ensure_up(&"lo".parse()?).await?;
                }
                let first = redirections.first().copied();
                let write = move |item: &Item, tables: GuestTables| {
                    tables.write()?;
                    let fingerprint = tables.fingerprint()?;
                    if let Item::Policies(rules) = item {
                        orient_connections(rules)?;
                    } else if let Item::NameFilter(_) = item {
                        redirect::forget_other_queries(first)?;
                    }
                    Ok(fingerprint)
                };
                return self.with_tables(item, redirections, write).await;
            }
        }
        Ok(PRESENT)
    }

    /// Writes only the new addresses of domains; returns none if the item differs otherwise, or the kernel has changed
    pub(super) async fn update(&self, item: &Item, earlier: &Item, written: Fingerprint) -> Fingerprint {
        let (Item::Policies(_), Some(_)) = (item, written) else {
            return None;
        };
        let earlier = earlier.clone();
        let update = move |_item: &Item, wanted: GuestTables| {
            let before = tables(&earlier, &[]);
            // The new fingerprint must not cover up a change by somebody else.
            let is_updated = before.fingerprint()? == written && wanted.write_elements(&before)?;
            Ok(if is_updated { wanted.fingerprint()? } else { None })
        };
        self.with_tables(item, &[], update).await.ok()?
    }

    /// Reads an item that [is repaired](Item::is_repaired)
    pub(super) async fn read(&self, item: &Item, redirections: &[Redirection]) -> Result<Fingerprint> {
        match item {
            Item::Address(device, address) => {
                let devices = self.links().await?.devices().await?;
                // The kernel takes an IPv6 address only once, whatever its prefix length.
                let is_it = |found: &ipnetwork::IpNetwork| {
                    found == address || (found.is_ipv6() && found.ip() == address.ip())
                };
                let has_it = devices
                    .iter()
                    .any(|found| found.name == device.name && found.addresses.iter().any(is_it));
                Ok(PRESENT.filter(|_present| has_it))
            }
            Item::Route(..) | Item::Ipv6Multicast(_) | Item::OwnArpOnly(_) => Ok(PRESENT),
            // Nobody can change its table, but its server has to end with the container.
            Item::NetworkNames(_) => self.open().map(|_netns| PRESENT),
            Item::Routing(wanted) => {
                let (links, wanted) = self.policy_routing(wanted).await?;
                let is_intact = links.policy_routing().await? == wanted;
                Ok(PRESENT.filter(|_present| is_intact))
            }
            // The owner of the host's tables restores it, and tells whether that has failed.
            Item::RouteTable(rules) => self.set_route_table(rules).await.map(|()| PRESENT),
            Item::RouterAddresses(wanted) => {
                let (links, places) = self.places(wanted).await?;
                let is_intact = links.floating_addresses().await? == places;
                Ok(PRESENT.filter(|_present| is_intact))
            }
            Item::Muted(device) => {
                let port = self.links().await?.link(&device.name).await?;
                Ok(PRESENT.filter(|_present| port.is_none_or(|port| !port.up)))
            }
            Item::Fences(_)
            | Item::Policies(_)
            | Item::NameServers(_)
            | Item::NameFilter(_)
            | Item::Replies(_) => {
                self.with_tables(item, redirections, |_item, tables| Ok(tables.fingerprint()?))
                    .await
            }
        }
    }

    /// Removes an item, if it exists
    pub(crate) async fn remove(&self, item: &Item) -> Result<()> {
        match item {
            Item::Address(device, address) => {
                self.links().await?.remove_address(&device.name, *address).await?;
            }
            Item::Route(device, route) => {
                let links = self.links().await?;
                if let Some(index) = links.index(&device.name).await? {
                    links.remove_route(index, kernel_route(route)).await?;
                }
            }
            Item::Routing(_) => {
                self.links()
                    .await?
                    .set_policy_routing(PolicyRouting::default())
                    .await?
            }
            Item::RouteTable(_) => self.set_route_table(&RouteRules::default()).await?,
            Item::RouterAddresses(_) => {
                self.links()
                    .await?
                    .set_floating_addresses(&BTreeSet::new(), None)
                    .await?
            }
            // These do no harm, and end with their device; only a new attachment brings a muted port up.
            Item::Ipv6Multicast(_) | Item::OwnArpOnly(_) | Item::Muted(_) => {}
            Item::NameFilter(_) => {
                let remove = |_item: &Item, tables: GuestTables| {
                    if tables.exist() {
                        tables.remove()?;
                        redirect::forget_other_queries(None)?;
                    }
                    Ok(())
                };
                self.with_tables(item, &[], remove).await?;
            }
            Item::Fences(_)
            | Item::Policies(_)
            | Item::NameServers(_)
            | Item::NetworkNames(_)
            | Item::Replies(_) => {
                self.with_tables(item, &[], |_item, tables| Ok(tables.remove()?))
                    .await?;
            }
        }
        Ok(())
    }

    pub(super) fn open(&self) -> Result<Netns> {
        match self {
            Self::Host(links, _tables) => Ok(links.netns().try_clone()?),
            Self::Container(namespace) => Ok(namespace.open()?),
        }
    }

    async fn links(&self) -> Result<Links> {
        match self {
            Self::Host(links, _tables) => Ok(links.clone()),
            Self::Container(namespace) => Ok(Links::open_in(&namespace.open()?).await?),
        }
    }

    async fn find(&self, device: &Device) -> Result<(Links, u32)> {
        let links = self.links().await?;
        let index = links.index(&device.name).await?;
        Ok((
            links,
            index.ok_or_else(|| NetlinkError::NoDevice(device.name.to_string()))?,
        ))
    }

    async fn policy_routing(&self, wanted: &Routing) -> Result<(Links, PolicyRouting)> {
        let links = self.links().await?;
        let wanted = super::routing::for_kernel(wanted, &links, matches!(self, Self::Host(..))).await?;
        Ok((links, wanted))
    }

    /// Returns the addresses of a router whose device exists, each after the index of that
    async fn places(&self, wanted: &RouterAddresses) -> Result<(Links, BTreeSet<(u32, IpAddr)>)> {
        let links = self.links().await?;
        let mut places = BTreeSet::new();
        for (device, address) in &wanted.places {
            places.extend(links.index(device).await?.map(|index| (index, *address)));
        }
        Ok((links, places))
    }

    async fn set_route_table(&self, rules: &RouteRules) -> Result<()> {
        let Self::Host(_links, tables) = self else {
            anyhow::bail!("only a host has this table");
        };
        Ok(router::apply(rules, tables).await?)
    }

    /// Runs a job for the tables of an item on a thread in the namespace
    async fn with_tables<T: Send + 'static>(
        &self,
        item: &Item,
        redirections: &[Redirection],
        job: impl FnOnce(&Item, GuestTables) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let item = item.clone();
        let redirections = redirections.to_vec();
        let run = move || job(&item, tables(&item, &redirections));
        self.open()?.run(run).await?
    }
}

fn tables(item: &Item, redirections: &[Redirection]) -> GuestTables {
    match item {
        Item::Fences(wanted) => fences::tables(&wanted.fences, wanted.host, wanted.prefix),
        Item::Policies(wanted) => outside::tables(&wanted.rules, &wanted.spared, wanted.audits),
        Item::NameServers(_) => redirect::tables(redirections),
        Item::NameFilter(_) => redirect::all_queries(redirections.first().copied()),
        Item::NetworkNames(_) => redirect::left_before_docker(),
        Item::Replies(rules) => router::replies::tables(rules),
        Item::Address(..)
        | Item::RouteTable(_)
        | Item::RouterAddresses(_)
        | Item::Muted(_)
        | Item::Route(..)
        | Item::Ipv6Multicast(_)
        | Item::Routing(_)
        | Item::OwnArpOnly(_) => GuestTables::default(),
    }
}

/// Tells conntrack in the calling thread's namespace who the servers of the connections are that the rules judge
fn orient_connections(wanted: &PolicyRules) -> Result<()> {
    let prefix = wanted.rules.ipv6.as_ref().map(|(twins, _rules)| twins.prefix());
    let is_judged = |address: IpAddr| match address {
        _ if address.is_loopback() => false,
        IpAddr::V4(address) => !wanted.addresses.contains(&address),
        IpAddr::V6(address) => prefix.is_some_and(|prefix| !prefix.contains(address)),
    };
    let mut sockets = netlink::tcp_sockets().context("cannot list its sockets")?;
    sockets.retain(|socket| is_judged(socket.local.ip()));
    if sockets.is_empty() {
        return Ok(());
    }
    let table = OldConnections::open()?;
    for (client, server) in sockets.iter().map(netlink::TcpSocket::ends) {
        if !table.correct(client, server)? {
            table.add(client, server, 0)?;
        }
    }
    Ok(())
}

pub(crate) const fn kernel_route(route: &InterfaceRoute) -> Route {
    Route {
        destination: route.destination,
        gateway: route.gateway,
        metric: route.metric,
    }
}
