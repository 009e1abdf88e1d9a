//! Exit status and error message of a failure.

use std::io::Write as _;
use std::process::ExitCode;

use api::ErrorKind;
use api_client::ClientError;
use clap::error::{ContextKind, ContextValue};

/// Makes a panic end the program with status 101; released programs do not unwind, and would end by a signal
pub(crate) fn on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::exit(101);
    }));
}

/// Returns 2 for invalid usage or a probe that was not sent, 3 for a degraded host, 4 if an object in the command does
/// not exist, else 1; `weave` has only 1 for its failures
pub(crate) fn code(error: &anyhow::Error) -> ExitCode {
    if crate::weave::is_called() && (is_wrong_usage(error) || is_not_found(error)) {
        ExitCode::FAILURE
    } else if is_wrong_usage(error) || error.is::<CannotTell>() {
        ExitCode::from(2)
    } else if error.is::<Degraded>() {
        ExitCode::from(3)
    } else if is_not_found(error) {
        ExitCode::from(4)
    } else {
        ExitCode::FAILURE
    }
}

/// Returns true if weavectl or weaved refuses an argument
fn is_wrong_usage(error: &anyhow::Error) -> bool {
    let refused = match error.downcast_ref::<ClientError>() {
        Some(ClientError::Refused(refusal)) => Some(refusal.kind),
        Some(_) | None => None,
    };
    error.is::<WrongUsage>() || refused == Some(ErrorKind::BadInput)
}

/// Returns true if an object in the command does not exist
pub(crate) fn is_not_found(error: &anyhow::Error) -> bool {
    error.is::<NotFound>() || error.downcast_ref().is_some_and(ClientError::is_not_found)
}

/// Prints an error of the command line in one line, or the requested help; returns the exit status
pub(crate) fn usage(error: &clap::Error) -> ExitCode {
    use clap::error::ErrorKind as Kind;

    let is_help = matches!(error.kind(), Kind::DisplayHelp | Kind::DisplayVersion);
    if is_help || error.kind() == Kind::DisplayHelpOnMissingArgumentOrSubcommand {
        let _closed = error.print();
    } else {
        let line = usage_line(error);
        let _closed = writeln!(std::io::stderr(), "weavectl: {line}");
    }
    match (is_help, crate::weave::is_called()) {
        (true, _) => ExitCode::SUCCESS,
        (false, true) => ExitCode::FAILURE,
        (false, false) => ExitCode::from(2),
    }
}

/// Returns clap's error message and its suggestion, in one line
pub(crate) fn usage_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let about: Vec<&str> = text
        .lines()
        .map(str::trim)
        .take_while(|line| !line.is_empty())
        .collect();
    let about = about.join(" ");
    let about = clean(about.trim_start_matches("error: "));
    match suggestion(error) {
        Some(similar) => format!("{about}; did you mean {}? (see --help)", clean(similar)),
        None => format!("{about} (see --help)"),
    }
}

/// Returns the most similar command, option or value
fn suggestion(error: &clap::Error) -> Option<&str> {
    let kinds = [
        ContextKind::SuggestedSubcommand,
        ContextKind::SuggestedArg,
        ContextKind::SuggestedValue,
    ];
    let similar = kinds.into_iter().find_map(|kind| error.get(kind))?;
    if let ContextValue::Strings(similar) = similar {
        // The last one is the most similar.
        similar.last().map(String::as_str)
    } else if let ContextValue::String(similar) = similar {
        Some(similar)
    } else {
        None
    }
}

/// Returns an error with its causes in one line, without control characters
///
/// Omits causes that the text already contains.
pub(crate) fn one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain().map(|cause| clean(&cause.to_string())) {
        if line.is_empty() {
            line = cause;
        } else if !line.contains(&cause) {
            line.push_str(": ");
            line.push_str(&cause);
        }
    }
    line
}

/// Replaces invisible characters by spaces, so that text from other hosts cannot control this terminal
pub(crate) fn clean(text: &str) -> String {
    text.trim().replace(model::is_invisible, " ")
}

/// Invalid usage that clap does not detect
#[derive(Debug)]
pub(crate) struct WrongUsage(String);

impl std::fmt::Display for WrongUsage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for WrongUsage {}

/// Marks an error as invalid usage
pub(crate) fn wrong_usage(error: impl Into<anyhow::Error>) -> anyhow::Error {
    WrongUsage(one_line(&error.into())).into()
}

/// An object in the command does not exist
#[derive(Debug)]
pub(crate) struct NotFound(pub(crate) String);

impl std::fmt::Display for NotFound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotFound {}

/// `status --check` or `check` found a problem, which is already printed
#[derive(Debug)]
pub(crate) struct Degraded(pub(crate) &'static str);

impl std::fmt::Display for Degraded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for Degraded {}

/// `why` found that a probe was lost, with the causes already printed
#[derive(Debug)]
pub(crate) struct Undelivered;

impl std::fmt::Display for Undelivered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("packets do not arrive")
    }
}

impl std::error::Error for Undelivered {}

/// `why` could not send its probe, with the causes already printed
#[derive(Debug)]
pub(crate) struct CannotTell;

impl std::fmt::Display for CannotTell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the probe was not sent")
    }
}

impl std::error::Error for CannotTell {}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;
    use api::ApiError;
    use clap::Parser as _;

    use super::*;

    #[test]
    fn usage_error_is_one_line() {
        for (words, expected) in [
            (
                &["connect"][..],
                "the following required arguments were not provided: <PEER>... (see --help)",
            ),
            (
                &["lanch"],
                "unrecognized subcommand 'lanch'; did you mean launch? (see --help)",
            ),
            (
                &["launch", "--prt=1"],
                "unexpected argument '--prt' found; did you mean --port? (see --help)",
            ),
        ] {
            let line = std::iter::once(&"weavectl").chain(words);
            let error = crate::cli::Cli::try_parse_from(line).unwrap_err();
            assert_eq!(usage_line(&error), expected);
        }
    }

    fn refusal(kind: ErrorKind) -> anyhow::Error {
        ClientError::Refused(ApiError::new(kind, "no")).into()
    }

    #[test]
    fn only_missing_objects_have_status_4() {
        assert!(is_not_found(&refusal(ErrorKind::NotFound)));
        assert!(is_not_found(&NotFound("no such container".to_owned()).into()));
        for kind in [
            ErrorKind::BadInput,
            ErrorKind::Conflict,
            ErrorKind::NotReady,
            ErrorKind::Internal,
        ] {
            assert!(!is_not_found(&refusal(kind)));
        }
        assert!(!is_not_found(&anyhow::anyhow!("other")));
    }

    #[test]
    fn error_with_causes_is_one_line() {
        let error = std::io::Error::other("deep\n\x1b[31mred");
        let error = Err::<(), _>(error).context("shallow").unwrap_err();
        assert_eq!(one_line(&error), "shallow: deep  [31mred");
        let repeated = Err::<(), _>(std::io::Error::other("deep"))
            .context("it is deep")
            .unwrap_err();
        assert_eq!(one_line(&repeated), "it is deep");
    }
}
