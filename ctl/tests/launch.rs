//! Launch and stop, with a shell script in the place of weaved.
#![allow(clippy::unwrap_used, reason = "a failure in a helper fails the test")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use tempfile::{TempDir, tempdir};

use crate::support::{MockWeaved, program, without_weaved};

mod support;

/// weavectl, and a script in the place of weaved, in their own directory
struct Installed {
    dir: TempDir,
}

impl Installed {
    fn new(script: &str) -> Self {
        let dir = tempdir().unwrap();
        // Copied by other processes: a file that this process has open for writing while another test forks cannot be
        // executed ("text file busy").
        let copy = |from: &Path, to: &str| Command::new("cp").arg(from).arg(dir.path().join(to)).status();
        let text = format!("#!/bin/sh\ncd '{}' || exit\n{script}\n", dir.path().display());
        fs::write(dir.path().join("script"), text).unwrap();
        let conf = format!("WEAVE_STATE_DIR='{}'\n", dir.path().join("state").display());
        fs::write(dir.path().join("weave.conf"), conf).unwrap();
        fs::set_permissions(dir.path().join("script"), fs::Permissions::from_mode(0o755)).unwrap();
        assert!(copy(&dir.path().join("script"), "weaved").unwrap().success());
        assert!(
            copy(Path::new(env!("CARGO_BIN_EXE_weavectl")), "weavectl")
                .unwrap()
                .success()
        );
        Self { dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn run(&self, socket: PathBuf, args: &[&str]) -> Output {
        let mut command = program(&self.path("weavectl"), &socket);
        command.args(args);
        if args.first() == Some(&"launch") {
            // A weave-docker in PATH would start, and outlive the test.
            command
                .args(["--no-systemd", "--no-docker"])
                .arg("--log-file")
                .arg(self.path("log"))
                .env("WEAVE_CONFIG", self.path("weave.conf"));
        }
        command
            .env("WEAVE_PASSWORD", "secret")
            .env("TOKEN", "of the shell")
            .output()
            .unwrap()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }
}

fn stderr(output: &Output) -> &str {
    std::str::from_utf8(&output.stderr).unwrap()
}

fn wait_until(mut is_so: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + Duration::from_secs(60);
    while Instant::now() < deadline {
        if is_so() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    false
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn weaved_gets_flags_session_and_password() {
    // The script records its environment, then moves the socket of the mock into its place.
    let installed = Installed::new(
        "echo \"$@\" > flags; echo \"$WEAVE_PASSWORD\" > password; readlink /proc/$$/fd/0 > stdin\n\
         tr '\\0' '\\n' </proc/$$/environ | cut -d= -f1 | sort > environment\n\
         cut -d' ' -f1,6 /proc/$$/stat > session; echo output; echo errors >&2\n\
         echo $$ > pid; mv real.sock weaved.sock; exec sleep 60",
    );
    let mock = MockWeaved::with_replies(&[("GET /v1/health", 200, HEALTH)]);
    fs::rename(mock.socket(), installed.path("real.sock")).unwrap();

    let output = installed.run(
        installed.path("weaved.sock"),
        &["launch", "--port", "7000", "host1"],
    );
    fs::rename(installed.path("weaved.sock"), mock.socket()).unwrap();
    let pid = installed.read("pid");
    let killed = Command::new("kill").arg(pid.trim()).status().unwrap();

    assert_eq!(stderr(&output), "");
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(output.stdout, b"weaved is running (pid 4711)\n");
    assert!(killed.success());
    let socket = installed.path("weaved.sock");
    assert_eq!(
        installed.read("flags"),
        format!("--socket={} --port=7000 host1\n", socket.display())
    );
    assert_eq!(installed.read("password"), "secret\n");
    let kept = [
        "PATH",
        "LD_LIBRARY_PATH",
        "TZ",
        "WEAVE_PASSWORD",
        "WEAVE_CONFIG",
        "WEAVE_KEPT_FLAGS",
    ];
    let environment = installed.read("environment");
    assert!(environment.contains("WEAVE_PASSWORD"));
    assert!(
        environment.lines().all(|name| kept.contains(&name)),
        "{environment}"
    );
    assert_eq!(installed.read("stdin"), "/dev/null\n");
    assert_eq!(installed.read("session"), format!("{0} {0}\n", pid.trim()));
    assert_eq!(installed.read("log"), "output\nerrors\n");
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn reports_last_error_of_failed_weaved() {
    let installed = Installed::new("echo starting; echo '[x ERROR weaved] port 6783 is taken'; exit 3");
    fs::write(installed.path("log"), "[x ERROR weaved] an older error\n").unwrap();

    let output = installed.run(installed.path("weaved.sock"), &["launch"]);

    assert_eq!(output.status.code(), Some(1));
    assert_eq!(
        stderr(&output),
        format!(
            "weavectl: weaved did not start: port 6783 is taken (its log is {})\n",
            installed.path("log").display()
        )
    );
}

#[test]
fn errors_do_not_contain_the_password() {
    let long = "Zq7".repeat(400);
    for args in [
        &["launch", "--password", "Zq7\u{1b}[D"][..],
        &["launch", "--password", &long],
        &["restart", "--password", "Zq7\nZq7"],
        &["launch", "--password", "Zq7", "--no-password"],
        &["password", "add", "Zq7"],
    ] {
        let output = without_weaved(args);
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(
            stderr(&output).contains("password") && !stderr(&output).contains("Zq7"),
            "{output:?}"
        );
    }
}

#[test]
fn launch_requires_root() {
    let installed = Installed::new("touch started");
    fs::set_permissions(installed.dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = if nix::unistd::geteuid().is_root() {
        let mut setpriv = Command::new("setpriv");
        setpriv
            .args(["--reuid=65534", "--clear-groups", "--"])
            .arg(installed.path("weavectl"));
        setpriv
    } else {
        Command::new(installed.path("weavectl"))
    };
    let output = command.args(["launch", "--no-systemd"]).output().unwrap();
    assert_eq!(
        stderr(&output),
        "weavectl: weaved changes the network of this host; run weavectl launch as root\n"
    );
    assert!(!installed.path("started").exists());
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn second_launch_keeps_running_weaved() {
    let mock = MockWeaved::with_replies(&[("GET /v1/health", 200, HEALTH)]);
    let output = mock.run(&[
        "launch",
        "--no-systemd",
        "--no-docker",
        "--state-dir=/nonexistent",
    ]);
    assert_eq!(stderr(&output), "");
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "weaved is already running (pid 4711)\n"
    );
}

#[test]
fn waits_for_missing_socket() {
    let installed = Installed::new("sleep 0.5; mv real.sock weaved.sock; exec sleep 60");
    let mock = MockWeaved::with_replies(&[("GET /v1/health", 200, HEALTH)]);
    fs::rename(mock.socket(), installed.path("real.sock")).unwrap();
    let socket = installed.path("weaved.sock");
    let mut weaved = Command::new(installed.path("weaved"))
        .arg("--socket")
        .arg(&socket)
        .spawn()
        .unwrap();
    let name = format!("/proc/{}/comm", weaved.id());
    assert!(wait_until(|| fs::read_to_string(&name).unwrap() == "weaved\n"));

    let output = installed.run(socket.clone(), &["version"]);
    weaved.kill().unwrap();
    weaved.wait().unwrap();
    fs::rename(socket, mock.socket()).unwrap();

    assert!(
        output.stdout.ends_with(b"weaved 0.1.0\n"),
        "{output:?}: weaved was considered stopped"
    );
}

#[test]
fn stop_waits_for_the_end_of_the_process() {
    let mut sleep = Command::new("sleep").arg("60").spawn().unwrap();
    let stopping = format!(r#"{{"pid":{}}}"#, sleep.id());
    let mock = MockWeaved::with_replies(&[("POST /v1/stop", 200, &stopping)]);

    let weavectl = mock.command(&["stop"]).spawn().unwrap();
    assert!(wait_until(|| !mock.requests().is_empty()));
    let requests = mock.requests();
    sleep.kill().unwrap();
    let output = weavectl.wait_with_output().unwrap();
    let ended = sleep.try_wait().unwrap();

    assert_eq!(output.status.code(), Some(0));
    assert!(ended.is_some());
    assert_eq!(requests, ["POST /v1/stop"]);
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn forced_reset_without_daemon_runs_weaved() {
    let installed = Installed::new("echo \"$@\" > flags; test ! -e fail");
    let run = |args: &[&str]| installed.run(installed.path("weaved.sock"), args);

    let done = run(&["reset", "--force", "--state-dir", "/x", "--datapath", "weave2"]);
    fs::write(installed.path("fail"), "").unwrap();
    let failed = run(&["reset", "--force"]);

    assert_eq!(done.status.code(), Some(0), "{done:?}");
    assert_eq!(failed.status.code(), Some(1));
    assert_eq!(
        stderr(&failed),
        "weavectl: weaved --reset failed (exit status: 1)\n"
    );
    let socket = installed.path("weaved.sock");
    assert_eq!(
        installed.read("flags"),
        format!("--reset --socket {}\n", socket.display())
    );
}

#[test]
fn reset_of_running_daemon_is_a_request() {
    let mock = MockWeaved::with_replies(&[("POST /v1/reset", 200, r#"{"pid":4294967294}"#)]);
    let output = mock.run(&["reset", "--force"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(mock.requests().contains(&"POST /v1/reset".to_owned()));
}

const HEALTH: &str = r#"{"ready":true,"pid":4711,"version":"0.1.0"}"#;
