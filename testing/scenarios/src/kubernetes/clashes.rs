//! The [checks of an echo server](crate::datapath::echo_checks) between pods, through the rules of a real kube-proxy.

use std::cell::Cell;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result};
use lab::cluster::{Cluster, PATIENCE};
use lab::wait::{Look, wait_for};
use serde_json::json;

use super::paths::{Paths, Place, service};
use crate::datapath::echo_checks::{CLOSED, ECHO};

/// Pods `a`, `b` and `c`, each with an echo server behind a Service
pub(super) struct Clashes<'a> {
    cluster: &'a Cluster,
    pods: [Server<'a>; 3],
    /// A port that no check has used
    next_port: Cell<u16>,
}

struct Server<'a> {
    place: &'a Place<'a>,
    service: Ipv4Addr,
}

impl<'a> Clashes<'a> {
    pub(super) fn create(cluster: &'a Cluster, paths: &'a Paths<'a>) -> Result<Self> {
        let pods = [0, 1, 2].map(|index| Server {
            place: &paths.pods()[usize::from(index)],
            service: Ipv4Addr::new(10, 96, 0, 31 + index),
        });
        let mut ports = Vec::new();
        for protocol in ["TCP", "UDP"] {
            let port = |port| json!({"name": format!("port{port}-{protocol}").to_lowercase(), "port": port, "protocol": protocol});
            ports.extend([ECHO, CLOSED].map(port));
        }
        let mut services = Vec::new();
        for (name, pod) in ["a", "b", "c"].into_iter().zip(&pods) {
            let serve = in_pod(&format!("serve {}", pod.place.namespace))?;
            cluster.on(pod.place.host, &format!("{serve} >/dev/null 2>&1 &"))?;
            let spec = json!({"clusterIP": pod.service, "ports": ports});
            services.push(service(&format!("{name}-echo"), name, spec));
        }
        cluster.apply_all(&services)?;
        Ok(Self {
            cluster,
            pods,
            next_port: Cell::new(20_000),
        })
    }

    /// Checks `a` and `c`, each as the client of the other
    pub(super) fn check_between_nodes(&self) -> Result<()> {
        let [a, _b, c] = &self.pods;
        self.check(a, c)?;
        self.check(c, a)
    }

    /// Checks `a` as the client of `b`
    pub(super) fn check_within_a_node(&self) -> Result<()> {
        let [a, b, _c] = &self.pods;
        self.check(a, b)
    }

    /// Fills the conntrack table of the first node, which has to be a virtual machine
    pub(super) fn check_a_full_table(&self) -> Result<()> {
        let [a, _b, c] = &self.pods;
        let fill = in_pod(&format!("fill-table {}", arguments(a, c)))?;
        print!("{}", self.cluster.on(a.place.host, &fill)?);
        Ok(())
    }

    fn check(&self, client: &Server<'_>, server: &Server<'_>) -> Result<()> {
        let on_node = |script: &str| self.cluster.on(client.place.host, script);
        // The check itself is not repeated: a second attempt could hide a fault of first packets.
        let connect = format!(
            "nsenter --net={} timeout 20 bash -c ': </dev/tcp/{}/{ECHO}'",
            client.place.namespace, server.service
        );
        wait_for("kube-proxy has the Service", PATIENCE, || {
            on_node(&connect).map(Look::Done)
        })?;
        let port = self.next_port.replace(self.next_port.get() + 2);
        on_node(&in_pod(&format!("check {} {port}", arguments(client, server)))?)
            .with_context(|| format!("from {}", client.place.host))?;
        println!(
            "from {} to {}: a Service and its pod share a port; resets, ICMP errors and fragments arrive",
            client.place.host, server.place.host
        );
        Ok(())
    }
}

fn arguments(client: &Server<'_>, server: &Server<'_>) -> String {
    let namespace = &client.place.namespace;
    format!("{namespace} {} {}", server.service, server.place.address)
}

/// Returns the shell's words for this program in the part of a pod
fn in_pod(part: &str) -> Result<String> {
    Ok(format!("'{}' in-pod {part}", std::env::current_exe()?.display()))
}
