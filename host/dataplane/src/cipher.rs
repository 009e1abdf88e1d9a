//! The fastest cipher suite on this host's CPU.

use std::sync::OnceLock;
use std::time::Instant;

use fallback_sleeve::Suite;

/// Returns the cipher suite for encrypted traffic to this host; measured once
pub fn fastest_cipher() -> Suite {
    static FASTEST: OnceLock<Suite> = OnceLock::new();
    *FASTEST.get_or_init(|| Suite::fastest_sealed(Instant::now))
}
