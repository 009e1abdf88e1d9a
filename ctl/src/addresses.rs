//! Addresses on the command line.

use anyhow::{Result, anyhow};
use api::{AddressSpec, AddressSpecs};

use crate::daemon::Daemon;
use crate::exit::wrong_usage;

/// Parses addresses of a command line
pub(crate) fn specs(texts: &[String]) -> Result<AddressSpecs> {
    let specs: Vec<AddressSpec> = texts.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
    Ok(AddressSpecs::try_from(specs)?)
}

/// Returns the addresses, or one of the default subnet if there are none
pub(crate) fn or_default(specs: AddressSpecs) -> Result<AddressSpecs> {
    if specs.is_empty() {
        return Ok(AddressSpecs::try_from(vec![AddressSpec::DefaultSubnet])?);
    }
    Ok(specs)
}

/// Replaces `net:NAME` among these words with the subnet of that network
pub(crate) fn with_subnets(words: &[String], daemon: &Daemon) -> Result<Vec<String>> {
    let Some(named) = words.iter().find(|word| api::named_network(word).is_some()) else {
        return Ok(words.to_vec());
    };
    // A mistyped subnet is wrong usage, whether or not weaved runs.
    let networks = daemon
        .call(&api::routes::NETWORKS)
        .map_err(|error| wrong_usage(anyhow!("cannot look up the address {named:?}: {error}")))?;
    let resolved = words
        .iter()
        .map(|word| api::with_subnet_of_network(word, &networks));
    resolved
        .collect::<Result<_, _>>()
        .map_err(|fault| wrong_usage(anyhow!(fault)))
}
