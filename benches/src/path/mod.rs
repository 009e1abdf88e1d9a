//! Paths for frames between two hosts; each path has its own hosts.

mod conditions;
mod kernel;
mod nebula;
mod tunnels;
mod weave;
mod wireguard;

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use lab::judge::ping::Ping;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::weave::Launch;
use model::PathKind;
use serde::{Deserialize, Serialize};

pub use self::conditions::Conditions;
pub(crate) use self::conditions::Tally;
pub(crate) use self::kernel::{bridge_with_vxlan, join_as_flannel};
pub(crate) use self::tunnels::rival;

/// Device between the switch of weaved and its sleeve
pub(crate) const TAP: &str = "weave-sleeve";

/// A kind of path
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// Between the hosts without containers: the maximum of the machine
    Underlay,
    /// The kernel's VXLAN device on a bridge: the cost of a container network without weaved
    KernelVxlan,
    /// The same, on hosts that track connections
    KernelVxlanConntrack,
    /// The same without that, with BIG TCP on all devices
    KernelVxlanBig,
    /// Routes through the kernel's VXLAN device, as flannel sets them up
    RoutedVxlan,
    /// The same, on hosts that track connections
    RoutedVxlanConntrack,
    /// The kernel's VXLAN device on a bridge again: the difference shows the effect of other load on the machine
    Control,
    /// weaved with Open vSwitch
    Fastdp,
    /// The same, with `--vxlan-csum=off`
    FastdpZeroCsum,
    /// weaved with Open vSwitch, over the weaved of a third host
    FastdpRelay,
    /// weaved with VXLAN devices on a bridge
    FastdpBridge,
    /// The same, on hosts that track connections
    FastdpBridgeConntrack,
    /// The same without that, on an underlay with BIG TCP
    FastdpBridgeBig,
    /// weaved with Open vSwitch on one host, and VXLAN devices on a bridge on the other
    FastdpMixed,
    /// weaved without a path through the kernel, unencrypted
    SleeveClear,
    /// weaved with a password
    SleeveEncrypted,
    /// WireGuard in user space, the newest in Debian
    WireguardGo,
    /// Nebula, the newest in Debian
    Nebula,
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
    /// Host of the sender, if the path is a [`Way`]
    host: Option<Host>,
    /// Processes that end with this path
    _tunnels: Vec<tunnels::Tunnel>,
}

impl Way {
    /// All, starting with the references
    pub const ALL: [Self; 19] = [
        Self::Underlay,
        Self::KernelVxlan,
        Self::KernelVxlanConntrack,
        Self::KernelVxlanBig,
        Self::RoutedVxlan,
        Self::RoutedVxlanConntrack,
        Self::Fastdp,
        Self::FastdpZeroCsum,
        Self::FastdpRelay,
        Self::FastdpBridge,
        Self::FastdpBridgeConntrack,
        Self::FastdpBridgeBig,
        Self::FastdpMixed,
        Self::SleeveClear,
        Self::SleeveEncrypted,
        Self::WireguardGo,
        Self::Nebula,
        Self::Boringtun,
        Self::Control,
    ];

    /// Returns the name in tables
    pub const fn label(self) -> &'static str {
        match self {
            Self::Underlay => "underlay",
            Self::KernelVxlan => "kernel VXLAN + bridge",
            Self::KernelVxlanConntrack => "kernel VXLAN + bridge, conntrack",
            Self::KernelVxlanBig => "kernel VXLAN + bridge, BIG TCP",
            Self::RoutedVxlan => "routed VXLAN",
            Self::RoutedVxlanConntrack => "routed VXLAN, conntrack",
            Self::FastdpBridgeConntrack => "fastdp, by a bridge, conntrack",
            Self::FastdpBridgeBig => "fastdp, by a bridge, BIG TCP",
            Self::Nebula => "nebula",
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
                Self::FastdpBridge
                    | Self::FastdpBridgeConntrack
                    | Self::FastdpBridgeBig
                    | Self::SleeveClear
                    | Self::SleeveEncrypted
            )
    }

    const fn is_in_user_space(self) -> bool {
        matches!(
            self,
            Self::SleeveClear | Self::SleeveEncrypted | Self::WireguardGo | Self::Nebula | Self::Boringtun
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
        let hosts = lab.hosts([format!("{tag}1").as_str(), format!("{tag}2").as_str()])?;
        let both @ [near, far] = hosts.each_ref();
        lab.link(near, far, ETHERNET)?;
        for host in both {
            if self.is_in_user_space()
                || matches!(
                    self,
                    Self::KernelVxlanConntrack | Self::RoutedVxlanConntrack | Self::FastdpBridgeConntrack
                )
            {
                kernel::track_connections(host)?;
            } else if matches!(self, Self::KernelVxlanBig | Self::FastdpBridgeBig) {
                host.namespace().set_packet_size("eth0", kernel::BIG_PACKET)?;
            }
        }
        let mut weave = |launch: &Launch, by| weave::direct(lab, tag, &both, launch, by);
        let path = match self {
            Self::Underlay => kernel::underlay(near, far),
            Self::KernelVxlan | Self::KernelVxlanConntrack | Self::KernelVxlanBig | Self::Control => {
                kernel::vxlan(lab, tag, near, far)
            }
            Self::RoutedVxlan | Self::RoutedVxlanConntrack => kernel::routed(lab, tag, &hosts),
            Self::Fastdp | Self::FastdpRelay => weave(&Launch::plain(), PathKind::Fastdp),
            Self::FastdpZeroCsum => weave(&Launch::plain().flag("--vxlan-csum=off"), PathKind::Fastdp),
            Self::FastdpBridge | Self::FastdpBridgeConntrack | Self::FastdpBridgeBig => {
                weave(&Launch::plain().flag("--fastdp=bridge"), PathKind::Fastdp)
            }
            Self::FastdpMixed => weave::mixed(lab, tag, &both),
            Self::SleeveClear => weave(&Launch::plain().flag("--fastdp=off"), PathKind::Sleeve),
            Self::SleeveEncrypted => weave(&Launch::plain().password(PASSWORD), PathKind::Sleeve),
            Self::WireguardGo => {
                tunnels::routed(lab, tag, both, wireguard::start(both, &rival("wireguard-go")?)?)
            }
            Self::Nebula => tunnels::routed(lab, tag, both, nebula::start(both)?),
            Self::Boringtun => {
                let program = boringtun.context("no program given")?;
                tunnels::routed(lab, tag, both, wireguard::start(both, program)?)
            }
        }?;
        if self == Self::KernelVxlanBig {
            kernel::raise_packets(&hosts, &path)?;
        } else if self == Self::FastdpBridgeBig {
            weave::wait_for_big_tcp(&path)?;
        }
        let host = Some(near.clone());
        Ok(Path { host, ..path })
    }

    const fn tag(self) -> &'static str {
        match self {
            Self::Underlay => "u",
            Self::KernelVxlan => "k",
            Self::KernelVxlanConntrack => "kt",
            Self::KernelVxlanBig => "kb",
            Self::RoutedVxlan => "l",
            Self::RoutedVxlanConntrack => "lt",
            Self::FastdpBridgeConntrack => "vt",
            Self::FastdpBridgeBig => "vb",
            Self::Nebula => "n",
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

impl Path {
    /// Returns the path if these hosts route it to a receiver with this address
    fn routed(mut self, hosts: [&Host; 2], address: Ipv4Addr) -> Self {
        (self.address, self.is_ethernet) = (address, false);
        self.resolving.extend(hosts.map(|host| host.namespace().clone()));
        self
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
        host: None,
        _tunnels: vec![],
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub(crate) const PASSWORD: &str = "a password for measurements";

const NEAR: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 1);
const FAR: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 2);
