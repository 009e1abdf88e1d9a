//! Requests to weaved, and error messages for Docker's users.

use std::path::Path;
use std::time::Duration;

use api::ErrorKind;
use api_client::{Client, ClientError};

/// Time limit of a request that does not depend on other hosts
const TIMEOUT: Duration = Duration::from_millis(4500);
/// Time limit of a request for an address: weaved may wait for other hosts, and reports the cause after 30 s
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(35);

/// Prefix of each temporary error: Docker stores the text, which later identifies containers to start again
pub(crate) const UNAVAILABLE: &str = "weaved is unavailable: ";

/// Returns a client for the socket of weaved
pub(crate) fn client(socket: &Path) -> Client {
    Client::new(socket).with_timeout(TIMEOUT)
}

/// Returns the same client with the time limit of a request for an address
pub(crate) fn with_address_timeout(client: &Client) -> Client {
    client.clone().with_timeout(ADDRESS_TIMEOUT)
}

/// Returns true if the same request may succeed later
pub(crate) fn is_temporary(error: &ClientError) -> bool {
    error.is_not_running()
        || error.is_cut_off()
        || matches!(error, ClientError::Timeout { .. })
        || matches!(error, ClientError::Refused(error) if error.kind == ErrorKind::NotReady)
}

/// Returns cause and remedy in one line
pub(crate) fn user_message(error: &ClientError) -> String {
    let text = match error.is_not_running() {
        true => "it does not run on this host; start it with `weavectl launch`, then try again".to_owned(),
        false => crate::body::error_line(error),
    };
    match is_temporary(error) {
        true => format!("{UNAVAILABLE}{text}"),
        false => text,
    }
}
