//! Addresses of this host on the network, and the masquerading rules for them.
//!
//! The wanted state is on disk. Each start, and each change by another program, restores the addresses and rules.

mod nft;
mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use api::{ApiError, ErrorKind, ExposeTo, RepairKind};
use arc_swap::ArcSwap;
use ipnetwork::{IpNetwork, Ipv4Network};
use link::{LinkEvent, Links, NetlinkError, RulesetWatch};
use model::{IfName, Mac};
use netfilter::rule_changes::RuleChanges;
use serde::{Deserialize, Serialize};
use service::repairs::Repairs;
use store::{Slot, Store, Written};
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

use self::nft::NftError;
use self::rules::Wanted;
use crate::dns_addresses::ListenAddresses;

/// Container id that owns the addresses of this host
pub(crate) const HOST_CONTAINER: &str = "weave:expose";

/// Returns [`HOST_CONTAINER`] as an id
pub(crate) fn host_container() -> Result<model::ContainerId, ApiError> {
    let internal = |error: model::ContainerIdError| ApiError::new(ErrorKind::Internal, error.to_string());
    HOST_CONTAINER.parse().map_err(internal)
}

/// Delay before a check: a program that flushes rules often replaces them right after
const QUIET: Duration = Duration::from_millis(100);
/// Delay before another attempt after a failure
const RETRY: Duration = Duration::from_secs(5);

/// Maximum number of attempts to get the same listing of the rules twice
const ATTEMPTS: usize = 4;

/// An address of this host
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exposure {
    pub(crate) address: IpNetwork,
    pub(crate) masquerade: bool,
}

/// Addresses of this host on the network
#[derive(Debug, Clone)]
pub(crate) struct HostLeg(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    links: Links,
    store: Arc<Store>,
    device: IfName,
    /// Range of container addresses, in addition to the subnets of the host's own addresses
    range: Option<Ipv4Network>,
    /// Addresses of the DNS server, which include the exposed ones
    listen_addresses: ListenAddresses,
    repairs: Repairs,
    /// The table was written and not removed since, whatever a failing `nft` says
    has_table: AtomicBool,
    /// Locked during a change
    state: Mutex<State>,
    /// Addresses after the last change, for readers that must not wait
    published: ArcSwap<Vec<IpNetwork>>,
    /// Sources that reach containers through this host; none without addresses
    exposed: watch::Sender<Option<ExposeTo>>,
}

#[derive(Debug, Default)]
struct State {
    exposures: BTreeMap<IpNetwork, Exposure>,
    /// Sources that reach containers through this host
    to: ExposeTo,
    /// Listing of the rules after they were written; none without rules
    rules: Option<String>,
    /// The rules are those of earlier addresses, because a write failed
    is_outdated: bool,
    name: Option<String>,
}

impl HostLeg {
    /// Restores the addresses of the previous run
    pub(crate) async fn open(
        links: Links,
        store: Arc<Store>,
        device: IfName,
        range: Option<Ipv4Network>,
        listen_addresses: ListenAddresses,
        repairs: Repairs,
    ) -> anyhow::Result<Self> {
        let kept: Vec<Exposure> = store.value(Slot::EXPOSURES)?.unwrap_or_default();
        let name = store.value(Slot::EXPOSED_NAME)?;
        listen_addresses.set_exposed(kept.iter().map(|exposure| &exposure.address));
        let to: ExposeTo = store.value(Slot::EXPOSED_TO)?.unwrap_or_default();
        let exposed = watch::Sender::new((!kept.is_empty()).then(|| to.clone()));
        let published = ArcSwap::from_pointee(kept.iter().map(|exposure| exposure.address).collect());
        let exposures = kept.into_iter().map(|exposure| (exposure.address, exposure));
        let leg = Self(Arc::new(Inner {
            links,
            store,
            device,
            range,
            listen_addresses,
            repairs,
            has_table: AtomicBool::new(false),
            state: Mutex::new(State {
                exposures: exposures.collect(),
                to,
                rules: None,
                is_outdated: false,
                name,
            }),
            published,
            exposed,
        }));
        leg.restore().await;
        Ok(leg)
    }

    /// Returns the device with the addresses
    pub(crate) fn device(&self) -> &IfName {
        &self.0.device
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

    /// Returns the addresses
    pub(crate) fn addresses(&self) -> Vec<IpNetwork> {
        self.0.published.load().to_vec()
    }

    /// Returns the sources that reach containers through this host
    pub(crate) async fn to(&self) -> ExposeTo {
        self.0.state.lock().await.to.clone()
    }

    /// Returns a receiver for these sources; none without addresses
    pub(crate) fn exposed(&self) -> watch::Receiver<Option<ExposeTo>> {
        self.0.exposed.subscribe()
    }

    /// Returns the MAC address of the device
    pub(crate) async fn mac(&self) -> Option<Mac> {
        let link = self.0.links.link(&self.0.device).await.ok().flatten()?;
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
        let mut wanted = state.exposures.clone();
        for address in addresses {
            let exposure = Exposure {
                address: *address,
                masquerade: masquerade && address.is_ipv4(),
            };
            wanted.insert(*address, exposure);
        }
        // The rules come first: without them, the host would send from addresses that nobody outside can reach.
        let rules = inner.write_rules(&wanted).await.map_err(failed)?;
        for address in addresses {
            let added = inner.links.add_address(&inner.device, *address).await;
            if let Err(error) = added {
                inner.revert(addresses, &state.exposures).await;
                let error = anyhow::Error::from(error).context(format!("cannot add {address}"));
                return Err(ApiError::new(ErrorKind::Internal, format!("{error:#}")));
            }
        }
        let to = to.unwrap_or_else(|| state.to.clone());
        let to_written = inner.store.put(Slot::EXPOSED_TO, &to);
        let written = inner.persist(&wanted).wait().await;
        if let Err(error) = match written {
            Ok(()) => to_written.wait().await,
            Err(error) => Err(error),
        } {
            inner.revert(addresses, &state.exposures).await;
            inner.persist(&state.exposures).later();
            inner.store.put(Slot::EXPOSED_TO, &state.to).later();
            let why = store::line(error);
            return Err(not_on_disk(format!("nothing was exposed: {why}")));
        }
        state.exposures = wanted;
        state.rules = rules;
        state.to = to;
        inner.publish(&state);
        drop(state);
        let mut warnings = Vec::new();
        if let Err(error) = inner.announce(addresses).await {
            warnings.push(format!("the addresses were not announced: {error:#}"));
        }
        if masquerade && !link::sysctl::forwards_ipv4() {
            warnings.push(
                "this host does not forward packets, so containers reach only this host; set net.ipv4.ip_forward=1"
                    .to_owned(),
            );
        }
        Ok(warnings)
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
        for address in &gone {
            let removed = inner.links.remove_address(&inner.device, *address).await;
            removed.map_err(|error| {
                let error = anyhow::Error::from(error).context(format!("cannot remove {address}"));
                ApiError::new(ErrorKind::Internal, format!("{error:#}"))
            })?;
        }
        if !wanted.keys().any(IpNetwork::is_ipv6) {
            // The host would stay reachable by its link-local address.
            let ipv6_off = vec![link::sysctl::ipv6_off(&inner.device)];
            if let Err(error) = inner.links.write_sysctls(ipv6_off).await {
                log::warn!("cannot disable IPv6 on {}: {error}", inner.device);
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
        let rules = inner.write_rules(&state.exposures).await;
        state.is_outdated = rules.is_err();
        if let Ok(rules) = &rules {
            state.rules.clone_from(rules);
        }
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
            let error = failed(error);
            let text = format!(
                "{} was removed from this host, but the rules were not: {}",
                list(&gone),
                error.message
            );
            ApiError::new(error.kind, text)
        })?;
        Ok(gone)
    }

    /// Restores addresses and rules that other programs changed; returns false if that failed
    pub(crate) async fn repair(&self) -> bool {
        let (complete, restored) = self.restore().await;
        for (kind, subject, found) in restored {
            self.0.repairs.done(kind, subject, found);
        }
        complete
    }

    /// Restores addresses and rules; returns false if that failed, and the restored objects with their faults
    async fn restore(&self) -> (bool, Vec<(RepairKind, String, &'static str)>) {
        let inner = &*self.0;
        let mut state = inner.state.lock().await;
        let (mut complete, mut restored) = (true, Vec::new());
        for address in state.exposures.keys() {
            match inner.links.add_address(&inner.device, *address).await {
                Ok(false) => {}
                Ok(true) => restored.push((
                    RepairKind::HostAddress,
                    format!("address {address} of this host"),
                    "was removed",
                )),
                // The device is restored first.
                Err(NetlinkError::NoDevice(_)) => complete = false,
                Err(error) => {
                    log::error!(
                        "cannot give {} the address {address}: {:#}",
                        inner.device,
                        anyhow::Error::from(error)
                    );
                    complete = false;
                }
            }
        }
        match inner.restore_rules(&mut state).await {
            Ok(false) => {}
            Ok(true) => restored.push((
                RepairKind::PacketFilter,
                format!("nftables table {}", inner.device),
                "was changed",
            )),
            Err(error) => {
                log::error!("{:#}", anyhow::Error::from(error));
                complete = false;
            }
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
        let mut rules = RuleChanges::new(|| RulesetWatch::of_table(self.0.device.as_str()));
        // Changes and failures may precede the watches.
        let mut complete = self.repair().await;
        let retry = tokio::time::sleep(RETRY);
        tokio::pin!(retry);
        loop {
            tokio::select! {
                () = &mut retry, if !complete => {}
                () = rules.changed() => {}
                event = links.next() => match event {
                    Some(LinkEvent::AddressRemoved { .. } | LinkEvent::Overrun) => {}
                    Some(_other) => continue,
                    None => return,
                },
            }
            let is_unused = |state: &State| state.exposures.is_empty() && !state.is_outdated;
            if complete && is_unused(&*self.0.state.lock().await) {
                continue;
            }
            tokio::time::sleep(QUIET).await;
            rules.forget();
            complete = self.repair().await;
            retry.as_mut().reset(tokio::time::Instant::now() + RETRY);
        }
    }
}

impl Inner {
    fn persist(&self, exposures: &BTreeMap<IpNetwork, Exposure>) -> Written {
        let all: Vec<Exposure> = exposures.values().copied().collect();
        self.store.put(Slot::EXPOSURES, &all)
    }

    /// Reverts an incomplete change: only the addresses in `previous` stay
    async fn revert(&self, addresses: &[IpNetwork], previous: &BTreeMap<IpNetwork, Exposure>) {
        for address in addresses
            .iter()
            .filter(|address| !previous.contains_key(*address))
        {
            if let Err(error) = self.links.remove_address(&self.device, *address).await {
                log::error!("cannot remove {address} from {}: {error}", self.device);
            }
        }
        if let Err(error) = self.write_rules(previous).await {
            log::error!("{:#}", anyhow::Error::from(error));
        }
    }

    /// Publishes the addresses to readers
    fn publish(&self, state: &State) {
        self.listen_addresses.set_exposed(state.exposures.keys());
        self.published
            .store(Arc::new(state.exposures.keys().copied().collect()));
        let exposed = (!state.exposures.is_empty()).then(|| state.to.clone());
        self.exposed.send_if_modified(|was| {
            let differs = *was != exposed;
            *was = exposed;
            differs
        });
    }

    /// Returns the wanted rules
    fn wanted_rules(&self, exposures: &BTreeMap<IpNetwork, Exposure>) -> Wanted {
        let mut wanted = Wanted {
            inside: self.range.into_iter().collect(),
            ..Wanted::default()
        };
        for exposure in exposures.values() {
            if let IpNetwork::V4(address) = exposure.address {
                let network = rules::network(address);
                wanted.inside.insert(network);
                if exposure.masquerade {
                    wanted.masqueraded.insert(network);
                }
            }
        }
        wanted
    }

    /// Writes the rules and returns their listing
    async fn write_rules(
        &self,
        exposures: &BTreeMap<IpNetwork, Exposure>,
    ) -> Result<Option<String>, NftError> {
        let wanted = self.wanted_rules(exposures);
        if wanted.masqueraded.is_empty()
            && !self.has_table.load(Ordering::Relaxed)
            && !nft::exists(&self.device).await
        {
            return Ok(None);
        }
        // Repeated until two listings are equal, because another program may have changed the rules in between.
        let script = wanted.script(&self.device);
        let mut listed = None;
        for _ in 0..ATTEMPTS {
            nft::apply(&script).await?;
            self.has_table
                .store(!wanted.masqueraded.is_empty(), Ordering::Relaxed);
            let last = listed.replace(nft::table(&self.device).await?);
            if last == listed {
                break;
            }
        }
        Ok(listed.flatten())
    }

    /// Writes the rules if they differ from their listing; returns true if they did
    async fn restore_rules(&self, state: &mut State) -> Result<bool, NftError> {
        if state.is_outdated {
            state.rules = self.write_rules(&state.exposures).await?;
            state.is_outdated = false;
        }
        if self.wanted_rules(&state.exposures).masqueraded.is_empty() {
            return Ok(false);
        }
        if state.rules.is_some() && nft::table(&self.device).await? == state.rules {
            return Ok(false);
        }
        state.rules = self.write_rules(&state.exposures).await?;
        Ok(true)
    }

    /// Announces the addresses to neighbors, because another host may have had them before
    async fn announce(&self, addresses: &[IpNetwork]) -> anyhow::Result<()> {
        let link = self
            .links
            .link(&self.device)
            .await?
            .context("the device is missing")?;
        let mac = link.mac.context("the device has no Ethernet address")?;
        Ok(link::announce(self.links.netns(), &self.device, mac, addresses).await?)
    }
}

/// Removes the rules, if there are any, from a host that leaves the network
pub(crate) async fn remove_rules(device: &IfName) -> anyhow::Result<()> {
    if nft::exists(device).await {
        nft::apply(&rules::removal(device)).await?;
    }
    Ok(())
}

fn list(addresses: &[IpNetwork]) -> String {
    let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    all.join(", ")
}

fn not_on_disk(text: String) -> ApiError {
    ApiError::new(ErrorKind::Internal, text)
}

fn failed(error: NftError) -> ApiError {
    let kind = match &error {
        NftError::Absent | NftError::Refused(_) => ErrorKind::NotReady,
        NftError::Run(_) | NftError::Slow => ErrorKind::Internal,
    };
    ApiError::new(kind, format!("{:#}", anyhow::Error::from(error)))
}
