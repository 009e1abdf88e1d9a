//! Paths for frames between two hosts; each path has its own hosts.

mod kernel;
mod weave;
mod wireguard;

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use lab::judge::ping::Ping;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Container, ETHERNET, Lab};
use lab::weave::Launch;
use model::PathKind;
use serde::{Deserialize, Serialize};

/// A kind of path
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// Between the hosts without containers: the maximum of the machine
    Underlay,
    /// The kernel's VXLAN device on a bridge: the cost of a container network without weaved
    KernelVxlan,
    /// The same path again: the difference shows the effect of other load on the machine
    Control,
    /// weaved with Open vSwitch
    Fastdp,
    /// The same, with `--vxlan-csum=off`
    FastdpZeroCsum,
    /// weaved with Open vSwitch, over the weaved of a third host
    FastdpRelay,
    /// weaved with VXLAN devices on a bridge
    FastdpBridge,
    /// weaved with Open vSwitch on one host, and VXLAN devices on a bridge on the other
    FastdpMixed,
    /// weaved without a path through the kernel, unencrypted
    SleeveClear,
    /// weaved with a password
    SleeveEncrypted,
    /// WireGuard in user space, from Debian
    WireguardGo,
    /// WireGuard in user space, in Rust; measured only if its program is given
    Boringtun,
}

/// A path that works
#[derive(Debug)]
pub struct Path {
    /// Namespace of the sender
    pub from: Namespace,
    /// Namespace of the receiver
    pub to: Namespace,
    /// Address of the receiver
    pub address: Ipv4Addr,
    /// Name of the device at both ends
    pub device: String,
    /// Carries Ethernet frames, not only IP
    pub is_ethernet: bool,
    /// Namespaces with neighbor entries for this path
    pub resolving: Vec<Namespace>,
    /// Processes of the path
    pub daemons: Vec<i32>,
    /// Processes that end with this path
    _tunnels: Vec<wireguard::Tunnel>,
}

impl Way {
    /// All, starting with the references
    pub const ALL: [Self; 12] = [
        Self::Underlay,
        Self::KernelVxlan,
        Self::Fastdp,
        Self::FastdpZeroCsum,
        Self::FastdpRelay,
        Self::FastdpBridge,
        Self::FastdpMixed,
        Self::SleeveClear,
        Self::SleeveEncrypted,
        Self::WireguardGo,
        Self::Boringtun,
        Self::Control,
    ];

    /// Returns the name in tables
    pub const fn label(self) -> &'static str {
        match self {
            Self::Underlay => "underlay",
            Self::KernelVxlan => "kernel VXLAN + bridge",
            Self::Control => "control: the same again",
            Self::Fastdp => "fastdp",
            Self::FastdpZeroCsum => "fastdp, outer checksum zero",
            Self::FastdpRelay => "fastdp, one relay",
            Self::FastdpBridge => "fastdp, by a bridge",
            Self::FastdpMixed => "fastdp, datapath and bridge",
            Self::SleeveClear => "sleeve, clear",
            Self::SleeveEncrypted => "sleeve, encrypted",
            Self::WireguardGo => "wireguard-go",
            Self::Boringtun => "boringtun",
        }
    }

    /// Returns true if weaved carries the path
    pub const fn is_weaved(self) -> bool {
        self.needs_open_vswitch()
            || matches!(
                self,
                Self::FastdpBridge | Self::SleeveClear | Self::SleeveEncrypted
            )
    }

    const fn needs_open_vswitch(self) -> bool {
        matches!(
            self,
            Self::Fastdp | Self::FastdpZeroCsum | Self::FastdpRelay | Self::FastdpMixed
        )
    }

    /// Creates the hosts and the path, and waits until it works; `boringtun` is the path of that program
    pub fn open(self, lab: &mut Lab, boringtun: Option<&PathBuf>) -> Result<Path> {
        let path = self.make(lab, boringtun)?;
        Ping::to(path.address)
            .run(&path.from)?
            .all_answered()
            .with_context(|| format!("{} does not work", self.label()))?;
        Ok(path)
    }

    fn make(self, lab: &mut Lab, boringtun: Option<&PathBuf>) -> Result<Path> {
        let tag = self.tag();
        if self.needs_open_vswitch()
            && let Some(why) = Kernel::OpenVswitch.lacks()
        {
            anyhow::bail!("{why}");
        }
        if self == Self::FastdpRelay {
            return weave::relayed(lab, tag, PathKind::Fastdp);
        }
        let [near, far] = lab.hosts([format!("{tag}1").as_str(), format!("{tag}2").as_str()])?;
        lab.link(&near, &far, ETHERNET)?;
        let mut weave = |launch: &Launch, by| weave::direct(lab, tag, &[&near, &far], launch, by);
        match self {
            Self::Underlay => kernel::underlay(&near, &far),
            Self::KernelVxlan | Self::Control => kernel::vxlan(lab, tag, &near, &far),
            Self::Fastdp | Self::FastdpRelay => weave(&Launch::plain(), PathKind::Fastdp),
            Self::FastdpZeroCsum => weave(&Launch::plain().flag("--vxlan-csum=off"), PathKind::Fastdp),
            Self::FastdpBridge => weave(&Launch::plain().flag("--fastdp=bridge"), PathKind::Fastdp),
            Self::FastdpMixed => weave::mixed(lab, tag, &[&near, &far]),
            Self::SleeveClear => weave(&Launch::plain().flag("--fastdp=off"), PathKind::Sleeve),
            Self::SleeveEncrypted => weave(&Launch::plain().password(PASSWORD), PathKind::Sleeve),
            Self::WireguardGo => wireguard::routed(lab, tag, &near, &far, "wireguard-go".as_ref()),
            Self::Boringtun => {
                let program = boringtun.context("no program given")?;
                wireguard::routed(lab, tag, &near, &far, program)
            }
        }
    }

    const fn tag(self) -> &'static str {
        match self {
            Self::Underlay => "u",
            Self::KernelVxlan => "k",
            Self::Control => "c",
            Self::Fastdp => "f",
            Self::FastdpZeroCsum => "z",
            Self::FastdpRelay => "r",
            Self::FastdpBridge => "v",
            Self::FastdpMixed => "m",
            Self::SleeveClear => "s",
            Self::SleeveEncrypted => "e",
            Self::WireguardGo => "g",
            Self::Boringtun => "b",
        }
    }
}

fn containers(lab: &mut Lab, tag: &str) -> Result<(Container, Container)> {
    Ok((
        lab.container(&format!("{tag}c1"))?,
        lab.container(&format!("{tag}c2"))?,
    ))
}

/// Returns a path between the default addresses, without processes
fn between(near: &Namespace, far: &Namespace, device: &str) -> Path {
    Path {
        from: near.clone(),
        to: far.clone(),
        address: FAR,
        device: device.to_owned(),
        is_ethernet: true,
        resolving: vec![near.clone(), far.clone()],
        daemons: vec![],
        _tunnels: vec![],
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub(crate) const PASSWORD: &str = "a password for measurements";

const NEAR: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 1);
const FAR: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 2);
