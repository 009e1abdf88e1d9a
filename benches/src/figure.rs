//! Measured quantities.

use serde::{Deserialize, Serialize};

/// A quantity measured in every round
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Figure {
    /// One TCP stream
    OneStream,
    /// Eight TCP streams together
    EightStreams,
    /// Received datagrams of 64 bytes
    SmallPackets,
    /// CPU time of the daemons per GB of one stream
    DaemonCpu,
    /// CPU time of the whole machine per GB of one stream
    MachineCpu,
    /// CPU time per GB of a stream at a fixed rate: both ends and the daemons
    PacedCpu,
    /// Median round-trip time
    RoundTrip,
    /// 99th percentile of the round-trip time
    SlowRoundTrip,
    /// Time of a datagram of 64 bytes and its reply, with both ends in one thread
    Exchange,
    /// Time of one such datagram among many
    PacketCost,
    /// Time of the first packet between two known stations, and its reply
    FirstPacket,
    /// Time of the first packet between two unknown stations, ARP included, and its reply
    FirstPing,
}

/// Quantities that are measured together
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Measure {
    /// One TCP stream, and its CPU time
    Stream,
    /// CPU time of one TCP stream at a fixed rate
    PacedStream,
    /// Eight TCP streams
    Streams,
    /// Small datagrams
    Packets,
    /// Round trips
    RoundTrips,
    /// Round trips and small datagrams, with both ends in one thread
    OneThread,
    /// First packets
    First,
    /// First pings of newly attached containers
    Newcomers,
    /// A stream during a flood from unknown addresses
    Flood,
    /// Flow setups, with Open vSwitch
    Setups,
    /// An idle weaved, without and with a password
    #[value(name = "idle", alias = "rest")]
    Rest,
    /// Responses of a DNS server
    Names,
    /// Starts of Docker containers, on the machine's own kernel
    Containers,
    /// A weaved beside many routes or containers
    Growth,
    /// CNI calls and the agent for Kubernetes, on the machine's own kernel
    Pods,
    /// Network policies in a cluster of many pods; with Open vSwitch, between two containers
    Policies,
    /// Lookups under a policy by domain name
    Domains,
    /// IPv6, relative to IPv4
    Ipv6,
    /// Projects that move from a failed host
    Failover,
    /// Reserved addresses and routers that change their host, and the cost of a route
    Moves,
    /// A small flow over the sleeve, beside restarts and overload
    Stress,
}

impl Figure {
    /// Returns the heading of a table column
    pub const fn label(self) -> &'static str {
        match self {
            Self::OneStream => "1 TCP stream, Gbit/s",
            Self::EightStreams => "8 TCP streams, Gbit/s",
            Self::SmallPackets => "64 B UDP, 1000/s",
            Self::DaemonCpu => "daemons, CPU s/GB",
            Self::MachineCpu => "machine, CPU s/GB",
            Self::PacedCpu => "fixed rate, CPU s/GB",
            Self::RoundTrip => "round trip p50, µs",
            Self::SlowRoundTrip => "round trip p99, µs",
            Self::Exchange => "64 B and back, µs",
            Self::PacketCost => "one of many 64 B packets, µs",
            Self::FirstPacket => "first packet, ms",
            Self::FirstPing => "first with ARP, ms",
        }
    }
}

impl Measure {
    /// All, in order of execution
    pub const ALL: [Self; 21] = [
        Self::Stream,
        Self::PacedStream,
        Self::Streams,
        Self::Packets,
        Self::RoundTrips,
        Self::OneThread,
        Self::First,
        Self::Newcomers,
        Self::Flood,
        Self::Setups,
        Self::Rest,
        Self::Names,
        Self::Containers,
        Self::Growth,
        Self::Pods,
        Self::Policies,
        Self::Domains,
        Self::Ipv6,
        Self::Failover,
        Self::Moves,
        Self::Stress,
    ];

    /// Returns the text for progress reports
    pub const fn label(self) -> &'static str {
        match self {
            Self::Stream => "one TCP stream",
            Self::PacedStream => "one TCP stream at a fixed rate",
            Self::Streams => "eight TCP streams",
            Self::Packets => "small packets",
            Self::RoundTrips => "round trips",
            Self::OneThread => "both ends in one thread",
            Self::First => "first packets",
            Self::Setups => "flow setups",
            Self::Newcomers => "first pings of newly attached containers",
            Self::Flood => "a stream during a flood from unknown addresses",
            Self::Rest => "an idle weaved",
            Self::Names => "responses of a DNS server",
            Self::Containers => "starts of Docker containers",
            Self::Growth => "a weaved beside many routes or containers",
            Self::Pods => "pods of Kubernetes",
            Self::Policies => "network policies",
            Self::Domains => "policies by domain name",
            Self::Ipv6 => "IPv6",
            Self::Failover => "loss of a host",
            Self::Moves => "moves of addresses and routers",
            Self::Stress => "restarts and overload",
        }
    }

    /// Returns true if it is measured for every path
    pub const fn is_of_ways(self) -> bool {
        !matches!(
            self,
            Self::Newcomers
                | Self::Flood
                | Self::Setups
                | Self::Rest
                | Self::Names
                | Self::Containers
                | Self::Growth
                | Self::Pods
                | Self::Policies
                | Self::Domains
                | Self::Ipv6
                | Self::Failover
                | Self::Moves
                | Self::Stress
        )
    }
}
