//! Traffic stays in the kernel, only neighbors send to it, and anything else is reported.

pub(crate) mod accelerator;
pub(crate) mod big_tcp;
mod reports;
mod sources;
mod stalls;
mod steering;
mod underlay;

use lab::requirement::Kernel;

use crate::scenario::Scenario;

pub(crate) const JOIN: Scenario = Scenario::new(
    "join-under-traffic",
    "containers send before their hosts connect, and a neighbor keeps using the sleeve: frames take fastdp",
    steering::join,
)
.on(Kernel::AnyInAll);

pub(crate) const STALLS: Scenario = Scenario::new(
    "stalls",
    "weaved stalls and restarts beside both back ends and both IP versions: no packet is lost or leaves the kernel",
    stalls::act,
)
.on(Kernel::AnyInAll);

pub(crate) const SOURCES: Scenario = Scenario::new(
    "vxlan-sources",
    "VXLAN of a stranger reaches no container while the rules are flushed and weaved is stopped",
    sources::act,
)
.on(Kernel::Any);

pub(crate) const OFFLOADS: Scenario = Scenario::new(
    "lost-offloads",
    "the underlay loses only offloaded packets in VXLAN: check names the direction and the remedy",
    reports::offloads,
)
.on(Kernel::AnyInAll);

pub(crate) const BACK_ENDS: Scenario = Scenario::new(
    "change-of-back-end",
    "a host changes its back end under traffic, and says in its first line if it has no kernel path",
    reports::back_ends,
)
.on(Kernel::AnyInAll);
