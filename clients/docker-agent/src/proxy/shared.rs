//! State shared by all connections.

use std::sync::Arc;

use crate::dockerd::Dockerd;
use crate::endpoint_cache::EndpointCache;
use crate::images::Images;
use crate::policy::Policies;

/// State shared by all connections
#[derive(Debug)]
pub(crate) struct Shared {
    /// Docker's API
    pub(crate) docker: Dockerd,
    /// Settings of new containers
    pub(crate) policies: Arc<Policies>,
    /// Known containers
    pub(crate) cache: Arc<EndpointCache>,
    /// Labels of images
    pub(crate) images: Arc<Images>,
    /// Rewrite the address in inspections
    pub(crate) rewrite_inspect: bool,
}
