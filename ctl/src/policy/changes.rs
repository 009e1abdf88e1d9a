//! `policy apply` and `policy delete`: their requests, and the line for each policy.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use api::{PoliciesRequest, PolicyChange, PolicyName, PolicyOrigin, PolicyOutcome, routes};
use policy::file::{Options, Packed};

use super::{ApplyArgs, DeleteArgs, TIMEOUT, effects, files};
use crate::daemon::Daemon;
use crate::exit::one_line;
use crate::{print, text};

/// Reads the files of `policy apply`, and returns its request
pub(super) fn to_apply(args: &ApplyArgs, daemon: &Daemon) -> Result<PoliciesRequest> {
    let mut options = Options::default();
    options.namespace.clone_from(&args.namespace);
    options.any_labels = args.any_labels;
    options.accepts_faults = true;
    let found = files::read(&args.files, args.recursive, &options)?;
    let spared = spare_complete_originals(found.without_rules, daemon)?;
    let entries = found.policies.into_iter().map(Packed::unpack);
    let entries = entries.filter(|entry| !spared.contains(&entry.name));
    Ok(request(entries.map(|entry| {
        let spec = match args.whole_container {
            true => entry.spec.for_whole_container(),
            false => entry.spec,
        };
        PolicyChange {
            policy: entry.name,
            spec: Some(spec.to_json()),
        }
    })))
}

/// Warns of policies that were listed without their rules; returns those that the network still has
///
/// Applying one of these would erase its rules. Leaving out any other would open its containers.
fn spare_complete_originals(
    incomplete: BTreeSet<PolicyName>,
    daemon: &Daemon,
) -> Result<BTreeSet<PolicyName>> {
    if incomplete.is_empty() {
        return Ok(incomplete);
    }
    let listed = daemon.with_timeout(TIMEOUT)?.call(&routes::POLICIES)?;
    let spared: BTreeSet<PolicyName> = listed
        .into_iter()
        .filter(|listed| listed.origin == PolicyOrigin::Network && incomplete.contains(&listed.policy))
        .map(|listed| listed.policy)
        .collect();
    for name in &incomplete {
        let effect = match spared.contains(name) {
            true => "the network keeps its present version",
            false => "it allows nothing; apply its original file on an upgraded host",
        };
        print::warning(&format!("the listing lacks the rules of {name}, so {effect}"));
    }
    Ok(spared)
}

/// Returns the request of `policy delete`
pub(super) fn to_delete(args: &DeleteArgs) -> Result<PoliciesRequest> {
    let names: Vec<PolicyName> = if args.files.is_empty() {
        let names = args
            .names
            .iter()
            .map(|text| name(text, args.namespace.as_deref()));
        names.collect::<Result<_>>()?
    } else {
        let mut options = Options::default();
        options.namespace.clone_from(&args.namespace);
        // Only the names matter.
        options.any_labels = true;
        options.accepts_faults = true;
        let found = files::read(&args.files, args.recursive, &options)?;
        found.policies.into_iter().map(|entry| entry.name).collect()
    };
    Ok(request(
        names
            .into_iter()
            .map(|policy| PolicyChange { policy, spec: None }),
    ))
}

/// Sends policies, and tells their effects on standard error
pub(super) fn apply(request: &PoliciesRequest, daemon: &Daemon) -> Result<()> {
    let patient = daemon.with_timeout(TIMEOUT)?;
    if request.changes.is_empty() {
        print::notice("the listing has no policy to apply");
        return Ok(());
    }
    let before = patient.call(&routes::POLICIES)?;
    send(request, daemon)?;
    effects::warn_of_content(request, &before, patient.ipv6().is_some());
    match patient.call(&routes::POLICIES) {
        Ok(after) => effects::tell_selected(request, &after),
        // The change is stored, so the command has succeeded.
        Err(error) => print::warning(&format!(
            "cannot count the selected containers: {}",
            one_line(&error.into())
        )),
    }
    effects::warn_of_gaps(&patient);
    Ok(())
}

/// Prints what policies would do, and changes nothing
pub(super) fn preview(request: &PoliciesRequest, daemon: &Daemon) -> Result<()> {
    let patient = daemon.with_timeout(TIMEOUT)?;
    let preview = patient.call_with(&routes::PREVIEW_POLICIES, request)?;
    effects::warn_of_content(
        request,
        &patient.call(&routes::POLICIES)?,
        patient.ipv6().is_some(),
    );
    preview
        .warnings
        .iter()
        .for_each(|warning| print::warning(warning));
    print::text(&text::Preview(&preview).to_string())
}

/// Sends changes, and prints the outcome of each
pub(super) fn send(request: &PoliciesRequest, daemon: &Daemon) -> Result<()> {
    let changed = daemon
        .with_timeout(TIMEOUT)?
        .call_with(&routes::CHANGE_POLICIES, request)?;
    changed
        .warnings
        .iter()
        .for_each(|warning| print::warning(warning));
    let lines = request
        .changes
        .iter()
        .zip(changed.outcomes)
        .map(|(change, outcome)| {
            let outcome = match outcome {
                PolicyOutcome::Created => "created",
                PolicyOutcome::Replaced => "replaced",
                PolicyOutcome::Unchanged => "unchanged",
                PolicyOutcome::Deleted => "deleted",
            };
            format!("{} {outcome}\n", change.policy)
        });
    print::text(&lines.collect::<String>())
}

fn request(changes: impl Iterator<Item = PolicyChange>) -> PoliciesRequest {
    PoliciesRequest {
        changes: changes.collect(),
    }
}

/// Parses NAME or NAMESPACE/NAME, with the namespace of `--namespace`
fn name(text: &str, given: Option<&str>) -> Result<PolicyName> {
    let (namespace, name) = text
        .split_once('/')
        .unwrap_or_else(|| (given.unwrap_or("default"), text));
    ensure!(
        given.is_none_or(|given| given == namespace),
        "the policy {text} is not in the namespace of --namespace"
    );
    Ok(PolicyName {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    })
}
