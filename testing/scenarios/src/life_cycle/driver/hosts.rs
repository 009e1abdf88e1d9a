//! The steps of hosts.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use api::ProblemKind;
use lab::fault::{Fault, Traffic, cut};
use lab::wait::wait_until;
use nix::sys::signal::Signal;

use super::{Driver, PATIENCE};
use crate::life_cycle::model::Model;
use crate::life_cycle::step::{HOSTS, HostEvent, HostId};
use crate::life_cycle::symptom::Symptom;

/// Time for which an operator watches the status of a host that has lost its peers
const WATCHING: Duration = Duration::from_secs(10);

impl Driver<'_> {
    pub(super) fn change_host(&mut self, event: HostEvent, host: HostId, model: &Model) -> Result<()> {
        let machine = self.machine(host);
        match event {
            HostEvent::StopWeaved => machine.ctl(&["stop"]),
            HostEvent::KillWeaved => machine.host.kill_weaved(),
            HostEvent::StartWeaved => machine.launch(None),
            HostEvent::RestartWeaved => machine.ctl(&["restart"]),
            HostEvent::StopAgent => machine.docker()?.end_agent(Signal::SIGTERM),
            HostEvent::KillAgent => machine.docker()?.end_agent(Signal::SIGKILL),
            HostEvent::StartAgent => machine.docker()?.start_agent(&[]),
            HostEvent::CutOff => self.cut_off(host),
            HostEvent::FollowAdvice => self.follow_advice(host),
            HostEvent::Reconnect => self.reconnect(),
            HostEvent::PowerOff | HostEvent::Destroy => self.power_off(host, model),
            HostEvent::DamageState => machine.damage_state(),
            HostEvent::PowerOn => {
                machine.power_on()?;
                machine.launch(None)?;
                machine.start_docker()
            }
            HostEvent::LoseState => {
                machine.host.kill_weaved()?;
                fs::remove_dir_all(machine.host.state_dir())?;
                let former = machine.peer_name()?;
                self.join(host)?;
                self.machines[&partner_of(host)].remove_peer(former)
            }
            HostEvent::Replace => {
                self.power_off(host, model)?;
                self.remove_former_peer(host)?;
                self.machine(host).erase_disk()?;
                self.machine(host).power_on()?;
                self.join(host)?;
                self.machine(host).start_docker()
            }
        }
    }

    /// Boots a host with a damaged state before its link is back; the host stays cut off if it has a symptom
    pub(super) fn power_on_damaged(&mut self, host: HostId) -> Result<Vec<Symptom>> {
        self.remove_former_peer(host)?;
        // Otherwise it is a race with the peers, which still dial its address.
        self.cut_off(host)?;
        self.machine(host).power_on()?;
        self.machine(host).launch_with_damaged_state()?;
        let mut symptoms = self.contest_address(host)?;
        self.failed_trials.insert(host);
        // Without its peers, it is right to wait.
        symptoms.retain(|symptom| !matches!(symptom, Symptom::Undecided { .. }));
        if symptoms.is_empty() {
            self.reconnect()?;
            self.machine(host).start_docker()?;
        }
        Ok(symptoms)
    }

    /// Launches a weaved without a state, with one other host as its target
    pub(super) fn join(&mut self, host: HostId) -> Result<()> {
        let peer = self.host(partner_of(host)).clone();
        self.machine(host).launch(Some(&peer))
    }

    fn cut_off(&mut self, host: HostId) -> Result<()> {
        let cuts = host
            .others()
            .map(|other| cut(self.host(host), self.host(other), Traffic::All));
        self.cuts = cuts.collect::<Result<_>>()?;
        Ok(())
    }

    fn reconnect(&mut self) -> Result<()> {
        self.cuts.drain(..).try_for_each(Fault::heal)
    }

    fn power_off(&mut self, host: HostId, model: &Model) -> Result<()> {
        self.machine(host).power_off()?;
        // The rules of a cut may be among those that the kernel forgets.
        self.reconnect()?;
        self.machine(host).clear_kernel()?;
        let mut residents = model
            .all_running()
            .chain(model.displaced())
            .filter(|container| model.host_of(*container) == host);
        residents.try_for_each(|container| self.end_namespace(container))
    }

    /// Removes the peer that a host was before it lost its key, as the manual says
    fn remove_former_peer(&self, host: HostId) -> Result<()> {
        let former = self.machines[&host].peer_name()?;
        self.machines[&partner_of(host)].remove_peer(former)
    }

    /// Does what the status of a host that is cut off says, unless that is to repair the link
    fn follow_advice(&self, host: HostId) -> Result<()> {
        let machine = &self.machines[&host];
        let is_alone = || Ok(machine.host.status()?.router.peers.total == 1);
        wait_until(&format!("{host} has lost its peers"), PATIENCE, is_alone)?;
        let advises_removal = || {
            let problems = machine.host.status()?.problems;
            Ok(problems
                .iter()
                .any(|problem| problem.kind == ProblemKind::AddressVoters))
        };
        if wait_until("an advice", WATCHING, advises_removal).is_err() {
            return Ok(());
        }
        let ipam = machine.host.ipam()?;
        let mut missing = ipam.unreachable();
        missing.try_for_each(|peer| machine.remove_peer(peer.name))
    }
}

/// Returns the host that another one joins, and on which its operator works
pub(super) fn partner_of(host: HostId) -> HostId {
    if host == HOSTS[0] { HOSTS[1] } else { HOSTS[0] }
}
