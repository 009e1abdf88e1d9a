//! Containers cannot reach weaved's ports: tested with only the packet filter, and with only weaved's own check.

mod probe;
mod replies;

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{DropReason, PacketFilter};
use lab::fault::no_nftables::without_nftables;
use lab::judge::nft;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::{only_promises, promised_or, wait_until};
use lab::weave::{Launch, MEETING, PORT, VXLAN_PORT, launch_mesh, openvswitch_or_sleeve, usual_path};

use self::probe::{Reached, Who, is_told_that_udp_is_closed, send_udp, tcp, tcp_to_open_port};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "ports",
    "containers reach no port of weaved: with only the packet filter, and with only weaved's own check",
    act,
)
.timed(Timed::InAll)
.on(Kernel::AnyInAll);

/// Time limit to restore removed rules
const REPAIRED: Duration = Duration::from_secs(1);
/// The same on a busy machine; without events, weaved would check only later
const REPAIRED_WHEN_BUSY: Duration = Duration::from_secs(20);

/// Address for Prometheus
const METRICS: &str = "--metrics-address=0.0.0.0:6782";
const METRICS_PORT: u16 = 6782;

/// Ports of other programs on the host
const SSH: u16 = 22;

/// Bridge of other containers, with an arbitrary name
const BRIDGE: &str = "web0";
const BRIDGE_ADDRESS: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);

fn act(lab: &mut Lab) -> Result<()> {
    let [near, far, outside] = lab.hosts_on_segment(["host1", "host2", "outside"])?;
    for host in [&near, &far] {
        host.namespace().sysctl("ipv4/ip_forward", "1")?;
    }
    near.namespace().ip(&["link", "add", BRIDGE, "type", "bridge"])?;
    near.namespace()
        .ip(&["address", "add", "172.17.0.1/16", "dev", BRIDGE])?;
    near.namespace().ip(&["link", "set", BRIDGE, "up"])?;
    launch_mesh(&[&near, &far], &Launch::plain().flag(METRICS), usual_path())?;
    let place = Place::start(lab, near, far)?;

    if only_promises() {
        return place.filter_comes_back();
    }
    place.by_link_local()?;
    place.by_the_filter()?;
    place.as_their_host()?;
    place.filter_comes_back()?;
    replies::reach_that_port(&place, &outside)?;
    place.by_weaved_alone(lab)?;
    Ok(())
}

/// A host with its addresses, and the clients that try to reach weaved there
struct Place {
    near: Host,
    far: Host,
    /// This host's container, another host's, and one on the other bridge
    containers: [Container; 3],
    /// The host's addresses: on the network, on the underlay, and on the other bridge
    targets: [Ipv4Addr; 3],
    can_masquerade: bool,
}

impl Place {
    fn start(lab: &mut Lab, near: Host, far: Host) -> Result<Self> {
        let can_masquerade = nft::lacks_masquerading(near.namespace())?.is_none();
        let containers = [
            lab.container("own")?,
            lab.container("others")?,
            lab.container("docked")?,
        ];
        let [own, others, docked] = &containers;
        near.attach_any(own, &[])?;
        far.attach_any(others, &[])?;
        let line: &[&str] = match can_masquerade {
            true => &["expose"],
            false => &["expose", "--without-masquerade"],
        };
        let exposed = near.ctl_address(line)?;
        far.ctl(line)?;
        dock(&near, BRIDGE, docked)?;
        let underlay = near.address()?;
        for container in [own, others] {
            for network in [&format!("{underlay}/32"), "172.17.0.0/16"] {
                let route = ["route", "add", network, "via", &exposed.to_string()];
                container.namespace().ip(&route)?;
            }
        }
        Ok(Self {
            near,
            far,
            containers,
            targets: [exposed, underlay, BRIDGE_ADDRESS],
            can_masquerade,
        })
    }

    /// Each container, with and without privileges, at each address
    fn tries(&self) -> impl Iterator<Item = (&Container, Who, Ipv4Addr)> {
        let each = |container| Who::ALL.into_iter().map(move |who| (container, who));
        let all = self.containers.iter().flat_map(each);
        all.flat_map(|(container, who)| self.targets.into_iter().map(move |to| (container, who, to)))
    }

    /// Access from the other host proves that the ports are open
    fn control(&self) -> Result<()> {
        let [_exposed, underlay, _bridge] = self.targets;
        let reached = tcp_to_open_port(self.far.namespace(), Who::Root, underlay, PORT)?;
        ensure!(
            reached == Reached::Answer,
            "another host at {underlay}: {reached:?}"
        );
        let reached = tcp_to_open_port(self.far.namespace(), Who::Root, underlay, METRICS_PORT)?;
        ensure!(
            reached == Reached::Answer,
            "another host at the metrics of {underlay}: {reached:?}"
        );
        let before = self.dropped_datagrams()?;
        send_udp(self.far.namespace(), Who::Root, underlay, PORT)?;
        wait_until("a datagram of nobody is counted", MEETING, || {
            Ok(self.dropped_datagrams()? > before)
        })?;
        Ok(())
    }

    /// Returns the number of containers' connections refused by weaved
    fn refused(&self) -> Result<u64> {
        let drops = self.near.status()?.drops;
        Ok(drops
            .get(&DropReason::RefusedFromContainers)
            .copied()
            .unwrap_or(0))
    }

    /// Returns the number of dropped datagrams of the sleeve, for all reasons
    fn dropped_datagrams(&self) -> Result<u64> {
        let drops = self.near.status()?.drops;
        let sleeve = drops
            .iter()
            .filter(|(reason, _)| reason.id().starts_with("sleeve"));
        Ok(sleeve.map(|(_, count)| count).sum())
    }

    /// Containers cannot reach programs of the host through IPv6 link-local addresses: the network's device has none
    fn by_link_local(&self) -> Result<()> {
        let namespace = self.near.namespace();
        let [own, ..] = &self.containers;
        let _listener = namespace.enter(|| Ok(TcpListener::bind(("::", SSH))?))?;
        let link_local = || -> Result<Option<String>> {
            let found = namespace.ip_json(&["-6", "address", "show", "dev", "weave", "scope", "link"])?;
            let address = found
                .pointer("/0/addr_info/0/local")
                .and_then(|local| local.as_str());
            Ok(address.map(str::to_owned))
        };
        ensure!(link_local()?.is_none(), "weave has a link-local address");
        // With IPv6 enabled the device has one, and the listener is reachable, so the test is effective.
        namespace.sysctl("ipv6/conf/weave/disable_ipv6", "0")?;
        wait_until("weave has a link-local address", MEETING, || {
            Ok(link_local()?.is_some())
        })?;
        let address = format!(
            "{}%{}",
            link_local()?.context("no address")?,
            Container::INTERFACE
        );
        let reached = || tcp(own.namespace(), Who::Nobody, &address, SSH);
        wait_until("a container reaches it", MEETING, || {
            Ok(reached()? != Reached::Nothing)
        })?;
        namespace.sysctl("ipv6/conf/weave/disable_ipv6", "1")?;
        ensure!(reached()? == Reached::Nothing, "{own} reaches {address}");
        Ok(())
    }

    /// The filter drops all packets before they reach weaved
    fn by_the_filter(&self) -> Result<()> {
        let status = self.near.status()?.host.context("weaved reports no filter")?;
        ensure!(
            status.filter != PacketFilter::None,
            "there is no filter: {status:?}"
        );
        println!("filtered by {:?}", status.filter);
        self.control()?;
        let before = self.dropped_datagrams()?;
        for (container, who, to) in self.tries() {
            for port in [PORT, METRICS_PORT] {
                let reached = tcp(container.namespace(), who, to, port)?;
                ensure!(
                    reached == Reached::Nothing,
                    "{container} as {who:?} at {to}, port {port}: {reached:?}"
                );
            }
            send_udp(container.namespace(), who, to, PORT)?;
            ensure!(
                !is_told_that_udp_is_closed(container.namespace(), who, to, VXLAN_PORT)?,
                "{container} as {who:?} reaches UDP {VXLAN_PORT} of {to}"
            );
        }
        ensure!(
            self.refused()? == 0 && self.dropped_datagrams()? == before,
            "what the filter drops came as far as weaved"
        );
        Ok(())
    }

    /// A host that masquerades its containers blocks their connections to another host's weaved
    fn as_their_host(&self) -> Result<()> {
        if !self.can_masquerade {
            return Ok(());
        }
        let [_own, others, _docked] = &self.containers;
        let [_exposed, underlay, _bridge] = self.targets;
        let gateway = self.far.exposed()?;
        let gateway = gateway.first().context("not exposed")?.to_string();
        let network = format!("{underlay}/32");
        let route = |by: &str| others.namespace().ip(&["route", "replace", &network, "via", by]);
        route(&gateway)?;
        let before = self.dropped_datagrams()?;
        for who in Who::ALL {
            let reached = tcp(others.namespace(), who, underlay, PORT)?;
            ensure!(reached == Reached::Nothing, "{others} as its host: {reached:?}");
            send_udp(others.namespace(), who, underlay, PORT)?;
        }
        ensure!(
            self.refused()? == 0 && self.dropped_datagrams()? == before,
            "a masqueraded container came as far as weaved"
        );
        let [exposed, ..] = self.targets;
        route(&exposed.to_string()).map(drop)
    }

    fn filter_comes_back(&self) -> Result<()> {
        let namespace = self.near.namespace();
        if self.near.status()?.host.map(|host| host.filter) != Some(PacketFilter::Nftables) {
            return Ok(());
        }
        let table = || nft::table(namespace, "inet weave");
        let whole = table()?.context("no table")?;
        for script in ["delete table inet weave", "flush chain inet weave input"] {
            nft::apply(namespace, script)?;
            let back = wait_until(
                "the rules are back",
                promised_or(REPAIRED, REPAIRED_WHEN_BUSY),
                || Ok(table()?.as_ref() == Some(&whole)),
            );
            println!("after nft {script}: back within {:.0?}", back?);
        }
        // A bridge created before its containers
        namespace.ip(&["link", "add", "web1", "type", "bridge"])?;
        wait_until(
            "a new bridge is filtered",
            promised_or(REPAIRED, REPAIRED_WHEN_BUSY),
            || Ok(table()?.is_some_and(|table| table.contains("\"web1\""))),
        )?;
        namespace.ip(&["link", "del", "web1"])?;
        wait_until(
            "a bridge that is gone is not",
            promised_or(REPAIRED, REPAIRED_WHEN_BUSY),
            || Ok(table()?.as_ref() == Some(&whole)),
        )?;
        Ok(())
    }

    /// Without a packet filter, weaved closes connections of containers before it sends a byte
    fn by_weaved_alone(&self, lab: &Lab) -> Result<()> {
        self.near.kill_weaved()?;
        remove_rules(&self.near)?;
        let peer = self.far.address()?;
        let launch = Launch::plain()
            .flag(METRICS)
            .peer(peer)
            .path(&without_filters(&lab.files())?);
        self.near.launch(&without_nftables(&self.near, &launch)?)?;
        self.near.wait_path(&self.far, openvswitch_or_sleeve(), MEETING)?;
        let status = self.near.status()?.host.context("weaved reports no filter")?;
        ensure!(
            status.filter == PacketFilter::None && status.filter_error.is_some(),
            "there is a filter: {status:?}"
        );
        let log = fs::read_to_string(self.near.log_file())?;
        ensure!(
            log.matches("no packet filter protects the ports of weaved")
                .count()
                == 1,
            "the missing filter is not reported exactly once:\n{log}"
        );
        self.control()?;
        let mut tries = 0;
        for (container, who, to) in self.tries() {
            for port in [PORT, METRICS_PORT] {
                let reached = tcp_to_open_port(container.namespace(), who, to, port)?;
                ensure!(
                    reached == Reached::Closed,
                    "{container} as {who:?} at {to}, port {port}: {reached:?}"
                );
                tries += 1;
                ensure!(self.refused()? == tries, "{} counted of {tries}", self.refused()?);
            }
        }
        let log = fs::read_to_string(self.near.log_file())?;
        let told = log.matches("refused a connection from container ").count();
        ensure!(
            (1..=2).contains(&told),
            "{tries} refused connections are told {told} times"
        );
        println!("{tries} connections refused by weaved itself, and logged {told} times");
        Ok(())
    }
}

/// Connects a container to the bridge
pub(super) fn dock(host: &Host, bridge: &str, container: &Container) -> Result<()> {
    let (namespace, container_namespace) = (host.namespace(), container.namespace());
    namespace.ip(&[
        "link",
        "add",
        "vdocked",
        "type",
        "veth",
        "peer",
        "name",
        "eth0",
        "netns",
        container_namespace.name(),
    ])?;
    namespace.ip(&["link", "set", "vdocked", "master", bridge, "up"])?;
    container_namespace.ip(&["address", "add", "172.17.0.2/16", "dev", "eth0"])?;
    container_namespace.ip(&["link", "set", "eth0", "up"])?;
    let gateway = BRIDGE_ADDRESS.to_string();
    container_namespace
        .ip(&["route", "add", "default", "via", &gateway])
        .map(drop)
}

/// Removes all packet filters, while weaved is stopped
fn remove_rules(host: &Host) -> Result<()> {
    for line in [
        "nft flush ruleset",
        "iptables -F; iptables -X",
        "iptables-legacy -F; iptables-legacy -X",
    ] {
        // Their presence depends on the kernel; the remaining ones would show in the packets that reach weaved.
        let _absent = host.namespace().run(&["sh", "-c", line])?;
    }
    Ok(())
}

/// Creates a directory with the programs that a launch needs, except those of packet filters
fn without_filters(files: &Path) -> Result<PathBuf> {
    let directory = files.join("bin");
    fs::create_dir_all(&directory)?;
    for program in ["nsenter", "ip", "modprobe"] {
        let places = ["/usr/bin", "/usr/sbin", "/bin", "/sbin"];
        let found = places
            .iter()
            .map(|place| Path::new(place).join(program))
            .find(|path| path.exists());
        if let Some(found) = found {
            symlink(found, directory.join(program))?;
        }
    }
    Ok(directory)
}
