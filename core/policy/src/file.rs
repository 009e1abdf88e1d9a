//! Files with policies, as `kubectl` reads and prints them.

use std::collections::BTreeSet;

use api::PolicyName;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::spec::{Spec, check_name, checked};

/// Maximum length of a file in bytes
pub const LIMIT: usize = 1 << 20;

/// Maximum number of open brackets: the time of the YAML parser grows with their square
const DEPTH_LIMIT: usize = 256;

#[derive(Debug, Serialize, Deserialize)]
#[serde(remote = "Self", rename_all = "camelCase", deny_unknown_fields)]
struct Document {
    api_version: String,
    kind: Kind,
    #[serde(default, skip_serializing)]
    metadata: Metadata,
    spec: Option<Spec>,
    #[serde(default)]
    items: Vec<Self>,
    #[serde(default, rename = "status", skip_serializing)]
    _status: IgnoredAny,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    NetworkPolicy,
    NetworkPolicyList,
    List,
}

/// Only known fields are ignored: a misspelled `namespace` would select other containers
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Metadata {
    name: String,
    namespace: Option<String>,
    _annotations: IgnoredAny,
    _labels: IgnoredAny,
    _uid: IgnoredAny,
    _generation: IgnoredAny,
    _finalizers: IgnoredAny,
    _resource_version: IgnoredAny,
    _creation_timestamp: IgnoredAny,
    _managed_fields: IgnoredAny,
    _owner_references: IgnoredAny,
}

checked!(Document, "a NetworkPolicy");

impl Document {
    fn name(&self) -> PolicyName {
        let namespace = self.metadata.namespace.as_deref().filter(|it| !it.is_empty());
        PolicyName {
            namespace: namespace.unwrap_or("default").to_owned(),
            name: self.metadata.name.clone(),
        }
    }

    fn check(&self) -> Result<(), String> {
        match self.kind {
            Kind::List | Kind::NetworkPolicyList if self.spec.is_some() => {
                Err("a list has no spec".to_owned())
            }
            Kind::List | Kind::NetworkPolicyList => Ok(()),
            Kind::NetworkPolicy if self.api_version != "networking.k8s.io/v1" => {
                Err("the apiVersion of a NetworkPolicy is networking.k8s.io/v1".to_owned())
            }
            Kind::NetworkPolicy if self.spec.is_none() || !self.items.is_empty() => {
                Err("a NetworkPolicy has a spec, and no items".to_owned())
            }
            Kind::NetworkPolicy => check_name(&self.name()),
        }
    }

    fn collect(mut self, policies: &mut Vec<(PolicyName, Spec)>) {
        policies.extend(self.spec.take().map(|spec| (self.name(), spec)));
        self.items.into_iter().for_each(|item| item.collect(policies));
    }
}

/// Returns the policies of a text in YAML or JSON; an error has the line of the fault
pub fn parse(text: &str) -> Result<Vec<(PolicyName, Spec)>, String> {
    check_size(text)?;
    let mut policies = Vec::new();
    for document in yaml_serde::Deserializer::from_str(text) {
        let document = Option::<Document>::deserialize(document).map_err(|error| {
            // The parser leaves out the very first position.
            match error
                .location()
                .is_none_or(|at| (at.line(), at.column()) == (1, 1))
            {
                true => format!("{error} at line 1"),
                false => error.to_string(),
            }
        })?;
        document.into_iter().for_each(|it| it.collect(&mut policies));
    }
    let mut names = BTreeSet::new();
    if let Some((twice, _spec)) = policies.iter().find(|(name, _spec)| !names.insert(name)) {
        let lines = text.lines().zip(1..).filter(|(line, _)| line.contains("name"));
        let mut named =
            lines.filter(|(line, _)| line.split([' ', '"', '\'', ',', '}']).any(|it| it == twice.name));
        let last = named.by_ref().last().map_or(1, |(_line, number)| number);
        return Err(format!(
            "the policy {twice} occurs twice; rename the one at line {last}"
        ));
    }
    match policies.is_empty() {
        true => Err("there is no NetworkPolicy in it".to_owned()),
        false => Ok(policies),
    }
}

fn check_size(text: &str) -> Result<(), String> {
    let (mut line, mut depth) = (1, 0_usize);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'\n' => line += 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _other => {}
        }
        if at >= LIMIT {
            return Err(format!(
                "it passes the limit of {} MiB at line {line}; split it",
                LIMIT >> 20
            ));
        }
        if depth > DEPTH_LIMIT {
            return Err(format!(
                "more than {DEPTH_LIMIT} brackets are open at line {line}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const HEAD: &str = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: db}\nspec:\n";

    #[test]
    fn reads_documents_and_lists_of_kubectl() {
        let text = format!(
            "# comment\n---\n{HEAD}  podSelector:\n    matchLabels: {{version: 1}}\n  ingress:\n---\n\n---\n\
             apiVersion: v1\nkind: List\nmetadata: {{resourceVersion: ''}}\nitems:\n\
             - {{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {{}}, status: {{}},\n   \
                metadata: {{name: db, namespace: shop, uid: x, creationTimestamp: null, annotations: {{a: b}}}}}}\n"
        );
        let read = parse(&text).unwrap();
        let names: Vec<String> = read.iter().map(|(name, _spec)| name.to_string()).collect();
        assert_eq!(names, ["default/db", "shop/db"]);
        assert_eq!(
            read[0].1.to_json(),
            json!({"podSelector": {"matchLabels": {"version": "1"}}})
        );
    }

    #[test]
    fn names_the_fault_and_its_line() {
        let rule = |text: &str| format!("{HEAD}  ingress:\n  - {{}}\n  - {text}\n");
        let many: String = (0..20_000).map(|n| format!("    - port: {}\n", n + 1)).collect();
        for (text, fault, line) in [
            (rule("form: []"), "unknown field `form`", 7),
            (rule("to: []"), "unknown field `to`", 7),
            (
                rule("ports:\n    - port: 1\n    - {port: 90, endPort: 80}"),
                "endPort 80 is below port 90",
                9,
            ),
            (
                rule("ports: [{port: http, endPort: 80}]"),
                "endPort needs a number",
                7,
            ),
            (rule("ports: [{port: '80'}]"), "without quotes", 7),
            (rule("ports: [{port: 65536}]"), "from 1 to 65535", 7),
            (rule("ports: [{protocol: tcp}]"), "`TCP`", 7),
            (
                rule("from:\n    - podSelector: {}\n    - podSelector:"),
                "a peer needs",
                9,
            ),
            (rule("from: [{ipBlock: {cidr: 10.0.0.1}}]"), "not a network", 7),
            (
                rule("from: [{ipBlock: {cidr: 10.0.0.0/8, except: [11.0.0.0/9]}}]"),
                "not a part",
                7,
            ),
            (
                rule("from: [{podSelector: {matchExpressions: [{key: a, operator: In}]}}]"),
                "needs values",
                7,
            ),
            (rule(&format!("ports:\n{many}")), "more than 256 KiB", 5),
            (HEAD.replace("NetworkPolicy", "Pod"), "unknown variant `Pod`", 2),
            (
                HEAD.replace("name:", "name_space:"),
                "unknown field `name_space`",
                3,
            ),
            (HEAD.replace("db", "DB") + "  {}", "lowercase letters", 1),
            (format!("{HEAD}  {{}}\n---\n{HEAD}  {{}}"), "occurs twice", 9),
            (format!("{HEAD}\tingress: []"), "cannot start any token", 5),
            ("#\n".repeat(LIMIT / 2) + "#", "limit of 1 MiB", LIMIT / 2 + 1),
            ("\n".to_owned() + &"[".repeat(100_000), "brackets", 2),
        ] {
            let error = parse(&text).unwrap_err() + " ";
            let has_line = [' ', ';', ',']
                .iter()
                .any(|end| error.contains(&format!("line {line}{end}")));
            assert!(error.contains(fault) && has_line, "{fault} at {line}: {error}");
        }
        assert!(parse("# nothing\n").is_err());
    }
}
