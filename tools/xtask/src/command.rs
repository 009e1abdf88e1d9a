//! Execution of other programs.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};

/// Runs a program and ends with it. If the supervisor ends first, it kills the program's whole process group: the
/// kernel of a guest would leave its processes running
const SUPERVISE: &str = r#"trap 'kill -s KILL -- "-$!" "$!" 2>/dev/null' EXIT
trap exit TERM INT HUP
"$@" &
wait "$!""#;

/// Runs a program with the niceness `$0`. Many kernels first share the CPUs among sessions, so its session gets it too
const NICE: &str = r#"echo "$0" 2>/dev/null >/proc/self/autogroup
exec nice -n "$0" "$@""#;

/// Returns the command that runs a program in a session of its own, with this niceness; it ends with the calling thread
pub(crate) fn supervised(program: &Command, niceness: i8) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "TERM", "--", "sh", "-c", SUPERVISE, "sh"]);
    command.args(["setsid", "sh", "-c", NICE, &niceness.to_string()]);
    command.arg(program.get_program()).args(program.get_args());
    command.envs(
        program
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    command
}

/// Runs a program with inherited outputs; fails unless it succeeds
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let line = line_of(command);
    let status = command
        .stdin(Stdio::null())
        .status()
        .with_context(|| format!("cannot run `{line}`"))?;
    if !status.success() {
        bail!("`{line}` failed ({status})");
    }
    Ok(())
}

/// Runs a program and prefixes each line of both outputs with a label
pub(crate) fn run_labeled(command: &mut Command, label: &str) -> Result<()> {
    let line = line_of(command);
    let (reader, writer) = std::io::pipe().context("cannot create a pipe")?;
    let errors = writer.try_clone().context("cannot share a pipe")?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(writer)
        .stderr(errors)
        .spawn()
        .with_context(|| format!("cannot run `{line}`"))?;
    // The pipe stays open as long as this process has its ends.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    for text in BufReader::new(reader).split(b'\n') {
        let text = text.with_context(|| format!("cannot read the output of `{line}`"))?;
        println!("{label}{}", String::from_utf8_lossy(&text));
    }
    let status = child
        .wait()
        .with_context(|| format!("cannot wait for `{line}`"))?;
    if !status.success() {
        bail!("`{line}` failed ({status})");
    }
    Ok(())
}

/// Runs a program, and shows its outputs only if it fails
pub(crate) fn run_quietly(command: &mut Command) -> Result<()> {
    let line = line_of(command);
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run `{line}`"))?;
    if !output.status.success() {
        let text = [output.stdout, output.stderr].concat();
        bail!(
            "`{line}` failed ({}):\n{}",
            output.status,
            String::from_utf8_lossy(&text)
        );
    }
    Ok(())
}

/// Runs a program and returns its output; its errors go to standard error
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let line = line_of(command);
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run `{line}`"))?;
    if !output.status.success() {
        bail!("`{line}` failed ({})", output.status);
    }
    String::from_utf8(output.stdout).with_context(|| format!("`{line}` printed no text"))
}

/// Returns the SHA-256 of a file, in hexadecimal
pub(crate) fn sha256(file: &Path) -> Result<String> {
    let line = output(Command::new("sha256sum").arg(file))?;
    let digest = line.split_whitespace().next();
    digest.map(str::to_owned).context("sha256sum printed nothing")
}

/// Returns true if a program is in the PATH
pub(crate) fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // Directories in root's PATH that another user's may lack.
    let system = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    std::env::split_paths(&path)
        .chain(system)
        .any(|directory| directory.join(program).is_file())
}

/// Returns the cargo that runs this program, with the environment of a shell
///
/// Some build scripts, such as that of `ring`, run again if the variables change that cargo sets for a program that
/// it runs, and nearly all crates would be rebuilt.
pub(crate) fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let set_for_us = std::env::vars_os().filter_map(|(name, _value)| name.into_string().ok());
    for name in
        set_for_us.filter(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
    {
        cargo.env_remove(name);
    }
    cargo
}

/// Returns a pip command that installs only listed files
pub(crate) fn pip(verb: &str) -> Command {
    let mut command = Command::new("python3");
    command.args(["-m", "pip", verb, "--quiet", "--disable-pip-version-check"]);
    command.args(["--no-deps", "--require-hashes"]);
    // pip warns about installations as root, which do not matter in a separate directory.
    command.env("PIP_ROOT_USER_ACTION", "ignore");
    command
}

/// Quotes a word for a shell
pub(crate) fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

fn line_of(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_is_one_word() {
        let line = format!("printf %s {}", quoted("it's $HOME"));
        assert_eq!(
            output(Command::new("sh").args(["-c", &line])).unwrap(),
            "it's $HOME"
        );
    }

    #[test]
    fn failure_of_labeled_program_has_its_name() {
        run_labeled(Command::new("sh").args(["-c", "echo a; echo b >&2"]), "x| ").unwrap();
        let error = run_labeled(&mut Command::new("false"), "").unwrap_err();
        assert!(error.to_string().starts_with("`false` failed"), "{error}");
    }

    #[test]
    fn failure_has_command_line() {
        let error = run(Command::new("false").arg("x")).unwrap_err();
        assert!(error.to_string().starts_with("`false x` failed"), "{error}");
    }
}
