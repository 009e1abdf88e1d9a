//! Package for Debian and Ubuntu.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::description::Package;
use super::tree::{OPTIONS, UFW_PROFILE, copy, remove_earlier};
use crate::command::{output, run_quietly};

const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

pub(super) fn build(package: &Package<'_>) -> Result<PathBuf> {
    let architecture = package.architecture.debian_name();
    let root = package.output.join("deb");
    remove_earlier(&root)?;
    run_quietly(Command::new("cp").arg("-a").arg(&package.tree.root).arg(&root))?;
    // postinst installs it. Its comments change with each release, so dpkg would stop each upgrade of an edited
    // configuration file with a question.
    fs::rename(root.join(OPTIONS), root.join("usr/lib/weave/weave.conf"))
        .context("cannot move weave.conf")?;
    let control = root.join("DEBIAN");
    fs::create_dir(&control).context("cannot create the directory DEBIAN")?;
    for script in SCRIPTS {
        let from = package.tree.packaging.join("debian").join(script);
        copy(&from, &control.join(script), 0o755)?;
    }
    changelog(package, &root)?;
    let size = output(
        Command::new("du")
            .args(["--summarize", "--apparent-size", "--block-size=1K"])
            .arg(&root),
    )?;
    let size = size.split_whitespace().next().unwrap_or("0");
    let template = package.tree.packaging.join("debian/control");
    let text =
        fs::read_to_string(&template).with_context(|| format!("cannot read {}", template.display()))?;
    let text = text
        .replace("@VERSION@", &package.origin.version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@MAINTAINER@", &package.origin.maintainer)
        .replace("@SIZE@", size);
    fs::write(control.join("control"), text).context("cannot write the control file")?;
    fs::write(control.join("conffiles"), format!("/{UFW_PROFILE}\n"))
        .context("cannot write the list of configuration files")?;
    let sums = "find usr -type f -print0 | sort -z | xargs -0 md5sum > DEBIAN/md5sums";
    run_quietly(Command::new("sh").args(["-c", sums]).current_dir(&root))?;
    let file = package
        .output
        .join(format!("weave_{}_{architecture}.deb", package.origin.version));
    run_quietly(
        Command::new("dpkg-deb")
            .args(["--root-owner-group", "-Zxz", "--build"])
            .arg(&root)
            .arg(&file)
            .env("SOURCE_DATE_EPOCH", &package.origin.epoch),
    )?;
    fs::remove_dir_all(&root).context("cannot remove temporary files")?;
    Ok(file)
}

/// Writes the changelog in the format of Debian, with this version alone
fn changelog(package: &Package<'_>, root: &Path) -> Result<()> {
    let mut date = Command::new("date");
    date.args(["--utc", "--rfc-email"])
        .arg(format!("--date=@{}", package.origin.epoch));
    let text = format!(
        "weave ({}) unstable; urgency=medium\n\n  * See CHANGELOG.md in this directory.\n\n -- {}  {}",
        package.origin.version,
        package.origin.maintainer,
        output(&mut date)?
    );
    let file = root.join("usr/share/doc/weave/changelog");
    fs::write(&file, text).context("cannot write the changelog")?;
    run_quietly(Command::new("gzip").args(["-9", "--no-name"]).arg(file))
}
