//! Runs other programs to their end.

use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::{AccessFlags, access};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Search path if this process has none
const PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin";

/// Runs a program with `input` as its standard input, and returns its standard output
///
/// The environment may contain secrets, so the program gets only `PATH`.
pub async fn run(
    program: &str,
    args: &[&str],
    input: &str,
    timeout: Duration,
) -> Result<String, SubprocessError> {
    let path = std::env::var_os("PATH").unwrap_or_else(|| PATH.into());
    // With the complete path, the standard library starts programs by posix_spawn. Otherwise it forks, and after a fork
    // each first write to a page costs all threads of weaved a page fault, also on the data path.
    let found = std::env::split_paths(&path)
        .map(|directory| Path::new("/").join(directory).join(program))
        .find(|file| file.is_file() && access(file, AccessFlags::X_OK).is_ok())
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "cannot find binary path"))
        .map_err(SubprocessError::Run)?;
    let mut child = Command::new(found)
        .args(args)
        .env_clear()
        .env("PATH", path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(SubprocessError::Run)?;
    let stdin = child.stdin.take();
    let done = async {
        if let Some(mut stdin) = stdin {
            // A program that ends before it has read everything reports the cause itself.
            let _closed = stdin.write_all(input.as_bytes()).await;
        }
        child.wait_with_output().await
    };
    let output = tokio::time::timeout(timeout, done)
        .await
        .map_err(|_elapsed| SubprocessError::Slow(timeout))?
        .map_err(SubprocessError::Run)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    if let Some(Ok(signal)) = output.status.signal().map(Signal::try_from) {
        return Err(SubprocessError::Killed(signal));
    }
    let text = String::from_utf8_lossy(&output.stderr);
    // Warnings of nft and iptables precede the error, as comments.
    let first = text
        .lines()
        .find(|line| !line.trim().is_empty() && !line.starts_with('#'));
    Err(SubprocessError::Refused(
        first.unwrap_or("no reason given").trim().to_owned(),
    ))
}

/// Failure of a program
#[derive(Debug, thiserror::Error)]
pub enum SubprocessError {
    /// The program did not start, or its output could not be read
    #[error("cannot run it: {0}")]
    Run(#[source] io::Error),
    /// The program did not end in time
    #[error("it has not ended within {} s", .0.as_secs())]
    Slow(Duration),
    /// The program reported an error
    #[error("it reports: {0}")]
    Refused(String),
    /// The program crashed, or was killed
    #[error("it was ended by the signal {0}")]
    Killed(Signal),
}

impl SubprocessError {
    /// Returns true if the program is not installed
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Run(error) if error.kind() == io::ErrorKind::NotFound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn passes_only_path_to_the_program() {
        assert!(std::env::vars_os().count() > 1);
        let printed = run("env", &[], "", Duration::from_secs(5)).await.unwrap();
        let names: Vec<&str> = printed
            .lines()
            .filter_map(|line| line.split('=').next())
            .collect();
        assert_eq!(names, ["PATH"]);
    }

    #[tokio::test]
    async fn reports_missing_program() {
        let missing = run("no-such-program", &[], "", Duration::from_secs(5)).await;
        assert!(missing.unwrap_err().is_missing());
    }

    #[tokio::test]
    async fn starting_a_program_causes_no_page_faults() {
        const PAGE: usize = 4096;
        // Not enough for huge pages only.
        let mut memory = vec![1_u8; 768 * PAGE];
        run("true", &[], "", Duration::from_secs(5)).await.unwrap();
        let before = page_faults();
        for page in memory.chunks_mut(PAGE) {
            page[0] = std::hint::black_box(2);
        }
        let after = page_faults();
        assert!(std::hint::black_box(memory).contains(&2));
        assert!(after - before < 100, "{} page faults", after - before);
    }

    /// Returns the number of page faults of this thread
    fn page_faults() -> u64 {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        let (_name, fields) = stat.rsplit_once(") ").unwrap();
        fields.split(' ').nth(7).unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn names_the_signal_of_a_crash() {
        let crashed = run(
            "sh",
            &["-c", "ulimit -c 0; kill -SEGV $$"],
            "",
            Duration::from_secs(60),
        )
        .await;
        assert_eq!(
            crashed.unwrap_err().to_string(),
            "it was ended by the signal SIGSEGV"
        );
    }

    #[tokio::test]
    async fn reports_error_that_follows_a_warning() {
        let script = "echo '# Warning: legacy tables' >&2; echo 'no chain' >&2; false";
        let error = run("sh", &["-c", script], "", Duration::from_secs(5))
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "it reports: no chain");
    }
}
