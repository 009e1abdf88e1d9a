//! `env`, `config` and `dns-args`: settings that make docker use the proxy or the DNS server.

use super::proxy::ProxyArgs;
use anyhow::{Result, bail};
use api::{StatusReport, routes};
use api_client::ClientError;
use clap::Args;

use super::proxy::{Proxy, TLS_VERIFY};
use crate::daemon::Daemon;
use crate::print::{self, quoted};

#[derive(Debug, Args)]
pub(crate) struct EnvArgs {
    #[command(flatten)]
    pub(crate) proxy: ProxyArgs,
    /// Print shell commands that restore the previous setting
    #[arg(long)]
    pub(crate) restore: bool,
}

/// Variable with the address of Docker's API
const HOST: &str = "DOCKER_HOST";
/// Variable with the previous value
const ORIGINAL: &str = "ORIG_DOCKER_HOST";

/// Prints shell commands that point `docker` at the proxy, or restore the previous setting
pub(crate) fn env(args: &EnvArgs) -> Result<()> {
    if args.restore {
        let original = std::env::var(ORIGINAL).ok();
        return print::text(&restored(original.as_deref()));
    }
    let proxy = find_proxy(&args.proxy)?;
    let host = std::env::var(HOST).ok();
    print::text(&exported(&proxy.endpoint(), host.as_deref()))
}

/// Prints the flag that makes one call of `docker` use the proxy
pub(crate) fn config(args: &ProxyArgs) -> Result<()> {
    print::text(&format_args!("-H={}\n", find_proxy(args)?.endpoint()))
}

/// Returns the proxy, and prints a hint if its clients need another TLS setting
fn find_proxy(args: &ProxyArgs) -> Result<Proxy> {
    let proxy = Proxy::find(args.proxy.as_ref())?;
    if let Some(hint) = proxy.hint(std::env::var(TLS_VERIFY).ok().as_deref()) {
        eprintln!("weavectl: {hint}");
    }
    Ok(proxy)
}

/// Prints the flags of `docker run` for a container that uses weaved as its DNS server
pub(crate) fn dns_args(daemon: &Daemon) -> Result<()> {
    // Without a DNS server, print nothing and succeed: the output is part of another command line.
    match dns_for_containers(daemon)? {
        Some((server, domain)) => {
            let site = options::site(|path| std::fs::read(path).ok());
            let search = site.search_after(vec![domain]).join(" --dns-search=");
            let options = site.options().join(" --dns-option=");
            print::text(&format_args!(
                "--dns={server} --dns-search={search} --dns-option={options}\n"
            ))
        }
        None => Ok(()),
    }
}

/// Returns the DNS server and the domain of containers; nothing if DNS is disabled
pub(crate) fn dns_for_containers(daemon: &Daemon) -> Result<Option<(std::net::Ipv4Addr, String)>> {
    let status = match daemon.call(&routes::STATUS) {
        Err(denied @ ClientError::Denied { .. }) => status_from_proxy().ok_or(denied)??,
        status => status?,
    };
    let Some(dns) = status.dns else {
        return Ok(None);
    };
    match dns.for_containers {
        Some(server) => Ok(Some((server, dns.domain))),
        None => bail!(
            "containers on Docker's bridge cannot reach the DNS server of weaved: docker0 does not exist, and \
            --dns-listen-address has no address with port 53"
        ),
    }
}

/// Requests the status of weaved through weave-docker, for users of Docker without root; None if there is no proxy
fn status_from_proxy() -> Option<Result<StatusReport, ClientError>> {
    let proxy = Proxy::find(None).ok()?;
    let daemon = Daemon::new(proxy.socket()?).ok()?;
    Some(daemon.call(&routes::STATUS))
}

fn exported(endpoint: &str, host: Option<&str>) -> String {
    match host {
        // A repeated call must not overwrite the original value.
        Some(host) if host == endpoint => String::new(),
        host => format!(
            "export {HOST}={} {ORIGINAL}={}\n",
            quoted(endpoint),
            quoted(host.unwrap_or_default())
        ),
    }
}

fn restored(original: Option<&str>) -> String {
    match original {
        None => String::new(),
        Some("") => format!("unset {HOST} {ORIGINAL}\n"),
        Some(host) => format!("export {HOST}={}; unset {ORIGINAL}\n", quoted(host)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switches_to_proxy_and_back() {
        let proxy = "unix:///run/weave/docker.sock";
        struct Case {
            before: Option<&'static str>,
            after: &'static str,
            restore: &'static str,
        }
        for Case {
            before,
            after,
            restore,
        } in [
            Case {
                before: None,
                after: "export DOCKER_HOST=unix:///run/weave/docker.sock ORIG_DOCKER_HOST=\n",
                restore: "unset DOCKER_HOST ORIG_DOCKER_HOST\n",
            },
            Case {
                before: Some("tcp://h:2375"),
                after: "export DOCKER_HOST=unix:///run/weave/docker.sock ORIG_DOCKER_HOST=tcp://h:2375\n",
                restore: "export DOCKER_HOST=tcp://h:2375; unset ORIG_DOCKER_HOST\n",
            },
        ] {
            assert_eq!(exported(proxy, before), after);
            assert_eq!(restored(Some(before.unwrap_or_default())), restore);
        }
        assert_eq!(exported(proxy, Some(proxy)), "", "already set");
        assert_eq!(restored(None), "", "never set");
    }

    #[test]
    fn quotes_special_characters() {
        let text = exported("unix:///p", Some("$(reboot)"));
        assert_eq!(
            text,
            "export DOCKER_HOST=unix:///p ORIG_DOCKER_HOST='$(reboot)'\n"
        );
    }
}
