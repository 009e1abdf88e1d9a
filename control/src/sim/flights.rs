//! Packets and events in flight, and their delivery to hosts.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use fallback_sleeve::datagram::SessionId;
use gossip::{DialId, Disconnect};
use model::{ShortId, Target};

use super::{Host, LATENCY, PORT, Wire, World};
use crate::command::{IncomingHeartbeat, SleeveHeartbeat};
use crate::neighbors::HeartbeatDrop;

/// Retransmission timeout of TCP
const RETRANSMIT: Duration = Duration::from_millis(100);
/// Time by which a busy daemon reads heartbeats of a bridge later than those of the sleeve, which has its own threads
const TURN: Duration = Duration::from_millis(10);
/// Time limit of the daemon for a connection attempt
const DIAL_TIMEOUT: Duration = Duration::from_secs(4);

/// A packet or event in flight to a host
#[derive(Debug, Clone)]
pub(super) enum Flight {
    Dial {
        from: usize,
        dial: DialId,
        target: Target,
    },
    Refused {
        to: usize,
        dial: DialId,
        why: &'static str,
    },
    /// A stream has data for its end at this host
    Tcp { to: usize, stream: usize },
    Heartbeat {
        to: usize,
        source: ShortId,
        from: IpAddr,
        body: Vec<u8>,
        frame_len: usize,
    },
    /// A frame of the sender's kernel that the other kernel returns
    Echo {
        sender: usize,
        other: usize,
        body: Vec<u8>,
        is_returned: bool,
    },
    SleeveHeartbeat {
        to: usize,
        session: SessionId,
        from: SocketAddr,
        body: Vec<u8>,
        len: usize,
    },
}

impl Flight {
    /// Returns the host whose daemon handles it; none if a kernel does
    const fn receiver(&self) -> Option<usize> {
        match *self {
            Self::Refused { to, .. }
            | Self::Tcp { to, .. }
            | Self::Heartbeat { to, .. }
            | Self::SleeveHeartbeat { to, .. }
            | Self::Echo {
                sender: to,
                is_returned: true,
                ..
            } => Some(to),
            Self::Dial { .. } | Self::Echo { .. } => None,
        }
    }
}

impl World {
    /// Delivers a flight that is due, or keeps it until its receiver runs again
    pub(super) fn deliver(&mut self, flight: Flight) {
        // The control task handles its timers however many inputs wait.
        if let Some(to) = flight.receiver().filter(|to| self.hosts[*to].quota.is_some()) {
            self.run_timers(to);
        }
        let is_datagram = !matches!(flight, Flight::Tcp { .. } | Flight::Refused { .. });
        let paused_until = flight.receiver().and_then(|to| self.hosts[to].paused_until);
        match paused_until.filter(|until| *until > self.now) {
            Some(_) if is_datagram && flight.receiver().is_some_and(|to| self.overflows_socket(to)) => {}
            Some(until)
                if matches!(flight, Flight::Heartbeat { .. })
                    && flight.receiver().is_some_and(|to| self.hosts[to].quota.is_none()) =>
            {
                self.in_flight.plan(until + TURN, flight)
            }
            Some(until) => self.in_flight.plan(until, flight),
            None => self.arrive(flight),
        }
    }

    fn arrive(&mut self, flight: Flight) {
        let now = self.now;
        match flight {
            Flight::Dial { from, dial, target } => self.dial(from, dial, &target),
            Flight::Refused { to, dial, why } => {
                if let Some(plane) = &mut self.hosts[to].plane {
                    assert_eq!(plane.dialed(dial, Err(why.to_owned()), now), None);
                }
                self.execute_commands(to);
            }
            Flight::Tcp { to, stream } => {
                if self.is_cut(self.streams.other(stream, to), to, Wire::Tcp) {
                    self.schedule(RETRANSMIT, Flight::Tcp { to, stream });
                    return;
                }
                let (conn, bytes, closed) = self.streams.take(stream, to);
                if let (Some(plane), Some(conn)) = (&mut self.hosts[to].plane, conn) {
                    if !bytes.is_empty() {
                        plane.handle_input(conn, &bytes, now);
                    }
                    if closed {
                        plane.disconnected(conn, Disconnect::Eof, now);
                    }
                }
                self.execute_commands(to);
            }
            Flight::Heartbeat {
                to,
                source,
                from,
                body,
                frame_len,
            } => {
                // Same as the switch thread.
                let Host {
                    plane: Some(plane),
                    fastdp,
                    dropped,
                    ..
                } = &mut self.hosts[to]
                else {
                    return;
                };
                let neighbor = plane.topology.by_short_id(source);
                let known = neighbor.and_then(|peer| Some((peer, fastdp.get(&peer)?)));
                let checked = known.map(|(peer, fastdp)| (peer, fastdp.heartbeat_filter.check(&body, now)));
                match checked {
                    Some((peer, Ok(beat))) => plane.handle_heartbeat(
                        &IncomingHeartbeat {
                            peer,
                            from,
                            beat,
                            frame_len,
                        },
                        now,
                    ),
                    Some((_, Err(reason))) => dropped.push(reason),
                    None => dropped.push(HeartbeatDrop::UnknownPeer),
                }
                self.execute_commands(to);
            }
            Flight::Echo {
                sender,
                other,
                body,
                is_returned: false,
            } => {
                let peer = self.hosts[sender].name();
                let from = self.hosts[sender].seen_at();
                let host = &mut self.hosts[other];
                let fastdp = host.fastdp.get(&peer).filter(|_| host.plane.is_some());
                if fastdp.is_some_and(|fastdp| fastdp.proved == Some(from)) {
                    host.returns_echoes_of.insert(sender);
                }
                let flight = Flight::Echo {
                    sender,
                    other,
                    body,
                    is_returned: true,
                };
                if host.returns_echoes_of.contains(&sender) && !self.is_wire_cut(sender, other, Wire::Vxlan) {
                    self.schedule(LATENCY, flight);
                }
            }
            Flight::Echo {
                sender, other, body, ..
            } => {
                let peer = self.hosts[other].name();
                let host = &mut self.hosts[sender];
                if let (Some(plane), Some(fastdp)) = (&mut host.plane, host.fastdp.get(&peer)) {
                    fastdp.echo_filter.check(&body, now).unwrap();
                    plane.handle_echo(peer, now);
                }
                self.execute_commands(sender);
            }
            Flight::SleeveHeartbeat {
                to,
                session,
                from,
                body,
                len,
            } => {
                // Same as the receive threads of the sleeve.
                let Host {
                    plane: Some(plane),
                    listening,
                    dropped,
                    ..
                } = &mut self.hosts[to]
                else {
                    return;
                };
                if let Some(session) = listening.get(&session) {
                    match session.heartbeat_filter.check(&body, now) {
                        Ok(beat) => plane.handle_sleeve_heartbeat(
                            &SleeveHeartbeat {
                                peer: session.peer,
                                from,
                                beat,
                                len,
                            },
                            now,
                        ),
                        Err(reason) => dropped.push(reason),
                    }
                }
                self.execute_commands(to);
            }
        }
    }

    fn dial(&mut self, from: usize, dial: DialId, target: &Target) {
        let address = target.address(PORT);
        let to = self
            .hosts
            .iter()
            .position(|host| Some(host.address) == address.map(|address| address.ip()));
        let refused = |why| Flight::Refused { to: from, dial, why };
        let now = self.now;
        let Some(to) = to.filter(|to| !self.is_cut(from, *to, Wire::Tcp)) else {
            return self.schedule(DIAL_TIMEOUT, refused("no answer"));
        };
        let here = SocketAddr::new(self.hosts[from].address, self.streams.next_port());
        let there = SocketAddr::new(self.hosts[to].address, PORT);
        let Some(accepted) = self.hosts[to].plane.as_mut() else {
            return self.schedule(LATENCY, refused("connection refused"));
        };
        let accepted = accepted.accepted(there, here, now).ok();
        let dialler = self.hosts[from].plane.as_mut();
        let dialed = dialler.and_then(|plane| plane.dialed(dial, Ok((here, there)), now));
        let stream = self.streams.open([(from, dialed), (to, accepted)]);
        for (end, conn) in [(from, dialed), (to, accepted)] {
            if conn.is_none() {
                self.streams.close(stream, end);
                self.schedule_tcp(end, stream);
            }
        }
        self.execute_commands(to);
        self.execute_commands(from);
    }
}
