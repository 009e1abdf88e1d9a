//! `route`: the routes that hosts advertise to the containers of all hosts.

use std::net::IpAddr;

use anyhow::{Result, anyhow};
use api::{AdvertiseRequest, ListedRoute, RouteSpec, routes};
use clap::{Args, Subcommand};
use ipnetwork::IpNetwork;

use crate::containers::ADDRESS_TIMEOUT;
use crate::daemon::Daemon;
use crate::examples::ROUTE;
use crate::exit::{clean, wrong_usage};
use crate::print::{self, Format};
use crate::text::Table;

#[derive(Debug, Subcommand)]
pub(crate) enum RouteCommand {
    /// Make this host a router for a prefix
    #[command(after_help = ROUTE)]
    Advertise {
        #[command(flatten)]
        route: RouteArgs,
        /// Address with which the packets of the selected containers leave
        #[arg(long, value_name = "ADDRESS")]
        source: Option<IpAddr>,
        /// Keep the addresses of the containers; the other network then needs a route back
        #[arg(long, conflicts_with = "source")]
        without_masquerade: bool,
        /// The router with the highest priority is the active one
        #[arg(long, value_name = "NUMBER", default_value_t = 0)]
        priority: u16,
    },
    /// Hand a route over to another router, and stop advertising it
    #[command(after_help = ROUTE)]
    Withdraw(RouteArgs),
    /// List the routes of all hosts
    #[command(visible_alias = "list", after_help = ROUTE)]
    Ls {
        /// Output format
        #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
        format: Format,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RouteArgs {
    /// The destinations, such as 192.168.50.0/24
    #[arg(value_name = "PREFIX", value_parser = prefix)]
    prefix: IpNetwork,
    /// Labels that a container needs to use the route
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',', value_parser = requirement)]
    selector: Vec<(String, String)>,
}

impl RouteArgs {
    fn spec(self) -> Result<RouteSpec> {
        let mut spec = RouteSpec::new(self.prefix);
        for (key, value) in self.selector {
            if spec.selector.insert(key.clone(), value).is_some() {
                return Err(wrong_usage(anyhow!("the selector has the key {key:?} twice")));
            }
        }
        Ok(spec)
    }
}

fn prefix(text: &str) -> Result<IpNetwork, String> {
    let single = text.parse::<IpAddr>().map(IpNetwork::from);
    single
        .or_else(|_other| api::parse_cidr(text))
        .map_err(|_invalid| "expected a prefix, such as 192.168.50.0/24".to_owned())
}

/// Refuses the other operators of kubectl's selectors, which would silently select nothing
fn requirement(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.ends_with('!') && !value.starts_with('=') => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        Some(_) | None => Err("expected KEY=VALUE, for example app=web".to_owned()),
    }
}

pub(crate) fn run(command: RouteCommand, daemon: &Daemon) -> Result<()> {
    let daemon = &daemon.with_timeout(ADDRESS_TIMEOUT)?;
    match command {
        RouteCommand::Advertise {
            route,
            source,
            without_masquerade,
            priority,
        } => {
            let mut spec = route.spec()?;
            spec.source = source;
            spec.masquerade = !without_masquerade;
            spec.priority = priority;
            spec.check().map_err(|fault| wrong_usage(anyhow!(fault)))?;
            Ok(daemon.call_with_progress(&routes::ADVERTISE_ROUTE, &AdvertiseRequest::new(spec))?)
        }
        RouteCommand::Withdraw(route) => Ok(daemon.call_with(&routes::WITHDRAW_ROUTE, &route.spec()?)?),
        RouteCommand::Ls { format } => {
            print::answer(&daemon.call(&routes::ADVERTISED_ROUTES)?, format, |all| {
                table(all)
            })
        }
    }
}

fn table(routes: &[ListedRoute]) -> Table {
    let mut table = Table::new([
        "PREFIX", "SELECTOR", "SOURCE", "NEXT-HOP", "ACCEPTED", "ROUTER", "PRIORITY", "STATE",
    ]);
    for route in routes {
        for router in &route.routers {
            let spec = &router.spec;
            let usual_source = if spec.masquerade { "router" } else { "container" };
            let silence = (router.replies != api::Replies::Expected).then_some("got no replies");
            let fault = router.fault.as_deref().or(silence);
            let fault = fault.map(|fault| format!(": {fault}")).unwrap_or_default();
            table.row([
                route.prefix.to_string(),
                clean(&api::selector_text(&route.selector)),
                spec.source
                    .map_or_else(|| usual_source.to_owned(), |source| source.to_string()),
                route.next_hop.to_string(),
                if route.accepted { "yes" } else { "no" }.to_owned(),
                clean(router.host.nickname.as_str()),
                spec.priority.to_string(),
                clean(&format!("{}{fault}", router.state.id())),
            ]);
        }
    }
    table
}
