//! Memory of valid signatures, for simulations.
//!
//! A simulation runs a thousand peers in one thread, and each of them checks the signatures of all others. What was
//! valid once is valid for every peer, so one check is enough.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::{IdentityKey, Signature};

thread_local! {
    /// None unless a simulation runs in this thread
    static VALID: RefCell<Option<BTreeSet<[u8; 32]>>> = const { RefCell::new(None) };
}

/// Maximum number of remembered signatures
const MAX_VALID: usize = 1 << 20;

/// Has this thread check each valid signature only once from now on
pub fn remember_signatures() {
    VALID.with_borrow_mut(|valid| {
        valid.get_or_insert_default();
    });
}

/// Returns true if this signature is known to be valid, or if `check` returns true
pub(crate) fn check_once(
    key: &IdentityKey,
    message: &[u8],
    signature: &Signature,
    check: impl FnOnce() -> bool,
) -> bool {
    VALID.with_borrow_mut(|valid| {
        let Some(valid) = valid else {
            return check();
        };
        let mut hasher = blake3::Hasher::new();
        hasher.update(&key.0).update(&signature.bytes()).update(message);
        let id = *hasher.finalize().as_bytes();
        if valid.contains(&id) {
            return true;
        }
        let is_valid = check();
        if is_valid && valid.len() < MAX_VALID {
            valid.insert(id);
        }
        is_valid
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_remembered_only_on_request() {
        let key = IdentityKey([1; 32]);
        let verify = |is_valid| check_once(&key, b"message", &Signature::default(), || is_valid);
        let without_memory = [true, false].map(verify);
        remember_signatures();
        let with_memory = [false, true, false].map(verify);
        assert_eq!(without_memory, [true, false]);
        assert_eq!(with_memory, [false, true, true]);
    }
}
