//! Calls between Docker and weave-docker.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Response times of calls between Docker and weave-docker, in microseconds
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DockerCalls {
    /// Requests of weave-docker to Docker's API
    #[serde(default)]
    pub api_us: Vec<u32>,
    /// Calls of Docker to its network driver: each start and end of a container waits for some
    #[serde(default)]
    pub driver_us: Vec<u32>,
}
