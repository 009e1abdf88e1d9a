//! Templates of Go over a JSON document.

use anyhow::{Context as _, Result};
use gotmpl::{MissingKey, Template, TemplateError, Value};

/// Fills a template, which may use the function `json`
pub(super) fn fill(template: &str, document: &serde_json::Value) -> Result<String> {
    let json = |arguments: &[Value]| match arguments {
        [value] => Ok(Value::String(to_json(value).to_string().into())),
        _ => Err(TemplateError::Exec("json takes one argument".to_owned())),
    };
    let template = Template::new("report")
        .missing_key(MissingKey::Error)
        .func("json", json)
        .parse(template);
    let text = template
        .context("the template is invalid")?
        .execute_to_string(&from_json(document));
    text.context("the template does not fit the report")
}

fn from_json(value: &serde_json::Value) -> Value {
    use serde_json::Value as Json;

    match value {
        // Most are empty lists, which have a length in Go.
        Json::Null => Value::List([].into()),
        Json::Bool(is) => Value::Bool(*is),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(number), _) => Value::Int(number),
            (None, Some(number)) => Value::Uint(number),
            (None, None) => Value::Float(number.as_f64().unwrap_or_default()),
        },
        Json::String(text) => Value::String(text.as_str().into()),
        Json::Array(items) => Value::List(items.iter().map(from_json).collect()),
        Json::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| (name.as_str().into(), from_json(value)));
            Value::Map(std::sync::Arc::new(fields.collect()))
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "functions and HTML have no JSON")]
fn to_json(value: &Value) -> serde_json::Value {
    match value {
        Value::Bool(is) => (*is).into(),
        Value::Int(number) => (*number).into(),
        Value::Uint(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::String(text) => (**text).into(),
        Value::List(items) if !items.is_empty() => items.iter().map(to_json).collect(),
        Value::Map(fields) => fields
            .iter()
            .map(|(name, value)| (&**name, to_json(value)))
            .collect(),
        _other => serde_json::Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fills_templates_as_go_does() {
        let document = serde_json::json!({
            "Router": { "Name": "a", "UID": u64::MAX, "Targets": null, "Peers": [{ "Version": 0 }, { "Version": 7 }] },
        });
        for (template, expected) in [
            ("{{.Router.Name}} {{.Router.UID}}", Some("a 18446744073709551615")),
            ("{{len .Router.Peers}} {{len .Router.Targets}}", Some("2 0")),
            (
                "{{range .Router.Peers}}{{if ne .Version 0}}{{.Version}}{{end}}{{end}}",
                Some("7"),
            ),
            (
                "{{json .Router.Peers}} {{.Router.Targets | json}}",
                Some(r#"[{"Version":0},{"Version":7}] null"#),
            ),
            ("{{.Router.Missing}}", None),
            ("{{json}}", None),
            ("{{range", None),
        ] {
            assert_eq!(fill(template, &document).ok().as_deref(), expected, "{template}");
        }
    }
}
