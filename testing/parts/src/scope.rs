//! The runs into which all tests are divided: two tiers, and the parts.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum as _;

use crate::Part;

/// A tier or a part
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// `cargo xtask test`, which builds only this workspace
    Quick,
    /// `cargo xtask gate`: the rest of what each change has to pass
    Gate,
    /// A part of the slow tests
    Part(Part),
}

impl Scope {
    /// Returns both tiers, and then all parts
    pub fn all() -> impl Iterator<Item = Self> {
        let parts = Part::value_variants().iter().copied().map(Self::Part);
        [Self::Quick, Self::Gate].into_iter().chain(parts)
    }
}

/// Prints the name on the command line of the lab
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quick => f.pad("quick"),
            Self::Gate => f.pad("gate"),
            Self::Part(part) => part.fmt(f),
        }
    }
}

impl FromStr for Scope {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = Self::all().find(|scope| scope.to_string() == name);
        found.ok_or("expected quick, gate, or the name of a part")
    }
}
