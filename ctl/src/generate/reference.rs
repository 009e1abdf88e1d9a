//! Parts of the documentation in Markdown: the help of every command, and a table of all options.

use std::fmt::Write as _;

use clap::{Command, CommandFactory as _};
use options::{DockerArgs, WeavedArgs};

use super::{default, settings};
use crate::cli::Cli;

/// Width of help texts in characters
const WIDTH: usize = 100;

/// Returns the help of each program and of its commands
pub(super) fn commands() -> String {
    let mut text = String::new();
    for mut command in [Cli::command(), WeavedArgs::command(), DockerArgs::command()] {
        // Sets the complete names of inner commands.
        command.build();
        help(&command, &mut text);
    }
    text
}

fn help(command: &Command, text: &mut String) {
    let name = command.get_bin_name().unwrap_or_else(|| command.get_name());
    // The values would be those of this process.
    let shown = command
        .clone()
        .term_width(WIDTH)
        .mut_args(|arg| arg.hide_env_values(true));
    let _infallible = writeln!(
        text,
        "## {name}\n\n```text\n{}\n```\n",
        shown.clone().render_long_help().to_string().trim_end()
    );
    let inner = command.get_subcommands();
    for inner in inner.filter(|inner| !inner.is_hide_set() && inner.get_name() != "help") {
        help(inner, text);
    }
}

/// Returns a table of options with their variables and defaults for each program
pub(super) fn options() -> String {
    let mut text = String::new();
    for (program, settings) in settings() {
        let _infallible = writeln!(
            text,
            "## Options of {program}\n\n| option and variable | default | description |\n|---|---|---|"
        );
        for (variable, arg) in settings {
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            let help = help.replace('\n', " ").replace('|', "\\|");
            // Some defaults depend on the host, and their description is a part of the help.
            let (help, default) = match help.split_once(" [default: ") {
                Some((help, rest)) => (help.to_owned(), rest.trim_end_matches(']').to_owned()),
                None => match default(&arg) {
                    value if value.is_empty() => (help, String::new()),
                    value => (help, format!("`{value}`")),
                },
            };
            let option = arg
                .get_long()
                .map_or_else(|| "PEER".to_owned(), |long| format!("--{long}"));
            let _infallible = writeln!(text, "| `{option}`<br>`{variable}` | {default} | {help} |");
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_has_a_section() {
        let text = commands();
        for name in [
            "weavectl",
            "weavectl launch",
            "weavectl flows dump",
            "weaved",
            "weave-docker",
        ] {
            let heading = format!("## {name}");
            assert_eq!(text.lines().filter(|line| *line == heading).count(), 1, "{name}");
        }
        assert!(!text.contains("## weavectl generate") && !text.contains("## weavectl help"));
        assert!(text.contains("Usage: weavectl flows dump"), "{text}");
    }

    #[test]
    fn table_has_defaults_of_every_kind() {
        let text = options();
        for start in [
            "| `--port`<br>`WEAVE_PORT` | `6783` | ",
            "| `--host`<br>`WEAVE_HOST` | any | ",
            "| `--no-dns`<br>`WEAVE_NO_DNS` | `false` | ",
        ] {
            assert!(
                text.lines().any(|line| line.starts_with(start)),
                "{start} in {text}"
            );
        }
    }
}
