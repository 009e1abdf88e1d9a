//! The packages and the subjects that a change touches.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use parts::subjects::{SUBJECTS, Subject};

use crate::build::{Package, Workspace};

/// Files and directories of the workspace that affect the build of all packages
const SHARED: [&str; 6] = [
    "Cargo.toml",
    "Cargo.lock",
    ".cargo",
    "build",
    "clippy.toml",
    "rustfmt.toml",
];

/// Packages whose builds or unit tests read files of the directory `packaging`
const READ_PACKAGING: [&str; 2] = ["daemon", "kube-agent"];

/// Work for a change
#[derive(Debug)]
pub(super) struct Plan<'a> {
    /// Packages whose unit tests run
    pub(super) packages: Vec<&'a Package>,
    /// It has sources for rustfmt and clippy, which may be outside the packages, as the fuzz targets are
    pub(super) has_code: bool,
    /// Subjects whose scenarios run
    subjects: Vec<&'static Subject>,
}

impl<'a> Plan<'a> {
    /// Returns the work for these absolute paths of files or directories
    pub(super) fn new(workspace: &'a Workspace, paths: &[PathBuf]) -> Self {
        let is_touched =
            |package: &&Package| paths.iter().any(|path| touches(&workspace.root, path, package));
        let packages = Vec::from_iter(workspace.packages.iter().filter(is_touched));
        let has_package = |subject: &&Subject| {
            let mut names = packages.iter().map(|package| package.name.as_str());
            names.any(|name| subject.packages.contains(&name))
        };
        let subjects = SUBJECTS.iter().filter(has_package).collect();
        let is_rust =
            |path: &PathBuf| path.is_dir() || path.extension().is_some_and(|extension| extension == "rs");
        Self {
            has_code: !packages.is_empty() || paths.iter().any(is_rust),
            packages,
            subjects,
        }
    }

    /// Returns the lab's filters for the scenarios
    pub(super) fn filters(&self) -> Vec<String> {
        let names = BTreeSet::from_iter(self.subjects.iter().flat_map(|subject| subject.scenarios));
        names.iter().map(|name| format!("={name}")).collect()
    }
}

impl fmt::Display for Plan<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = |names: Vec<&str>| match names.is_empty() {
            true => "none".to_owned(),
            false => names.join(", "),
        };
        let packages = listed(self.packages.iter().map(|package| &*package.name).collect());
        let subjects = listed(self.subjects.iter().map(|subject| subject.name).collect());
        write!(f, "packages: {packages}; subjects: {subjects}")
    }
}

fn touches(root: &Path, path: &Path, package: &Package) -> bool {
    // No build reads a page, also if it lies among sources.
    if path.extension().is_some_and(|extension| extension == "md") {
        return false;
    }
    let is_shared = SHARED.iter().any(|name| path.starts_with(root.join(name)));
    let is_read = path.starts_with(root.join("packaging")) && READ_PACKAGING.contains(&package.name.as_str());
    is_shared || is_read || path.starts_with(package.directory()) || package.directory().starts_with(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_select_their_packages_and_subjects() {
        let workspace = Workspace::find().unwrap();
        let cases = [
            ("docs/dns.md", "packages: none; subjects: none"),
            (
                "testing/scenarios/src/state/fixtures/README.md",
                "packages: none; subjects: none",
            ),
            ("core/ipam/src/deleted.rs", "packages: ipam; subjects: addresses"),
            ("core/ipam", "packages: ipam; subjects: addresses"),
            // Another package's name begins with this one's.
            (
                "clients/api-client/Cargo.toml",
                "packages: api-client; subjects: commands",
            ),
            (
                "host/dns-server/src/lib.rs",
                "packages: dns-server; subjects: names",
            ),
            ("tools/xtask/src/main.rs", "packages: xtask; subjects: none"),
        ];
        for (path, expected) in cases {
            let plan = Plan::new(&workspace, &[workspace.root.join(path)]);
            assert_eq!(plan.to_string(), expected, "{path}");
        }
    }

    #[test]
    fn files_outside_the_packages_are_checked_too() {
        let workspace = Workspace::find().unwrap();
        let plan = |path| Plan::new(&workspace, &[workspace.root.join(path)]);
        assert!(plan("testing/fuzz/src/lib.rs").has_code);
        assert!(!plan("docs/dns.md").has_code);
        assert_eq!(
            plan("packaging/grafana/weave.json").packages.len(),
            READ_PACKAGING.len()
        );
    }

    #[test]
    fn shared_file_selects_everything() {
        let workspace = Workspace::find().unwrap();
        for path in ["", "Cargo.lock", "build/programs.rs", ".cargo/config.toml"] {
            let plan = Plan::new(&workspace, &[workspace.root.join(path)]);
            assert_eq!(plan.packages.len(), workspace.packages.len(), "{path}");
            assert_eq!(plan.subjects.len(), SUBJECTS.len(), "{path}");
        }
    }

    #[test]
    fn each_package_of_the_product_has_a_subject() {
        let workspace = Workspace::find().unwrap();
        let in_subjects = BTreeSet::from_iter(SUBJECTS.iter().flat_map(|subject| subject.packages).copied());
        let all = BTreeSet::from_iter(workspace.packages.iter().map(|package| package.name.as_str()));
        let differing = Vec::from_iter(all.symmetric_difference(&in_subjects).copied());
        let tools = ["benches", "pages", "parts", "releases", "sim", "testkit", "xtask"];
        assert_eq!(differing, tools);
    }
}
