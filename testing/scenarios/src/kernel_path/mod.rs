//! Traffic stays in the kernel, only neighbors send to it, and anything else is reported.

mod reports;
mod sources;
mod stalls;
mod steering;
mod underlay;

use lab::requirement::Kernel;

use crate::scenario::{LIMIT, Scenario};

pub(crate) const JOIN: Scenario = Scenario {
    name: "join-under-traffic",
    about: "containers send before their hosts connect, and a neighbor keeps using the sleeve: frames take fastdp",
    kernel: Kernel::AnyInAll,
    limit: LIMIT,
    act: steering::join,
};

pub(crate) const STALLS: Scenario = Scenario {
    name: "stalls",
    about: "weaved stalls and restarts beside both back ends and both IP versions: no packet is lost or leaves the kernel",
    kernel: Kernel::AnyInAll,
    limit: LIMIT,
    act: stalls::act,
};

pub(crate) const SOURCES: Scenario = Scenario {
    name: "vxlan-sources",
    about: "VXLAN of a stranger reaches no container while the rules are flushed and weaved is stopped",
    kernel: Kernel::AnyInAll,
    limit: LIMIT,
    act: sources::act,
};

pub(crate) const OFFLOADS: Scenario = Scenario {
    name: "lost-offloads",
    about: "the underlay loses only offloaded packets in VXLAN: check names the direction and the remedy",
    kernel: Kernel::Any,
    limit: LIMIT,
    act: reports::offloads,
};

pub(crate) const BACK_ENDS: Scenario = Scenario {
    name: "change-of-back-end",
    about: "a host changes its back end under traffic, and says in its first line if it has no kernel path",
    kernel: Kernel::AnyInAll,
    limit: LIMIT,
    act: reports::back_ends,
};
