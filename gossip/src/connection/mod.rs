//! One TCP connection: prologue, handshake, greeting, messages, and timeouts.
//!
//! It turns received bytes into messages; other modules decide on the admission of the peer.

mod close_reason;
mod kind;
mod phase;
mod secrets;
mod stream;
mod timeouts;

use std::net::SocketAddr;
use std::time::Instant;

use model::{PeerName, later};
use replica::{IdentityKey, Purpose};

use crate::config::Timers;
use crate::frame::{self, FrameError, FrameKind, FrameReader};
use crate::keys::{BeatKey, PskId, PublicKey};
use crate::message::{Goodbye, Hello, Message};
use crate::noise::{self, Agreement, Handshake, NoiseError};
use crate::passwords::Passwords;
use crate::prologue::{Prologue, PrologueError};
use crate::puzzle::Puzzle;
use crate::reject::Reject;
use crate::wire::{self, WireError};

pub use close_reason::{CloseReason, Disconnect};
pub(crate) use kind::Kind;
use phase::{FrameAction, Phase};
pub(crate) use secrets::Secrets;
use stream::Stream;

/// Parameters of a new connection
pub(crate) struct Start {
    /// This host dialed
    pub(crate) outbound: bool,
    /// Local address
    pub(crate) local: SocketAddr,
    /// Remote address
    pub(crate) remote: SocketAddr,
    /// Random; decides between two connections dialed by the same side
    pub(crate) id: u64,
    /// Key of the heartbeats that the other side will send here
    pub(crate) beat_key: BeatKey,
    /// Seed of the handshake's ephemeral key
    pub(crate) seed: noise::Seed,
    /// Puzzle for the other side, if it has to solve one
    pub(crate) puzzle: Option<Puzzle>,
    /// Index of the password to dial with
    pub(crate) password: usize,
}

/// Event of a connection
#[derive(Debug, PartialEq)]
pub(crate) enum Received {
    /// The other side requests the solution of a puzzle: call [`Connection::solve`], or close the connection
    Puzzle,
    /// The handshake is complete: send the Hello
    Secured,
    /// The other side sent its Hello and proved its key: send a Welcome or a Goodbye
    Hello(Box<Hello>),
    /// The other side sent its Welcome
    Welcome,
    /// The other side sent a message
    Message(Message),
    /// The other side sent a message of an unknown type
    Unknown,
    /// The connection is closed; nothing follows
    Closed(CloseReason),
}

/// TCP connection
pub(crate) struct Connection {
    /// This host dialed
    pub(crate) outbound: bool,
    /// Local address
    pub(crate) local: SocketAddr,
    /// Remote address
    pub(crate) remote: SocketAddr,
    /// Random; decides between two connections dialed by the same side
    pub(crate) id: u64,
    /// Key of the heartbeats that the other side sends here
    pub(crate) beat_key: BeatKey,
    pub(crate) kind: Kind,
    /// Peer to which a connection on demand has to lead
    pub(crate) expected: Option<PeerName>,
    /// Address of this host's sleeve for the other side of a carried connection
    pub(crate) local_sleeve: SocketAddr,
    /// Peer at the other end, once it is a neighbor
    pub(crate) peer: Option<PeerName>,
    /// Hello of the other side, until it is a neighbor
    pub(crate) pending_hello: Option<Box<Hello>>,
    /// This side's Welcome was sent
    pub(crate) is_welcomed: bool,
    /// Latest time of this side's Welcome, which waits for the result of a dial
    pub(crate) welcome_due: Option<Instant>,
    /// A message arrived after the Welcome: the other side uses this connection, too
    pub(crate) is_confirmed: bool,
    /// The other side wants announcements of changed records instead of the records
    pub(crate) wants_announcements: bool,
    /// The other side announces changed records, as this side requested
    pub(crate) announces: bool,
    /// One side sent the other elsewhere, for want of room
    pub(crate) is_redirected: bool,
    /// Name of the other side, from its Hello
    pub(crate) name: Option<PeerName>,
    /// Key that the other side proved in its Hello
    pub(crate) peer_key: Option<IdentityKey>,
    /// Something was sent since the last keepalive check
    has_sent: bool,
    /// Time of the last keepalive check before which something was sent
    sent: Instant,
    /// Time of the last heartbeat that the other side answered
    answered: Option<Instant>,
    /// Password used in the handshake
    password: Option<PskId>,
    stage: Stage,
    /// Newest protocol version of the other side, once its prologue was received
    pub(crate) newest_version: u8,
    frames: FrameReader,
    /// Last value of [`Connection::buffered`] that was added to the total
    pub(crate) counted_bytes: usize,
    /// Number of bytes read before the other side's Welcome
    early_bytes: usize,
    deadline: Instant,
    /// Deadline for data on the connection itself, which heartbeats do not extend
    idle_deadline: Instant,
    /// Deadline for the rest of a partly received frame
    frame_due: Option<Instant>,
    /// Bytes to write
    out: Vec<u8>,
}

enum Stage {
    Prologue(Opening),
    Puzzle(Puzzle, Handshake),
    /// The other side waits for this side's solution
    Solving(Puzzle, Handshake),
    Noise(Handshake),
    Greeting {
        stream: Stream,
        key: PublicKey,
        /// A valid encrypted frame was received
        authenticated: bool,
        /// The Hello was received
        hello_received: bool,
    },
    Up(Stream),
    Closed,
}

/// Parameters of the handshake to come
struct Opening {
    ours: Prologue,
    seed: noise::Seed,
    password: usize,
}

impl Connection {
    /// Creates a connection; its prologue waits in [`Connection::take_output`]
    pub(crate) fn new(start: Start, secrets: &Secrets, timers: &Timers, now: Instant) -> Self {
        let ours = secrets.prologue(start.puzzle);
        Self {
            outbound: start.outbound,
            local: start.local,
            remote: start.remote,
            id: start.id,
            beat_key: start.beat_key,
            kind: Kind::Listed,
            expected: None,
            local_sleeve: start.local,
            peer: None,
            pending_hello: None,
            is_welcomed: false,
            welcome_due: None,
            is_confirmed: false,
            wants_announcements: false,
            announces: false,
            is_redirected: false,
            name: None,
            peer_key: None,
            has_sent: true,
            sent: now,
            answered: None,
            password: None,
            out: ours.emit(),
            newest_version: 0,
            stage: Stage::Prologue(Opening {
                ours,
                seed: start.seed,
                password: start.password,
            }),
            frames: FrameReader::default(),
            counted_bytes: 0,
            early_bytes: 0,
            deadline: later(now, timers.handshake),
            idle_deadline: now,
            frame_due: None,
        }
    }

    /// Adds received bytes; call [`Connection::poll`] afterwards until it returns none
    pub(crate) fn feed(&mut self, bytes: &[u8], timers: &Timers, now: Instant) {
        match self.stage {
            Stage::Closed => return,
            Stage::Up(_) => self.data_received(timers, now),
            Stage::Prologue(_)
            | Stage::Puzzle(..)
            | Stage::Solving(..)
            | Stage::Noise(_)
            | Stage::Greeting { .. } => {}
        }
        self.frames.push(bytes);
    }

    pub(crate) fn poll(&mut self, secrets: &Secrets, timers: &Timers, now: Instant) -> Option<Received> {
        let received = self.advance(secrets).unwrap_or_else(|ended| {
            if self.is_up() && ended.is_malformed() {
                self.close(Goodbye::Malformed);
            }
            Some(Received::Closed(ended))
        });
        match received {
            Some(Received::Closed(_)) => self.stage = Stage::Closed,
            Some(Received::Welcome) => self.data_received(timers, now),
            Some(
                Received::Puzzle
                | Received::Secured
                | Received::Hello(_)
                | Received::Message(_)
                | Received::Unknown,
            ) => {}
            None if self.is_up() && !self.frames.pending().is_empty() => {
                // With a forged length, the connection would wait for that many bytes and miss everything
                // else.
                let due = *self.frame_due.get_or_insert_with(|| later(now, timers.frame));
                self.deadline = self.deadline.min(due);
            }
            None => {}
        }
        received
    }

    /// Queues an encoded message; does nothing before the handshake is complete or after the end
    pub(crate) fn send(&mut self, message: &[u8]) {
        match &mut self.stage {
            Stage::Greeting { stream, .. } | Stage::Up(stream) => {
                self.has_sent = true;
                // Encryption fails only for a key used 2^64 times.
                if stream.write(message, &mut self.out).is_err() {
                    self.stage = Stage::Closed;
                }
            }
            Stage::Prologue(_) | Stage::Puzzle(..) | Stage::Solving(..) | Stage::Noise(_) | Stage::Closed => {
            }
        }
    }

    /// Closes the connection with a goodbye
    pub(crate) fn close(&mut self, goodbye: Goodbye) {
        self.send(&wire::encode(&Message::Goodbye(goodbye)));
        self.stage = Stage::Closed;
    }

    /// Handles the end of the TCP connection
    pub(crate) fn disconnected(&mut self, how: Disconnect) -> CloseReason {
        let ended = match self.phase() {
            Phase::Up | Phase::Closed => CloseReason::Disconnected(how),
            Phase::Prologue | Phase::Puzzle | Phase::Noise | Phase::Greeting { .. } => {
                CloseReason::DuringHandshake(how)
            }
        };
        self.stage = Stage::Closed;
        ended
    }

    /// Takes the bytes to write
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }

    /// Returns the memory used by incomplete frames and messages
    pub(crate) const fn buffered(&self) -> usize {
        let messages = match &self.stage {
            Stage::Greeting { stream, .. } | Stage::Up(stream) => stream.buffered(),
            Stage::Prologue(_) | Stage::Puzzle(..) | Stage::Solving(..) | Stage::Noise(_) | Stage::Closed => {
                0
            }
        };
        self.frames.buffered().saturating_add(messages)
    }

    /// Returns true once the other side has sent its Hello and Welcome
    pub(crate) const fn is_up(&self) -> bool {
        matches!(self.stage, Stage::Up(_))
    }

    /// Returns true once the other side sent its prologue, and the solution of the puzzle if there is one
    pub(crate) const fn has_answered(&self) -> bool {
        !matches!(self.stage, Stage::Prologue(_) | Stage::Puzzle(..))
    }

    /// Returns true if the handshake used a password that is still accepted, or is not complete
    pub(crate) fn has_accepted_password(&self, passwords: &Passwords) -> bool {
        match self.stage {
            Stage::Greeting { .. } | Stage::Up(_) => passwords.accept(self.password),
            // Checked at the end of the handshake.
            Stage::Prologue(_) | Stage::Puzzle(..) | Stage::Solving(..) | Stage::Noise(_) | Stage::Closed => {
                true
            }
        }
    }

    const fn phase(&self) -> Phase {
        match self.stage {
            Stage::Prologue(_) => Phase::Prologue,
            Stage::Puzzle(..) | Stage::Solving(..) => Phase::Puzzle,
            Stage::Noise(_) => Phase::Noise,
            Stage::Greeting { authenticated, .. } => Phase::Greeting { authenticated },
            Stage::Up(_) => Phase::Up,
            Stage::Closed => Phase::Closed,
        }
    }

    /// Processes buffered bytes up to the first event
    fn advance(&mut self, secrets: &Secrets) -> Result<Option<Received>, CloseReason> {
        loop {
            let next = match self.phase() {
                Phase::Closed => return Ok(None),
                Phase::Prologue => self.read_prologue(secrets)?,
                Phase::Puzzle | Phase::Noise => self.read_frame(secrets)?,
                Phase::Greeting { .. } | Phase::Up => match self.read_message()? {
                    Step::Wait => self.read_frame(secrets)?,
                    step @ (Step::Continue | Step::Emit(_)) => step,
                },
            };
            match next {
                Step::Wait => return Ok(None),
                Step::Continue => {}
                Step::Emit(received) => return Ok(Some(received)),
            }
        }
    }

    fn read_prologue(&mut self, secrets: &Secrets) -> Result<Step, CloseReason> {
        let (theirs, len) = match Prologue::parse(self.frames.pending()) {
            Ok(Some(prologue)) => prologue,
            Ok(None) => return Ok(Step::Wait),
            Err(PrologueError::Magic) => return Err(CloseReason::Foreign),
            Err(PrologueError::Malformed) => return Err(CloseReason::Malformed),
        };
        let Stage::Prologue(opening) = std::mem::replace(&mut self.stage, Stage::Closed) else {
            return Ok(Step::Continue);
        };
        let ours = opening.ours;
        self.newest_version = theirs.versions.max;
        ours.check(&theirs).map_err(|reject| self.reject(reject))?;
        self.frames.take(len);
        self.early_bytes = self.early_bytes.saturating_add(len);
        let (first, second) = if self.outbound {
            (&ours, &theirs)
        } else {
            (&theirs, &ours)
        };
        let bound = [first.emit(), second.emit()].concat();
        let psks = if self.outbound {
            secrets.passwords.to_dial_with(opening.password)
        } else {
            secrets.passwords.accepted()
        };
        let handshake = Handshake::new(self.outbound, &secrets.keys, &psks, &bound, &opening.seed);
        let handshake = handshake.map_err(|_noise| CloseReason::Malformed)?;
        match (self.outbound, ours.puzzle, theirs.puzzle) {
            // Only the accepting side may send a puzzle.
            (false, _, Some(_)) => return Err(CloseReason::Malformed),
            (false, Some(puzzle), None) => {
                self.stage = Stage::Puzzle(puzzle, handshake);
                return Ok(Step::Continue);
            }
            (true, _, Some(puzzle)) => {
                self.stage = Stage::Solving(puzzle, handshake);
                return Ok(Step::Emit(Received::Puzzle));
            }
            (_, _, None) => {}
        }
        self.stage = Stage::Noise(handshake);
        self.answer_handshake(secrets)
    }

    /// Solves the other side's puzzle, and begins the handshake
    pub(crate) fn solve(&mut self, secrets: &Secrets) -> Result<(), CloseReason> {
        let Stage::Solving(puzzle, handshake) = std::mem::replace(&mut self.stage, Stage::Closed) else {
            return Err(CloseReason::Malformed);
        };
        let solution = puzzle.solve().ok_or(CloseReason::Malformed)?;
        self.emit_clear(FrameKind::Puzzle, &solution);
        self.stage = Stage::Noise(handshake);
        self.answer_handshake(secrets).map(drop)
    }

    fn read_solution(&mut self, body: &[u8], secrets: &Secrets) -> Result<Step, CloseReason> {
        let Stage::Puzzle(puzzle, handshake) = std::mem::replace(&mut self.stage, Stage::Closed) else {
            return Err(CloseReason::Malformed);
        };
        match body.try_into() {
            Ok(nonce) if puzzle.accepts(nonce) => {
                self.stage = Stage::Noise(handshake);
                self.answer_handshake(secrets)
            }
            Ok(_) | Err(_) => Err(CloseReason::Malformed),
        }
    }

    fn read_frame(&mut self, secrets: &Secrets) -> Result<Step, CloseReason> {
        let limit = if self.is_up() {
            noise::FRAME
        } else {
            MAX_EARLY_BYTES.saturating_sub(self.early_bytes)
        };
        let (kind, body) = match self.frames.next(limit) {
            Ok(Some(frame)) => {
                self.frame_due = None;
                frame
            }
            Ok(None) => return Ok(Step::Wait),
            Err(FrameError::TooLong(_)) => return Err(CloseReason::Oversized),
            Err(FrameError::Kind(_)) => return Err(CloseReason::Malformed),
        };
        if !self.is_up() {
            self.early_bytes = self
                .early_bytes
                .saturating_add(frame::HEADER)
                .saturating_add(body.len());
        }
        match self.phase().action(kind) {
            FrameAction::Handshake => self.read_handshake(&body, secrets),
            FrameAction::Puzzle => self.read_solution(&body, secrets),
            FrameAction::Reject => match wire::parse_reject(&body) {
                Ok(reject) => Err(CloseReason::RefusedInClear(reject)),
                Err(_malformed) => Err(CloseReason::Malformed),
            },
            FrameAction::Open => match &mut self.stage {
                Stage::Greeting {
                    stream,
                    authenticated,
                    ..
                } => {
                    stream.push(&body).map_err(|_noise| CloseReason::Forged)?;
                    *authenticated = true;
                    Ok(Step::Continue)
                }
                Stage::Up(stream) => {
                    stream.push(&body).map_err(|_noise| CloseReason::Forged)?;
                    Ok(Step::Continue)
                }
                Stage::Prologue(_)
                | Stage::Puzzle(..)
                | Stage::Solving(..)
                | Stage::Noise(_)
                | Stage::Closed => Err(CloseReason::Malformed),
            },
            FrameAction::Malformed => Err(CloseReason::Malformed),
        }
    }

    fn read_handshake(&mut self, message: &[u8], secrets: &Secrets) -> Result<Step, CloseReason> {
        let Stage::Noise(handshake) = &mut self.stage else {
            return Err(CloseReason::Malformed);
        };
        if let Err(error) = handshake.read(message) {
            // With a password, the third message is the first that depends on it.
            let third = !self.outbound && secrets.passwords.is_some();
            return Err(match error {
                NoiseError::Decrypt if third => self.reject(Reject::PasswordWrong),
                NoiseError::Decrypt => CloseReason::Forged,
                NoiseError::Other(_) => CloseReason::Malformed,
            });
        }
        self.answer_handshake(secrets)
    }

    /// Sends this side's next message of the pattern, if it is due, and finishes the handshake after the last
    /// one
    fn answer_handshake(&mut self, secrets: &Secrets) -> Result<Step, CloseReason> {
        let Stage::Noise(handshake) = &mut self.stage else {
            return Err(CloseReason::Malformed);
        };
        if handshake.is_my_turn() {
            let message = handshake.write().map_err(|_noise| CloseReason::Malformed)?;
            self.emit_clear(FrameKind::Handshake, &message);
        }
        let Stage::Noise(handshake) = std::mem::replace(&mut self.stage, Stage::Closed) else {
            return Err(CloseReason::Malformed);
        };
        if !handshake.is_finished() {
            self.stage = Stage::Noise(handshake);
            return Ok(Step::Continue);
        }
        let agreement = handshake.finish().map_err(|_noise| CloseReason::Malformed)?;
        let Agreement {
            session,
            key,
            password,
        } = agreement;
        if key == secrets.keys.public() {
            return Err(CloseReason::Ourselves);
        }
        if !secrets.passwords.accept(password) {
            return Err(CloseReason::Renewed);
        }
        self.password = password;
        self.stage = Stage::Greeting {
            stream: Stream::new(session),
            key,
            authenticated: false,
            hello_received: false,
        };
        Ok(Step::Emit(Received::Secured))
    }

    fn read_message(&mut self) -> Result<Step, CloseReason> {
        let (stream, greeting) = match &mut self.stage {
            Stage::Greeting {
                stream,
                key,
                hello_received,
                ..
            } => (stream, Some((*key, hello_received))),
            Stage::Up(stream) => (stream, None),
            Stage::Prologue(_) | Stage::Puzzle(..) | Stage::Solving(..) | Stage::Noise(_) | Stage::Closed => {
                return Ok(Step::Wait);
            }
        };
        let limit = if greeting.is_some() {
            MAX_EARLY_BYTES
        } else {
            wire::LIMIT
        };
        let bytes = match stream.next(limit) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Ok(Step::Wait),
            Err(stream::TooLong) => return Err(CloseReason::Oversized),
        };
        let message = wire::parse(bytes).map_err(|error| match error {
            WireError::Short | WireError::Malformed => CloseReason::Malformed,
            WireError::OutOfBounds => CloseReason::OutOfBounds,
        })?;
        let received = match (message, greeting) {
            (None, _) => Received::Unknown,
            (Some(Message::Goodbye(goodbye)), _) => Received::Closed(goodbye.into()),
            (Some(Message::Hello(hello)), Some((key, hello_received @ false))) => {
                // Without this proof, anyone who knows a peer's name and key could impersonate it.
                if !hello.identity.verify(Purpose::Handshake, &key, &hello.proof) {
                    return Err(CloseReason::Forged);
                }
                *hello_received = true;
                Received::Hello(hello)
            }
            (Some(Message::Welcome), Some((_, true))) => {
                if let Stage::Greeting { stream, .. } = std::mem::replace(&mut self.stage, Stage::Closed) {
                    self.stage = Stage::Up(stream);
                }
                Received::Welcome
            }
            (Some(message @ Message::Elsewhere(_)), Some((_, true)))
            | (Some(message @ Message::Direct(_)), Some((_, false))) => Received::Message(message),
            (Some(_), Some(_)) | (Some(Message::Hello(_) | Message::Welcome), None) => {
                return Err(CloseReason::Malformed);
            }
            (Some(message), None) => Received::Message(message),
        };
        Ok(Step::Emit(received))
    }

    /// Sends the reason of a refusal in clear text
    fn reject(&mut self, reject: Reject) -> CloseReason {
        self.emit_clear(FrameKind::Reject, &wire::emit_reject(reject));
        CloseReason::Rejected(reject)
    }

    fn emit_clear(&mut self, kind: FrameKind, body: &[u8]) {
        let start = frame::begin(kind, &mut self.out);
        self.out.extend_from_slice(body);
        frame::end(start, &mut self.out);
    }
}

/// Result of a step of reading
enum Step {
    /// Wait for more bytes
    Wait,
    /// Continue with the buffered bytes
    Continue,
    Emit(Received),
}

/// Maximum number of bytes read from a peer that has not sent its Hello; a handshake and the longest Hello
/// take a quarter
const MAX_EARLY_BYTES: usize = 4096;

#[cfg(test)]
mod tests;
