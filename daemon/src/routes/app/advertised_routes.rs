//! The requests that make this host a router, and end that.

use std::net::Ipv4Addr;

use api::{
    AddressSpec, AdvertiseRequest, ApiError, ErrorKind, ExposeRequest, HideRequest, RouteSpec, ipv4_addresses,
};
use control::Uplink;
use model::IfName;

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
        let (device, floats) = self.routers.find_uplink(&request).await?;
        let earlier = self
            .routers
            .own_route(&spec)
            .and_then(|route| Some((route.own?, route.listed.source)));
        let (address, exposed) = self.router_address().await?;
        let Err(error) = self.offer_route(request, device, floats, address).await else {
            return Ok(());
        };
        // A route that stayed would come into force later, when nobody expects it.
        if let Some((router, source)) = earlier {
            let mut request = AdvertiseRequest::new(router.spec);
            request.managed = router.managed;
            let _may_have_the_same_fault = self
                .offer_route(request, router.device, source.is_some(), address)
                .await;
        } else {
            let _was_not_advertised = self.withdraw_route(spec).await;
        }
        if exposed && !self.routers.is_router() {
            let addresses = one_address(AddressSpec::DefaultSubnet)?;
            let _stays_exposed = self.hide(HideRequest { addresses }).await;
        }
        Err(error)
    }

    /// Publishes a route, and waits until it is in force and stored
    async fn offer_route(
        &self,
        request: AdvertiseRequest,
        device: IfName,
        floats: bool,
        address: Ipv4Addr,
    ) -> Result<(), ApiError> {
        let spec = request.route.clone();
        self.control
            .with_granted(AddressSpec::DefaultSubnet, move |plane, spare, _now| {
                let uplink = Uplink {
                    device,
                    floats,
                    address,
                    spare: spare.ip(),
                };
                plane.advertise(request, uplink)
            })
            .await?;
        let in_force = self.routers.put_into_force().await;
        self.stored().await?;
        let fault = self.routers.own_route(&spec).and_then(|route| route.own?.fault);
        fault.or_else(|| in_force.err()).map_or(Ok(()), |fault| {
            let text = format!("this host cannot serve {spec}: {fault}");
            Err(ApiError::new(ErrorKind::NotReady, text))
        })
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

    /// Returns an address of this host on the network, and true if it had to expose one
    async fn router_address(&self) -> Result<(Ipv4Addr, bool), ApiError> {
        self.host_leg.confirmed().await;
        let _first = self.host_leg.lock_gateway().await;
        let mut addresses = self
            .control
            .select(&[AddressSpec::DefaultSubnet], &self.host_leg.addresses())
            .unwrap_or_default();
        let exposes = addresses.is_empty();
        if exposes {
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
        let first = ipv4_addresses(&addresses).first().map(|first| (*first, exposes));
        first.ok_or_else(|| ApiError::new(ErrorKind::Internal, "no address was exposed"))
    }
}
