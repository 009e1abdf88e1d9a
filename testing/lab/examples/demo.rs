//! The demonstration, without the scenarios of `weave-lab` and the time that they take to build.

fn main() -> anyhow::Result<std::process::ExitCode> {
    lab::demo::run()
}
