//! Authentication of heartbeats: sender, path and freshness.

use model::PathKind;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::{HEAD, Heartbeat};

/// Seals the heartbeats to one neighbor on one path
pub struct HeartbeatSealer {
    key: Zeroizing<[u8; 32]>,
    path: PathKind,
    /// Next counter; `None` after the last one
    next: Option<u64>,
}

impl HeartbeatSealer {
    /// Creates a sealer with the key that the neighbor generated
    ///
    /// A second sealer for the same key and path would repeat counters, and the neighbor would reject them.
    pub const fn new(key: Zeroizing<[u8; 32]>, path: PathKind) -> Self {
        Self {
            key,
            path,
            next: Some(0),
        }
    }

    /// Returns the body of a heartbeat without padding; `None` if all counters are used
    pub fn seal(&mut self, heartbeat: Heartbeat) -> Option<[u8; Heartbeat::LEN]> {
        let counter = self.next?;
        self.next = counter.checked_add(1);
        let mut body = [0; Heartbeat::LEN];
        let (signed, mac) = body.split_at_mut(SIGNED);
        signed[..HEAD].copy_from_slice(&heartbeat.emit());
        signed[HEAD..].copy_from_slice(&counter.to_be_bytes());
        mac.copy_from_slice(&mac_of(&self.key, self.path, signed));
        Some(body)
    }
}

/// Verifies the heartbeats from one neighbor on one path
pub struct HeartbeatOpener {
    key: Zeroizing<[u8; 32]>,
    path: PathKind,
    window: ReplayWindow,
}

impl HeartbeatOpener {
    /// Creates an opener with the key that this host generated
    pub const fn new(key: Zeroizing<[u8; 32]>, path: PathKind) -> Self {
        Self {
            key,
            path,
            window: ReplayWindow { next: 0, seen: 0 },
        }
    }

    /// Verifies and parses a body; bytes after the MAC are padding
    pub fn open(&mut self, body: &[u8]) -> Result<Heartbeat, HeartbeatOpenError> {
        let body = body
            .first_chunk::<{ Heartbeat::LEN }>()
            .ok_or(HeartbeatOpenError::Malformed)?;
        let (signed, mac) = body.split_at(SIGNED);
        let expected = mac_of(&self.key, self.path, signed);
        if !bool::from(mac.ct_eq(&expected)) {
            return Err(HeartbeatOpenError::Forged);
        }
        let (Some(head), Some(counter)) = (signed.first_chunk::<HEAD>(), signed.last_chunk::<8>()) else {
            return Err(HeartbeatOpenError::Malformed);
        };
        let heartbeat = Heartbeat::parse(*head)?;
        if self.window.record(u64::from_be_bytes(*counter)) {
            Ok(heartbeat)
        } else {
            Err(HeartbeatOpenError::Replayed)
        }
    }
}

impl std::fmt::Debug for HeartbeatSealer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeartbeatSealer")
            .field("path", &self.path)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for HeartbeatOpener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeartbeatOpener")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

/// Heartbeat rejected; the state is unchanged
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HeartbeatOpenError {
    /// Truncated, or authentic with an unknown version or kind
    #[error("malformed")]
    Malformed,
    /// Not sealed with the key of this path and direction
    #[error("forged or damaged")]
    Forged,
    /// Already received, or too far behind the newest counter to decide
    #[error("replayed")]
    Replayed,
}

/// Replay window of recent counters
struct ReplayWindow {
    /// Highest counter plus one; [`u64::MAX`] also after that counter itself
    next: u64,
    /// Bit `n` stands for the counter `next - 1 - n`
    seen: u128,
}

impl ReplayWindow {
    /// Records a counter and returns whether it was fresh
    fn record(&mut self, counter: u64) -> bool {
        // The last counter has no successor; no sender reaches it.
        let Some(after) = counter.checked_add(1) else {
            return false;
        };
        if let Some(ahead) = after.checked_sub(self.next).filter(|ahead| *ahead > 0) {
            let shifted = u32::try_from(ahead)
                .ok()
                .and_then(|ahead| self.seen.checked_shl(ahead));
            self.seen = shifted.unwrap_or(0) | 1;
            self.next = after;
            return true;
        }
        let behind = u32::try_from(self.next.wrapping_sub(after)).ok();
        let Some(bit) = behind.and_then(|behind| 1u128.checked_shl(behind)) else {
            return false;
        };
        let fresh = self.seen & bit == 0;
        self.seen |= bit;
        fresh
    }
}

fn mac_of(key: &[u8; 32], path: PathKind, signed: &[u8]) -> [u8; MAC] {
    let mut hasher = blake3::Hasher::new_keyed(key);
    hasher.update(&[match path {
        PathKind::Fastdp => 0x01,
        PathKind::Sleeve => 0x02,
    }]);
    hasher.update(signed);
    let mut mac = [0; MAC];
    mac.copy_from_slice(&hasher.finalize().as_bytes()[..MAC]);
    mac
}

/// Length of the authenticated part, without the byte for the path
const SIGNED: usize = HEAD + 8;
const MAC: usize = 16;
const _: () = assert!(SIGNED + MAC == Heartbeat::LEN);

#[cfg(test)]
mod tests;
