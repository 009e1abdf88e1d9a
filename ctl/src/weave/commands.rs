//! Commands whose output or exit status under the name `weave` is that of Weave Net.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use api::{AddressSpec, Attachment, Datapath, routes};
use clap::Subcommand;
use weave_net::status::rooted;

use crate::cli::Command;
use crate::containers::{self, print_addresses};
use crate::daemon::Daemon;
use crate::exit::is_not_found;
use crate::{addresses, docker, host, ipam, names, net_devices, print, report, stop, targets};

/// Commands that only `weave` has
#[derive(Debug, Subcommand)]
pub(crate) enum OldCommand {
    /// Print the report through a template of Go
    Template {
        #[arg(allow_hyphen_values = true)]
        template: String,
    },
    /// Print the address of Docker's bridge
    DockerBridgeIp,
    /// Print the kind of the switch
    BridgeType,
}

pub(crate) fn run_old(command: &OldCommand, daemon: &Daemon) -> Result<()> {
    let line = match command {
        OldCommand::Template { template } => {
            // As in Weave Net, only the template ends lines.
            return print::text(&super::template::fill(
                template,
                &report::of_weave_net(&daemon.report()?),
            )?);
        }
        OldCommand::DockerBridgeIp => {
            let bridge = std::env::var("DOCKER_BRIDGE")
                .ok()
                .filter(|name| !name.is_empty());
            let bridge = bridge.as_deref().unwrap_or("docker0");
            let address = net_devices::address(bridge);
            let text =
                || format!("{bridge} has no IPv4 address; start Docker, or name its bridge in DOCKER_BRIDGE");
            address.with_context(text)?.to_string()
        }
        OldCommand::BridgeType => match daemon.call(&routes::STATUS)?.datapath {
            Datapath::Fastdp { .. } => "fastdp".to_owned(),
            Datapath::Bridge { .. } => "bridge".to_owned(),
        },
    };
    print::text(&format_args!("{line}\n"))
}

/// Runs a command that differs from that of weavectl; returns nothing for the others
pub(crate) fn run(command: &Command, daemon: &dyn Fn() -> Result<Daemon>) -> Option<Result<()>> {
    let with = |act: &dyn Fn(&Daemon) -> Result<()>| Some(daemon().and_then(|daemon| act(&daemon)));
    #[expect(clippy::wildcard_enum_match_arm, reason = "new commands have no old form")]
    match command {
        Command::Version => with(&version),
        Command::DnsArgs => with(&dns_args),
        Command::Stop => with(&|daemon| {
            if is_running(daemon) {
                return stop::stop(daemon);
            }
            print::notice("weaved is not running");
            Ok(())
        }),
        Command::Reset(args) if !args.force => {
            with(&|daemon| match is_running(daemon) || stop::has_remains() {
                true => stop::reset(args, daemon),
                false => Ok(()),
            })
        }
        Command::Env(args) if args.restore => Some(restore(args)),
        Command::Env(args) => Some(or_no_proxy(docker::env(args))),
        Command::Config(args) => Some(or_no_proxy(docker::config(&args.proxy))),
        Command::Forget(args) => with(&|daemon| or_nothing(targets::forget(args, daemon)).map(drop)),
        Command::DnsRemove(args) => with(&|daemon| {
            let container = args.args.last().filter(|last| last.parse::<Ipv4Addr>().is_err());
            container.map_or(Ok(()), |name| containers::ensure_exists(name, daemon))?;
            or_nothing(names::remove(args, daemon)).map(drop)
        }),
        Command::DnsLookup(args) => with(&|daemon| or_nothing(names::lookup(args, daemon)).map(drop)),
        Command::Rmpeer(args) if !args.ban && !args.unban => with(&|daemon| {
            args.peers.iter().try_for_each(|peer| {
                match or_nothing(ipam::remove_peers(std::slice::from_ref(peer), daemon))? {
                    Some(()) => Ok(()),
                    None => ipam::print_removal(peer, 0),
                }
            })
        }),
        Command::Hide(args) => with(&|daemon| {
            remove_each(&args.addresses, daemon, &|one| host::hide_addresses(one, daemon))?;
            if args.addresses.is_empty() {
                let mut own = containers::attached_for_warning(daemon);
                own.retain(|attachment| attachment.is_called(api::HOST_CONTAINER));
                warn_of_addresses(&own, "this host", "hide");
            }
            Ok(())
        }),
        Command::Detach(args) => with(&|daemon| {
            let (container, addresses) = args.args.split_last().context("no container given")?;
            containers::ensure_exists(container, daemon)?;
            remove_each(addresses, daemon, &|one| {
                containers::detach_addresses(one, container.parse()?, daemon)
            })?;
            if addresses.is_empty() {
                let command = print::command_line(&["detach".to_owned(), container.clone()]);
                let left = containers::attachments_of(container, &containers::attached_for_warning(daemon));
                warn_of_addresses(&left, container, &command);
            }
            Ok(())
        }),
        _other => None,
    }
}

fn is_running(daemon: &Daemon) -> bool {
    !daemon
        .call(&routes::HEALTH)
        .is_err_and(|error| error.is_not_running())
}

/// Returns nothing instead of the error that an object does not exist
fn or_nothing<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if is_not_found(&error) => Ok(None),
        result => result.map(Some),
    }
}

/// Succeeds without a proxy, with the cause on standard error
fn or_no_proxy(result: Result<()>) -> Result<()> {
    result.or_else(|error| {
        error
            .downcast::<docker::NoProxy>()
            .map(|cause| print::notice(&cause.to_string()))
    })
}

/// Removes addresses, by default those of the default subnet, and prints them even if they were gone before
fn remove_each(
    texts: &[String],
    daemon: &Daemon,
    remove: &dyn Fn(api::AddressSpecs) -> Result<Vec<ipnetwork::IpNetwork>>,
) -> Result<()> {
    let mut removed = Vec::new();
    // Without an allocation there is no default subnet.
    if texts.is_empty() && daemon.call(&routes::STATUS)?.ipam.is_none() {
        return print_addresses(&removed);
    }
    for spec in addresses::or_default(addresses::specs(texts)?)?.iter() {
        let found = or_nothing(remove(vec![*spec].try_into()?))?;
        match spec {
            AddressSpec::Address(address) => removed.push(*address),
            AddressSpec::DefaultSubnet | AddressSpec::Subnet(_) => {
                removed.extend(found.into_iter().flatten())
            }
        }
    }
    print_addresses(&removed)
}

/// Warns of the addresses that are left after a command that may have been meant to remove all
fn warn_of_addresses(attachments: &[Attachment], subject: &str, command: &str) {
    let addresses = attachments.iter().flat_map(|attachment| &attachment.addresses);
    let left: Vec<String> = addresses.map(ToString::to_string).collect();
    if !left.is_empty() {
        print::warning(&format!(
            "{subject} keeps {} outside the default subnet; to remove all addresses, run: weavectl {command}",
            left.join(" ")
        ));
    }
}

fn version(daemon: &Daemon) -> Result<()> {
    let ours = env!("CARGO_PKG_VERSION");
    let theirs = match daemon.call(&routes::HEALTH) {
        // The package has one version for all programs.
        Err(error) if error.is_not_running() => ours.to_owned(),
        health => health?.version,
    };
    print::text(&format_args!("weave script {ours}\nweave {theirs}\n"))
}

fn dns_args(daemon: &Daemon) -> Result<()> {
    match docker::dns_for_containers(daemon)? {
        Some((server, domain)) => {
            print::text(&format_args!("--dns={server} --dns-search={}", rooted(&domain)))
        }
        None => Ok(()),
    }
}

fn restore(args: &docker::EnvArgs) -> Result<()> {
    ensure!(
        std::env::var_os("ORIG_DOCKER_HOST").is_some(),
        "there is nothing to restore: this shell has not run eval $(weave env)"
    );
    docker::env(args)
}
