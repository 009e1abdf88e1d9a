//! Choice between fastdp and sleeve for one neighbor.
//!
//! ```text
//!                  fastdp down, ruled out                     sleeve down too
//!     ┌────────┐ ───────────────────────► ┌────────┐ ───────────────────────► ┌──────┐
//!     │ fastdp │                          │ sleeve │                          │ none │
//!     └────────┘ ◄─────────────────────── └────────┘ ◄─────────────────────── └──────┘
//!                  fastdp up for the hold-off           sleeve up
//! ```
//! The choice leaves fastdp at once: the probe has already waited for three heartbeats. It returns only after
//! fastdp was up without interruption for a hold-off, which is zero the first time, then starts at
//! [`ChooserConfig::hold_off`] and doubles with each further failure, up to [`ChooserConfig::max_hold_off`]; after
//! [`ChooserConfig::forget`] without a failure it is zero again. So a flapping path causes only a few switches.
//! While the sleeve is down fastdp is used without a hold-off: an unreliable path is better than none.
//!
//! While a neighbor is **held** (its connection was lost and may come back) the choice does not change;
//! [`PathChooser::release`] applies the current inputs.

use std::fmt;
use std::time::{Duration, Instant};

use model::{PathKind, PeerName, later};

/// Settings of the hysteresis
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChooserConfig {
    /// Time that fastdp must be up after its first failure
    pub hold_off: Duration,
    /// Maximum of the hold-off
    pub max_hold_off: Duration,
    /// Time without a failure after which earlier ones are forgotten
    pub forget: Duration,
    /// Smallest path MTU at which fastdp is used
    pub min_mtu: u16,
}

impl Default for ChooserConfig {
    fn default() -> Self {
        Self {
            hold_off: Duration::from_secs(2),
            max_hold_off: Duration::from_secs(60),
            forget: Duration::from_secs(300),
            min_mtu: 1280,
        }
    }
}

/// State of a path, as probed
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Health {
    /// No heartbeat was received yet
    #[default]
    Unproven,
    /// Heartbeats are received
    Up {
        /// Longest IP packet that fits; none only until it is measured: a path that is too narrow for any useful
        /// packet has an MTU as well
        mtu: Option<u16>,
        /// Round-trip time
        rtt: Option<Duration>,
    },
    /// Heartbeats of the neighbor arrive, but those of this host get no reply
    OneWay,
    /// Heartbeats have stopped
    Down {
        /// Time since the last heartbeat
        silent: Duration,
    },
}

/// Support of fastdp on this host
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FastdpHere {
    /// By an Open vSwitch datapath
    #[default]
    Datapath,
    /// By VXLAN devices of a Linux bridge, which forwards no frames between neighbors
    Bridge,
    /// The kernel has no Open vSwitch, and the operator wants nothing else
    NoOpenVSwitch,
    /// The kernel has neither Open vSwitch nor VXLAN devices
    NoVxlan,
    /// The kernel has no Open vSwitch, and no nftables to protect VXLAN devices
    NoNftables,
    /// Disabled by the operator
    Disabled,
    /// The kernel refuses a tunnel for another reason
    Refused,
}

impl FastdpHere {
    /// Returns true if this host has a path through the kernel
    pub const fn is_supported(self) -> bool {
        self.capabilities().tunnels
    }

    /// Returns the reason if this host has no path through the kernel
    pub const fn reason(self) -> Option<&'static str> {
        match self {
            Self::Datapath | Self::Bridge => None,
            Self::NoOpenVSwitch => Some("no openvswitch in this kernel"),
            Self::NoVxlan => Some("neither openvswitch nor vxlan in this kernel"),
            Self::NoNftables => Some("on a bridge, vxlan needs nftables: see weavectl status"),
            Self::Refused => Some("the kernel refuses VXLAN tunnels: see weavectl status"),
            Self::Disabled => Some("fastdp disabled (--fastdp=off)"),
        }
    }
}

/// Failure of this host to create the device for one neighbor; a UDP port in use concerns all neighbors
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelFault {
    /// The host has this many devices, and a bridge has no room for more
    Limit(usize),
    /// The packet filter does not protect the device
    NoFilter,
    /// The kernel refuses the device, for this reason
    Refused(&'static str),
}

impl fmt::Display for TunnelFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Limit(limit) => write!(f, "a bridge has VXLAN devices for {limit} neighbors only"),
            Self::NoFilter => {
                f.write_str("nftables refuses the rules for VXLAN devices (see Filter in the status)")
            }
            Self::Refused(error) => write!(f, "cannot make the VXLAN device ({error})"),
        }
    }
}

/// Inputs of the choice
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Inputs {
    /// State of fastdp
    pub fastdp: Health,
    /// State of the sleeve
    pub sleeve: Health,
    /// True if frames to this neighbor must be encrypted
    pub encrypted: bool,
    /// Support of fastdp on this host
    pub here: FastdpHere,
    /// True if the neighbor offers fastdp
    pub there: bool,
    /// VXLAN port of the neighbor, for the text of the reason
    pub vxlan_port: u16,
    /// UDP port for which this host could not create a VXLAN port
    pub failing_port: Option<u16>,
    /// Failure of this host to create the device for the neighbor
    pub fault: Option<TunnelFault>,
    /// Peer whose frames pass this connection, if they need the sleeve for a bridge at one end and it is down
    pub relayed: Option<PeerName>,
    /// Longest packet that a bridge sends on the path: the kernel handles longer ones itself, so the path has to be as
    /// wide
    pub kernel_mtu: Option<u16>,
    /// MTU of containers on this host
    pub container_mtu: u16,
    /// MTU of the neighbor's containers, if a bridge at one end sends packets that are too large for the other end
    pub other_mtu: Option<u16>,
}

impl Inputs {
    /// Returns the longest packet that containers can send on a path of this measured MTU
    fn usable_mtu(&self, measured: u16) -> u16 {
        self.kernel_mtu.unwrap_or(u16::MAX).min(measured)
    }
}

/// Chosen path to the neighbor
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Choice {
    /// Path, if any works
    pub path: Option<PathKind>,
    /// Reason for not using fastdp; `None` if it is used
    pub reason: Option<Reason>,
    /// Longest IP packet that fits the path, after it was measured
    pub mtu: Option<u16>,
}

/// Reason for not using fastdp
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Not supported on this host
    Here(FastdpHere),
    /// Peer does not offer fastdp
    NoOpenVSwitchThere,
    /// Encryption is required, which VXLAN does not have
    Encrypted,
    /// The connection relays frames of this peer, and a bridge at one end cannot forward them in the kernel
    Relays(PeerName),
    /// This host could not create a VXLAN port
    NoPort {
        /// UDP port of the VXLAN port
        port: u16,
    },
    /// This host could not create the device for the neighbor
    NoTunnel(TunnelFault),
    /// No heartbeat was received through the tunnel yet
    NoHeartbeatYet {
        /// VXLAN port
        port: u16,
    },
    /// Heartbeats have stopped
    Silent {
        /// Time since the last heartbeat at the time of the choice
        silent: Duration,
        /// VXLAN port
        port: u16,
    },
    /// Only heartbeats to the neighbor are lost
    OneWay {
        /// VXLAN port
        port: u16,
    },
    /// Containers of both hosts have different MTUs, and a bridge at one end answers no packet that is too large for
    /// the other
    OtherMtu {
        /// MTU of containers on this host
        here: u16,
        /// MTU of the neighbor's containers
        there: u16,
    },
    /// Path MTU is too small
    SmallMtu {
        /// Path MTU
        mtu: u16,
        /// Required MTU
        min: u16,
    },
    /// Waiting for the hold-off after a failure
    HoldOff {
        /// Required time without a failure
        hold_off: Duration,
        /// Number of recent failures
        falls: u32,
    },
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Here(fastdp) => f.write_str(fastdp.reason().unwrap_or("fastdp is supported")),
            Self::NoOpenVSwitchThere => {
                f.write_str("the peer offers no fastdp: not supported by its kernel, or --fastdp=off")
            }
            Self::Relays(peer) => write!(f, "relays for {peer}, which a bridge does only by the sleeve"),
            Self::Encrypted => f.write_str("encrypted"),
            Self::NoPort { port } => {
                write!(
                    f,
                    "fastdp: cannot make the VXLAN port (UDP {port} in use by another program or device)"
                )
            }
            Self::NoTunnel(fault) => write!(f, "fastdp: {fault}"),
            Self::NoHeartbeatYet { port } => write!(f, "fastdp: no heartbeat yet (UDP {port} blocked?)"),
            // A path that has just been heard is new or recovering, and nothing blocks it.
            Self::Silent { silent, .. } if silent.as_millis() < 100 => {
                f.write_str("fastdp: heartbeats arrive; testing the path")
            }
            Self::Silent { silent, port } => {
                let silent = silent.as_secs_f64();
                write!(f, "fastdp: no heartbeat for {silent:.1}s (UDP {port} blocked?)")
            }
            Self::OneWay { port } => write!(
                f,
                "fastdp: no heartbeat reaches the peer (UDP {port} blocked on the way there?)"
            ),
            Self::OtherMtu { here, there } => write!(
                f,
                "containers have an MTU of {here} here and {there} there, which a bridge cannot handle: use one --mtu"
            ),
            Self::SmallMtu { mtu, min } => write!(f, "fastdp: path MTU {mtu} < {min}"),
            Self::HoldOff { hold_off, falls } => {
                let hold_off = hold_off.as_secs_f64();
                write!(f, "fastdp: fell {falls}x, must stay up for {hold_off:.0}s")
            }
        }
    }
}

/// Chooses the path to one neighbor
#[derive(Debug, Clone)]
pub struct PathChooser {
    config: ChooserConfig,
    inputs: Inputs,
    choice: Choice,
    /// Time since which fastdp is usable
    up_since: Option<Instant>,
    falls: u32,
    held: bool,
}

impl PathChooser {
    /// Returns the chooser of a new neighbor
    pub fn new(config: ChooserConfig) -> Self {
        let inputs = Inputs::default();
        Self {
            config,
            inputs,
            choice: Choice {
                path: None,
                reason: fastdp_excluded(&config, &inputs),
                mtu: None,
            },
            up_since: None,
            falls: 0,
            held: false,
        }
    }

    /// Takes the current inputs, and returns the choice if it changed
    pub fn update(&mut self, inputs: Inputs, now: Instant) -> Option<Choice> {
        self.inputs = inputs;
        self.decide(now)
    }

    /// Handles the time of [`PathChooser::poll_timeout`], and returns the choice if it changed
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Choice> {
        self.decide(now)
    }

    /// Returns the time of the next call of [`PathChooser::handle_timeout`], and the reason
    pub fn poll_timeout(&self) -> Option<(Instant, &'static str)> {
        let waiting = matches!(self.choice.reason, Some(Reason::HoldOff { .. })) && !self.held;
        let since = self.up_since.filter(|_| waiting)?;
        Some((later(since, self.hold_off()), "the hold-off of fastdp ends"))
    }

    /// Freezes the choice
    pub const fn hold(&mut self) {
        self.held = true;
    }

    /// Ends the freeze, and returns the choice if it changed
    pub fn release(&mut self, now: Instant) -> Option<Choice> {
        self.held = false;
        self.decide(now)
    }

    /// Returns the current choice
    pub const fn choice(&self) -> Choice {
        self.choice
    }

    fn decide(&mut self, now: Instant) -> Option<Choice> {
        if self.held {
            return None;
        }
        let choice = match fastdp_excluded(&self.config, &self.inputs) {
            None => self.with_fastdp(now),
            Some(reason) => self.without_fastdp(reason, now),
        };
        let changed = self.choice.path != choice.path
            || self.choice.mtu != choice.mtu
            || !same_kind(self.choice.reason, choice.reason);
        // The time since the last heartbeat does not count as a change, but the status shows it.
        self.choice = choice;
        changed.then_some(choice)
    }

    fn with_fastdp(&mut self, now: Instant) -> Choice {
        let since = *self.up_since.get_or_insert(now);
        let up_for = now.saturating_duration_since(since);
        if up_for >= self.config.forget {
            self.falls = 0;
        }
        let hold_off = self.hold_off();
        let sleeve = sleeve(&self.inputs);
        match sleeve {
            Some(mtu) if up_for < hold_off && self.choice.path != Some(PathKind::Fastdp) => Choice {
                path: Some(PathKind::Sleeve),
                reason: Some(Reason::HoldOff {
                    hold_off,
                    falls: self.falls,
                }),
                mtu,
            },
            Some(_) | None => Choice {
                path: Some(PathKind::Fastdp),
                reason: None,
                mtu: match self.inputs.fastdp {
                    Health::Up { mtu, .. } => mtu.map(|mtu| self.inputs.usable_mtu(mtu)),
                    Health::Unproven | Health::OneWay | Health::Down { .. } => None,
                },
            },
        }
    }

    fn without_fastdp(&mut self, reason: Reason, now: Instant) -> Choice {
        if let Some(since) = self.up_since.take()
            && !matches!(reason, Reason::Relays(_))
        {
            let lasted = now.saturating_duration_since(since) >= self.config.forget;
            self.falls = if lasted { 1 } else { self.falls.saturating_add(1) };
        }
        let sleeve = sleeve(&self.inputs);
        Choice {
            path: sleeve.map(|_| PathKind::Sleeve),
            reason: Some(reason),
            mtu: sleeve.flatten(),
        }
    }

    fn hold_off(&self) -> Duration {
        match self.falls {
            0 => Duration::ZERO,
            falls => {
                let doubled = self
                    .config
                    .hold_off
                    .saturating_mul(2_u32.saturating_pow(falls.saturating_sub(1).min(16)));
                doubled.min(self.config.max_hold_off)
            }
        }
    }
}

/// Returns the reason for which fastdp is unusable; permanent reasons come first
fn fastdp_excluded(config: &ChooserConfig, inputs: &Inputs) -> Option<Reason> {
    let port = inputs.vxlan_port;
    if !inputs.here.is_supported() {
        return Some(Reason::Here(inputs.here));
    }
    if !inputs.there {
        return Some(Reason::NoOpenVSwitchThere);
    }
    if inputs.encrypted {
        return Some(Reason::Encrypted);
    }
    if let Some(peer) = inputs.relayed {
        return Some(Reason::Relays(peer));
    }
    if let Some(port) = inputs.failing_port {
        return Some(Reason::NoPort { port });
    }
    if let Some(fault) = inputs.fault {
        return Some(Reason::NoTunnel(fault));
    }
    if let Some(there) = inputs.other_mtu {
        let here = inputs.container_mtu;
        return Some(Reason::OtherMtu { here, there });
    }
    match inputs.fastdp {
        Health::Unproven => Some(Reason::NoHeartbeatYet { port }),
        Health::OneWay => Some(Reason::OneWay { port }),
        Health::Down { silent } => Some(Reason::Silent { silent, port }),
        Health::Up { mtu: Some(mtu), .. } => {
            let of_kernel = inputs.kernel_mtu.unwrap_or(0).min(inputs.container_mtu);
            let (mtu, min) = match inputs.usable_mtu(mtu) {
                usable if usable < config.min_mtu => (usable, config.min_mtu),
                _ => (mtu, of_kernel),
            };
            (mtu < min).then_some(Reason::SmallMtu { mtu, min })
        }
        Health::Up { mtu: None, .. } => None,
    }
}

/// Returns the MTU of the sleeve, if it works
const fn sleeve(inputs: &Inputs) -> Option<Option<u16>> {
    match inputs.sleeve {
        Health::Up { mtu, .. } => Some(mtu),
        Health::Unproven | Health::OneWay | Health::Down { .. } => None,
    }
}

fn same_kind(a: Option<Reason>, b: Option<Reason>) -> bool {
    a.map(|a| std::mem::discriminant(&a)) == b.map(|b| std::mem::discriminant(&b))
}

#[cfg(test)]
mod tests;
