//! The programs as filters of the queue `clsact`, on a kernel without tcx. All functions block.

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use netlink::{RequestError, Requests};
use nix::errno::Errno;
use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NetlinkMessage, NetlinkPayload,
};
use rtnetlink::packet_route::RouteNetlinkMessage as Route;
use rtnetlink::packet_route::tc::{
    TcAttribute, TcBpfFlags, TcFilterBpf, TcFilterBpfOption, TcHandle, TcMessage, TcOption,
};
use rtnetlink::sys::protocols::NETLINK_ROUTE;

use super::syscall::Hook;
use crate::events::ingress_filters::{ACCELERATOR_PRIORITY, CLSACT, clsact, empty_filter};

/// Names of the filters; the second says that weaved has added the queue, and so may remove it
const IN_FOREIGN_QUEUE: &str = "weaved";
const IN_OWN_QUEUE: &str = "weaved-with-queue";

/// The filters of one network on one device
#[derive(Debug)]
pub(super) struct Filters {
    requests: Requests,
    device: u32,
    /// Tells the networks on one card apart
    handle: u32,
}

impl Filters {
    pub(super) fn open(device: u32, handle: u32) -> io::Result<Self> {
        Ok(Self {
            requests: Requests::open(NETLINK_ROUTE)?,
            device,
            handle,
        })
    }

    /// Returns the indexes of the devices that have the queue
    pub(super) fn devices_with_queue() -> io::Result<Vec<u32>> {
        let queues = Self::open(0, 0)?.dump(Route::GetQueueDiscipline(TcMessage::default()))?;
        let kind = TcAttribute::Kind(CLSACT.to_owned());
        let of_kind = queues.iter().filter(|queue| queue.attributes.contains(&kind));
        Ok(of_kind.map(|queue| queue.header.index.cast_unsigned()).collect())
    }

    /// Adds a program, in place of that of an earlier process
    pub(super) fn add(&mut self, hook: Hook, program: BorrowedFd<'_>) -> io::Result<()> {
        let queue = Route::NewQueueDiscipline(clsact(self.device));
        let owns_queue = match self.change(&queue, NLM_F_CREATE | NLM_F_EXCL) {
            Ok(()) => true,
            // The queue `ingress` would take the filters of both hooks for its own.
            Err(RequestError::Kernel(Errno::EEXIST))
                if Self::devices_with_queue()?.contains(&self.device) =>
            {
                self.all()?.iter().any(is_in_own_queue)
            }
            Err(error) => return Err(error.into()),
        };
        let name = if owns_queue {
            IN_OWN_QUEUE
        } else {
            IN_FOREIGN_QUEUE
        };
        let options = [
            TcFilterBpfOption::ProgFd(program.as_raw_fd().cast_unsigned()),
            TcFilterBpfOption::ProgName(name.to_owned()),
            TcFilterBpfOption::Flags(TcBpfFlags::DirectAction),
        ];
        let mut filter = self.message(hook);
        filter
            .attributes
            .push(TcAttribute::Options(options.map(TcOption::Bpf).into()));
        let added = self.change(&Route::NewTrafficFilter(filter), NLM_F_CREATE | NLM_F_REPLACE);
        if added.is_err() && owns_queue {
            self.remove_empty_queue()?;
        }
        Ok(added?)
    }

    /// Returns the id of the program on a hook
    pub(super) fn program(&mut self, hook: Hook) -> io::Result<Option<u32>> {
        let filters = self.of_hook(hook)?;
        let own = filters.iter().filter(|filter| self.is_own(filter));
        for option in own.flat_map(options) {
            if let TcFilterBpfOption::ProgId(id) = option {
                return Ok(Some(*id));
            }
        }
        Ok(None)
    }

    /// Removes both filters, and the queue if weaved has added it and nobody else uses it
    pub(super) fn remove(&mut self) -> io::Result<()> {
        let mut owns_queue = false;
        for hook in [Hook::Ingress, Hook::Egress] {
            let filters = self.of_hook(hook)?;
            if let Some(filter) = filters.iter().find(|filter| self.is_own(filter)) {
                owns_queue |= is_in_own_queue(filter);
                self.change(&Route::DelTrafficFilter(self.message(hook)), 0)?;
            }
        }
        if owns_queue {
            self.remove_empty_queue()?;
        }
        Ok(())
    }

    fn remove_empty_queue(&mut self) -> io::Result<()> {
        if self.all()?.is_empty() {
            self.change(&Route::DelQueueDiscipline(clsact(self.device)), 0)?;
        }
        Ok(())
    }

    fn is_own(&self, filter: &TcMessage) -> bool {
        filter.header.info >> 16 == ACCELERATOR_PRIORITY && filter.header.handle == self.handle.into()
    }

    fn message(&self, hook: Hook) -> TcMessage {
        let mut filter = empty_filter(self.device, ACCELERATOR_PRIORITY, libc::ETH_P_ALL as u16);
        if hook == Hook::Egress {
            filter.header.parent.minor = TcHandle::MIN_EGRESS;
        }
        filter.header.handle = self.handle.into();
        filter.attributes = vec![TcAttribute::Kind(TcFilterBpf::KIND.to_owned())];
        filter
    }

    fn all(&mut self) -> io::Result<Vec<TcMessage>> {
        Ok([self.of_hook(Hook::Ingress)?, self.of_hook(Hook::Egress)?].concat())
    }

    fn of_hook(&mut self, hook: Hook) -> io::Result<Vec<TcMessage>> {
        let mut request = TcMessage::with_index(self.device.cast_signed());
        request.header.parent = self.message(hook).header.parent;
        self.dump(Route::GetTrafficFilter(request))
    }

    fn dump(&mut self, request: Route) -> io::Result<Vec<TcMessage>> {
        let mut found = Vec::new();
        self.requests.run(&request, NLM_F_DUMP, |reply| {
            // One that cannot be parsed belongs to others, and still counts.
            found.push(
                match NetlinkMessage::deserialize(reply.bytes).map(|message| message.payload) {
                    Ok(NetlinkPayload::InnerMessage(
                        Route::NewTrafficFilter(it) | Route::NewQueueDiscipline(it),
                    )) => it,
                    Ok(_) | Err(_) => TcMessage::default(),
                },
            );
        })?;
        Ok(found)
    }

    fn change(&mut self, request: &Route, flags: u16) -> Result<(), RequestError> {
        self.requests
            .run(request, NLM_F_ACK | flags, |_none| {})
            .map(drop)
    }
}

fn options(filter: &TcMessage) -> impl Iterator<Item = &TcFilterBpfOption> {
    let lists = filter.attributes.iter().filter_map(|attribute| {
        let TcAttribute::Options(options) = attribute else {
            return None;
        };
        Some(options)
    });
    lists.flatten().filter_map(|option| {
        let TcOption::Bpf(option) = option else {
            return None;
        };
        Some(option)
    })
}

fn is_in_own_queue(filter: &TcMessage) -> bool {
    options(filter).any(|option| matches!(option, TcFilterBpfOption::ProgName(name) if name == IN_OWN_QUEUE))
}
