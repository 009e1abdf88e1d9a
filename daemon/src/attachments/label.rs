//! The identity of a container in the alias of its host end, where it outlives a lost state.

use api::Labels;
use link::Links;
use serde::{Deserialize, Serialize};

use super::{InterfaceId, Record};

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Label {
    #[serde(flatten)]
    id: InterfaceId,
    /// None if the container has no name, or a very long one
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Namespace and name of its pod; without a very long name, policies isolate it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pod: Option<String>,
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    /// Its labels are not known, or too long
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    unlabeled: bool,
}

impl Label {
    /// Returns the text, without as few parts as possible
    fn text(mut self) -> Option<String> {
        let cuts: [fn(&mut Self); 4] = [
            |_whole| {},
            |it| it.unlabeled |= !std::mem::take(&mut it.labels).is_empty(),
            |it| it.name = None,
            |it| {
                it.pod
                    .iter_mut()
                    .for_each(|pod| pod.truncate(pod.find('/').map_or(0, |at| at + 1)))
            },
        ];
        cuts.into_iter().find_map(|cut| {
            cut(&mut self);
            serde_json::to_string(&self)
                .ok()
                .filter(|text| text.len() <= Links::MAX_ALIAS)
        })
    }
}

impl Record {
    /// Writes the label of the container; a failure costs nothing while the state exists
    pub(super) async fn write_label(&self, links: &Links) {
        let label = Label {
            id: self.id.clone(),
            name: self.name.clone(),
            pod: self.pod.clone(),
            labels: self.labels.clone(),
            unlabeled: self.awaits_labels,
        };
        let Some(text) = label.text() else { return };
        if let Err(error) = links.set_alias(&self.host_if, text).await {
            log::debug!("container {}: cannot label {}: {error}", self.id, self.host_if);
        }
    }

    /// Takes the identity from the label, if the host end has one
    pub(super) async fn read_label(&mut self, links: &Links) {
        let alias = links.alias(&self.host_if).await.ok().flatten();
        let label = alias.and_then(|alias| serde_json::from_str::<Label>(&alias).ok());
        if let Some(label) = label.filter(|label| label.id.host_end() == self.host_if) {
            (self.id, self.name, self.pod) = (label.id, label.name, label.pod);
            (self.labels, self.awaits_labels) = (label.labels, label.unlabeled);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_does_not_fit_leaves_the_container_isolated() {
        let read_back = |pod: Option<String>, value: &str| {
            let label = Label {
                id: InterfaceId::of("c".repeat(64).parse().unwrap()),
                name: None,
                labels: pod
                    .is_none()
                    .then(|| ("app".to_owned(), value.to_owned()))
                    .into_iter()
                    .collect(),
                pod,
                unlabeled: false,
            };
            let label: Label = serde_json::from_str(&label.text().unwrap()).unwrap();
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
