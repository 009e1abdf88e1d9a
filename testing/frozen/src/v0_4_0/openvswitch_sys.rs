//! Uses every public item of `openvswitch-sys` 0.4.0. Generated; do not edit.

use model::Mac;
use openvswitch_sys::action::{Action as _, SetTunnel as _};
use openvswitch_sys::attr::{Attr as _, AttrWriter as _, Attrs as _, TooLong as _};
use openvswitch_sys::check::{Check as _, PortPrefix as _, Tracked as _};
use openvswitch_sys::datapath::{Datapath as _, DatapathStats as _, MegaflowStats, UserFeatures as _};
use openvswitch_sys::flow::{Flow as _, FlowChange as _, FlowMatch as _, FlowStats as _};
use openvswitch_sys::key::{FlowKey as _, PortNo as _, Tag as _, TunnelKey as _, Ufid as _, Vlans as _};
use openvswitch_sys::netlink::{DecodeError as _, Family, Generic, Header, Message, Messages, Payload, Request};
use openvswitch_sys::pattern::{Masked as _, Pattern as _};
use openvswitch_sys::stage::Stage as _;
use openvswitch_sys::upcall::{Upcall as _, UpcallCommand as _, UpcallKey as _};
use openvswitch_sys::vport::{Vport as _, VportKind as _, VportStats as _};
use openvswitch_sys::{
    Action, ActionList, Attr, AttrWriter, Attrs, Check, Datapath, DatapathStats, DecodeError, Flow, FlowChange,
    FlowKey, FlowMatch, FlowStats, Masked, Pattern, PortNo, PortPrefix, SetTunnel, Stage, Tag, TooLong, Tracked,
    TunnelKey, Ufid, Upcall, UpcallCommand, UpcallKey, UserFeatures, Vlans, Vport, VportKind, VportStats, action as _,
    attr as _, check as _, datapath as _, flow as _, key as _, netlink as _, pattern as _, stage as _, uapi as _,
    upcall as _, vport as _,
};
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::iter::{IntoIterator, Iterator};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::{BitAnd, FnOnce, Not};
use std::result::Result;

use crate::any;
const _: u32 = openvswitch_sys::check::DIRECT_MARK;
const _: u16 = openvswitch_sys::check::SYN;
fn openvswitch_sys_flow_write_put(key: &FlowKey, actions: &[Action], w: &mut AttrWriter<'_>) {
    openvswitch_sys::flow::write_put(key, actions, w)
}
const _: u16 = openvswitch_sys::uapi::CTRL_ATTR_FAMILY_ID;
const _: u16 = openvswitch_sys::uapi::CTRL_ATTR_FAMILY_NAME;
const _: u16 = openvswitch_sys::uapi::CTRL_ATTR_MCAST_GROUPS;
const _: u16 = openvswitch_sys::uapi::CTRL_ATTR_MCAST_GRP_ID;
const _: u16 = openvswitch_sys::uapi::CTRL_ATTR_MCAST_GRP_NAME;
const _: u16 = openvswitch_sys::uapi::CTRL_ATTR_VERSION;
const _: u8 = openvswitch_sys::uapi::CTRL_CMD_GETFAMILY;
const _: u8 = openvswitch_sys::uapi::CTRL_CMD_NEWFAMILY;
const _: i32 = openvswitch_sys::uapi::E2BIG;
const _: i32 = openvswitch_sys::uapi::EADDRINUSE;
const _: i32 = openvswitch_sys::uapi::EAFNOSUPPORT;
const _: i32 = openvswitch_sys::uapi::EBUSY;
const _: i32 = openvswitch_sys::uapi::EEXIST;
const _: i32 = openvswitch_sys::uapi::EINVAL;
const _: i32 = openvswitch_sys::uapi::EMSGSIZE;
const _: i32 = openvswitch_sys::uapi::ENOBUFS;
const _: i32 = openvswitch_sys::uapi::ENODEV;
const _: i32 = openvswitch_sys::uapi::ENOENT;
const _: i32 = openvswitch_sys::uapi::EOPNOTSUPP;
const _: i32 = openvswitch_sys::uapi::EPERM;
const _: u16 = openvswitch_sys::uapi::ETH_P_8021AD;
const _: u16 = openvswitch_sys::uapi::ETH_P_8021Q;
const _: u16 = openvswitch_sys::uapi::ETH_P_802_3_MIN;
const _: u16 = openvswitch_sys::uapi::ETH_P_ARP;
const _: u16 = openvswitch_sys::uapi::ETH_P_IP;
const _: u16 = openvswitch_sys::uapi::ETH_P_IPV6;
const _: u16 = openvswitch_sys::uapi::ETH_P_MPLS_MC;
const _: u16 = openvswitch_sys::uapi::ETH_P_MPLS_UC;
const _: u16 = openvswitch_sys::uapi::ETH_P_NSH;
const _: u16 = openvswitch_sys::uapi::ETH_P_RARP;
const _: u16 = openvswitch_sys::uapi::GENL_ID_CTRL;
const _: u16 = openvswitch_sys::uapi::NLMSG_DONE;
const _: u16 = openvswitch_sys::uapi::NLMSG_ERROR;
const _: u16 = openvswitch_sys::uapi::NLMSG_NOOP;
const _: u16 = openvswitch_sys::uapi::NLMSG_OVERRUN;
const _: u16 = openvswitch_sys::uapi::NLM_F_ACK;
const _: u16 = openvswitch_sys::uapi::NLM_F_ACK_TLVS;
const _: u16 = openvswitch_sys::uapi::NLM_F_CAPPED;
const _: u16 = openvswitch_sys::uapi::NLM_F_CREATE;
const _: u16 = openvswitch_sys::uapi::NLM_F_DUMP;
const _: u16 = openvswitch_sys::uapi::NLM_F_DUMP_INTR;
const _: u16 = openvswitch_sys::uapi::NLM_F_ECHO;
const _: u16 = openvswitch_sys::uapi::NLM_F_EXCL;
const _: u16 = openvswitch_sys::uapi::NLM_F_MULTI;
const _: u16 = openvswitch_sys::uapi::NLM_F_REQUEST;
const _: u32 = openvswitch_sys::uapi::OVSP_LOCAL;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_ADD_MPLS;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_CHECK_PKT_LEN;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_CLONE;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_CT;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_CT_CLEAR;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_DEC_TTL;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_HASH;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_METER;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_OUTPUT;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_POP_ETH;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_POP_MPLS;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_POP_NSH;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_POP_VLAN;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_PUSH_ETH;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_PUSH_MPLS;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_PUSH_NSH;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_PUSH_VLAN;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_RECIRC;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_SAMPLE;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_SET;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_SET_MASKED;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_TRUNC;
const _: u16 = openvswitch_sys::uapi::OVS_ACTION_ATTR_USERSPACE;
const _: u16 = openvswitch_sys::uapi::OVS_CHECK_PKT_LEN_ATTR_ACTIONS_IF_GREATER;
const _: u16 = openvswitch_sys::uapi::OVS_CHECK_PKT_LEN_ATTR_ACTIONS_IF_LESS_EQUAL;
const _: u16 = openvswitch_sys::uapi::OVS_CHECK_PKT_LEN_ATTR_PKT_LEN;
const _: u32 = openvswitch_sys::uapi::OVS_CS_F_INVALID;
const _: u32 = openvswitch_sys::uapi::OVS_CS_F_NEW;
const _: u32 = openvswitch_sys::uapi::OVS_CS_F_RELATED;
const _: u32 = openvswitch_sys::uapi::OVS_CS_F_REPLY_DIR;
const _: u32 = openvswitch_sys::uapi::OVS_CS_F_SRC_NAT;
const _: u32 = openvswitch_sys::uapi::OVS_CS_F_TRACKED;
const _: u16 = openvswitch_sys::uapi::OVS_CT_ATTR_COMMIT;
const _: u16 = openvswitch_sys::uapi::OVS_CT_ATTR_MARK;
const _: u16 = openvswitch_sys::uapi::OVS_CT_ATTR_NAT;
const _: u16 = openvswitch_sys::uapi::OVS_CT_ATTR_ZONE;
const _: &str = openvswitch_sys::uapi::OVS_DATAPATH_FAMILY;
const _: u8 = openvswitch_sys::uapi::OVS_DATAPATH_VERSION;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_IFINDEX;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_MASKS_CACHE_SIZE;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_MEGAFLOW_STATS;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_NAME;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_PAD;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_PER_CPU_PIDS;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_STATS;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_UPCALL_PID;
const _: u16 = openvswitch_sys::uapi::OVS_DP_ATTR_USER_FEATURES;
const _: u8 = openvswitch_sys::uapi::OVS_DP_CMD_DEL;
const _: u8 = openvswitch_sys::uapi::OVS_DP_CMD_GET;
const _: u8 = openvswitch_sys::uapi::OVS_DP_CMD_NEW;
const _: u8 = openvswitch_sys::uapi::OVS_DP_CMD_SET;
const _: u32 = openvswitch_sys::uapi::OVS_DP_F_DISPATCH_UPCALL_PER_CPU;
const _: u32 = openvswitch_sys::uapi::OVS_DP_F_TC_RECIRC_SHARING;
const _: u32 = openvswitch_sys::uapi::OVS_DP_F_UNALIGNED;
const _: u32 = openvswitch_sys::uapi::OVS_DP_F_VPORT_PIDS;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_ACTIONS;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_CLEAR;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_KEY;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_MASK;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_PAD;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_PROBE;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_STATS;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_TCP_FLAGS;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_UFID;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_UFID_FLAGS;
const _: u16 = openvswitch_sys::uapi::OVS_FLOW_ATTR_USED;
const _: u8 = openvswitch_sys::uapi::OVS_FLOW_CMD_DEL;
const _: u8 = openvswitch_sys::uapi::OVS_FLOW_CMD_GET;
const _: u8 = openvswitch_sys::uapi::OVS_FLOW_CMD_NEW;
const _: u8 = openvswitch_sys::uapi::OVS_FLOW_CMD_SET;
const _: &str = openvswitch_sys::uapi::OVS_FLOW_FAMILY;
const _: u8 = openvswitch_sys::uapi::OVS_FLOW_VERSION;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ARP;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_CT_LABELS;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_CT_MARK;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_CT_ORIG_TUPLE_IPV4;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_CT_ORIG_TUPLE_IPV6;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_CT_STATE;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_CT_ZONE;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_DP_HASH;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ENCAP;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ETHERNET;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ETHERTYPE;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ICMP;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ICMPV6;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_IN_PORT;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_IPV4;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_IPV6;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_MPLS;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_ND;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_NSH;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_PRIORITY;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_RECIRC_ID;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_SCTP;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_SKB_MARK;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_TCP;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_TCP_FLAGS;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_TUNNEL;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_UDP;
const _: u16 = openvswitch_sys::uapi::OVS_KEY_ATTR_VLAN;
const _: u16 = openvswitch_sys::uapi::OVS_NAT_ATTR_SRC;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_ACTIONS;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_EGRESS_TUN_KEY;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_HASH;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_KEY;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_LEN;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_MRU;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_PACKET;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_PROBE;
const _: u16 = openvswitch_sys::uapi::OVS_PACKET_ATTR_USERDATA;
const _: u8 = openvswitch_sys::uapi::OVS_PACKET_CMD_ACTION;
const _: u8 = openvswitch_sys::uapi::OVS_PACKET_CMD_EXECUTE;
const _: u8 = openvswitch_sys::uapi::OVS_PACKET_CMD_MISS;
const _: &str = openvswitch_sys::uapi::OVS_PACKET_FAMILY;
const _: u8 = openvswitch_sys::uapi::OVS_PACKET_VERSION;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_ATTR_DST_PORT;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_ATTR_EXTENSION;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_CSUM;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_DONT_FRAGMENT;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_GENEVE_OPTS;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_ID;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_IPV4_DST;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_IPV4_SRC;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_IPV6_DST;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_IPV6_SRC;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_OAM;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_PAD;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_TOS;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_TP_DST;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_TP_SRC;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_TTL;
const _: u16 = openvswitch_sys::uapi::OVS_TUNNEL_KEY_ATTR_VXLAN_OPTS;
const _: u16 = openvswitch_sys::uapi::OVS_USERSPACE_ATTR_ACTIONS;
const _: u16 = openvswitch_sys::uapi::OVS_USERSPACE_ATTR_EGRESS_TUN_PORT;
const _: u16 = openvswitch_sys::uapi::OVS_USERSPACE_ATTR_PID;
const _: u16 = openvswitch_sys::uapi::OVS_USERSPACE_ATTR_USERDATA;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_IFINDEX;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_NAME;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_NETNSID;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_OPTIONS;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_PAD;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_PORT_NO;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_STATS;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_TYPE;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_UPCALL_PID;
const _: u16 = openvswitch_sys::uapi::OVS_VPORT_ATTR_UPCALL_STATS;
const _: u8 = openvswitch_sys::uapi::OVS_VPORT_CMD_DEL;
const _: u8 = openvswitch_sys::uapi::OVS_VPORT_CMD_GET;
const _: u8 = openvswitch_sys::uapi::OVS_VPORT_CMD_NEW;
const _: u8 = openvswitch_sys::uapi::OVS_VPORT_CMD_SET;
const _: &str = openvswitch_sys::uapi::OVS_VPORT_FAMILY;
const _: &str = openvswitch_sys::uapi::OVS_VPORT_MCGROUP;
const _: u32 = openvswitch_sys::uapi::OVS_VPORT_TYPE_GENEVE;
const _: u32 = openvswitch_sys::uapi::OVS_VPORT_TYPE_GRE;
const _: u32 = openvswitch_sys::uapi::OVS_VPORT_TYPE_INTERNAL;
const _: u32 = openvswitch_sys::uapi::OVS_VPORT_TYPE_NETDEV;
const _: u32 = openvswitch_sys::uapi::OVS_VPORT_TYPE_VXLAN;
const _: u8 = openvswitch_sys::uapi::OVS_VPORT_VERSION;
const _: u16 = openvswitch_sys::uapi::VLAN_CFI_MASK;
const _: u16 = openvswitch_sys::uapi::VLAN_VID_MASK;

struct Frozen<T>(T);

impl<'a> Frozen<ActionList<'a>> {
    fn _literal() -> ActionList<'a> { ActionList(any::<&'a [Action]>()) }
}
impl Frozen<Action> {
    fn _variants(value: Action) {
        match value {
            Action::Output { .. }
            | Action::SetTunnel { .. }
            | Action::PushVlan { .. }
            | Action::PopVlan
            | Action::Userspace { .. }
            | Action::CheckPktLen { .. }
            | Action::Conntrack
            | Action::Commit
            | Action::Recirculate { .. }
            | Action::SetDestination { .. }
            | Action::Other { .. } => {}
        }
        Action::Output(any::<PortNo>());
        Action::SetTunnel(any::<SetTunnel>());
        Action::PushVlan(any::<Tag>());
        Action::Userspace { pid: any::<u32>(), cookie: any::<u64>() };
        Action::CheckPktLen { max: any::<u16>(), greater: any::<Vec<Action>>(), less_equal: any::<Vec<Action>>() };
        Action::Recirculate(any::<u32>());
        Action::SetDestination(any::<Mac>());
        Action::Other(any::<u16>(), any::<Vec<u8>>());
    }
    fn translate() -> Action { Action::translate() }
    fn commit_and_translate() -> Action { Action::commit_and_translate() }
    fn encode_all(actions: &[Action]) -> Vec<u8> { Action::encode_all(actions) }
    fn write_all(actions: &[Action], w: &mut AttrWriter<'_>) { Action::write_all(actions, w) }
    fn decode_all(attrs: Attrs<'_>) -> Vec<Action> { Action::decode_all(attrs) }
}
impl<'b> Frozen<AttrWriter<'b>> {
    fn new(buf: &'b mut Vec<u8>) -> AttrWriter<'b> { <AttrWriter<'b>>::new(buf) }
    fn put(this: &mut AttrWriter<'b>, kind: u16, value: &[u8]) { <AttrWriter<'b>>::put(this, kind, value) }
    fn put_flag(this: &mut AttrWriter<'b>, kind: u16) { <AttrWriter<'b>>::put_flag(this, kind) }
    fn put_u8(this: &mut AttrWriter<'b>, kind: u16, value: u8) { <AttrWriter<'b>>::put_u8(this, kind, value) }
    fn put_u16(this: &mut AttrWriter<'b>, kind: u16, value: u16) { <AttrWriter<'b>>::put_u16(this, kind, value) }
    fn put_u32(this: &mut AttrWriter<'b>, kind: u16, value: u32) { <AttrWriter<'b>>::put_u32(this, kind, value) }
    fn put_u64(this: &mut AttrWriter<'b>, kind: u16, value: u64) { <AttrWriter<'b>>::put_u64(this, kind, value) }
    fn put_u32s(this: &mut AttrWriter<'b>, kind: u16, values: impl IntoIterator<Item = u32>) {
        <AttrWriter<'b>>::put_u32s(this, kind, values)
    }
    fn put_str(this: &mut AttrWriter<'b>, kind: u16, text: &str) { <AttrWriter<'b>>::put_str(this, kind, text) }
    fn nest(this: &mut AttrWriter<'b>, kind: u16, fill: impl FnOnce(&mut AttrWriter<'b>)) {
        <AttrWriter<'b>>::nest(this, kind, fill)
    }
    fn finish(this: AttrWriter<'b>) -> Result<(), TooLong> { <AttrWriter<'b>>::finish(this) }
}
impl<'a> Frozen<Attrs<'a>> {
    const fn new(bytes: &'a [u8]) -> Attrs<'a> { <Attrs<'a>>::new(bytes) }
    const fn as_bytes(this: &Attrs<'a>) -> &'a [u8] { <Attrs<'a>>::as_bytes(this) }
    fn value(this: Attrs<'a>, kind: u16) -> Option<&'a [u8]> { <Attrs<'a>>::value(this, kind) }
    fn array<const N: usize>(this: Attrs<'a>, kind: u16) -> Option<[u8; N]> { <Attrs<'a>>::array::<N>(this, kind) }
    fn u16(this: Attrs<'a>, kind: u16) -> Option<u16> { <Attrs<'a>>::u16(this, kind) }
    fn u32(this: Attrs<'a>, kind: u16) -> Option<u32> { <Attrs<'a>>::u32(this, kind) }
    fn u64(this: Attrs<'a>, kind: u16) -> Option<u64> { <Attrs<'a>>::u64(this, kind) }
    fn nested(this: Attrs<'a>, kind: u16) -> Option<Attrs<'a>> { <Attrs<'a>>::nested(this, kind) }
}
impl<'a> Frozen<Attr<'a>> {
    fn _literal() -> Attr<'a> { Attr { kind: any::<u16>(), value: any::<&'a [u8]>() } }
    fn nested(this: Attr<'a>) -> Attrs<'a> { <Attr<'a>>::nested(this) }
}
impl Frozen<Check> {
    fn _variants(value: Check) {
        match value {
            Check::Arp { .. } | Check::Source { .. } | Check::Connection { .. } => {}
        }
        Check::Arp(any::<Mac>(), any::<Ipv4Addr>());
        Check::Source(any::<Ipv4Addr>());
        Check::Connection(any::<Tracked>());
    }
    const SOURCE: u32 = Check::SOURCE;
    const CONNECTION: u32 = Check::CONNECTION;
    fn of_packet(key: Attrs<'_>) -> Option<Check> { Check::of_packet(key) }
    const fn id(this: &Check) -> u32 { Check::id(this) }
    const fn ethertype(this: &Check) -> u16 { Check::ethertype(this) }
}
impl Frozen<DatapathStats> {
    fn _literal() -> DatapathStats {
        DatapathStats { hit: any::<u64>(), missed: any::<u64>(), lost: any::<u64>(), flows: any::<u64>() }
    }
}
impl Frozen<Datapath> {
    fn _literal() -> Datapath {
        Datapath {
            ifindex: any::<i32>(),
            name: any::<String>(),
            stats: any::<DatapathStats>(),
            megaflow_stats: any::<MegaflowStats>(),
            features: any::<UserFeatures>(),
            masks_cache_size: any::<Option<u32>>(),
            per_cpu_pids: any::<Option<Vec<u32>>>(),
        }
    }
    fn decode(ifindex: i32, attrs: Attrs<'_>) -> Result<Datapath, DecodeError> { Datapath::decode(ifindex, attrs) }
    fn write(this: &Datapath, w: &mut AttrWriter<'_>) { Datapath::write(this, w) }
}
impl Frozen<DecodeError> {
    fn _variants(value: DecodeError) {
        match value {
            DecodeError::Truncated | DecodeError::Attribute { .. } | DecodeError::Command { .. } => {}
        }
        DecodeError::Attribute(any::<&'static str>());
        DecodeError::Command(any::<u8>());
    }
}
impl Frozen<FlowChange> {
    fn _fields(value: FlowChange) {
        let _: Ufid = value.ufid;
        let _: Option<(Pattern, Vec<Action>)> = value.flow;
        let _: bool = value.exists;
    }
    const fn put(ufid: Ufid, pattern: Pattern, actions: Vec<Action>, exists: bool) -> FlowChange {
        FlowChange::put(ufid, pattern, actions, exists)
    }
    const fn delete(ufid: Ufid) -> FlowChange { FlowChange::delete(ufid) }
    fn write(this: &FlowChange, w: &mut AttrWriter<'_>) { FlowChange::write(this, w) }
}
impl Frozen<FlowKey> {
    fn _literal() -> FlowKey {
        FlowKey {
            in_port: any::<PortNo>(),
            src: any::<Mac>(),
            dst: any::<Mac>(),
            tunnel: any::<Option<TunnelKey>>(),
            vlans: any::<Vlans>(),
            stage: any::<Stage>(),
        }
    }
    const fn delivery(port: PortNo, is_reply: bool) -> FlowKey { FlowKey::delivery(port, is_reply) }
    fn encode(this: &FlowKey) -> Vec<u8> { FlowKey::encode(this) }
    fn encode_mask(this: &FlowKey) -> Vec<u8> { FlowKey::encode_mask(this) }
    fn write_key(this: &FlowKey, w: &mut AttrWriter<'_>) { FlowKey::write_key(this, w) }
    fn write_mask(this: &FlowKey, w: &mut AttrWriter<'_>) { FlowKey::write_mask(this, w) }
    fn ufid(this: &FlowKey) -> Ufid { FlowKey::ufid(this) }
    fn decode(key: Attrs<'_>, mask: Attrs<'_>) -> Option<FlowKey> { FlowKey::decode(key, mask) }
}
impl Frozen<FlowMatch> {
    fn _variants(value: FlowMatch) {
        match value {
            FlowMatch::Canonical { .. } | FlowMatch::Other { .. } => {}
        }
        FlowMatch::Canonical(any::<FlowKey>());
        FlowMatch::Other { key: any::<Vec<u8>>(), mask: any::<Vec<u8>>() };
    }
}
impl Frozen<FlowStats> {
    fn _literal() -> FlowStats { FlowStats { packets: any::<u64>(), bytes: any::<u64>() } }
}
impl Frozen<Flow> {
    fn _literal() -> Flow {
        Flow {
            ufid: any::<Option<Ufid>>(),
            matches: any::<FlowMatch>(),
            actions: any::<Vec<Action>>(),
            stats: any::<FlowStats>(),
            used: any::<Option<u64>>(),
        }
    }
    fn decode(attrs: Attrs<'_>) -> Result<Flow, DecodeError> { Flow::decode(attrs) }
    const fn used_ms_ago(this: &Flow, now_ms: u64) -> Option<u64> { Flow::used_ms_ago(this, now_ms) }
    fn write(this: &Flow, w: &mut AttrWriter<'_>) { Flow::write(this, w) }
}
impl<T> Frozen<Masked<T>>
where T: Copy + Default + Eq + BitAnd<Output = T> + Not<Output = T>
{
    fn new(value: T, mask: T) -> Masked<T> { <Masked<T>>::new(value, mask) }
    fn exact(value: T) -> Masked<T> { <Masked<T>>::exact(value) }
    const fn value(this: Masked<T>) -> T { <Masked<T>>::value(this) }
    const fn mask(this: Masked<T>) -> T { <Masked<T>>::mask(this) }
    fn widened(this: Masked<T>, mask: T) -> Masked<T> { <Masked<T>>::widened(this, mask) }
    fn is_any(this: Masked<T>) -> bool { <Masked<T>>::is_any(this) }
}
impl Frozen<Pattern> {
    fn _fields(value: Pattern) {
        let _: Masked<u32> = value.recirc_id;
        let _: Option<PortNo> = value.in_port;
        let _: Option<TunnelKey> = value.tunnel;
        let _: Option<Mac> = value.src;
        let _: Masked<u64> = value.dst_bits;
        let _: Vlans = value.vlans;
        let _: Option<u16> = value.ethertype;
        let _: Masked<u32> = value.ct_state;
        let _: Masked<u32> = value.ct_mark;
        let _: Option<Mac> = value.arp_sender;
        let _: Masked<u32> = value.ip_src;
        let _: Masked<u32> = value.ip_dst;
        let _: Masked<u128> = value.ipv6_src;
        let _: Masked<u128> = value.ipv6_dst;
        let _: Masked<u8> = value.icmpv6_type;
        let _: Masked<u128> = value.nd_target;
        let _: Masked<u8> = value.protocol;
        let _: Masked<u16> = value.src_port;
        let _: Masked<u16> = value.dst_port;
        let _: Masked<u16> = value.tcp_flags;
    }
    fn write(this: &Pattern, w: &mut AttrWriter<'_>) { Pattern::write(this, w) }
    fn of_packet(key: Attrs<'_>) -> Pattern { Pattern::of_packet(key) }
    fn of_flow(flow: &Flow) -> Option<Pattern> { Pattern::of_flow(flow) }
    fn decode(key: Attrs<'_>, mask: Attrs<'_>) -> Pattern { Pattern::decode(key, mask) }
    fn details(this: &Pattern) -> Vec<String> { Pattern::details(this) }
    const WHOLE_MAC: u64 = Pattern::WHOLE_MAC;
    fn after(recirc_id: u32) -> Pattern { Pattern::after(recirc_id) }
    fn to(this: Pattern, dst: Mac) -> Pattern { Pattern::to(this, dst) }
    const fn of_type(this: Pattern, ethertype: u16) -> Pattern { Pattern::of_type(this, ethertype) }
    const fn dst(this: &Pattern) -> Mac { Pattern::dst(this) }
    fn exact_dst(this: &Pattern) -> Option<Mac> { Pattern::exact_dst(this) }
    fn overlaps(this: &Pattern, other: &Pattern) -> bool { Pattern::overlaps(this, other) }
    fn ufid(this: &Pattern) -> Ufid { Pattern::ufid(this) }
}
impl Frozen<PortNo> {
    fn _literal() -> PortNo { PortNo(any::<u32>()) }
    const LOCAL: PortNo = PortNo::LOCAL;
}
impl Frozen<PortPrefix> {
    fn new(port: u16, bits: u8) -> PortPrefix { PortPrefix::new(port, bits) }
    const fn first(this: PortPrefix) -> u16 { PortPrefix::first(this) }
}
impl Frozen<SetTunnel> {
    fn _literal() -> SetTunnel {
        SetTunnel {
            id: any::<u64>(),
            src: any::<IpAddr>(),
            dst: any::<IpAddr>(),
            tos: any::<u8>(),
            ttl: any::<u8>(),
            dont_fragment: any::<bool>(),
            csum: any::<bool>(),
        }
    }
    const fn unfragmented(id: u64, src: IpAddr, dst: IpAddr, csum: bool) -> SetTunnel {
        SetTunnel::unfragmented(id, src, dst, csum)
    }
}
impl Frozen<Stage> {
    fn _variants(value: Stage) {
        match value {
            Stage::Only | Stage::First { .. } | Stage::Delivery { .. } | Stage::Checked { .. } => {}
        }
        Stage::First(any::<u16>());
        Stage::Delivery { is_reply: any::<bool>() };
        Stage::Checked(any::<Check>());
    }
    const fn ethertype(this: Stage) -> Option<u16> { Stage::ethertype(this) }
    const fn fits_a_flow(this: Stage) -> bool { Stage::fits_a_flow(this) }
}
impl Frozen<Tag> {
    fn _literal() -> Tag { Tag { tpid: any::<u16>(), vid: any::<u16>() } }
    const fn dot1q(vid: u16) -> Tag { Tag::dot1q(vid) }
    const fn dot1ad(vid: u16) -> Tag { Tag::dot1ad(vid) }
}
impl Frozen<TooLong> {
    fn _literal() -> TooLong { TooLong { len: any::<usize>() } }
}
impl Frozen<Tracked> {
    fn _literal() -> Tracked {
        Tracked {
            addresses: any::<[Ipv4Addr; 2]>(),
            protocol: any::<u8>(),
            ports: any::<[PortPrefix; 2]>(),
            state: any::<u32>(),
            is_direct: any::<bool>(),
            is_midstream: any::<bool>(),
        }
    }
    const fn is(this: &Tracked, flag: u32) -> bool { Tracked::is(this, flag) }
}
impl Frozen<TunnelKey> {
    fn _literal() -> TunnelKey { TunnelKey { id: any::<u64>(), src: any::<IpAddr>(), dst: any::<IpAddr>() } }
}
impl Frozen<Ufid> {
    fn _literal() -> Ufid { Ufid(any::<[u8; 16]>()) }
}
impl Frozen<UpcallCommand> {
    fn _variants(value: UpcallCommand) {
        match value {
            UpcallCommand::Miss | UpcallCommand::Action => {}
        }
    }
}
impl Frozen<UpcallKey> {
    fn _literal() -> UpcallKey {
        UpcallKey {
            in_port: any::<PortNo>(),
            src: any::<Mac>(),
            dst: any::<Mac>(),
            tunnel: any::<Option<TunnelKey>>(),
            vlans: any::<Vlans>(),
            ethertype: any::<Option<u16>>(),
            delivery: any::<Option<(PortNo, bool)>>(),
        }
    }
    const fn flow_key(this: &UpcallKey) -> FlowKey { UpcallKey::flow_key(this) }
    fn encode(this: &UpcallKey) -> Vec<u8> { UpcallKey::encode(this) }
    fn decode(attrs: Attrs<'_>) -> Result<UpcallKey, DecodeError> { UpcallKey::decode(attrs) }
}
impl<'a> Frozen<Upcall<'a>> {
    fn _literal() -> Upcall<'a> {
        Upcall {
            command: any::<UpcallCommand>(),
            dp: any::<i32>(),
            packet: any::<&'a [u8]>(),
            key: any::<UpcallKey>(),
            raw_key: any::<&'a [u8]>(),
            userdata: any::<Option<&'a [u8]>>(),
            hash: any::<Option<u64>>(),
        }
    }
    fn decode(generic: &Generic<'a>) -> Result<Upcall<'a>, DecodeError> { <Upcall<'a>>::decode(generic) }
    const fn command_number(this: &Upcall<'a>) -> u8 { <Upcall<'a>>::command_number(this) }
    fn cookie(this: &Upcall<'a>) -> Option<u64> { <Upcall<'a>>::cookie(this) }
    fn write(this: &Upcall<'a>, w: &mut AttrWriter<'_>) { <Upcall<'a>>::write(this, w) }
}
impl Frozen<UserFeatures> {
    fn _literal() -> UserFeatures { UserFeatures(any::<u32>()) }
    const PER_CPU: UserFeatures = UserFeatures::PER_CPU;
    const VPORT_PIDS: UserFeatures = UserFeatures::VPORT_PIDS;
    const fn contains(this: UserFeatures, other: UserFeatures) -> bool { UserFeatures::contains(this, other) }
}
impl Frozen<Vlans> {
    fn _variants(value: Vlans) {
        match value {
            Vlans::None | Vlans::One { .. } | Vlans::Two { .. } => {}
        }
        Vlans::One(any::<Tag>());
        Vlans::Two(any::<Tag>(), any::<Tag>());
    }
}
impl Frozen<VportKind> {
    fn _variants(value: VportKind) {
        match value {
            VportKind::Netdev | VportKind::Internal | VportKind::Vxlan { .. } | VportKind::Other { .. } => {}
        }
        VportKind::Vxlan { udp_port: any::<u16>() };
        VportKind::Other(any::<u32>());
    }
    const fn number(this: VportKind) -> u32 { VportKind::number(this) }
    fn write_options(this: VportKind, w: &mut AttrWriter<'_>) { VportKind::write_options(this, w) }
}
impl Frozen<VportStats> {
    fn _literal() -> VportStats {
        VportStats {
            rx_packets: any::<u64>(),
            tx_packets: any::<u64>(),
            rx_bytes: any::<u64>(),
            tx_bytes: any::<u64>(),
            rx_errors: any::<u64>(),
            tx_errors: any::<u64>(),
            rx_dropped: any::<u64>(),
            tx_dropped: any::<u64>(),
        }
    }
}
impl Frozen<Vport> {
    fn _literal() -> Vport {
        Vport {
            port: any::<PortNo>(),
            name: any::<String>(),
            kind: any::<VportKind>(),
            ifindex: any::<Option<u32>>(),
            netnsid: any::<Option<i32>>(),
            stats: any::<VportStats>(),
            upcall_pids: any::<Vec<u32>>(),
        }
    }
    fn decode(attrs: Attrs<'_>) -> Result<Vport, DecodeError> { Vport::decode(attrs) }
    fn write(this: &Vport, w: &mut AttrWriter<'_>) { Vport::write(this, w) }
}
impl Frozen<MegaflowStats> {
    fn _literal() -> MegaflowStats {
        MegaflowStats { mask_hit: any::<u64>(), masks: any::<u32>(), cache_hit: any::<u64>() }
    }
}
impl Frozen<Family> {
    fn _literal() -> Family { Family { id: any::<u16>(), groups: any::<Vec<(String, u32)>>() } }
    fn encode_request(name: &str, seq: u32, buf: &mut Vec<u8>) -> Result<(), TooLong> {
        Family::encode_request(name, seq, buf)
    }
    fn decode(generic: &Generic<'_>) -> Result<Family, DecodeError> { Family::decode(generic) }
}
impl<'a> Frozen<Generic<'a>> {
    fn _literal() -> Generic<'a> { Generic { command: any::<u8>(), version: any::<u8>(), rest: any::<&'a [u8]>() } }
    fn ovs(this: &Generic<'a>) -> Result<(i32, Attrs<'a>), DecodeError> { <Generic<'a>>::ovs(this) }
}
impl Frozen<Header> {
    fn _literal() -> Header { Header { kind: any::<u16>(), flags: any::<u16>(), seq: any::<u32>(), pid: any::<u32>() } }
}
impl<'a> Frozen<Messages<'a>> {
    const fn new(bytes: &'a [u8]) -> Messages<'a> { <Messages<'a>>::new(bytes) }
}
impl<'a> Frozen<Message<'a>> {
    fn _literal() -> Message<'a> { Message { header: any::<Header>(), body: any::<&'a [u8]>() } }
    fn decode(this: &Message<'a>) -> Result<Payload<'a>, DecodeError> { <Message<'a>>::decode(this) }
    fn encode(this: &Message<'a>, buf: &mut Vec<u8>) { <Message<'a>>::encode(this, buf) }
}
impl Frozen<Payload<'_>> {
    fn encode(this: &Payload<'_>, buf: &mut Vec<u8>) { <Payload<'_>>::encode(this, buf) }
}
impl<'a> Frozen<Payload<'a>> {
    fn _variants(value: Payload<'a>) {
        match value {
            Payload::Noop | Payload::Overrun | Payload::Done { .. } | Payload::Ack { .. } | Payload::Generic { .. } => {
            }
        }
        Payload::Done { errno: any::<i32>() };
        Payload::Ack { errno: any::<i32>(), request: any::<Header>() };
        Payload::Generic(any::<Generic<'a>>());
    }
}
impl Frozen<Request> {
    fn _literal() -> Request {
        Request {
            family: any::<u16>(),
            flags: any::<u16>(),
            seq: any::<u32>(),
            command: any::<u8>(),
            version: any::<u8>(),
            dp_ifindex: any::<Option<i32>>(),
        }
    }
    fn encode(this: &Request, buf: &mut Vec<u8>, fill: impl FnOnce(&mut AttrWriter<'_>)) -> Result<(), TooLong> {
        Request::encode(this, buf, fill)
    }
}

fn traits0<'a>(value: ActionList<'a>) -> impl Clone + Debug + Copy + Send + Sync { value }
fn traits1<'b>(value: AttrWriter<'b>) -> impl Debug + Send + Sync { value }
fn traits2<'a>(
    value: Attrs<'a>,
) -> impl Clone + Eq + PartialEq + Debug + Iterator<Item = Attr<'a>> + Copy + Send + Sync {
    value
}
fn traits3<'a>(value: Attr<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits4<T: Clone>(value: Masked<T>) -> impl Clone { value }
fn traits5<T: Eq>(value: Masked<T>) -> impl Eq { value }
fn traits6<T: Ord>(value: Masked<T>) -> impl Ord { value }
fn traits7<T: PartialEq>(value: Masked<T>) -> impl PartialEq { value }
fn traits8<T: PartialOrd>(value: Masked<T>) -> impl PartialOrd { value }
fn traits9<T: Default>(value: Masked<T>) -> impl Default { value }
fn traits10<T: Debug>(value: Masked<T>) -> impl Debug { value }
fn traits11<T: Hash>(value: Masked<T>) -> impl Hash { value }
fn traits12<T: Copy>(value: Masked<T>) -> impl Copy { value }
fn traits13<'a>(value: Upcall<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits14<'a>(value: Generic<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits15<'a>(
    value: Messages<'a>,
) -> impl Clone + Debug + Iterator<Item = Result<Message<'a>, DecodeError>> + Copy + Send + Sync {
    value
}
fn traits16<'a>(value: Message<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits17<'a>(value: Payload<'a>) -> impl Clone + Eq + PartialEq + Debug + Copy + Send + Sync { value }
fn traits18<T>()
where T: for<'any> From<&'any FlowKey>
        + Clone
        + Eq
        + Ord
        + PartialEq
        + PartialOrd
        + Default
        + Debug
        + Display
        + Hash
        + Copy
        + Send
        + Sync {
}
const _: &[fn()] = &[traits18::<Pattern>];
fn traits19<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Default + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[traits19::<PortPrefix>, traits19::<Stage>, traits19::<UserFeatures>, traits19::<Vlans>];
fn traits20<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Display + Hash + Copy + Send + Sync {
}
const _: &[fn()] =
    &[traits20::<Check>, traits20::<FlowKey>, traits20::<PortNo>, traits20::<SetTunnel>, traits20::<Ufid>];
fn traits21<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Display + Hash + Send + Sync {
}
const _: &[fn()] = &[traits21::<Action>];
fn traits22<T>()
where T: Clone + Eq + Ord + PartialEq + PartialOrd + Debug + Hash + Copy + Send + Sync {
}
const _: &[fn()] = &[
    traits22::<Tag>, traits22::<Tracked>, traits22::<TunnelKey>, traits22::<UpcallCommand>, traits22::<UpcallKey>,
    traits22::<VportKind>,
];
fn traits23<T>()
where T: Clone + Eq + PartialEq + Default + Debug + Copy + Send + Sync {
}
const _: &[fn()] =
    &[traits23::<DatapathStats>, traits23::<FlowStats>, traits23::<VportStats>, traits23::<MegaflowStats>];
fn traits24<T>()
where T: Clone + Eq + PartialEq + Error + Debug + Display + Copy + Send + Sync {
}
const _: &[fn()] = &[traits24::<DecodeError>, traits24::<TooLong>];
fn traits25<T>()
where T: Clone + Eq + PartialEq + Debug + Copy + Send + Sync {
}
const _: &[fn()] = &[traits25::<Header>, traits25::<Request>];
fn traits26<T>()
where T: Clone + Eq + PartialEq + Debug + Send + Sync {
}
const _: &[fn()] = &[
    traits26::<Datapath>, traits26::<FlowChange>, traits26::<FlowMatch>, traits26::<Flow>, traits26::<Vport>,
    traits26::<Family>,
];
fn traits27<T>()
where T: Display {
}
const _: &[fn()] = &[traits27::<ActionList<'_>>];
