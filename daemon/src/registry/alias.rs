//! The identity of a container in the alias of its host end, where it outlives a lost state.

use api::Labels;
use endpoints::{InterfaceId, Record};
use ipnetwork::IpNetwork;
use link::Links;
use model::{ContainerId, Mac};
use serde::{Deserialize, Serialize};

use crate::namespaces::alias_text;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Alias {
    #[serde(flatten)]
    id: InterfaceId,
    /// None if the container has no name, or a very long one
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Namespace and name of its pod; a very long name is cut off, and then policies isolate it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pod: Option<String>,
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    /// Its labels are not known, or too long
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    unlabeled: bool,
    /// The labels are an administrator's
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    overrides: bool,
    /// A hash of labels that are too long
    #[serde(default, skip_serializing_if = "Option::is_none")]
    digest: Option<u32>,
    /// The runtime's name of the network, which CHECK and GC of CNI need
    #[serde(default, skip_serializing_if = "Option::is_none")]
    network: Option<ContainerId>,
    /// The addresses and the MAC address that the interface in the container does not show
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    behind: Vec<IpNetwork>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mac: Option<Mac>,
}

fn digest(labels: &Labels) -> u32 {
    let hash = blake3::hash(&serde_json::to_vec(labels).unwrap_or_default());
    hash.as_bytes()
        .first_chunk()
        .copied()
        .map_or(0, u32::from_be_bytes)
}

impl Alias {
    /// Returns the text, without as few parts as possible
    fn text(self) -> Option<String> {
        let cuts: [fn(&mut Self); 5] = [
            |it| it.network = None,
            |it| {
                if !it.labels.is_empty() {
                    it.unlabeled = true;
                    it.digest = Some(digest(&std::mem::take(&mut it.labels)));
                }
            },
            |it| it.name = None,
            |it| {
                it.pod
                    .iter_mut()
                    .for_each(|pod| pod.truncate(pod.find('/').map_or(0, |at| at + 1)))
            },
            |alias| alias.behind.truncate(1),
        ];
        alias_text::fitting(self, &cuts)
    }
}

/// Writes the alias of a container's host end; a failure costs nothing while the state exists
pub(crate) async fn write(record: &Record, links: &Links) {
    let labels = record.labels.effective();
    let alias = Alias {
        id: record.id.clone(),
        name: record.name.clone(),
        pod: record.pod.clone(),
        labels: labels.cloned().unwrap_or_default(),
        unlabeled: labels.is_none(),
        overrides: record.labels.administrator.is_some(),
        digest: None,
        network: record.network.clone(),
        behind: record.handed_over.clone(),
        mac: record.given_mac,
    };
    let Some(text) = alias.text() else { return };
    if let Err(error) = links.set_alias(&record.host_if, text).await {
        log::debug!(
            "container {}: cannot label {}: {error}",
            record.id,
            record.host_if
        );
    }
}

async fn find(record: &Record, links: &Links) -> Option<Alias> {
    let text = links.alias(&record.host_if).await.ok()??;
    let alias: Alias = serde_json::from_str(&text).ok()?;
    (alias.id.host_end() == record.host_if).then_some(alias)
}

/// Takes the identity from the alias, if the host end has one
pub(crate) async fn read(record: &mut Record, links: &Links) {
    if let Some(alias) = find(record, links).await {
        take_labels(record, &alias);
        record.id = alias.id;
        record.name = alias.name;
        record.pod = alias.pod;
        record.network = alias.network;
        record.given_mac = alias.mac.filter(|given| *given != record.mac);
        record.addresses.retain(|address| !alias.behind.contains(address));
        record.addresses.extend(&alias.behind);
        record.handed_over = alias.behind;
    }
}

/// Gives a record of a backup the labels that its container has got since; returns true if they differ
pub(crate) async fn correct_labels(record: &mut Record, links: &Links) -> bool {
    let Some(alias) = find(record, links).await else {
        return false;
    };
    let stored = record.labels.effective();
    let is_current = match alias.digest {
        Some(present) => stored.map(digest) == Some(present),
        None => alias.unlabeled || stored == Some(&alias.labels),
    };
    if !is_current {
        take_labels(record, &alias);
    }
    !is_current
}

/// Labels that the alias does not have become unknown, so that policies isolate the container
fn take_labels(record: &mut Record, alias: &Alias) {
    let labels = (!alias.unlabeled).then(|| alias.labels.clone());
    record.labels.administrator = labels.clone().filter(|_labels| alias.overrides);
    if record.labels.administrator.is_none() {
        record.labels.runtime = labels;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_does_not_fit_leaves_the_container_isolated() {
        let read_back = |pod: Option<String>, value: &str| {
            let label = Alias {
                id: InterfaceId::of("c".repeat(64).parse().unwrap()),
                name: None,
                labels: pod
                    .is_none()
                    .then(|| ("app".to_owned(), value.to_owned()))
                    .into_iter()
                    .collect(),
                pod,
                unlabeled: false,
                overrides: false,
                digest: None,
                network: None,
                behind: Vec::new(),
                mac: None,
            };
            let label: Alias = serde_json::from_str(&label.text().unwrap()).unwrap();
            json!([label.pod, label.labels, label.unlabeled])
        };
        let long = "x".repeat(200);
        assert_eq!(read_back(None, "db"), json!([null, {"app": "db"}, false]));
        assert_eq!(read_back(None, &long), json!([null, {}, true]));
        assert_eq!(
            read_back(Some("shop/db".to_owned()), ""),
            json!(["shop/db", {}, false])
        );
        assert_eq!(
            read_back(Some(format!("shop/{long}")), ""),
            json!(["shop/", {}, false])
        );
    }
}
