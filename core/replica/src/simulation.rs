//! Memory of valid signatures, for simulations.
//!
//! A simulation runs a thousand peers in one thread, and each of them checks the signatures of all others. What was
//! valid once is valid for every peer, so one check is enough.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::{IdentityKey, Signature};

thread_local! {
    static VALID: RefCell<BTreeSet<[u8; 32]>> = const { RefCell::new(BTreeSet::new()) };
}

/// Maximum number of remembered signatures
const MAX_VALID: usize = 1 << 20;

/// Returns true if this signature is known to be valid, or if `check` returns true
pub(crate) fn check_once(
    key: &IdentityKey,
    message: &[u8],
    signature: &Signature,
    check: impl FnOnce() -> bool,
) -> bool {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&key.0).update(&signature.bytes()).update(message);
    let id = *hasher.finalize().as_bytes();
    VALID.with_borrow_mut(|valid| {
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
