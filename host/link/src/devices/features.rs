//! Features of a device, as `ethtool --show-features` lists them.
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixDatagram;

use model::IfName;
use nix::errno::Errno;

use crate::devices::ioctl::interface_request;

/// State of a feature
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// In use
    On,
    /// The device has it, but it is not requested
    TurnedOff,
    /// The device lacks it, or another feature that it needs is off
    Absent,
}

/// Returns the features of a device in the calling thread's namespace, by their names; blocks
pub fn features(device: &IfName) -> io::Result<BTreeMap<String, Feature>> {
    let socket = UnixDatagram::unbound()?;
    // The kernel takes no size of a buffer from these requests, only from its own number of features.
    let ask = |head: &[u32], room: usize| {
        let mut words = [head, &vec![0; room]].concat();
        let mut request = interface_request(device);
        request.ifr_ifru.ifru_data = words.as_mut_ptr().cast();
        // SAFETY: `request` and `words` outlive the call, and each caller leaves room for all that the kernel writes.
        Errno::result(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCETHTOOL as _, &raw mut request) })?;
        io::Result::Ok(words.split_off(head.len()))
    };
    let [low, high] = if cfg!(target_endian = "little") {
        [1, 0]
    } else {
        [0, 1]
    };
    let sets = [
        ETHTOOL_GSSET_INFO,
        0,
        low << ETH_SS_FEATURES,
        high << ETH_SS_FEATURES,
    ];
    let count = ask(&sets, 1)?[0] as usize;
    let names = ask(
        &[ETHTOOL_GSTRINGS, ETH_SS_FEATURES, count as u32],
        count * NAME_WORDS,
    )?;
    let blocks = count.div_ceil(32);
    let states = ask(&[ETHTOOL_GFEATURES, blocks as u32], 4 * blocks)?;
    let feature = |(number, name): (usize, &[u32])| {
        let name = name.iter().flat_map(|word| word.to_ne_bytes());
        let name = name.take_while(|byte| *byte != 0).map(char::from).collect();
        let [available, requested, active] =
            [0, 1, 2].map(|field| states[number / 32 * 4 + field] >> (number % 32) & 1 == 1);
        let state = match active {
            true => Feature::On,
            false if available && !requested => Feature::TurnedOff,
            false => Feature::Absent,
        };
        (name, state)
    };
    Ok(names.chunks(NAME_WORDS).enumerate().map(feature).collect())
}

// linux/ethtool.h
const ETHTOOL_GSTRINGS: u32 = 0x1b;
const ETHTOOL_GSSET_INFO: u32 = 0x37;
const ETHTOOL_GFEATURES: u32 = 0x3a;
const ETH_SS_FEATURES: u32 = 4;
/// `ETH_GSTRING_LEN` in words
const NAME_WORDS: usize = 8;

#[cfg(test)]
mod tests {
    use testkit::sh;

    use super::*;
    use crate::testing::with_test_host;

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn tells_a_feature_that_is_turned_off_from_one_that_is_absent() {
        with_test_host(|_links| async {
            sh("ip link add v0 type veth; ethtool -K v0 tx-udp_tnl-segmentation off");
            let found = features(&"v0".parse().unwrap()).unwrap();
            assert_eq!(found["tx-tcp-segmentation"], Feature::On);
            assert_eq!(found["tx-udp_tnl-segmentation"], Feature::TurnedOff);
            assert_eq!(found["rx-lro"], Feature::Absent);
        });
    }
}
