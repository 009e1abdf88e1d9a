//! Distributions of response times.

use std::time::Duration;

use dns_server::LATENCY_BOUNDS;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

type Label = [(&'static str, &'static str); 1];

/// Distributions of response times, by the value of a label
#[derive(Debug, Clone)]
pub(crate) struct LatencyFamily {
    label: &'static str,
    all: Family<Label, Histogram, fn() -> Histogram>,
}

impl LatencyFamily {
    fn new(label: &'static str) -> Self {
        Self {
            label,
            all: Family::new_with_constructor(|| Histogram::new(LATENCY_BOUNDS)),
        }
    }

    /// Adds a response time
    pub(crate) fn observe(&self, value: &'static str, time: Duration) {
        let labels = [(self.label, value)];
        self.all.get_or_create(&labels).observe(time.as_secs_f64());
    }
}

/// Response times of requests
#[derive(Debug, Clone)]
pub(crate) struct Latencies {
    /// Requests to the control API, by path
    pub(crate) requests: LatencyFamily,
    /// Calls between Docker and weave-docker, by the called one
    pub(crate) docker: LatencyFamily,
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            requests: LatencyFamily::new("path"),
            docker: LatencyFamily::new("call"),
        }
    }
}

impl Latencies {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "Response time of the control API, which weavectl and weave-docker use";
        registry.register("weave_request_seconds", help, self.requests.all.clone());
        let help = "Response time of calls to Docker's API and to Docker's network driver, by weave-docker";
        registry.register("weave_docker_call_seconds", help, self.docker.all.clone());
    }
}
