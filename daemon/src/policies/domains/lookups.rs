//! The addresses that the containers of this host have looked up, and their copy on disk.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

use model::{Bucket, Rate};
use policy::{DomainRules, Resolved, Rulebook};
use store::{Slot, Store, StoreError, Written};

use super::refusals::Refusals;
use crate::policies::interfaces::Interface;

/// Rate at which the new addresses of a container get a round at once
const ROUNDS: Rate = Rate {
    per_second: 1.0,
    burst: 500.0,
};

/// Seconds by which the stored time of an answer may lag
const STORED_EVERY: u64 = 3600;

/// The lookups of containers, by the names of their ends on the host
#[derive(Debug, Default)]
pub(in crate::policies) struct Lookups {
    containers: BTreeMap<String, Container>,
    /// Changes that the store has not got yet, by `DEVICE/ADDRESS/NAME`
    unstored: Vec<(String, Option<u64>)>,
}

#[derive(Debug, Default)]
struct Container {
    resolved: Arc<Resolved>,
    /// The rules of the last round, for which it has no unlisted name
    rules: Option<Arc<DomainRules>>,
    rounds: Option<Bucket>,
    /// A sweep before this time would free nothing
    full_until: Option<Instant>,
    refusals: Refusals,
}

impl Lookups {
    pub(super) fn read(store: &Store) -> Result<Self, StoreError> {
        let mut lookups = Self::default();
        for entry in store.map_entries::<u64>(Slot::RESOLVED) {
            let (key, answered) = entry?;
            if let [device, address, name] = Vec::from_iter(key.split('/'))[..]
                && let Ok(address) = address.parse()
            {
                let container = lookups.containers.entry(device.to_owned()).or_default();
                Arc::make_mut(&mut container.resolved).insert(name, address, answered);
            }
        }
        Ok(lookups)
    }

    /// Drops the entries of ended containers and of names that no rule lists; returns the others
    pub(in crate::policies) fn follow(
        &mut self,
        interfaces: &[Interface],
        rulebook: &Rulebook,
        store: &Store,
    ) -> BTreeMap<String, Arc<Resolved>> {
        for container in super::containers(interfaces, rulebook) {
            for interface in &container {
                self.inherit(interface, &container);
                let rules = &rulebook.domains[&interface.device];
                // An audit keeps all names, so that connections survive once their names are listed and enforced.
                let keeps_all = rulebook.plan.audits || rules.awaits_labels();
                self.set_rules(&interface.device, rules, keeps_all);
            }
        }
        let ended = self
            .containers
            .extract_if(.., |device, _| !rulebook.domains.contains_key(device));
        for (device, container) in ended {
            let entries = container.resolved.entries();
            self.unstored
                .extend(entries.map(|(name, address, _answered)| (key(&device, name, address), None)));
        }
        self.store(store).into_iter().for_each(Written::later);
        let all = self.containers.iter();
        all.map(|(device, container)| (device.clone(), Arc::clone(&container.resolved)))
            .collect()
    }

    /// Adds or renews the entries for an answer; returns false if there is no room, or the container has ended
    pub(super) fn record(
        &mut self,
        devices: &[String],
        name: &str,
        addresses: &[Ipv4Addr],
        now: u64,
    ) -> bool {
        let known = Vec::from_iter(devices.iter().filter_map(|device| self.containers.get(device)));
        if known.is_empty()
            || !known
                .iter()
                .all(|container| container.resolved.has_room(name, addresses))
        {
            return false;
        }
        for device in devices {
            addresses
                .iter()
                .for_each(|address| self.insert(device, name, *address, now));
        }
        true
    }

    /// Returns the present entries of a container
    pub(super) fn resolved(&self, devices: &[String]) -> Option<&Resolved> {
        Some(
            &devices
                .iter()
                .find_map(|device| self.containers.get(device))?
                .resolved,
        )
    }

    pub(super) fn remove(&mut self, device: &str, entries: &[(String, Ipv4Addr)]) {
        let Some(container) = self.containers.get_mut(device) else {
            return;
        };
        for (name, address) in entries {
            Arc::make_mut(&mut container.resolved).remove(name, *address);
            self.unstored.push((key(device, name, *address), None));
        }
    }

    /// Passes the changes to the store, if there are any
    pub(super) fn store(&mut self, store: &Store) -> Option<Written> {
        let changes = std::mem::take(&mut self.unstored);
        (!changes.is_empty()).then(|| store.put_entries(Slot::RESOLVED, &changes))
    }

    /// Returns false if a container has used up its share of the rounds
    pub(super) fn takes_round(&mut self, device: &str, now: Instant) -> bool {
        self.containers.get_mut(device).is_some_and(|container| {
            let rounds = container.rounds.get_or_insert_with(|| Bucket::full(ROUNDS, now));
            rounds.take(ROUNDS, now)
        })
    }

    pub(super) fn full_until(&mut self, device: &str) -> Option<&mut Option<Instant>> {
        Some(&mut self.containers.get_mut(device)?.full_until)
    }

    pub(super) fn refusals(&mut self, device: &str) -> Option<&mut Refusals> {
        Some(&mut self.containers.get_mut(device)?.refusals)
    }

    fn insert(&mut self, device: &str, name: &str, address: Ipv4Addr, now: u64) {
        let Some(container) = self.containers.get_mut(device) else {
            return;
        };
        let before = container.resolved.answered(name, address);
        if before != Some(now) {
            Arc::make_mut(&mut container.resolved).insert(name, address, now);
        }
        if before.is_none_or(|before| before / STORED_EVERY != now / STORED_EVERY) {
            self.unstored.push((key(device, name, address), Some(now)));
        }
    }

    /// Gives an interface without entries those that its container has at another one
    fn inherit(&mut self, interface: &Interface, siblings: &[&Interface]) {
        let own = self.containers.entry(interface.device.clone()).or_default();
        if own.resolved.entries().next().is_some() {
            return;
        }
        for sibling in siblings {
            let resolved = self
                .containers
                .get(&sibling.device)
                .map(|other| Arc::clone(&other.resolved));
            for (name, address, answered) in resolved.iter().flat_map(|resolved| resolved.entries()) {
                self.insert(&interface.device, name, address, answered);
            }
        }
    }

    fn set_rules(&mut self, device: &str, rules: &Arc<DomainRules>, keeps_all: bool) {
        let container = self.containers.entry(device.to_owned()).or_default();
        let before = container.rules.replace(Arc::clone(rules));
        if keeps_all || before.is_some_and(|before| Arc::ptr_eq(&before, rules)) {
            return;
        }
        let unlisted = container
            .resolved
            .entries()
            .filter(|(name, ..)| !rules.lists(name));
        let unlisted = Vec::from_iter(unlisted.map(|(name, address, _answered)| (name.to_owned(), address)));
        self.remove(device, &unlisted);
    }
}

fn key(device: &str, name: &str, address: Ipv4Addr) -> String {
    format!("{device}/{address}/{name}")
}
