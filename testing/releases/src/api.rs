//! Facts about the control API, from an OpenAPI document or from requests to a release that has none.
//!
//! ```text
//! GET /v1/peers                                        the route exists
//! GET /v1/peers 200 [].nickname string                 a field of the response, with its type
//! GET /v1/peers 200 [].nickname always                 it is never absent
//! GET /v1/ipam 200 .state = "ready"                    a value of an enumeration
//! POST /v1/connect request  requires ["peers"]         these fields are sufficient
//! ```

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{Facts, is_word};

/// Number of levels of a recursive type that have facts
const RECURSION: usize = 3;

/// Returns the facts of an OpenAPI document
pub fn described(document: &Value) -> Facts {
    let mut walk = Walk {
        document,
        is_request: false,
        references: Vec::new(),
        facts: Facts::new(),
    };
    let schemas = entries(&document["components"]["schemas"]);
    walk.facts
        .extend(schemas.map(|(name, _schema)| format!("schema {name}")));
    for (path, operations) in entries(&document["paths"]) {
        for (method, operation) in entries(operations) {
            walk.operation(&format!("{} {path}", method.to_uppercase()), operation);
        }
    }
    walk.facts
}

/// Returns the facts of a successful request; `route` has the method and the path
pub fn observed(route: &str, request: Option<&Value>, response: &Value) -> Facts {
    let mut facts = Facts::from([route.to_owned()]);
    if let Some(request) = request {
        fields(&format!("{route} request "), request, &mut facts);
    }
    fields(&format!("{route} 200 "), response, &mut facts);
    facts
}

/// Returns the name of a value's type in a schema
pub(crate) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn fields(place: &str, value: &Value, facts: &mut Facts) {
    facts.insert(format!("{place} {}", kind(value)));
    for item in items(value) {
        fields(&format!("{place}[]"), item, facts);
    }
    // The keys of this object are data.
    if !place.ends_with(".drops") {
        for (name, field) in entries(value) {
            fields(&format!("{place}.{name}"), field, facts);
        }
    }
}

#[derive(Debug)]
struct Walk<'a> {
    document: &'a Value,
    is_request: bool,
    /// References that led to the current schema
    references: Vec<&'a str>,
    facts: Facts,
}

impl<'a> Walk<'a> {
    fn operation(&mut self, route: &str, operation: &'a Value) {
        let body = |body: &'a Value| &body["content"]["application/json"]["schema"];
        let id = &operation["operationId"];
        self.facts.extend([route.to_owned(), format!("{route} is {id}")]);
        self.is_request = true;
        self.schema(&format!("{route} request "), body(&operation["requestBody"]));
        for parameter in items(&operation["parameters"]) {
            self.schema(
                &format!("{route} query {}", parameter["name"]),
                &parameter["schema"],
            );
        }
        self.is_request = false;
        for (status, response) in entries(&operation["responses"]) {
            self.schema(&format!("{route} {status} "), body(response));
        }
    }

    fn schema(&mut self, place: &str, schema: &'a Value) {
        if schema.is_null() {
            return;
        }
        if let Some(reference) = schema["$ref"].as_str()
            && self.references.iter().filter(|open| **open == reference).count() < RECURSION
            && let Some(target) = self.document.pointer(reference.trim_start_matches('#'))
        {
            self.references.push(reference);
            self.schema(place, target);
            self.references.pop();
        }
        for variant in ["oneOf", "anyOf", "allOf"]
            .iter()
            .flat_map(|key| items(&schema[key]))
        {
            self.schema(place, variant);
        }
        let kinds = items(&schema["type"])
            .chain([&schema["type"]])
            .filter_map(Value::as_str);
        self.facts.extend(kinds.map(|kind| format!("{place} {kind}")));
        let values = items(&schema["enum"]).chain(schema.get("const"));
        self.facts
            .extend(values.map(|value| format!("{place} = {value}")));
        self.facts
            .extend(keywords(schema).map(|word| format!("{place} = {word:?}")));
        let required = items(&schema["required"]).filter_map(Value::as_str);
        if !self.is_request {
            self.facts
                .extend(required.map(|name| format!("{place}.{name} always")));
        } else if schema.get("properties").is_some() {
            let required: BTreeSet<_> = required.collect();
            self.facts
                .insert(format!("{place} requires {:?}", Vec::from_iter(required)));
        }
        for (name, field) in entries(&schema["properties"]) {
            self.schema(&format!("{place}.{name}"), field);
        }
        self.schema(&format!("{place}.*"), &schema["additionalProperties"]);
        self.schema(&format!("{place}[]"), &schema["items"]);
    }
}

/// Returns the words that a type of text has beside other forms, such as the scopes of `expose` beside networks
///
/// The type has examples instead of a list of values, and its description has the words in backticks.
fn keywords(schema: &Value) -> impl Iterator<Item = &str> {
    let has_examples = schema.get("examples").is_some();
    let description = schema["description"].as_str().filter(|_text| has_examples);
    let quoted = description.unwrap_or_default().split('`').skip(1).step_by(2);
    quoted.filter(|word| is_word(word))
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn document() -> Value {
        let body = |name: &str| {
            let schema = json!({ "$ref": format!("#/components/schemas/{name}") });
            json!({ "content": { "application/json": { "schema": schema } } })
        };
        json!({
            "paths": { "/v1/x": { "post": { "requestBody": body("In"), "responses": { "200": body("Out") } } } },
            "components": { "schemas": {
                "In": { "type": "object", "properties": { "a": { "type": "string" }, "b": {} }, "required": ["a"] },
                "Out": {
                    "type": "object",
                    "properties": {
                        "id": { "type": ["integer", "null"] },
                        "state": { "oneOf": [{ "const": "up" }, { "enum": ["down"] }] },
                        "inner": { "type": "array", "items": { "$ref": "#/components/schemas/Out" } },
                    },
                    "required": ["id"],
                },
            } },
        })
    }

    #[test]
    fn each_break_loses_a_fact() {
        for (pointer, value) in [
            ("/paths", json!({})),
            ("/components/schemas/In/properties/a", json!(null)),
            ("/components/schemas/In/required", json!(["a", "b"])),
            ("/components/schemas/Out/required", json!([])),
            ("/components/schemas/Out/properties/id/type", json!("string")),
            (
                "/components/schemas/Out/properties/state/oneOf/0/const",
                json!("on"),
            ),
            ("/components/schemas/Out/properties/state/oneOf/1/enum", json!([])),
            ("/components/schemas/Out/properties/inner/items", json!({})),
        ] {
            let mut broken = document();
            *broken.pointer_mut(pointer).unwrap() = value;
            assert!(
                !described(&document()).is_subset(&described(&broken)),
                "{pointer}"
            );
        }
    }

    #[test]
    fn optional_fields_lose_no_fact() {
        let mut later = document();
        for name in ["In", "Out"] {
            later["components"]["schemas"][name]["properties"]["new"] = json!({ "type": "string" });
        }
        assert!(described(&document()).is_subset(&described(&later)));
    }

    #[test]
    fn observed_facts_are_described_ones() {
        let seen = |response| observed("POST /v1/x", Some(&json!({ "a": "text" })), &response);
        let facts = described(&document());
        assert!(seen(json!({ "id": 1, "inner": [{ "id": null }] })).is_subset(&facts));
        assert!(!seen(json!({ "id": "1" })).is_subset(&facts));
        assert!(!seen(json!({ "held": 0 })).is_subset(&facts));
    }
}
