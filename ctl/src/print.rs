//! Standard output, and notices and warnings on standard error.

mod color;
mod yaml;

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write};
use std::time::Duration;

use anstream::{AutoStream, ColorChoice};
use anyhow::{Context as _, Result};
use clap::ValueEnum;
pub(crate) use options::quoted;
use serde::Serialize;

pub(crate) use self::yaml::yaml;
use crate::exit::{clean, one_line};

/// Moves the cursor to the upper left corner of a terminal, and clears the screen
pub(crate) const CLEAR: &str = "\x1b[H\x1b[2J";

/// Interval of `--watch`
const WATCH: Duration = Duration::from_secs(2);

/// Format of the output
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Text for people
    Text,
    /// Text with more columns, such as unique names
    Wide,
    /// JSON for programs
    Json,
    /// YAML with the fields of JSON
    Yaml,
}

/// Prints a response as JSON, or as the text from `as_text`
pub(crate) fn answer<'a, Answer, Text>(
    answer: &'a Answer,
    format: Format,
    as_text: impl FnOnce(&'a Answer) -> Text,
) -> Result<()>
where
    Answer: Serialize,
    Text: Display,
{
    match format {
        Format::Text | Format::Wide => text(&colored(&as_text(answer).to_string())),
        Format::Yaml => text(&yaml(answer)?),
        Format::Json => {
            let json = serde_json::to_string_pretty(answer).context("cannot write JSON")?;
            text(&format_args!("{json}\n"))
        }
    }
}

/// Returns true if the default text goes to a terminal, where it may differ from the text that scripts parse
pub(crate) fn is_for_terminal(format: Format) -> bool {
    format == Format::Text && io::stdout().is_terminal()
}

/// Returns one item of endless output, without the last line break: a line of JSON, a document of YAML, or the text
pub(crate) fn item(
    item: &impl Serialize,
    format: Format,
    as_text: impl FnOnce() -> String,
) -> Result<String> {
    Ok(match format {
        Format::Text | Format::Wide => as_text(),
        Format::Json => serde_json::to_string(item).context("cannot write JSON")?,
        Format::Yaml => format!("---\n{}", yaml(item)?.trim_end()),
    })
}

/// Prints a page once or, with `--watch`, until the reader is gone
///
/// Errors do not end a watch: weaved may be restarting.
pub(crate) fn page(watch: bool, print: impl Fn() -> Result<()>) -> Result<()> {
    if !watch {
        return print();
    }
    while part(if io::stdout().is_terminal() { CLEAR } else { "\n" })? {
        if let Err(error) = print() {
            notice(&one_line(&error));
        }
        std::thread::sleep(WATCH);
    }
    Ok(())
}

/// Sets the choice of the user for all output
pub(crate) fn choose_colors(choice: clap::ColorChoice) {
    let choice = match choice {
        clap::ColorChoice::Auto => ColorChoice::Auto,
        clap::ColorChoice::Always => ColorChoice::Always,
        clap::ColorChoice::Never => ColorChoice::Never,
    };
    choice.write_global();
}

/// Colors text for people, unless standard output is no terminal or the user chose otherwise
pub(crate) fn colored(text: &str) -> Cow<'_, str> {
    match AutoStream::choice(&io::stdout()) {
        ColorChoice::Never => text.into(),
        ColorChoice::Auto | ColorChoice::AlwaysAnsi | ColorChoice::Always => color::paint(text).into(),
    }
}

/// Prints text
///
/// A closed pipe is no error: the reader of `weavectl report | head` needs no more output.
pub(crate) fn text(text: &(impl Display + ?Sized)) -> Result<()> {
    part(text).map(drop)
}

/// Prints a part of endless output; returns false if nobody reads it any more
pub(crate) fn part(text: &(impl Display + ?Sized)) -> Result<bool> {
    write(&text.to_string(), io::stdout().lock()).context("cannot write to standard output")
}

/// Prints a warning about a problem that does not fail the command
pub(crate) fn warning(text: &str) {
    // Without standard error, the message is lost.
    let _closed = writeln!(io::stderr(), "weavectl: warning: {}", clean(text));
}

/// Prints a notice, for example about progress
pub(crate) fn notice(text: &str) {
    let _closed = writeln!(io::stderr(), "weavectl: {}", clean(text));
}

/// Joins arguments to a line for a shell
pub(crate) fn command_line(arguments: &[String]) -> String {
    let words: Vec<String> = arguments.iter().map(|word| quoted(word)).collect();
    words.join(" ")
}

/// Writes text; returns false if the other end of the pipe is closed
fn write(text: &str, mut to: impl Write) -> io::Result<bool> {
    match to.write_all(text.as_bytes()).and_then(|()| to.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        result => result.map(|()| true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing(io::ErrorKind);

    impl Write for Failing {
        fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Err(self.0.into())
        }
    }

    #[test]
    fn ignores_only_closed_pipe() {
        assert!(write("x", Failing(io::ErrorKind::BrokenPipe)).is_ok());
        assert!(write("x", Failing(io::ErrorKind::StorageFull)).is_err());
    }
}
