//! `weavectl policy list`, and the verdict of `weavectl why`.

use std::fmt::{self, Display};

use api::{ListedPolicy, PolicyOrigin, PolicyVerdict};

use super::Table;
use crate::exit::clean;

/// Prints a row for each policy, and then their faults
pub(crate) struct Policies<'a>(pub(crate) &'a [ListedPolicy]);

impl Display for Policies<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(["POLICY", "FOR", "ISOLATES", "ADDRESSES", "SELECTOR"]);
        for listed in self.0 {
            let subjects = match listed.origin {
                PolicyOrigin::Kubernetes => "pods",
                PolicyOrigin::Network => "containers",
            };
            let directions = [(listed.ingress, "ingress"), (listed.egress, "egress")];
            let directions: Vec<&str> = directions
                .iter()
                .filter_map(|(is, name)| is.then_some(*name))
                .collect();
            table.row([
                clean(&listed.policy.to_string()),
                subjects.to_owned(),
                directions.join(","),
                listed.selected.to_string(),
                clean(if listed.selector.is_empty() {
                    "(all)"
                } else {
                    &listed.selector
                }),
            ]);
        }
        // Without such a policy, SELECTOR stays the last column, as scripts know it from 0.3.0.
        if self.0.iter().any(covers_whole_container) {
            let scopes = self.0.iter().map(|listed| match covers_whole_container(listed) {
                true => "whole-container",
                false => "interface",
            });
            table.column(["SCOPE"].into_iter().chain(scopes).map(str::to_owned));
        }
        write!(f, "{table}")?;
        let mut faults = self
            .0
            .iter()
            .filter_map(|listed| Some((&listed.policy, listed.fault.as_ref()?)));
        faults.try_for_each(|(name, fault)| {
            writeln!(f, "{}", clean(&format!("{name} allows nothing: {fault}")))
        })
    }
}

/// Returns true for a policy of `policy apply --whole-container`
fn covers_whole_container(listed: &ListedPolicy) -> bool {
    listed.origin == PolicyOrigin::Network
        && policy::Spec::parse(&listed.spec).is_ok_and(|spec| spec.covers_whole_container())
}

/// Prints the verdict, and the reason of each end
pub(crate) struct Verdict<'a>(pub(crate) &'a PolicyVerdict);

impl Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(verdict) = self;
        let result = if verdict.allowed { "allow" } else { "forbid" };
        writeln!(f, "Policies {result} {}:", verdict.attempt.service())?;
        verdict
            .reasons()
            .iter()
            .try_for_each(|(reason, _allows)| writeln!(f, "  {}", clean(reason)))
    }
}
