//! The id and name of a container in the alias of its host end, where they outlive a lost state.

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
}

impl Record {
    /// Writes the label of the container; a failure costs nothing while the state exists
    pub(super) async fn write_label(&self, links: &Links) {
        let text = |name| {
            let id = self.id.clone();
            serde_json::to_string(&Label { id, name }).ok()
        };
        let mut texts = [self.name.clone(), None].into_iter().filter_map(text);
        let Some(text) = texts.find(|text| text.len() <= Links::MAX_ALIAS) else {
            return;
        };
        if let Err(error) = links.set_alias(&self.host_if, text).await {
            log::debug!("container {}: cannot label {}: {error}", self.id, self.host_if);
        }
    }

    /// Takes the id and the name from the label, if the host end has one
    pub(super) async fn read_label(&mut self, links: &Links) {
        let alias = links.alias(&self.host_if).await.ok().flatten();
        let label = alias.and_then(|alias| serde_json::from_str::<Label>(&alias).ok());
        let is_ours = |label: &Label| label.id.host_end() == self.host_if;
        if let Some(Label { id, name }) = label.filter(is_ours) {
            (self.id, self.name) = (id, name);
        }
    }
}
