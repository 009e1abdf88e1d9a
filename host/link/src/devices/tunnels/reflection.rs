//! Filters on tunnels that work without any program: they return echoes, and pass ICMP errors to the host.

use model::{IfName, Mac};
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::tc::{
    TcAction, TcActionAttribute, TcActionGeneric, TcActionMirror, TcActionMirrorOption, TcActionOption,
    TcActionType, TcAttribute, TcFilterU32, TcFilterU32Option, TcHandle, TcMessage, TcMirror,
    TcMirrorActionType, TcOption, TcU32Key, TcU32Selector, TcU32SelectorFlags,
};

use super::{Tunnel, entry_to_remote};
use crate::devices::links::Links;
use crate::error::{NetlinkError, Tolerant as _};
use crate::events::ingress_filters::{OWN_PRIORITIES, clsact, empty_filter};

impl Links {
    /// Has the tunnel with this index return frames of one type from the zero address to `mac`
    ///
    /// They keep their network identifier. Needs the modules `sch_ingress`, `cls_u32` and `act_mirred`. Frames of other
    /// types cost one comparison.
    pub async fn reflect(
        &self,
        index: u32,
        tunnel: &Tunnel,
        mac: Mac,
        ethertype: u16,
    ) -> Result<(), NetlinkError> {
        let entry = entry_to_remote(index, mac, tunnel.receive, tunnel.remote);
        self.rtnl
            .change(
                RouteNetlinkMessage::NewNeighbour(entry),
                NLM_F_CREATE | NLM_F_REPLACE,
            )
            .await?;
        for message in [
            RouteNetlinkMessage::NewQdisc(clsact(index)),
            RouteNetlinkMessage::NewFilter(echo_filter(index, mac, ethertype)),
        ] {
            self.rtnl
                .change(message, NLM_F_CREATE | NLM_F_EXCL)
                .await
                .unless_exists()?;
        }
        Ok(())
    }

    /// Has the IP stack behind a bridge receive a copy of each error with which this tunnel answers a long packet
    ///
    /// The kernel builds the error in the buffer of that packet, which keeps its route and its entry of conntrack, and
    /// so goes to the server behind a NAT. The copy loses both on its way from the tunnel's egress to the bridge's
    /// ingress. The stack ignores the copies of errors from other hosts, whose frames are not addressed to the tunnel.
    pub async fn copy_mtu_errors(&self, name: &IfName, tunnel: u32, bridge: u32) -> Result<(), NetlinkError> {
        let queue = RouteNetlinkMessage::NewQdisc(clsact(tunnel));
        self.rtnl
            .change(queue, NLM_F_CREATE | NLM_F_EXCL)
            .await
            .unless_exists()?;
        // The protocol, then the type and the code
        let fragmentation_needed = [
            key(8, 0x0001_0000, 0x00ff_0000),
            key(20, 0x0304_0000, 0xffff_0000),
        ];
        let packet_too_big = [
            key(4, 0x0000_3a00, 0x0000_ff00),
            key(40, 0x0200_0000, 0xffff_0000),
        ];
        let errors = [
            (libc::ETH_P_IP, fragmentation_needed),
            (libc::ETH_P_IPV6, packet_too_big),
        ];
        for (priority, (ethertype, keys)) in OWN_PRIORITIES.into_iter().zip(errors) {
            let mut leaving = empty_filter(tunnel, priority, ethertype as u16);
            leaving.header.parent.minor = TcHandle::MIN_EGRESS;
            let to_host = mirred(TcMirrorActionType::IngressRedir, bridge, TcActionType::Stolen);
            // Only the copies leave by the tunnel on which they have arrived.
            self.replace_filter(leaving, attributes(&keys, Some(name), to_host))
                .await?;

            let arriving = empty_filter(tunnel, priority, ethertype as u16);
            let to_egress = mirred(TcMirrorActionType::EgressMirror, tunnel, TcActionType::Pipe);
            self.replace_filter(arriving, attributes(&keys, None, to_egress))
                .await?;
        }
        Ok(())
    }

    /// The filter of an earlier run may lead to a bridge that is gone
    async fn replace_filter(
        &self,
        mut filter: TcMessage,
        attributes: Vec<TcAttribute>,
    ) -> Result<(), NetlinkError> {
        let _missing = self
            .rtnl
            .change(RouteNetlinkMessage::DelFilter(filter.clone()), 0)
            .await;
        filter.attributes = attributes;
        self.rtnl
            .change(RouteNetlinkMessage::NewFilter(filter), NLM_F_CREATE)
            .await
    }
}

fn echo_filter(index: u32, destination: Mac, ethertype: u16) -> TcMessage {
    let [a, b, c, d, e, f] = destination.octets();
    let addresses = [(-14, [a, b, c, d]), (-10, [e, f, 0, 0]), (-6, [0; 4])];
    let keys = addresses.map(|(offset, bytes)| key(offset, u32::from_be_bytes(bytes), u32::MAX));
    let mut filter = empty_filter(index, PRIORITY, ethertype);
    filter.header.handle = FIRST_NODE.into();
    filter.attributes = attributes(&keys, None, send_by(index));
    filter
}

/// Returns a test of four bytes; offsets count from the end of the Ethernet header
fn key(offset: i32, value: u32, mask: u32) -> TcU32Key {
    let mut key = TcU32Key::default();
    key.off = offset;
    key.val = value;
    key.mask = mask;
    key
}

/// Returns the attributes of a filter that acts on the frames which pass all these tests
fn attributes(keys: &[TcU32Key], input: Option<&IfName>, action: TcAction) -> Vec<TcAttribute> {
    let mut selector = TcU32Selector::default();
    selector.flags = TcU32SelectorFlags::Terminal;
    selector.keys = keys.into();
    let input = input.map(|name| TcFilterU32Option::InDev(name.to_string()));
    let options = [
        TcFilterU32Option::Selector(selector),
        TcFilterU32Option::Action(vec![action]),
    ];
    vec![
        TcAttribute::Kind(TcFilterU32::KIND.to_owned()),
        TcAttribute::Options(options.into_iter().chain(input).map(TcOption::U32).collect()),
    ]
}

/// Returns the action that sends a frame by the device with this index
pub(crate) fn send_by(index: u32) -> TcAction {
    mirred(TcMirrorActionType::EgressRedir, index, TcActionType::Stolen)
}

fn mirred(kind: TcMirrorActionType, index: u32, verdict: TcActionType) -> TcAction {
    let mut generic = TcActionGeneric::default();
    generic.action = verdict;
    let redirect = TcMirror::new(generic, kind, index);
    let mut action = TcAction::default();
    action.attributes = vec![
        TcActionAttribute::Kind(TcActionMirror::KIND.to_owned()),
        TcActionAttribute::Options(vec![TcActionOption::Mirror(TcActionMirrorOption::Params(
            redirect,
        ))]),
    ];
    action
}

const PRIORITY: u32 = 1;
/// Handle `800::800`: with a fixed one, the kernel refuses a second copy of the filter
const FIRST_NODE: u32 = 0x8000_0800;
