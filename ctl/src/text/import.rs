//! `weavectl import`.

use std::fmt::{self, Display};
use std::path::Path;

use api::SHORT_ID;
use weave_net::State;

use super::short_id;
use crate::print::quoted;

/// Prints settings and addresses of Weave Net, and the commands that continue with them
pub(crate) struct Import<'a> {
    pub(crate) state: &'a State,
    pub(crate) file: &'a Path,
}

impl Display for Import<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state;
        row(f, "peer", state.peer.as_slice())?;
        row(f, "range", state.range.as_slice())?;
        row(f, "targets", &state.targets)?;
        row(f, "this host", &state.host)?;
        for (container, addresses) in &state.containers {
            row(f, short_id(container.as_str()), addresses)?;
        }
        row(f, "others", &state.others)?;
        writeln!(
            f,
            "\nTo continue with these settings, and with WEAVE_PASSWORD if the network had a password:"
        )?;
        self.commands()
            .iter()
            .try_for_each(|line| writeln!(f, "  {line}"))
    }
}

impl Import<'_> {
    fn commands(&self) -> Vec<String> {
        let state = self.state;
        let range = state.range.as_slice();
        let mut commands = vec![format!(
            "weavectl launch --ipalloc-range={}{}",
            words(range).trim_start(),
            words(&state.targets)
        )];
        if !state.host.is_empty() {
            commands.push(format!("weavectl expose{}", words(&state.host)));
        }
        if !state.containers.is_empty() {
            let file = quoted(&self.file.to_string_lossy());
            commands.push(format!("weavectl import --attach {file}"));
        }
        commands
    }
}

/// Prints a line with values; nothing without any
fn row(f: &mut fmt::Formatter<'_>, name: &str, values: &[impl Display]) -> fmt::Result {
    match values {
        [] => Ok(()),
        values => writeln!(f, "{name:<SHORT_ID$}{}", words(values)),
    }
}

/// Returns the values as words of a shell, with a space before each
fn words(values: &[impl Display]) -> String {
    values
        .iter()
        .map(|value| format!(" {}", quoted(&value.to_string())))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;
    use crate::cli;

    #[test]
    fn prints_valid_commands() {
        let all = State {
            range: Some("10.32.0.0/12".parse().unwrap()),
            targets: vec!["host2".parse().unwrap(), "[fd00::1]:7000".parse().unwrap()],
            host: vec!["10.32.0.1/12".parse().unwrap()],
            containers: [("c1".parse().unwrap(), vec!["10.32.0.2/12".parse().unwrap()])].into(),
            ..State::default()
        };
        for (state, expected) in [
            (
                &all,
                &[
                    "weavectl launch --ipalloc-range=10.32.0.0/12 host2 '[fd00::1]:7000'",
                    "weavectl expose 10.32.0.1/12",
                    "weavectl import --attach /tmp/weavedata.db",
                ][..],
            ),
            (&State::default(), &["weavectl launch --ipalloc-range="]),
        ] {
            let file = Path::new("/tmp/weavedata.db");
            let commands = Import { state, file }.commands();
            assert_eq!(commands, expected);
            for command in commands {
                let words = command
                    .split(' ')
                    .map(|word| OsString::from(word.trim_matches('\'')))
                    .collect();
                assert!(cli::parse(words).is_ok(), "{command}");
            }
        }
    }
}
