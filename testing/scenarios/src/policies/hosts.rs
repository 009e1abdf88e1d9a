//! Policies on hosts that join later, audit, or do not enforce them, and for containers that come later.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::PortProtocol::Udp;
use lab::judge::reach::{self, Probe, Station};
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{PATIENCE, apply, detours, only};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "policy-hosts",
    "the first packet of a new container is judged right, an address inherits nothing, and lax hosts are named",
    act,
)
.on(Kernel::Any);

/// Port of both ends of an exchange of datagrams
const EXCHANGE_PORT: u16 = 7777;

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag("--ipalloc-range=none");
    launch_mesh(&[&host1], &launch, usual_path())?;
    apply(&host1, &[only("web", "db")])?;
    let joining = launch.clone().peer(host1.address()?);
    host2.launch(&joining)?;
    host2.wait_path(&host1, usual_path(), PATIENCE)?;
    host1.wait_path(&host2, usual_path(), PATIENCE)?;
    let knows = || Ok(host2.ctl(&["policy", "list"])?.contains("default/db"));
    wait_until("a new host has the policy", PATIENCE, knows)?;

    let mut attach = |host: &Host, name: &str, app: &str, number| {
        let container = lab.container(name)?;
        host.attach(
            &container,
            &[&format!("10.2.0.{number}/24"), "--label", &format!("app={app}")],
        )?;
        Station::open(container.namespace(), Ipv4Addr::new(10, 2, 0, number))
    };
    let mut stations = vec![attach(&host2, "db", "db", 1)?];
    let to = stations[0].address;
    let once = |stations: &[Station], expected| {
        let (from, service) = (stations.len() - 1, (Udp, 80));
        reach::attempt(
            stations,
            &[Probe {
                from,
                to,
                service,
                expected,
            }],
        )
    };
    for (round, app) in ["web", "other"].into_iter().cycle().take(6).enumerate() {
        if round > 0 {
            host1.ctl(&["detach", stations[round].namespace.name()])?;
        }
        stations.push(attach(&host1, &format!("client{round}"), app, 2)?);
        once(&stations, app == "web").with_context(|| format!("the first datagram of {app}"))?;
    }

    let earlier = attach(&host2, "earlier", "db", 5)?;
    let stranger = exchange_datagrams(&earlier, &stations[stations.len() - 1])?;
    host2.ctl(&["detach", earlier.namespace.name()])?;
    inherits_no_exchange(&attach(&host2, "later", "db", 5)?, &stranger)?;

    let partner = attach(&host1, "partner", "other", 6)?;
    exchange_datagrams(&stations[0], &partner)?;
    host1.ctl(&["detach", partner.namespace.name()])?;
    let heir = attach(&host1, "heir", "other", 6)?;
    ensure!(
        !can_answer(&heir, &stations[0])?,
        "an heir on another host answers for the earlier holder"
    );

    let near = attach(&host2, "near", "other", 4)?;
    detours::changes_open_nothing(&host2, &stations[0], &near)?;
    apply(&host1, &[only("web", "db")])?;

    host2.kill_weaved()?;
    std::fs::remove_dir_all(host2.state_dir())?;
    host2.launch(&joining)?;
    wait_until("a host without its state has the policy", PATIENCE, knows)?;
    stations.push(attach(&host1, "trusted", "web", 3)?);
    wait_until("db is reachable after the loss", PATIENCE, || {
        Ok(once(&stations, true).is_ok())
    })?;
    stations.pop();
    once(&stations, false).context("after a lost state")?;

    for (mode, is_reported) in [("audit", true), ("off", false)] {
        host2.stop()?;
        host2.launch(&joining.clone().flag(&format!("--network-policy={mode}")))?;
        host2.wait_path(&host1, usual_path(), PATIENCE)?;
        let events = host2.weavectl_beside(&["events"])?;
        let warnings = apply(&host1, &[only("web", "db")])?;
        ensure!(
            warnings.contains("host2: it drops nothing"),
            "with {mode}, apply warns: {warnings}"
        );
        let passes = || {
            Ok(once(&stations, true).is_ok() && events.printed().contains("audited; ingress") == is_reported)
        };
        wait_until(
            &format!("with {mode}, a forbidden datagram passes"),
            PATIENCE,
            passes,
        )?;
    }
    let status = host1.ctl(&["status"])?;
    ensure!(
        status.contains("(host2): it does not enforce policies"),
        "{status}"
    );
    crate::faults::reports::has_code(&host1, api::catalog::POLICY_ON_PEER, "host2")?;
    let leg = host2.leg_towards(&host1)?;
    host2.namespace().ip(&["link", "set", &leg.device, "down"])?;
    let warns = || Ok(apply(&host1, &[only("web", "db")])?.contains("host2: it is not reachable"));
    wait_until("apply names the absent host", PATIENCE, warns)?;
    names_a_host_without_weaved(lab)
}

/// Has an isolated station begin an exchange with one that may not reach it; returns the socket of the latter
pub(super) fn exchange_datagrams(isolated: &Station, other: &Station) -> Result<UdpSocket> {
    let asking = exchange_socket(&isolated.namespace, PATIENCE)?;
    let answering = exchange_socket(&other.namespace, PATIENCE)?;
    answering.connect((isolated.address, EXCHANGE_PORT))?;
    asking.send_to(b"?", (other.address, EXCHANGE_PORT))?;
    answering.recv(&mut [0]).context("no request")?;
    answering.send(b"!")?;
    asking.recv(&mut [0]).context("no reply")?;
    Ok(answering)
}

fn inherits_no_exchange(later: &Station, stranger: &UdpSocket) -> Result<()> {
    let socket = exchange_socket(&later.namespace, Duration::from_millis(300))?;
    let is_closed = || {
        stranger.send(b"!")?;
        Ok(socket.recv(&mut [0]).is_err())
    };
    wait_until(
        "the replies for an earlier container are dropped",
        PATIENCE,
        is_closed,
    )
    .map(drop)
}

/// Returns true if a datagram passes as a reply in the exchange of [`exchange_datagrams`]
pub(super) fn can_answer(heir: &Station, client: &Station) -> Result<bool> {
    let socket = exchange_socket(&client.namespace, Duration::from_millis(1500))?;
    exchange_socket(&heir.namespace, PATIENCE)?.send_to(b"!", (client.address, EXCHANGE_PORT))?;
    Ok(socket.recv(&mut [0]).is_ok())
}

fn exchange_socket(namespace: &Namespace, patience: Duration) -> Result<UdpSocket> {
    let socket = namespace.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, EXCHANGE_PORT))?))?;
    socket.set_read_timeout(Some(patience))?;
    Ok(socket)
}

/// A host whose weaved ends before the first policy has sent no report, just as one of an old release
fn names_a_host_without_weaved(lab: &mut Lab) -> Result<()> {
    let [running, killed] = lab.hosts_on_segment(["running", "killed"])?;
    launch_mesh(&[&running, &killed], &Launch::plain(), usual_path())?;
    killed.kill_weaved()?;
    apply(&running, &[only("web", "db")])?;
    let cause = "(killed): it does not enforce policies: its weaved is not running";
    let is_named = || Ok(running.ctl(&["status"])?.contains(cause));
    wait_until("the status names the host without weaved", PATIENCE, is_named).map(drop)
}
