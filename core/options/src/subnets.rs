//! Comma-separated lists of subnets.

use std::fmt;
use std::str::FromStr;

use api::AddressesError;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use ipnetwork::IpNetwork;
use serde::{Serialize, Serializer};

use crate::text::items;

const TRUSTED: &str = "trusted_subnets";

/// Subnets whose text form is a list with commas or spaces; empty for none
///
/// An address without a prefix length is a subnet of one host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subnets(pub Vec<IpNetwork>);

impl FromStr for Subnets {
    type Err = AddressesError;

    fn from_str(text: &str) -> Result<Self, AddressesError> {
        let subnet = |text: &str| text.parse().or_else(|_invalid| api::parse_cidr(text));
        items(text).map(subnet).collect::<Result<_, _>>().map(Self)
    }
}

/// The option `--trusted-subnets`; not derived, because a derived option cannot join repeated lists
impl Args for Subnets {
    fn augment_args(command: Command) -> Command {
        let help =
            "Comma-separated subnets between whose hosts traffic is not encrypted; both hosts must list them";
        let arg = Arg::new(TRUSTED).long("trusted-subnets").help(help);
        let arg = arg.value_name("CIDR,...").default_value("");
        command.arg(arg.action(ArgAction::Append).value_parser(Self::from_str))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Subnets {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let lists = matches.get_many::<Self>(TRUSTED).into_iter().flatten();
        Ok(Self(lists.flat_map(|list| &list.0).copied().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl fmt::Display for Subnets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, subnet) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "," };
            write!(f, "{separator}{subnet}")?;
        }
        Ok(())
    }
}

impl Serialize for Subnets {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_may_have_spaces_and_be_empty() {
        for (text, printed) in [
            ("", ""),
            ("10.0.0.0/8", "10.0.0.0/8"),
            ("10.1.0.0/16, fd00::/8,", "10.1.0.0/16,fd00::/8"),
            ("10.0.0.0/8 192.0.2.1\r", "10.0.0.0/8,192.0.2.1/32"),
        ] {
            assert_eq!(text.parse::<Subnets>().unwrap().to_string(), printed);
        }
        for text in ["home", "10.0.0.0/33", "10.1", "10.1/16"] {
            assert!(text.parse::<Subnets>().is_err(), "{text}");
        }
    }
}
