//! Migration of the values that earlier versions stored. Pure, and the same each time for the same file.
//!
//! Format 1 has the same tables. Its key and machine were one value, and an exposed host admitted every source. The
//! address allocation has formats of its own, which `ipam` migrates.

use api::{ExposeScope, ExposeTo};
use gossip::StaticKeypair;
use model::PeerName;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::error::Cause;
use super::image::{Image, Key, bytes};
use super::tables::{FORMAT, Slot};

/// The value `identity` of format 1, with one of the two keys
#[derive(Deserialize)]
struct Identity {
    /// X25519 key, from which the peer name was derived
    private_key: Option<[u8; 32]>,
    /// Ed25519 key
    seed: Option<[u8; 32]>,
    machine: Option<String>,
}

/// Returns the format of values that this version will migrate; none if they are current
pub(super) fn earlier_format(image: &Image) -> Option<u32> {
    let format: u32 = value(image, Slot::FORMAT).ok()??;
    let addresses = ipam::State {
        ledger: image.get(&Key::Part("ledger".to_owned())).map(|it| it.to_vec()),
        ..ipam::State::default()
    };
    (format < FORMAT || addresses.has_earlier_format()).then_some(format)
}

/// Returns the values in the current format
pub(super) fn migrated(stored: &Image) -> Result<Image, Cause> {
    let mut image = stored.clone();
    if value(stored, Slot::FORMAT)? == Some(1) {
        split_identity(&mut image)?;
        keep_exposures_open(&mut image)?;
    }
    put(&mut image, Slot::FORMAT, &FORMAT)?;
    Ok(image)
}

fn split_identity(image: &mut Image) -> Result<(), Cause> {
    let Some(identity) = value::<Identity>(image, Slot::IDENTITY)? else {
        return Ok(());
    };
    let seed = match (identity.seed, identity.private_key) {
        (Some(seed), _) => seed,
        (None, Some(private)) => {
            // The name is no longer derived from the key, so peers pin it like one of `--name`.
            let public = StaticKeypair::from_private(Zeroizing::new(private)).public();
            put(image, Slot::NAME, &PeerName::from_public_key(&public))?;
            blake3::derive_key("weaved identity from state format 1", &private)
        }
        (None, None) => return Err(Cause::of(&"the value \"identity\" has no key")),
    };
    image.insert(Slot::IDENTITY.key(), bytes(seed.to_vec()));
    match identity.machine {
        Some(machine) => put(image, Slot::MACHINE, &machine),
        None => Ok(()),
    }
}

fn keep_exposures_open(image: &mut Image) -> Result<(), Cause> {
    let exposures: Vec<IgnoredAny> = value(image, Slot::EXPOSURES)?.unwrap_or_default();
    if exposures.is_empty() {
        return Ok(());
    }
    let everybody = ExposeTo::from_iter([ExposeScope::Underlay, ExposeScope::Docker]);
    put(image, Slot::EXPOSED_TO, &everybody)
}

fn value<T: DeserializeOwned>(image: &Image, slot: Slot) -> Result<Option<T>, Cause> {
    let key = slot.key();
    let value = image.get(&key).map(|value| serde_json::from_slice(value));
    value.transpose().map_err(|error| Cause::invalid(&key, &error))
}

fn put(image: &mut Image, slot: Slot, value: &impl Serialize) -> Result<(), Cause> {
    let value = serde_json::to_vec(value).map_err(|error| Cause::of(&error))?;
    image.insert(slot.key(), bytes(value));
    Ok(())
}
