//! The commands of the CNI plugin.

use std::collections::BTreeSet;
use std::path::Path;

use api::{InterfaceRef, InterfaceRequest, routes};
use cni::call::{Config, interface};
use cni::identity::Identity;
use cni::outcome::Outcome;
use cni::{Code, Failure};
use serde_json::{Value, json};

use crate::delegate::Plugin;
use crate::weaved::Weaved;
use crate::{Reply, host, mounts, nomad, status, variable, warn};

/// Runs a known command; `input` is the text of the configuration
pub(crate) fn run(command: &str, config: &Config, input: &[u8], weaved: &Weaved) -> Reply {
    let ipam = |command: &str| {
        let run = |name| Plugin::in_cni_path(name)?.run(command, &[], input);
        config.delegate().map(run).transpose()
    };
    match command {
        "ADD" => {
            return add(config, weaved, &ipam)
                .map(Some)
                .inspect_err(|failure| report(failure, config, weaved));
        }
        "DEL" => {
            remove(&interface(&variable)?, weaved);
            // After the interface: until then the address is in use.
            ipam("DEL").unwrap_or_else(|failure| {
                warn(&format_args!("the IPAM plugin may keep the address: {failure}"));
                None
            });
            return Ok(None);
        }
        "CHECK" => {
            let found = weaved.call(&routes::CHECK_INTERFACE, &interface(&variable)?)?;
            if let Some(missing) = config.prev_result.missing_from(&found) {
                return Err(Code::Other.because(format!("{} lacks {missing}", found.interface)));
            }
        }
        "GC" => {
            // The IPAM plugin would release the addresses of the pods that the list omits.
            if collect(config, weaved)? == List::OmitsPods {
                return Ok(None);
            }
        }
        _status => status::answer(config, weaved, config.delegate().is_none())?,
    }
    ipam(command).map(|_nothing| None)
}

/// Has the status show a failed ADD, of which weaved knows nothing, or which it takes for a mistake of the caller
fn report(failure: &Failure, config: &Config, weaved: &Weaved) {
    let identity = config.identity(&variable);
    let is_problem = match failure.code == Code::UnknownContainer as u32 {
        // A container may end during its start.
        true => variable("CNI_NETNS").is_some_and(|netns| Path::new(&netns).exists()),
        false => identity.is_scheduled(),
    };
    if is_problem {
        weaved.report_failed_start(identity.title(&variable), failure);
    }
}

fn remove(interface: &InterfaceRef, weaved: &Weaved) {
    weaved.remove(interface);
    mounts::remove(interface, weaved);
}

/// The runtime's list of the interfaces to keep
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum List {
    HasAllPods,
    OmitsPods,
}

/// Removes the interfaces of this network that the runtime does not list, but none of a pod that still exists
///
/// Behind Multus, CRI-O lists all pods under another network. It removes the namespace of a pod that has ended.
fn collect(config: &Config, weaved: &Weaved) -> Result<List, Failure> {
    let network = config.network()?;
    let keeps = config.keeps();
    mounts::remove_ended(weaved);
    let interfaces = weaved.get(&routes::INTERFACES)?;
    let exists = |netns: &String| Path::new(netns).exists();
    let pods: BTreeSet<_> = weaved
        .get(&routes::CONTAINERS)?
        .into_iter()
        .filter(|container| container.pod.is_some() && container.netns.as_ref().is_some_and(exists))
        .map(|pod| pod.container)
        .collect();
    let mut list = List::HasAllPods;
    for found in interfaces {
        if found.network != network || keeps(found.container.as_str(), found.interface.as_str()) {
            continue;
        }
        if pods.contains(&found.container) {
            list = List::OmitsPods;
            continue;
        }
        let stale = InterfaceRef {
            container: found.container,
            interface: found.interface,
        };
        remove(&stale, weaved);
    }
    Ok(list)
}

/// Runs a command of the IPAM plugin, if there is one, and returns its output
type Ipam<'a> = &'a dyn Fn(&str) -> Result<Option<Vec<u8>>, Failure>;

fn add(config: &Config, weaved: &Weaved, ipam: Ipam<'_>) -> Result<Value, Failure> {
    // Bad input fails before anything is allocated.
    config.bare_request(&variable)?;
    let given = ipam("ADD").inspect_err(|failure| {
        // The codes below this one are those of bad input.
        if failure.code >= Code::TryAgain as u32 {
            weaved.report_failed_start(config.identity(&variable).title(&variable), failure);
        }
    });
    let Some(given) = given? else {
        let config = &mut config.clone();
        config.resolve_reservations(&variable, || weaved.get(&routes::RESERVATIONS))?;
        let subnet = weaved.default_subnet(config.needs_default_subnet(&variable))?;
        return connect(config, weaved, &config.request(&variable, subnet)?, None);
    };
    let connected = Outcome::parse(&given).and_then(|given| {
        connect(
            config,
            weaved,
            &config.delegated_request(&variable, &given)?,
            Some(given),
        )
    });
    if connected.is_err()
        && let Err(failure) = ipam("DEL")
    {
        warn(&format_args!("the IPAM plugin may keep the address: {failure}"));
    }
    connected
}

/// Creates the interface; `given` is the result of the IPAM plugin
fn connect(
    config: &Config,
    weaved: &Weaved,
    request: &InterfaceRequest,
    given: Option<Outcome>,
) -> Result<Value, Failure> {
    let identity = config.identity(&variable);
    let is_pod = identity.is_pod();
    if request.gateway {
        host::forward();
    }
    if is_pod {
        host::filter_bridges();
    }
    let added = if let Identity::Group(group) = &identity {
        nomad::add(group, request.clone(), weaved)?
    } else {
        mounts::add(request, weaved)?
    };
    if is_pod
        && added
            .interface
            .addresses
            .iter()
            .any(|address| address.is_ipv6() && added.gateway_for(*address).is_some())
    {
        host::filter_ipv6_of_bridges();
    }
    let given = given.map_or_else(|| config.allocated(&added.interface.addresses), Ok)?;
    let mut result = config.prev_result.clone();
    result.add(&added, &request.netns, &given);
    let own = added.dns_domain.filter(|_| !is_pod).and_then(|domain| {
        json!({"nameservers": [added.gateway], "search": [domain]})
            .as_object()
            .cloned()
    });
    let settings = [config.dns.clone(), given.dns, result.dns, own.unwrap_or_default()];
    result.dns = settings
        .into_iter()
        .find(|dns| !dns.is_empty())
        .unwrap_or_default();
    Ok(result.to_json(config.version()?))
}
