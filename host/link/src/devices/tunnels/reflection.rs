//! Frames that the kernel returns through the tunnel by which they came, without any program.

use model::Mac;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::tc::{
    TcAction, TcActionAttribute, TcActionMirror, TcActionMirrorOption, TcActionOption, TcActionType,
    TcAttribute, TcFilterU32, TcFilterU32Option, TcHandle, TcMessage, TcMirror, TcMirrorActionType, TcOption,
    TcU32Key, TcU32Selector, TcU32SelectorFlags,
};

use super::{Tunnel, entry_to_remote};
use crate::devices::links::Links;
use crate::error::{NetlinkError, Tolerant as _};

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
            RouteNetlinkMessage::NewQueueDiscipline(qdisc(index)),
            RouteNetlinkMessage::NewTrafficFilter(filter(index, mac, ethertype)),
        ] {
            self.rtnl
                .change(message, NLM_F_CREATE | NLM_F_EXCL)
                .await
                .unless_exists()?;
        }
        Ok(())
    }
}

fn qdisc(index: u32) -> TcMessage {
    let mut qdisc = TcMessage::with_index(index.cast_signed());
    qdisc.header.parent = TcHandle::INGRESS;
    qdisc.header.handle = TcHandle {
        minor: 0,
        ..TcHandle::INGRESS
    };
    qdisc.attributes = vec![TcAttribute::Kind("clsact".to_owned())];
    qdisc
}

fn filter(index: u32, mac: Mac, ethertype: u16) -> TcMessage {
    let mut filter = TcMessage::with_index(index.cast_signed());
    filter.header.parent = crate::events::ingress_filters::PARENT;
    filter.header.handle = FIRST_NODE.into();
    filter.header.info = PRIORITY << 16 | u32::from(ethertype.to_be());
    let options = [
        TcFilterU32Option::Selector(selector(mac)),
        TcFilterU32Option::Action(vec![send_by(index)]),
    ];
    filter.attributes = vec![
        TcAttribute::Kind(TcFilterU32::KIND.to_owned()),
        TcAttribute::Options(options.map(TcOption::U32).into()),
    ];
    filter
}

/// Returns a selector of both Ethernet addresses; offsets count from the end of the header
fn selector(destination: Mac) -> TcU32Selector {
    let [a, b, c, d, e, f] = destination.octets();
    let keys = [(-14, [a, b, c, d]), (-10, [e, f, 0, 0]), (-6, [0; 4])].map(|(offset, bytes)| {
        let mut key = TcU32Key::default();
        (key.off, key.val, key.mask) = (offset, u32::from_be_bytes(bytes), u32::MAX);
        key
    });
    let mut selector = TcU32Selector::default();
    selector.flags = TcU32SelectorFlags::Terminal;
    selector.nkeys = keys.len() as u8;
    selector.keys = keys.into();
    selector
}

/// Returns the action that sends a frame by the device with this index
pub(crate) fn send_by(index: u32) -> TcAction {
    let mut redirect = TcMirror::default();
    (redirect.eaction, redirect.ifindex) = (TcMirrorActionType::EgressRedir, index);
    redirect.generic.action = TcActionType::Stolen;
    let mut action = TcAction::default();
    action.attributes = vec![
        TcActionAttribute::Kind(TcActionMirror::KIND.to_owned()),
        TcActionAttribute::Options(vec![TcActionOption::Mirror(TcActionMirrorOption::Parms(
            redirect,
        ))]),
    ];
    action
}

const PRIORITY: u32 = 1;
/// Handle `800::800`: with a fixed one, the kernel refuses a second copy of the filter
const FIRST_NODE: u32 = 0x8000_0800;
