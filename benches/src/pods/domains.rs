//! The time of lookups under a policy by domain name.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::internet::{Internet, look_up};
use lab::topology::{Host, Lab};
use lab::weave::Launch;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::policy_costs::apply;
use crate::series::Series;
use crate::table::Table;

/// Listed names: one with a new address in each answer, and one with a single address
pub(crate) const CHANGING: &str = "www.site.test";
const FIXED: &str = "at-198-18-0-1.site.test";

const KNOWN_SAMPLES: usize = 501;
const NEW_SAMPLES: usize = 51;

/// Pause between new addresses, in which the work that follows a round ends
const PAUSE: Duration = Duration::from_millis(100);

/// Times of lookups, in ms
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DomainLookups {
    /// Of a container without a policy, which weaved forwards
    open: Series,
    known: Series,
    new: Series,
    /// The same in a container with a second interface, as Docker's containers have for their gateway
    new_with_gateway: Series,
}

/// Returns the policy of the containers with the label `app=agent`
pub(crate) fn policy() -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": "sites", "annotations": {"weave.works/egress-domains": "*.site.test:443"}},
        "spec": {"podSelector": {"matchLabels": {"app": "agent"}}, "policyTypes": ["Egress"]},
    })
}

pub(crate) fn measure(lab: &mut Lab) -> Result<DomainLookups> {
    let [host, outside] = lab.hosts_on_segment(["host", "outside"])?;
    let internet = Internet::start(&outside)?;
    host.launch(&Launch::plain().flag(&format!("--dns-upstream={}", internet.name_server()?)))?;
    let server = host.ctl_address(&["expose"])?;
    let open = client(lab, &host, "open", "app=other", false)?;
    let agent = client(lab, &host, "agent", "app=agent", false)?;
    let with_gateway = client(lab, &host, "docker", "app=agent", true)?;
    apply(&host, [policy()].into_iter())?;
    let time = |socket: &UdpSocket, name: &str| {
        let begun = Instant::now();
        look_up(socket, server, name).map(|_address| begun.elapsed().as_secs_f64() * 1e3)
    };
    let mut times = DomainLookups::default();
    time(&agent, FIXED)?;
    for _sample in 0..KNOWN_SAMPLES {
        times.open.push(time(&open, FIXED)?);
        times.known.push(time(&agent, FIXED)?);
    }
    for _sample in 0..NEW_SAMPLES {
        for (series, socket) in [
            (&mut times.new, &agent),
            (&mut times.new_with_gateway, &with_gateway),
        ] {
            std::thread::sleep(PAUSE);
            series.push(time(socket, CHANGING)?);
        }
    }
    Ok(times)
}

/// Attaches a container, and returns a socket in it
fn client(lab: &mut Lab, host: &Host, name: &str, label: &str, has_gateway: bool) -> Result<UdpSocket> {
    let container = lab.container(name)?;
    let namespace = container.namespace();
    if has_gateway {
        let peer = ["peer", "name", "eth1", "netns", namespace.name()];
        host.namespace()
            .ip(&[&["link", "add", "gateway", "up", "type", "veth"], &peer[..]].concat())?;
        namespace.ip(&["address", "add", "172.18.0.2/16", "dev", "eth1"])?;
        namespace.ip(&["link", "set", "eth1", "up"])?;
    }
    host.attach(&container, &["net:default", "--label", label])?;
    namespace.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))
}

impl DomainLookups {
    /// Returns the median times that the policy adds: for a known address, a new one, and a new one with a gateway
    pub(crate) fn added(&self) -> Option<[f64; 3]> {
        let open = self.open.median()?;
        let added = |series: &Series| Some(series.median()? - open);
        Some([
            added(&self.known)?,
            added(&self.new)?,
            added(&self.new_with_gateway)?,
        ])
    }

    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new(["a lookup of an outside name", "median"]);
        for (label, times) in [
            ("without a policy, ms", &self.open),
            ("a listed name with a known address, ms", &self.known),
            ("with a new address, ms", &self.new),
            (
                "with a new address and a second interface, ms",
                &self.new_with_gateway,
            ),
        ] {
            table.row([label.to_owned(), times.to_string()]);
        }
        table
    }
}
