//! The limits of policies, for people: their gaps, and the verdict for the addresses that packets really have.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use api::{
    ApiError, Attempt, NAMESPACE_FROM_LABEL, PolicyEvent, PolicyExplanation, PolicyGap, PolicyName, Ruling,
};
use control::Directory;
use futures_util::future::join_all;
use model::PeerName;
use policy::{Direction, Identity, NAMESPACE_LABEL, OpenWay, check_name};

use super::{InForce, Policies};
use crate::driver::control_task::unix_ms;
use crate::peer_calls::Call;

/// Age up to which a dropped frame explains something, in milliseconds
const RECENT: u64 = 60_000;

/// Number of such frames in an answer
const FORGERIES: usize = 64;

/// Number of hosts that are asked for the sender of a foreign address, and the time for their answers
const ASKED: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(2);

impl Policies {
    /// Returns the containers of all hosts that policies protect less than it seems
    pub(crate) async fn gaps(&self) -> Result<Vec<PolicyGap>, ApiError> {
        let in_force = self.in_force();
        if in_force.world.of_network.is_empty() {
            return Ok(Vec::new());
        }
        Ok(in_force.gaps(&self.0.parts.control.directory().await?))
    }

    /// Returns the latest frames of this host's containers with a source that they must not use
    pub(crate) fn forgeries(&self) -> Vec<PolicyEvent> {
        let now = unix_ms();
        let latest = self.events().into_iter().rev();
        let recent = latest.filter(|event| event.is_forgery && event.unix_ms.abs_diff(now) < RECENT);
        recent.take(FORGERIES).collect()
    }

    /// Returns the verdict on a connection, with what the policies alone do not tell
    pub(crate) async fn explain(&self, attempt: Attempt) -> Result<PolicyExplanation, ApiError> {
        let in_force = self.in_force();
        let directory = self.0.parts.control.directory().await?;
        let mut explanation = in_force.explain(attempt, &directory);
        let attempt = explanation.verdict.attempt;
        let names = [
            &explanation.verdict.egress.name,
            &explanation.verdict.ingress.name,
        ]
        .map(Clone::clone);
        let gaps = in_force.gaps(&directory).into_iter();
        let gaps = gaps.filter(|gap| names.contains(&gap.container));
        explanation
            .notes
            .extend(gaps.map(|gap| format!("{}: {}", gap.container, gap.message)));
        let mut named = BTreeSet::new();
        for event in self.forgeries_near(&in_force, attempt).await {
            let is_of_end = names.contains(&event.subject)
                || event
                    .source
                    .is_some_and(|source| [attempt.from, attempt.to].contains(&source));
            if let Some(cause) = event
                .cause
                .filter(|_cause| is_of_end && named.insert(event.subject.clone()))
            {
                explanation.notes.push(format!(
                    "{}: frames were {}, because {cause}; weaved's --policy-exempt allows that to a container that \
                     no policy isolates",
                    event.subject, event.state
                ));
            }
        }
        Ok(explanation)
    }

    /// Asks the hosts of both ends; for an end that weaved has not given to anybody, also others
    async fn forgeries_near(&self, in_force: &InForce, attempt: Attempt) -> Vec<PolicyEvent> {
        let holders = [attempt.from, attempt.to].map(|address| in_force.host_of(address));
        let mut hosts: BTreeSet<PeerName> = holders.into_iter().flatten().collect();
        if holders.contains(&None) {
            hosts.extend(in_force.reports.keys().take(ASKED));
        }
        hosts.retain(|host| *host != self.0.parts.name && in_force.snapshot.reachable.contains(host));
        let ask = async |host| {
            let answer = Call::Forgeries.send::<Vec<PolicyEvent>>(&self.0.parts.control, host);
            tokio::time::timeout(TIMEOUT, answer).await.ok()?.ok()
        };
        let answers = join_all(hosts.into_iter().map(ask)).await;
        self.forgeries()
            .into_iter()
            .chain(answers.into_iter().flatten().flatten())
            .collect()
    }
}

impl InForce {
    fn host_of(&self, address: Ipv4Addr) -> Option<PeerName> {
        let mut reports = self.reports.iter();
        reports.find_map(|(host, report)| report.addresses().any(|it| it == address).then_some(*host))
    }

    fn gaps(&self, directory: &Directory) -> Vec<PolicyGap> {
        let mut gaps = Vec::new();
        for (host, report) in self
            .reports
            .iter()
            .filter(|_report| !self.world.of_network.is_empty())
        {
            let mut add = |kind, container: &str, message| {
                gaps.push(PolicyGap::new(
                    kind,
                    directory.peer(*host),
                    container.to_owned(),
                    message,
                ));
            };
            for way in report.details.iter().flat_map(|details| &details.open_ways) {
                if let Some(container) = self.world.workloads.get(&way.container) {
                    add("open_interface", &container.name, describe(way));
                }
            }
            for claim in &report.summary.claims {
                if let Identity::Container {
                    container,
                    labels: Some(labels),
                } = &claim.identity
                    && let Some((kind, message)) = namespace_gap(labels)
                {
                    add(kind, container, message);
                }
            }
            let covers_whole = |address| {
                let workload = self.world.workloads.get(&address)?;
                let directions = [Direction::Ingress, Direction::Egress];
                directions
                    .into_iter()
                    .any(|it| self.world.covers_whole(workload, it))
                    .then_some(workload)
            };
            let of_earlier_release = report.addresses().filter(|_address| report.details.is_none());
            for container in of_earlier_release.filter_map(covers_whole) {
                let message = "its weaved is too old to judge its other interfaces; upgrade it";
                add("open_interface", &container.name, message.to_owned());
            }
        }
        gaps
    }

    fn explain(&self, mut attempt: Attempt, directory: &Directory) -> PolicyExplanation {
        let mut notes = Vec::new();
        let server_host = self.host_of(attempt.to);
        let client_host = self.host_with(attempt.from).filter(|_host| server_host.is_some());
        if let Some(host) = client_host
            && let Some(exposed) = self.details_of(host).map(|details| &details.exposed)
            && let Some(real) = exposed.first().filter(|_first| !exposed.contains(&attempt.from))
        {
            let nickname = directory.peer(host).nickname;
            notes.push(format!(
                "{} is {nickname}, whose packets to containers come from {real}",
                attempt.from
            ));
            attempt.from = *real;
        }
        let mut verdict = self.world.judge(attempt);
        if client_host.is_some() && client_host == server_host && !verdict.ingress.ruling.allows() {
            verdict.ingress.ruling = Ruling::Open;
            notes.push("a host always reaches its own containers".to_owned());
        }
        if let Some(reason) = self
            .passes_anyway(attempt)
            .filter(|_reason| !verdict.egress.ruling.allows())
        {
            verdict.egress.ruling = Ruling::Open;
            notes.push(reason.to_owned());
        }
        if attempt.to.is_multicast() || attempt.to.is_broadcast() {
            notes.push(
                "the policies of each receiver judge it too; ask with a receiver in place of the group"
                    .to_owned(),
            );
        }
        verdict.allowed = verdict.egress.ruling.allows() && verdict.ingress.ruling.allows();
        let has_way = |own, peer, is_open: fn(&OpenWay) -> bool| {
            let is_outside = self.world.workloads.get(&peer).is_none() && client_host.is_none();
            let name = self.world.workloads.get(&own).map(|it| &it.name);
            let details = self.host_of(own).and_then(|host| self.details_of(host));
            let mut ways = details.iter().flat_map(|details| &details.open_ways);
            is_outside
                && ways.any(|way| {
                    is_open(way) && self.world.workloads.get(&way.container).map(|it| &it.name) == name
                })
        };
        let escapes = !verdict.allowed
            && (has_way(attempt.from, attempt.to, |way| way.egress)
                || has_way(attempt.to, attempt.from, |way| way.ingress));
        let mut explanation = PolicyExplanation::from(verdict);
        (explanation.escapes, explanation.notes) = (escapes, notes);
        explanation
    }

    /// Returns the host with an address, unless several have it, as with Docker's bridge
    fn host_with(&self, address: Ipv4Addr) -> Option<PeerName> {
        let has_it = |host: &&PeerName| {
            let details = self.details_of(**host);
            details.is_some_and(|it| it.exposed.contains(&address) || it.underlay.contains(&address))
        };
        let mut hosts = self.reports.keys().filter(has_it);
        hosts.next().filter(|_first| hosts.next().is_none()).copied()
    }

    /// Returns the reason for which the client's host lets a packet out without a rule
    fn passes_anyway(&self, attempt: Attempt) -> Option<&'static str> {
        let host = self.details_of(self.host_of(attempt.from)?)?;
        if host.passes_multicast && attempt.to.is_multicast() {
            return Some("the client's host runs with --policy-allow-multicast");
        }
        let is_name_server = host
            .name_servers
            .contains(&SocketAddrV4::new(attempt.to, attempt.port));
        let client = self.world.workloads.get(&attempt.from)?;
        (is_name_server && self.world.covers_whole(client, Direction::Egress))
            .then_some("a policy for whole containers lets them reach the DNS server of weaved")
    }
}

fn describe(way: &OpenWay) -> String {
    let effect = match (way.ingress, way.egress) {
        (true, true) => {
            "its neighbors there and its published ports reach it, and it reaches any address that way"
        }
        (true, false) => "its neighbors there and its published ports reach it",
        (false, _) => "it reaches any address that way",
    };
    let interface = &way.interface;
    format!("no policy covers its interface {interface}: {effect}; apply its policies with --whole-container")
}

/// Returns the kind and the message of a gap that comes from the namespace of a container
fn namespace_gap(labels: &api::Labels) -> Option<(&'static str, String)> {
    let namespace = labels.get(NAMESPACE_LABEL).filter(|name| !name.is_empty())?;
    let any_policy = PolicyName {
        namespace: namespace.clone(),
        name: "any".to_owned(),
    };
    if check_name(&any_policy).is_err() {
        let message = format!(
            "no policy can select it, because its namespace {namespace:?} is no valid name; give its label \
             {NAMESPACE_LABEL} only lowercase letters, digits and hyphens"
        );
        return Some(("invalid_namespace", message));
    }
    let is_of_image = labels
        .get(NAMESPACE_FROM_LABEL)
        .is_some_and(|source| source == "image");
    (is_of_image && namespace != "default").then(|| {
        let message = format!(
            "its image puts it into the namespace {namespace}, so the policies of default do not select it; launch \
             with --ignore-image-labels if images must not choose"
        );
        ("namespace_of_image", message)
    })
}
