//! Containers answer clients that happen to have the port of weaved, which masquerading picks now and then.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::judge::chatter::EchoServer;
use lab::topology::{Container, Host};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::PORT;

use super::Place;

const ECHO: u16 = 7;

pub(super) fn reach_that_port(place: &Place, outside: &Host) -> Result<()> {
    let [own, _others, docked] = &place.containers;
    let [exposed, underlay, _bridge] = place.targets.map(|address| address.to_string());
    let mut expose = vec!["expose", "--expose-to=underlay"];
    expose.extend((!place.can_masquerade).then_some("--without-masquerade"));
    place.near.ctl(&expose)?;
    let client = outside.namespace();
    client.ip(&["route", "add", "default", "via", &underlay])?;
    own.namespace()
        .ip(&["route", "add", &outside.address()?.to_string(), "via", &exposed])?;
    let socket = client.enter(|| Ok(UdpSocket::bind(("0.0.0.0", PORT))?))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    for (container, device) in [(own, Container::INTERFACE), (docked, "eth0")] {
        let addresses = container.namespace().addresses(device)?;
        let address = addresses.first().and_then(|address| address.split('/').next());
        let server = SocketAddr::new(address.context("the container has no address")?.parse()?, ECHO);
        let _echo = EchoServer::start(container.namespace(), server)?;
        wait_for(&format!("{container} answers UDP port {PORT}"), PATIENCE, || {
            socket.send_to(b"?", server)?;
            Ok(Look::Done(socket.recv(&mut [0])?))
        })?;
        let connect = format!("busybox nc -w 20 -p {PORT} {} {ECHO} -e true", server.ip());
        outside
            .sh(&connect)
            .with_context(|| format!("{container} does not answer TCP port {PORT}"))?;
    }
    Ok(())
}
