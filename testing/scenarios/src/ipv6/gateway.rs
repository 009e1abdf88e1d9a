//! A host as the IPv6 gateway of its containers.

use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ipnetwork::Ipv4Network;
use lab::ipv6::IpVersion::V6;
use lab::ipv6::PREFIX_FLAG;
use lab::judge::ping::Ping;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};

use super::{PATIENCE, wait_output};
use crate::cni::Runtime;
use crate::policies::{apply_with, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "ipv6-gateway",
    "a unique local prefix is masqueraded and a global one routed, and the host keeps the route of its own \
     router",
    act,
)
.on(Kernel::Any);

const GLOBAL: &str = "2001:db8:77::/96";

fn act(lab: &mut Lab) -> Result<()> {
    let [host, router] = lab.hosts_on_segment(["host", "router"])?;
    host.add_ipv6()?;
    router.add_ipv6()?;
    let device = host.leg_towards(&router)?.device;
    let default_route = || Ok(host.sh("ip -6 route show default proto ra")?.contains(&device));
    wait_until("the host has its router", PATIENCE, || {
        advertise(&router, &host)?;
        default_route()
    })?;
    host.launch(&Launch::plain().flag(PREFIX_FLAG))?;

    let runtime = Runtime::new(&host)?;
    let web = lab.container("web")?;
    let result = runtime.ok("ADD", (&web, "eth0"), &json!({}))?;
    let own: Ipv4Network = result["ips"][0]["address"].as_str().unwrap_or_default().parse()?;
    let gateway = V6.of(result["ips"][0]["gateway"].as_str().unwrap_or_default().parse()?);
    ensure!(
        result["ips"][1]
            == json!({"address": format!("{}/108", V6.of(own.ip())), "gateway": gateway, "interface": 1}),
        "{result}"
    );
    ensure!(
        result["routes"][1]["dst"] == "::/0" && result["routes"][1]["gw"] == json!(gateway),
        "{result}"
    );
    let outside = V6.of(router.address()?);
    let seen = || source_seen(web.namespace(), router.namespace(), outside);
    let masqueraded = V6.of(host.address()?).to_string();
    wait_output(&masqueraded, seen)?;
    ensure!(default_route()?, "forwarding has cost the host its default route");
    host.sh("ip -6 route flush proto ra")?;
    wait_until("the host still hears its router", PATIENCE, || {
        advertise(&router, &host)?;
        default_route()
    })?;

    web.namespace().ip(&["link", "delete", "eth0"])?;
    host.sh("nft flush ruleset; ip -6 address flush dev weave scope global")?;
    wait_output(&masqueraded, seen).context("after damage")?;
    runtime.ok("CHECK", (&web, "eth0"), &json!({"prevResult": result}))?;
    blocks_decide(&host, &web, (&router, outside), &[])?;

    host.kill_weaved()?;
    host.launch(&Launch::plain().flag(&format!("--ipv6-prefix={GLOBAL}")))?;
    router.sh(&format!("ip route add {GLOBAL} via {masqueraded}"))?;
    let routed = V6.of(own.ip()).to_string().replace("fd00:", "2001:db8:");
    wait_output(&routed, seen)?;
    ensure!(
        Ping::to(routed.parse::<IpAddr>()?)
            .count(1)
            .run(router.namespace())?
            .lost()
            == 1,
        "the container is open to the outside"
    );
    host.ctl(&["expose", "--expose-to", &format!("{outside}/128")])?;
    wait_output(&outside.to_string(), || {
        source_seen(router.namespace(), web.namespace(), routed.parse()?)
    })?;

    let namespace = web.namespace();
    router.sh(&format!(
        "ip link add lan up type veth peer name lan netns {}; ip address add fd99::1/64 dev lan nodad",
        namespace.name()
    ))?;
    namespace.output(&[
        "sh",
        "-c",
        "ip link set lan up; ip address add fd99::2/64 dev lan nodad",
    ])?;
    blocks_decide(&host, &web, (&router, "fd99::1".parse()?), &["--whole-container"])
        .context("on another interface")
}

/// Applies policies for the way from a container to an address outside the network
fn blocks_decide(
    host: &Host,
    client: &Container,
    (server, address): (&Host, IpAddr),
    options: &[&str],
) -> Result<()> {
    let exact = format!("{address}/128");
    for (block, passes) in [
        (json!({"cidr": "0.0.0.0/0"}), false),
        (json!({"cidr": exact}), true),
        (json!({"cidr": "::/0", "except": [exact]}), false),
        (json!({"cidr": "::/0"}), true),
    ] {
        apply_with(
            host,
            options,
            &[policy(
                "out",
                json!({"podSelector": {}, "egress": [{"to": [{"ipBlock": block}]}]}),
            )],
        )?;
        client.namespace().ip(&["-6", "neighbor", "flush", "all"])?;
        let connects = || Ok(source_seen(client.namespace(), server.namespace(), address).is_ok());
        match passes {
            true => drop(wait_until(
                &format!("{block} allows {address}"),
                PATIENCE,
                connects,
            )?),
            false => ensure!(!connects()?, "{block} allows {address}"),
        }
    }
    host.ctl(&["policy", "delete", "out"]).map(drop)
}

/// Returns the address under which a server sees a client
fn source_seen(client: &Namespace, server: &Namespace, address: IpAddr) -> Result<String> {
    let listener = server.enter(|| Ok(TcpListener::bind((address, 0))?))?;
    let _open = client.enter(|| {
        Ok(TcpStream::connect_timeout(
            &listener.local_addr()?,
            Duration::from_millis(1500),
        )?)
    })?;
    Ok(listener.accept()?.1.ip().to_string())
}

/// Sends a router advertisement with a lifetime of half an hour
fn advertise(router: &Host, host: &Host) -> Result<()> {
    let device = router.leg_towards(host)?.device;
    router.namespace().enter(|| {
        let socket = Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::ICMPV6))?;
        socket.bind_device(Some(device.as_bytes()))?;
        socket.set_multicast_hops_v6(255)?;
        socket.send_to(
            &[134, 0, 0, 0, 64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0],
            &"[ff02::1]:0".parse::<SocketAddr>()?.into(),
        )?;
        Ok(())
    })
}
