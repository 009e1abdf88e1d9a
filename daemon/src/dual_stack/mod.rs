//! The prefix of the containers' IPv6 addresses on this host.
//!
//! A run has one prefix or none. Only `auto` may begin without one, and gets it from another host or for the first
//! address that needs it.

mod status;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use api::{AddressSpec, ApiError, ErrorKind, catalog, ipv4_addresses};
use endpoints::{Record, Records};
use ipnetwork::IpNetwork;
use model::Ipv6Prefix;
use options::{Ipv6Choice, WeavedOptions};
use service::repairs::Repairs;
use store::{Slot, Store};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use crate::driver::control_client::ControlClient;
use crate::driver::control_task::durable;

/// The smallest MTU with which the kernel gives a device IPv6
const MIN_MTU: u16 = 1280;

/// Time after the start in which `auto` waits for the peers of this host, since they may have a prefix
const PEERS_TIMEOUT: Duration = Duration::from_secs(3);

/// Intervals at which `auto` looks for such a prefix: within that time, and later
const SOON: Duration = Duration::from_millis(50);
const LATER: Duration = Duration::from_secs(1);

/// The subject of problems
const SUBJECT: &str = "IPv6";

/// The prefix, shared by all tasks
#[derive(Debug, Clone)]
pub(crate) struct DualStack(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    is_enabled: bool,
    prefix: watch::Sender<Option<Ipv6Prefix>>,
    /// The prefix of an earlier run, if this run has another one or none
    former: Option<Ipv6Prefix>,
    store: Arc<Store>,
    control: ControlClient,
    endpoints: watch::Receiver<Arc<Records>>,
    /// The IPv4 addresses of this host on the network
    exposed: watch::Sender<Vec<Ipv4Addr>>,
    /// The addresses that the control plane has last got; also locked while `auto` chooses
    published: Mutex<Option<BTreeSet<Ipv4Addr>>>,
    started: Instant,
}

/// Returns the option as far as this host can follow it; a host that cannot keeps IPv4, and is degraded
pub(crate) fn possible_choice(
    options: &WeavedOptions,
    mtu: u16,
    repairs: &Repairs,
) -> anyhow::Result<Ipv6Choice> {
    let obstacle = if options.ipv6_prefix == Ipv6Choice::Off {
        None
    } else if mtu < MIN_MTU {
        let text = format!(
            "--ipv6-prefix needs an MTU of {MIN_MTU}, and containers have {mtu}; use --mtu={MIN_MTU}, which \
             narrower paths carry in fragments"
        );
        anyhow::ensure!(options.mtu.is_none(), text);
        Some(text)
    } else {
        let text = "the kernel has no IPv6, so containers get only IPv4; boot without ipv6.disable=1, or \
                    use --ipv6-prefix=none";
        link::sysctl::ipv6_flag("disable_ipv6")
            .is_none()
            .then(|| text.to_owned())
    };
    let choice = if obstacle.is_some() {
        Ipv6Choice::Off
    } else {
        options.ipv6_prefix
    };
    repairs.report(catalog::IPV6_UNAVAILABLE, SUBJECT, obstacle);
    Ok(choice)
}

impl DualStack {
    pub(crate) fn open(
        choice: Ipv6Choice,
        store: Arc<Store>,
        control: ControlClient,
        endpoints: watch::Receiver<Arc<Records>>,
    ) -> anyhow::Result<Self> {
        let stored: Option<Ipv6Prefix> = store.value(Slot::IPV6_PREFIX)?;
        let prefix = match choice {
            Ipv6Choice::Off => None,
            Ipv6Choice::Auto => stored,
            Ipv6Choice::Prefix(prefix) => Some(prefix),
        };
        if let Some(prefix) = prefix.filter(|prefix| Some(*prefix) != stored) {
            store.put(Slot::IPV6_PREFIX, &prefix).later();
        }
        Ok(Self(Arc::new(Inner {
            is_enabled: choice != Ipv6Choice::Off,
            prefix: watch::Sender::new(prefix),
            former: stored.filter(|_stored| stored != prefix),
            store,
            control,
            endpoints,
            exposed: watch::Sender::default(),
            published: Mutex::default(),
            started: Instant::now(),
        })))
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_enabled
    }

    pub(crate) fn prefix(&self) -> Option<Ipv6Prefix> {
        *self.0.prefix.borrow()
    }

    pub(crate) fn former_prefix(&self) -> Option<Ipv6Prefix> {
        self.0.former
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Ipv6Prefix>> {
        self.0.prefix.subscribe()
    }

    /// Returns addresses, followed by those that are derived from them
    pub(crate) fn with_derived<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a IpNetwork>,
    ) -> Vec<IpNetwork> {
        let mut all = Vec::from_iter(addresses.into_iter().copied());
        all.extend(
            self.prefix()
                .map(|prefix| prefix.derive(&all))
                .unwrap_or_default(),
        );
        all
    }

    /// Returns an error for a request that names an address of the prefix, which belongs to the holder of its IPv4 one
    pub(crate) fn refuse_derived(&self, requested: &[AddressSpec]) -> Result<(), ApiError> {
        for spec in requested {
            if let AddressSpec::Address(address) = spec
                && let Some(ipv4) = self.prefix().and_then(|prefix| prefix.ipv4_of(address.ip()))
            {
                let text = format!(
                    "{address} comes and goes with {ipv4}, because of --ipv6-prefix; name that address \
                     instead"
                );
                return Err(ApiError::new(ErrorKind::BadInput, text));
            }
        }
        Ok(())
    }

    /// Returns the prefix for a new address; `auto` chooses and stores one if it has none
    pub(crate) async fn settle(&self) -> Result<Option<Ipv6Prefix>, ApiError> {
        let inner = &*self.0;
        while inner.is_enabled && self.prefix().is_none() {
            let _choosing = inner.published.lock().await;
            let survey = inner.control.ipv6_survey().await?;
            let targets = inner.control.targets(control::MeshRequest::Targets).await?;
            // A host with addresses of an earlier run may have peers that are not its targets.
            let has_peers = !survey.hosts.is_empty() || !targets.is_empty() || self.has_addresses();
            let may_draw = !has_peers || inner.started.elapsed() > PEERS_TIMEOUT;
            match survey.common().or_else(|| may_draw.then_some(survey.drawn)) {
                Some(prefix) if self.prefix().is_none() => {
                    durable(inner.store.put(Slot::IPV6_PREFIX, &prefix)).await?;
                    log::info!("containers get IPv6 addresses of {prefix}");
                    inner.prefix.send_replace(Some(prefix));
                }
                Some(_chosen_meanwhile) => {}
                None => sleep(SOON).await,
            }
        }
        Ok(self.prefix())
    }

    fn has_addresses(&self) -> bool {
        self.0.endpoints.borrow().iter().len() > 0 || !self.0.exposed.borrow().is_empty()
    }

    pub(crate) fn set_exposed(&self, addresses: &[IpNetwork]) {
        self.0.exposed.send_replace(ipv4_addresses(addresses));
    }

    /// Returns the prefix, and the IPv4 addresses on this host whose holders have the derived address too
    pub(crate) fn holders(&self) -> Option<(Ipv6Prefix, BTreeSet<Ipv4Addr>)> {
        let prefix = self.prefix()?;
        let records = Arc::clone(&self.0.endpoints.borrow());
        let current = records.iter().filter(|record| record.ipv6_prefix == Some(prefix));
        let mut addresses = BTreeSet::from_iter(current.flat_map(Record::dual_stack_addresses));
        addresses.extend(self.0.exposed.borrow().iter());
        Some((prefix, addresses))
    }

    /// Tells the DNS servers of all hosts which addresses have a derived one; returns once that of this host knows
    pub(crate) async fn publish(&self) {
        let mut published = self.0.published.lock().await;
        if let Some((prefix, addresses)) = self.holders()
            && published.as_ref() != Some(&addresses)
        {
            *published = None;
            if self.0.control.set_ipv6(prefix, addresses.clone()).await.is_ok() {
                *published = Some(addresses);
            }
        }
    }

    /// Has `auto` choose once a prefix is needed or known, and then publishes each change; runs until it is dropped
    pub(crate) async fn run(self) {
        let mut endpoints = self.0.endpoints.clone();
        let mut exposed = self.0.exposed.subscribe();
        let mut prefix = self.subscribe();
        while self.is_enabled() && self.prefix().is_none() {
            let survey = self.0.control.ipv6_survey().await;
            if (self.has_addresses() || survey.is_ok_and(|survey| survey.common().is_some()))
                && let Err(error) = self.settle().await
            {
                log::debug!("cannot choose an IPv6 prefix yet: {}", error.message);
            }
            let _is_still_open = tokio::time::timeout(LATER, prefix.changed()).await.is_err();
        }
        while self.is_enabled() {
            self.publish().await;
            tokio::select! {
                Ok(()) = endpoints.changed() => {}
                _never_closed = exposed.changed() => {}
            }
        }
    }
}
