//! Requests that allocate, keep and release the addresses of containers.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use api::{AddressSpec, Addresses, ApiError, ErrorKind};
use control::{ControlPlane, IpamRequest, KeptAddress, RequestId, Response};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::ContainerId;

use super::{ControlClient, unexpected};
use crate::driver::client_disconnect;

/// Times for which a claim of a reserved address waits, and the interval of its attempts
const WAIT_AFTER_START: Duration = Duration::from_secs(7);
const WAIT_FOR_HOLDER: Duration = Duration::from_secs(1);
const VACANCY_CHECK: Duration = Duration::from_millis(50);

/// Returns an id that no container has, so that a restart frees its address
pub(crate) fn passing_id() -> Result<ContainerId, ApiError> {
    let id = format!("reserving:{:x}", rand::random::<u64>());
    id.parse()
        .map_err(|fault| ApiError::new(ErrorKind::Internal, format!("{id} is no id: {fault}")))
}

impl ControlClient {
    /// Allocates an address for a container that does not exist yet
    pub(crate) async fn reserve(&self, spec: AddressSpec) -> Result<IpNetwork, ApiError> {
        self.reserve_as(spec, api::reserved_for).await
    }

    /// Allocates an address that no container has, and gives it to the holder for that address
    pub(crate) async fn reserve_as(
        &self,
        spec: AddressSpec,
        holder: impl FnOnce(Ipv4Addr) -> ContainerId,
    ) -> Result<IpNetwork, ApiError> {
        // A container id of its own, so that the address of no other container is returned.
        let RequestId(number) = self.next_id();
        let nobody: ContainerId =
            format!("reserved:{number}")
                .parse()
                .map_err(|error: model::ContainerIdError| {
                    ApiError::new(ErrorKind::Internal, error.to_string())
                })?;
        let address = match self.acquire_one(&nobody, spec).await {
            Ok(address) => address,
            Err(NotAllocated { error, address }) => {
                self.revert(&nobody, address.map(IpNetwork::V4).as_slice(), &[])
                    .await;
                return Err(error);
            }
        };
        if client_disconnect::is_disconnected() {
            self.revert(&nobody, &[address], &[]).await;
            return Err(client_disconnect::error());
        }
        if let IpNetwork::V4(address) = address {
            let to = holder(address.ip());
            self.call(IpamRequest::Transfer { address, to }).await?;
        }
        Ok(address)
    }

    /// Allocates addresses for a container
    ///
    /// If one allocation fails, all addresses that the container did not have before are kept or free again.
    pub(crate) async fn acquire(
        &self,
        container: &ContainerId,
        specs: &[AddressSpec],
        had: &[IpNetwork],
    ) -> Result<Addresses, ApiError> {
        let mut got = Vec::new();
        for spec in specs {
            match self.acquire_one(container, *spec).await {
                // A requested address may be equal to one that was allocated in a subnet.
                Ok(address) if got.contains(&address) => {}
                Ok(address) => got.push(address),
                Err(NotAllocated { error, address }) => {
                    got.extend(address.map(IpNetwork::V4));
                    self.revert(container, &got, had).await;
                    return Err(error);
                }
            }
        }
        if client_disconnect::is_disconnected() {
            self.revert(container, &got, had).await;
            return Err(client_disconnect::error());
        }
        match Addresses::try_from(got.clone()) {
            Ok(addresses) => Ok(addresses),
            Err(error) => {
                self.revert(container, &got, had).await;
                Err(ApiError::new(ErrorKind::BadInput, error.to_string()))
            }
        }
    }

    /// Like [`Self::acquire`], for a holder whose earlier addresses only the allocator knows
    pub(crate) async fn acquire_further(
        &self,
        holder: &ContainerId,
        spec: AddressSpec,
    ) -> Result<Addresses, ApiError> {
        let all = self.held().await?.into_iter().flatten();
        let had =
            Vec::from_iter(all.filter_map(|(id, address)| (id == *holder).then_some(IpNetwork::V4(address))));
        self.acquire(holder, &[spec], &had).await
    }

    async fn acquire_one(
        &self,
        container: &ContainerId,
        spec: AddressSpec,
    ) -> Result<IpNetwork, NotAllocated> {
        let container = container.clone();
        let request = match spec {
            AddressSpec::Address(IpNetwork::V4(address))
                if self.allocates() || self.is_reserved(address.ip()).await =>
            {
                self.await_vacancy(&container, address.ip()).await?;
                IpamRequest::Claim { container, address }
            }
            AddressSpec::Address(address) => return Ok(address),
            AddressSpec::DefaultSubnet => IpamRequest::Allocate {
                container,
                subnet: None,
            },
            AddressSpec::Subnet(subnet) => IpamRequest::Allocate {
                container,
                subnet: Some(subnet),
            },
        };
        let response = self.call_and_wait(request).await?;
        if let Response::AddressNotPersisted { address, error } = response {
            return Err(NotAllocated {
                error,
                address: Some(address),
            });
        }
        Ok(expect!(response, Response::Address).map(IpNetwork::V4)?)
    }

    /// Keeps an address from all other uses while a change takes it out of the allocation
    pub(crate) async fn with_granted(
        &self,
        spec: AddressSpec,
        change: impl FnOnce(&mut ControlPlane, Ipv4Network, Instant) -> Result<(), ApiError> + Send + 'static,
    ) -> Result<(), ApiError> {
        let id = passing_id()?;
        let granted = api::ipv4_networks(&self.acquire(&id, &[spec], &[]).await?);
        let address = granted
            .first()
            .copied()
            .ok_or_else(|| ApiError::new(ErrorKind::Internal, "no address was allocated"))?;
        let outcome = self.change(move |plane, now| change(plane, address, now)).await;
        self.release(&id, None).await;
        outcome
    }

    async fn is_reserved(&self, address: Ipv4Addr) -> bool {
        self.read(move |plane, _now| plane.is_reserved(address))
            .await
            .unwrap_or_default()
    }

    /// Claims a reserved address without a wait for its holder
    pub(crate) async fn claim_at_once(
        &self,
        container: &ContainerId,
        address: Ipv4Network,
    ) -> Result<(), ApiError> {
        let container = container.clone();
        self.call_and_wait(IpamRequest::Claim { container, address })
            .await
            .map(drop)
    }

    /// Publishes the containers that routes select; the control task reads the records, so no older version wins
    pub(crate) async fn select_for_routes(
        &self,
        records: tokio::sync::watch::Receiver<std::sync::Arc<endpoints::Records>>,
    ) -> Result<(), ApiError> {
        self.change(move |plane, _now| plane.select_for_routes(&records.borrow()))
            .await
    }

    /// Waits for news that may free a reserved address: the end of its holder may be on its way
    pub(crate) async fn await_vacancy(
        &self,
        container: &ContainerId,
        address: Ipv4Addr,
    ) -> Result<(), ApiError> {
        let container = container.clone();
        self.await_news(move |plane, now| plane.check_claim(address, &container, now))
            .await
    }

    /// Waits until a check passes that depends on news from other hosts, or returns its last refusal
    pub(crate) async fn await_news(
        &self,
        check: impl Fn(&ControlPlane, Instant) -> Result<(), ApiError> + Clone + Send + 'static,
    ) -> Result<(), ApiError> {
        let started = Instant::now();
        loop {
            let Err(refusal) = self.read(check.clone()).await? else {
                return Ok(());
            };
            let patience = if refusal.kind == ErrorKind::NotReady {
                WAIT_AFTER_START
            } else {
                WAIT_FOR_HOLDER
            };
            if started.elapsed() >= patience {
                return Err(refusal);
            }
            tokio::time::sleep(VACANCY_CHECK).await;
        }
    }

    /// Returns the addresses in use with their holders; none without address allocation
    pub(crate) async fn held(&self) -> Result<Option<Vec<(ContainerId, Ipv4Network)>>, ApiError> {
        expect!(self.call(IpamRequest::Held).await?, Response::Held)
    }

    /// Takes back the addresses of a failed step, except those that the container had before
    pub(crate) async fn revert(&self, container: &ContainerId, got: &[IpNetwork], had: &[IpNetwork]) {
        for address in api::ipv4_addresses(&unused(got, had)) {
            let _stopping = self.call(IpamRequest::Revert(container.clone(), address)).await;
        }
    }

    /// Releases an address of a container, or all of them
    pub(crate) async fn release(&self, container: &ContainerId, address: Option<Ipv4Addr>) {
        let container = container.clone();
        let _stopping = self.call(IpamRequest::Release { container, address }).await;
    }

    /// Keeps addresses for containers that may start, unless other containers need them
    pub(crate) async fn keep(&self, addresses: Vec<KeptAddress>) {
        for kept in addresses {
            let _stopping = self.call(IpamRequest::KeepAddress(kept)).await;
        }
    }

    /// Releases the addresses that are kept for a container
    pub(crate) async fn release_kept(&self, container: &ContainerId) {
        let _stopping = self.call(IpamRequest::ReleaseKept(container.clone())).await;
    }

    /// Releases the addresses that are kept for a container after this time at the latest
    pub(crate) async fn release_kept_after(&self, container: &ContainerId, time: Duration) {
        let _stopping = self
            .call(IpamRequest::ReleaseKeptAfter(container.clone(), time))
            .await;
    }

    /// Waits until running hosts have had the time to tell this one of addresses that it has lost
    pub(crate) async fn check_standing(&self) {
        let _no_news = self.call_and_wait(IpamRequest::CheckStanding).await;
    }

    /// Releases addresses of a container and removes their names, except for those that it keeps
    pub(crate) async fn release_with_names(
        &self,
        container: &ContainerId,
        addresses: &[IpNetwork],
        kept: &[IpNetwork],
    ) {
        for address in unused(addresses, kept) {
            if let IpNetwork::V4(address) = address {
                self.release(container, Some(address.ip())).await;
                let filter = dns::Filter {
                    container: Some(container.clone()),
                    address: Some(address.ip()),
                    name: None,
                };
                // This fails if names are disabled.
                let _no_names = self.remove_names(filter).await;
            }
        }
    }

    /// Releases all addresses of a removed container and removes its names
    pub(crate) async fn forget(&self, container: &ContainerId) {
        self.release(container, None).await;
        self.forget_names(container).await;
    }
}

/// No address was allocated, or it was not persisted
#[derive(Debug)]
struct NotAllocated {
    error: ApiError,
    /// The allocated address, which the caller releases unless the container had it before
    address: Option<Ipv4Network>,
}

impl From<ApiError> for NotAllocated {
    fn from(error: ApiError) -> Self {
        Self { error, address: None }
    }
}

/// Returns the addresses that are not in use with any prefix length
///
/// The allocator answers a request for a wider subnet with the address that the container has in a narrower one.
fn unused(addresses: &[IpNetwork], in_use: &[IpNetwork]) -> Vec<IpNetwork> {
    let is_unused = |address: &IpNetwork| in_use.iter().all(|used| used.ip() != address.ip());
    addresses.iter().copied().filter(is_unused).collect()
}
