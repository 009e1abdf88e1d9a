//! Addresses of this host on the network, and the masquerading rules for them.
//!
//! The wanted state is on disk. Each start restores the addresses and rules. After a change by another program, this
//! module restores the addresses, and [`Tables`] the rules.

mod alias;
mod ipv6;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api::{ApiError, ErrorKind, ExposeScope, ExposeTo, HOST_CONTAINER, RepairKind};
use arc_swap::ArcSwap;
use ipnetwork::{IpNetwork, Ipv4Network};
use link::{LinkEvent, Links, NetlinkError};
use model::{IfName, Mac};
use netfilter::masquerade::{Masquerade, ServiceClients, Translator};
use netfilter::tables::Tables;
use serde::{Deserialize, Serialize};
use service::repairs::Repairs;
use store::{Slot, Store, Written};
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

pub(crate) use self::alias::Alias;
use crate::addresses::dns_addresses::ListenAddresses;
use crate::dual_stack::DualStack;

/// Returns [`HOST_CONTAINER`] as an id
pub(crate) fn host_container() -> Result<model::ContainerId, ApiError> {
    let internal = |error: model::ContainerIdError| ApiError::new(ErrorKind::Internal, error.to_string());
    HOST_CONTAINER.parse().map_err(internal)
}

/// Delay before a check: a program that flushes addresses often replaces them right after
const QUIET: Duration = Duration::from_millis(100);
/// Delay before another attempt after a failure
const RETRY: Duration = Duration::from_secs(5);

/// An address of this host
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exposure {
    pub(crate) address: IpNetwork,
    pub(crate) masquerade: bool,
    /// It is the gateway of a network that this host must not connect to others
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) apart: bool,
}

/// Addresses of this host on the network
#[derive(Debug, Clone)]
pub(crate) struct HostLeg(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    links: Links,
    store: Arc<Store>,
    tables: Tables,
    /// Range of container addresses, in addition to the subnets of the host's own addresses
    range: Option<Ipv4Network>,
    /// Addresses of the DNS server, which include the exposed ones
    listen_addresses: ListenAddresses,
    repairs: Repairs,
    translator: Translator,
    service_clients: ServiceClients,
    dual_stack: DualStack,
    /// Locked while an address is found or made that serves as a gateway
    gateway: Mutex<()>,
    /// Locked during a change
    state: Mutex<State>,
    /// Addresses after the last change, for readers that must not wait
    published: ArcSwap<Vec<Exposure>>,
    /// Sources that reach containers through this host; none without addresses
    exposed: watch::Sender<Option<ExposeTo>>,
}

#[derive(Debug, Default)]
struct State {
    exposures: BTreeMap<IpNetwork, Exposure>,
    /// Sources that reach containers through this host
    to: ExposeTo,
    name: Option<String>,
}

impl HostLeg {
    /// Restores the addresses of the previous run
    pub(crate) async fn open(
        links: Links,
        store: Arc<Store>,
        tables: Tables,
        (range, dual_stack): (Option<Ipv4Network>, DualStack),
        listen_addresses: ListenAddresses,
        repairs: Repairs,
        (translator, service_clients): (Translator, ServiceClients),
    ) -> anyhow::Result<Self> {
        let kept: Vec<Exposure> = store.value(Slot::EXPOSURES)?.unwrap_or_default();
        let name = store.value(Slot::EXPOSED_NAME)?;

        let to: ExposeTo = store.value(Slot::EXPOSED_TO)?.unwrap_or_default();
        let exposed = watch::Sender::new((!kept.is_empty()).then(|| to.clone()));
        let published = ArcSwap::from_pointee(kept.clone());
        let exposures = kept.into_iter().map(|exposure| (exposure.address, exposure));
        let leg = Self(Arc::new(Inner {
            links,
            store,
            tables,
            range,
            listen_addresses,
            repairs,
            translator,
            service_clients,
            dual_stack,
            gateway: Mutex::default(),
            state: Mutex::new(State {
                exposures: exposures.collect(),
                to,
                name,
            }),
            published,
            exposed,
        }));
        leg.remove_former_prefix().await;
        leg.restore().await;
        let state = leg.0.state.lock().await;
        leg.0.publish(&state);
        let _repeated = leg.0.write_rules(&state.exposures, &state.to).await;
        drop(state);
        Ok(leg)
    }

    /// Returns the device with the addresses
    pub(crate) fn device(&self) -> &IfName {
        self.0.device()
    }

    /// Returns the DNS name of the addresses
    pub(crate) async fn name(&self) -> Option<String> {
        self.0.state.lock().await.name.clone()
    }

    /// Sets the DNS name of the addresses
    pub(crate) async fn set_name(&self, name: &str) -> Result<(), ApiError> {
        let mut state = self.0.state.lock().await;
        state.name = Some(name.to_owned());
        let written = self.0.store.put(Slot::EXPOSED_NAME, &name);
        drop(state);
        written.wait().await.map_err(|error| {
            let why = store::line(error);
            not_on_disk(format!(
                "the addresses are called {name}, but after a restart they may not be: {why}"
            ))
        })
    }

    /// Returns the addresses, without the derived ones
    pub(crate) fn addresses(&self) -> Vec<IpNetwork> {
        self.0
            .published
            .load()
            .iter()
            .map(|exposure| exposure.address)
            .collect()
    }

    /// Returns true if the subnet of one of the addresses is masqueraded
    pub(crate) fn masquerades(&self, address: IpNetwork) -> bool {
        let all = self.0.published.load();
        all.iter()
            .any(|exposure| exposure.address == address && exposure.masquerade)
    }

    /// Waits until no other task looks for a gateway
    pub(crate) async fn lock_gateway(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.0.gateway.lock().await
    }

    /// Returns the sources that reach containers through this host
    pub(crate) fn to(&self) -> ExposeTo {
        self.0.exposed.borrow().clone().unwrap_or_default()
    }

    /// Returns a receiver for these sources; none without addresses
    pub(crate) fn exposed(&self) -> watch::Receiver<Option<ExposeTo>> {
        self.0.exposed.subscribe()
    }

    /// Returns the MAC address of the device
    pub(crate) async fn mac(&self) -> Option<Mac> {
        let link = self.0.links.link(self.device()).await.ok().flatten()?;
        link.mac
    }

    /// Adds addresses, and sets the sources that reach containers if `to` is given; returns warnings for people
    pub(crate) async fn expose(
        &self,
        addresses: &[IpNetwork],
        masquerade: bool,
        to: Option<ExposeTo>,
    ) -> Result<Vec<String>, ApiError> {
        let inner = &*self.0;
        let mut state = inner.state.lock().await;
        inner.dual_stack.settle().await?;
        let mut wanted = state.exposures.clone();
        for address in addresses {
            let exposure = Exposure {
                address: *address,
                masquerade: masquerade && address.is_ipv4(),
                apart: wanted.get(address).is_some_and(|known| known.apart),
            };
            wanted.insert(*address, exposure);
        }
        let to = to.unwrap_or_else(|| state.to.clone());
        // The rules come first: without them, the host would send from addresses that nobody outside can reach.
        if let Err(error) = inner.write_rules(&wanted, &to).await {
            inner.revert(&[], &state).await;
            return Err(error);
        }
        for address in &inner.dual_stack.with_derived(addresses) {
            let added = inner.links.add_address(inner.device(), *address).await;
            if let Err(error) = added {
                inner.revert(addresses, &state).await;
                let error = anyhow::Error::from(error).context(format!("cannot add {address}"));
                return Err(ApiError::new(ErrorKind::Internal, format!("{error:#}")));
            }
        }
        let to_written = inner.store.put(Slot::EXPOSED_TO, &to);
        let written = inner.persist(&wanted).wait().await;
        if let Err(error) = match written {
            Ok(()) => to_written.wait().await,
            Err(error) => Err(error),
        } {
            inner.revert(addresses, &state).await;
            inner.persist(&state.exposures).later();
            inner.store.put(Slot::EXPOSED_TO, &state.to).later();
            let why = store::line(error);
            return Err(not_on_disk(format!("nothing was exposed: {why}")));
        }
        state.exposures = wanted;
        state.to = to;
        inner.publish(&state);
        drop(state);
        inner.dual_stack.publish().await;
        self.forward_ipv6();
        let mut warnings = Vec::new();
        if let Err(error) = inner.announce(&inner.dual_stack.with_derived(addresses)).await {
            warnings.push(format!("the addresses were not announced: {error:#}"));
        }
        if masquerade && !link::sysctl::forwards_ipv4() {
            warnings.push(
                "this host does not forward IPv4, so containers reach only this host by it; set net.ipv4.ip_forward=1"
                    .to_owned(),
            );
        }
        Ok(warnings)
    }

    /// Stops routing between the subnet of an address and the other subnets of containers
    pub(crate) async fn keep_apart(&self, gateway: std::net::Ipv4Addr) -> Result<(), ApiError> {
        let inner = &*self.0;
        let mut state = inner.state.lock().await;
        let mut wanted = state.exposures.clone();
        for exposure in wanted.values_mut() {
            exposure.apart |= exposure.address.ip() == gateway;
        }
        if wanted == state.exposures {
            return Ok(());
        }
        inner.write_rules(&wanted, &state.to).await?;
        inner
            .persist(&wanted)
            .wait()
            .await
            .map_err(|error| not_on_disk(store::line(error)))?;
        state.exposures = wanted;
        inner.publish(&state);
        Ok(())
    }

    /// Returns the addresses of [`Self::keep_apart`]
    pub(crate) fn kept_apart(&self) -> Vec<IpNetwork> {
        let all = self.0.published.load();
        let apart = all.iter().filter(|exposure| exposure.apart);
        apart.map(|exposure| exposure.address).collect()
    }

    /// Removes addresses; returns those that existed
    pub(crate) async fn hide(&self, addresses: &[IpNetwork]) -> Result<Vec<IpNetwork>, ApiError> {
        let inner = &*self.0;
        let mut state = inner.state.lock().await;
        let had = |address: &IpNetwork| state.exposures.contains_key(address);
        let gone: Vec<IpNetwork> = addresses.iter().copied().filter(had).collect();
        if gone.is_empty() {
            return Ok(gone);
        }
        let mut wanted = state.exposures.clone();
        wanted.retain(|address, _| !gone.contains(address));
        for address in &inner.dual_stack.with_derived(&gone) {
            let removed = inner.links.remove_address(inner.device(), *address).await;
            removed.map_err(|error| {
                let error = anyhow::Error::from(error).context(format!("cannot remove {address}"));
                ApiError::new(ErrorKind::Internal, format!("{error:#}"))
            })?;
        }
        if !inner
            .dual_stack
            .with_derived(wanted.keys())
            .iter()
            .any(IpNetwork::is_ipv6)
        {
            // The host would stay reachable by its link-local address.
            let ipv6_off = vec![link::sysctl::ipv6_off(inner.device())];
            if let Err(error) = inner.links.write_sysctls(ipv6_off).await {
                log::warn!("cannot disable IPv6 on {}: {error}", inner.device());
            }
        }
        if wanted.is_empty() {
            // The next address must not be open to the sources of the last one.
            state.to = ExposeTo::default();
            inner.store.put(Slot::EXPOSED_TO, &state.to).later();
        }
        let written = inner.persist(&wanted);
        state.exposures = wanted;
        inner.publish(&state);
        let rules = inner.write_rules(&state.exposures, &state.to).await;
        drop(state);
        // The addresses are removed whatever fails later, so each error states that.
        written.wait().await.map_err(|error| {
            let why = store::line(error);
            not_on_disk(format!(
                "{} was removed from this host, but a restart may restore it: {why}",
                list(&gone)
            ))
        })?;
        rules.map_err(|error| {
            let text = format!(
                "{} was removed from this host, but the rules were not: {}",
                list(&gone),
                error.message
            );
            ApiError::new(error.kind, text)
        })?;
        Ok(gone)
    }

    /// Restores addresses that other programs removed; returns false if that failed
    pub(crate) async fn repair(&self) -> bool {
        let (complete, restored) = self.restore().await;
        for address in restored {
            let subject = format_args!("address {address} of this host");
            self.0
                .repairs
                .done(RepairKind::HostAddress, subject, "was removed");
        }
        complete
    }

    /// Restores the addresses; returns false if that failed, and those that were missing
    async fn restore(&self) -> (bool, Vec<IpNetwork>) {
        let inner = &*self.0;
        let state = inner.state.lock().await;
        let (mut complete, mut restored) = (true, Vec::new());
        for address in &inner.dual_stack.with_derived(state.exposures.keys()) {
            match inner.links.add_address(inner.device(), *address).await {
                Ok(false) => {}
                Ok(true) => restored.push(*address),
                // The device is restored first.
                Err(NetlinkError::NoDevice(_)) => complete = false,
                Err(error) => {
                    log::error!(
                        "cannot give {} the address {address}: {:#}",
                        inner.device(),
                        anyhow::Error::from(error)
                    );
                    complete = false;
                }
            }
        }
        if !restored.is_empty() {
            // The device may be a new one.
            alias::write(&inner.links, inner.device(), &state.exposures, &state.to).await;
        }
        (complete, restored)
    }

    /// Restores changes by other programs until `stop`
    pub(crate) async fn watch(self, stop: CancellationToken) {
        let forever = async {
            loop {
                match self.0.links.watch().await {
                    Ok(links) => self.follow(links).await,
                    Err(error) => log::warn!(
                        "cannot watch the addresses of this host: {:#}",
                        anyhow::Error::from(error)
                    ),
                }
                tokio::time::sleep(RETRY).await;
            }
        };
        stop.run_until_cancelled(forever).await;
    }

    /// Restores changes until the watch of addresses ends
    async fn follow(&self, mut links: link::Watch) {
        // Changes and failures may precede the watch.
        let mut complete = self.repair().await;
        let retry = tokio::time::sleep(RETRY);
        tokio::pin!(retry);
        loop {
            tokio::select! {
                () = &mut retry, if !complete => {}
                event = links.next() => match event {
                    Some(LinkEvent::AddressRemoved { .. } | LinkEvent::Overrun) => {}
                    Some(_other) => continue,
                    None => return,
                },
            }
            if complete && self.0.state.lock().await.exposures.is_empty() {
                continue;
            }
            tokio::time::sleep(QUIET).await;
            complete = self.repair().await;
            retry.as_mut().reset(tokio::time::Instant::now() + RETRY);
        }
    }
}

impl Inner {
    fn device(&self) -> &IfName {
        self.tables.device()
    }

    fn persist(&self, exposures: &BTreeMap<IpNetwork, Exposure>) -> Written {
        let all: Vec<Exposure> = exposures.values().copied().collect();
        self.store.put(Slot::EXPOSURES, &all)
    }

    /// Reverts an incomplete change: only the addresses in `previous` stay
    async fn revert(&self, addresses: &[IpNetwork], previous: &State) {
        let added = addresses
            .iter()
            .filter(|address| !previous.exposures.contains_key(*address));
        for address in &self.dual_stack.with_derived(added) {
            if let Err(error) = self.links.remove_address(self.device(), *address).await {
                log::error!("cannot remove {address} from {}: {error}", self.device());
            }
        }
        let _repeated = self.write_rules(&previous.exposures, &previous.to).await;
    }

    /// Publishes the addresses to readers
    fn publish(&self, state: &State) {
        let addresses = self.dual_stack.with_derived(state.exposures.keys());
        self.listen_addresses.set_exposed(addresses.iter());
        self.dual_stack.set_exposed(&addresses);
        self.published
            .store(Arc::new(state.exposures.values().copied().collect()));
        let exposed = (!state.exposures.is_empty()).then(|| state.to.clone());
        self.exposed.send_if_modified(|was| {
            let differs = *was != exposed;
            *was = exposed;
            differs
        });
    }

    /// Writes the rules, and the alias that describes them; after a failure, [`Tables`] keeps trying
    async fn write_rules(
        &self,
        exposures: &BTreeMap<IpNetwork, Exposure>,
        to: &ExposeTo,
    ) -> Result<(), ApiError> {
        alias::write(&self.links, self.device(), exposures, to).await;
        let masqueraded = exposures.values().filter(|exposure| exposure.masquerade);
        let apart = exposures.values().filter(|exposure| exposure.apart);
        let rules = Masquerade {
            apart: apart.map(|exposure| exposure.address).collect(),
            publishes: to.has(ExposeScope::Published),
            host: self.translator,
            inside: exposures
                .keys()
                .copied()
                .chain(self.range.map(IpNetwork::V4))
                .collect(),
            masqueraded: masqueraded.map(|exposure| exposure.address).collect(),
        };
        let ipv4 = rules.apply_for(self.service_clients, &self.tables).await;
        let prefix = self.dual_stack.prefix().filter(|_prefix| !exposures.is_empty());
        ipv4.and(
            rules
                .apply_to_derived(prefix, self.service_clients, &self.tables)
                .await,
        )
    }

    /// Announces the addresses to neighbors, because another host may have had them before
    async fn announce(&self, addresses: &[IpNetwork]) -> anyhow::Result<()> {
        let link = self
            .links
            .link(self.device())
            .await?
            .context("the device is missing")?;
        let mac = link.mac.context("the device has no Ethernet address")?;
        Ok(link::announce(self.links.netns(), self.device(), mac, addresses).await?)
    }
}

fn list(addresses: &[IpNetwork]) -> String {
    let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    all.join(", ")
}

fn not_on_disk(text: String) -> ApiError {
    ApiError::new(ErrorKind::Internal, text)
}
