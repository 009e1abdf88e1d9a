//! A rolling upgrade from a release that floods, and the way back, under a stream of requests and of multicast.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use lab::judge::frames::{Injector, arp_request};
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, Version, launch_mesh, usual_path};
use model::Mac;

use super::member::{GROUPS, Member, asks_only, resolve};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade-steering",
    "a rolling upgrade from 0.4.0 loses no ARP and no multicast, and both work after the way back",
    act,
)
.on(Kernel::Any);

const EARLIER: Version = Version::Released(releases::V0_4_0);
const INTERVAL: Duration = Duration::from_millis(20);

/// Precedes the number of a request in its padding, and that of a datagram
const MARKS: [&[u8; 4]; 2] = [b"arp#", b"udp#"];

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["a", "b", "c"])?;
    let [a, b, c] = &hosts;
    launch_mesh(&[a, b, c], &Launch::plain().version(EARLIER), usual_path())?;
    let client = Member::attach(lab, b, "client", "net:default")?;
    let idle = Member::attach(lab, c, "idle", "net:default")?;
    // One is upgraded before the client, and one after it.
    let servers = [
        Member::attach(lab, a, "early", "net:default")?,
        Member::attach(lab, c, "late", "net:default")?,
    ];
    let [early, late] = &servers;
    let _members = [early.join(GROUPS[0])?, late.join(GROUPS[0])?];
    client.is_heard_by(GROUPS[0], &[early, late, &idle], &["early", "late", "idle"])?;

    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let traffic = scope.spawn(|| loses_nothing(&client, &servers, &is_over));
        let upgraded = hosts
            .iter()
            .try_for_each(|host| replace(host, Version::This, &hosts))
            .and_then(|()| {
                client.is_heard_by(GROUPS[0], &[&idle], &["idle"])?;
                // The client keeps repeating its own requests, which are therefore flooded.
                asks_only(early.namespace(), client.address.into(), &[&idle], &[])
            });
        is_over.store(true, Ordering::Relaxed);
        upgraded.and(traffic.join().map_err(|_panic| anyhow!("the sender panicked"))?)
    })?;

    replace(c, EARLIER, &hosts)?;
    let newcomer = Member::attach(lab, c, "newcomer", "net:default")?;
    resolve(client.namespace(), newcomer.address.into())?;
    resolve(newcomer.namespace(), early.address.into())?;
    client.is_heard_by(GROUPS[0], &[&idle, &newcomer], &["idle", "newcomer"])
}

fn replace(host: &Host, version: Version, all: &[Host]) -> Result<()> {
    host.restart_as(version)?;
    for other in all.iter().filter(|other| other.name() != host.name()) {
        host.wait_path(other, usual_path(), PATIENCE)?;
    }
    Ok(())
}

/// Sends numbered requests and datagrams until the end, and fails unless each server has got all
fn loses_nothing(client: &Member, servers: &[Member; 2], is_over: &AtomicBool) -> Result<()> {
    let mac = client.container.mac()?.parse::<Mac>()?.octets();
    let wire = Injector::open(client.namespace(), Container::INTERFACE)?;
    let speaker: UdpSocket = client.speaker(GROUPS[0])?;
    let mut missing = BTreeSet::new();
    let collect = |missing: &mut BTreeSet<_>| {
        for server in servers {
            for frame in server.frames.take() {
                missing.remove(&(server.name, frame[frame.len().saturating_sub(8)..].to_vec()));
            }
        }
    };
    for number in (0_u32..).take_while(|_number| !is_over.load(Ordering::Relaxed)) {
        let [request, datagram] = MARKS.map(|mark| [*mark, number.to_be_bytes()].concat());
        for server in servers {
            wire.send(&[arp_request(mac, client.address, server.address), request.clone()].concat())?;
            missing.extend([(server.name, request.clone()), (server.name, datagram.clone())]);
        }
        speaker.send(&datagram)?;
        std::thread::sleep(INTERVAL);
        collect(&mut missing);
    }
    let has_all = || {
        collect(&mut missing);
        ensure!(
            missing.is_empty(),
            "{} are lost, such as {:?}",
            missing.len(),
            missing.first()
        );
        Ok(true)
    };
    wait_until("all requests and datagrams arrive", PATIENCE, has_all).map(drop)
}
