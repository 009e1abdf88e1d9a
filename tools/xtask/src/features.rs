//! Check of cargo's features: each crate is compiled once, and as for users.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::build::{PRODUCT, Workspace};
use crate::command::{cargo, output};

/// Features that only tests and tools select, and that cannot change what a program of the product does
const HARMLESS: [&str; 7] = [
    // They add macros, traits or functions that the product does not use.
    "derive_more",
    "derive_more-impl",
    "fastrand/default",
    "rustix/fs",
    "syn",
    // It is empty.
    "nix/default",
    // The clock is real unless a test pauses it. Without the feature, tokio and all above it would be compiled twice.
    "tokio/test-util",
];

/// Fails if a test gives the product a feature, or if the tests of one package would compile a crate again
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let whole = builds(&["--workspace".to_owned()], "normal,build,dev")?;
    let product = workspace
        .packages
        .iter()
        .filter(|package| package.has_program(&PRODUCT));
    let product = Vec::from_iter(product.map(|package| format!("--package={}", package.name)));
    let leaks = leaks(&builds(&product, "normal,build")?, &whole);
    ensure!(
        leaks.is_empty(),
        "tests or tools turn on {leaks:?} in the product, so scenarios would not run what users get; \
         switch it on at run time, or list it in {}",
        file!()
    );
    for package in &workspace.packages {
        let own = builds(&workspace.selection_of_packages(&[package]), "normal,build,dev")?;
        let again = Vec::from_iter(own.difference(&whole).map(|build| &build.name));
        ensure!(
            again.is_empty(),
            "the tests of {} would compile {again:?} with other features than the workspace; \
             give xtask the development dependency that adds these",
            package.name
        );
    }
    Ok(())
}

/// A crate with one set of features
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Build {
    name: String,
    version: String,
    features: BTreeSet<String>,
}

fn builds(selection: &[String], edges: &str) -> Result<BTreeSet<Build>> {
    let mut tree = cargo();
    tree.args(["tree", "--prefix=none", "--format={f} {p}", "--edges", edges]);
    Ok(parse(&output(tree.args(selection))?))
}

fn parse(tree: &str) -> BTreeSet<Build> {
    let build = |line: &str| {
        let mut words = line.split(' ');
        Some(Build {
            features: words.next()?.split_terminator(',').map(str::to_owned).collect(),
            name: words.next()?.to_owned(),
            version: words.next()?.to_owned(),
        })
    };
    tree.lines().filter_map(build).collect()
}

/// Returns the features, as `CRATE/FEATURE`, that crates of the product get only in the build of the whole workspace
fn leaks(product: &BTreeSet<Build>, whole: &BTreeSet<Build>) -> BTreeSet<String> {
    let mut leaks = BTreeSet::new();
    for own in product.difference(whole) {
        let same_crate = whole
            .iter()
            .filter(|other| other.name == own.name && other.version == own.version);
        let added = same_crate.flat_map(|other| other.features.difference(&own.features));
        leaks.extend(added.map(|feature| format!("{}/{feature}", own.name)));
    }
    let is_harmless = |leak: &str| {
        let mut names = [leak].into_iter().chain(leak.split('/').next());
        names.any(|name| HARMLESS.contains(&name))
    };
    leaks.retain(|leak| !is_harmless(leak));
    leaks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_feature_that_a_test_gives_to_the_product() {
        let product = parse(" replica v1.0.0 (/core/replica)\nrt tokio v1.0.0\nfull syn v2.0.0\n");
        let whole = parse(
            "simulation replica v1.0.0 (/core/replica) (*)\n\n\
             rt,test-util tokio v1.0.0\nfull,visit syn v2.0.0\nstd proptest v1.0.0\n",
        );
        assert_eq!(Vec::from_iter(leaks(&product, &whole)), ["replica/simulation"]);
    }
}
