//! Event stream of Docker.

use http_body_util::BodyExt as _;
use hyper::Method;
use hyper::body::Incoming;
use serde::Deserialize;
use std::collections::BTreeMap;

use super::{DockerError, Dockerd};

/// Maximum size of an event in bytes; events contain labels
const EVENT_LIMIT: usize = 1 << 20;

/// An event
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Event {
    /// Type of the object: `container`, `network`
    #[serde(rename = "Type", default)]
    pub(crate) kind: String,
    /// Action: `destroy`, `connect`
    #[serde(rename = "Action", default)]
    pub(crate) action: String,
    /// The object
    #[serde(rename = "Actor", default)]
    pub(crate) actor: Actor,
    #[serde(rename = "timeNano", default)]
    pub(crate) unix_ns: u64,
}

/// Object of an event
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Actor {
    /// Docker's id of the object
    #[serde(rename = "ID", default)]
    pub(crate) id: String,
    /// Attributes of the object
    #[serde(rename = "Attributes", default)]
    pub(crate) attributes: BTreeMap<String, String>,
}

/// Stream of events, which ends with Docker
#[derive(Debug)]
pub(crate) struct Events {
    body: Incoming,
    lines: Lines,
}

impl Events {
    /// Subscribes to events from now on
    pub(crate) async fn open(docker: &Dockerd, filters: &str) -> Result<Self, DockerError> {
        let path = format!("/events?filters={}", percent_encoded(filters));
        let response = docker.open(Method::GET, &path, None).await?;
        if !response.status().is_success() {
            return Err(DockerError::refused(response.status(), b""));
        }
        Ok(Self {
            body: response.into_body(),
            lines: Lines::default(),
        })
    }

    /// Returns the next event; nothing after Docker closed the stream
    ///
    /// Cancel-safe: a partially read line stays in the buffer.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        loop {
            while let Some(line) = self.lines.next() {
                match serde_json::from_slice(&line) {
                    Ok(event) => return Some(event),
                    Err(error) => log::debug!("invalid event from Docker: {error}"),
                }
            }
            match self.body.frame().await? {
                Ok(frame) => {
                    if let Ok(data) = frame.into_data() {
                        self.lines.push(&data);
                    }
                }
                Err(error) => {
                    log::debug!("Docker's event stream ended: {error}");
                    return None;
                }
            }
        }
    }
}

/// Splits a stream into lines, and skips lines above the limit
#[derive(Debug, Default)]
struct Lines {
    buffer: Vec<u8>,
    /// The beginning of the current line was discarded
    is_skipping: bool,
}

impl Lines {
    fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() > EVENT_LIMIT && !self.buffer.contains(&b'\n') {
            self.buffer.clear();
            self.is_skipping = true;
        }
    }

    fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            let end = self.buffer.iter().position(|byte| *byte == b'\n')?;
            let rest = self.buffer.split_off(end + 1);
            let line = std::mem::replace(&mut self.buffer, rest);
            if !std::mem::take(&mut self.is_skipping) {
                return Some(line);
            }
        }
    }
}

/// Encodes text for a query
pub(crate) fn percent_encoded(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_lines_across_any_chunks() {
        let text = b"one\ntwo\n\nthree\nfo";
        for size in 1..=text.len() {
            let mut lines = Lines::default();
            let mut seen = Vec::new();
            for piece in text.chunks(size) {
                lines.push(piece);
                while let Some(line) = lines.next() {
                    seen.push(String::from_utf8(line).unwrap());
                }
            }
            assert_eq!(seen, ["one\n", "two\n", "\n", "three\n"], "in chunks of {size}");
        }
    }

    #[test]
    fn skips_line_above_the_limit() {
        let mut lines = Lines::default();
        for _ in 0..4 {
            lines.push(&vec![b'x'; EVENT_LIMIT]);
            assert!(lines.buffer.len() <= EVENT_LIMIT);
        }
        lines.push(b"end\nnext\n");
        assert_eq!(lines.next().unwrap(), b"next\n");
    }

    #[test]
    fn parses_event() {
        let line = br#"{"status":"destroy","id":"c1","Type":"container","Action":"destroy","Actor":{"ID":"c1","Attributes":{"name":"a"}},"time":1}"#;
        let event: Event = serde_json::from_slice(line).unwrap();
        assert_eq!(
            (event.kind.as_str(), event.action.as_str()),
            ("container", "destroy")
        );
        assert_eq!(event.actor.attributes["name"], "a");
    }
}
