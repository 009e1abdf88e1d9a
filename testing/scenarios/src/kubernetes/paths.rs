//! The paths that Kubernetes promises, and the source address that each server sees.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::cluster::{Cluster, PATIENCE, sleeper};
use lab::command::Background;
use lab::ipv6::IpVersion;
use lab::topology::Host;
use lab::wait::{Look, wait_for};
use serde_json::{Value, json};

use crate::policies::{app, policy};

/// A web server in the current directory, which answers with the client's address and 1 MiB
const SERVE: &str = r#"mkdir -p cgi-bin
printf '%s\n' '#!/bin/sh' 'source=${REMOTE_ADDR#"["}; source=${source%"]"}' \
    'printf "Status: 200\r\n\r\n"; echo ${source#::ffff:}; head -c 1048576 /dev/zero' >cgi-bin/source
chmod +x cgi-bin/source
exec busybox httpd -f -p 80"#;

const CURL: &str =
    "curl --globoff --noproxy '*' --silent --show-error --fail --connect-timeout 3 --max-time 30";

/// A pod or a host, as a client
pub(super) struct Place<'a> {
    pub(super) host: &'a Host,
    /// Words before a command that runs there
    prefix: String,
    /// Path of a pod's network namespace on its host
    pub(super) namespace: String,
    pub(super) address: Ipv4Addr,
}

/// Pods `a` and `b` on one node, and `c` on another, with Services and ports of their nodes
///
/// Pod number N has the ClusterIP with that number, the NodePort 300N, the NodePort 310N with the policy Local, and the
/// hostPort 80N.
pub(super) struct Paths<'a> {
    cluster: &'a Cluster,
    pods: [Place<'a>; 3],
    _server_outside: Background,
}

impl<'a> Paths<'a> {
    pub(super) fn create(cluster: &'a Cluster, nodes: [&'a Host; 2]) -> Result<Self> {
        let empty = json!({"clusterIP": cluster.profile.service(99), "ports": [{"port": 80}]});
        let mut services = vec![service("empty", "none", empty)];
        let mut servers = Vec::new();
        let pods = [("a", nodes[0], 21_u8), ("b", nodes[0], 22), ("c", nodes[1], 23)];
        for (name, node, number) in pods {
            let mut pod = sleeper(name, node);
            let container = &mut pod["spec"]["containers"][0];
            container["command"] = json!(["sh", "-c", SERVE]);
            container["ports"] = json!([{"containerPort": 80, "hostPort": 8000 + u16::from(number)}]);
            let ports = |first: u16| json!([{"port": 80, "nodePort": first + u16::from(number)}]);
            let address = cluster.profile.service(number);
            let usual = json!({"type": "NodePort", "clusterIP": address, "ports": ports(30_000)});
            let local = json!({"type": "NodePort", "externalTrafficPolicy": "Local", "ports": ports(31_000)});
            servers.push(pod);
            services.extend([
                service(name, name, usual),
                service(&format!("{name}-local"), name, local),
            ]);
        }
        for service in services
            .iter_mut()
            .filter(|_service| cluster.profile.versions().len() > 1)
        {
            let spec = &mut service["spec"];
            spec["ipFamilyPolicy"] = json!("RequireDualStack");
            if let Some(address) = spec["clusterIP"].as_str() {
                spec["clusterIPs"] = json!(cluster.profile.addresses(address.parse()?));
            }
        }
        // Pods come last, because their starts take the CPU from the API server.
        cluster.apply_all(&services)?;
        cluster.apply_all(&servers)?;
        cluster.add_dns()?;
        cluster.wait("kubectl wait pods a b c --for condition=Ready")?;
        let [a, b, c] = pods.map(|(name, node, _number)| Place::of_pod(cluster, name, node));
        let mut server = cluster.outside.namespace().tied_command("sh");
        server.args(["-c", SERVE]).current_dir(cluster.outside.files());
        Ok(Self {
            cluster,
            pods: [a?, b?, c?],
            _server_outside: Background::start(server)?,
        })
    }

    /// Tries all 22 paths, in each version of IP that the cluster has
    pub(super) fn check(&self) -> Result<()> {
        self.cluster
            .profile
            .versions()
            .iter()
            .try_for_each(|version| self.check_in(*version))
    }

    fn check_in(&self, version: IpVersion) -> Result<()> {
        let [a, b, c] = &self.pods;
        let [node1, node2, outside] = [a.host, c.host, &self.cluster.outside].map(Place::of_host);
        let (node1, node2, outside) = (&node1?, &node2?, &outside?);
        let (gateway1, gateway2) = (self.gateway(a)?, self.gateway(c)?);
        let service = |number| self.cluster.profile.service(number);
        let (at_1, at_2) = (node1.address, node2.address);
        for (what, client, (address, port), source) in [
            ("pod to pod, same node", a, (b.address, 80), a.address),
            ("pod to pod, other node", a, (c.address, 80), a.address),
            ("pod to ClusterIP, same node", a, (service(22), 80), a.address),
            ("pod to ClusterIP, other node", a, (service(23), 80), a.address),
            ("pod to ClusterIP, the other way", c, (service(21), 80), c.address),
            ("pod to its own ClusterIP", a, (service(21), 80), gateway1),
            ("pod to the outside", a, (outside.address, 80), at_1),
            ("node to pod, other node", node1, (c.address, 80), gateway1),
            ("node to ClusterIP", node1, (service(23), 80), gateway1),
            ("outside to NodePort, its pod", outside, (at_1, 30_021), gateway1),
            (
                "outside to NodePort, another pod",
                outside,
                (at_1, 30_023),
                gateway1,
            ),
            (
                "outside to NodePort, Local",
                outside,
                (at_1, 31_021),
                outside.address,
            ),
            ("outside to hostPort", outside, (at_1, 8021), outside.address),
            ("pod to NodePort, other node", a, (at_2, 30_023), gateway2),
            // portmap masquerades clients of the server's subnet.
            ("pod to hostPort, same node", a, (at_1, 8022), gateway1),
            ("pod to hostPort, other node", a, (at_2, 8023), at_1),
        ] {
            let server = version.at(address, port);
            let source = version.of(source);
            let get = format!(
                "{CURL} http://{server}/cgi-bin/source | {{ read -r source; echo $source $(wc -c); }}"
            );
            self.expect(client, &get, &format!("{source} 1048576\n"))
                .context(what)?;
            println!("{what}: 1 MiB, the server sees {source}");
        }
        // Masquerading can give a client any port, also that of weaved.
        let from_control_port = format!(
            "{CURL} --local-port 6783 http://{}/cgi-bin/source | wc -l",
            version.at(at_1, 8021)
        );
        self.expect(outside, &from_control_port, "1\n")?;
        // 7 is curl's status for a connection that is refused; a time limit has 28.
        self.expect(
            b,
            &format!("{CURL} http://{} || echo status $?", version.at(service(99), 80)),
            "status 7\n",
        )?;
        let kind = if version == IpVersion::V4 { "A" } else { "AAAA" };
        for pod in [a, c] {
            self.expect(
                pod,
                &format!(
                    "dig +short @{} b.default.svc.cluster.local {kind}",
                    version.of(service(10))
                ),
                &format!("{}\n", version.of(service(22))),
            )?;
        }
        // The Service of the API server has only the first version of a cluster.
        let api_server = match version {
            IpVersion::V4 => version.at(service(1), 443),
            IpVersion::V6 => version.at(self.cluster.control.address()?, 6443),
        };
        let authority = self.cluster.control.files().join("ca.crt");
        self.expect(
            a,
            &format!(
                "{CURL} --cacert {} --connect-to ::{api_server} https://{}/livez",
                authority.display(),
                service(1)
            ),
            "ok",
        )?;
        for node in [at_1, at_2] {
            self.expect(
                a,
                &format!("{CURL} http://{}/metrics", version.at(node, 6782)),
                "\nweave_connections",
            )?;
        }
        println!(
            "a Service without endpoints refuses; pods reach CoreDNS, the API server, and the metrics of nodes"
        );
        Ok(())
    }

    /// Lets only `a` and `c` talk, tries direct paths and Services, and removes the policies
    pub(super) fn check_policies(&self) -> Result<()> {
        self.with_policies(|| Ok(()))
    }

    /// Like [`Self::check_policies`], with a further check while the policies are in force
    pub(super) fn with_policies(&self, further: impl FnOnce() -> Result<()>) -> Result<()> {
        let [a, b, c] = &self.pods;
        let outside = &Place::of_host(&self.cluster.outside)?;
        let at_1 = a.host.address()?;
        let service = |number| (self.cluster.profile.service(number), 80);
        let only = |own: &str, peer: &str| {
            let peers = json!([{"podSelector": app(peer)}]);
            let spec =
                json!({"podSelector": app(own), "ingress": [{"from": peers}], "egress": [{"to": peers}]});
            policy(own, spec)
        };
        self.cluster.apply_all(&[only("a", "c"), only("c", "a")])?;
        // 28 is curl's status after its time limit. The allowed paths come last, when the policies are in force.
        for (what, client, (address, port), status) in [
            ("into a pod, same node", b, (a.address, 80), 28),
            ("into a pod by its ClusterIP, same node", b, service(21), 28),
            ("into a pod by its ClusterIP, other node", b, service(23), 28),
            ("into a pod by its NodePort", outside, (at_1, 30_021), 28),
            ("into a pod by its NodePort, Local", outside, (at_1, 31_021), 28),
            ("out of a pod to a ClusterIP", a, service(22), 28),
            ("out of a pod to the outside", a, (outside.address, 80), 28),
            ("allowed pod", a, (c.address, 80), 0),
            ("allowed ClusterIP", a, service(23), 0),
            ("allowed ClusterIP, the other way", c, service(21), 0),
            ("its own ClusterIP", a, service(21), 0),
        ] {
            for server in self
                .cluster
                .profile
                .versions()
                .iter()
                .map(|version| version.at(address, port))
            {
                let get = format!(
                    "{CURL} --output /dev/null http://{server}/cgi-bin/source && echo status 0 || echo status $?"
                );
                self.expect(client, &get, &format!("status {status}\n"))
                    .with_context(|| format!("with policies, {what}"))?;
            }
        }
        self.cluster.wait(
            "kubectl --namespace kube-system logs --selector name=weave-net --tail -1 |
                 grep 'denied tcp/80 from default/b .* to default/a .* isolated by default/a'",
        )?;
        let newest = self
            .cluster
            .profile
            .versions()
            .iter()
            .max()
            .context("the cluster has no IP")?;
        let (service, node) = (newest.of(service(21).0), c.host.address()?);
        for (line, expected) in [
            (
                format!("{} {service}", newest.of(b.address)),
                "policies allow 0 of its 1 ready pods",
            ),
            (
                format!("{} {service}", newest.of(c.address)),
                "policies allow 1 of its 1 ready pods",
            ),
            (
                format!("{node} {}", a.address),
                "whose packets to containers come from",
            ),
        ] {
            // `why` asks the API server, which may miss its time limit on a busy machine.
            wait_for(&format!("why {line} says {expected:?}"), PATIENCE, || {
                let why = self
                    .cluster
                    .ctl(a.host, &format!("why {line} tcp/80 2>&1 || true"))?;
                ensure!(why.contains(expected), "{why}");
                Ok(Look::Done(()))
            })?;
        }
        println!("policies judge pods, ClusterIPs and NodePorts by their real ends");
        further().context("with policies")?;
        self.cluster.sh("kubectl delete networkpolicies --all").map(drop)
    }

    /// Returns `a`, `b` and `c`
    pub(super) const fn pods(&self) -> &[Place<'a>; 3] {
        &self.pods
    }

    /// Repeats a command until its output has this text; kube-proxy may not have written its rules yet
    fn expect(&self, place: &Place<'_>, command: &str, expected: &str) -> Result<()> {
        let look = || {
            let printed = self
                .cluster
                .on(place.host, &format!("{}{command}", place.prefix))?;
            ensure!(printed.contains(expected), "it has printed {printed:?}");
            Ok(Look::Done(()))
        };
        wait_for(
            &format!("`{command}` at {} prints {expected:?}", place.address),
            PATIENCE,
            look,
        )
        .map(drop)
    }

    fn gateway(&self, pod: &Place<'_>) -> Result<Ipv4Addr> {
        let route = self
            .cluster
            .on(pod.host, &format!("{}ip route show default", pod.prefix))?;
        Ok(route
            .split(' ')
            .nth(2)
            .context("the pod has no default route")?
            .parse()?)
    }
}

impl<'a> Place<'a> {
    fn of_host(host: &'a Host) -> Result<Self> {
        Ok(Self {
            host,
            prefix: String::new(),
            namespace: String::new(),
            address: host.address()?,
        })
    }

    fn of_pod(cluster: &Cluster, name: &str, host: &'a Host) -> Result<Self> {
        let address = cluster.sh(&format!(
            "kubectl get pod {name} --output jsonpath={{.status.podIP}}"
        ))?;
        let search = format!(
            "for file in /run/netns/cni-*; do ! nsenter --net=$file ip address | grep -q ' {address}/' || echo $file; done"
        );
        let namespace = cluster.on(host, &search)?.trim().to_owned();
        Ok(Self {
            host,
            prefix: format!("nsenter --net={namespace} "),
            namespace,
            address: address.parse()?,
        })
    }
}

pub(super) fn service(name: &str, app: &str, mut spec: Value) -> Value {
    spec["selector"] = json!({"app": app});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
}
