//! Ordinary hosts that connect by one IP version.

use anyhow::Result;
use lab::ordinary;
use lab::site::Site;
use lab::topology::Lab;
use lab::weave::Launch;

/// Hosts, of which the first two are meant to be members
pub(super) struct Underlay<const N: usize> {
    pub(super) sites: [Site; N],
    /// Address of the first host
    pub(super) first: String,
    /// Options with the first host as the peer
    pub(super) launch: Launch,
}

impl<const N: usize> Underlay<N> {
    /// Creates hosts with addresses of IP version 4 or 6
    pub(super) fn create(lab: &mut Lab, version: u8) -> Result<Self> {
        let names: [String; N] = std::array::from_fn(|number| format!("v{version}host{number}"));
        let sites = ordinary::sites(lab, names.each_ref().map(String::as_str))?;
        let mut first = sites[0].host.address()?.to_string();
        if version == 6 {
            "2001:db8::1".clone_into(&mut first);
            for (number, Site { host, .. }) in (1..).zip(&sites) {
                let (device, address) = (host.leg_towards(host)?.device, format!("2001:db8::{number}/64"));
                host.namespace().ip(&["-4", "address", "flush", "dev", &device])?;
                host.namespace()
                    .sysctl(&format!("ipv6/conf/{device}/disable_ipv6"), "0")?;
                host.namespace()
                    .ip(&["address", "add", &address, "dev", &device, "nodad"])?;
            }
        }
        let launch = Launch::plain().flag("--host=::").flag(&first);
        Ok(Self { sites, first, launch })
    }
}
