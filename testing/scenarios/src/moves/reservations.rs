//! A reserved address follows a database from host to host, and has one holder at a time.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use lab::ipv6::IpVersion;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::PATIENCE;
use lab::weave::launch_mesh;
use serde_json::{Value, json};

use super::{
    CLOSED_PORT, Connection, OPEN_PORT, Switch, Wire, ctl, ensure_lost, eventually, refuses, wait_code,
    wait_listed,
};
use crate::cni::Runtime;
use crate::docker::wait_name;
use crate::faults::reports::recovers;
use crate::policies::{app, apply, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "reservations",
    "a reserved address has one holder, leaves a host that is cut off, and outlasts its author",
    |lab| act(lab, Wire::Clear),
)
.on(Kernel::Any);

pub(crate) const ENCRYPTED: Scenario = Scenario::new(
    "reservations-encrypted",
    "a reserved address moves between hosts with a password",
    |lab| act(lab, Wire::Encrypted),
)
.on(Kernel::Any);

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 200);
const MAC: &str = "02:77:0a:20:00:c8";

/// Lines that are refused once `db` is reserved, each with a part of its message
const BAD_LINES: &[(&str, &str)] = &[
    ("ipam reserve .db", ".db"),
    ("ipam reserve d:b", "d:b"),
    ("ipam reserve other 10.32.0.300", "10.32.0.300"),
    ("ipam reserve other net:absent", "absent"),
    ("ipam reserve other 10.32.0.200", "db"),
    ("ipam reserve db 10.32.0.201", "10.32.0.200"),
    ("ipam release absent", "absent"),
    ("expose name:db", ""),
    ("expose 10.32.0.200/12", "db"),
];

struct Stage {
    wire: Wire,
    switch: Switch,
    author: Host,
    heir: Host,
    witness: Host,
    /// One client on each of these hosts, in this order
    clients: Vec<(Container, Ipv4Addr)>,
    /// The database on `author`
    old: Container,
    /// Its replacement on `heir`
    new: Container,
}

fn act(lab: &mut Lab, wire: Wire) -> Result<()> {
    let stage = Stage::new(lab, wire)?;
    stage.reserves().context("the first holder")?;
    stage.refuses_second_holder().context("a second holder")?;
    stage.keeps_holder_without_state().context("a lost state")?;
    stage.leaves_cut_host().context("the move")?;
    stage.returns_under_traffic().context("the return")?;
    stage.mutes_stale_holder().context("after the return")?;
    stage
        .outlasts_authors(&lab.container("last")?)
        .context("without the authors")
}

impl Stage {
    fn new(lab: &mut Lab, wire: Wire) -> Result<Self> {
        let hosts = lab.hosts_on_segment(["author", "heir", "witness"])?;
        launch_mesh(&hosts.each_ref(), &wire.launch(), wire.path())?;
        let mut clients = Vec::new();
        for host in &hosts {
            let client = lab.container(&format!("web-{host}"))?;
            let address = host.ctl_address(&["attach", "--label=app=web", client.namespace().name()])?;
            clients.push((client, address));
        }
        let [author, heir, witness] = hosts;
        let rule = json!({"from": [{"podSelector": app("web")}], "ports": [{"port": OPEN_PORT}]});
        apply(
            &witness,
            &[policy("db", json!({"podSelector": app("db"), "ingress": [rule]}))],
        )?;
        Ok(Self {
            wire,
            switch: Switch::last(lab)?,
            author,
            heir,
            witness,
            clients,
            old: lab.container("old")?,
            new: lab.container("new")?,
        })
    }

    fn reserves(&self) -> Result<()> {
        for line in [
            "ipam reserve db 10.32.0.200",
            "ipam reserve db 10.32.0.200/12",
            "ipam reserve db",
        ] {
            let printed = ctl(&self.author, line)?;
            ensure!(printed == ADDRESS.to_string(), "{line} prints {printed}");
        }
        wait_state(&self.heir, "free")?;
        for (line, text) in BAD_LINES {
            refuses(&self.heir, line, text)?;
        }
        refuses(&self.heir, &format!("ipam reserve {}", "x".repeat(318)), "317")?;
        refuses(&self.heir, &attach(&self.new, "name:absent"), "absent")?;
        wait_listed(&self.heir, "ipam reservations", |list| list.len() == 1)?;
        ctl(&self.author, &attach(&self.old, "name:db"))?;
        serves(&self.old, &self.clients)?;
        wait_name(&self.witness, "old", &[ADDRESS], PATIENCE).map(drop)
    }

    fn refuses_second_holder(&self) -> Result<()> {
        let holder = "old on author";
        wait_state(&self.heir, "held")?;
        for form in ["name:db", "10.32.0.200/12"] {
            refuses(&self.heir, &attach(&self.new, form), "on author")?;
        }
        refuses(&self.author, &attach(&self.new, "name:db"), holder)?;
        refuses(&self.heir, "ipam release db", holder)?;
        let runtime = Runtime {
            arguments: "IP=name:db",
            ..Runtime::new(&self.witness)?
        };
        runtime.fails("ADD", (&self.new, "eth0"), &json!({}), (11, holder))?;
        runtime.ok("DEL", (&self.new, "eth0"), &json!({}))?;

        // With a password, the kernel forwards nothing without weaved.
        if matches!(self.wire, Wire::Clear) {
            self.author.stop()?;
            refuses(&self.heir, &attach(&self.new, "name:db"), holder)?;
            serves(&self.old, &self.clients)?;
            self.relaunch_author()?;
        }
        serves(&self.old, &self.clients)
    }

    /// No other container has claimed the address, so its holder goes on
    fn keeps_holder_without_state(&self) -> Result<()> {
        let former = self.author.status()?.router.name;
        self.author.kill_weaved()?;
        std::fs::remove_dir_all(self.author.state_dir())?;
        self.relaunch_author()?;
        eventually("the former name is removed", || {
            ctl(&self.heir, &format!("rmpeer {former}"))
        })?;
        wait_state(&self.heir, "held")?;
        serves(&self.old, &self.clients)?;
        recovers(&self.author)
    }

    fn leaves_cut_host(&self) -> Result<()> {
        self.switch.cut(&self.author)?;
        wait_state(&self.heir, "unreachable")?;
        ctl(&self.heir, &attach(&self.new, "name:db"))?;
        serves(&self.new, &self.clients[1..])?;
        serves(&self.old, &self.clients[..1])
    }

    /// A single frame of the stale holder would attract the segments of the clients, and it would reset them
    fn returns_under_traffic(&self) -> Result<()> {
        let mut connections = Vec::new();
        for (client, source) in &self.clients[1..] {
            let connection = Connection::wait(
                client.namespace(),
                ADDRESS.into(),
                self.new.namespace(),
                (*source).into(),
            );
            connections.push(connection?);
        }
        let (_still_listening, stale) = self.old.namespace().enter(|| {
            let listener = TcpListener::bind((ADDRESS, OPEN_PORT))?;
            Ok((listener, UdpSocket::bind((ADDRESS, 0))?))
        })?;
        self.switch.heal(&self.author)?;
        thread::scope(|scope| {
            let muting = scope.spawn(|| wait_code(&self.author, "reservation_lost"));
            while !muting.is_finished() {
                for connection in &connections {
                    let client = connection.client.local_addr()?;
                    let _unless_muted = stale.send_to(b"?", client);
                    thread::sleep(Duration::from_millis(1));
                    connection.exchange()?;
                }
            }
            muting.join().map_err(|_panic| anyhow!("the wait has panicked"))?
        })
    }

    fn mutes_stale_holder(&self) -> Result<()> {
        self.is_muted()?;
        self.author.kill_weaved()?;
        self.relaunch_author()?;
        wait_code(&self.author, "reservation_lost")?;
        self.is_muted().context("after a restart")?;
        self.author
            .sh("for port in $(ip -brief link | grep -o '^vethwe[^@]*'); do ip link set $port up; done")?;
        self.is_muted().context("after its port was set up")?;

        ctl(
            &self.heir,
            &format!("detach name:db {}", self.new.namespace().name()),
        )?;
        wait_state(&self.author, "free")?;
        self.is_silent().context("after the end of its replacement")?;
        ctl(&self.author, &attach(&self.old, "name:db"))?;
        serves(&self.old, &self.clients)?;
        recovers(&self.author)
    }

    fn is_muted(&self) -> Result<()> {
        eventually("the stale holder is silent", || self.is_silent())?;
        serves(&self.new, &self.clients)?;
        for (client, _address) in &self.clients {
            client.namespace().ip(&["neighbor", "flush", "all"])?;
        }
        serves(&self.new, &self.clients)?;
        for host in [&self.author, &self.witness] {
            wait_name(host, "new", &[ADDRESS], PATIENCE)?;
            wait_name(host, "old", &[], PATIENCE)?;
        }
        let listed = ctl(&self.author, "ps")?;
        ensure!(listed.contains("db (muted)"), "{listed}");
        for host in [&self.author, &self.heir] {
            let checked = host.weavectl(&["check"])?;
            ensure!(!checked.stdout.contains("is in use by"), "{checked}");
        }
        recovers(&self.heir)
    }

    fn is_silent(&self) -> Result<()> {
        let (neighbor, address) = &self.clients[0];
        IpVersion::ALL.into_iter().try_for_each(|version| {
            ensure_lost(
                &[self.old.namespace()],
                version.at(*address, OPEN_PORT),
                neighbor.namespace(),
            )
        })
    }

    fn outlasts_authors(&self, last: &Container) -> Result<()> {
        let spare = ctl(&self.heir, "ipam reserve spare")?;
        let name = self.author.status()?.router.name;
        self.author.kill_weaved()?;
        self.switch.cut(&self.author)?;
        eventually("the dead host is removed", || {
            ctl(&self.heir, &format!("rmpeer {name}"))
        })?;
        eventually("its address is granted", || {
            ctl(&self.heir, &attach(&self.new, "10.32.0.200/12"))
        })?;
        serves(&self.new, &self.clients[1..])?;

        ctl(&self.heir, "reset --force")?;
        eventually("the last host has the address", || {
            ctl(&self.witness, &attach(last, "name:db"))
        })?;
        serves(last, &self.clients[2..])?;
        let granted = ctl(&self.witness, &attach(&self.new, "name:spare"))?;
        ensure!(granted == spare, "{spare} has become {granted}");
        for container in [last, &self.new] {
            self.witness.ctl(&["detach", container.namespace().name()])?;
        }
        ctl(&self.witness, "ipam release db spare")?;
        wait_listed(&self.witness, "ipam reservations", <[Value]>::is_empty)?;
        refuses(&self.witness, &attach(last, "name:db"), "db")
    }

    fn relaunch_author(&self) -> Result<()> {
        self.author
            .launch(&self.wire.launch().peer(self.heir.address()?))?;
        for host in [&self.heir, &self.witness] {
            host.wait_path(&self.author, self.wire.path(), PATIENCE)?;
        }
        Ok(())
    }
}

/// Returns the line that attaches a database
fn attach(database: &Container, address: &str) -> String {
    format!(
        "attach --label=app=db --hostname={} {address} {}",
        database.name(),
        database.namespace().name()
    )
}

/// Waits until the clients find this database at the reserved address, and only on the port that the policy allows
fn serves(database: &Container, clients: &[(Container, Ipv4Addr)]) -> Result<()> {
    let mac = database.mac()?;
    ensure!(mac == MAC, "{database} has {mac}");
    let namespaces = Vec::from_iter(clients.iter().map(|(client, _address)| client.namespace()));
    for version in IpVersion::ALL {
        for (client, source) in clients {
            Connection::wait(
                client.namespace(),
                version.of(ADDRESS),
                database.namespace(),
                version.of(*source),
            )?;
        }
        ensure_lost(
            &namespaces,
            version.at(ADDRESS, CLOSED_PORT),
            database.namespace(),
        )?;
    }
    Ok(())
}

/// Waits until a host lists the reservation `db` in this state
pub(super) fn wait_state(host: &Host, state: &str) -> Result<()> {
    wait_listed(host, "ipam reservations", |list| {
        list.iter()
            .any(|entry| entry["name"] == "db" && entry["state"] == state)
    })
}
