//! The command STATUS.
//!
//! After a failure, containerd reports the node as not ready, and kubelet restarts no container there. So a
//! configuration can ask to report only a failure that lasts.

use std::fs;
use std::time::Duration;

use api::routes;
use cni::call::Config;
use cni::{Code, Failure};

use crate::warn;
use crate::weaved::Weaved;

/// File beside the socket with the time of the last success; a reboot removes it, with all pods
const LAST_SUCCESS: &str = "cni-status";

/// Fails unless weaved can make interfaces, and if asked allocate their addresses, or could within the grace period
pub(crate) fn answer(config: &Config, weaved: &Weaved, allocates: bool) -> Result<(), Failure> {
    let found = ask(weaved, allocates).map_err(|failure| Code::Unavailable.because(failure.message));
    let Some(grace) = config.status_grace_seconds.map(Duration::from_secs) else {
        return found;
    };
    let note = weaved.socket().with_file_name(LAST_SUCCESS);
    let Err(failure) = found else {
        if let Err(error) = fs::write(&note, "\n") {
            warn(&format_args!("cannot write {}: {error}", note.display()));
        }
        return Ok(());
    };
    let last_success = fs::metadata(&note).and_then(|note| note.modified()).ok();
    let age = last_success.and_then(|time| time.elapsed().ok());
    if age.is_some_and(|age| age < grace) {
        warn(&failure);
        return Ok(());
    }
    Err(failure)
}

fn ask(weaved: &Weaved, allocates: bool) -> Result<(), Failure> {
    if let Some(why) = weaved.get(&routes::HEALTH)?.why {
        return Err(Code::Unavailable.because(format!("weaved is {why}")));
    }
    if !allocates {
        return Ok(());
    }
    weaved.get(&routes::IPAM)?.refusal().map_or(Ok(()), |refusal| {
        Err(Code::Unavailable.because(format!("{refusal}; see weavectl status ipam")))
    })
}
