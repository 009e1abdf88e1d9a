//! A real Kubernetes on hosts of the lab, without a network for its pods.
//!
//! ```text
//!  outside ── control (etcd, API server, controllers, scheduler; the nodes' router) ──┬── node1 (containerd 1.6)
//!                                                                                     └── node2 (1.7 or later) …
//! ```
//! `cargo xtask` downloads the programs.

mod api;
mod etcd;
mod guest;
mod node;
mod plugin_calls;
mod profile;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

pub use self::api::Api;
use self::guest::Guest;
pub use self::node::Proxy;
pub use self::plugin_calls::PluginCalls;
pub use self::profile::Profile;
use crate::command::{Finished, run};
use crate::download::downloaded;
use crate::inside;
use crate::namespace::Namespace;
use crate::parallel::at_once;
use crate::requirement::Skip;
use crate::service::Service;
use crate::topology::{ETHERNET, Host, Lab};
use crate::wait::{Look, wait_for};
use crate::weave::program;

/// Time limit for a change of the cluster on a busy machine
pub const PATIENCE: Duration = Duration::from_secs(420);

/// Limits of the time between two looks at the cluster
const SHORTEST_PAUSE: Duration = Duration::from_millis(700);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Errors of kubectl after the fixed time limits of a handshake and of a write, which a starved API server misses
const STARVED: [&str; 3] = [
    "TLS handshake timeout",
    "Error from server (Timeout)",
    "etcdserver: request timed out",
];

/// Directory of the manifest and the chart
pub const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/kubernetes");

/// Functions of the shell that pack images
const IMAGES: &str = include_str!("images.sh");

/// The cluster
#[derive(Debug)]
pub struct Cluster {
    /// Host of the control plane
    pub control: Host,
    /// Host beyond the router, with no route to pods
    pub outside: Host,
    /// Hosts that are nodes, or can become nodes
    pub nodes: Vec<Host>,
    /// Its ranges and files
    pub profile: Profile,
    proxy: Proxy,
    tools: PathBuf,
    api_server: Option<Service>,
    others: Vec<Service>,
    guest: Option<Guest>,
}

/// A running pod
#[derive(Debug, Clone)]
pub struct Pod {
    /// Its address
    pub address: Ipv4Addr,
    /// Its network namespace
    pub namespace: Namespace,
}

impl Cluster {
    /// Starts the control plane and `running` nodes; `spare` further hosts can [join](Self::boot) later
    pub fn start(lab: &mut Lab, running: usize, spare: usize, proxy: Proxy) -> Result<Self> {
        Self::start_as(Profile::Prepared, lab, running, spare, proxy)
    }

    /// Like [`Self::start`], with the settings of a profile
    pub fn start_as(
        profile: Profile,
        lab: &mut Lab,
        running: usize,
        spare: usize,
        proxy: Proxy,
    ) -> Result<Self> {
        let tools =
            downloaded("WEAVE_KUBERNETES", "kubernetes").filter(|tools| tools.join("bin/kubelet").exists());
        let tools = tools
            .ok_or_else(|| Skip("Kubernetes is not downloaded; cargo xtask test does it on x86-64".into()))?;
        let nodes = (1..=running + spare).map(|number| lab.host(&format!("node{number}")));
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        let (control, outside) = (lab.router("control")?, lab.host("outside")?);
        lab.segment(&nodes.iter().chain([&control]).collect::<Vec<_>>(), ETHERNET)?;
        lab.link(&control, &outside, ETHERNET)?;
        if profile == Profile::DualStack {
            nodes
                .iter()
                .chain([&control, &outside])
                .try_for_each(Host::add_ipv6)?;
            control
                .namespace()
                .output(&["sysctl", "net.ipv6.conf.all.forwarding=1"])?;
        }
        for host in nodes.iter().chain([&outside]) {
            for router in profile.addresses(control.address_for(host)?) {
                host.namespace()
                    .ip(&["route", "add", "default", "via", &router])?;
            }
        }
        // An error from the router would look like a refusal by kube-proxy.
        for range in profile.service_range().split(',') {
            control.namespace().ip(&["route", "add", "blackhole", range])?;
        }
        let directory = control.files().join("boot");
        fs::create_dir_all(&directory)?;
        inside::boot(&control, &directory)?;
        let mut cluster = Self {
            control,
            outside,
            nodes,
            profile,
            proxy,
            tools,
            api_server: None,
            others: Vec::new(),
            guest: None,
        };
        cluster.sh(&format!("{IMAGES}\n{}", include_str!("prepare.sh")))?;
        cluster.found(running)?;
        Ok(cluster)
    }

    /// Makes a new cluster of the same machines, which keep their disks, as `kubeadm reset` and `kubeadm init` do
    pub fn found_again(&mut self) -> Result<()> {
        self.nodes.iter().try_for_each(node::power_off)?;
        self.kill_api_server()?;
        for service in self.others.drain(..) {
            service.end(Signal::SIGKILL, PATIENCE)?;
        }
        self.control.sh("rm -r /run/etcd")?;
        self.found(self.nodes.len())
    }

    /// Starts the control plane with an empty database, and this many nodes
    fn found(&mut self, running: usize) -> Result<()> {
        self.start_etcd()?;
        self.start_api_server()?;
        let common = "--kubeconfig=@/kubeconfig --leader-elect=false --secure-port=0";
        let controllers = format!(
            "{common} --root-ca-file=@/ca.crt --service-account-private-key-file=@/accounts.key \
             --flex-volume-plugin-dir=/run/flex {}",
            self.profile.node_ranges()
        );
        self.others
            .push(self.serve("kube-controller-manager", &controllers)?);
        self.others.push(self.serve("kube-scheduler", common)?);
        self.boot(&self.nodes[..running])?;
        self.wait("kubectl get serviceaccount default")?;
        self.profile
            .proxy_settings()
            .map_or(Ok(()), |map| self.apply_all(&[map]))
    }

    /// Boots these hosts as nodes, with the disks that they have had, and waits for their Node objects
    pub fn boot(&self, hosts: &[Host]) -> Result<()> {
        // By this thread: the end of another one would be theirs.
        hosts.iter().try_for_each(node::power_on)?;
        at_once(hosts, |host| {
            node::start(self, host)?;
            self.wait(&format!("kubectl get node {}", host.name()))
        })
        .map(drop)
    }

    /// Boots a spare host as a node in a virtual machine, and waits for its Node object
    pub fn boot_guest(&mut self, host: &Host) -> Result<()> {
        self.guest = Some(Guest::start(self, host)?);
        self.wait(&format!("kubectl get node {}", host.name())).map(drop)
    }

    /// Runs a shell script on a host, also on the virtual machine; returns its output
    pub fn on(&self, host: &Host, script: &str) -> Result<String> {
        match self
            .guest
            .as_ref()
            .filter(|guest| guest.host.name() == host.name())
        {
            Some(guest) => guest.sh(&self.control, script),
            None => host.sh(script),
        }
    }

    /// Keeps the logs of the DaemonSet's present pods for the diagnosis; kubelet deletes them with their pods
    pub fn retain_logs(&self) {
        let link =
            "mkdir -p /var/log/old-pods && cp -aln /var/log/pods/kube-system_weave-net-* /var/log/old-pods";
        for node in &self.nodes {
            let _best_effort = self.on(node, link);
        }
    }

    /// Starts the kube-proxy of a node again in this mode, and waits until it has replaced its rules
    pub fn change_proxy(&self, node: &Host, mode: Proxy) -> Result<()> {
        let mode = mode.name();
        let change = format!(
            "grep -qx {mode} /run/proxy-mode || {{ echo {mode} >/run/proxy-mode; kill $(cat /run/proxy.pid); }}"
        );
        self.on(node, &change)?;
        let ask = format!(
            "get() {{ curl --noproxy '*' --silent --fail http://127.0.0.1:10249/$1; }}; sleep 1
             get proxyMode | grep -x {mode}
             get metrics | grep '^kubeproxy_sync_proxy_rules_duration_seconds_count.*IPv4.* [1-9]'"
        );
        wait_for(&ask, self.patience(), || {
            self.on(node, &format!("set -e; {ask}")).map(Look::Done)
        })
        .map(drop)
    }

    /// Gives all nodes the image of weave-kube with the programs in this directory
    pub fn add_image(&self, version: &str, programs: &Path) -> Result<()> {
        self.sh(&format!(
            "{IMAGES}\npack_weave_kube {version} '{}'",
            programs.display()
        ))?;
        let import = format!(
            "ctr --namespace k8s.io image import {}/images/weave-kube.tar",
            self.files().display()
        );
        self.nodes.iter().try_for_each(|node| node.sh(&import).map(drop))
    }

    /// Cuts the power of a node
    pub fn power_off(&self, host: &Host) -> Result<()> {
        node::power_off(host)
    }

    /// Starts the API server, and waits until it is ready
    pub fn start_api_server(&mut self) -> Result<()> {
        let line = format!(
            "--etcd-servers=http://127.0.0.1:2379 --advertise-address={} --service-cluster-ip-range={} \
             --tls-cert-file=@/api.crt --tls-private-key-file=@/api.key --token-auth-file=@/tokens.csv \
             --authorization-mode=RBAC --service-account-key-file=@/accounts.key \
             --service-account-signing-key-file=@/accounts.key --service-account-issuer=https://kubernetes.default.svc \
             --allow-privileged --kubelet-preferred-address-types=InternalIP \
             --feature-gates=SizeBasedListCostEstimate=false",
            self.control.address()?,
            self.profile.service_range()
        );
        self.api_server = Some(self.serve("kube-apiserver", &line)?);
        self.wait("kubectl get --raw /readyz").map(drop)
    }

    /// Kills the API server
    pub fn kill_api_server(&mut self) -> Result<()> {
        let server = self.api_server.take().context("the API server does not run")?;
        server.end(Signal::SIGKILL, PATIENCE)
    }

    /// Runs a shell script of an administrator, who has kubectl, helm, and the variable `PACKAGING`
    ///
    /// The script runs again if the API server was too slow for a fixed time limit.
    pub fn shell(&self, script: &str) -> Result<Finished> {
        let end = Instant::now() + self.patience();
        loop {
            let finished = self.shell_once(script)?;
            let is_starved = STARVED.iter().any(|error| finished.stderr.contains(error));
            if finished.status.success() || !is_starved || Instant::now() >= end {
                return Ok(finished);
            }
        }
    }

    fn shell_once(&self, script: &str) -> Result<Finished> {
        let (files, programs) = (self.control.files(), program("weave-kube")?);
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = self.control.command("env");
        command.arg("--chdir").arg(files).args(["sh", "-e", "-c", script]);
        command.env("PATH", format!("{}/bin:{path}", self.tools.display()));
        command
            .env("HOME", files)
            .env("KUBECONFIG", files.join("kubeconfig"));
        command
            .env("API", self.control.address()?.to_string())
            .env("PACKAGING", PACKAGING)
            .envs(self.profile.variables());
        command.env("PROGRAMS", programs.parent().unwrap_or(files));
        // The machine's proxy for downloads does not lead to the lab.
        command.env("NO_PROXY", "*").env("no_proxy", "*");
        run(command, self.patience())
    }

    /// Like [`Self::shell`], but fails unless the script succeeds; returns its output
    pub fn sh(&self, script: &str) -> Result<String> {
        self.shell(script)?.ok()
    }

    /// Repeats a script until it succeeds; returns its output
    pub fn wait(&self, script: &str) -> Result<String> {
        let look = || {
            let begun = Instant::now();
            // Each kubectl takes the CPU from the cluster, in a guest for half a second.
            let pause = || (3 * begun.elapsed()).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            let output = self
                .sh(script)
                .inspect_err(|_not_yet| std::thread::sleep(pause()));
            output.map(Look::Done)
        };
        Ok(wait_for(script, self.patience(), look)?.0)
    }

    /// Creates or changes the objects of this YAML
    pub fn apply(&self, yaml: &str) -> Result<()> {
        let file = self.control.files().join("objects.yaml");
        fs::write(file, yaml)?;
        // To validate a list, kubectl has the server render its whole OpenAPI document, which takes a guest minutes.
        self.sh("kubectl apply --validate=false --filename objects.yaml")
            .map(drop)
    }

    /// Creates or changes these objects
    pub fn apply_all(&self, objects: &[Value]) -> Result<()> {
        self.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())
    }

    /// Waits until each node has a ready pod of the newest DaemonSet, and no other
    pub fn wait_for_network(&self) -> Result<()> {
        self.sh("kubectl --namespace kube-system rollout status daemonset weave-net")
            .map(drop)
    }

    /// Creates CoreDNS on the first node
    pub fn add_dns(&self) -> Result<()> {
        self.add_dns_with("")
    }

    /// Like [`Self::add_dns`], with a further line in its Corefile
    pub fn add_dns_with(&self, line: &str) -> Result<()> {
        self.wait("kubectl --namespace kube-system get serviceaccount default")?;
        let objects = include_str!("dns.yaml").replace("@TOOLS@", &self.tools.to_string_lossy());
        let objects = objects.replace("@MORE@", line).replace(
            "@ADDRESSES@",
            &self.profile.addresses(self.profile.service(10)).join("\", \""),
        );
        self.apply(&objects.replace("@ADDRESS@", &self.profile.service(10).to_string()))
    }

    /// Waits until a pod runs, and returns it
    pub fn pod(&self, name: &str) -> Result<Pod> {
        self.pod_in("default", name)
    }

    /// Like [`Self::pod`], in any namespace
    pub fn pod_in(&self, namespace: &str, name: &str) -> Result<Pod> {
        let script = format!("kubectl --namespace {namespace} exec {name} -- readlink /proc/self/ns/net");
        let link = self.wait(&script)?;
        let namespace = self.control.namespace().adopt_printed(name, &link)?;
        let addresses = namespace.addresses("eth0")?;
        let address = addresses.first().and_then(|address| address.split('/').next());
        Ok(Pod {
            address: address.context("the pod has no address")?.parse()?,
            namespace,
        })
    }

    /// Runs `weavectl` in the pod of a node; returns its output
    pub fn ctl(&self, node: &Host, line: &str) -> Result<String> {
        self.sh(&format!(
            "kubectl --namespace kube-system exec {} -- weavectl {line}",
            Self::pod_of(node)
        ))
    }

    /// Returns the shell's words for the name of the DaemonSet's newest pod on a node
    pub fn pod_of(node: &Host) -> String {
        format!(
            "$(kubectl --namespace kube-system get pods --selector name=weave-net --field-selector spec.nodeName={} \
             --sort-by .metadata.creationTimestamp --output name | tail -1)",
            node.name()
        )
    }

    /// Returns the directory of the downloaded programs
    pub fn tools(&self) -> &Path {
        &self.tools
    }

    /// Starts a program of the control plane; `@` stands for the directory of the cluster's files
    fn serve(&self, name: &'static str, line: &str) -> Result<Service> {
        let line = line.replace('@', &self.control.files().to_string_lossy());
        let line: Vec<&str> = line.split_whitespace().collect();
        Service::start(&self.control, name, &self.tools.join("bin").join(name), &line)
    }

    const fn patience(&self) -> Duration {
        match self.guest {
            Some(_) => guest::PATIENCE,
            None => PATIENCE,
        }
    }

    fn files(&self) -> &Path {
        self.control.files()
    }
}

impl Drop for Cluster {
    /// Keeps the logs of the DaemonSet's pods for the diagnosis
    fn drop(&mut self) {
        for node in &self.nodes {
            node::keep_logs(node);
        }
        if let Some(guest) = &self.guest {
            let _best_effort = guest.sh(&self.control, &node::copying_logs(&guest.host));
        }
    }
}

/// Returns a pod that sleeps on a node, with the label `app`
pub fn sleeper(name: &str, node: &Host) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "nodeSelector": {"kubernetes.io/hostname": node.name()}, "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "main", "image": "busybox:lab"}],
        },
    })
}
