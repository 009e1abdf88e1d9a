//! The explanation of a verdict, for a server that is a container, an address or a domain name.

use std::net::{IpAddr, Ipv4Addr};

use api::{ApiError, PolicyExplanation, VerdictRequest};
use policy::Opening;

use super::App;

impl App {
    pub(crate) async fn explain_policies(
        &self,
        request: VerdictRequest,
    ) -> Result<PolicyExplanation, ApiError> {
        let policies = &self.reporter.policies;
        let error = match self.tracer.opening(request.clone()).await {
            Ok(opening) => return policies.explain(opening).await,
            Err(error) => error,
        };
        let server = request.to.clone();
        if server.parse::<IpAddr>().is_ok() || self.reporter.dns_domain.host(&server).is_some() {
            return Err(error);
        }
        let to_nobody = VerdictRequest {
            to: Ipv4Addr::UNSPECIFIED.to_string(),
            ..request
        };
        match self.tracer.opening(to_nobody).await {
            Ok(Opening::Ipv4(attempt)) => policies.explain_domain(attempt, &server).await.ok_or(error),
            Ok(Opening::Ipv6(_)) | Err(_) => Err(error),
        }
    }
}
