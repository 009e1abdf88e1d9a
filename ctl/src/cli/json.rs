//! The flag `--json` of every command that has `--format`.

use clap::{Arg, ArgAction, Command};

/// Adds the flag to a command and to its subcommands
pub(super) fn with_json_flag(command: Command) -> Command {
    let has = |id: &str| command.get_arguments().any(|arg| arg.get_id() == id);
    if !has("format") || has("json") {
        return command.mut_subcommands(with_json_flag);
    }
    // Either of two options may declare their conflict.
    let is_format = |arg: &&Arg| arg.get_id() == "format";
    let conflicts = command.get_arguments().flat_map(|arg| {
        let others = command.get_arg_conflicts_with(arg);
        match is_format(&arg) {
            true => others,
            false => others.iter().any(is_format).then_some(arg).into_iter().collect(),
        }
    });
    let json = Arg::new("json")
        .long("json")
        .action(ArgAction::SetTrue)
        .help("Short for `--format json`")
        .conflicts_with("format")
        .conflicts_with_all(conflicts.map(|arg| arg.get_id().clone()));
    let command = command.mut_args(|arg| match is_format(&&arg) {
        true => arg.default_value_if("json", "true", "json"),
        false => arg,
    });
    command.arg(json)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use crate::cli::Cli;

    fn parsed(line: &str) -> Option<String> {
        let cli = Cli::try_parse_from(["weavectl"].into_iter().chain(line.split(' ')));
        Some(format!("{:?}", cli.ok()?))
    }

    #[test]
    fn json_is_short_for_the_format() {
        for line in [
            "status",
            "status peers",
            "ps",
            "top",
            "events",
            "why a b",
            "flows dump",
            "report",
            "import",
        ] {
            let long = parsed(&format!("{line} --format json"));
            assert!(long.is_some(), "{line}");
            assert_eq!(parsed(&format!("{line} --json")), long);
        }
        assert!(parsed("status").unwrap().contains("format: Text"));
    }

    #[test]
    fn json_has_the_conflicts_of_the_format() {
        for line in [
            "status --json -o yaml",
            "status --json --watch",
            "import --attach --json",
            "stop --json",
        ] {
            assert_eq!(parsed(line), None, "{line}");
        }
    }

    #[test]
    fn every_command_with_formats_has_it() {
        for command in Cli::command().get_subcommands() {
            let has = |long| command.get_arguments().any(|arg| arg.get_long() == Some(long));
            assert_eq!(has("format"), has("json"), "{}", command.get_name());
        }
    }
}
