//! Enumerations in responses, which must not grow: a released client may be unable to decode a further value.
//!
//! The file `later-values.txt` of a release lists the values that the next one added nevertheless.

use anyhow::{Result, ensure};

use crate::{Facts, LATEST, Part, ROLLING};

/// File with the ends of the facts that are exceptions
const EXCEPTIONS: &str = "later-values.txt";

/// Fails with the values among these facts of the API that the client of a release does not know
pub fn check(present: &Facts) -> Result<()> {
    ensure!(
        LATEST.list(EXCEPTIONS)?.is_empty(),
        "{EXCEPTIONS} cannot excuse a value that no release has"
    );
    let mut faults = Vec::new();
    for release in ROLLING {
        let found = compare(&release.facts(Part::Api)?, &release.list(EXCEPTIONS)?, present);
        faults.extend(found.iter().map(|fault| format!("{}: {fault}", release.version)));
    }
    ensure!(
        faults.is_empty(),
        "an enumeration in a response has grown; send the new value in a new field:\n{}",
        faults.join("\n")
    );
    Ok(())
}

/// Returns the new values of released enumerations, and the exceptions that match none
fn compare(released: &Facts, exceptions: &Facts, present: &Facts) -> Vec<String> {
    let enumerations: Vec<&str> = released.iter().filter_map(|fact| place_of_value(fact)).collect();
    let added: Vec<&String> = present
        .difference(released)
        .filter(|fact| place_of_value(fact).is_some_and(|place| enumerations.contains(&place)))
        .collect();
    let unexcused = added
        .iter()
        .filter(|fact| !exceptions.iter().any(|exception| fact.ends_with(exception)))
        .map(ToString::to_string);
    let unused = exceptions
        .iter()
        .filter(|exception| !added.iter().any(|fact| fact.ends_with(*exception)))
        .map(|exception| format!("{exception} is no exception; remove it from {EXCEPTIONS}"));
    unexcused.chain(unused).collect()
}

/// Returns the route and the field of a fact about a value in a response
fn place_of_value(fact: &str) -> Option<&str> {
    let (place, _value) = fact.split_once(" = ")?;
    let is_request = matches!(place.split(' ').nth(2), Some("request" | "query"));
    (!is_request).then_some(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UP: &str = r#"GET /v1/x 200 .state = "up""#;
    const DOWN: &str = r#"GET /v1/x 200 .state = "down""#;
    const ADD: &str = r#"POST /v1/x request .action = "add""#;

    fn faults(exceptions: &[&str], added: &[&str]) -> Vec<String> {
        let facts = |lines: &[&str]| lines.iter().map(ToString::to_string).collect::<Facts>();
        let released = facts(&[UP, ADD]);
        compare(&released, &facts(exceptions), &(&released | &facts(added)))
    }

    #[test]
    fn only_requests_and_new_fields_may_have_new_values() {
        let allowed = [
            r#"GET /v1/x 200 .detail = "down""#,
            r#"POST /v1/x request .action = "remove""#,
        ];
        assert!(faults(&[], &allowed).is_empty());
        assert_eq!(faults(&[], &[DOWN]), [DOWN]);
    }

    #[test]
    fn an_exception_has_to_be_used() {
        let exceptions = [r#".state = "down""#];
        assert!(faults(&exceptions, &[DOWN]).is_empty());
        assert_eq!(faults(&exceptions, &[]).len(), 1);
    }
}
