//! A flow keeps its outer source port and its queue of the card on every way.
//!
//! A socket that is not connected gives its packets no hash, so each way has to compute the same one.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};

use anyhow::{Context as _, Result, ensure};
use lab::judge::{capture, nft};
use lab::topology::Lab;
use lab::wait::{PATIENCE, wait_until};
use lab::weave::VXLAN_PORT;
use nix::sys::socket::{setsockopt, sockopt};

use super::all_hold;
use super::stage::{Part, SERVICES, Stage};

const CARD: &str = "queued";
const QUEUES: usize = 8;

/// Flows to each address; two hashes select the same queue for one flow in eight
const FLOWS: usize = 3;

/// Datagrams of a flow in a row; they fill its queue, so that one in another queue would overtake them
const BURST: u64 = 30;
const LENGTH: usize = 1000;

/// Offsets in a frame on the card
const OUTER_SOURCE_PORT: usize = 34;
const INNER_DESTINATION_PORT: usize = 86;
const PAYLOAD: usize = 92;

struct Flow {
    sender: UdpSocket,
    receiver: UdpSocket,
    destination: SocketAddr,
    sent: u64,
}

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let [near, far, _] = &stage.sites;
    stage.use_card_with_queues()?;
    // The first datagrams then find a lease for the neighbor.
    stage.wait_skipped(&stage.service_pools()?)?;
    let mut flows = Vec::new();
    for address in [far.address, SERVICES[0]].repeat(FLOWS) {
        flows.push(Flow::open(&stage, (address, stage.new_port()).into())?);
    }
    let filter = format!("src host {} and udp dst port {VXLAN_PORT}", near.host.address()?);
    let capturing = capture::start(near.host.namespace(), CARD, &filter, &lab.files())?;
    for _time in 0..2 {
        wait_until("the flows skip the switch", PATIENCE, || {
            let before = Part::Switch.packets(&near.host)?;
            flows.iter_mut().try_for_each(|flow| flow.burst(1))?;
            Ok(Part::Switch.packets(&near.host)?.abs_diff(before) < BURST)
        })?;
        flows.iter_mut().try_for_each(|flow| flow.burst(2))?;
        stage.end_leases()?;
    }
    stage.heartbeats_take_several_queues()?;
    near.host.stop()?;
    flows.iter_mut().try_for_each(|flow| flow.burst(1))?;
    let frames = capturing.stop()?.frames()?;
    let ports: BTreeSet<u16> = flows.iter().flat_map(|flow| flow.source_ports(&frames)).collect();
    ensure!(
        ports.len() > FLOWS,
        "the flows share the outer source ports {ports:?}"
    );
    all_hold(
        flows
            .iter()
            .map(|flow| flow.judge(&frames).with_context(|| flow.destination.to_string())),
    )
}

impl Stage {
    /// Otherwise a flow that fills their queue would move all flows to the sleeve, where datagrams overtake it
    fn heartbeats_take_several_queues(&self) -> Result<()> {
        let [near, _far] = self.members();
        // The inner Ethernet type follows 28 bytes of UDP, VXLAN and addresses.
        let rules = format!(
            "add set inet judge ports {{ type inet_service; flags dynamic; }}; \
             add rule inet judge output udp dport {VXLAN_PORT} @th,224,16 0x88b5 add @ports {{ udp sport }}"
        );
        nft::apply(near.namespace(), &rules)?;
        wait_until("heartbeats have had four source ports", PATIENCE, || {
            let listed = near.sh("nft list set inet judge ports")?;
            let ports = listed.split_once("elements").map(|(_header, ports)| ports);
            Ok(ports.is_some_and(|ports| ports.split(',').count() >= 4))
        })
        .map(drop)
    }

    fn use_card_with_queues(&self) -> Result<()> {
        let [near, far] = self.members();
        let queues = format!("numtxqueues {QUEUES} numrxqueues {QUEUES}");
        let other_end = far.namespace().name();
        let create = format!(
            "ip link add {CARD} up {queues} type veth peer name {CARD} {queues} netns {other_end}
             tc qdisc add dev {CARD} root handle 1: mq
             for queue in $(seq {QUEUES}); do
                 tc qdisc add dev {CARD} parent 1:$queue tbf rate 5mbit burst 3000 limit 1m
             done"
        );
        self.script(near, &create)?;
        self.script(
            far,
            &format!("ip link set {CARD} up; ip address add $FAR peer $NEAR dev {CARD}"),
        )?;
        self.script(near, &format!("ip address add $NEAR peer $FAR dev {CARD}"))
    }
}

impl Flow {
    fn open(stage: &Stage, destination: SocketAddr) -> Result<Self> {
        let [near, far, _] = &stage.sites;
        let sender = near
            .container
            .namespace()
            .enter(|| Ok(UdpSocket::bind((near.address, 0))?))?;
        setsockopt(&sender, sockopt::UdpGsoSegment, &(LENGTH as i32))?;
        let receiver = far
            .container
            .namespace()
            .enter(|| Ok(UdpSocket::bind((far.address, destination.port()))?))?;
        receiver.set_read_timeout(Some(PATIENCE))?;
        Ok(Self {
            sender,
            receiver,
            destination,
            sent: 0,
        })
    }

    /// Sends numbered datagrams, and waits for them; the message in the middle has this number of GSO segments
    fn burst(&mut self, segments: usize) -> Result<()> {
        let first = self.sent;
        for position in 0..BURST {
            let datagrams = if position == BURST / 2 { segments } else { 1 };
            let mut message = vec![0; datagrams * LENGTH];
            for datagram in message.chunks_mut(LENGTH) {
                self.sent += 1;
                datagram[..8].copy_from_slice(&self.sent.to_be_bytes());
            }
            self.sender.send_to(&message, self.destination)?;
        }
        for _datagram in first..self.sent {
            self.receiver.recv(&mut [0]).context("a datagram is lost")?;
        }
        Ok(())
    }

    fn judge(&self, frames: &[Vec<u8>]) -> Result<()> {
        let ports = self.source_ports(frames);
        ensure!(ports.len() == 1, "the flow has the outer source ports {ports:?}");
        let numbers = self.own(frames).filter_map(|frame| field(frame, PAYLOAD));
        let numbers: Vec<u64> = numbers.map(u64::from_be_bytes).collect();
        ensure!(numbers.is_sorted(), "the card has sent the datagrams {numbers:?}");
        Ok(())
    }

    fn source_ports(&self, frames: &[Vec<u8>]) -> BTreeSet<u16> {
        self.own(frames)
            .filter_map(|frame| field(frame, OUTER_SOURCE_PORT))
            .map(u16::from_be_bytes)
            .collect()
    }

    fn own<'a>(&self, frames: &'a [Vec<u8>]) -> impl Iterator<Item = &'a Vec<u8>> {
        let port = self.destination.port().to_be_bytes();
        frames
            .iter()
            .filter(move |frame| field(frame, INNER_DESTINATION_PORT) == Some(port))
    }
}

fn field<const N: usize>(frame: &[u8], offset: usize) -> Option<[u8; N]> {
    frame.get(offset..)?.first_chunk().copied()
}
