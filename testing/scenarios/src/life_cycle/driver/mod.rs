//! The real hosts, on which the steps happen.

mod containers;
mod hosts;
mod machine;
mod outside;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use api::catalog;
use lab::command::Background;
use lab::fault::Fault;
use lab::ipv6::IpVersion;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::weave::usual_path;
use serde_json::{Value, json};

use self::hosts::partner_of;
use self::machine::Machine;
use self::outside::Outside;
use super::model::promises::LOW_PORT;
use super::model::{Link, Model};
use super::step::{
    Alias, ContainerId, Direction, HOSTS, HostEvent, HostId, Isolation, Ports, Rule, ServiceId, Step,
};
use super::symptom::Symptom;
use super::traffic::{Addresses, addresses_in};
use crate::cni::Runtime;
use crate::faults::reports::full_status;
use crate::policies::{app, apply_with, policy};

/// Time limit for a command, and for the network to follow a step, on a very busy machine
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// The hosts of a lab
#[derive(Debug)]
pub(crate) struct Driver<'lab> {
    lab: &'lab mut Lab,
    machines: BTreeMap<HostId, Machine>,
    /// The running containers outside Docker
    namespaces: BTreeMap<ContainerId, Container>,
    /// For each of them, a process that its host sees
    processes: BTreeMap<ContainerId, Background>,
    cuts: Vec<Fault>,
    /// Hosts on which a trial container was meant to fail; they rightly report that until it has started
    failed_trials: BTreeSet<HostId>,
    pub(crate) outside: Outside,
}

impl<'lab> Driver<'lab> {
    /// Creates the network of [`Model::new`] in an empty lab, with Docker only where these steps use it
    pub(crate) fn create(lab: &'lab mut Lab, steps: &[Step]) -> Result<Self> {
        let mut machines = BTreeMap::new();
        for id in HOSTS {
            let host = lab.host(&id.to_string())?;
            Runtime::new(&host)?;
            let needs_docker = steps.iter().any(|step| uses_docker(*step, id));
            machines.insert(id, Machine::new(id, host, needs_docker));
        }
        let server = lab.host("outside")?;
        let mut hosts: Vec<&Host> = machines.values().map(|machine| &machine.host).collect();
        hosts.push(&server);
        lab.segment(&hosts, ETHERNET)?;
        let mut driver = Self {
            lab,
            machines,
            namespaces: BTreeMap::new(),
            processes: BTreeMap::new(),
            cuts: Vec::new(),
            failed_trials: BTreeSet::new(),
            outside: Outside::create(&server)?,
        };
        // As in the quick start: the first host has no target.
        for host in HOSTS {
            driver.machine(host).power_on()?;
            match host == HOSTS[0] {
                true => driver.machine(host).launch(None)?,
                false => driver.join(host)?,
            }
        }
        driver.wait_for_paths(&Model::new())?;
        for host in HOSTS {
            // A host gets addresses with its first container.
            driver.start_trial_container(host)?;
            driver.machine(host).start_docker()?;
        }
        Ok(driver)
    }

    /// Does a step that the model allows; returns the symptoms that only the step itself can see
    pub(crate) fn perform(&mut self, step: Step, model: &Model) -> Result<Vec<Symptom>> {
        let done = match step {
            Step::Host(HostEvent::PowerOn, host) if model.hosts[&host].has_damaged_state => {
                return self.power_on_damaged(host);
            }
            Step::Start(container, spec) => self.start(container, spec),
            Step::Container(event, container) => self.change_container(event, container, model),
            Step::Damage(container) => self.damage(container, model),
            Step::Label(container, app) => self.label(container, model.containers[&container].spec, app),
            Step::AddName(container, alias) => self.change_name("dns-add", container, alias, model),
            Step::RemoveName(container, alias) => self.change_name("dns-remove", container, alias, model),
            Step::ApplyPolicy(host, isolation, rule) => apply_with(
                self.host(host),
                &["--whole-container"],
                &[manifest(isolation, rule)],
            )
            .map(drop),
            Step::DeletePolicy(host, isolation) => {
                self.machines[&host].ctl(&["policy", "delete", &policy_name(isolation)])
            }
            // Their rules follow the addresses of the servers, so each check writes them.
            Step::SetService(..) | Step::DeleteService(_) => Ok(()),
            Step::Advertise(host) => self.machine(host).advertise(),
            Step::Host(event, host) => self.change_host(event, host, model),
            Step::Wait(seconds) => {
                std::thread::sleep(Duration::from_secs(seconds.into()));
                Ok(())
            }
        };
        done.map(|()| Vec::new())
    }

    pub(crate) fn host(&self, host: HostId) -> &Host {
        &self.machines[&host].host
    }

    /// Waits until the hosts that can meet use fastdp, on which the promises about the next step depend
    pub(crate) fn wait_for_paths(&self, model: &Model) -> Result<()> {
        for host in HOSTS {
            for other in host.others().filter(|other| model.link(host, *other) == Link::Up) {
                self.host(host)
                    .wait_path(self.host(other), usual_path(), PATIENCE)?;
            }
        }
        Ok(())
    }

    /// Writes the rules of the Services where they differ, as kube-proxy does
    pub(crate) fn write_services(&mut self, model: &Model, addresses: &Addresses) -> Result<()> {
        let mut rules = String::new();
        for (service, server) in &model.services {
            if let Some(server) = addresses.get(server) {
                for (family, version) in ["ip", "ip6"].into_iter().zip(IpVersion::ALL) {
                    let [service, server] =
                        [service_address(*service), *server].map(|address| version.of(address));
                    writeln!(rules, "{family} daddr {service} dnat {family} to {server}")?;
                }
            }
        }
        // Nothing may leave by a default route for a Service without a server.
        let table = format!(
            "table inet proxy\ndelete table inet proxy\ntable inet proxy {{ chain services {{\n\
             type nat hook prerouting priority -100\n{rules}ip daddr 10.96.0.0/16 drop\n\
             ip6 daddr fd00:96::/112 drop\n}}\n}}"
        );
        for host in HOSTS
            .into_iter()
            .filter(|host| host.has_services() && model.hosts[host].is_on)
        {
            let machine = self.machine(host);
            if machine.service_rules.as_ref() != Some(&table) {
                machine.host.namespace().output(&["nft", &table])?;
                machine.service_rules = Some(table.clone());
            }
        }
        Ok(())
    }

    /// Asks a host for the address of a new container on another host, which it has to refuse
    pub(crate) fn contest_address(&mut self, host: HostId) -> Result<Vec<Symptom>> {
        self.with_trial_container(partner_of(host), "net:default", |driver, address| {
            let address = address.context("a new container gets no address")?;
            driver.with_trial_container(host, &format!("{address}/12"), |_driver, granted| {
                Ok(Vec::from_iter(match granted {
                    Ok(address) => Some(Symptom::Granted { host, address }),
                    Err(refusal) => undecided(host, &refusal.to_string()),
                }))
            })
        })
    }

    /// Returns the errors and warnings of all hosts, after it has repeated the starts that were meant to fail
    pub(crate) fn false_alarms(&mut self) -> Result<Vec<Symptom>> {
        while let Some(&host) = self.failed_trials.first() {
            self.start_trial_container(host)?;
            self.failed_trials.remove(&host);
        }
        // Other tests on the same machine can cause these.
        let of_the_machine = [catalog::LASTING_DROPS.id, catalog::CPU_THROTTLED.id];
        let mut alarms = Vec::new();
        for host in HOSTS {
            let status = full_status(self.host(host))?;
            let problems = status
                .found()
                .filter(|problem| !of_the_machine.contains(&problem.code.as_str()));
            alarms.extend(problems.map(|problem| Symptom::FalseAlarm {
                host,
                problem: format!("{}: {}: {}", problem.code, problem.subject, problem.message),
            }));
        }
        Ok(alarms)
    }

    /// Returns true if `weavectl status` says ok on all hosts whose weaved runs
    pub(crate) fn is_status_ok(&self, model: &Model) -> bool {
        let mut running = HOSTS.into_iter().filter(|host| model.hosts[host].runs_weaved);
        running.all(|host| self.machines[&host].ctl(&["status", "--check"]).is_ok())
    }

    fn start_trial_container(&mut self, host: HostId) -> Result<()> {
        self.with_trial_container(host, "net:default", |_driver, address| {
            address.map(drop).context("a new container gets no address")
        })
    }

    /// Attaches a container for the time of a function, which gets the address of its interface, or the refusal
    fn with_trial_container<T>(
        &mut self,
        host: HostId,
        wanted: &str,
        act: impl FnOnce(&mut Self, Result<Ipv4Addr>) -> Result<T>,
    ) -> Result<T> {
        let container = self.lab.container(&format!("trial-{host}"))?;
        let namespace = container.namespace();
        let attached = self.machines[&host].ctl(&["attach", "--without-dns", wanted, namespace.name()]);
        let is_attached = attached.is_ok();
        let address = attached.and_then(|()| addresses_in(&namespace.path())?.pop().context("no address"));
        let result = act(self, address);
        if is_attached {
            self.machines[&host].ctl(&["detach", namespace.name()])?;
        }
        container.end()?;
        result
    }

    fn change_name(&self, command: &str, container: ContainerId, alias: Alias, model: &Model) -> Result<()> {
        let spec = model.containers[&container].spec;
        let name = self.name_for_weavectl(container, spec);
        self.machines[&spec.host].ctl(&[command, &name, &format!("--hostname={alias}")])
    }

    fn machine(&mut self, host: HostId) -> &mut Machine {
        self.machines.get_mut(&host).expect("a step has a known host")
    }
}

/// Returns the address of a Service
pub(crate) fn service_address(service: ServiceId) -> Ipv4Addr {
    let [high, low] = service.0.to_be_bytes();
    Ipv4Addr::new(10, 96, high, low)
}

/// Returns a symptom if `attach` has waited, and has not found the owner in the end
fn undecided(host: HostId, refusal: &str) -> Option<Symptom> {
    let answer = refusal.lines().last()?.trim().to_owned();
    let names_owner = answer.contains("belongs to host") || answer.contains("is in use");
    (refusal.contains("waiting for an address") && !names_owner)
        .then_some(Symptom::Undecided { host, answer })
}

fn uses_docker(step: Step, subject: HostId) -> bool {
    let starts_container =
        matches!(step, Step::Start(_, spec) if spec.host == subject && spec.way.is_docker());
    let ends_agent =
        matches!(step, Step::Host(HostEvent::StopAgent | HostEvent::KillAgent, host) if host == subject);
    starts_container || ends_agent
}

fn policy_name(isolation: Isolation) -> String {
    format!("{}-{}", isolation.app, isolation.direction)
}

fn manifest(isolation: Isolation, rule: Rule) -> Value {
    let (policy_type, peers) = match isolation.direction {
        Direction::Ingress => ("Ingress", "from"),
        Direction::Egress => ("Egress", "to"),
    };
    let mut allowed = json!({peers: [{"podSelector": app(&rule.peer.to_string())}]});
    if rule.ports == Ports::Low {
        allowed["ports"] = json!([{"port": LOW_PORT}]);
    }
    let mut spec = json!({"podSelector": app(&isolation.app.to_string()), "policyTypes": [policy_type]});
    spec[isolation.direction.to_string()] = json!([allowed]);
    let mut manifest = policy(&policy_name(isolation), spec);
    if rule.ports == Ports::AllAndSite {
        manifest["metadata"]["annotations"] = json!({"weave.works/egress-domains": outside::NAME});
    }
    manifest
}
