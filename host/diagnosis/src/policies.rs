//! Network policies as the cause of a lost probe.

use std::net::Ipv4Addr;

use api::{
    ApiError, Attempt, PolicyVerdict, PortProtocol, Trace, TraceCause, TraceCauseKind as Kind, VerdictRequest,
};

use super::Tracer;

impl Tracer {
    /// Returns the verdict of the policies on a connection between containers or any addresses
    pub async fn verdict(&self, request: VerdictRequest) -> Result<PolicyVerdict, ApiError> {
        let address = async |text: &str| match text.parse::<Ipv4Addr>() {
            Ok(address) => Ok(address),
            Err(_a_name) => self.find(text).await.map(|found| found.address()),
        };
        let (from, to) = tokio::try_join!(address(&request.from), address(&request.to))?;
        Ok(self.parts.host.verdict(Attempt {
            from,
            to,
            protocol: request.protocol,
            port: request.port,
        }))
    }

    /// Adds the verdict to a trace, and replaces the causes that are only effects of policies
    pub(super) fn add_policies(&self, trace: &mut Trace) {
        let policies = &self.parts.host;
        if !policies.has_policies() {
            return;
        }
        let judge = |protocol, port| {
            policies.verdict(Attempt {
                from: trace.from.address,
                to: trace.to.address,
                protocol,
                port,
            })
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
