//! Names of the devices of containers.

use crate::{ContainerId, IfName};

/// Returns the name of the host's end of a container's veth pair: `vethwepl` and seven characters derived
/// from the ids
///
/// The name is deterministic. The probability that two containers of a host get the same name is 1 in 2^35
/// per pair; the second one is then rejected.
pub fn host_end(container: &ContainerId, container_if: &IfName) -> IfName {
    end(HOST_END_PREFIX, container, container_if)
}

/// Returns the name of the end that will be moved into the container: `vethwepc` and the same characters
pub fn pending_end(container: &ContainerId, container_if: &IfName) -> IfName {
    end(PENDING_END_PREFIX, container, container_if)
}

fn end(prefix: &str, container: &ContainerId, container_if: &IfName) -> IfName {
    let mut hasher = blake3::Hasher::new();
    hasher.update(container.as_str().as_bytes());
    // Ids contain no zero byte, so the hashed text is unique for each pair of ids.
    hasher.update(&[0]);
    hasher.update(container_if.as_str().as_bytes());
    let [a, b, c, d, e, ..] = *hasher.finalize().as_bytes();
    let bits = u64::from_be_bytes([0, 0, 0, a, b, c, d, e]);
    let mut name = String::from(prefix);
    for shift in (0..).step_by(5).take(IfName::MAX.saturating_sub(prefix.len())) {
        name.push(char::from(ALPHABET[(bits >> shift) as usize & 0b11111]));
    }
    name.parse()
        .expect("a prefix and letters of 15 bytes in total are a valid device name")
}

/// Prefix of the host's ends of containers' veth pairs
pub const HOST_END_PREFIX: &str = "vethwepl";
/// Prefix of the ends that will be moved into containers
pub const PENDING_END_PREFIX: &str = "vethwepc";

/// Beginning of the names of a bridge's VXLAN devices
pub const TUNNEL_PREFIX: &str = "vxw";
/// Name of the sleeve's TAP device
pub const SLEEVE_DEVICE: &str = "weave-sleeve";
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_differ_by_container_and_interface() {
        let name = |id: &str, device: &str| host_end(&id.parse().unwrap(), &device.parse().unwrap());
        assert_eq!(name("c1", "ethwe"), name("c1", "ethwe"));
        assert_ne!(name("c1", "ethwe"), name("c2", "ethwe"));
        assert_ne!(name("c1", "ethwe"), name("c1", "ethwe0"));
        assert_ne!(name("c1e", "thwe"), name("c1", "ethwe"));
    }

    proptest! {
        #[test]
        fn names_have_maximum_length_and_prefix(id in "[!-~]{1,128}", device in "[a-z0-9]{1,15}") {
            let name = host_end(&id.parse().unwrap(), &device.parse().unwrap());
            prop_assert_eq!(name.as_str().len(), IfName::MAX);
            prop_assert!(name.as_str().starts_with(HOST_END_PREFIX));
        }
    }
}
