//! The client of the API server. Each of its waits has a limit, and it takes compressed lists.

mod trust;
mod watches;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt as _};
use rand::rngs::{StdRng, SysRng};
use rand::{RngExt as _, SeedableRng as _};
use tower::retry::RetryLayer;
use tower::{BoxError, ServiceBuilder};
use tower_http::decompression::DecompressionLayer;

use self::trust::Authorities;
pub(crate) use self::watches::for_watching;

/// Seconds after which the server ends a watch; so even a quiet one shows regularly that it works
pub(crate) const WATCH_TIMEOUT: u32 = 25;

/// The fields of a pod's status that the agent reads
#[derive(Debug, Clone, Default, serde::Deserialize)]
#[serde(default)]
pub(crate) struct PodStatus {
    pub(crate) phase: String,
    #[serde(rename = "podIP")]
    address: String,
    #[serde(rename = "podIPs")]
    addresses: Vec<k8s_openapi::api::core::v1::PodIP>,
}

impl PodStatus {
    /// Returns the IPv4 address, which is the second one in a cluster that prefers IPv6, or else the IPv6 address
    pub(crate) fn address(&self) -> Option<IpAddr> {
        let all = [&self.address]
            .into_iter()
            .chain(self.addresses.iter().map(|entry| &entry.ip));
        all.filter_map(|text| text.parse().ok())
            .min_by_key(IpAddr::is_ipv6)
    }
}

/// Time limit for the next byte of a response
const SILENCE: Duration = Duration::from_secs(WATCH_TIMEOUT as u64 + 4);

/// Time limit for the handshake of TCP, and the interval of its keepalives
const TCP_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of unanswered keepalives that end a connection
const KEEPALIVES: u32 = 2;

/// Number of repetitions of a request that a busy server has refused
const REPETITIONS: u32 = 3;

/// Shortest pause before a request is repeated
const PAUSE: Duration = Duration::from_secs(1);

/// Time over which the retries of all nodes are spread: for each node, and at most
const SPREAD_BY_NODE: Duration = Duration::from_millis(40);
const LONGEST_SPREAD: Duration = Duration::from_secs(30);

/// Returns a client with the credentials of this pod
pub(crate) async fn client() -> Result<kube::Client> {
    let config = kube::Config::infer().await;
    let config = config.context("no credentials for the API server; weave-kube runs in a pod")?;
    build(&config).context("cannot create a client of the API server")
}

fn build(config: &kube::Config) -> Result<kube::Client> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(TCP_TIMEOUT));
    tcp.set_keepalive(Some(TCP_TIMEOUT));
    tcp.set_keepalive_interval(Some(TCP_TIMEOUT));
    tcp.set_keepalive_retries(Some(KEEPALIVES));
    let mut connector = TimeoutConnector::new(match &config.root_cert_file {
        Some(file) => {
            let mut tls = config.rustls_client_config()?;
            let authorities = Arc::new(Authorities::in_file(file));
            tls.dangerous().set_certificate_verifier(authorities);
            let https = HttpsConnectorBuilder::new().with_tls_config(tls);
            https.https_or_http().enable_http1().wrap_connector(tcp)
        }
        None => config.rustls_https_connector_with_connector(tcp)?,
    });
    connector.set_connect_timeout(Some(SILENCE));
    connector.set_read_timeout(Some(SILENCE));
    connector.set_write_timeout(Some(SILENCE));
    // The time for which a connection has been idle must not count against its next request.
    connector.set_reset_reader_on_write(true);
    let http = hyper_util::client::legacy::Builder::new(TokioExecutor::new()).build::<_, Body>(connector);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .layer(DecompressionLayer::new())
        .layer(RetryLayer::new(RetryPolicy::new(
            PAUSE,
            TCP_TIMEOUT,
            REPETITIONS,
            true,
        )?))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(http);
    Ok(kube::Client::new(service, config.default_namespace.clone()))
}

/// Returns a random pause, so that this many nodes do not all ask a server that has just come back
pub(crate) fn spread_pause(nodes: usize) -> Duration {
    let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
    let spread = (PAUSE + SPREAD_BY_NODE.saturating_mul(nodes)).min(LONGEST_SPREAD);
    let share = StdRng::try_from_rng(&mut SysRng).map_or(1.0, |mut random| random.random());
    PAUSE + spread.mul_f64(share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_short_in_a_small_cluster_and_spread_in_a_large_one() {
        let seconds = |nodes| (0..1000).map(move |_node| spread_pause(nodes).as_secs());
        assert!(seconds(3).all(|pause| (1..=2).contains(&pause)));
        let used: std::collections::BTreeSet<u64> = seconds(5000).collect();
        assert!(used.len() > 20 && used.last() <= Some(&31), "{used:?}");
    }
}
