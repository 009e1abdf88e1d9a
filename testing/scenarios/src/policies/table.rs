//! A short table of connections on three hosts, before and after each event that could open a gap.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::PortProtocol::{self, Sctp, Tcp, Udp};
use lab::ipv6::IpVersion;
use lab::judge::reach::{self, PORTS, Probe, Station};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, scaled, wait_for, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};
use model::PathKind;
use serde_json::{Value, json};

use super::{PATIENCE, app, apply, detours, policy};
use crate::scenario::Scenario;
use crate::why::wait_why;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "policy-table",
    "policies allow exactly their connections on each path, end those they forbid, and outlast restarts and forgeries",
    act,
)
.on(Kernel::Any);

/// Name, label and host of the containers 10.2.0.1, 10.2.0.2, …; the third host has only the sleeve
pub(super) const CONTAINERS: [(&str, &str, usize); 6] = [
    ("db", "db", 0),
    ("web1", "web", 0),
    ("other", "other", 0),
    ("web2", "web", 1),
    ("job", "job", 1),
    ("cache", "cache", 2),
];

pub(super) fn policies() -> [Value; 3] {
    let block = json!({"ipBlock": {"cidr": "10.2.0.0/29", "except": ["10.2.0.0/30"]}});
    let ports = json!([{"port": 80}, {"port": 90}, {"protocol": "UDP", "port": 81, "endPort": 99}]);
    // So many peers of the same ports get a chain of their own in nftables.
    let clients = ["absent", "web", "gone"].map(|name| json!({"podSelector": app(name)}));
    let db = json!([{"from": clients, "ports": ports},
                    {"from": [block], "ports": [{"protocol": "SCTP", "port": 81}]}]);
    let job = json!([{"to": [{"podSelector": app("db")}]},
                     {"to": [{"podSelector": app("web")}, {"podSelector": app("cache")}], "ports": [{"port": 81}, {"port": 7}]}]);
    let not_web = json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}]});
    [
        policy("db", json!({"podSelector": app("db"), "ingress": db})),
        policy(
            "job",
            json!({"podSelector": app("job"), "policyTypes": ["Egress"], "egress": job}),
        ),
        policy(
            "cache",
            json!({"podSelector": app("cache"), "ingress": [{"from": [{"podSelector": not_web}]}]}),
        ),
    ]
}

pub(super) fn is_allowed(from: &str, to: &str, service: (PortProtocol, u16)) -> bool {
    match (from, to) {
        ("web1", "db") => matches!(service, (Tcp, 80) | (Udp, 81)),
        ("web2", "db") => matches!(service, (Tcp, 80) | (Udp | Sctp, 81)),
        ("job" | "cache", "db") => service == (Sctp, 81),
        ("other", "db") | ("job", "other") | ("web1" | "web2", "cache") => false,
        ("job", _) => service == (Tcp, 81),
        (_, _) => true,
    }
}

pub(super) fn probes(
    stations: &[Station],
    is_allowed: fn(&str, &str, (PortProtocol, u16)) -> bool,
) -> Vec<Probe> {
    let mut probes = Vec::new();
    for (from, (client, ..)) in CONTAINERS.into_iter().enumerate() {
        for ((server, ..), station) in CONTAINERS
            .into_iter()
            .zip(stations)
            .filter(|(it, _)| it.0 != client)
        {
            let services = PortProtocol::ALL
                .into_iter()
                .flat_map(|it| PORTS.map(|port| (it, port)));
            probes.extend(services.map(|service| Probe {
                from,
                to: station.address,
                service,
                expected: is_allowed(client, server, service),
            }));
        }
    }
    probes
}

/// Time to wait for a byte that must not arrive
pub(super) const SILENCE: Duration = Duration::from_millis(700);

/// The hosts with their containers
pub(super) struct Stage {
    pub(super) hosts: [Host; 3],
    pub(super) stations: Vec<Station>,
    _vxlan_port: UdpSocket,
}

impl Stage {
    pub(super) fn new(lab: &mut Lab, launch: &Launch, version: IpVersion) -> Result<Self> {
        let hosts = lab.hosts_on_segment(["host1", "host2", "host3"])?;
        let [host1, host2, host3] = &hosts;

        launch_mesh(&[host1, host2], launch, usual_path())?;
        // With the port of VXLAN in use, a host keeps its back end and takes the sleeve.
        let _vxlan_port = host3
            .namespace()
            .enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 6784))?))?;
        host3.launch(&launch.clone().peer(host1.address()?))?;
        for host in [host1, host2] {
            host.wait_path(host3, PathKind::Sleeve, PATIENCE)?;
        }
        let mut stations = Vec::new();
        for (number, (name, app, host)) in (1..).zip(CONTAINERS) {
            let container = lab.container(name)?;
            let line = [
                &format!("10.2.0.{number}/24"),
                "--hostname",
                name,
                "--label",
                &format!("app={app}"),
            ];
            hosts[host].attach(&container, &line)?;
            stations.push(Station::open_in(
                version,
                container.namespace(),
                Ipv4Addr::new(10, 2, 0, number),
            )?);
        }
        Ok(Self {
            hosts,
            stations,
            _vxlan_port,
        })
    }
}

fn act(lab: &mut Lab) -> Result<()> {
    let launch = Launch::plain().flag("--ipalloc-range=none");
    let Stage {
        hosts,
        stations,
        _vxlan_port,
    } = Stage::new(lab, &launch, IpVersion::V4)?;
    let [host1, host2, host3] = &hosts;
    let (open, table) = (probes(&stations, |_, _, _| true), probes(&stations, is_allowed));
    reach::wait(&stations, &open, PATIENCE)?;
    pays_nothing(host1)?;

    let [db, web, other, far, job, ..] = &stations[..] else {
        unreachable!()
    };
    let listener = db.namespace.enter(|| Ok(TcpListener::bind((db.address, 90))?))?;
    let (mut kept, mut ended) = (connect(far, db, &listener)?, connect(other, db, &listener)?);
    under_attempts(host1, other, db, || {
        apply(host2, &policies())?;
        ensure!(
            !passes(&mut ended, SILENCE)?,
            "a connection that is older than the policy goes on"
        );
        Ok(())
    })?;
    reach::wait(&stations, &table, PATIENCE)?;
    ensure!(
        kept.0.write_all(b"?").is_ok() && passes(&mut kept, PATIENCE)?,
        "an allowed connection has ended"
    );
    ensure!(
        !passes(&mut ended, SILENCE)?,
        "a forbidden connection has returned"
    );
    detours::are_closed(db, web, other).context("with policies")?;
    explains(host1, host2)?;
    detours::scan_fills_nothing(host1, db, other)?;
    detours::scan_leaves_nothing(host2, db, far, job)?;

    host1.kill_weaved()?;
    let forbidden: Vec<Probe> = table.iter().filter(|probe| !probe.expected).copied().collect();
    reach::attempt(&stations, &forbidden).context("while weaved is away")?;
    host1.launch(&launch)?;
    reach::attempt(&stations, &forbidden).context("after a restart")?;
    reach::wait(&stations, &table, PATIENCE)?;
    ensure!(
        passes(&mut kept, PATIENCE)?,
        "a restart has ended an allowed connection"
    );
    detours::flush_opens_nothing(host1, db, web, other)?;
    reach::wait(&stations, &table, PATIENCE).context("after nft flush ruleset")?;

    host2.ctl(&["policy", "label", far.namespace.name(), "app=former"])?;
    ensure!(
        !passes(&mut kept, SILENCE)?,
        "a connection outlasts the label that has allowed it"
    );
    host3.ctl(&["policy", "delete", "db", "job", "default/cache"])?;
    reach::wait(&stations, &open, PATIENCE)?;
    wait_for("the rules are removed", PATIENCE, || {
        pays_nothing(host1).map(Look::Done)
    })?;
    detours::are_open(db, web, other).context("without policies")
}

/// Runs `forbid` while `client` keeps trying `db`; the first denial in the log of `near` must have its reason
fn under_attempts(
    near: &Host,
    client: &Station,
    db: &Station,
    forbid: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let search = format!(
        "grep --max-count=1 'policies denied udp/79 ' '{}'",
        near.log_file().display()
    );
    let is_over = AtomicBool::new(false);
    let keep_trying = || {
        while !is_over.load(Ordering::Relaxed) {
            // With a new port, each datagram is a new connection.
            UdpSocket::bind((client.address, 0))?.send_to(b"?", (db.address, 79))?;
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    };
    let (line, _waited) = thread::scope(|scope| {
        let attempts = scope.spawn(|| client.namespace.enter(keep_trying));
        let line = forbid().and_then(|()| wait_for(&search, PATIENCE, || near.sh(&search).map(Look::Done)));
        is_over.store(true, Ordering::Relaxed);
        attempts.join().expect("the client has panicked").and(line)
    })?;
    ensure!(
        line.contains("ingress of db: isolated by default/db"),
        "the first denial has no reason: {line}"
    );
    Ok(())
}

fn pays_nothing(host: &Host) -> Result<()> {
    let mut found = host.sh("nft list tables")?;
    if lab::backend::is_openvswitch() {
        found += &host.sh("ovs-dpctl dump-flows weave")?;
    }
    let parts = ["weave-policy", "weave-ports", "ct_state("];
    ensure!(
        !parts.iter().any(|part| found.contains(part)),
        "without policies, {host} has {found}"
    );
    Ok(())
}

/// Returns the ends of a connection at the client and at the server
pub(super) fn connect(
    client: &Station,
    server: &Station,
    listener: &TcpListener,
) -> Result<(TcpStream, TcpStream)> {
    let near = client.namespace.enter(|| {
        Ok(TcpStream::connect_timeout(
            &server.version.at(server.address, 90),
            PATIENCE,
        )?)
    })?;
    Ok((near, listener.accept()?.0))
}

/// Returns true if a byte of the server arrives: the direction that could pass for a new connection
pub(super) fn passes((near, far): &mut (TcpStream, TcpStream), limit: Duration) -> Result<bool> {
    near.set_read_timeout(Some(scaled(limit)))?;
    far.write_all(b"!")?;
    match near.read(&mut [0; 64]) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
        read => Ok(read? > 0),
    }
}

fn explains(near: &Host, far: &Host) -> Result<()> {
    let events = near.weavectl_beside(&["events"])?;
    for (host, line, is_delivered, expected) in [
        (
            far,
            "web2 db tcp/80",
            true,
            "ingress of db: allowed by default/db, ingress[0]",
        ),
        (far, "job db sctp/81", true, "allowed by default/db, ingress[1]"),
        (
            near,
            "job 192.0.2.1 udp/53",
            false,
            "egress of job: isolated by default/job",
        ),
        (
            near,
            "other db tcp/80",
            false,
            "host1: ingress of db: isolated by default/db",
        ),
    ] {
        wait_why(host, line, |why| {
            why.status.success() == is_delivered && why.stdout.contains(expected)
        })?;
    }
    let expected = "policy other -> db icmp: dropped; ingress of db: isolated by default/db";
    wait_until(expected, PATIENCE, || Ok(events.printed().contains(expected)))?;
    let logged = "policies denied .* from other (.*) to db (.*); ingress of db: isolated by default/db";
    for line in [logged, "policies denied at least [0-9]* more packets"] {
        let search = format!("grep '{line}' '{}'", near.log_file().display());
        wait_for(&search, PATIENCE, || near.sh(&search).map(Look::Done))?;
    }
    let metrics = near.sh(&format!(
        "curl --silent --unix-socket {} http://weaved/metrics",
        near.socket().display()
    ))?;
    let counted = "weavenpc_blocked_connections_total{dport=\"80\",protocol=\"tcp\"}";
    ensure!(metrics.contains(counted), "the metrics lack {counted}");
    Ok(())
}
