//! Container images of one layer with the programs, without a distribution.
//!
//! weaved configures the packet filter with `nft` and `iptables`, which have to suit the kernel. The image `weave` has
//! links to those of the host, at `/proc/1/root`, so its containers need `--pid=host`. The image `weave-kube` brings
//! its own, as a node may have none.
//!
//! The archive has the layout of the OCI image specification, and `manifest.json`, which older versions of Docker need.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::description::{Package, debian_architecture};
use super::tree::{PROGRAMS, copy, remove_earlier};
use crate::command::{output, run_quietly};

const CONFIGURATION: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// Directories of the host with the programs for the packet filter, and their libraries
const OF_HOST: [&str; 8] = [
    "bin",
    "etc/alternatives",
    "lib",
    "lib64",
    "sbin",
    "usr/lib",
    "usr/lib64",
    "usr/sbin",
];

/// Docker's socket, plugins, namespaces and containers; unlike volumes, links also show what Docker mounts later
const OF_DOCKER: [&str; 3] = ["run/docker", "run/docker.sock", "var/lib/docker"];

/// A file that is named by its hash
struct Blob {
    digest: String,
    size: u64,
}

impl Blob {
    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.digest)
    }

    fn descriptor(&self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "digest": format!("sha256:{}", self.digest), "size": self.size })
    }
}

pub(super) fn build(package: &Package<'_>) -> Result<PathBuf> {
    archive(package, "weave", "/usr/bin/weaved", |files| {
        for program in PROGRAMS {
            let place = Path::new("usr/bin").join(program);
            copy(&package.tree.root.join(&place), &files.join(&place), 0o755)?;
        }
        fs::create_dir(files.join("etc")).context("cannot create a directory of the image")?;
        fs::create_dir(files.join("run")).context("cannot create a directory of the image")?;
        fs::create_dir_all(files.join("var/lib")).context("cannot create a directory of the image")?;
        symlink("../run", files.join("var/run")).context("cannot link /var/run")?;
        for path in OF_HOST.into_iter().chain(OF_DOCKER) {
            symlink(Path::new("/proc/1/root").join(path), files.join(path))
                .with_context(|| format!("cannot link {path} of the host"))?;
        }
        Ok(())
    })
}

pub(super) fn build_for_kubernetes(package: &Package<'_>) -> Result<PathBuf> {
    let script = package.tree.packaging.join("kubernetes/image-files.sh");
    archive(package, "weave-kube", "/usr/bin/weave-kube", |files| {
        run_quietly(Command::new(&script).args([package.programs, files]))
    })
}

/// Packs an image with the files that `fill` puts into a directory
fn archive(
    package: &Package<'_>,
    repository: &str,
    program: &str,
    fill: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let root = package.output.join("image");
    remove_earlier(&root)?;
    fs::create_dir_all(root.join("blobs/sha256")).context("cannot create the directory for the image")?;
    let files = root.join("files");
    fill(&files)?;
    let layer = root.join("layer");
    let mut tar = package.archive();
    tar.arg("--file")
        .arg(&layer)
        .arg("--directory")
        .arg(&files)
        .arg(".");
    run_quietly(&mut tar)?;
    let layer = store(&root, &layer)?;
    let architecture = debian_architecture();
    let created = output(
        Command::new("date")
            .args(["--utc", "--date"])
            .arg(format!("@{}", package.epoch))
            .arg("+%Y-%m-%dT%H:%M:%SZ"),
    )?;
    let configuration = store_json(
        &root,
        &json!({
            "architecture": architecture,
            "os": "linux",
            "created": created.trim(),
            "config": { "Entrypoint": [program], "Env": ["PATH=/usr/bin:/usr/sbin:/bin:/sbin"] },
            "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", layer.digest)] },
        }),
    )?;
    let manifest = store_json(
        &root,
        &json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": configuration.descriptor(CONFIGURATION),
            "layers": [layer.descriptor(LAYER)],
        }),
    )?;
    let name = format!("{repository}:{}", package.version);
    let mut listed = manifest.descriptor(MANIFEST);
    listed["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{name}"),
        "org.opencontainers.image.ref.name": package.version,
    });
    let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [listed] });
    let older = json!([{ "Config": configuration.path(), "RepoTags": [name], "Layers": [layer.path()] }]);
    for (name, content) in [
        ("index.json", index),
        ("manifest.json", older),
        ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
    ] {
        fs::write(root.join(name), content.to_string()).with_context(|| format!("cannot write {name}"))?;
    }
    let file = package.output.join(format!(
        "{repository}-{}-image-{architecture}.tar",
        package.version
    ));
    let mut tar = package.archive();
    tar.arg("--file").arg(&file).arg("--directory").arg(&root);
    run_quietly(tar.args(["blobs", "index.json", "manifest.json", "oci-layout"]))?;
    fs::remove_dir_all(&root).context("cannot remove temporary files")?;
    Ok(file)
}

fn store_json(root: &Path, value: &Value) -> Result<Blob> {
    let path = root.join("value");
    fs::write(&path, value.to_string()).context("cannot write a part of the image")?;
    store(root, &path)
}

/// Moves a file to the place that its hash determines
fn store(root: &Path, file: &Path) -> Result<Blob> {
    let sum = output(Command::new("sha256sum").arg(file))?;
    let digest = sum
        .split_whitespace()
        .next()
        .context("sha256sum printed nothing")?;
    let blob = Blob {
        digest: digest.to_owned(),
        size: fs::metadata(file)?.len(),
    };
    fs::rename(file, root.join(blob.path())).context("cannot move a part of the image")?;
    Ok(blob)
}
