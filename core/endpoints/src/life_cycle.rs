//! The life cycle of an endpoint, whichever runtime brought it.
//!
//! ```text
//!               Attach, Add
//!        ┌───────────────────────────────────────┐
//!        │                                       ▼
//!   ┌────────┐   Create   ┌─────────┐  Join  ┌──────────┐ ──┐ Attach, Detach: more or fewer addresses
//!   │ Absent │ ─────────► │ Waiting │ ─────► │ Attached │   │ Lost while the container runs: a repair
//!   └────────┘            └─────────┘ ◄───── └──────────┘ ◄─┘ Add after a restart: the old interface ends first
//!      ▲  ▲                    │     Withdraw   │    │
//!      │  └─── Remove, Lost ───┴────────────────┘    │        the addresses are held for a return
//!      └────── Leave ────────────────────────────────┘        the addresses are free at once
//! ```
//! An endpoint that loses a reserved address is `Muted`. It ends like any other, and only a new claim revives it.

use crate::Record;

/// State of an endpoint
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// It has no record
    Absent,
    /// Its interface is on the host, until its runtime moves it into the container
    Waiting,
    /// Its interface is in its container
    Attached,
    /// Another endpoint has taken its reserved address, so it passes no frame and has no name
    Muted,
}

/// A request of a client, or a finding in the kernel
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// An administrator attaches a container, or gives it more addresses
    Attach,
    /// A runtime requests a complete interface in a namespace
    Add {
        /// The endpoint is in this namespace already
        is_there: bool,
    },
    /// A runtime requests an interface that it will move itself
    Create,
    /// That runtime has moved it
    Join,
    /// That runtime is about to move it back
    Withdraw,
    /// An administrator removes addresses
    Detach,
    /// That has removed the last address, and with it the interface
    Leave,
    /// A runtime removes the interface
    Remove,
    /// The kernel no longer has the interface
    Lost {
        /// The container is still in its namespace
        container_runs: bool,
    },
}

/// Effect of an event
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transition {
    /// The interface is deleted first, if it exists
    pub deletes_interface: bool,
    /// Then the present record ends, with its names
    pub ending: Option<Ending>,
    /// The phase once the interface is as the event requires
    pub next: Phase,
}

/// Fate of the addresses of a record that ends
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// They wait for a restart of the container
    Hold,
    /// They are free, and the labels of an administrator are forgotten
    Release,
}

/// An event that changes nothing; the text follows the name of the container
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The endpoint is absent
    #[error("is not attached")]
    NotAttached,
    /// The endpoint is waiting
    #[error("has not started yet")]
    NotStarted,
    /// The endpoint is attached in the requested namespace
    #[error("has the interface already")]
    Exists,
    /// The endpoint is muted
    #[error("has lost its reserved address; see weavectl ipam reservations")]
    Muted,
}

impl Phase {
    /// Returns the phase of the endpoint with this record
    pub const fn of(record: Option<&Record>) -> Self {
        match record {
            None => Self::Absent,
            Some(Record { is_muted: true, .. }) => Self::Muted,
            Some(Record { netns: None, .. }) => Self::Waiting,
            Some(Record { netns: Some(_), .. }) => Self::Attached,
        }
    }

    /// Returns the effect of an event
    pub const fn handle(self, event: Event) -> Result<Transition, Refusal> {
        use Phase::{Absent, Attached, Muted, Waiting};

        Ok(match (self, event) {
            (Muted, Event::Join) => return Err(Refusal::Muted),
            (Muted, Event::Detach | Event::Withdraw) => to(Muted),
            // A new interface would announce the address.
            (Muted, Event::Lost { .. }) => to(Absent).after(Ending::Hold),
            (Muted, Event::Attach | Event::Add { .. } | Event::Create | Event::Leave | Event::Remove) => {
                return Attached.handle(event);
            }

            (Absent | Waiting | Attached, Event::Attach) => to(Attached),
            // A runtime repeats this request, also if it has missed the end of the container's last run.
            (Absent | Waiting | Attached, Event::Create) => to(Waiting),

            (Absent, Event::Add { .. }) => to(Attached),
            (Attached, Event::Add { is_there: true }) => return Err(Refusal::Exists),
            // The container has started again, and its runtime has not removed the last interface.
            (Waiting, Event::Add { .. }) | (Attached, Event::Add { is_there: false }) => {
                to(Attached).deleting().after(Ending::Hold)
            }

            (Absent, Event::Join | Event::Withdraw | Event::Detach | Event::Leave) => {
                return Err(Refusal::NotAttached);
            }
            (Waiting | Attached, Event::Join) => to(Attached),
            (Waiting | Attached, Event::Withdraw) => to(Waiting),
            (Waiting, Event::Detach | Event::Leave) => return Err(Refusal::NotStarted),
            (Attached, Event::Detach) => to(Attached),
            (Attached, Event::Leave) => to(Absent).after(Ending::Release),

            // After a loss of the state, the interface may exist under another id.
            (Absent, Event::Remove) => to(Absent).deleting(),
            (Waiting | Attached, Event::Remove) => to(Absent).deleting().after(Ending::Hold),

            (Absent, Event::Lost { .. }) => to(Absent),
            (Attached, Event::Lost { container_runs: true }) => to(Attached),
            (Waiting, Event::Lost { .. })
            | (
                Attached,
                Event::Lost {
                    container_runs: false,
                },
            ) => to(Absent).after(Ending::Hold),
        })
    }
}

const fn to(next: Phase) -> Transition {
    Transition {
        deletes_interface: false,
        ending: None,
        next,
    }
}

impl Transition {
    const fn deleting(mut self) -> Self {
        self.deletes_interface = true;
        self
    }

    const fn after(mut self, ending: Ending) -> Self {
        self.ending = Some(ending);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes an effect in words
    fn effect(phase: Phase, event: Event) -> String {
        let transition = match phase.handle(event) {
            Ok(transition) => transition,
            Err(refusal) => return format!("{refusal:?}"),
        };
        let deletion = transition.deletes_interface.then(|| "delete".to_owned());
        let ending = transition.ending.map(|ending| format!("{ending:?}"));
        let next = Some(format!("{:?}", transition.next));
        Vec::from_iter([deletion, ending, next].into_iter().flatten()).join(" ")
    }

    #[test]
    #[rustfmt::skip]
    fn each_event_has_its_effect_in_each_phase() {
        for (event, expected) in [
            (Event::Attach,                          ["Attached",      "Attached",             "Attached"]),
            (Event::Add { is_there: false },         ["Attached",      "delete Hold Attached", "delete Hold Attached"]),
            (Event::Add { is_there: true },          ["Attached",      "delete Hold Attached", "Exists"]),
            (Event::Create,                          ["Waiting",       "Waiting",              "Waiting"]),
            (Event::Join,                            ["NotAttached",   "Attached",             "Attached"]),
            (Event::Withdraw,                        ["NotAttached",   "Waiting",              "Waiting"]),
            (Event::Detach,                          ["NotAttached",   "NotStarted",           "Attached"]),
            (Event::Leave,                           ["NotAttached",   "NotStarted",           "Release Absent"]),
            (Event::Remove,                          ["delete Absent", "delete Hold Absent",   "delete Hold Absent"]),
            (Event::Lost { container_runs: true },   ["Absent",        "Hold Absent",          "Attached"]),
            (Event::Lost { container_runs: false },  ["Absent",        "Hold Absent",          "Hold Absent"]),
        ] {
            let effects = [Phase::Absent, Phase::Waiting, Phase::Attached].map(|phase| effect(phase, event));
            assert_eq!(effects, expected, "{event:?}");
        }
    }
}
