//! The effect on containers if the rules of policies cannot be written.
//!
//! | failed part | all frames pass netfilter (a bridge) | only those of the host do (Open vSwitch) |
//! |---|---|---|
//! | rules for connections | isolated containers are cut off | they are cut off from the host |
//! | rules for ports, or flows | they may be open | they may be open |
//!
//! No isolated container is admitted while isolated containers are cut off completely, or may be open.

/// Results of the writes of one round, each with the cause of its failure
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The plan only reports, and drops nothing
    pub(super) audits: bool,
    /// The plan isolates a container of this host
    pub(super) isolates: bool,
    /// Frames between containers pass the rules for connections
    pub(super) passes_netfilter: bool,
    /// The rules for connections, and the setting that leads frames to them
    pub(super) connections: Option<String>,
    /// The parts that hold containers to their addresses, and that close them after the other failure
    pub(super) ports_or_flows: Option<String>,
}

/// Failure to enforce a plan
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    /// Cause, effect and remedy
    pub(super) message: String,
    /// Isolated containers are open, or have no network at all
    pub(super) refuses_isolated: bool,
}

impl Writes {
    /// Returns true if the ports or flows have to drop what the rules for connections would judge
    pub(super) const fn closes(&self) -> bool {
        self.isolates && self.connections.is_some()
    }

    pub(super) fn fault(&self) -> Option<Fault> {
        let (refuses_isolated, effect, cause) = match (&self.ports_or_flows, &self.connections) {
            (Some(cause), _) => (true, "this host cannot enforce them", cause),
            (None, None) => return None,
            (None, Some(_)) if !self.isolates => return None,
            (None, Some(cause)) if self.audits => (false, "the audit is incomplete", cause),
            (None, Some(cause)) if self.passes_netfilter => (true, "isolated containers are cut off", cause),
            (None, Some(cause)) => (false, "isolated containers are cut off from the host", cause),
        };
        Some(Fault {
            message: format!("{effect}: {cause}"),
            refuses_isolated,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn each_failure_closes_isolated_containers_or_refuses_new_ones() {
        const OPEN: &str = "this host cannot enforce them: ports";
        for (facts, closes, expected) in [
            ("isolates",                           false, None),
            ("isolates bridge",                    false, None),
            ("connections",                        false, None),
            ("connections bridge",                 false, None),
            ("connections isolates",               true,  Some((false, "isolated containers are cut off from the host: connections"))),
            ("connections isolates bridge",        true,  Some((true, "isolated containers are cut off: connections"))),
            ("connections isolates audits",        true,  Some((false, "the audit is incomplete: connections"))),
            ("connections isolates audits bridge", true,  Some((false, "the audit is incomplete: connections"))),
            ("ports",                              false, Some((true, OPEN))),
            ("ports isolates",                     false, Some((true, OPEN))),
            ("ports isolates bridge",              false, Some((true, OPEN))),
            ("ports connections isolates",         true,  Some((true, OPEN))),
            ("ports connections isolates bridge",  true,  Some((true, OPEN))),
        ] {
            let failure = |part: &str| facts.contains(part).then(|| part.to_owned());
            let writes = Writes {
                audits: facts.contains("audits"),
                isolates: facts.contains("isolates"),
                passes_netfilter: facts.contains("bridge"),
                connections: failure("connections"),
                ports_or_flows: failure("ports"),
            };
            let fault = writes.fault();
            let found = fault.as_ref().map(|fault| (fault.refuses_isolated, fault.message.as_str()));
            assert_eq!((writes.closes(), found), (closes, expected), "{facts}");
        }
    }
}
