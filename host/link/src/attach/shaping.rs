//! Limits that the CNI plugin `bandwidth` puts on the host's end of a container, and that end with that device.
//!
//! Frames to the container pass a token bucket. Frames from it are redirected to a device `ifb` with another one.

use model::IfName;
use rtnetlink::packet_core::{DefaultNla, NLM_F_CREATE, NLM_F_EXCL, Nla as _};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::LinkAttribute;
use rtnetlink::packet_route::tc::{
    TcActionAttribute, TcActionMirrorOption, TcActionOption, TcAttribute, TcFilterU32, TcFilterU32Option,
    TcHandle, TcMessage, TcMirrorActionType, TcOption, TcU32Key, TcU32Selector, TcU32SelectorFlags,
};

use crate::devices::links::Links;
use crate::devices::tunnels::send_by;
use crate::error::{NetlinkError, Tolerant as _};
use crate::events::ingress_filters::INGRESS;

const TOKEN_BUCKET: &str = "tbf";

/// Limits of a device
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shaping {
    /// Options of the token bucket for sent frames, as the kernel lists and takes them
    pub bucket: Option<Vec<u8>>,
    /// Device to which received frames go
    pub redirect: Option<IfName>,
}

impl Links {
    /// Returns the limits of the device with this index; a `known` token bucket is not read again
    pub async fn shaping(&self, index: u32, known: Option<&[u8]>) -> Result<Shaping, NetlinkError> {
        let mut shaping = Shaping::default();
        // The kernel lists the queues of all devices at once, so ask only if there is one.
        let is_bucket = |attribute: &LinkAttribute| matches!(attribute, LinkAttribute::Qdisc(kind) if kind == TOKEN_BUCKET);
        if self.link_attributes(index).await?.iter().any(is_bucket) {
            shaping.bucket = match known {
                Some(known) => Some(known.to_vec()),
                None => {
                    let all = RouteNetlinkMessage::GetQdisc(TcMessage::default());
                    let queues = self.rtnl.dump(all).await?;
                    queues.iter().find_map(|queue| bucket(queue, index))
                }
            };
        }
        let filters = self
            .rtnl
            .dump(RouteNetlinkMessage::GetFilter(message(index, INGRESS)))
            .await?;
        if let Some(target) = filters.iter().find_map(redirect) {
            shaping.redirect = self
                .link_attributes(target)
                .await?
                .into_iter()
                .find_map(|attribute| {
                    let LinkAttribute::IfName(name) = attribute else {
                        return None;
                    };
                    name.parse().ok()
                });
        }
        Ok(shaping)
    }

    /// Gives a new device these limits
    pub async fn shape(&self, index: u32, shaping: &Shaping) -> Result<(), NetlinkError> {
        let mut requests = Vec::new();
        if let Some(options) = &shaping.bucket {
            let mut queue = message(index, TcHandle::ROOT);
            queue.header.handle = TcHandle::new(1, 0);
            let options = DefaultNla::new(libc::TCA_OPTIONS, options.clone());
            queue.attributes = vec![
                TcAttribute::Kind(TOKEN_BUCKET.to_owned()),
                TcAttribute::Other(options),
            ];
            requests.push(RouteNetlinkMessage::NewQdisc(queue));
        }
        if let Some(name) = &shaping.redirect
            && let Some(target) = self.index(name).await?
        {
            let mut queue = message(index, TcHandle::INGRESS);
            queue.header.handle = INGRESS;
            queue.attributes = vec![TcAttribute::Kind("ingress".to_owned())];
            requests.push(RouteNetlinkMessage::NewQdisc(queue));
            requests.push(RouteNetlinkMessage::NewFilter(redirect_all(index, target)));
        }
        for request in requests {
            self.rtnl
                .change(request, NLM_F_CREATE | NLM_F_EXCL)
                .await
                .unless_exists()?;
        }
        Ok(())
    }
}

fn message(index: u32, parent: TcHandle) -> TcMessage {
    let mut message = TcMessage::with_index(index.cast_signed());
    message.header.parent = parent;
    message
}

fn options(message: &TcMessage) -> impl Iterator<Item = &TcOption> {
    let lists = message.attributes.iter().filter_map(|attribute| {
        let TcAttribute::Options(options) = attribute else {
            return None;
        };
        Some(options)
    });
    lists.flatten()
}

fn bucket(reply: &RouteNetlinkMessage, index: u32) -> Option<Vec<u8>> {
    let RouteNetlinkMessage::NewQdisc(queue) = reply else {
        return None;
    };
    let is_root = queue.header.index == index.cast_signed() && queue.header.parent == TcHandle::ROOT;
    if !is_root {
        return None;
    }
    queue.attributes.iter().find_map(|attribute| {
        // The library keeps the options of this kind in one piece.
        let TcAttribute::Other(other) = attribute else {
            return None;
        };
        (other.kind_bare() == libc::TCA_OPTIONS).then(|| other.value().to_vec())
    })
}

/// Returns the device to which a filter redirects all frames
fn redirect(reply: &RouteNetlinkMessage) -> Option<u32> {
    let RouteNetlinkMessage::NewFilter(filter) = reply else {
        return None;
    };
    let (mut takes_all, mut target) = (false, None);
    for option in options(filter) {
        if let TcOption::U32(TcFilterU32Option::Selector(selector)) = option {
            takes_all = selector.keys.iter().all(|key| key.mask == 0);
        }
        let TcOption::U32(TcFilterU32Option::Action(actions)) = option else {
            continue;
        };
        for attribute in actions.iter().flat_map(|action| &action.attributes) {
            let TcActionAttribute::Options(options) = attribute else {
                continue;
            };
            for option in options {
                if let TcActionOption::Mirror(TcActionMirrorOption::Params(mirror)) = option
                    && mirror.eaction == TcMirrorActionType::EgressRedir
                {
                    target = Some(mirror.ifindex).filter(|index| *index != 0);
                }
            }
        }
    }
    target.filter(|_index| takes_all)
}

fn redirect_all(index: u32, target: u32) -> TcMessage {
    let mut selector = TcU32Selector::default();
    selector.flags = TcU32SelectorFlags::Terminal;
    selector.keys = vec![TcU32Key::default()];
    let options = [
        TcFilterU32Option::Selector(selector),
        TcFilterU32Option::Action(vec![send_by(target)]),
    ];
    let mut filter = message(index, INGRESS);
    filter.header.info = 1 << 16 | u32::from((libc::ETH_P_ALL as u16).to_be());
    filter.attributes = vec![
        TcAttribute::Kind(TcFilterU32::KIND.to_owned()),
        TcAttribute::Options(options.map(TcOption::U32).into()),
    ];
    filter
}
