//! Errors, with the codes of the specification.

use api::{ApiError, ErrorKind};
use serde::{Deserialize, Serialize};

/// Kind of an error
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    /// The version of CNI is unknown, or lacks the command
    Version = 1,
    /// The container or its interface does not exist
    UnknownContainer = 3,
    /// A variable is missing or invalid
    Variable = 4,
    /// The input cannot be read
    Io = 5,
    /// The input is no JSON
    Decode = 6,
    /// The configuration is invalid
    Configuration = 7,
    /// The cause will probably pass
    TryAgain = 11,
    /// The plugin cannot add interfaces now
    Unavailable = 50,
    /// Any other error; the specification leaves the codes from 100 to plugins
    Other = 100,
}

impl Code {
    /// Returns an error of this kind; a long message, which may repeat the input, loses its middle
    pub fn because(self, message: impl Into<String>) -> Failure {
        Failure {
            code: self as u32,
            message: ApiError::new(ErrorKind::BadInput, message).message,
            details: String::new(),
        }
    }
}

/// Error of a call, also of one to another plugin
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// A [`Code`], or any number of another plugin
    pub code: u32,
    /// The cause, and its remedy
    #[serde(rename = "msg")]
    pub message: String,
    /// More text of another plugin
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let code = match error.kind {
            ErrorKind::BadInput => Code::Configuration,
            ErrorKind::NotFound => Code::UnknownContainer,
            ErrorKind::NotReady => Code::TryAgain,
            ErrorKind::Forbidden | ErrorKind::Conflict | ErrorKind::Internal => Code::Other,
        };
        code.because(error.message)
    }
}
