//! Command lines of the programs that `launch` starts, and errors for invalid options.

use proptest::prelude::*;

use super::super::changes;
use super::super::testing::{later_settings, settings};
use super::*;

#[test]
fn omits_default_options() {
    let settings = settings(&[]).unwrap();
    assert_eq!(settings.flags, [""; 0]);
    assert_eq!(settings.log_file, None);
}

#[test]
fn passes_options_on_to_weaved() {
    let args = ["--port", "7000", "--no-fastdp", "host1", "--log-level", "debug"];
    assert_eq!(
        settings(&args).unwrap().flags,
        ["--log-level=debug", "--no-fastdp", "--port=7000", "host1"]
    );
}

#[test]
fn invalid_options_are_usage_errors() {
    for args in [
        &["--port", "0"][..],
        &["--stop-grace", "500"],
        &["--resume", "host1"],
        &["--password", "secret", "--no-password"],
        &["--tls"],
        &["--no-such-option"],
    ] {
        let error = settings(args).unwrap_err();
        assert!(error.is::<clap::Error>(), "{args:?}: {error}");
    }
}

#[test]
fn password_is_not_on_the_command_line() {
    let settings = settings(&["--password", "secret", "host1"]).unwrap();
    assert_eq!(settings.flags, ["host1"]);
    assert!(
        settings
            .variables()
            .contains(&("WEAVE_PASSWORD", "secret".to_owned()))
    );
    assert!(!format!("{settings:?}").contains("secret"));
}

const NETWORK: &str = "--dns-domain=corp. --ipalloc-default-subnet=10.2.1.0/24 --ipalloc-range=10.2.0.0/16 --mtu=1300 \
    --network=staging --port=7000";

/// Launches of one host, each with the file that the one before wrote
#[derive(Default)]
struct Host {
    last: Option<String>,
    report: String,
}

impl Host {
    /// Returns the options and the password of the weaved that a command starts
    fn run(&mut self, line: &str, file: &str) -> (String, Option<String>) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let settings =
            later_settings(&words[1..], file, self.last.as_deref(), words[0] == "restart").unwrap();
        let last = self
            .last
            .as_ref()
            .map(|text| Record::parse(text, &Layer::default()).unwrap());
        self.report = changes::report(&last.unwrap_or_default(), &settings);
        self.last = Some(settings.environment());
        let (options, password) = self.boot(file);
        assert_eq!(options, settings.weaved);
        (options::to_args(&options).unwrap().join(" "), password)
    }

    /// Starts weaved as its unit does
    fn boot(&self, file: &str) -> (WeavedOptions, Option<String>) {
        let variable = |name: &str| env_file::value(self.last.as_ref()?, name);
        let flags = env_file::split(&variable("WEAVED_FLAGS").unwrap());
        let sources = options::Sources {
            args: flags.into_iter().map(Into::into).collect(),
            variable: &|name| variable(name).map(Into::into),
            file: &ConfFile::parse(Path::new("/c"), file.as_bytes()),
        };
        let args = sources.weaved(options::OtherPasswords::default()).unwrap().args;
        (
            args.options,
            variable("WEAVE_PASSWORD").or_else(|| variable(options::KEPT_PASSWORD)),
        )
    }
}

#[test]
fn settings_of_the_network_stay_and_others_are_reported() {
    let mut host = Host::default();
    host.run(&format!("launch {NETWORK} --password=Zq7 --no-dns host1"), "");
    let kept = (format!("{NETWORK} --resume"), Some("Zq7".to_owned()));
    assert_eq!(host.run("launch", ""), kept);
    let kept_line = format!(
        "kept from the last launch: {}, the password\n",
        NETWORK.replace(' ', ", ")
    );
    assert_eq!(host.report, format!("{kept_line}changed no-dns: true -> false\n"));
    assert_eq!(host.run("launch", ""), kept);
    assert_eq!(host.report, kept_line);
    assert_eq!(
        host.run("launch --default all --no-password", ""),
        ("--no-password".to_owned(), None)
    );
    assert!(
        host.report.contains("changed mtu: 1300 -> default\n"),
        "{}",
        host.report
    );
    assert!(
        host.report.ends_with("changed password: set -> none\n"),
        "{}",
        host.report
    );
}

#[test]
fn flag_wins_over_file_and_file_over_earlier_launch() {
    let mut host = Host::default();
    assert_eq!(
        host.run("launch --port=6783 --mtu=1300", "WEAVE_PORT=7000").0,
        "--mtu=1300 --resume"
    );
    assert_eq!(
        host.run("launch", "WEAVE_PORT=7000").0,
        "--mtu=1300 --port=7000 --resume"
    );
    assert!(
        host.report.ends_with("changed port: 6783 -> 7000\n"),
        "{}",
        host.report
    );
    let (booted, _password) = host.boot("WEAVE_MTU=1400");
    assert_eq!((booted.mtu, booted.port), (Some(1400), 7000));
    assert_eq!(
        host.run("launch --default=mtu", "WEAVE_PEERS=a b").0,
        "--port=7000 a b"
    );
}

#[test]
fn password_stays_when_the_file_loses_it() {
    let mut host = Host::default();
    host.run("launch", "WEAVE_PASSWORD=Zq7");
    assert_eq!(host.run("launch", "").1.as_deref(), Some("Zq7"));
    let from_file = ("--password-file=/p --resume".to_owned(), None);
    assert_eq!(host.run("launch", "WEAVE_PASSWORD_FILE=/p"), from_file);
    assert_eq!(host.run("launch", ""), from_file);
}

#[test]
fn restart_keeps_all_flags_but_not_forgotten_peers() {
    let mut host = Host::default();
    host.run(
        "launch --no-dns --nickname=a --rewrite-inspect --no-restart host1",
        "",
    );
    assert_eq!(host.run("restart", "").0, "--nickname=a --no-dns --resume");
    assert_eq!(host.report, "");
    let changed = host
        .run("restart --mtu=1400 --default=no-dns", "WEAVE_NICKNAME=b")
        .0;
    assert_eq!(changed, "--mtu=1400 --nickname=a --resume");
    let settings = later_settings(&[], "", host.last.as_deref(), true).unwrap();
    assert!(!settings.restart);
    assert_eq!(settings.docker.unwrap().flags, ["--rewrite-inspect"]);
}

#[test]
fn default_subnet_stays_only_within_the_range() {
    for (range, stays) in [("10.0.0.0/8", true), ("10.3.0.0/16", false), ("none", false)] {
        let mut host = Host::default();
        host.run(&format!("launch {NETWORK}"), "");
        let options = host.run(&format!("launch --ipalloc-range={range}"), "").0;
        assert_eq!(options.contains("10.2.1.0/24"), stays, "{options}");
    }
}

#[test]
fn refuses_unknown_defaults_and_incomplete_addresses() {
    for args in [["--default=mut"], ["192.168.9"]] {
        assert!(settings(&args).is_err(), "{args:?}");
    }
}

#[test]
fn makes_paths_absolute() {
    let settings = settings(&["--state-dir", "state", "--log-file", "log"]).unwrap();
    let current_dir = std::env::current_dir().unwrap();
    assert_eq!(
        settings.flags,
        [format!("--state-dir={}", current_dir.join("state").display())]
    );
    assert_eq!(settings.log_file, Some(current_dir.join("log")));
}

proptest! {
    #[test]
    fn any_arguments_are_settings_or_an_error(args in prop::collection::vec(argument(), 0..6)) {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let _no_panic = settings(&args);
    }
}

fn argument() -> impl Strategy<Value = String> {
    let flags = [
        "--port",
        "--host",
        "--name",
        "--mtu",
        "--trusted-subnets",
        "--dns-allow",
        "--restart-grace",
        "--state-dir",
        "--resume",
    ];
    prop_oneof![
        prop::sample::select(flags.to_vec()).prop_map(ToOwned::to_owned),
        ".{0,20}",
        "[0-9./:]{1,20}"
    ]
}

#[test]
fn only_settings_of_the_network_count_as_its_change() {
    let first = settings(&["--mtu=1300", "--password=Zq7", "host1"]).unwrap();
    assert!(first.changes_network(None));
    assert!(!settings(&["--no-dns", "host1"]).unwrap().changes_network(None));
    for (arg, is_change) in [
        ("host2", false),
        ("--mtu=1300", false),
        ("--mtu=1400", true),
        ("--password=other", true),
    ] {
        let later = later_settings(&[arg], "", Some(&first.environment()), false).unwrap();
        assert_eq!(later.changes_network(Some(&first.record)), is_change, "{arg}");
    }
}
