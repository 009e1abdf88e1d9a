//! Options that a command line or the environment sets.

use std::collections::BTreeSet;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches, Id};

/// Options, and the names of those that the user set, even to their defaults
#[derive(Debug, Clone)]
pub struct Given<Options> {
    /// All options
    pub options: Options,
    /// Names of the options on the command line or in the environment, as in `ipalloc-range`
    pub names: BTreeSet<String>,
}

impl<Options: Args> Args for Given<Options> {
    fn group_id() -> Option<Id> {
        Options::group_id()
    }

    fn augment_args(command: Command) -> Command {
        Options::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Options::augment_args_for_update(command)
    }
}

impl<Options: FromArgMatches> FromArgMatches for Given<Options> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            options: Options::from_arg_matches(matches)?,
            names: names(matches),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.names.extend(names(matches));
        self.options.update_from_arg_matches(matches)
    }
}

fn names(matches: &ArgMatches) -> BTreeSet<String> {
    let ids = matches.ids().map(Id::as_str);
    let given = ids.filter(|id| matches.value_source(id) != Some(ValueSource::DefaultValue));
    given.map(|id| id.replace('_', "-")).collect()
}
