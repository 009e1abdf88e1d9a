//! The files by which the runtime of this node finds the network.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use cni::list;
use tokio::process::Command;

use crate::Agent;
use crate::notices::Reason;
use crate::state::absent_is_ok;

/// Directories of the node's CNI plugins and configurations, as the pod has them
const PLUGINS: &str = "/host/opt/cni/bin";
const CONFIGURATIONS: &str = "/host/etc/cni/net.d";

/// Name of our list on a node that has moved from another network: it comes before those of flannel, Calico and Cilium
const MOVED_FILE: &str = "00-weave.conflist";

const OUR_FILES: [&str; 2] = [MOVED_FILE, list::FILE];

/// Our list of plugins, as it should be
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum List {
    In(&'static str),
    /// New pods use the other network
    Absent,
    /// The operator writes it, or the API server has not told whether this node has moved
    Untouched,
}

/// The last installation, and the times of the last changes of the files after it
#[derive(Debug, Default)]
pub(crate) struct Installed(Option<(List, Vec<Option<SystemTime>>)>);

impl Installed {
    /// Installs the files, and again after a change: another program may add a plugin, or remove our files
    pub(crate) async fn refresh(&mut self, agent: &Agent) -> Result<()> {
        let list = wanted(agent);
        if self.0 == Some((list, changes())) {
            return Ok(());
        }
        let grace = format!(
            "--set=statusGraceSeconds={}",
            agent.settings.status_grace.as_secs()
        );
        let hairpin = agent
            .settings
            .hairpin
            .map(|is_on| format!("--set=hairpinMode={is_on}"));
        let file = match list {
            List::In(name) => format!("--conf-file={name}"),
            List::Absent | List::Untouched => "--no-conf".to_owned(),
        };
        let mut line = vec!["install", "--copy", &grace, &file];
        line.extend(hairpin.as_deref());
        if list == List::In(MOVED_FILE) {
            inherit_list()?;
        }
        weavectl(&line).await?;
        if list == List::Absent && other_network_stands_alone() {
            remove_lists()?;
        }
        report(agent, list);
        self.0 = Some((list, changes()));
        Ok(())
    }

    /// Fails if the runtime takes the file of another network although it should take ours
    pub(crate) fn check_precedence(&self) -> Result<()> {
        let Some((List::In(ours), _changes)) = &self.0 else {
            return Ok(());
        };
        let Some(first) = winner(ours) else {
            return Ok(());
        };
        let cure = match *ours {
            MOVED_FILE => "if it is that of Multus, make our file its default network, and else remove it",
            _ => "remove that file from the node, or declare a move",
        };
        bail!(
            "the CNI configuration {first} comes before {ours}, so new pods get another network and no policies; \
             {cure} (docs/kubernetes-move.md)"
        )
    }
}

/// Removes the plugins, and the list unless it is the operator's
pub(crate) async fn uninstall(agent: &Agent) -> Result<()> {
    if agent.settings.writes_list {
        remove_lists()?;
    }
    weavectl(&["uninstall", "--no-conf"]).await
}

/// Tells the other tasks what the files mean for new pods
fn report(agent: &Agent, list: List) {
    let lacks_portmap =
        matches!(list, List::In(_)) && fs::symlink_metadata(Path::new(PLUGINS).join("portmap")).is_err();
    let text =
        "this node lacks the CNI plugin portmap, so hostPort has no effect; install it beside weave-cni";
    agent
        .notices
        .set(Reason::NoHostPorts, lacks_portmap.then(|| text.to_owned()));
    let has_list = OUR_FILES.into_iter().map(configuration).any(|file| file.exists());
    let is_default = has_list && winner(MOVED_FILE).is_none();
    agent
        .is_default_network
        .send_replace((list != List::Untouched).then_some(is_default));
}

fn wanted(agent: &Agent) -> List {
    let settings = &agent.settings;
    if !settings.writes_list {
        return List::Untouched;
    }
    if settings.move_from.is_none() {
        // The name stays after a move, so that a file which the other network has left does no harm.
        let has_moved = configuration(MOVED_FILE).exists();
        return List::In(if has_moved { MOVED_FILE } else { list::FILE });
    }
    let nodes = agent.nodes.borrow();
    match nodes.as_ref().and_then(|nodes| nodes.0.get(&settings.node)) {
        Some(own) if own.has_moved => List::In(MOVED_FILE),
        Some(_not_yet) => List::Absent,
        None => List::Untouched,
    }
}

/// Returns the file that comes before ours and leads to another network, if there is one
fn winner(ours: &str) -> Option<String> {
    let first = list::first(other_files()).filter(|first| first.as_str() < ours)?;
    let is_foreign = fs::read(configuration(&first)).is_ok_and(|bytes| list::is_foreign(&bytes));
    is_foreign.then_some(first)
}

/// Returns true if pods would start without our list: another one exists, and does not name ours as Multus can
fn other_network_stands_alone() -> bool {
    let first = list::first(other_files()).and_then(|first| fs::read_to_string(configuration(&first)).ok());
    first.is_some_and(|text| !OUR_FILES.iter().any(|ours| text.contains(ours)))
}

/// Begins our list with a copy of the other network's, so that the plugin of a mesh misses no pod
fn inherit_list() -> Result<()> {
    let ours = configuration(MOVED_FILE);
    let theirs = list::first(other_files().filter(|name| name.ends_with(".conflist")));
    let Some(theirs) = theirs.filter(|_name| !ours.exists()) else {
        return Ok(());
    };
    let new = ours.with_extension("new");
    let copied = fs::copy(configuration(&theirs), &new).and_then(|_bytes| fs::rename(&new, &ours));
    copied.with_context(|| format!("cannot copy {theirs}"))
}

fn configuration(name: &str) -> PathBuf {
    Path::new(CONFIGURATIONS).join(name)
}

fn other_files() -> impl Iterator<Item = String> {
    let entries = fs::read_dir(CONFIGURATIONS).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| !OUR_FILES.contains(&name.as_str()))
}

fn changes() -> Vec<Option<SystemTime>> {
    let paths = [PLUGINS, CONFIGURATIONS]
        .map(PathBuf::from)
        .into_iter()
        .chain(OUR_FILES.map(configuration));
    paths
        .map(|path| fs::metadata(path).and_then(|it| it.modified()).ok())
        .collect()
}

fn remove_lists() -> Result<()> {
    OUR_FILES.into_iter().try_for_each(|name| {
        absent_is_ok(fs::remove_file(configuration(name))).with_context(|| format!("cannot remove {name}"))
    })
}

/// Runs `weavectl cni …` for the directories of the node
async fn weavectl(command: &[&str]) -> Result<()> {
    let mut weavectl = Command::new("weavectl");
    weavectl
        .arg("cni")
        .args(command)
        .args(["--bin-dir", PLUGINS, "--conf-dir", CONFIGURATIONS])
        .kill_on_drop(true);
    let output = weavectl.output().await.context("cannot run weavectl")?;
    let complaints = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", complaints.trim());
    complaints.lines().for_each(|line| log::info!("{line}"));
    Ok(())
}
