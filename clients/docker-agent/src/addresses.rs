//! Parsing of a container's requested addresses.

use api::{AddressSpec, AddressSpecError, AddressSpecs};

/// Parses addresses separated by blanks; without any, requests one of the default subnet
pub(crate) fn specs(text: &str) -> Result<AddressSpecs, AddressSpecError> {
    let mut specs = text
        .split_whitespace()
        .map(str::parse)
        .collect::<Result<Vec<AddressSpec>, _>>()?;
    if specs.is_empty() {
        specs.push(AddressSpec::DefaultSubnet);
    }
    AddressSpecs::try_from(specs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_list_and_defaults_to_one_address() {
        for (text, count) in [
            ("", 1),
            ("  ", 1),
            ("10.2.1.2/24", 1),
            ("10.2.1.2/24  net:default", 2),
        ] {
            assert_eq!(specs(text).unwrap().len(), count, "{text:?}");
        }
        assert_eq!(specs("").unwrap().first(), Some(&AddressSpec::DefaultSubnet));
    }

    #[test]
    fn error_contains_invalid_address() {
        let error = specs("10.2.1.2/24 net:10.2.1.1/24").unwrap_err().to_string();
        assert!(error.contains("10.2.1.1/24"), "{error}");
    }
}
