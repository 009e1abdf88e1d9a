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

use super::description::{Origin, Package};
use super::notices;
use super::tree::{PROGRAMS, copy, names_in, remove_earlier};
use crate::apt::Apt;
use crate::architecture::Architecture;
use crate::command::{output, run_quietly, sha256};

const CONFIGURATION: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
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
        let apt = Apt::for_packages(package.output, package.architecture)?;
        let mut packages = apt.with_dependencies(&["nftables", "iptables"])?;
        // It has the licenses to which the others refer.
        packages.push("base-files".to_owned());
        run_quietly(Command::new(&script).args([package.programs, files, &apt.download(&packages)?]))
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
    for name in notices::FILES {
        let place = Path::new(notices::DIRECTORY).join(name);
        copy(&package.tree.root.join(&place), &files.join(&place), 0o644)?;
    }
    let layer = root.join("layer");
    let mut tar = package.origin.archive();
    tar.arg("--file")
        .arg(&layer)
        .arg("--directory")
        .arg(&files)
        .arg(".");
    run_quietly(&mut tar)?;
    let uncompressed = sha256(&layer)?;
    run_quietly(Command::new("gzip").arg("--no-name").arg(&layer))?;
    let layer = store(&root, &layer.with_extension("gz"))?;
    let architecture = package.architecture.debian_name();
    let configuration = store_json(
        &root,
        &json!({
            "architecture": architecture,
            "os": "linux",
            "created": package.origin.time()?,
            "config": { "Entrypoint": [program], "Env": ["PATH=/usr/bin:/usr/sbin:/bin:/sbin"] },
            "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{uncompressed}")] },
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
    let name = format!("{repository}:{}", package.origin.version);
    let mut listed = manifest.descriptor(MANIFEST);
    listed["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{name}"),
        "org.opencontainers.image.ref.name": package.origin.version,
    });
    listed["platform"] = json!({ "architecture": architecture, "os": "linux" });
    let older = json!([{ "Config": configuration.path(), "RepoTags": [name], "Layers": [layer.path()] }]);
    fs::write(root.join("manifest.json"), older.to_string()).context("cannot write manifest.json")?;
    fs::remove_dir_all(files).context("cannot remove temporary files")?;
    let file = package
        .output
        .join(file_name(repository, package.origin, package.architecture));
    pack(package.origin, &root, &listed, &file)?;
    Ok(file)
}

pub(super) fn file_name(repository: &str, origin: &Origin, architecture: Architecture) -> String {
    format!(
        "{repository}-{}-image-{}.tar",
        origin.version,
        architecture.debian_name()
    )
}

/// Joins the images of all architectures in a directory to one that a registry serves under a single name
pub(super) fn join(repository: &str, origin: &Origin, directory: &Path) -> Result<()> {
    let root = directory.join("image");
    fs::create_dir(&root).context("cannot create the directory for the image")?;
    let mut manifests = Vec::new();
    for architecture in Architecture::ALL {
        let file = directory.join(file_name(repository, origin, architecture));
        run_quietly(
            Command::new("tar")
                .current_dir(&root)
                .args(["--extract", "--file"])
                .arg(file)
                .args(["blobs", "index.json"]),
        )?;
        let mut single: Value = serde_json::from_slice(&fs::read(root.join("index.json"))?)?;
        let mut listed = single["manifests"][0].take();
        listed
            .as_object_mut()
            .context("the image has no manifest")?
            .remove("annotations");
        manifests.push(listed);
    }
    let joined = store_json(&root, &index(&manifests))?;
    pack(
        origin,
        &root,
        &joined.descriptor(INDEX),
        &directory.join(format!("{repository}-{}-multiarch.tar", origin.version)),
    )
}

/// Unpacks the files of an image into a new directory
pub(super) fn unpack(file: &Path, directory: &Path) -> Result<()> {
    let older = output(Command::new("tar").arg("-xOf").arg(file).arg("manifest.json"))?;
    let older: Value = serde_json::from_str(&older)?;
    let layer = older[0]["Layers"][0].as_str().context("the image has no layer")?;
    fs::create_dir_all(directory).context("cannot create a directory for the image")?;
    run_quietly(
        Command::new("sh")
            .args(["-c", r#"tar -xOf "$0" "$1" | tar -xz"#])
            .arg(file)
            .arg(layer)
            .current_dir(directory),
    )
}

fn index(manifests: &[Value]) -> Value {
    json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests })
}

/// Turns a directory with blobs into an archive that lists one of them
fn pack(origin: &Origin, root: &Path, listed: &Value, file: &Path) -> Result<()> {
    for (name, content) in [
        ("index.json", index(std::slice::from_ref(listed))),
        ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
    ] {
        fs::write(root.join(name), content.to_string()).with_context(|| format!("cannot write {name}"))?;
    }
    run_quietly(
        origin
            .archive()
            .current_dir(root)
            .arg("--file")
            .arg(file)
            .args(names_in(root)?),
    )?;
    fs::remove_dir_all(root).context("cannot remove temporary files")
}

fn store_json(root: &Path, value: &Value) -> Result<Blob> {
    let path = root.join("value");
    fs::write(&path, value.to_string()).context("cannot write a part of the image")?;
    store(root, &path)
}

/// Moves a file to the place that its hash determines
fn store(root: &Path, file: &Path) -> Result<Blob> {
    let blob = Blob {
        digest: sha256(file)?,
        size: fs::metadata(file)?.len(),
    };
    fs::rename(file, root.join(blob.path())).context("cannot move a part of the image")?;
    Ok(blob)
}
