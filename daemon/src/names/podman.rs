//! Follows `podman rename`, which calls no plugin, but changes the list of containers in podman's storage.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::Deserialize;

use super::Names;
use crate::registry::is_of_podman;

/// The default `graphroot`, which has a directory `DRIVER-containers`
const STORAGE: &str = "/var/lib/containers/storage";

/// The lists in that directory; the second has the containers of `--rm`
const LISTS: [&str; 2] = ["containers.json", "volatile-containers.json"];

/// Interval of the looks at the lists
const INTERVAL: Duration = Duration::from_secs(1);

/// The files of the lists, each with the time of its last change
type Versions = BTreeMap<PathBuf, SystemTime>;

/// An entry of a list
#[derive(Debug, Deserialize)]
struct Stored {
    id: String,
    #[serde(default)]
    names: Vec<String>,
    /// [`Metadata`] in JSON
    #[serde(default)]
    metadata: String,
}

#[derive(Debug, Deserialize)]
struct Metadata {
    /// The name with which the container was created
    name: String,
}

impl Names {
    /// Gives podman's containers their new names, until it is dropped
    pub(crate) async fn follow_podman(self) {
        let mut records = self.registry.subscribe();
        let mut followed = Versions::new();
        let mut renamed = BTreeMap::new();
        loop {
            let has_podman = records.wait_for(|all| all.iter().any(is_of_podman));
            if has_podman.await.is_err() {
                return;
            }
            let look = move || {
                let present = versions(Path::new(STORAGE));
                if present != followed {
                    renamed = new_names(&present, &renamed);
                }
                (present, renamed)
            };
            let Ok(found) = tokio::task::spawn_blocking(look).await else {
                return;
            };
            (followed, renamed) = found;
            self.use_names(&renamed).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn use_names(&self, renamed: &BTreeMap<String, String>) {
        for record in self
            .registry
            .records()
            .iter()
            .filter(|record| is_of_podman(record))
        {
            if let Some(name) = renamed.get(record.id.container.as_str())
                && record.name.as_ref() != Some(name)
                && let Err(error) = self.rename_interface(record.id.clone(), None, name.clone()).await
            {
                log::debug!("container {} keeps its name: {}", record.id, error.message);
            }
        }
    }
}

fn versions(storage: &Path) -> Versions {
    let entries = fs::read_dir(storage).into_iter().flatten().flatten();
    let directories = entries.filter(|entry| entry.file_name().to_string_lossy().ends_with("-containers"));
    let files = directories.flat_map(|directory| LISTS.map(|list| directory.path().join(list)));
    let with_time = |file: PathBuf| {
        let changed = file.metadata().ok()?.modified().ok()?;
        Some((file, changed))
    };
    files.filter_map(with_time).collect()
}

/// Returns the present names of the containers that have had another one, by their ids
///
/// Others keep the name of their start: the first container of a pod has the pod's name on the network.
fn new_names(lists: &Versions, known: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let read = |file: &PathBuf| serde_json::from_slice::<Vec<Stored>>(&fs::read(file).ok()?).ok();
    let if_renamed = |stored: Stored| {
        let first: Metadata = serde_json::from_str(&stored.metadata).ok()?;
        let name = stored.names.into_iter().next()?;
        (name != first.name || known.contains_key(&stored.id)).then_some((stored.id, name))
    };
    lists
        .keys()
        .filter_map(read)
        .flatten()
        .filter_map(if_renamed)
        .collect()
}
