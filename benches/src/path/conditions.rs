//! The settings under which a path is measured, and the proof that frames have taken it.

use anyhow::{Context as _, Result, ensure};
use lab::judge::path::carried;
use lab::namespace::Namespace;
use serde::{Deserialize, Serialize};

use super::{Path, TAP, Way};

/// Settings of the sender's host that change the figures
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// Bridges pass their frames to netfilter
    pub br_netfilter: bool,
    /// The host has tracked a connection
    pub conntrack: bool,
    /// Limit of a socket's receive buffer, in bytes
    pub rmem_max: u64,
    /// Limit of its send buffer
    pub wmem_max: u64,
}

impl Path {
    /// Returns the settings, after the first packets
    pub(crate) fn conditions(&self) -> Option<Conditions> {
        let read = |name: &str| {
            let text = std::fs::read_to_string(format!("/proc/sys/net/{name}"));
            text.ok()
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(0_u64)
        };
        let [bridged, tracked] = ["bridge/bridge-nf-call-iptables", "netfilter/nf_conntrack_count"];
        let host = self.host.as_ref()?.namespace();
        let (br_netfilter, conntrack) = host.enter(|| Ok((read(bridged) > 0, read(tracked) > 0))).ok()?;
        Some(Conditions {
            br_netfilter,
            conntrack,
            rmem_max: read("core/rmem_max"),
            wmem_max: read("core/wmem_max"),
        })
    }
}

/// Counters of a path's tunnel, and of the receiver's device
pub(crate) struct Tally<'a> {
    path: &'a Path,
    host: &'a Namespace,
    tunnel: String,
    /// Unit of the counters, and the percentage of the receiver's count that the tunnel must have
    share: (&'static str, u64),
    before: [u64; 2],
}

impl<'a> Tally<'a> {
    /// Reads the counters; none for a way without a tunnel
    pub(crate) fn start(path: &'a Path, way: Way) -> Result<Option<Self>> {
        let Some(host) = path.host.as_ref().filter(|_host| way != Way::Underlay) else {
            return Ok(None);
        };
        // Tunnels in user space merge segments anew, and some have no Ethernet headers.
        let (kind, share) = match way.is_in_user_space() {
            true => ("tun", ("bytes", 60)),
            false => ("vxlan", ("packets", 99)),
        };
        let tunnels = host.namespace().ip_json(&["link", "show", "type", kind])?;
        let tunnel = tunnels
            .as_array()
            .into_iter()
            .flatten()
            .find_map(|it| it["ifname"].as_str());
        let mut tally = Self {
            path,
            host: host.namespace(),
            tunnel: tunnel.context("the host has no tunnel")?.to_owned(),
            share,
            before: [0; 2],
        };
        tally.before = tally.count()?;
        Ok(Some(tally))
    }

    /// Fails unless the tunnel has carried what the receiver's device has
    pub(crate) fn verify(self) -> Result<()> {
        let (after, (unit, percent)) = (self.count()?, self.share);
        let [tunneled, arrived] = [0, 1].map(|end| after[end] - self.before[end]);
        ensure!(
            tunneled * 100 >= arrived * percent,
            "{} has carried only {tunneled} of {arrived} {unit}",
            self.tunnel
        );
        Ok(())
    }

    fn count(&self) -> Result<[u64; 2]> {
        let (path, (unit, _percent)) = (self.path, self.share);
        // The accelerator skips the tunnel's device, so count all that the card has and the sleeve has not.
        let tunneled = match self.tunnel != TAP && self.host.devices()?.contains(TAP) {
            true => carried(self.host, "eth0", unit)?.saturating_sub(carried(self.host, TAP, unit)?),
            false => carried(self.host, &self.tunnel, unit)?,
        };
        Ok([tunneled, carried(&path.to, &path.device, unit)?])
    }
}
