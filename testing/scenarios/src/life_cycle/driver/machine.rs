//! One real host: its power, its weaved, and its Docker.

use std::fs::{self, File};

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::command::Finished;
use lab::docker::Docker;
use lab::topology::Host;
use lab::wait::{Look, wait_for};
use model::PeerName;
use serde_json::Value;

use super::PATIENCE;
use super::outside::{GATEWAY, PREFIX, SOURCE};
use crate::life_cycle::step::HostId;
use crate::systemd::machine::forget_network;

/// Sockets of Docker's API, among the mounts of a host
pub(super) const DOCKERD: &str = "/run/docker.sock";
pub(super) const PROXY: &str = "/run/weave/docker.sock";

/// The file of weaved in its state directory
const STATE_FILE: &str = "weaved.redb";

/// Bytes that a power cut leaves of it
const TRUNCATED: u64 = 9000;

/// Removes the state that a booted kernel lacks, besides what [`forget_network`] removes; each part may be absent
const LEFTOVERS: &str = "tc qdisc del dev eth0 clsact; tc qdisc del dev eth0 ingress
for table in filter nat; do iptables-legacy -w -t $table -F; iptables-legacy -w -t $table -X; done
for version in -4 -6; do while ip $version rule del protocol 87; do :; done; done
for version in -4 -6; do
    ip $version rule | grep -o '^31[0-9]*' | xargs -rn1 ip $version rule del priority
done
iptables-legacy -w -P FORWARD ACCEPT";

/// A host of the walk
#[derive(Debug)]
pub(super) struct Machine {
    id: HostId,
    pub(super) host: Host,
    /// The walk needs its Docker, whose start takes long
    needs_docker: bool,
    docker: Option<Docker>,
    /// It has advertised the route, so each boot prepares it for that
    is_router: bool,
    /// Its Docker has the network of the project
    pub(super) has_project_network: bool,
    /// The same network as podman stores it, once the host has it
    pub(super) podman_network: Option<Value>,
    /// The rules for Services in its kernel
    pub(super) service_rules: Option<String>,
    /// Name of its weaved at the last launch
    peer_name: Option<PeerName>,
}

impl Machine {
    pub(super) fn new(id: HostId, host: Host, needs_docker: bool) -> Self {
        Self {
            id,
            host,
            needs_docker,
            docker: None,
            is_router: false,
            has_project_network: false,
            podman_network: None,
            service_rules: None,
            peer_name: None,
        }
    }

    /// Boots the host, which starts no program yet
    pub(super) fn power_on(&self) -> Result<()> {
        self.host.power_on()?;
        let resolv_conf = self.host.files().join("resolv.conf");
        fs::write(&resolv_conf, format!("nameserver {GATEWAY}\n"))?;
        self.host.sh(&format!(
            "mount --bind {} /etc/resolv.conf",
            resolv_conf.display()
        ))?;
        let namespace = self.host.namespace();
        if self.id.has_services() && !backend::is_openvswitch() {
            // As the installers of Kubernetes require.
            namespace.sysctl("bridge/bridge-nf-call-iptables", "1")?;
        }
        namespace.ip(&["link", "set", "eth0", "up"])?;
        if self.is_router {
            self.route_to_outside()?;
        }
        Ok(())
    }

    pub(super) fn advertise(&mut self) -> Result<()> {
        self.is_router = true;
        self.route_to_outside()?;
        self.ctl(&[
            "route",
            "advertise",
            PREFIX,
            "--selector=app=web",
            &format!("--source={SOURCE}"),
        ])
    }

    /// Cuts the power: no program says a last word
    pub(super) fn power_off(&mut self) -> Result<()> {
        self.host.namespace().ip(&["link", "set", "eth0", "down"])?;
        self.host.power_off();
        self.docker = None;
        Ok(())
    }

    /// Removes what a kernel does not have after a boot
    pub(super) fn clear_kernel(&mut self) -> Result<()> {
        let namespace = self.host.namespace();
        self.service_rules = None;
        if backend::is_openvswitch() {
            namespace.output(&["ovs-dpctl", "del-dp", "weave"])?;
        }
        namespace.run(&["sh", "-c", LEFTOVERS])?;
        namespace.ip(&["address", "flush", "to", &SOURCE.to_string()])?;
        forget_network(&self.host)
    }

    /// Gives a host without power an empty disk
    pub(super) fn erase_disk(&mut self) -> Result<()> {
        self.has_project_network = false;
        self.podman_network = None;
        if self.needs_docker {
            fs::remove_dir_all(self.host.files().join("docker"))?;
        }
        Ok(fs::remove_dir_all(self.host.state_dir())?)
    }

    pub(super) fn damage_state(&self) -> Result<()> {
        let file = File::options()
            .write(true)
            .open(self.host.state_dir().join(STATE_FILE))?;
        Ok(file.set_len(TRUNCATED)?)
    }

    /// Launches weaved as an operator does: with a peer the first time, and later without
    pub(super) fn launch(&mut self, peer: Option<&Host>) -> Result<()> {
        self.try_launch(peer)?.ok()?;
        self.note_peer_name()
    }

    /// Launches weaved, and does what the error about a damaged state says
    pub(super) fn launch_with_damaged_state(&mut self) -> Result<()> {
        let refusal = self.try_launch(None)?.refused()?;
        ensure!(refusal.contains("move it away"), "an unknown advice: {refusal}");
        let file = self.host.state_dir().join(STATE_FILE);
        fs::rename(&file, file.with_extension("damaged"))?;
        self.launch(None)
    }

    /// Starts Docker and weave-docker, if the walk needs them
    pub(super) fn start_docker(&mut self) -> Result<()> {
        if self.needs_docker {
            self.docker = Some(Docker::start_from_disk(&self.host)?);
            let look = || {
                self.call_docker(DOCKERD, "GET /networks/weave", None)
                    .map(Look::Done)
            };
            wait_for("Docker has the network weave", PATIENCE, look)?;
        }
        Ok(())
    }

    pub(super) fn peer_name(&self) -> Result<PeerName> {
        self.peer_name.context("weaved never ran")
    }

    pub(super) fn docker(&mut self) -> Result<&mut Docker> {
        self.docker.as_mut().context("Docker does not run")
    }

    /// Calls the API of Docker, since its command line takes a guest long to start
    pub(super) fn call_docker(&self, socket: &str, request: &str, body: Option<&Value>) -> Result<Value> {
        let request = request.replacen(' ', " /v1.41", 1);
        lab::http::call(&self.host.path_inside(socket)?, &request, body, PATIENCE)
    }

    /// Runs `weavectl`, which must succeed
    pub(super) fn ctl(&self, arguments: &[&str]) -> Result<()> {
        self.try_ctl(arguments)?.ok().map(drop)
    }

    /// Runs `weavectl`, with a time limit above those of its own
    pub(super) fn try_ctl(&self, arguments: &[&str]) -> Result<Finished> {
        self.host.weavectl_beside(arguments)?.wait(PATIENCE)
    }

    /// Runs `weavectl rmpeer` until the peer owns no addresses here; it is refused while the peer counts as reachable
    pub(super) fn remove_peer(&self, peer: PeerName) -> Result<()> {
        let removed = wait_for(&format!("{} removes {peer}", self.host), PATIENCE, || {
            let owners = self.host.ipam()?.owners;
            match owners.iter().find(|owner| owner.peer.name == peer) {
                Some(owner) if owner.reachable => Ok(Look::NotYet("it is reachable".to_owned())),
                Some(_) => self.ctl(&["rmpeer", &peer.to_string()]).map(Look::Done),
                None => Ok(Look::Done(())),
            }
        });
        removed.map(drop)
    }

    fn route_to_outside(&self) -> Result<()> {
        let namespace = self.host.namespace();
        namespace.sysctl("ipv4/ip_forward", "1")?;
        namespace
            .ip(&["route", "replace", PREFIX, "via", &GATEWAY.to_string()])
            .map(drop)
    }

    fn try_launch(&self, peer: Option<&Host>) -> Result<Finished> {
        let mut line = vec![
            format!("--state-dir={}", self.host.state_dir().display()),
            format!("--log-file={}", self.host.log_file().display()),
            format!("--nickname={}", self.id),
            lab::ipv6::PREFIX_FLAG.to_owned(),
            format!("--accept-routes={PREFIX}"),
        ];
        line.extend(self.id.has_services().then(|| "--kubernetes".to_owned()));
        // The others have the default, so multicast also passes between both kinds of hosts.
        line.extend((!self.id.has_services()).then(|| "--steering=on".to_owned()));
        line.extend(peer.map(Host::address).transpose()?.map(|peer| peer.to_string()));
        // The lab starts weave-docker as a service of its own, as systemd does.
        let mut arguments = vec!["launch", "--no-systemd", "--no-docker"];
        arguments.extend(line.iter().map(String::as_str));
        self.try_ctl(&arguments)
    }

    fn note_peer_name(&mut self) -> Result<()> {
        let look = || self.host.status().map(Look::Done);
        let (status, _took) = wait_for("weaved answers", PATIENCE, look)?;
        self.peer_name = Some(status.router.name);
        Ok(())
    }
}
