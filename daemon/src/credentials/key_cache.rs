//! The derived key of the password, kept from one run to the next: all encrypted traffic would wait for Argon2.
//!
//! The entry lies beside the control socket, readable only by root, and only if that file system is in memory. It is
//! encrypted with the password and with a random salt in the state directory. So neither a disk, nor a container that
//! has the directory of the socket, reveals the key or allows quick guesses of the password.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use model::NetworkName;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use options::WeavedArgs;
use rand::TryRng as _;
use rand::rngs::SysRng;
use zeroize::Zeroizing;

use super::network::{Key, STRONG_BITS};
use super::strength;

/// The two files of the cache
#[derive(Debug)]
pub(crate) struct KeyCache {
    network: NetworkName,
    /// The encrypted key, then its tag
    entry: PathBuf,
    salt: PathBuf,
}

impl KeyCache {
    pub(crate) fn of(args: &WeavedArgs) -> Self {
        Self {
            network: args.options.network,
            entry: args.socket.socket.with_added_extension("key"),
            salt: args.options.state_dir.join("key-salt"),
        }
    }

    /// Returns the key of a password, from the cache if that has it
    pub(crate) fn key(&self, password: &str) -> Result<Key> {
        if let Some(bytes) = self.load(password) {
            let is_weak = strength::bits(password) < STRONG_BITS;
            return Ok(Key { bytes, is_weak });
        }
        let key = Key::derive(self.network, password)?;
        if let Err(error) = self.store(password, &key.bytes) {
            log::info!("the next start has to derive the key of the password again: {error:#}");
        }
        Ok(key)
    }

    pub(crate) fn remove(&self) {
        for path in [&self.entry, &self.salt] {
            let _missing = fs::remove_file(path);
        }
    }

    fn load(&self, password: &str) -> Option<Zeroizing<[u8; 32]>> {
        let salt = fs::read(&self.salt).ok()?.try_into().ok()?;
        let entry = fs::read(&self.entry).ok()?;
        let (encrypted, tag) = entry.split_first_chunk()?;
        let key = self.apply_pad(encrypted, &salt, password);
        (blake3::keyed_hash(&key, &salt) == *tag).then_some(key)
    }

    fn store(&self, password: &str, key: &[u8; 32]) -> Result<()> {
        self.remove();
        let directory = std::path::absolute(&self.entry)?.with_file_name("");
        ensure!(
            statfs(&directory)?.filesystem_type() == TMPFS_MAGIC,
            "{} is not on a tmpfs",
            directory.display()
        );
        let mut salt = [0; 32];
        SysRng.try_fill_bytes(&mut salt)?;
        create_private(&self.salt, &salt)?;
        let entry = [
            *self.apply_pad(key, &salt, password),
            blake3::keyed_hash(key, &salt).into(),
        ];
        Ok(create_private(&self.entry, entry.as_flattened())?)
    }

    /// Encrypts or decrypts a key; each salt serves only one
    fn apply_pad(&self, key: &[u8; 32], salt: &[u8; 32], password: &str) -> Zeroizing<[u8; 32]> {
        let of_network = blake3::keyed_hash(salt, self.network.as_str().as_bytes());
        let mut pad = Zeroizing::new(<[u8; 32]>::from(blake3::keyed_hash(
            of_network.as_bytes(),
            password.as_bytes(),
        )));
        pad.iter_mut().zip(key).for_each(|(pad, byte)| *pad ^= byte);
        pad
    }
}

fn create_private(path: &Path, content: &[u8]) -> io::Result<()> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?
        .write_all(content)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn only_the_same_password_network_and_salt_open_the_entry() {
        let memory = tempfile::tempdir_in("/dev/shm").unwrap();
        let of_network = |name: &str| KeyCache {
            network: name.parse().unwrap(),
            entry: memory.path().join("entry"),
            salt: memory.path().join("salt"),
        };
        let cache = of_network("shop");
        let key = cache.key("secret").unwrap();
        assert_eq!(key, Key::derive(cache.network, "secret").unwrap());
        assert_eq!(cache.load("secret").as_ref(), Some(&key.bytes));
        assert_eq!(cache.load("Secret"), None);
        assert_eq!(of_network("mail").load("secret"), None);

        for path in [&cache.entry, &cache.salt] {
            let mut content = fs::read(path).unwrap();
            assert!(!content.windows(32).any(|window| window == *key.bytes));
            assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, 0o600);
            content[0] ^= 1;
            fs::write(path, content).unwrap();
            assert_eq!(cache.load("secret"), None);
            assert_eq!(cache.key("secret").unwrap(), key);
        }
    }
}
