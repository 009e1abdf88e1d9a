//! Network policies as the cause of a lost probe.

use std::net::{IpAddr, Ipv6Addr};

use api::{
    ApiError, Attempt, ErrorKind, PolicyVerdict, PortProtocol, Trace, TraceCause, TraceCauseKind as Kind,
    VerdictRequest,
};
use policy::Opening;

use super::Tracer;

impl Tracer {
    /// Returns the verdict of the policies on a connection between containers or any addresses
    pub async fn verdict(&self, request: VerdictRequest) -> Result<PolicyVerdict, ApiError> {
        Ok(self.parts.host.verdict(self.opening(request).await?))
    }

    /// Returns the connection that a request means: one over IPv6 if either end is such an address
    pub async fn opening(&self, request: VerdictRequest) -> Result<Opening, ApiError> {
        let is_ipv6 = [&request.from, &request.to]
            .iter()
            .any(|end| end.parse::<Ipv6Addr>().is_ok());
        let prefix = is_ipv6.then(|| self.ipv6_prefix()).transpose()?;
        let address = async |text: &str| match text.parse::<IpAddr>() {
            Ok(address) => Ok(address),
            Err(_a_name) => self.find(text).await.map(|found| match prefix {
                Some(prefix) => IpAddr::V6(prefix.address(found.address())),
                None => IpAddr::V4(found.address()),
            }),
        };
        let (from, to) = tokio::try_join!(address(&request.from), address(&request.to))?;
        Opening::new(from, (to, request.port).into(), request.protocol).ok_or_else(|| {
            ApiError::new(
                ErrorKind::BadInput,
                format!("{from} and {to} are of different versions of IP"),
            )
        })
    }

    /// Adds the verdict to a trace, and replaces the causes that are only effects of policies
    pub(super) fn add_policies(&self, trace: &mut Trace) {
        let policies = &self.parts.host;
        if !policies.has_policies() {
            return;
        }
        let judge = |protocol, port| {
            policies.verdict(Opening::Ipv4(Attempt {
                from: trace.from.address,
                to: trace.to.address,
                protocol,
                port,
            }))
        };
        let echo = judge(Attempt::ICMP, 0);
        let verdict = trace
            .tcp_port
            .map_or_else(|| echo.clone(), |port| judge(PortProtocol::Tcp as u8, port));
        if !verdict.allowed && trace.delivered == Some(false) {
            let ends = verdict
                .reasons()
                .into_iter()
                .zip([&trace.from.peer, &trace.to.peer]);
            let cause = |((message, _allows), peer): ((String, bool), &api::PeerRef)| TraceCause {
                kind: Kind::Policy,
                peer: peer.clone(),
                message,
            };
            trace.causes = ends
                .filter(|((_message, allows), _peer)| !allows)
                .map(cause)
                .collect();
        } else if !echo.allowed {
            let of_echo = [
                Kind::EchoIgnored,
                Kind::NoReply,
                Kind::ReplyLost,
                Kind::LostOnHost,
            ];
            trace.causes.retain(|cause| !of_echo.contains(&cause.kind));
        }
        trace.policy = Some(verdict);
    }
}
