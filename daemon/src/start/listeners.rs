//! The ports of weaved: control, sleeve, and those for HTTP.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::thread;

use dataplane::UdpSocket;
use link::Links;
use model::IfName;
use options::WeavedOptions;
use tokio::net::{TcpListener, TcpSocket};

use super::standing::Standing;
use crate::routes::listener::Listener;

/// Maximum number of connections that wait to be accepted
const BACKLOG: u32 = 128;

/// Bound ports
pub(super) struct Listeners {
    /// Local address for connections to and from peers
    pub(super) host: IpAddr,
    pub(super) control: TcpListener,
    /// Sockets of the sleeve, one for each receive thread
    pub(super) sleeve: Vec<UdpSocket>,
    pub(super) sleeve_threads: u16,
    /// Port for Prometheus
    pub(super) metrics: Option<Listener>,
    /// Port for the metric of Weave Net's policy controller
    pub(super) policy_metrics: Option<Listener>,
    /// Ports for Weave Net's API: for reading, and for all requests
    pub(super) weave_net: [Option<Listener>; 2],
    /// Reason for which this host runs without one of these ports
    pub(super) no_metrics: Option<String>,
}

impl Listeners {
    /// Binds all ports; `own_devices` do not count as connections to other hosts
    pub(super) async fn bind(
        options: &WeavedOptions,
        standing: &Standing,
        links: &Links,
        own_devices: &[IfName],
    ) -> anyhow::Result<Self> {
        let host = match options.host {
            Some(host) => host,
            None if links.is_ipv6_only(own_devices).await? => Ipv6Addr::UNSPECIFIED.into(),
            None => Ipv4Addr::UNSPECIFIED.into(),
        };
        let address = SocketAddr::new(host, options.port);
        let control = listen(address)?;
        let mut no_metrics = None;
        let mut bind = async |option, address: Option<SocketAddr>| {
            let Some(address) = address else { return Ok(None) };
            match Listener::bind(option, address).await {
                Err(error) if standing.has_served(address) => {
                    no_metrics = Some(format!("{error:#}; restart weaved once the address is available"));
                    Ok(None)
                }
                bound => bound.map(Some),
            }
        };
        let metrics = bind("metrics-address", options.metrics_address).await?;
        let metrics = metrics.map(|listener| listener.open_to_containers(options.kubernetes));
        let status_addr = options
            .status_addr
            .filter(|address| options.http_addr != Some(*address));
        let weave_net = [
            bind("status-addr", status_addr).await?,
            bind("http-addr", options.http_addr).await?,
        ];
        let mut policy_metrics = None;
        if let Some(address) = options.policy_metrics_address {
            // Each node has this port by default, and must not lose its network to another program there.
            match Listener::bind("policy-metrics-address", address).await {
                Ok(listener) => policy_metrics = Some(listener.open_to_containers(options.kubernetes)),
                Err(error) => {
                    no_metrics = Some(format!("{error:#}; restart weaved once the address is available"))
                }
            }
        }
        let sleeve_threads = sleeve_threads(options.sleeve_threads);
        let sleeve =
            UdpSocket::bind(address, sleeve_threads).map_err(|error| cannot_bind("UDP", address, error))?;
        Ok(Self {
            host,
            control,
            sleeve,
            sleeve_threads,
            metrics,
            policy_metrics,
            weave_net,
            no_metrics,
        })
    }
}

fn listen(address: SocketAddr) -> anyhow::Result<TcpListener> {
    let bind = || {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }?;
        crate::driver::dial::limit_segments(&socket);
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    bind().map_err(|error| cannot_bind("TCP", address, error))
}

fn cannot_bind(protocol: &str, address: SocketAddr, error: io::Error) -> anyhow::Error {
    let text = if error.kind() == io::ErrorKind::AddrNotAvailable {
        format!(
            "--host {}: this address is not assigned to this host",
            address.ip()
        )
    } else {
        let port = address.port();
        format!(
            "cannot use {protocol} port {port}; if another weaved is running, choose another port with --port"
        )
    };
    anyhow::Error::from(error).context(text)
}

/// Returns the number of send threads of the sleeve, and of its receive threads
///
/// By default one of each for two CPUs, because the kernel and the containers need CPU time as well.
fn sleeve_threads(option: Option<u16>) -> u16 {
    option.unwrap_or_else(|| default_sleeve_threads(thread::available_parallelism().map_or(1, usize::from)))
}

fn default_sleeve_threads(cpus: usize) -> u16 {
    (cpus / 2).clamp(1, 4) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_one_sleeve_thread_of_each_kind_for_two_cpus() {
        let by_cpus = [0, 1, 2, 3, 4, 7, 8, 64, 512].map(default_sleeve_threads);
        assert_eq!(by_cpus, [1, 1, 1, 1, 2, 3, 4, 4, 4]);
        assert_eq!(sleeve_threads(Some(3)), 3);
    }
}
