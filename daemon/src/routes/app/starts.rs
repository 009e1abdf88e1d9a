//! The requests that start containers, whose outcomes the status follows.

use std::time::Instant;

use api::{
    AddedInterface, AddressSpec, ApiError, AttachRequest, Attached, DetachRequest, Detached, Endpoint,
    EndpointRequest, FailedStart, InterfaceRequest, JoinRequest, ReserveRequest,
};
use endpoints::InterfaceId;
use ipnetwork::IpNetwork;
use model::ContainerId;

use super::App;
use crate::driver::client_disconnect;
use crate::registry::container::container_id;
use crate::status::{Start, Step};

impl App {
    pub(crate) async fn attach(&self, request: AttachRequest) -> Result<Attached, ApiError> {
        let id = request.id.clone().or_else(|| container_id(&request.container));
        let container = id.map(|id| title(request.name.as_ref(), &id));
        let start = Start {
            step: Step::Attach,
            container,
            addresses: request.addresses.to_vec(),
        };
        self.observe(start, self.attachments.attach(request).await)
    }

    /// Detaches a container, of which Docker learns nothing
    pub(crate) async fn detach(&self, request: DetachRequest) -> Result<Detached, ApiError> {
        let before = self.reporter.endpoints.borrow().clone();
        let detached = self.attachments.detach(request).await?;
        self.reporter
            .runtime_lists
            .note_detached(&before, &detached.addresses);
        Ok(detached)
    }

    pub(crate) async fn start_interface(
        &self,
        request: InterfaceRequest,
    ) -> Result<AddedInterface, ApiError> {
        let container = request
            .pod
            .clone()
            .unwrap_or_else(|| title(request.names.first(), &request.container));
        let start = Start {
            step: Step::AddInterface,
            container: Some(container),
            addresses: request.addresses.to_vec(),
        };
        self.observe(start, self.add_interface(request).await)
    }

    pub(crate) async fn start_reservation(&self, request: ReserveRequest) -> Result<IpNetwork, ApiError> {
        let start = Start {
            step: Step::Reserve,
            container: request.container.as_ref().map(ToString::to_string),
            addresses: vec![request.address],
        };
        self.observe(start, self.reserve_address(request).await)
    }

    pub(crate) async fn create_endpoint(
        &self,
        request: EndpointRequest,
        network: Option<&api::NetworkSpec>,
    ) -> Result<Endpoint, ApiError> {
        // An id that the driver has made up means nothing to people.
        let is_known = request.name.is_some() || !api::is_driver_id(request.container.as_str());
        let container = is_known.then(|| title(request.name.as_ref(), &request.container));
        // An address of the IPAM driver is allocated already, and differs at each start.
        let addresses = if is_known {
            request.addresses.to_vec()
        } else {
            Vec::new()
        };
        let start = Start {
            step: Step::Create,
            container,
            addresses,
        };
        self.observe(start, self.attachments.create_endpoint(request, network).await)
    }

    pub(crate) async fn join_endpoint(&self, request: JoinRequest) -> Result<Attached, ApiError> {
        let id = InterfaceId::of(request.container.clone());
        let container = self
            .reporter
            .endpoints
            .borrow()
            .get(&id)
            .map(|record| record.title().to_owned());
        let start = Start {
            step: Step::Join,
            container,
            addresses: Vec::new(),
        };
        self.observe(start, self.attachments.join_endpoint(request).await)
    }

    pub(crate) fn note_failed_start(&self, failed: FailedStart) {
        let starts = &self.reporter.starts;
        if failed.by_weaved {
            return starts.name_container(&failed.container, &failed.error);
        }
        let start = Start {
            step: Step::AddInterface,
            container: Some(failed.container),
            addresses: Vec::new(),
        };
        starts.failed(start, &failed.error, Instant::now());
    }

    fn observe<T>(&self, start: Start, outcome: Result<T, ApiError>) -> Result<T, ApiError> {
        // On a host without a range, the user has left out the address.
        let lacks_address = !self.control.allocates()
            && start
                .addresses
                .iter()
                .any(|spec| !matches!(spec, AddressSpec::Address(_)));
        match &outcome {
            Ok(_started) => self.reporter.starts.succeeded(&start),
            Err(error) if lacks_address || *error == client_disconnect::error() => {}
            Err(error) => self.reporter.starts.refused(start, error, Instant::now()),
        }
        outcome
    }
}

fn title(name: Option<&String>, id: &ContainerId) -> String {
    let host = name.and_then(|name| name.split('.').next());
    host.unwrap_or_else(|| api::short_id(id.as_str())).to_owned()
}
