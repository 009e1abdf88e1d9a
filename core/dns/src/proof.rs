//! Proof that a zone is genuine: the origin's signature over its version and digest.

use model::PeerName;
use replica::{Identity, IdentityKey, Purpose, Signature};
use serde::{Deserialize, Serialize};

use crate::version::Version;

/// Signature of an origin for one version of its zone
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proof {
    /// Key of the signer
    pub(crate) key: IdentityKey,
    /// Digest of the whole zone at this version
    pub(crate) digest: [u8; 32],
    signature: Signature,
}

impl Proof {
    /// Signs a version of the own zone
    pub(crate) fn sign(identity: &Identity, origin: PeerName, version: Version, digest: [u8; 32]) -> Self {
        Self {
            key: identity.key(),
            digest,
            signature: identity.sign(Purpose::Names, &statement(origin, version, &digest)),
        }
    }

    /// Returns true if the key signed this version
    pub(crate) fn holds(&self, origin: PeerName, version: Version) -> bool {
        let statement = statement(origin, version, &self.digest);
        self.key.verify(Purpose::Names, &statement, &self.signature)
    }
}

/// Returns the signed bytes: origin, epoch and sequence in little endian, digest
fn statement(origin: PeerName, version: Version, digest: &[u8; 32]) -> Vec<u8> {
    let (epoch, sequence) = (version.epoch.to_le_bytes(), version.sequence.to_le_bytes());
    [&origin.mac().octets()[..], &epoch, &sequence, digest].concat()
}
