//! `policy`: network policies for containers outside Kubernetes.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use api::{
    ContainerSpec, LabelChange, LabelWriter, Labels, PoliciesRequest, PolicyChange, PolicyName,
    PolicyOutcome, routes,
};
use api_client::ClientError;
use clap::Subcommand;

use crate::containers::{find_docker_container, specs_of};
use crate::daemon::Daemon;
use crate::exit::clean;
use crate::print::{self, Format};
use crate::{completion, text};

/// Time limit of a change, which waits for the disk and for other hosts
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create or replace the policies of a file, on all hosts
    #[command(after_help = crate::examples::POLICY)]
    Apply {
        /// File with NetworkPolicy objects of Kubernetes, in YAML or JSON; - for standard input
        #[arg(long = "filename", short, value_name = "FILE")]
        file: PathBuf,
    },
    /// List the policies, also those of Kubernetes
    #[command(after_help = crate::examples::POLICY)]
    List {
        /// Format of the output
        #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
        format: Format,
    },
    /// Delete policies on all hosts
    #[command(after_help = crate::examples::POLICY)]
    Delete {
        /// Policies, each as NAME in the namespace default, or as NAMESPACE/NAME
        #[arg(value_name = "POLICY", required_unless_present = "file")]
        names: Vec<String>,
        /// Delete the policies of this file
        #[arg(long = "filename", short, value_name = "FILE", conflicts_with = "names")]
        file: Option<PathBuf>,
    },
    /// Replace the labels of an attached container of this host
    #[command(after_help = crate::examples::POLICY)]
    Label {
        /// The container
        #[arg(value_name = "CONTAINER", add = completion::containers())]
        container: ContainerSpec,
        /// All its labels
        #[arg(value_name = "KEY=VALUE", value_parser = label)]
        labels: Vec<(String, String)>,
        /// Return to the labels that its runtime gives it
        #[arg(long, conflicts_with = "labels")]
        from_runtime: bool,
    },
}

/// Parses a label in the format of Docker's `--label`
pub(crate) fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    match key.is_empty() {
        true => Err("expected KEY=VALUE, for example app=web".to_owned()),
        false => Ok((key.to_owned(), value.to_owned())),
    }
}

pub(crate) fn run(command: PolicyCommand, daemon: &Daemon) -> Result<()> {
    let deletion = |policy| PolicyChange { policy, spec: None };
    match command {
        PolicyCommand::Apply { file } => {
            let policies = read(&file)?.into_iter().map(|(policy, spec)| PolicyChange {
                policy,
                spec: Some(spec.to_json()),
            });
            change(policies.collect(), daemon)
        }
        PolicyCommand::List { format } => print::answer(&daemon.call(&routes::POLICIES)?, format, |all| {
            text::Policies(all)
        }),
        PolicyCommand::Delete { file: Some(file), .. } => change(
            read(&file)?
                .into_iter()
                .map(|(name, _spec)| deletion(name))
                .collect(),
            daemon,
        ),
        PolicyCommand::Delete { names, file: None } => {
            change(names.iter().map(|text| deletion(name(text))).collect(), daemon)
        }
        PolicyCommand::Label {
            container,
            labels,
            from_runtime,
        } => {
            let labels = (!from_runtime).then(|| Labels::from_iter(labels));
            set_labels(container, labels.as_ref(), daemon)
        }
    }
}

/// Gives a container the labels of an administrator, or takes them back
fn set_labels(container: ContainerSpec, labels: Option<&Labels>, daemon: &Daemon) -> Result<()> {
    let name = container.to_string();
    let found = find_docker_container(&container, daemon)?;
    let daemon = daemon.with_timeout(TIMEOUT)?;
    for spec in found.as_ref().map_or_else(|| vec![container], specs_of) {
        let change_by = |writer, labels| {
            let mut change = LabelChange::new(spec.clone(), writer, labels);
            change.docker_id = found.as_ref().map(|found| found.docker_id.clone());
            change_labels(change, &daemon)
        };
        // weaved may never have had them, if the container is older than its state.
        if labels.is_none()
            && let Some(found) = &found
        {
            change_by(LabelWriter::Runtime, Some(found.labels.clone()))?;
        }
        change_by(LabelWriter::Administrator, labels.cloned())?;
    }
    if labels.is_some_and(Labels::is_empty) {
        print::warning(&format!(
            "{name} now has no labels, so policies that need one do not select it; weavectl ps -o wide shows \
             labels, and --from-runtime returns to those of its runtime"
        ));
    }
    Ok(())
}

/// Sends a change of labels, also to a weaved of 0.3.0, which has one set of labels for all writers
pub(crate) fn change_labels(change: LabelChange, daemon: &Daemon) -> Result<(), ClientError> {
    match daemon.call_with(&routes::CHANGE_LABELS, &change) {
        Err(error) if error.is_not_found() && change.labels.is_some() => {
            daemon.call_with(&routes::SET_LABELS, &change.into())
        }
        sent => sent,
    }
}

fn name(text: &str) -> PolicyName {
    let (namespace, name) = text.split_once('/').unwrap_or(("default", text));
    PolicyName {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}

fn read(file: &Path) -> Result<Vec<(PolicyName, ::policy::Spec)>> {
    let unreadable = || format!("cannot read {}", file.display());
    let source: Box<dyn Read> = match file == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(File::open(file).with_context(unreadable)?),
    };
    // Enough to pass the limit also in UTF-16 with two characters for each end of a line.
    let mut bytes = Vec::new();
    let enough = 4 * ::policy::file::LIMIT as u64 + 8;
    source
        .take(enough)
        .read_to_end(&mut bytes)
        .with_context(unreadable)?;
    ::policy::file::parse(&options::decode(&bytes)).map_err(|fault| anyhow!("{}: {fault}", file.display()))
}

fn change(changes: Vec<PolicyChange>, daemon: &Daemon) -> Result<()> {
    let request = PoliciesRequest { changes };
    let mib = api::REQUEST_LIMIT >> 20;
    ensure!(
        serde_json::to_vec(&request)?.len() <= api::REQUEST_LIMIT,
        "these policies have more than {mib} MiB in JSON; split the file"
    );
    let changed = daemon
        .with_timeout(TIMEOUT)?
        .call_with(&routes::CHANGE_POLICIES, &request)?;
    changed
        .warnings
        .iter()
        .for_each(|warning| print::warning(&clean(warning)));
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
