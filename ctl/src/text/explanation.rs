//! The verdict of policies with its limits, and the effect that a change of policies would have.

use std::fmt::{self, Display};

use api::{PolicyExplanation, PolicyPreview};

use super::Verdict;
use crate::exit::clean;

/// Prints the verdict and its notes; a connection that escapes is not called forbidden
pub(crate) struct Explanation<'a>(pub(crate) &'a PolicyExplanation);

impl Display for Explanation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(explanation) = self;
        let verdict = &explanation.verdict;
        if explanation.escapes {
            let service = verdict.attempt.service();
            writeln!(
                f,
                "No rule allows {service}, but it can pass by an interface outside this network:"
            )?;
            let mut reasons = verdict.reasons().into_iter();
            reasons.try_for_each(|(reason, _allows)| writeln!(f, "  {}", clean(&reason)))?;
        } else {
            write!(f, "{}", Verdict(verdict))?;
        }
        explanation
            .notes
            .iter()
            .try_for_each(|note| writeln!(f, "Note: {}", clean(note)))
    }
}

/// Prints a line for each container that would be isolated, and for each connection that would end
pub(crate) struct Preview<'a>(pub(crate) &'a PolicyPreview);

impl Display for Preview<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(preview) = self;
        for isolated in &preview.isolated {
            let directions = match (isolated.ingress, isolated.egress) {
                (true, true) => "ingress and egress",
                (true, false) => "ingress",
                (false, _) => "egress",
            };
            let (container, host) = (clean(&isolated.container), &isolated.host.nickname);
            writeln!(f, "would isolate {container} on {host} for {directions}")?;
        }
        if preview.isolated.is_empty() {
            writeln!(f, "would isolate no container")?;
        }
        for verdict in &preview.ending {
            let (client, server) = (clean(&verdict.egress.name), clean(&verdict.ingress.name));
            writeln!(f, "would end {client} -> {server} {}", verdict.attempt.service())?;
        }
        match preview.ending.is_empty() {
            true => writeln!(f, "would end no TCP connection"),
            false => Ok(()),
        }
    }
}
