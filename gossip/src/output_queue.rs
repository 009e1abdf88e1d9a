//! Queue of outputs that wait to be polled.

use std::collections::VecDeque;

use crate::output::{ConnId, Event, Output};

/// Output queue; the driver empties it after every call, so it holds the outputs of one call
#[derive(Debug, Default)]
pub(crate) struct OutputQueue {
    for_driver: VecDeque<Output>,
    /// Bytes of carried connections, or none for their end
    carried: VecDeque<(ConnId, Option<Vec<u8>>)>,
}

impl OutputQueue {
    pub(crate) fn push(&mut self, output: Output) {
        match output {
            Output::Send { conn, bytes } if conn.is_carried() => self.carried.push_back((conn, Some(bytes))),
            Output::Close { conn } if conn.is_carried() => self.carried.push_back((conn, None)),
            Output::Send { .. } | Output::Close { .. } | Output::Dial { .. } | Output::Event(_) => {
                self.for_driver.push_back(output);
            }
        }
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.push(Output::Event(event));
    }

    /// Appends bytes to send; consecutive bytes for one connection are merged into one write
    pub(crate) fn send(&mut self, conn: ConnId, bytes: Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        match self.for_driver.back_mut() {
            Some(Output::Send {
                conn: last,
                bytes: before,
            }) if *last == conn => before.extend(bytes),
            Some(Output::Send { .. } | Output::Dial { .. } | Output::Close { .. } | Output::Event(_))
            | None => {
                self.push(Output::Send { conn, bytes });
            }
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Output> {
        self.for_driver.pop_front()
    }

    pub(crate) fn pop_carried(&mut self) -> Option<(ConnId, Option<Vec<u8>>)> {
        self.carried.pop_front()
    }
}
