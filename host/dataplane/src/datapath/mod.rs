//! The host's switch, whichever back end it has.

mod accelerated;
mod devices;
mod lifecycle;
mod selection;

use std::ops::Deref;
use std::sync::Arc;

use crate::accelerator::Accelerator;
use crate::backend::Backend;
use crate::config::Context;

pub use self::devices::Devices;
pub use self::lifecycle::{remove, tap_files};
pub use self::selection::{Kernel, VXLAN_PREFIXES, is_tunnel};

/// Shared handle of the switch, with all methods of its [`Backend`]
#[derive(Debug, Clone)]
pub struct Datapath {
    backend: Arc<dyn Backend>,
    accelerator: Arc<Accelerator>,
    context: Arc<Context>,
}

impl Deref for Datapath {
    type Target = dyn Backend;

    fn deref(&self) -> &Self::Target {
        &*self.backend
    }
}
