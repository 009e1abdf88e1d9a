//! Tests of whole control planes on a virtual clock.

mod addresses;
mod bridge_mtu;
mod durability;
mod floating;
mod heartbeats;
mod labels;
mod last_paths;
mod names;
mod networks;
mod paths;
mod queries;
mod restarts;
mod returns;
mod sparse;
mod symptoms;
mod table;

use std::time::Duration;

use model::PathKind;

use crate::sim::Setup;

const USUAL: Setup = Setup::USUAL;
const PASSWORD: Setup = Setup {
    password: true,
    ..USUAL
};
const FASTDP: Option<PathKind> = Some(PathKind::Fastdp);
const SLEEVE: Option<PathKind> = Some(PathKind::Sleeve);

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}
