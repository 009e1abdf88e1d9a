//! Helpers for the unit tests of several crates.
#![allow(clippy::unwrap_used, reason = "a failure fails the test")]

use std::cell::RefCell;
use std::process::Command;
use std::sync::Once;
use std::time::Duration;

use link::Links;
use log::{LevelFilter, Log, Metadata, Record};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

thread_local! {
    static LINES: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Returns the log lines of this thread during `act`, as `LEVEL text`
pub fn logged(act: impl FnOnce()) -> Vec<String> {
    struct ToThread;

    impl Log for ToThread {
        fn enabled(&self, _metadata: &Metadata<'_>) -> bool {
            true
        }

        fn log(&self, record: &Record<'_>) {
            LINES.with_borrow_mut(|lines| {
                if let Some(lines) = lines {
                    lines.push(format!("{} {}", record.level(), record.args()));
                }
            });
        }

        fn flush(&self) {}
    }

    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        log::set_logger(&ToThread).unwrap();
        log::set_max_level(LevelFilter::Info);
    });
    LINES.set(Some(Vec::new()));
    act();
    LINES.take().unwrap_or_default()
}

/// Runs `test` on a host of its own, with network and mount namespaces that end with its thread; needs root
pub fn on_a_host<F, Fut>(test: F)
where
    F: FnOnce(Links) -> Fut + Send + 'static,
    Fut: Future<Output = ()>,
{
    isolated(|| test(Links::open().unwrap()));
}

/// Like [`on_a_host`], for the tests of `link` itself, whose [`Links`] is another type than that of the library
pub fn isolated<Fut: Future<Output = ()>>(test: impl FnOnce() -> Fut + Send + 'static) {
    assert!(nix::unistd::geteuid().is_root(), "this test needs root");
    let thread = std::thread::spawn(move || {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).unwrap();
        let none: Option<&str> = None;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
        mount(
            Some("tmpfs"),
            "/run",
            Some("tmpfs"),
            MsFlags::empty(),
            Some("size=2m"),
        )
        .unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            // Only a test that hangs may meet this limit, also on a busy machine.
            let ended = tokio::time::timeout(Duration::from_secs(600), test()).await;
            ended.expect("ends in time");
        });
    });
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}

/// Returns the output of a command
#[track_caller]
pub fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {error}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the output of a shell script, which ends at its first error
#[track_caller]
pub fn sh(script: &str) -> String {
    run("sh", &["-ec", script])
}
