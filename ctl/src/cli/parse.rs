//! Parsing of the command line, with corrections for common mistakes.

use std::ffi::OsString;

use clap::CommandFactory as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::Cli;
use crate::{conf, weave};

/// Parses the command line
///
/// For some commands, `-h` is the short form of --hostname. Without a value it prints the help, as elsewhere.
pub(crate) fn parse(mut words: Vec<OsString>) -> Result<Cli, clap::Error> {
    let error = match try_parse(&words) {
        Ok(cli) => return Ok(cli),
        Err(error) => error,
    };
    match (error.kind(), words.last_mut()) {
        (ErrorKind::InvalidValue, Some(last)) if last == "-h" => {
            *last = "--help".into();
            try_parse(&words)
        }
        (ErrorKind::UnknownArgument, _) => Err(match one_dash(&words) {
            Some(word) => Cli::command().error(
                error.kind(),
                format!("unexpected argument '{word}'; did you mean -{word}?"),
            ),
            None => error,
        }),
        (ErrorKind::InvalidSubcommand, _) => Err(match former(&error) {
            Some(text) => Cli::command().error(error.kind(), text),
            None => error,
        }),
        _other => Err(error),
    }
}

/// Parses the command line, with the socket of the configuration file as the default
fn try_parse(words: &[OsString]) -> Result<Cli, clap::Error> {
    let socket = |arg: clap::Arg| match arg.get_id().as_str() {
        "socket" => arg.default_value(conf::socket().as_os_str()),
        _other => arg,
    };
    options::parse_command(Cli::command().mut_args(socket), words)
}

/// Returns a message about a command of Weave Net that has another name here
fn former(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(command)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let successor = weave::successor(command)?;
    Some(format!("there is no command '{command}': {successor}"))
}

/// Returns the first word that is a long flag of its command with a single dash, without its value
fn one_dash(words: &[OsString]) -> Option<&str> {
    let command = Cli::command();
    let words = || words.iter().skip(1).filter_map(|word| word.to_str());
    let command = words().find_map(|word| command.find_subcommand(word))?;
    words().filter_map(|word| word.split('=').next()).find(|word| {
        let name = word.strip_prefix('-').unwrap_or_default();
        command.get_arguments().any(|flag| flag.get_long() == Some(name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(line: &str) -> clap::Error {
        let words = line.split_whitespace().map(OsString::from).collect();
        parse(words).unwrap_err()
    }

    #[test]
    fn short_hostname_flag_without_value_prints_help() {
        for line in [
            "weavectl expose -h",
            "weavectl dns-add -h",
            "weavectl dns-remove c1 -h",
        ] {
            assert_eq!(error(line).kind(), ErrorKind::DisplayHelp, "{line}");
        }
        assert_eq!(
            error("weavectl attach --hostname").kind(),
            ErrorKind::InvalidValue
        );
    }

    #[test]
    fn names_successor_of_former_command() {
        let error = error("weavectl launch-router host1").to_string();
        assert!(error.contains("use weavectl launch --no-docker"), "{error}");
    }

    #[test]
    fn suggests_second_dash_for_long_flag() {
        for (line, expected) in [
            (
                "weavectl launch -password x",
                "'-password'; did you mean --password?",
            ),
            (
                "weavectl --socket /s launch -port=7000",
                "'-port'; did you mean --port?",
            ),
            ("weavectl launch -xyz", "'-x'"),
            ("weavectl launch --paint blue", "'--paint'"),
        ] {
            let error = error(line).to_string();
            assert!(
                error.contains(&format!("unexpected argument {expected}")),
                "{error}"
            );
        }
    }
}
