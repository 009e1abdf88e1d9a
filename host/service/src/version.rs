//! The output of `--version`.

use std::io::Write as _;

/// Prints this line and ends the process if the command line is `--version`
///
/// The parser of the options knows only the number: its library is not rebuilt with each commit.
pub fn answer_version(line: &str) {
    if std::env::args_os().skip(1).eq(["--version"]) {
        let written = writeln!(std::io::stdout(), "{line}");
        std::process::exit(written.is_err().into());
    }
}
