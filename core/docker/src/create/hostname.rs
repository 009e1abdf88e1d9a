//! Derivation of a container's hostname from its name and labels.

use regex_lite::Regex;

use crate::names::{ContainerNames, in_domain};

/// Maximum length of a hostname with its domain, in bytes; a limit of the kernel
pub(super) const MAX_BYTES: usize = 64;

/// Derivation of hostnames
#[derive(Debug, Clone, Default)]
pub struct HostnamePolicy {
    /// Label whose value replaces the container's name, if the container has the label
    label: Option<String>,
    /// Pattern and its replacement
    replacing: Option<(Regex, String)>,
}

impl HostnamePolicy {
    /// Returns a policy: the value of `label` replaces the container's name; then `replacement` replaces all matches of
    /// `matching`
    ///
    /// # Errors
    ///
    /// If `matching` is not a regular expression.
    pub fn new(label: Option<String>, matching: &str, replacement: &str) -> Result<Self, PatternError> {
        let pattern = Regex::new(matching).map_err(|source| PatternError {
            pattern: matching.to_owned(),
            source,
        })?;
        Ok(Self {
            label: label.filter(|label| !label.is_empty()),
            replacing: Some((pattern, replacement.to_owned())),
        })
    }

    /// Returns the full DNS name in a domain of a container with this Docker name; nothing if it is not a valid name
    pub fn name_in(&self, container: &str, domain: &str) -> Option<String> {
        let name = self.replaced(container.trim_start_matches('/'));
        let names = ContainerNames {
            name: &name,
            ..ContainerNames::default()
        };
        in_domain(names, domain)
    }

    /// Returns the label whose value replaces the container's name
    pub(super) fn label(&self) -> Option<&str> {
        self.label.as_deref()
    }

    /// Applies the replacement to a name or a label's value
    pub(super) fn replaced(&self, text: &str) -> String {
        match &self.replacing {
            Some((pattern, replacement)) => pattern.replace_all(text, replacement.as_str()).into_owned(),
            None => text.to_owned(),
        }
    }
}

/// Invalid regular expression
#[derive(Debug, thiserror::Error)]
#[error(
    "invalid regular expression {pattern:?} for --hostname-match: expected a pattern such as '^(.*)-[0-9]+$'"
)]
pub struct PatternError {
    /// The pattern
    pub pattern: String,
    /// Cause
    source: regex_lite::Error,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_all_matches() {
        struct Case {
            matching: &'static str,
            replacement: &'static str,
            expected: &'static str,
        }
        for Case {
            matching,
            replacement,
            expected,
        } in [
            Case {
                matching: "(.*)",
                replacement: "$1",
                expected: "aws-12798186823",
            },
            Case {
                matching: "^aws-[0-9]+(.*)$",
                replacement: "my-app$1",
                expected: "my-app",
            },
            Case {
                matching: "^(aws)-.*$",
                replacement: "${1}x",
                expected: "awsx",
            },
            Case {
                matching: "[0-9]",
                replacement: "",
                expected: "aws-",
            },
            Case {
                matching: "nothing",
                replacement: "x",
                expected: "aws-12798186823",
            },
            Case {
                matching: "^.*$",
                replacement: "$2",
                expected: "",
            },
            Case {
                matching: "(?i)AWS",
                replacement: "a",
                expected: "a-12798186823",
            },
        ] {
            let policy = HostnamePolicy::new(None, matching, replacement).unwrap();
            assert_eq!(policy.replaced("aws-12798186823"), expected, "{matching}");
        }
        assert_eq!(HostnamePolicy::default().replaced("c1"), "c1");
    }

    #[test]
    fn refuses_invalid_pattern() {
        let error = HostnamePolicy::new(None, "(", "").unwrap_err();
        assert_eq!(
            error.to_string(),
            "invalid regular expression \"(\" for --hostname-match: expected a pattern such as '^(.*)-[0-9]+$'"
        );
    }

    #[test]
    fn ignores_empty_label() {
        let label = |label: &str| HostnamePolicy::new(Some(label.to_owned()), "", "").unwrap();
        assert_eq!(label("").label(), None);
        assert_eq!(label("hostname").label(), Some("hostname"));
    }
}
