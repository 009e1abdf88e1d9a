//! Errors of requests to Docker.

use std::io;
use std::time::Duration;

use api::DockerHost;
use hyper::StatusCode;
use serde::Deserialize;

use crate::body::ReadError;

/// A request to Docker failed
///
/// Unless a variant says otherwise, Docker may have executed the request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DockerError {
    /// Docker does not accept connections; no request was sent
    #[error(
        "cannot reach Docker at {docker}; check that Docker runs, or give weave-docker its address with --docker"
    )]
    Unreachable {
        /// Address of Docker
        docker: DockerHost,
        /// Cause
        #[source]
        source: io::Error,
    },
    /// No complete response in time
    #[error("no response from Docker at {docker} within {after:?}")]
    Timeout {
        /// Address of Docker
        docker: DockerHost,
        /// The time limit
        after: Duration,
    },
    /// The connection ended early, or the other side does not use HTTP
    #[error("Docker at {docker} closed the connection before its response")]
    Exchange {
        /// Address of Docker
        docker: DockerHost,
        /// Cause
        #[source]
        source: hyper::Error,
    },
    /// The request is not valid HTTP; it was not sent
    #[error("invalid HTTP request to Docker")]
    InvalidRequest(#[source] hyper::http::Error),
    /// The response is too large, or ended early
    #[error("incomplete response from Docker at {docker}")]
    IncompleteResponse {
        /// Address of Docker
        docker: DockerHost,
        /// Cause
        #[source]
        source: ReadError,
    },
    /// The response does not match the request
    #[error("unexpected response from Docker to {path}")]
    Malformed {
        /// Path of the request
        path: String,
        /// Cause
        #[source]
        source: serde_json::Error,
    },
    /// Docker refused the request; nothing was changed
    #[error("{message}")]
    Refused {
        /// The HTTP status
        status: StatusCode,
        /// Message of Docker
        message: String,
    },
}

impl DockerError {
    /// Returns the error in a response
    pub(super) fn refused(status: StatusCode, body: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Message {
            message: String,
        }
        let message = match serde_json::from_slice(body) {
            Ok(Message { message }) => message,
            Err(_not_dockers) => {
                let body = String::from_utf8_lossy(body);
                let start: String = body.trim().chars().take(200).collect();
                format!("Docker returned {status}: {start}")
            }
        };
        Self::Refused { status, message }
    }

    /// Returns an error of the connection
    pub(crate) fn exchange(docker: &DockerHost, source: hyper::Error) -> Self {
        Self::Exchange {
            docker: docker.clone(),
            source,
        }
    }

    /// Returns true if the requested object does not exist
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == StatusCode::NOT_FOUND)
    }

    /// Returns true if the request timed out: Docker is overloaded, or waits for another operation
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, Self::Timeout { .. })
    }

    /// Returns true if the object exists already, or another request changes it
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == StatusCode::CONFLICT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_message_of_docker() {
        for (body, expected) in [
            (r#"{"message":"No such network: x"}"#, "No such network: x"),
            (
                "page not found\n",
                "Docker returned 404 Not Found: page not found",
            ),
            ("", "Docker returned 404 Not Found: "),
        ] {
            let error = DockerError::refused(StatusCode::NOT_FOUND, body.as_bytes());
            assert_eq!(error.to_string(), expected);
            assert!(error.is_not_found());
        }
    }
}
