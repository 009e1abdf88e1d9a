//! The name and the labels of a task group of Nomad.

use api::{AddedInterface, InterfaceRequest, routes};
use cni::Failure;
use cni::identity::Group;

use crate::weaved::Weaved;
use crate::{labels, mounts, warn};

/// Creates the interface of a group, which has its labels before its first packet
pub(crate) fn add(
    group: &Group,
    mut request: InterfaceRequest,
    weaved: &Weaved,
) -> Result<AddedInterface, Failure> {
    let dns = weaved.get(&routes::STATUS)?.dns;
    request.names.extend(dns.map(|dns| group.dns_name(&dns.domain)));
    request.awaits_labels = true;
    let container = request.container.as_str();
    labels::tell(weaved, container, group.labels(), true)?;
    let added = mounts::add(&request, weaved)?;
    // Labels wait only for the first interface of a container, and not across a restart of weaved.
    if let Err(failure) = labels::tell(weaved, container, group.labels(), false) {
        warn(&format_args!(
            "policies may isolate the group, whose labels weaved has not confirmed: {failure}"
        ));
    }
    Ok(added)
}
