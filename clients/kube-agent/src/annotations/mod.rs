//! The annotations by which pods ask for reserved addresses, and Nodes advertise routes.

mod collector;
mod lookups;
pub(crate) mod pods;
mod routes;

use kube::api::ObjectMeta;

pub(crate) use self::collector::Collector;
pub(crate) use self::routes::{ClusterRoute, follow_routes};

/// Of a pod: its fixed address
const IP_ADDRESS: &str = "weave.works/ip-address";
/// Of a pod: later pods of the same name get its first address
const KEEP_ADDRESS: &str = "weave.works/keep-address";
/// Of a Namespace: the subnets in which its pods may choose addresses
pub(crate) const ADDRESS_RANGES: &str = "weave.works/address-ranges";
/// Of a Node: a list of routes in JSON
pub(crate) const ROUTES: &str = "weave.works/routes";

const STATEFUL_SET: &str = "StatefulSet";

pub(crate) fn value<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    Some(object.annotations.as_ref()?.get(key)?.trim()).filter(|text| !text.is_empty())
}
