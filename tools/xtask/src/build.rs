//! Builds of this workspace, and their output directories.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::command::{cargo, output, run};

/// Programs of the product
pub(crate) const PRODUCT: [&str; 5] = ["weaved", "weavectl", "weave-docker", "weave-cni", "weave-kube"];

/// Packages of this workspace, its directory, and the one of cargo's output
#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    /// Directory of the workspace
    #[serde(rename = "workspace_root")]
    pub(crate) root: PathBuf,
    #[serde(rename = "target_directory")]
    target: PathBuf,
    /// Its members
    pub(crate) packages: Vec<Package>,
}

/// A package of this workspace
#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    /// Name for cargo's `--package`
    pub(crate) name: String,
    version: String,
    manifest_path: PathBuf,
    targets: Vec<Target>,
}

/// A library, program, test or example of a package
#[derive(Debug, Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

impl Package {
    /// Returns the directory of its manifest
    pub(crate) fn directory(&self) -> &Path {
        self.manifest_path.parent().unwrap_or(&self.manifest_path)
    }

    /// Returns true if it has one of these programs
    pub(crate) fn has_program(&self, names: &[&str]) -> bool {
        self.targets_of("bin").any(|name| names.contains(&name))
    }

    fn has_library(&self) -> bool {
        self.targets_of("lib").next().is_some()
    }

    fn targets_of(&self, kind: &'static str) -> impl Iterator<Item = &str> {
        let of_kind = self.targets.iter().filter(move |target| target.kind == [kind]);
        of_kind.map(|target| target.name.as_str())
    }
}

impl Workspace {
    /// Gets the description of the workspace from cargo
    pub(crate) fn find() -> Result<Self> {
        let text = output(cargo().args(["metadata", "--format-version=1", "--no-deps", "--offline"]))?;
        serde_json::from_str(&text).context("cargo metadata is not as expected")
    }

    /// Returns the version of the programs
    pub(crate) fn version(&self) -> Result<&str> {
        Ok(&self.package("daemon")?.version)
    }

    /// Returns cargo's arguments for these packages, with the features of the whole workspace
    ///
    /// Cargo unites the features of all selected packages. Those without a library depend on all that matters, and
    /// cost nothing unless one of their targets is named.
    pub(crate) fn selection_of_packages(&self, packages: &[&Package]) -> Vec<String> {
        let is_selected = |package: &&Package| {
            !package.has_library() || packages.iter().any(|wanted| wanted.name == package.name)
        };
        let selected = self.packages.iter().filter(is_selected);
        selected
            .map(|package| format!("--package={}", package.name))
            .collect()
    }

    /// Returns cargo's arguments for the tests of these packages, and of no others
    pub(crate) fn selection_of_tests(&self, packages: &[&Package]) -> Vec<String> {
        let mut arguments = self.selection_of_packages(packages);
        if packages.iter().any(|package| package.has_library()) {
            arguments.push("--lib".to_owned());
        }
        for kind in ["bin", "test"] {
            let names = packages.iter().flat_map(|package| package.targets_of(kind));
            arguments.extend(names.map(|name| format!("--{kind}={name}")));
        }
        arguments
    }

    /// Returns the relative paths of the files that git does not ignore, with new ones and without deleted ones
    pub(crate) fn files(&self) -> Result<Vec<String>> {
        let mut git = Command::new("git");
        git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
        let list = output(git.current_dir(&self.root))?;
        let present = list
            .split_terminator('\0')
            .filter(|path| self.root.join(path).is_file());
        Ok(present.map(str::to_owned).collect())
    }

    /// Returns the package with this name
    pub(crate) fn package(&self, name: &str) -> Result<&Package> {
        let package = self.packages.iter().find(|package| package.name == name);
        package.with_context(|| format!("the workspace has no package {name}"))
    }

    /// Returns the path of a program of the development build
    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.target.join("debug").join(name)
    }

    /// Creates a directory for files of one run
    pub(crate) fn scratch(&self) -> Result<PathBuf> {
        self.directory("xtask")
    }

    /// Creates a directory beside cargo's output
    pub(crate) fn directory(&self, name: &str) -> Result<PathBuf> {
        let path = self.target.join(name);
        std::fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(path)
    }
}

/// Returns the command that builds these programs as the tests need them
///
/// The demo is an example: like a test, it selects the features of all development dependencies. With other features
/// of shared crates, this build and [`all`] would each start from the beginning.
pub(crate) fn programs(selection: &[&str]) -> Command {
    let mut command = cargo();
    command
        .args(["build", "--workspace", "--example=demo"])
        .args(selection);
    command
}

/// Builds the programs of the product and the lab
pub(crate) fn all_programs() -> Result<()> {
    run(&mut with_product(&[]))
}

/// Builds these programs, and all tests of the workspace
pub(crate) fn all() -> Result<()> {
    run(&mut with_product(&["--tests"]))
}

fn with_product(selection: &[&str]) -> Command {
    let mut command = programs(selection);
    command.args(PRODUCT.map(|name| format!("--bin={name}")));
    command.arg("--bin=weave-lab");
    command
}

/// Builds the tests of a package, and returns the program of the one with this name
pub(crate) fn test_program(package: &str, test: &str) -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Message {
        executable: Option<PathBuf>,
        target: Option<Target>,
    }
    let workspace = Workspace::find()?;
    let selection = workspace.selection_of_tests(&[workspace.package(package)?]);
    let text = output(
        cargo()
            .args(["test", "--no-run", "--message-format=json"])
            .args(selection),
    )?;
    let messages = text
        .lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok());
    messages
        .filter(|message| message.target.as_ref().is_some_and(|target| target.name == test))
        .find_map(|message| message.executable)
        .with_context(|| format!("cargo built no test {test}"))
}
