//! Command lines of the programs that `launch` starts, and errors for invalid options.

use proptest::prelude::*;

use super::super::testing::{Launch, settings};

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
        &["--password", "a\nb"],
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
    assert_eq!(settings.password.as_deref(), Some("secret"));
}

#[test]
fn reads_password_for_a_dash_only() {
    for (given, expected) in [("-", "secret"), ("-x", "-x")] {
        let line = ["weavectl", "--password", given];
        let mut args = options::try_parse_from::<Launch>(line).unwrap().args.options;
        args.read_password(|| Ok("secret".to_owned())).unwrap();
        assert_eq!(args.password.as_deref(), Some(expected));
    }
}

#[test]
fn refuses_invalid_passwords_from_standard_input() {
    for invalid in ["a\u{1b}[D".to_owned(), "a".repeat(1025)] {
        let line = ["weavectl", "--password", "-"];
        let mut args = options::try_parse_from::<Launch>(line).unwrap().args.options;
        args.read_password(|| Ok(invalid)).unwrap_err();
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
