//! Reads a file with the parser of release 0.3.0, which overlooks some faults of YAML, as kubectl does.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::domains::DOMAINS_ANNOTATION;
use crate::spec::Spec;

/// Maximum length of a file in bytes, and number of open brackets, as in that release
const LIMIT: usize = 1 << 20;
const DEPTH_LIMIT: usize = 256;

/// Maximum number of aliases, which this parser expands without a limit on their size
const ALIAS_LIMIT: usize = 12;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Document {
    api_version: String,
    kind: String,
    #[serde(default)]
    metadata: Metadata,
    spec: Option<Spec>,
    #[serde(default)]
    items: Vec<Self>,
    #[serde(default, rename = "status")]
    _status: IgnoredAny,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    namespace: Option<String>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// Returns the objects of a text as one line of JSON, which still has to be checked; none if the parser refuses it
pub(super) fn to_json(text: &str) -> Option<String> {
    // This parser would drop the tag of `app: !db`, and so select other containers.
    // It would also drop annotations, of which that release knew none.
    if !is_within_limits(text) || may_have_tag(text) || text.contains(DOMAINS_ANNOTATION) {
        return None;
    }
    let mut objects = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text) {
        objects.extend(
            Option::<Document>::deserialize(document)
                .ok()?
                .map(Document::into_json),
        );
    }
    Some(Value::from(objects).to_string())
}

impl Document {
    fn into_json(self) -> Value {
        // The other keys stay, so that a misspelled one is refused.
        let mut metadata = Value::from_iter(self.metadata.others.into_keys().map(|key| (key, Value::Null)));
        metadata["name"] = self.metadata.name.into();
        metadata["namespace"] = self.metadata.namespace.into();
        let mut object = json!({"apiVersion": self.api_version, "kind": self.kind, "metadata": metadata});
        if let Some(spec) = self.spec {
            object["spec"] = spec.to_json();
        }
        if !self.items.is_empty() {
            object["items"] = self.items.into_iter().map(Self::into_json).collect();
        }
        object
    }
}

fn is_within_limits(text: &str) -> bool {
    let is_alias =
        |rest: &&str| rest.starts_with(|next: char| next.is_ascii_alphanumeric() || "-_".contains(next));
    let mut depth = 0_usize;
    let is_shallow = |byte| {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _other => {}
        }
        depth <= DEPTH_LIMIT
    };
    text.len() <= LIMIT
        && text.split('*').skip(1).filter(is_alias).count() <= ALIAS_LIMIT
        && text.bytes().all(is_shallow)
}

fn may_have_tag(text: &str) -> bool {
    text.lines().any(|line| {
        let words = line.split([' ', '\t', '[', '{', ',']);
        let mut before_comment = words.take_while(|word| !word.starts_with('#'));
        before_comment.any(|word| word.starts_with('!') && !word.starts_with("!!"))
    })
}
