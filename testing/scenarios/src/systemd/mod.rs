//! The packaged unit under systemd: launch, kill and restart, stop, reset.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{PasswordState, StatusReport};
use lab::backend;
use lab::requirement::Kernel;
use lab::site::{Site, on_one_network};
use lab::topology::{Container, ETHERNET, Lab};
use lab::wait::{Look, PATIENCE, wait_for, wait_until};
use lab::weave::{Launch, MEETING, PORT, usual_path};

use self::machine::Machine;
use crate::scenario::Scenario;

pub(super) mod machine;
pub(crate) mod package;
pub(crate) mod package_formats;
pub(crate) mod settings;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "systemd",
    "the packaged unit under systemd: launch, kill and restart, stop, reset",
    act,
)
.on(Kernel::OwnFirst);

/// Maximum number of pings lost by a restart with the kernel's datapath, at 100 a second
const LOST: u32 = 20;

/// Number of the capability in capabilities(7)
const CAP_SYS_MODULE: u32 = 16;

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    let machine = Machine::boot(&site1.host)?;
    exposures(&machine)?;
    let before = Traces::of(site1, &machine)?;
    a_failure_is_told(site1, &machine)?;

    site2.host.launch(&Launch::plain())?;
    site2.attach()?;
    let peer = site2.host.address()?.to_string();
    let metrics = "--metrics-address=127.0.0.1:6782";
    machine.output(&[
        "weavectl",
        "launch",
        "--no-docker",
        metrics,
        "--nickname",
        "host1",
        &peer,
    ])?;
    let mode = machine.output(&["stat", "-c", "%a", "/etc/weave/weaved.env"])?;
    ensure!(mode.trim() == "600", "the file for the password has mode {mode}");
    let unit = Unit::of(&machine)?;
    ensure!(
        unit.is_running() && unit.restarts == "0" && unit.enabled == "enabled",
        "after a launch: {unit:?}"
    );
    confined(&machine, &unit)?;
    // The restrictions of the unit permit a complete status.
    let metrics = machine.output(&["curl", "-fsS", "http://127.0.0.1:6782/metrics"])?;
    ensure!(metrics.contains("\nprocess_open_fds "), "{metrics}");
    let container = site1.container.namespace().name();
    machine.output(&["weavectl", "attach", &site1.cidr(), container])?;
    connected(site1, site2)?;
    site1.ping(site2, |ping| ping)?.all_answered()?;

    killed(&machine, site1, site2)?;
    hands_over_only_at_a_stop(&machine, site1, site2)?;

    machine.output(&["weavectl", "stop"])?;
    let unit = Unit::of(&machine)?;
    ensure!(unit.is_at_rest(), "after weavectl stop: {unit:?}");
    machine.output(&["weavectl", "launch", "--no-docker", "--nickname", "host1", &peer])?;
    is_attached(&machine, site1)?;
    connected(site1, site2)?;
    site1.ping(site2, |ping| ping)?.all_answered()?;

    machine.output(&["weavectl", "stop"])?;
    stays_dead(&machine)?;
    machine.output(&["weavectl", "launch", "--no-docker", "--nickname", "host1", &peer])?;
    let unit = Unit::of(&machine)?;
    ensure!(
        unit.enabled == "enabled" && unit.restart == "on-failure",
        "after a launch without --no-restart: {unit:?}"
    );

    password_by_credential(&machine)?;

    // It would dial each new weaved, and tell it that the earlier one is missing.
    site2.host.stop()?;
    machine.output(&["weavectl", "reset"])?;
    // Without Docker, weave-docker waits for the next boot.
    let launch = ["weavectl", "launch", "--rewrite-inspect"];
    for (line, reset) in [
        (
            &[&launch[..], &["--no-restart"]].concat()[..],
            &["weavectl", "reset"][..],
        ),
        (&launch, &["weavectl", "reset"]),
        (&launch, &["weavectl", "reset", "--force"]),
    ] {
        machine.output(line)?;
        // Waiting for Docker is not a failure.
        machine.output(&["weavectl", "status", "--check"])?;
        if reset.contains(&"--force") {
            machine.output(&["weavectl", "stop"])?;
            machine.run(&["weavectl", "reset"])?.refused()?;
            ensure!(
                Unit::of(&machine)?.enabled == "enabled",
                "changed by a reset that failed"
            );
        }
        machine.output(reset)?;
        let unit = Unit::of(&machine)?;
        ensure!(
            unit.is_at_rest() && unit.enabled == "disabled" && unit.restart == "on-failure",
            "after {reset:?}: {unit:?}"
        );
        let after = Traces::of(site1, &machine)?;
        ensure!(
            after == before,
            "after {reset:?}: {after:#?}\nand before anything was launched: {before:#?}"
        );
    }
    Ok(())
}

/// systemd sends weaved the same signal for a restart as for a stop or a shutdown
fn hands_over_only_at_a_stop(machine: &Machine, site1: &Site, site2: &Site) -> Result<()> {
    const LAN: &str = "192.168.101.0/24";
    let is_active =
        |site: &Site| -> Result<bool> { Ok(site.host.sh("ip -4 address show weave")?.contains("/32 ")) };
    for site in [site1, site2] {
        site.host.namespace().sysctl("ipv4/ip_forward", "1")?;
    }
    machine.output(&["weavectl", "route", "advertise", LAN])?;
    wait_until("host1 has the next hop", PATIENCE, || is_active(site1))?;
    wait_until("host2 knows the route", PATIENCE, || {
        Ok(site2.host.ctl(&["route", "ls"])?.contains("active"))
    })?;
    site2.host.ctl(&["route", "advertise", LAN])?;
    let has_standby = || Ok(machine.output(&["weavectl", "route", "ls"])?.contains("standby"));

    wait_until("host1 knows its standby", PATIENCE, has_standby)?;
    machine.output(&["systemctl", "restart", "weaved"])?;
    connected(site1, site2)?;
    ensure!(
        is_active(site1)? && !is_active(site2)?,
        "a restart has moved the next hop"
    );
    wait_until("host1 knows its standby again", PATIENCE, has_standby)?;
    machine.output(&["systemctl", "stop", "weaved"])?;
    wait_until("host2 has the next hop", PATIENCE, || is_active(site2))?;

    machine.output(&["systemctl", "start", "weaved"])?;
    machine.output(&["weavectl", "route", "withdraw", LAN])?;
    site2.host.ctl(&["route", "withdraw", LAN]).map(drop)
}

/// Runs systemd's security analysis of the packaged units
fn exposures(machine: &Machine) -> Result<()> {
    // In tenths: the program fails if a unit exceeds the limit.
    for (unit, most) in [("weaved.service", 49), ("weave-docker.service", 39)] {
        let threshold = format!("--threshold={most}");
        let path = format!("/etc/systemd/system/{unit}");
        let judged = machine.run(&[
            "systemd-analyze",
            "security",
            "--offline=true",
            "--no-pager",
            &threshold,
            &path,
        ])?;
        let level = judged
            .stdout
            .lines()
            .rfind(|line| line.contains("exposure level"));
        println!("{}", level.unwrap_or("no exposure level").trim());
        ensure!(
            judged.status.success() && level.is_some(),
            "{unit} is more exposed than {most} tenths: {judged}"
        );
    }
    Ok(())
}

/// Checks the privileges of weaved in the kernel, and its view of other programs' mounts
fn confined(machine: &Machine, unit: &Unit) -> Result<()> {
    let status = machine.output(&["cat", &format!("/proc/{}/status", unit.pid)])?;
    for wanted in ["NoNewPrivs:\t1", "Seccomp:\t2", "Umask:\t0077"] {
        ensure!(
            status.lines().any(|line| line == wanted),
            "weaved runs without {wanted}: {status}"
        );
    }
    let bounding = status.lines().find_map(|line| line.strip_prefix("CapBnd:"));
    let bounding = u64::from_str_radix(bounding.unwrap_or_default().trim(), 16)?;
    ensure!(
        bounding >> CAP_SYS_MODULE & 1 == 0,
        "weaved may load modules: {bounding:x}"
    );
    let mounts = |pid: &str| machine.run(&["readlink", &format!("/proc/{pid}/ns/mnt")])?.ok();
    ensure!(
        mounts(&unit.pid)? == mounts("1")?,
        "weaved has a mount namespace of its own"
    );
    Ok(())
}

/// Passes the password as a credential of the unit, as in docs/security.md
fn password_by_credential(machine: &Machine) -> Result<()> {
    const ADD: &str = "mkdir /etc/systemd/system/weaved.service.d \
        && printf '[Service]\nLoadCredential=weave-password:/etc/weave/password\n' \
        > /etc/systemd/system/weaved.service.d/password.conf \
        && umask 077 && weavectl genkey > /etc/weave/password";
    const REMOVE: &str = "rm -r /etc/systemd/system/weaved.service.d /etc/weave/password";
    machine.output(&["weavectl", "stop"])?;
    machine.sh(ADD)?;
    machine.output(&["systemctl", "daemon-reload"])?;
    machine.output(&["weavectl", "launch", "--no-docker"])?;
    let status = machine.output(&["weavectl", "status", "--format", "json"])?;
    let status: StatusReport = serde_json::from_str(&status)?;
    ensure!(
        status.security.password == PasswordState::Set,
        "with a credential: {:?}",
        status.security
    );
    confined(machine, &Unit::of(machine)?)?;
    package_derives_the_key(machine)?;
    machine.sh(REMOVE)?;
    machine.output(&["systemctl", "daemon-reload"])?;
    Ok(())
}

/// The script of the packages finds the password of the unit, so an upgrade does not wait for its key
fn package_derives_the_key(machine: &Machine) -> Result<()> {
    const SCRIPT: &str = include_str!("../../../../packaging/configure-host.sh");
    const KEY: &str = "/run/weave/weaved.sock.key";
    machine.output(&["rm", KEY])?;
    // Without the limits, which belong to the whole kernel
    machine.output(&["sh", "-c", SCRIPT, "configure-host", "/dev/null"])?;
    let prepared = machine.output(&["sha256sum", KEY])?;
    machine.output(&["systemctl", "restart", "weaved"])?;
    ensure!(
        machine.output(&["sha256sum", KEY])? == prepared,
        "weaved has derived the key again"
    );
    Ok(())
}

/// Errors of weaved are in the journal, and weavectl finds them there
fn a_failure_is_told(site: &Site, machine: &Machine) -> Result<()> {
    let bind = || Ok(TcpListener::bind(("0.0.0.0", PORT))?);
    let taken = site.host.namespace().enter(bind)?;
    let told = machine.run(&["weavectl", "launch"])?.refused()?;
    drop(taken);
    ensure!(
        told.trim().lines().count() == 1
            && told.contains(&PORT.to_string())
            && !told.contains("Failed to start"),
        "of a port that is taken: {told}"
    );
    let unit = Unit::of(machine)?;
    ensure!(
        unit.active != "active" && unit.sub != "auto-restart",
        "after a launch that failed: {unit:?}"
    );
    Ok(())
}

fn killed(machine: &Machine, site1: &Site, site2: &Site) -> Result<()> {
    let ping = site1.pinging(site2, Duration::from_millis(10))?;
    wait_until("the ping runs", PATIENCE, || Ok(ping.answers() > 20))?;
    let witness = site2.witness(site1)?;
    let old = Unit::of(machine)?;
    machine.sh(&format!("kill -9 {}", old.pid))?;
    let (_unit, took) = wait_for("systemd has started weaved again", PATIENCE, || {
        let unit = Unit::of(machine)?;
        ensure!(
            unit.is_running() && unit.pid != old.pid && unit.restarts == "1",
            "{unit:?}"
        );
        Ok(Look::Done(unit))
    })?;
    is_attached(machine, site1)?;
    connected(site1, site2)?;
    witness.takes(usual_path())?;
    let answers = ping.answers();
    wait_until("the ping goes on", PATIENCE, || Ok(ping.answers() > answers + 20))?;
    let pings = ping.finish()?;
    println!(
        "killed, and started again by systemd after {took:.1?}: {} of {} pings lost",
        pings.lost(),
        pings.sent
    );
    ensure!(
        pings.lost() <= LOST || !backend::is_openvswitch(),
        "{} pings lost by a restart",
        pings.lost()
    );
    Ok(())
}

/// Launches with --no-restart and kills weaved
fn stays_dead(machine: &Machine) -> Result<()> {
    machine.output(&["weavectl", "launch", "--no-docker", "--no-restart"])?;
    let unit = Unit::of(machine)?;
    ensure!(
        unit.is_running() && unit.enabled == "disabled" && unit.restart == "no",
        "after a launch with --no-restart: {unit:?}"
    );
    machine.sh(&format!("kill -9 {}", unit.pid))?;
    wait_until("systemd has seen the end", PATIENCE, || {
        let unit = Unit::of(machine)?;
        ensure!(unit.sub != "auto-restart", "{unit:?}");
        Ok(unit.active == "failed")
    })?;
    Ok(())
}

/// Uses the view of the other host, which has no systemd, and the first reply to a ping: this side of the path may be
/// ready a little later
fn connected(site1: &Site, site2: &Site) -> Result<()> {
    let path = usual_path();
    site2.host.wait_path(&site1.host, path, MEETING)?;
    wait_until("a ping is answered", MEETING, || {
        Ok(site1.ping(site2, |ping| ping.count(1))?.lost() == 0)
    })?;
    Ok(())
}

fn is_attached(machine: &Machine, site: &Site) -> Result<()> {
    let listed = machine.output(&["weavectl", "ps"])?;
    let name = site.container.namespace().name();
    ensure!(
        listed
            .lines()
            .any(|line| line.contains(name) && line.contains(&site.cidr())),
        "{name} with {} is not listed: {listed}",
        site.cidr()
    );
    Ok(())
}

/// State of the unit in systemd
#[derive(Debug, Clone, PartialEq, Eq)]
struct Unit {
    active: String,
    sub: String,
    result: String,
    pid: String,
    restarts: String,
    /// `Restart=`
    restart: String,
    /// Started at boot
    enabled: String,
}

impl Unit {
    fn of(machine: &Machine) -> Result<Self> {
        // One question, since separate ones could mix the state of a killed run with the process of the next one.
        let shown = machine.output(&["systemctl", "show", "--all", "weaved.service"])?;
        let property = |name: &str| -> Result<String> {
            let mut values = shown.lines().filter_map(|line| line.split_once('='));
            let (_name, value) = values
                .find(|(key, _value)| *key == name)
                .with_context(|| format!("systemd shows no {name}"))?;
            Ok(value.trim().to_owned())
        };
        Ok(Self {
            active: property("ActiveState")?,
            sub: property("SubState")?,
            result: property("Result")?,
            pid: property("MainPID")?,
            restarts: property("NRestarts")?,
            restart: property("Restart")?,
            enabled: property("UnitFileState")?,
        })
    }

    fn is_running(&self) -> bool {
        self.active == "active" && self.sub == "running"
    }

    /// Stopped properly; "dead" means that no restart follows
    fn is_at_rest(&self) -> bool {
        self.active == "inactive" && self.sub == "dead" && self.result == "success"
    }
}

/// Returns the remains of weaved on the host
#[derive(Debug, PartialEq, Eq)]
struct Traces {
    devices: BTreeSet<String>,
    in_the_container: BTreeSet<String>,
    processes: BTreeSet<String>,
    files: BTreeSet<String>,
    /// Packet filter rules, IPsec policies and filters of the network card
    rules: String,
}

impl Traces {
    fn of(site: &Site, machine: &Machine) -> Result<Self> {
        // systemd keeps notes about its units until they are reset, and man a cache of the pages that were read. They
        // change these at any time, so find must not enter them.
        let line = "find /etc /run /var -ignore_readdir_race \
                    \\( -path /run/systemd -o -path /run/bin -o -path /var/cache/man \\) -prune \
                    -o -name '*weave*' -print";
        let files = machine.output(&["sh", "-c", line])?;
        let processes = site.host.namespace().processes()?;
        let processes = processes.into_iter().map(|process| process.name);
        let container = site.container.namespace().devices()?;
        ensure!(
            !site.host.namespace().devices()?.contains(Container::INTERFACE),
            "a container's interface on the host"
        );
        Ok(Self {
            devices: site.host.namespace().devices()?,
            in_the_container: container,
            processes: processes.filter(|name| name.contains("weave")).collect(),
            files: files.lines().map(str::to_owned).collect(),
            rules: site.host.sh(
                "{ nft list tables; iptables-save; ip6tables-save; } | sed -n /weave/p; \
                 ip xfrm policy; tc filter show dev eth0 ingress",
            )?,
        })
    }
}
