//! The releases, and snapshots of their interfaces that later versions have to keep; only for tests.
//!
//! A snapshot is a directory with the name of the version, which `cargo xtask snapshot` fills from the programs of that
//! release. It consists of *facts*, such as "weaved accepts `--port=7000`" or "the status has a field `version`", one
//! in each line. Tests collect the same facts from this version, and [`check`] allows only additions.
//!
//! The file `contradictions.txt` of a release lists the facts that the next release gave up.
#![forbid(unsafe_code)]

pub mod api;
pub mod enumerations;
pub mod metrics;
pub mod stored;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

/// All releases, beginning with the oldest
pub const ALL: &[Release] = &[FIRST, V0_2_0, V0_3_0, V0_4_0, V0_5_0];

/// The oldest release
pub const FIRST: Release = Release {
    version: "0.1.0",
    commit: "d33e487db7678d00ad26a82816c8d15842153089",
};

/// The first release whose hosts form a network with later ones; it has no direct paths on demand
pub const V0_2_0: Release = Release {
    version: "0.2.0",
    commit: "49a954c299f8be669b0f2cc7ecbbb8db343d2ed5",
};

/// The first release with CNI and policies, and whose public items stay
pub const V0_3_0: Release = Release {
    version: "0.3.0",
    commit: "afae12b33581faf1aa331b89c494ad428caa1d99",
};

/// The first release with IPv6 for containers, and with stages of flows in Open vSwitch
pub const V0_4_0: Release = Release {
    version: "0.4.0",
    commit: "d2c8c9a18958638aec889215f5437b73712029a2",
};

/// The first release with routes, reservations and steering
pub const V0_5_0: Release = Release {
    version: "0.5.0",
    commit: "d6f8c3212dbb3464307b74aad72b2f6f5b816c98",
};

/// Releases whose hosts form a network with this version, and whose clients read its responses
pub const ROLLING: &[Release] = ALL.split_at(1).1;

/// The latest release
pub const LATEST: Release = ALL[ALL.len() - 1];

/// File of a snapshot with the OpenAPI document, which replaces the facts of [`Part::Api`]
pub const OPENAPI: &str = "openapi.json";

/// Statements about an interface
pub type Facts = BTreeSet<String>;

/// A release
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// Version in the changelog
    pub version: &'static str,
    /// Commit of its sources
    pub commit: &'static str,
}

/// Part of a snapshot
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Commands, flags and forms of values that the programs accept
    CommandLines,
    /// Environment variables
    Variables,
    /// Exit codes of commands, and output that scripts parse
    Results,
    /// Routes, and the fields of their requests and responses
    Api,
    /// Metrics with their types and labels
    Metrics,
}

impl Part {
    const fn file(self) -> &'static str {
        match self {
            Self::CommandLines => "command-lines.txt",
            Self::Variables => "variables.txt",
            Self::Results => "results.txt",
            Self::Api => "api.txt",
            Self::Metrics => "metrics.txt",
        }
    }
}

/// Fails with the facts of releases that this version lacks
pub fn check(part: Part, present: &Facts) -> Result<()> {
    let mut missing = Vec::new();
    for release in ALL {
        let promised = release.promised(part)?;
        missing.extend(
            promised
                .difference(present)
                .map(|fact| format!("{}: {fact}", release.version)),
        );
    }
    ensure!(
        missing.is_empty(),
        "this version breaks users of a release; restore these parts of its interface:\n{}",
        missing.join("\n")
    );
    Ok(())
}

/// Returns the facts that this version has to keep
pub fn promised(part: Part) -> Result<Facts> {
    let all = ALL.iter().map(|release| release.promised(part));
    Ok(all.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
}

impl Release {
    /// Returns the release with this version
    pub fn find(version: &str) -> Result<Self> {
        let found = ALL.iter().find(|release| release.version == version);
        found
            .copied()
            .with_context(|| format!("no release {version}; add it to {}", file!()))
    }

    /// Returns true for the other release, and for later ones
    pub fn is_since(self, other: Self) -> bool {
        let mut since = ALL.iter().skip_while(|release| **release != other);
        since.any(|release| *release == self)
    }

    /// Returns the directory of the snapshot
    pub fn directory(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(self.version)
    }

    /// Adds facts to the snapshot; some exist with one back end only
    pub fn record(self, part: Part, facts: Facts) -> Result<()> {
        self.record_in(part.file(), facts)
    }

    fn record_in(self, file: &str, mut facts: Facts) -> Result<()> {
        let path = self.directory().join(file);
        if path.exists() {
            facts.append(&mut lines(&path)?);
        }
        let text: String = facts.iter().flat_map(|fact| [fact, "\n"]).collect();
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    fn promised(self, part: Part) -> Result<Facts> {
        Ok(&self.facts(part)? - &self.contradictions()?)
    }

    fn facts(self, part: Part) -> Result<Facts> {
        let document = self.directory().join(OPENAPI);
        match part == Part::Api && document.exists() {
            true => Ok(api::described(&serde_json::from_str(&read(&document)?)?)),
            false => lines(&self.directory().join(part.file())),
        }
    }

    fn contradictions(self) -> Result<Facts> {
        self.list("contradictions.txt")
    }

    /// Returns the lines of a file that only some snapshots have
    fn list(self, file: &str) -> Result<Facts> {
        let path = self.directory().join(file);
        if path.exists() {
            lines(&path)
        } else {
            Ok(Facts::new())
        }
    }
}

/// Returns true for a text that looks like the value of an enumeration
fn is_word(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
}

fn lines(path: &Path) -> Result<Facts> {
    let text = read(path)?;
    let facts = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(facts.map(str::to_owned).collect())
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: [Part; 5] = [
        Part::CommandLines,
        Part::Variables,
        Part::Results,
        Part::Api,
        Part::Metrics,
    ];

    fn all_facts(release: Release) -> Facts {
        PARTS
            .iter()
            .flat_map(|part| release.facts(*part).unwrap())
            .collect()
    }

    #[test]
    fn accepts_additions_and_names_a_removal() {
        for part in PARTS {
            let mut present = promised(part).unwrap();
            present.insert("something new".to_owned());
            check(part, &present).unwrap();
            for release in ALL {
                let removed = release.promised(part).unwrap().pop_last().unwrap();
                let error = check(part, &(&present - &Facts::from([removed.clone()]))).unwrap_err();
                let line = format!("{}: {removed}", release.version);
                assert!(error.to_string().contains(&line), "{error}");
            }
        }
    }

    /// The list cannot excuse a break of the version in the making.
    #[test]
    fn contradictions_are_between_two_releases() {
        assert_eq!(LATEST.contradictions().unwrap(), Facts::new());
        for (release, next) in ALL.iter().zip(&ALL[1..]) {
            let given_up = &all_facts(*release) - &all_facts(*next);
            let others = &release.contradictions().unwrap() - &given_up;
            assert_eq!(others, Facts::new(), "{}", release.version);
        }
    }

    #[test]
    fn each_release_has_inputs() {
        for release in ALL {
            assert!(release.directory().join("inputs").is_dir(), "{}", release.version);
        }
    }

    #[test]
    fn changelog_has_the_same_releases() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../CHANGELOG.md");
        let changelog = fs::read_to_string(path).unwrap();
        let headings = changelog.lines();
        let versions = headings.filter_map(|line| line.strip_prefix("## ")?.split_once(" - "));
        let versions: Vec<_> = versions.map(|(version, _date)| version).rev().collect();
        assert_eq!(
            versions,
            ALL.iter().map(|release| release.version).collect::<Vec<_>>()
        );
    }
}
