//! The status report, from all parts of weaved.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use api::{
    ApiError, Connection, DnsStatus, DropReason, HostStatus, Problem, ProblemKind, StatusReport, StoreStatus,
};

use super::App;
use crate::dns_server::View;

impl App {
    /// Returns the status report
    pub(crate) async fn status(&self) -> Result<StatusReport, ApiError> {
        let control = self.control.status().await?;
        let (datapath, switch_drops) = self.datapath.status().await?;
        let store = self.store.status();
        let mut drops = control.drops;
        drops.extend(switch_drops);
        drops.extend(self.sleeve.drops());
        drops.insert(DropReason::RefusedFromContainers, self.port_guard.refused());
        drops.extend(self.dns.iter().flat_map(dns_drops));
        drops.insert(DropReason::NetlinkReceiveFull, self.links.dropped_events());
        drops.retain(|_, count| *count > 0);
        Ok(StatusReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            pid: Some(std::process::id()),
            uptime_s: Some(self.started.elapsed().as_secs()),
            containers: Some(self.attachments.list().len()),
            router: control.router,
            security: control.security,
            datapath,
            overlay_mtu: control.overlay_mtu,
            sleeve_threads: self.sleeve_threads,
            drops,
            ipam: control.ipam,
            dns: self
                .dns
                .as_ref()
                .map(|dns| self.dns_status(dns, control.name_count)),
            names: Some(control.names),
            host: Some(self.host_status().await),
            repairs: self.repairs.counts(),
            latest_repairs: self.repairs.latest(),
            // Problems of this host first: they may be the cause of those with peers.
            problems: [
                self.repairs.problems(),
                store_problems(&store),
                self.dns.as_ref().map(View::problems).unwrap_or_default(),
                control.problems,
            ]
            .concat(),
            store: Some(store),
        })
    }

    /// Returns the connections, with the traffic of the sleeve and of the kernel
    pub(crate) async fn connections(&self) -> Result<Vec<Connection>, ApiError> {
        let by_kernel = self.datapath.traffic().await?;
        let mut connections = self.control.connections().await?;
        for connection in &mut connections {
            let traffic = connection
                .peer
                .as_ref()
                .and_then(|peer| by_kernel.get(&peer.name));
            connection.traffic.add(traffic.copied().unwrap_or_default());
        }
        Ok(connections)
    }

    async fn host_status(&self) -> HostStatus {
        let filter_status = self.filter_status.borrow().clone();
        HostStatus {
            filter: filter_status.filter,
            filter_error: filter_status.error,
            exposed: self.host_leg.addresses(),
            exposed_to: self.host_leg.to().await,
        }
    }

    fn dns_status(&self, dns: &View, entries: usize) -> DnsStatus {
        let texts = |addresses: Vec<SocketAddr>| addresses.iter().map(ToString::to_string).collect();
        DnsStatus {
            domain: self.dns_domain.to_string(),
            listening: texts(dns.listening()),
            for_containers: self.listen_addresses.for_containers(),
            upstream: texts(dns.upstreams()),
            ttl: dns.ttl(),
            entries,
        }
    }
}

fn dns_drops(dns: &View) -> BTreeMap<DropReason, u64> {
    let counters = dns.counters();
    [
        (DropReason::DnsUnanswered, &counters.failed),
        (DropReason::DnsRefusedClient, &counters.refused),
        (DropReason::DnsConnectionLimit, &counters.closed),
        (DropReason::DnsDropped, &counters.dropped),
        (DropReason::DnsReceiveFull, &counters.overflowed),
    ]
    .map(|(reason, counter)| (reason, counter.load(Ordering::Relaxed)))
    .into()
}

fn store_problems(store: &StoreStatus) -> Vec<Problem> {
    let problem = |message: &String| Problem {
        kind: ProblemKind::Store,
        subject: store.path.clone(),
        message: message.clone(),
    };
    store.message.iter().map(problem).collect()
}
