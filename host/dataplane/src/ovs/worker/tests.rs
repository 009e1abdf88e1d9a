mod fake;

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use api::DropReason;
use model::{Mac, Vni};
use odp::UpcallPid;
use openvswitch_sys::{FlowKey, UpcallKey, UserFeatures, Vlans};

use self::event_loop::Ready;
use self::fake::{FakeKernel, FakeUpcalls, Flows, Sent};
use super::*;
use crate::ovs::batch::FlowChange;
use crate::testing::{NEIGHBOR, NEIGHBOR_PORT, OWN, OWN_PORT, config, fastdp, kernel_path, routes};

type FakeWorker = Worker<FakeKernel, FakeUpcalls>;

const STATION: Mac = Mac::new([2, 0, 0, 0, 0, 1]);

/// A worker with its kernel
struct Host {
    kernel: FakeKernel,
    socket: FakeUpcalls,
    worker: FakeWorker,
    messages: SyncSender<Message<FakeWorker>>,
    queue: Receiver<Message<FakeWorker>>,
    inputs: mpsc::Receiver<Event>,
    now: Instant,
}

impl Host {
    /// Starts on a kernel without a datapath, and leaves no adopted flows
    fn new() -> Self {
        let mut host = Self::start(FakeKernel::default(), 1);
        host.apply(Change::Reconcile);
        host
    }

    /// Starts a process as the switch thread does
    fn start(mut kernel: FakeKernel, pid: u32) -> Self {
        let (control, inputs) = mpsc::channel(16);
        let (messages, queue) = sync_channel(16);
        let socket = FakeUpcalls::new(UpcallPid(pid));
        let (config, tables) = (config(), Tables::new());
        let datapath = kernel.create_or_adopt(&config.name, &[socket.pid()]).unwrap();
        let upcalls = vec![socket.clone()];
        let now = Instant::now();
        let worker = Worker::new(
            kernel.clone(),
            datapath,
            upcalls,
            (&config, &tables),
            routes(),
            control,
            now,
        );
        Self {
            kernel,
            socket,
            worker: worker.unwrap(),
            messages,
            queue,
            inputs,
            now,
        }
    }

    /// Has the worker handle waiting messages and upcalls
    fn turn(&mut self, ports_changed: bool) {
        let ready = Ready {
            ports_changed,
            upcalls: None,
        };
        self.worker.turn(ready, &self.queue, self.now);
    }

    fn turn_after(&mut self, time: Duration) {
        self.now += time;
        self.turn(false);
    }

    fn send(&mut self, message: Message<FakeWorker>) {
        self.messages.try_send(message).unwrap();
        self.turn(false);
    }

    fn apply(&mut self, change: Change) {
        self.send(Message::Change(change));
    }

    /// Adds the port of a container
    fn add_container(&mut self, device: &str) -> PortNo {
        self.worker.add_port(&device.parse().unwrap(), self.now).unwrap();
        self.turn(false);
        self.kernel.port(device).unwrap()
    }

    /// Allows fastdp for the neighbor, and chooses it as the path
    fn add_neighbor(&mut self) {
        let path = kernel_path(1400);
        self.apply(Change::Path(NEIGHBOR.name(), Some(path)));
        self.apply(Change::Fastdp(
            NEIGHBOR.name(),
            Some(fastdp(Some(NEIGHBOR.address()))),
        ));
    }

    /// Sends a broadcast from a container that has no flow for it
    fn broadcast(&mut self, port: PortNo) {
        let key = UpcallKey {
            in_port: port,
            src: STATION,
            dst: Mac::BROADCAST,
            tunnel: None,
            vlans: Vlans::None,
            ethertype: Some(0x0806),
            delivery: None,
        };
        self.socket.miss(key, b"broadcast");
        self.turn(false);
    }

    fn vxlan_port(&self, udp_port: u16) -> Option<PortNo> {
        self.kernel.port(&format!("vxlan-{udp_port}"))
    }

    /// Returns the actions for broadcasts: to the host, and to the neighbor if its path is fastdp
    fn flood(&self, to_neighbor: bool) -> Vec<Action> {
        let mut actions = vec![Action::Output(PortNo::LOCAL)];
        if to_neighbor {
            actions.extend(self.tunnel(Vni::new(OWN.short_id(), NEIGHBOR.short_id())));
        }
        actions
    }

    /// Returns the actions that send a packet to the neighbor
    fn tunnel(&self, vni: Vni) -> [Action; 2] {
        let (id, csum) = (u32::from(vni).into(), true);
        let tunnel = SetTunnel::unfragmented(id, OWN.address(), NEIGHBOR.address(), csum);
        [
            Action::SetTunnel(tunnel),
            Action::Output(self.vxlan_port(NEIGHBOR_PORT).unwrap()),
        ]
    }
}

fn broadcast_key(in_port: PortNo) -> FlowKey {
    FlowKey {
        in_port,
        src: STATION,
        dst: Mac::BROADCAST,
        tunnel: None,
        vlans: Vlans::None,
        stage: openvswitch_sys::Stage::Only,
    }
}

#[test]
fn sends_flow_changes_in_order_and_packets_last() {
    let mut host = Host::new();
    let [replaced, deleted] = [1, 2].map(|port| broadcast_key(PortNo(port)));
    let [old, new] = [3, 4].map(|port| vec![Action::Output(PortNo(port))]);
    host.worker.batch.flows = vec![
        FlowChange::Put(replaced, old.clone()),
        FlowChange::Delete(replaced.ufid()),
        FlowChange::Put(replaced, new.clone()),
        FlowChange::Put(deleted, old.clone()),
        FlowChange::Delete(deleted.ufid()),
    ];
    host.worker.batch.packets.push(b"packet", PortNo::LOCAL, &old);
    host.worker.flush();
    // Finds nothing left to send.
    host.worker.flush();
    let flows = Flows::from([(replaced, new)]);
    assert_eq!(host.kernel.flows(), flows);
    let sent = Sent {
        packet: b"packet".to_vec(),
        actions: old,
        flows,
    };
    assert_eq!(host.kernel.take_sent(), [sent]);
}

#[test]
fn answers_a_miss_with_the_packet_and_a_flow() {
    let mut host = Host::new();
    let port = host.add_container("vethwepl1");
    host.broadcast(port);
    let sent = Sent {
        packet: b"broadcast".to_vec(),
        actions: host.flood(false),
        flows: Flows::from([(broadcast_key(port), host.flood(false))]),
    };
    assert_eq!(host.kernel.take_sent(), [sent]);
}

#[test]
fn replaces_a_renamed_port_and_deletes_its_flows() {
    let mut host = Host::new();
    let port = host.add_container("vethwepl1");
    host.broadcast(port);
    assert_eq!(host.kernel.flows().len(), 1);

    host.kernel.rename_device(port, "vethwepl2");
    host.turn(true);

    assert_eq!(host.kernel.flows(), Flows::new());
    let dump = host.worker.dump().unwrap();
    assert_eq!(dump.ports.get(&port).map(String::as_str), Some("vethwepl2"));
}

#[test]
fn adds_a_port_without_a_dump_and_repeats_a_failed_dump() {
    let mut host = Host::new();
    host.kernel.fail_next_port_dump();
    let port = host.add_container("vethwepl1");

    host.kernel.rename_device(port, "vethwepl2");
    host.turn(true);
    host.turn_after(DISPATCH_INTERVAL);

    let dump = host.worker.dump().unwrap();
    assert_eq!(dump.ports.get(&port).map(String::as_str), Some("vethwepl2"));
}

#[test]
fn reports_vxlan_ports_that_cannot_be_created_and_tries_again() {
    let mut host = Host::new();
    host.kernel.block_vxlan(true);
    host.add_neighbor();
    let both = BTreeSet::from([OWN_PORT, NEIGHBOR_PORT]);
    assert!(matches!(host.inputs.try_recv(), Ok(Event::VxlanPortsFailing(ports)) if ports == both));
    host.turn_after(DISPATCH_INTERVAL);
    assert!(host.inputs.try_recv().is_err(), "reported once");

    host.kernel.block_vxlan(false);
    host.turn_after(Duration::from_secs(10));
    assert!(host.vxlan_port(NEIGHBOR_PORT).is_some());
    assert!(matches!(host.inputs.try_recv(), Ok(Event::VxlanPortsFailing(ports)) if ports.is_empty()));
}

#[test]
fn repairs_flows_that_differ_in_a_dump() {
    let mut host = Host::new();
    let port = host.add_container("vethwepl1");
    host.broadcast(port);
    let expected = host.kernel.flows();
    assert_eq!(expected.len(), 1);

    host.kernel.change_flows(|flows| {
        flows.insert(broadcast_key(port), vec![]);
        flows.insert(broadcast_key(PortNo(99)), vec![]);
    });
    host.turn_after(DUMP_INTERVAL);

    assert_eq!(host.kernel.flows(), expected);
}

#[test]
fn restores_the_upcall_dispatch_that_another_program_changed() {
    let mut host = Host::new();
    host.kernel.set_features(UserFeatures::PER_CPU);
    host.turn_after(DISPATCH_INTERVAL);
    assert_eq!(host.kernel.features(), UserFeatures::VPORT_PIDS);
}

/// Starts a process on the datapath of an earlier one, with a flow to a neighbor and a flow of a removed port
fn restart() -> (Host, Flows) {
    let mut before = Host::new();
    let port = before.add_container("vethwepl1");
    before.add_neighbor();
    before.broadcast(port);
    before.kernel.change_flows(|flows| {
        flows.insert(broadcast_key(PortNo(99)), vec![Action::Output(PortNo::LOCAL)]);
    });
    let flows = before.kernel.flows();
    assert_eq!(flows.get(&broadcast_key(port)), Some(&before.flood(true)));
    (Host::start(before.kernel, 2), flows)
}

#[test]
fn adopts_the_datapath_of_an_earlier_process() {
    let (mut host, flows) = restart();
    let port = host.kernel.port("vethwepl1").unwrap();
    assert_eq!(host.kernel.upcall_pids(), [UpcallPid(2)]);
    host.turn_after(DUMP_INTERVAL);
    assert_eq!(host.kernel.flows(), flows);
    assert!(host.vxlan_port(NEIGHBOR_PORT).is_some());
    let dump = host.worker.dump().unwrap();
    assert_eq!(dump.ports.get(&port).map(String::as_str), Some("vethwepl1"));
}

#[test]
fn reconciles_adopted_flows_after_a_restart() {
    let (mut host, _flows) = restart();
    let port = host.kernel.port("vethwepl1").unwrap();
    host.apply(Change::Reconcile);
    // The neighbor has not connected again.
    let flows = Flows::from([(broadcast_key(port), host.flood(false))]);
    assert_eq!(host.kernel.flows(), flows);
    assert_eq!(host.vxlan_port(NEIGHBOR_PORT), None);
}

#[test]
fn counts_overruns_and_handles_the_remaining_upcalls() {
    let mut host = Host::new();
    let port = host.add_container("vethwepl1");
    host.socket.overflow();
    host.broadcast(port);
    assert_eq!(host.kernel.flows().len(), 1);
    let (_stats, drops) = host.worker.status().unwrap();
    assert_eq!(drops, BTreeMap::from([(DropReason::UpcallOverrun, 1)]));
}
