//! Facts about metrics: `weave_ips gauge`, `weave_ips{state}`, `weave_ips{state="local-used"}`.

use crate::Facts;

/// Labels whose values describe a host, not the interface
const DATA: [&str; 5] = ["peer", "nickname", "version", "le", "call"];

/// Returns the facts of a scrape in Prometheus' text format; no value of a label may contain a quote
pub fn facts(text: &str) -> Facts {
    let mut facts = Facts::new();
    for line in text.lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            facts.insert(family.to_owned());
        } else if !line.starts_with('#')
            && let Some((name, labels)) = line.split_once('{')
        {
            let mut parts = labels.split('"');
            while let (Some(label), Some(value)) = (parts.next(), parts.next()) {
                let label = label.trim_matches([',', '=']);
                facts.insert(format!("{name}{{{label}}}"));
                // A route has a series only after its first request.
                if !DATA.contains(&label) && !value.starts_with('/') {
                    facts.insert(format!("{name}{{{label}=\"{value}\"}}"));
                }
            }
        }
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_types_labels_and_fixed_values() {
        let text =
            "# HELP a {help}\n# TYPE a gauge\na{peer=\"p\",state=\"up, or=not\"} 1\n# TYPE b counter\nb 2\n";
        let expected = [
            "a gauge",
            "a{peer}",
            "a{state}",
            "a{state=\"up, or=not\"}",
            "b counter",
        ];
        assert_eq!(facts(text), expected.map(str::to_owned).into());
    }
}
