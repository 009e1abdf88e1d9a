//! Addresses on the command line.

use std::path::Path;

use anyhow::{Result, anyhow};
use api::{AddressSpec, AddressSpecs};

use crate::daemon::Daemon;
use crate::exit::{clean, one_line, wrong_usage};
use crate::print;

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
fn with_subnets(words: &[String], daemon: &Daemon) -> Result<Vec<String>> {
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

/// Replaces the names of networks and of reservations
pub(crate) fn resolved(words: &[String], daemon: &Daemon) -> Result<Vec<String>> {
    let words = with_subnets(words, daemon)?;
    if words.iter().all(|word| api::named_reservation(word).is_none()) {
        return Ok(words);
    }
    let reservations = daemon.call(&api::routes::RESERVATIONS)?;
    let resolved = words
        .iter()
        .map(|word| api::with_reserved_address(word, &reservations));
    Ok(resolved
        .collect::<Result<_, _>>()
        .map_err(crate::exit::NotFound)?)
}

/// Replaces those names among the addresses that a command line of `docker run` starts with
pub(crate) fn resolve_leading(words: &mut [String], socket: &Path) -> Result<()> {
    for word in words
        .iter_mut()
        .filter(|word| word.parse::<AddressSpec>().is_err())
    {
        if api::named_reservation(word)
            .or_else(|| api::named_network(word))
            .is_none()
        {
            break;
        }
        match resolved(std::slice::from_ref(word), &Daemon::new(socket)?) {
            Ok(address) => *word = address.concat(),
            // An image may be called "name" or "net".
            Err(fault) => {
                print::warning(&format!(
                    "{} counts as an image: {}",
                    clean(word),
                    one_line(&fault)
                ));
                break;
            }
        }
    }
    Ok(())
}
