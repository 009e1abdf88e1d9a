//! Uses every public item of `odp` 0.4.0. Generated; do not edit.

use model::IfName;
use odp::{
    BatchResults, DatapathError, DatapathState as _, DelVportError, Dpif, Execute, Flow as _, FlowMatch as _,
    FlowTable, ItemError, Odp, OpenError, PacketKey, RequestError, Upcall as _, UpcallBuffer, UpcallPid, UpcallSocket,
    Upcalls, UpcallsReceived, Vport as _, VportError, VportEvents, VportKind as _, VportSpec,
};
use openvswitch_sys::{
    Action, DecodeError, Flow, FlowChange, FlowKey, PortNo, TooLong, Ufid, Upcall, UserFeatures, Vport, VportKind,
};
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::{Fn, FnMut};
use std::os::fd::AsFd;

use crate::any;

struct MinimalDpif<Model>(Model);
impl<Model: Dpif> Dpif for MinimalDpif<Model>
where Self:
{
    fn datapath(
        self: &mut Self, name: &IfName,
    ) -> std::result::Result<Option<openvswitch_sys::Datapath>, RequestError> {
        any()
    }
    fn create_or_adopt(
        self: &mut Self, name: &IfName, upcalls: &[UpcallPid],
    ) -> std::result::Result<odp::Datapath, DatapathError> {
        any()
    }
    fn restore_dispatch(
        self: &mut Self, dp: &odp::Datapath,
    ) -> std::result::Result<Option<UserFeatures>, RequestError> {
        any()
    }
    fn disable_upcalls(self: &mut Self, dp: &odp::Datapath) -> std::result::Result<(), RequestError> { any() }
    fn vports(self: &mut Self, dp: &odp::Datapath) -> std::result::Result<Vec<Vport>, RequestError> { any() }
    fn add_vport(self: &mut Self, dp: &odp::Datapath, spec: &VportSpec) -> std::result::Result<PortNo, VportError> {
        any()
    }
    fn del_vport(self: &mut Self, dp: &odp::Datapath, port: PortNo) -> std::result::Result<(), DelVportError> { any() }
    fn install_and_execute(
        self: &mut Self, dp: &odp::Datapath, flows: &[(FlowKey, Vec<Action>)], packets: &[Execute<'_>],
    ) -> std::result::Result<BatchResults, RequestError> {
        any()
    }
    fn del_flows(self: &mut Self, dp: &odp::Datapath, flows: &[Ufid]) -> std::result::Result<(), RequestError> { any() }
    fn dump_flows(self: &mut Self, dp: &odp::Datapath) -> std::result::Result<Vec<Flow>, RequestError> { any() }
}
const _: Option<&dyn Dpif> = None;

struct MinimalFlowTable<Model>(Model);
impl<Model: FlowTable> FlowTable for MinimalFlowTable<Model>
where Self:
{
    fn change_flows(
        self: &mut Self, dp: &odp::Datapath, changes: &[FlowChange], packets: &[Execute<'_>],
    ) -> std::result::Result<BatchResults, RequestError> {
        any()
    }
    fn get_flows(self: &mut Self, dp: &odp::Datapath, flows: &[Ufid]) -> std::result::Result<Vec<Flow>, RequestError> {
        any()
    }
    fn stream_flows(
        self: &mut Self, dp: &odp::Datapath, take: impl FnMut(Flow),
    ) -> std::result::Result<(), RequestError> {
        any()
    }
}

struct MinimalUpcalls<Model>(Model);
impl<Model: Upcalls> Upcalls for MinimalUpcalls<Model>
where Self: AsFd
{
    fn pid(self: &Self) -> UpcallPid { any() }
    fn recv_batch(
        self: &Self, buffer: &mut UpcallBuffer, handle: impl FnMut(Upcall<'_>),
    ) -> std::io::Result<UpcallsReceived> {
        any()
    }
}
fn odp_monotonic_ms() -> u64 { odp::monotonic_ms() }

struct Frozen<T>(T);

impl Frozen<BatchResults> {
    fn _literal() -> BatchResults {
        BatchResults {
            flows: any::<Vec<std::result::Result<(), ItemError>>>(),
            packets: any::<Vec<std::result::Result<(), ItemError>>>(),
        }
    }
}
impl Frozen<DatapathError> {
    fn _variants(value: DatapathError) {
        match value {
            DatapathError::NameTaken { .. } | DatapathError::Request { .. } => {}
        }
        DatapathError::NameTaken { name: any::<IfName>() };
        DatapathError::Request(any::<RequestError>());
    }
}
impl Frozen<odp::Datapath> {
    fn _literal() -> odp::Datapath {
        odp::Datapath { ifindex: any::<i32>(), name: any::<IfName>(), upcalls: any::<Vec<UpcallPid>>() }
    }
    fn action_pid(this: &odp::Datapath) -> u32 { odp::Datapath::action_pid(this) }
}
impl Frozen<DelVportError> {
    fn _variants(value: DelVportError) {
        match value {
            DelVportError::Local { .. } | DelVportError::Request { .. } => {}
        }
        DelVportError::Local(any::<PortNo>());
        DelVportError::Request(any::<RequestError>());
    }
}
impl<'a> Frozen<Execute<'a>> {
    fn _literal() -> Execute<'a> {
        Execute {
            packet: any::<&'a [u8]>(),
            key: any::<PacketKey<'a>>(),
            actions: any::<&'a [Action]>(),
            hash: any::<Option<u64>>(),
        }
    }
}
impl Frozen<ItemError> {
    fn _variants(value: ItemError) {
        match value {
            ItemError::DatapathGone
            | ItemError::Overlaps
            | ItemError::Invalid
            | ItemError::TooLong
            | ItemError::Other { .. } => {}
        }
        ItemError::Other { errno: any::<i32>() };
    }
}
impl Frozen<Odp> {
    fn delete_datapath(this: &mut Odp, name: &IfName) -> std::result::Result<(), RequestError> {
        Odp::delete_datapath(this, name)
    }
    fn open() -> std::result::Result<Odp, OpenError> { Odp::open() }
}
impl Frozen<OpenError> {
    fn _variants(value: OpenError) {
        match value {
            OpenError::NoOpenVSwitch
            | OpenError::PermissionDenied
            | OpenError::Socket { .. }
            | OpenError::Request { .. } => {}
        }
        OpenError::Socket(any::<std::io::Error>());
        OpenError::Request(any::<RequestError>());
    }
}
impl<'a> Frozen<PacketKey<'a>> {
    fn _variants(value: PacketKey<'a>) {
        match value {
            PacketKey::InPort { .. } | PacketKey::Raw { .. } | PacketKey::Reassembled { .. } => {}
        }
        PacketKey::InPort(any::<PortNo>());
        PacketKey::Raw(any::<&'a [u8]>());
        PacketKey::Reassembled(any::<&'a [u8]>(), any::<u16>());
    }
}
impl Frozen<RequestError> {
    fn _variants(value: RequestError) {
        match value {
            RequestError::Socket { .. }
            | RequestError::Refused { .. }
            | RequestError::PermissionDenied
            | RequestError::DatapathGone
            | RequestError::RepliesLost
            | RequestError::DumpInterrupted { .. }
            | RequestError::Decode { .. }
            | RequestError::TooLong { .. } => {}
        }
        RequestError::Socket(any::<std::io::Error>());
        RequestError::Refused { errno: any::<i32>() };
        RequestError::DumpInterrupted { attempts: any::<u32>() };
        RequestError::Decode(any::<DecodeError>());
        RequestError::TooLong(any::<TooLong>());
    }
}
impl Frozen<UpcallBuffer> {
    fn new() -> UpcallBuffer { UpcallBuffer::new() }
}
impl Frozen<UpcallPid> {
    fn _literal() -> UpcallPid { UpcallPid(any::<u32>()) }
}
impl Frozen<UpcallSocket> {
    fn open(receive_buffer: usize) -> std::result::Result<UpcallSocket, OpenError> {
        UpcallSocket::open(receive_buffer)
    }
}
impl Frozen<UpcallsReceived> {
    fn _literal() -> UpcallsReceived {
        UpcallsReceived {
            count: any::<usize>(),
            malformed: any::<usize>(),
            overrun: any::<bool>(),
            more: any::<bool>(),
        }
    }
}
impl Frozen<VportError> {
    fn _variants(value: VportError) {
        match value {
            VportError::NoDevice { .. }
            | VportError::DeviceBusy { .. }
            | VportError::Unsuitable { .. }
            | VportError::OtherKind { .. }
            | VportError::DeviceExists { .. }
            | VportError::PortInUse { .. }
            | VportError::NoSuchKind { .. }
            | VportError::Request { .. } => {}
        }
        VportError::NoDevice { name: any::<IfName>() };
        VportError::DeviceBusy { name: any::<IfName>() };
        VportError::Unsuitable { name: any::<IfName>() };
        VportError::OtherKind { name: any::<IfName>(), found: any::<VportKind>() };
        VportError::DeviceExists { name: any::<IfName>() };
        VportError::PortInUse { udp_port: any::<u16>() };
        VportError::NoSuchKind { kind: any::<VportKind>() };
        VportError::Request(any::<RequestError>());
    }
}
impl Frozen<VportEvents> {
    fn open() -> std::result::Result<VportEvents, OpenError> { VportEvents::open() }
    fn clear(this: &mut VportEvents) -> std::io::Result<bool> { VportEvents::clear(this) }
    fn clear_known(this: &mut VportEvents, is_known: impl Fn(&Vport) -> bool) -> std::io::Result<bool> {
        VportEvents::clear_known(this, is_known)
    }
}
impl Frozen<VportSpec> {
    fn _literal() -> VportSpec { VportSpec { name: any::<IfName>(), kind: any::<VportKind>() } }
}

fn traits0<'a>(value: Execute<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits1<'a>(value: PacketKey<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits2<T>()
where T: Dpif + FlowTable + Send + Sync {
}
const _: &[fn()] = &[traits2::<Odp>];
fn traits3<T>()
where T: Upcalls + Debug + Send + Sync + AsFd {
}
const _: &[fn()] = &[traits3::<UpcallSocket>];
fn traits4<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits4::<UpcallPid>];
fn traits5<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits5::<UpcallsReceived>];
fn traits6<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits6::<BatchResults>];
fn traits7<T>()
where T: Clone + Eq + PartialEq + std::error::Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits7::<ItemError>];
fn traits8<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[traits8::<odp::Datapath>, traits8::<VportSpec>];
fn traits9<T>()
where T: From<RequestError> + std::error::Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits9::<DatapathError>, traits9::<DelVportError>, traits9::<VportError>];
fn traits10<T>()
where T: From<DecodeError> + From<TooLong> + std::error::Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits10::<RequestError>];
fn traits11<T>()
where T: Default + Debug + Send + Sync {
}
const _: &[fn()] = &[traits11::<UpcallBuffer>];
fn traits12<T>()
where T: std::error::Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits12::<OpenError>];
fn traits13<T>()
where T: Debug + Send + Sync + AsFd {
}
const _: &[fn()] = &[traits13::<VportEvents>];
