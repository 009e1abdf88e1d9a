//! Negotiation and replacement of the keys between two neighbors.
//!
//! The receiver of datagrams generates session id and key, and offers them over the control channel, which
//! must be encrypted if keys are sent. The sender uses them from then on and confirms this:
//!
//! ```text
//! receiver                                   sender
//! Open(session 2)
//! ── Send(offer: session 2, key) ──────────►  Seal(session 2)
//!                                             (drops session 1 and its key)
//! ◄─────────────────── Send(accept: 2) ──
//! … overlap: datagrams of session 1 are still accepted …
//! Close(session 1)
//! ```
//! One [`Keys`] per neighbor handles both directions. A key is replaced after a time, after a number of
//! datagrams, and whenever the control channel is a new one: a sender that lost its state starts to count at
//! zero, so **no key is ever offered twice**.

mod offer;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use model::later;
use rand::CryptoRng;
use zeroize::Zeroizing;

use crate::datagram::SessionId;
use crate::open::OpenCounters;
use crate::{Opener, Sealer, Suite};
pub use offer::{KeyMessage, KeyMessageError, SessionKey};

/// Parameters for the keys of one neighbor
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeysConfig {
    /// Cipher suite for datagrams from the neighbor
    pub suite: Suite,
    /// Reject offers to send in the clear
    pub require_sealed: bool,
    /// Index of the neighbor on this host, unique among its neighbors
    pub slot: u16,
    /// Age at which a key is replaced
    pub max_age: Duration,
    /// Number of datagrams after which a key is replaced
    pub max_datagrams: u64,
    /// Time during which a replaced session is still accepted
    pub overlap: Duration,
}

impl KeysConfig {
    /// Returns the default limits: 2 minutes, 2^25 datagrams, an overlap of 10 seconds
    ///
    /// By RFC 9001 (appendix B.1.1), a key of AES-GCM seals 2^39 bytes: 2^25 datagrams of 16 KiB, or jumbo frames.
    pub fn new(suite: Suite, slot: u16) -> Self {
        Self {
            suite,
            require_sealed: suite.is_sealed(),
            slot,
            max_age: Duration::from_secs(120),
            max_datagrams: 1 << 25,
            overlap: Duration::from_secs(10),
        }
    }
}

/// Sessions with one neighbor, in both directions
pub struct Keys {
    config: KeysConfig,
    /// Session that the neighbor confirmed
    current: Option<Session>,
    /// Session that was offered and is not confirmed yet
    offered: Option<Session>,
    /// Replaced sessions that are still accepted, with their end
    retiring: VecDeque<(SessionId, Instant)>,
    /// Session with which this host seals
    sealing: Option<SessionId>,
    /// Time of the next check of the key's usage
    next_usage_check: Instant,
    outputs: VecDeque<Output>,
}

/// Action for the caller, to be performed in order
#[derive(Debug)]
pub enum Output {
    /// Start to receive this session
    Open(Opener),
    /// Stop to receive this session
    Close(SessionId),
    /// Send with this sealer from now on
    Seal(Sealer),
    /// Send this message over the control channel
    Send(Zeroizing<Vec<u8>>),
}

/// Session that this host receives
struct Session {
    id: SessionId,
    created: Instant,
    counters: Arc<OpenCounters>,
}

impl Keys {
    /// Creates the keys for a neighbor whose control channel has just been established
    ///
    /// `rng` must read the kernel's generator on each call, here and in all other methods: a generator of
    /// this process would repeat its keys in a restored or cloned virtual machine.
    pub fn new(config: KeysConfig, rng: &mut dyn CryptoRng, now: Instant) -> Self {
        let mut keys = Self {
            config,
            current: None,
            offered: None,
            retiring: VecDeque::new(),
            sealing: None,
            next_usage_check: later(now, USAGE_CHECK_INTERVAL),
            outputs: VecDeque::new(),
        };
        keys.offer(rng, now);
        keys
    }

    /// Offers a new key after the control channel was replaced, because messages on the old one may be lost.
    /// The session in use is accepted until the neighbor confirms the new one
    pub fn reconnected(&mut self, rng: &mut dyn CryptoRng, now: Instant) {
        self.offer(rng, now);
    }

    /// Processes a message from the control channel
    pub fn handle_message(&mut self, message: &[u8], now: Instant) -> Result<(), KeysError> {
        match KeyMessage::parse(message)? {
            KeyMessage::Offer(offer) => self.accept(offer),
            KeyMessage::Accept(session) => self.accepted(session, now),
        }
    }

    /// Performs the actions that are due
    pub fn handle_timeout(&mut self, rng: &mut dyn CryptoRng, now: Instant) {
        while let Some((session, _)) = self.retiring.front().filter(|(_, at)| *at <= now) {
            self.outputs.push_back(Output::Close(*session));
            self.retiring.pop_front();
        }
        if self.offered.is_none()
            && self
                .current
                .as_ref()
                .is_some_and(|session| self.needs_replacement(session, now))
        {
            self.offer(rng, now);
        }
        if self.next_usage_check <= now {
            self.next_usage_check = later(now, USAGE_CHECK_INTERVAL);
        }
    }

    /// Returns the time and the reason of the next [`handle_timeout`](Self::handle_timeout)
    pub fn poll_timeout(&self) -> Option<(Instant, &'static str)> {
        let close = self.retiring.front().map(|(_, at)| (*at, "old session expires"));
        let rekey = match (&self.offered, &self.current) {
            (None, Some(session)) if self.config.suite.is_sealed() => {
                // The datagram count causes no event, so it is checked periodically.
                let at = later(session.created, self.config.max_age).min(self.next_usage_check);
                Some((at, "key replacement due"))
            }
            (None | Some(_), None | Some(_)) => None,
        };
        [close, rekey].into_iter().flatten().min_by_key(|(at, _)| *at)
    }

    /// Returns the next action; poll until `None` after each call
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Closes all sessions after the neighbor was removed
    pub fn shut_down(&mut self) {
        let sessions = [self.current.take(), self.offered.take()];
        let retiring = self.retiring.drain(..).map(|(session, _)| session);
        let all = sessions
            .into_iter()
            .flatten()
            .map(|session| session.id)
            .chain(retiring);
        self.outputs.extend(all.map(Output::Close));
        self.sealing = None;
    }

    fn offer(&mut self, rng: &mut dyn CryptoRng, now: Instant) {
        if let Some(unanswered) = self.offered.take() {
            // The neighbor may already use it, if only the confirmation was lost.
            self.retire(unanswered.id, now);
        }
        let mut key = Zeroizing::new([0; 32]);
        if self.config.suite.is_sealed() {
            rng.fill_bytes(&mut *key);
        }
        let session = self.generate_session_id(rng);
        let opener = Opener::new(session, self.config.suite, &key);
        self.offered = Some(Session {
            id: session,
            created: now,
            counters: opener.counters().clone(),
        });
        let offer = KeyMessage::Offer(SessionKey {
            session,
            suite: self.config.suite,
            key,
        });
        self.outputs.push_back(Output::Open(opener));
        self.outputs.push_back(Output::Send(offer.emit()));
    }

    /// Accepts the session that the neighbor offers
    fn accept(&mut self, offer: SessionKey) -> Result<(), KeysError> {
        if self.config.require_sealed && !offer.suite.is_sealed() {
            return Err(KeysError::ClearRefused);
        }
        if self.sealing == Some(offer.session) {
            return Err(KeysError::Repeated(offer.session));
        }
        self.sealing = Some(offer.session);
        let sealer = Sealer::new(offer.session, offer.suite, &offer.key);
        self.outputs.push_back(Output::Seal(sealer));
        self.outputs
            .push_back(Output::Send(KeyMessage::Accept(offer.session).emit()));
        Ok(())
    }

    /// Processes the neighbor's confirmation of an offer
    fn accepted(&mut self, id: SessionId, now: Instant) -> Result<(), KeysError> {
        let Some(session) = self.offered.take_if(|session| session.id == id) else {
            return Err(KeysError::NotOffered(id));
        };
        if let Some(old) = self.current.replace(session) {
            self.retire(old.id, now);
        }
        Ok(())
    }

    fn retire(&mut self, session: SessionId, now: Instant) {
        if self.retiring.len() == MAX_RETIRING
            && let Some((oldest, _)) = self.retiring.pop_front()
        {
            self.outputs.push_back(Output::Close(oldest));
        }
        self.retiring
            .push_back((session, later(now, self.config.overlap)));
    }

    /// Generates an id that differs from those of this neighbor's other sessions
    fn generate_session_id(&self, rng: &mut dyn CryptoRng) -> SessionId {
        loop {
            let id = SessionId::new(self.config.slot, rng.next_u64());
            let mut live = self.current.iter().chain(&self.offered).map(|session| session.id);
            let retiring = self.retiring.iter().any(|(retiring, _)| *retiring == id);
            if !retiring && live.all(|other| other != id) {
                return id;
            }
        }
    }

    fn needs_replacement(&self, session: &Session, now: Instant) -> bool {
        let used = session.counters.highest.load(Ordering::Relaxed);
        let aged = now.saturating_duration_since(session.created) >= self.config.max_age;
        self.config.suite.is_sealed() && (aged || used >= self.config.max_datagrams)
    }
}

/// Key message rejected; the state is unchanged
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    /// Invalid message: the neighbor has a bug
    #[error("bad key message")]
    Message(#[from] KeyMessageError),
    /// The neighbor offers clear datagrams, but this host requires encryption: the configurations differ
    #[error("neighbor offers clear datagrams, but this host requires encryption")]
    ClearRefused,
    /// The offered session is already in use; accepting it again would repeat nonces
    #[error("{0:?} is already in use")]
    Repeated(SessionId),
    /// Confirmation without a pending offer, for example after a newer offer
    #[error("no pending offer for {0:?}")]
    NotOffered(SessionId),
}

/// Maximum number of replaced sessions that are still accepted; only a flapping control channel needs more
const MAX_RETIRING: usize = 4;
/// Time between checks of the key's usage
const USAGE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
