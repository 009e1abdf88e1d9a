//! The role of a TCP socket without a listener: it has either opened or accepted its connection.
//!
//! The kernel does not say so. But a client counts its SYN among the acknowledged bytes, and a server does not.

use std::ops::RangeInclusive;

use super::bytes;

/// The role that the counters of a socket suggest
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server,
    /// A server, unless it is a client that has once failed to send a single byte
    LikelyServer,
    /// Sends that have failed locally hide the one byte of the SYN
    Unclear,
}

impl Role {
    /// Reads the `struct tcp_info` of a socket that has `queued` bytes in its send queue
    pub(super) fn read(info: &[u8], queued: u32, is_closing: bool) -> Option<Self> {
        let long = |at| bytes(info, at).map(u64::from_ne_bytes);
        let short = |at| bytes(info, at).map(u32::from_ne_bytes);

        let unsent = short(TCPI_NOTSENT_BYTES)?;
        let bytes_in_flight = queued.wrapping_sub(unsent);
        // A FIN takes a sequence number too, and leaves the queue last.
        let has_sent_fin = is_closing && unsent == 0;
        let sequence_numbers = long(TCPI_BYTES_ACKED)?
            .wrapping_add(bytes_in_flight.into())
            .wrapping_sub(has_sent_fin.into());
        let bytes_repeated = long(TCPI_BYTES_RETRANS)?;
        let bytes_tried = long(TCPI_BYTES_SENT)?.wrapping_sub(bytes_repeated);

        // The number of retransmissions includes those of the handshake, which carry no data.
        let segments_repeated = match bytes_repeated {
            0 => 0,
            1.. => short(TCPI_TOTAL_RETRANS)?,
        };
        let segments_tried = short(TCPI_DATA_SEGS_OUT)?.wrapping_sub(segments_repeated);
        // Both ends count their SYN as delivered, and also each duplicate that the peer reports.
        let delivered = short(TCPI_DELIVERED)?
            .wrapping_sub(1)
            .wrapping_sub(short(TCPI_DSACK_DUPS)?);
        let segments_in_flight = short(TCPI_UNACKED)?.wrapping_sub(short(TCPI_SACKED)?);
        let missing_segments = segments_tried
            .wrapping_sub(delivered)
            .wrapping_sub(segments_in_flight);

        Some(match sequence_numbers.wrapping_sub(bytes_tried) {
            1 => Self::Client,
            // A FIN without data counts as delivered, and so can hide a missing segment.
            0 if missing_segments == 0 && has_sent_fin => Self::LikelyServer,
            0 if missing_segments != 1 => Self::Server,
            // A retransmission of more than one byte may have merged two segments.
            0 if bytes_repeated > segments_repeated.into() => Self::LikelyServer,
            // A send that fails, as without a route, counts as sent, and its repetition is no retransmission. So
            // one failed segment of one byte gives a client the balance of a server.
            0 => Self::Client,
            _ => Self::Unclear,
        })
    }

    /// Returns true for a server; the ports decide only if the counters do not, since servers use high ports too
    pub(super) fn is_server(
        self,
        local_port: u16,
        remote_port: u16,
        ephemeral: &RangeInclusive<u16>,
    ) -> bool {
        match self {
            Self::Client => false,
            Self::Server => true,
            Self::LikelyServer => !ephemeral.contains(&local_port) || ephemeral.contains(&remote_port),
            Self::Unclear => !ephemeral.contains(&local_port) && ephemeral.contains(&remote_port),
        }
    }
}

/// Returns the ports that the calling thread's network namespace gives to clients
pub(super) fn ephemeral_ports() -> RangeInclusive<u16> {
    let configured = || {
        let text = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
        let (first, last) = text.trim().split_once('\t')?;
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    configured().unwrap_or(DEFAULT_EPHEMERAL_PORTS)
}

const DEFAULT_EPHEMERAL_PORTS: RangeInclusive<u16> = 32768..=60999;

// Offsets in struct tcp_info of linux/tcp.h
const TCPI_UNACKED: usize = 24;
const TCPI_SACKED: usize = 28;
const TCPI_TOTAL_RETRANS: usize = 100;
const TCPI_BYTES_ACKED: usize = 120;
const TCPI_NOTSENT_BYTES: usize = 144;
const TCPI_DATA_SEGS_OUT: usize = 156;
const TCPI_DELIVERED: usize = 192;
const TCPI_BYTES_SENT: usize = 200;
const TCPI_BYTES_RETRANS: usize = 208;
const TCPI_DSACK_DUPS: usize = 216;

#[cfg(test)]
mod tests {
    use super::*;

    /// These are the counters of a real server after five seconds of loss.
    #[test]
    fn merged_retransmissions_leave_a_server_on_an_ephemeral_port_a_server() {
        let mut info = [0; 224];
        for (at, count) in [
            (TCPI_BYTES_SENT, 75_u64),
            (TCPI_BYTES_RETRANS, 33),
            (TCPI_BYTES_ACKED, 42),
        ] {
            info[at..at + 8].copy_from_slice(&count.to_ne_bytes());
        }
        for (at, count) in [
            (TCPI_DATA_SEGS_OUT, 10_u32),
            (TCPI_TOTAL_RETRANS, 6),
            (TCPI_DELIVERED, 4),
        ] {
            info[at..at + 4].copy_from_slice(&count.to_ne_bytes());
        }
        let role = Role::read(&info, 0, false).unwrap();
        assert!(role.is_server(50000, 40000, &DEFAULT_EPHEMERAL_PORTS));
        assert!(!role.is_server(50000, 80, &DEFAULT_EPHEMERAL_PORTS));
    }
}
