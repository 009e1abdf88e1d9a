//! The packets that the rules of policies report.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use api::{Attempt, PortProtocol};
use model::Mac;
use netlink::netfilter::{LoggedPacket, PacketLog};
use nix::net::if_::if_indextoname;
use policy::{FrameFault, Notice};
use tokio::sync::mpsc;

use crate::tables::rule::Statement;

/// Group of the statement `log`
const GROUP: u16 = 6783;

/// The longest IPv4 header, and two ports
const HEADERS: u32 = 60 + 4;

/// Prefix for the segments of connections whose start conntrack has not seen
pub(super) const UNSEEN: &str = "unseen";

/// A rule of the table for ports that refuses frames
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    SourceMac,
    ArpMac,
    ArpAddress,
    SourceAddress,
    Tagged,
    SentOther,
    ReceivedOther,
    Destination,
    Group,
}

impl Refusal {
    pub(super) const ALL: [Self; 9] = [
        Self::SourceMac,
        Self::ArpMac,
        Self::ArpAddress,
        Self::SourceAddress,
        Self::Tagged,
        Self::SentOther,
        Self::ReceivedOther,
        Self::Destination,
        Self::Group,
    ];

    /// Returns the name of its chain, which is also its prefix in the log
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::SourceMac => "forged-mac",
            Self::ArpMac => "forged-arp-mac",
            Self::ArpAddress => "forged-arp-address",
            Self::SourceAddress => "forged-address",
            Self::Tagged => "forged-tag",
            Self::SentOther => "sent-other",
            Self::ReceivedOther => "received-other",
            Self::Destination => "other-destination",
            Self::Group => "unwanted-group",
        }
    }

    pub(super) fn is_forgery(self) -> bool {
        self.name().starts_with("forged")
    }

    fn notice(self, packet: LoggedPacket<'_>) -> Option<Notice> {
        let payload = packet.payload();
        let fault = match self {
            Self::SourceMac => FrameFault::SourceMac(Mac::new(packet.source_mac()?)),
            Self::ArpMac => FrameFault::SourceMac(Mac::new(*payload.get(ARP_SENDER..)?.first_chunk()?)),
            Self::ArpAddress => {
                let address: [u8; 4] = *payload.get(ARP_SENDER + 6..)?.first_chunk()?;
                FrameFault::SourceAddress(Ipv4Addr::from(address), None)
            }
            Self::SourceAddress => {
                attempt(payload).map(|it| FrameFault::SourceAddress(it.from, Some(it.to)))?
            }
            Self::Tagged => FrameFault::Tagged,
            Self::SentOther => FrameFault::SentOther,
            Self::ReceivedOther => FrameFault::ReceivedOther,
            Self::Destination => FrameFault::Destination,
            Self::Group => FrameFault::Group(attempt(payload)?),
        };
        let port = match self.is_forgery() || self == Self::SentOther {
            true => packet.input_port(),
            false => packet.output_port(),
        };
        let device = if_indextoname(port?).ok()?.into_string().ok()?;
        Some(Notice::Frame { device, fault })
    }
}

/// Offset of the sender's MAC address in ARP, which its IPv4 address follows
const ARP_SENDER: usize = 8;

/// Returns the statements that report a packet, at a limited rate; one without a prefix is of a forbidden connection
pub(super) const fn report(prefix: Option<&'static str>) -> [Statement; 2] {
    let limit = Statement::Limit {
        per_second: 200,
        burst: 500,
    };
    [limit, Statement::Log { group: GROUP, prefix }]
}

/// Like [`read_log`], only for forbidden connections
pub async fn read_denials(denials: &mpsc::Sender<Attempt>) -> io::Error {
    read_log(denials, &mpsc::channel(1).0).await
}

/// Sends each forbidden connection and each other report, unless its queue is full; returns only with an error
pub async fn read_log(denials: &mpsc::Sender<Attempt>, notices: &mpsc::Sender<Notice>) -> io::Error {
    let mut log = match PacketLog::open(GROUP, HEADERS) {
        Ok(log) => log,
        Err(error) => return error,
    };
    loop {
        let send = |packet: LoggedPacket<'_>| {
            if packet.prefix().is_empty() {
                let _counted_anyway = attempt(packet.payload()).map(|attempt| denials.try_send(attempt));
            } else {
                let _next_packet_repeats_it = notice(packet).map(|notice| notices.try_send(notice));
            }
        };
        if let Err(error) = log.read_logged(send).await {
            return error;
        }
    }
}

fn notice(packet: LoggedPacket<'_>) -> Option<Notice> {
    let prefix = str::from_utf8(packet.prefix()).ok()?;
    if prefix != UNSEEN {
        return Refusal::ALL
            .into_iter()
            .find(|it| it.name() == prefix)?
            .notice(packet);
    }
    let (source, destination, _protocol) = ends(packet.payload())?;
    Some(Notice::Unseen { source, destination })
}

fn attempt(packet: &[u8]) -> Option<Attempt> {
    let (source, destination, protocol) = ends(packet)?;
    Some(Attempt {
        from: *source.ip(),
        to: *destination.ip(),
        protocol,
        port: destination.port(),
    })
}

/// Returns the source, the destination and the protocol of an IPv4 packet; without ports, these are 0
fn ends(packet: &[u8]) -> Option<(SocketAddrV4, SocketAddrV4, u8)> {
    let header = etherparse::Ipv4HeaderSlice::from_slice(packet).ok()?;
    let protocol = header.protocol().0;
    let port = |offset: usize| {
        let port = packet
            .get(header.slice().len() + offset..)
            .and_then(<[u8]>::first_chunk);
        let port = port.filter(|_port| PortProtocol::of(protocol).is_some());
        port.map_or(0, |port| u16::from_be_bytes(*port))
    };
    let source = SocketAddrV4::new(header.source_addr(), port(0));
    Some((
        source,
        SocketAddrV4::new(header.destination_addr(), port(2)),
        protocol,
    ))
}
