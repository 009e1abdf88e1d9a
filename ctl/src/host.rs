//! `expose` and `hide`: addresses of the host itself on the network.

use anyhow::Result;
use api::{ExposeRequest, HideRequest, routes};
use clap::{ArgAction, Args};

use crate::addresses::{or_default, resolved, specs};
use crate::completion;
use crate::containers::{ADDRESS_TIMEOUT, attached_for_warning, print_addresses};
use crate::daemon::Daemon;
use crate::exit::{NotFound, wrong_usage};
use crate::print;

#[derive(Debug, Args)]
pub(crate) struct ExposeArgs {
    /// Addresses, in the same forms as for attach; by default one of the default subnet
    #[arg(value_name = "ADDRESS", add = completion::subnets())]
    pub(crate) addresses: Vec<String>,
    /// DNS name of the addresses
    #[arg(short = 'h', long = "hostname", value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Do not masquerade traffic between containers and the outside
    #[arg(long)]
    pub(crate) without_masquerade: bool,
    /// Comma-separated sources that reach containers through this host: `host`, `underlay`, `docker`, `published`, or
    /// networks [default: host]
    #[arg(long = "expose-to", value_name = "SCOPE", value_delimiter = ',')]
    pub(crate) to: Vec<api::ExposeScope>,
    /// Accept an address of a network that this host reaches through another device
    #[arg(long)]
    pub(crate) force: bool,
    /// Print help
    #[arg(long, action = ArgAction::HelpLong)]
    help: Option<bool>,
}

#[derive(Debug, Args)]
pub(crate) struct HideArgs {
    /// Addresses to remove, or net:CIDR for those of a subnet [default: all]
    #[arg(value_name = "ADDRESS", add = completion::subnets())]
    pub(crate) addresses: Vec<String>,
}

pub(crate) fn expose(args: &ExposeArgs, daemon: &Daemon) -> Result<()> {
    let request = ExposeRequest {
        addresses: or_default(specs(&resolved(&args.addresses, daemon)?).map_err(wrong_usage)?)?,
        name: args.name.clone(),
        masquerade: !args.without_masquerade,
        to: (!args.to.is_empty()).then(|| args.to.iter().copied().collect()),
        force: args.force,
    };
    let exposed = daemon
        .with_timeout(ADDRESS_TIMEOUT)?
        .call_with_progress(&routes::EXPOSE, &request)?;
    for warning in &exposed.warnings {
        print::warning(warning);
    }
    print_addresses(&exposed.addresses)
}

pub(crate) fn hide(args: &HideArgs, daemon: &Daemon) -> Result<()> {
    let hidden = hide_addresses(
        specs(&resolved(&args.addresses, daemon)?).map_err(wrong_usage)?,
        daemon,
    )?;
    if hidden.is_empty() && !args.addresses.is_empty() {
        let text = format!(
            "this host has no address {} on the network",
            args.addresses.join(" ")
        );
        return Err(NotFound(text).into());
    }
    print_addresses(&hidden)
}

/// Removes addresses of this host, by default all; returns the removed addresses
pub(crate) fn hide_addresses(
    addresses: api::AddressSpecs,
    daemon: &Daemon,
) -> Result<Vec<ipnetwork::IpNetwork>> {
    let daemon = daemon.with_timeout(ADDRESS_TIMEOUT)?;
    let hidden = daemon.call_with(&routes::HIDE, &HideRequest { addresses })?;
    warn_of_lost_gateways(&hidden.addresses, &daemon);
    Ok(hidden.addresses)
}

/// Warns of the containers of CNI in the subnets of these addresses, which usually route through the host
fn warn_of_lost_gateways(hidden: &[ipnetwork::IpNetwork], daemon: &Daemon) {
    let mut of_cni = attached_for_warning(daemon);
    of_cni.retain(|attachment| attachment.interface.is_some());
    for gateway in hidden.iter().map(ipnetwork::IpNetwork::ip) {
        let is_in_subnet = |attachment: &&api::Attachment| {
            attachment.addresses.iter().any(|subnet| subnet.contains(gateway))
        };
        let count = of_cni.iter().filter(is_in_subnet).count();
        if count > 0 {
            print::warning(&format!(
                "{gateway} may be the gateway and the name server of {count} of this host's containers of CNI; \
                 restart them, so that they get a new one"
            ));
        }
    }
}
