//! Requests for names of containers.

use std::net::Ipv4Addr;

use api::{ApiError, ErrorKind, NameEntry};
use dns::Names;
use model::ContainerId;

use super::invalid;
use crate::command::Command;
use crate::directory::Directory;
use crate::plane::ControlPlane;
use crate::request::{NamesRequest, Response};
use crate::status::name_entry;

impl ControlPlane {
    /// Handles a request for names, which always has its response at once
    ///
    /// A changed zone is published before the response: the client may send a DNS query next.
    pub(super) fn handle_names_request(&mut self, request: NamesRequest) -> Result<Response, ApiError> {
        let directory = self.directory();
        let names = self.config.has_names.then_some(&mut self.names.state);
        let response = match request {
            NamesRequest::SetIpv6(prefix, addresses) => {
                self.set_ipv6(prefix, addresses);
                Ok(Response::Done)
            }
            NamesRequest::SetHints(hints) => {
                self.marks.set_of_runtime(hints);
                Ok(Response::Done)
            }
            NamesRequest::List => {
                let entry = |listed: dns::Listed<'_>| name_entry(&listed, &directory);
                let entries = names.map(|names| names.entries().map(entry).collect());
                Ok(Response::Names(entries))
            }
            NamesRequest::OfContainer(container) => {
                let entries = names.map(|names| names_of(names, &container));
                Ok(Response::ContainerNames(entries))
            }
            NamesRequest::Add {
                name,
                container,
                addresses,
            } => enabled(names)
                .and_then(|names| add(names, &name, &container, addresses, &directory))
                .map(Response::NamesAdded),
            NamesRequest::Remove(filter) => enabled(names)
                .and_then(|names| names.remove(&filter).map_err(|error| invalid(&error)))
                .map(Response::NamesRemoved),
            NamesRequest::Lookup(name) => enabled(names)
                .and_then(|names| {
                    let name = self.config.dns_domain.complete(&name);
                    let name = name.map_err(|error| invalid(&error))?;
                    let all = Vec::from_iter(names.zone().addresses(name.as_str()));
                    Ok(names
                        .zone()
                        .hints()
                        .only_healthy(&all, |address| address)
                        .unwrap_or(all))
                })
                .map(Response::Addresses),
        };
        if let Some(zone) = self.names.state.take_zone() {
            self.commands.push_back(Command::PublishZone(zone));
        }
        response
    }
}

fn enabled(names: Option<&mut Names>) -> Result<&mut Names, ApiError> {
    names.ok_or_else(|| ApiError::new(ErrorKind::NotReady, "names are disabled on this host (--no-dns)"))
}

fn names_of(names: &Names, container: &ContainerId) -> Vec<(String, Ipv4Addr)> {
    let entries = names.names_of(container);
    entries
        .map(|entry| (entry.name.as_str().to_owned(), entry.address))
        .collect()
}

/// Adds a name and returns the new entries
fn add(
    names: &mut Names,
    name: &str,
    container: &ContainerId,
    addresses: Vec<Ipv4Addr>,
    directory: &Directory,
) -> Result<Vec<NameEntry>, ApiError> {
    let mut added = Vec::new();
    for address in addresses {
        let is_new = names.add(name, container.clone(), address);
        if is_new.map_err(|error| invalid(&error))? {
            added.push(address);
        }
    }
    let entries = names.names_of(container);
    let entries = entries.filter(|entry| added.contains(&entry.address));
    let entry = |entry: &dns::Entry| NameEntry {
        name: entry.name.to_string(),
        address: entry.address,
        container: entry.container.clone(),
        peer: directory.own(),
    };
    Ok(entries.map(entry).collect())
}
