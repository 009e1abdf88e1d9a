//! All files of a release, for both architectures, in `target/publish`.

mod sbom;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;

use super::description::Origin;
use super::tree::{copy, names_in, remove_earlier};
use super::{Format, checksums, image};
use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::{output, run, run_quietly};
use crate::setup::{Needed, ensure_root_for_hosts, setup_only};
use crate::stage::Stages;
use crate::{conda, guest};

/// Directories beside cargo's output
const RESULTS: &str = "publish";
const TOOLS: &str = "release-tools";

const TEST_REGISTRY: &str = "127.0.0.1:5000/lab";

const NEEDED_FOR_TEST: &[Needed] = &[
    ("skopeo", "skopeo", "pushes images"),
    ("docker-registry", "docker-registry", "receives them"),
    ("ip", "iproute2", "gives it a network"),
];

const TOOLS_FOR_TEST: [conda::Package; 3] = [
    (
        "actionlint-1.7.12-h8bc977c_0.conda",
        "1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209",
    ),
    (
        "cosign-3.0.4-ha1ccbab_0.conda",
        "047e710de2ebe65c847d811f9f9d8cc39fec1ecca160ef2d38522bd5e825793b",
    ),
    conda::HELM,
];

/// Builds the release of the last commit, and runs its programs for arm64
pub(crate) fn release(registry: &str) -> Result<()> {
    let workspace = Workspace::find()?;
    let changes = output(
        Command::new("git")
            .current_dir(&workspace.root)
            .args(["status", "--porcelain"]),
    )?;
    ensure!(
        changes.is_empty(),
        "a release is made of one commit; commit or remove these changes:\n{changes}"
    );
    let mut stages = Stages::default();
    let directory = build(&workspace, registry, &mut stages)?;
    stages.run("the main job on arm64", || run_on_arm64(&workspace, &directory))?;
    stages.summary();
    println!("{}", directory.display());
    Ok(())
}

/// Builds a release of the working tree, runs it on arm64, publishes it on loopback, and packs it a second time
pub(crate) fn test() -> Result<()> {
    ensure_root_for_hosts()?;
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    let directory = build(&workspace, TEST_REGISTRY, &mut stages)?;
    stages.attempt("the main job on arm64", || run_on_arm64(&workspace, &directory));
    stages.attempt("publishing", || publish_on_loopback(&workspace, &directory));
    stages.attempt("the same bytes again", || {
        let first = workspace.scratch()?.join("SHA256SUMS");
        fs::copy(directory.join("SHA256SUMS"), &first)?;
        build(&workspace, TEST_REGISTRY, &mut Stages::default())?;
        run(Command::new("sha256sum")
            .arg("--check")
            .arg(first)
            .current_dir(&directory))
    });
    stages.conclude()
}

/// Reads the part of an image's name before its last slash
pub(crate) fn parse_registry(text: &str) -> Result<String, &'static str> {
    let is_part = |part: &str, signs: &str| {
        part.starts_with(|first: char| first.is_ascii_alphanumeric())
            && part
                .chars()
                .all(|letter| matches!(letter, 'a'..='z' | '0'..='9') || signs.contains(letter))
    };
    let registry = text.trim_end_matches('/');
    let mut parts = registry.split('/');
    let is_valid =
        parts.next().is_some_and(|host| is_part(host, ".-:")) && parts.all(|part| is_part(part, "._-"));
    is_valid
        .then(|| registry.to_owned())
        .ok_or("expected HOST[:PORT][/PATH] in lower case, without a scheme or a tag")
}

fn build(workspace: &Workspace, registry: &str, stages: &mut Stages) -> Result<PathBuf> {
    ensure!(
        Architecture::of_this_machine()? == Architecture::Amd64,
        "a release is built on amd64; cargo xtask package builds the packages for this machine"
    );
    let origin = Origin::read(workspace)?;
    remove_earlier(&workspace.directory(RESULTS)?)?;
    let directory = workspace.directory(RESULTS)?;
    for architecture in Architecture::ALL {
        super::build(
            workspace,
            architecture,
            Format::value_variants(),
            &directory,
            stages,
        )?;
        stages.run("SBOM", || {
            sbom::write(workspace, &origin, architecture, &directory)
        })?;
    }
    stages.run("images for both architectures", || {
        ["weave", "weave-kube"]
            .into_iter()
            .try_for_each(|repository| image::join(repository, &origin, &directory))
    })?;
    stages.run("chart and manifest", || {
        write_for_kubernetes(workspace, &origin, registry, &directory)
    })?;
    let files = Vec::from_iter(names_in(&directory)?.into_iter().map(PathBuf::from));
    checksums(&directory, &files)?;
    Ok(directory)
}

fn write_for_kubernetes(
    workspace: &Workspace,
    origin: &Origin,
    registry: &str,
    directory: &Path,
) -> Result<()> {
    let sources = workspace.root.join("packaging/kubernetes");
    let version = &origin.version;
    let manifest = directory.join("weave-net.yaml");
    copy(&sources.join("weave-net.yaml"), &manifest, 0o644)?;
    let image = format!("weave-kube:{version}");
    replace_once(&manifest, &image, &format!("{registry}/{image}"))?;

    let chart = directory.join("weave-net");
    copy(&sources.join("chart"), &chart, 0o644)?;
    copy(&workspace.root.join("LICENSE"), &chart.join("LICENSE"), 0o644)?;
    replace_once(
        &chart.join("values.yaml"),
        "repository: weave-kube",
        &format!("repository: {registry}/weave-kube"),
    )?;
    let mut tar = origin.archive();
    tar.args([
        "--use-compress-program",
        "gzip -9 --no-name",
        "--remove-files",
        "--file",
    ]);
    run_quietly(
        tar.arg(format!("weave-net-{version}.tgz"))
            .arg("weave-net")
            .current_dir(directory),
    )
}

fn replace_once(file: &Path, old: &str, new: &str) -> Result<()> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    ensure!(
        text.matches(old).count() == 1,
        "{} does not have {old:?} exactly once; correct its source in packaging/kubernetes",
        file.display()
    );
    fs::write(file, text.replace(old, new)).with_context(|| format!("cannot write {}", file.display()))
}

fn run_on_arm64(workspace: &Workspace, directory: &Path) -> Result<()> {
    let origin = Origin::read(workspace)?;
    let files = tempfile::tempdir_in(workspace.scratch()?)?;
    let package = directory.join(format!("weave_{}_arm64.deb", origin.version));
    run_quietly(
        Command::new("dpkg-deb")
            .arg("--extract")
            .arg(package)
            .arg(files.path()),
    )?;
    let image = directory.join(image::file_name("weave-kube", &origin, Architecture::Arm64));
    image::unpack(&image, &files.path().join("image"))?;
    guest::arm64::run_main_job(workspace, files.path())
}

fn publish_on_loopback(workspace: &Workspace, directory: &Path) -> Result<()> {
    setup_only(NEEDED_FOR_TEST)?;
    let tools = workspace.directory(TOOLS)?;
    conda::provide(&tools, &TOOLS_FOR_TEST)?;
    let path = format!("{}/bin:{}", tools.display(), std::env::var("PATH")?);
    let script = workspace
        .root
        .join("tools/xtask/src/package/release/publishing.sh");
    run(Command::new("unshare")
        .args(["--net", "--pid", "--kill-child", "--mount-proc", "sh"])
        .args([&script, &workspace.root, directory])
        .args([TEST_REGISTRY, workspace.version()?])
        .env("PATH", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_is_a_host_with_an_optional_path() {
        assert_eq!(
            parse_registry("127.0.0.1:5000/a_b/c/").unwrap(),
            "127.0.0.1:5000/a_b/c"
        );
        for text in [
            "",
            "https://host/team",
            "host/Team",
            "host/team:1",
            "host/a b",
            "-host",
            "host\"\n",
        ] {
            assert!(parse_registry(text).is_err(), "{text}");
        }
    }
}
