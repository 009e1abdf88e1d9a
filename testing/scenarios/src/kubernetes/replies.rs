//! The stages of the datapath for Services, with rules like those of kube-proxy.

use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::ping::Ping;
use lab::judge::translated::{connect, sees, try_udp_source};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for, wait_until};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "replies-through-the-host",
    "with --kubernetes, Open vSwitch translates the replies of a Service; without, its flows ask no conntrack",
    act,
)
.on(Kernel::OpenVswitch);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2, host3] = lab.hosts_on_segment(["host1", "host2", "host3"])?;
    let node = Launch::plain().flag("--kubernetes").flag("--ipalloc-range=none");
    launch_mesh(&[&host1], &node, PathKind::Fastdp)?;
    let plain = Launch::plain()
        .flag("--ipalloc-range=none")
        .peer(host1.address()?);
    host2.launch(&plain)?;
    host3.launch(&plain.flag("--fastdp=off"))?;
    host1.wait_path(&host2, PathKind::Fastdp, PATIENCE)?;
    host1.wait_path(&host3, PathKind::Sleeve, PATIENCE)?;
    host1.ctl(&["expose", "10.2.0.254/24", "--without-masquerade"])?;
    host1.namespace().sysctl("ipv4/ip_forward", "1")?;
    let client = lab.container("client")?;
    host1.attach(&client, &["10.2.0.100/24"])?;
    let client = client.namespace();
    client.ip(&["route", "add", "default", "via", "10.2.0.254"])?;
    let mut servers = Vec::new();
    for (number, host) in (1..).zip([&host1, &host2, &host3]) {
        let server = lab.container(&format!("server{number}"))?;
        host.attach(&server, &[&format!("10.2.0.{number}/24")])?;
        host1.sh(&format!(
            "iptables-legacy -t nat -A PREROUTING -d 10.96.0.{number} -j DNAT --to 10.2.0.{number}"
        ))?;
        servers.push((format!("10.96.0.{number}:80"), server));
    }
    let all_work = || {
        servers.iter().try_for_each(|(service, server)| {
            sees(client, service, server.namespace(), "10.2.0.100")?;
            let look = || try_udp_source(client, service, server.namespace()).map(Look::Done);
            let (source, _took) = wait_for(&format!("UDP to {service}"), PATIENCE, look)?;
            ensure!(source == "10.2.0.100", "the server of {service} sees {source}");
            Ok(())
        })
    };
    all_work()?;
    ensure!(dump(&host1)?.contains("nat("), "no flow translates");
    ensure!(
        !dump(&host2)?.contains("actions:ct"),
        "a host outside Kubernetes asks conntrack"
    );

    let forwarded = || host1.sh("grep ^Ip: /proc/net/snmp | tail -1 | cut -d' ' -f7");
    let before = forwarded()?;
    sees(client, "10.2.0.2:80", servers[1].1.namespace(), "10.2.0.100")?;
    let more = forwarded()?.trim().parse::<u64>()? - before.trim().parse::<u64>()?;
    ensure!(
        more < 5,
        "{more} packets between two containers have passed the host"
    );

    let listed = host1.ctl(&["flows", "dump"])?;
    ensure!(
        listed.contains("stage=finish"),
        "weaved does not know its own flows: {listed}"
    );

    let ping = Ping::to(Ipv4Addr::new(10, 96, 0, 2)).every(Duration::from_millis(10));
    let pinging = ping.start(client)?;
    pinging.wait_answers(10, PATIENCE)?;
    host1.stop()?;
    host1.launch(&node)?;
    host1.wait_path(&host2, PathKind::Fastdp, PATIENCE)?;
    pinging.wait_answers(300, PATIENCE)?;
    pinging
        .finish()?
        .all_answered()
        .context("weaved has been replaced")?;

    let (mut near, mut far) = connect(client, &servers[1].0, servers[1].1.namespace())?;
    let mut goes_on = || far.write_all(b"?").and_then(|()| near.read_exact(&mut [0]));
    host1.kill_weaved()?;
    goes_on().context("weaved is away")?;
    host1.launch(&node)?;
    goes_on().context("weaved has restarted")?;
    host1.sh("ovs-dpctl del-flows weave")?;
    goes_on().context("another program has deleted the flows")?;
    host1
        .namespace()
        .ip(&["link", "set", "weave", "address", "02:00:00:00:00:99"])?;
    client.ip(&["neighbor", "flush", "all"])?;
    let follows = || Ok(dump(&host1)?.contains("set(eth(dst=02:00:00:00:00:99))"));
    wait_until(
        "the replies of IPVS go to the new address of the host",
        PATIENCE,
        follows,
    )?;
    all_work()?;
    let log = std::fs::read_to_string(host1.log_file())?;
    ensure!(
        !log.contains("flow recirc_id"),
        "the kernel has refused a flow: {log}"
    );
    Ok(())
}

fn dump(host: &Host) -> Result<String> {
    host.sh("ovs-dpctl dump-flows weave")
}
