//! The requests that make this host a router, and end that.

use std::net::Ipv4Addr;

use api::{AddressSpec, AdvertiseRequest, ApiError, ErrorKind, ExposeRequest, RouteSpec, ipv4_addresses};
use control::Uplink;

use super::App;
use super::reservations::one_address;

impl App {
    pub(crate) async fn advertise_route(&self, request: AdvertiseRequest) -> Result<(), ApiError> {
        let spec = request.route.clone();
        let prefix = if spec.prefix.is_ipv6() {
            self.settle_ipv6().await?.prefix
        } else {
            None
        };
        let checked = spec.clone();
        self.control
            .read(move |plane, _now| plane.check_route(&checked, prefix))
            .await??;
        let (device, floats) = self.routers.find_uplink(&spec).await?;
        let address = self.router_address().await?;
        self.control
            .with_granted(AddressSpec::DefaultSubnet, move |plane, spare, _now| {
                plane.advertise(
                    request,
                    Uplink {
                        device,
                        floats,
                        address,
                        spare: spare.ip(),
                    },
                )
            })
            .await?;
        let in_force = self.routers.put_into_force().await;
        self.stored().await?;
        let fault = self.routers.own_route(&spec).and_then(|route| route.own?.fault);
        match fault.or_else(|| in_force.err()) {
            None => Ok(()),
            Some(fault) => {
                let text = format!("{spec} is advertised, but this host cannot serve it yet: {fault}");
                Err(ApiError::new(ErrorKind::NotReady, text))
            }
        }
    }

    pub(crate) async fn withdraw_route(&self, spec: RouteSpec) -> Result<(), ApiError> {
        if self.routers.own_route(&spec).is_none() {
            let text = format!("this host does not advertise {spec}; see weavectl route ls");
            return Err(ApiError::new(ErrorKind::NotFound, text));
        }
        self.routers.hand_over(Some(spec.clone())).await;
        self.control
            .change(move |plane, _now| plane.withdraw_route(&spec))
            .await?;
        let _of_other_routes = self.routers.put_into_force().await;
        self.stored().await
    }

    /// Returns an address of this host on the network, which it exposes unless it has one
    async fn router_address(&self) -> Result<Ipv4Addr, ApiError> {
        self.host_leg.confirmed().await;
        let _first = self.host_leg.lock_gateway().await;
        let mut addresses = self
            .control
            .select(&[AddressSpec::DefaultSubnet], &self.host_leg.addresses())
            .unwrap_or_default();
        if addresses.is_empty() {
            let request = ExposeRequest {
                addresses: one_address(AddressSpec::DefaultSubnet)?,
                name: None,
                masquerade: true,
                to: None,
                force: false,
            };
            addresses = self.expose(request).await?.addresses;
        }
        self.host_leg.follow_forwarding().await;
        let first = ipv4_addresses(&addresses).first().copied();
        first.ok_or_else(|| ApiError::new(ErrorKind::Internal, "no address was exposed"))
    }
}
