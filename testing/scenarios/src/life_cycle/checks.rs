//! One look at the network: the addresses of the interfaces, the connections, and the names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use lab::backend::Backend;
use lab::ipv6::IpVersion;
use lab::wait::scaled;

use super::driver::Driver;
use super::model::Model;
use super::step::{ContainerId, HOSTS, HostId, Way};
use super::symptom::{Holder, Symptom};
use super::traffic::{Addresses, Traffic, addresses_in};

/// Address of weaved's DNS server on its host
const NAME_SERVER: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 6753);

/// Address at which a container on a network of Docker sends its queries
const DOCKER_RESOLVER: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 11), 53);

/// Time limit for a response of the DNS server
const RESPONSE: Duration = Duration::from_secs(5);

/// The checks, with what they remember of earlier ones
#[derive(Debug)]
pub(crate) struct Checks {
    pub(crate) traffic: Traffic,
    /// The first address of each container after each number of possible changes
    first_addresses: BTreeMap<(ContainerId, u32), Ipv4Addr>,
}

impl Checks {
    pub(crate) fn new(backend: Backend) -> Self {
        Self {
            traffic: Traffic::new(backend),
            first_addresses: BTreeMap::new(),
        }
    }

    /// Returns all differences from the model; connections have this time for their answers
    pub(crate) fn look(
        &mut self,
        driver: &mut Driver<'_>,
        model: &Model,
        patience: Duration,
    ) -> Result<Vec<Symptom>> {
        let mut symptoms = Vec::new();
        let mut addresses = Addresses::new();
        for container in model.all_running() {
            match self.address_of(container, driver, model) {
                Ok(address) => addresses.extend([(container, address)]),
                Err(error) => symptoms.push(Symptom::Absent {
                    container,
                    seen: format!("{error:#}"),
                }),
            }
        }
        symptoms.extend(self.moves(&addresses, model));
        for host in HOSTS.into_iter().filter(|host| model.hosts[host].runs_weaved) {
            let wrong_names = self.wrong_names(host, &addresses, driver, model);
            symptoms.extend(wrong_names.with_context(|| format!("DNS on {host}"))?);
        }
        symptoms.extend(self.missing_inside(&addresses, model));
        let duplicates = duplicates(&addresses, driver)?;
        for container in duplicates.iter().flat_map(Symptom::containers) {
            addresses.remove(&container);
        }
        symptoms.extend(duplicates);
        driver.write_services(model, &addresses)?;
        symptoms.extend(self.traffic.round(model, &addresses, patience)?);
        for container in model.filtered() {
            if let Some(namespace) = self.traffic.namespace_of(container)
                && let Err(error) = driver.outside.resolve(namespace, patience)
            {
                let seen = format!("{error:#}");
                symptoms.push(Symptom::Unfiltered { container, seen });
            }
        }
        for container in model.routed() {
            if let Some(namespace) = self.traffic.namespace_of(container)
                && let Err(error) = driver.outside.exchange(namespace, patience)
            {
                let seen = format!("{error:#}");
                symptoms.push(Symptom::Unrouted { container, seen });
            }
        }
        Ok(symptoms)
    }

    /// Returns the address that the interface of a container shows; starts its servers once it has one
    fn address_of(&mut self, container: ContainerId, driver: &Driver<'_>, model: &Model) -> Result<Ipv4Addr> {
        let known = self.traffic.namespace_of(container).map(ToOwned::to_owned);
        let is_new = known.is_none();
        let namespace = known.map_or_else(|| driver.namespace_of(container, model), Ok)?;
        let addresses = addresses_in(&namespace)?;
        ensure!(addresses.len() == 1, "it has the addresses {addresses:?}");
        if is_new {
            self.traffic.open(container, namespace, model)?;
        }
        Ok(addresses[0])
    }

    fn moves(&mut self, addresses: &Addresses, model: &Model) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        for (&container, &now) in addresses {
            let changes = model.containers[&container].address_changes;
            let before = *self.first_addresses.entry((container, changes)).or_insert(now);
            symptoms.extend((before != now).then_some(Symptom::Moved {
                container,
                before,
                now,
            }));
        }
        symptoms
    }

    fn wrong_names(
        &self,
        host: HostId,
        addresses: &Addresses,
        driver: &Driver<'_>,
        model: &Model,
    ) -> Result<Vec<Symptom>> {
        let socket = driver.host(host).namespace().enter(|| client_of(NAME_SERVER))?;
        let mut symptoms = Vec::new();
        let promises = model.name_promises(host);
        for (promise, kind) in promises
            .iter()
            .flat_map(|promise| [(promise, RecordType::A), (promise, RecordType::AAAA)])
        {
            let mut returned = resolve(&socket, &promise.name, kind)?;
            for &holder in &promise.holders {
                // A container without an address has its own symptom.
                if addresses
                    .get(&holder)
                    .is_some_and(|address| !returned.contains(address))
                {
                    let name = promise.name.clone();
                    symptoms.push(Symptom::NameMissing { host, name, holder });
                }
            }
            returned.retain(|address| {
                !promise
                    .holders
                    .iter()
                    .any(|holder| addresses.get(holder) == Some(address))
            });
            if promise.is_complete {
                symptoms.extend(returned.into_iter().map(|address| Symptom::NameStray {
                    host,
                    name: promise.name.clone(),
                    address,
                    holders: self.holders_of(address),
                }));
            }
        }
        Ok(symptoms)
    }

    /// Asks in each container of a Docker network for its own name in weaved's domain, which Docker does not know
    fn missing_inside(&self, addresses: &Addresses, model: &Model) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        for (&container, address) in addresses {
            let spec = model.containers[&container].spec;
            let is_served = matches!(spec.way, Way::Driver | Way::Project) && model.is_served(spec);
            let Some(namespace) = self.traffic.namespace_of(container).filter(|_| is_served) else {
                continue;
            };
            let name = container.to_string();
            let found = lab::namespace::enter(namespace, || client_of(DOCKER_RESOLVER))
                .and_then(|socket| resolve(&socket, &name, RecordType::A));
            if !found.as_ref().is_ok_and(|found| found.contains(address)) {
                let seen = format!("{found:?}");
                symptoms.push(Symptom::Unresolved { container, seen });
            }
        }
        symptoms
    }

    /// Returns the containers that ever had an address
    fn holders_of(&self, address: Ipv4Addr) -> Vec<ContainerId> {
        let tenures = self
            .first_addresses
            .iter()
            .filter(|(_tenure, held)| **held == address);
        tenures.map(|((container, _changes), _held)| *container).collect()
    }
}

/// Compares the addresses of all containers, and those that the hosts have on the network
fn duplicates(addresses: &Addresses, driver: &Driver<'_>) -> Result<Vec<Symptom>> {
    let mut all = Vec::new();
    for (container, address) in addresses {
        all.push((*address, Holder::Container(*container)));
    }
    for host in HOSTS {
        let exposed = addresses_in(&driver.host(host).namespace().path())?;
        all.extend(exposed.into_iter().map(|address| (address, Holder::Host(host))));
    }
    all.sort_by_key(|(address, _holder)| *address);
    let equal = all.windows(2).filter(|pair| pair[0].0 == pair[1].0);
    let symptoms = equal.map(|pair| Symptom::Duplicate {
        address: pair[0].0,
        holders: [pair[0].1, pair[1].1],
    });
    Ok(symptoms.collect())
}

/// Opens a socket for queries to a server, in the calling thread's network namespace
fn client_of(server: (Ipv4Addr, u16)) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(scaled(RESPONSE)))?;
    Ok(socket)
}

/// Asks without `dig`: a check has dozens of names, and a guest takes long to start a program
///
/// An IPv6 address counts as the one that it is derived from.
fn resolve(socket: &UdpSocket, name: &str, kind: RecordType) -> Result<BTreeSet<Ipv4Addr>> {
    let mut query = Message::query();
    let name = Name::from_ascii(format!("{name}.weave.local."))?;
    query.add_query(Query::query(name, kind));
    socket.send(&query.to_vec()?)?;
    let mut bytes = [0; 1500];
    let length = socket.recv(&mut bytes)?;
    let response = Message::from_vec(&bytes[..length])?;
    ensure!(
        response.metadata.id == query.metadata.id,
        "a response to another query"
    );
    let records = response.answers.iter();
    records
        .map(|record| match record.data.to_string().parse()? {
            IpAddr::V4(address) => Ok(address),
            IpAddr::V6(address) => {
                let ipv4 = Ipv4Addr::from_bits(address.to_bits() as u32);
                ensure!(IpVersion::V6.of(ipv4) == address, "{address} has another prefix");
                Ok(ipv4)
            }
        })
        .collect()
}
