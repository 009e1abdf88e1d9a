//! Conversion of errors to those of the API.

use api::{ApiError, ErrorKind};
use link::{AttachError, DetachError, NetnsError, StepError};
use store::StoreError;

use super::ensure::EnsureError;

/// Returns an error with all its causes, on one line
fn line(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}

/// Returns the error for a completed change that is not on disk
pub(super) fn done_but(done: &str, after_a_restart: &str, error: StoreError) -> ApiError {
    let text = format!(
        "{done}, but that is not on disk, and {after_a_restart} if weaved is restarted before it is: {}",
        line(error)
    );
    ApiError::new(ErrorKind::Internal, text)
}

pub(super) fn netns_error(error: &NetnsError) -> ApiError {
    let kind = match error {
        NetnsError::NoProcess(_) | NetnsError::Gone(_) => ErrorKind::NotFound,
        NetnsError::NotANetworkNamespace(_) | NetnsError::Host(_) | NetnsError::BadName(_) => {
            ErrorKind::BadInput
        }
        NetnsError::Open { .. } => ErrorKind::Internal,
    };
    ApiError::new(kind, error.to_string())
}

impl From<EnsureError> for ApiError {
    fn from(error: EnsureError) -> Self {
        match error {
            EnsureError::Attach(error) => attach_error(error),
            EnsureError::Waiting(error) => Self::new(ErrorKind::Internal, line(error)),
            EnsureError::Port(error) => error,
        }
    }
}

fn attach_error(error: AttachError) -> ApiError {
    let kind = match &error {
        AttachError::Netns(error) => return netns_error(error),
        AttachError::NotAnAddress(_) => ErrorKind::BadInput,
        AttachError::Overlap { address, with } => {
            let text = format!(
                "{address} overlaps {with} of the same container, which would have two routes to one address; detach \
                {with} first, or choose a subnet outside of it"
            );
            return ApiError::new(ErrorKind::Conflict, text);
        }
        AttachError::OtherNetns(_)
        | AttachError::OtherInterface { .. }
        | AttachError::OtherHostInterface { .. }
        | AttachError::OtherMac { .. } => ErrorKind::Conflict,
        AttachError::Step {
            source: StepError::Netlink(full),
            ..
        } if full.is_bridge_full() => return ApiError::new(ErrorKind::Internal, full.to_string()),
        AttachError::Open(_) | AttachError::Read(_) | AttachError::Step { .. } => ErrorKind::Internal,
    };
    ApiError::new(kind, line(error))
}

pub(super) fn detach_error(error: DetachError) -> ApiError {
    let kind = match &error {
        DetachError::Netns(error) => return netns_error(error),
        DetachError::OtherInterface { .. } => ErrorKind::Conflict,
        DetachError::Open(_) | DetachError::Read(_) | DetachError::Step { .. } => ErrorKind::Internal,
    };
    ApiError::new(kind, line(error))
}
