//! Requests on one rtnetlink socket, for asynchronous tasks.
//!
//! The kernel handles a request within the call that sends it, and may wait seconds for a lock that all namespaces
//! share. So requests run on the runtime's threads for blocking calls, even though no socket is ever empty or full.

mod encoded;
mod socket;
pub(crate) mod state;
pub(crate) mod tables;

use std::io;
use std::sync::Arc;

use model::IfName;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use tokio::sync::Mutex;

pub(crate) use self::encoded::encode;
pub(crate) use self::socket::{Checks, RequestSocket, decode};
use crate::error::{NetlinkError, Tolerant as _};

/// Cloneable handle for one socket; requests run in the order of their calls
#[derive(Debug, Clone)]
pub(crate) struct Rtnl(Arc<Mutex<RequestSocket>>);

impl Rtnl {
    /// Opens a socket in the calling thread's network namespace
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self(Arc::new(Mutex::new(RequestSocket::open()?))))
    }

    /// Sends a request that changes something, and waits for its acknowledgment
    pub(crate) async fn change(&self, message: RouteNetlinkMessage, flags: u16) -> Result<(), NetlinkError> {
        self.run(move |socket| socket.change(message, flags)).await
    }

    /// Requests a single object
    pub(crate) async fn fetch(
        &self,
        message: RouteNetlinkMessage,
    ) -> Result<RouteNetlinkMessage, NetlinkError> {
        self.run(move |socket| socket.fetch(message)).await
    }

    /// Reads a whole table; repeats this if the table changed meanwhile
    pub(crate) async fn dump(
        &self,
        message: RouteNetlinkMessage,
    ) -> Result<Vec<RouteNetlinkMessage>, NetlinkError> {
        self.run(move |socket| Ok(socket.dump(message, Checks::Lenient, |_entry| true)?.collect()))
            .await
    }

    /// Runs several requests
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut RequestSocket) -> Result<T, NetlinkError> + Send + 'static,
    ) -> Result<T, NetlinkError> {
        with_blocking(&self.0, job).await
    }
}

/// Locks a value for a job that may block; dropping the future does not stop a job that has the lock
pub(crate) async fn with_blocking<V: Send + 'static, T: Send + 'static>(
    value: &Arc<Mutex<V>>,
    job: impl FnOnce(&mut V) -> Result<T, NetlinkError> + Send + 'static,
) -> Result<T, NetlinkError> {
    let mut value = Arc::clone(value).lock_owned().await;
    let done = tokio::task::spawn_blocking(move || job(&mut value)).await;
    done.map_err(|_runtime_ends| NetlinkError::Closed)?
}

/// Reads one device of the calling thread's namespace without a runtime
pub(crate) fn link_blocking(name: &IfName) -> Result<Option<LinkMessage>, NetlinkError> {
    let mut request = LinkMessage::default();
    request.attributes.push(LinkAttribute::IfName(name.to_string()));
    RequestSocket::open().map_err(NetlinkError::of_io)?.link(request)
}

/// Removes a device of the calling thread's namespace without a runtime; succeeds if it does not exist
pub(crate) fn delete_blocking(index: u32) -> Result<(), NetlinkError> {
    let mut device = LinkMessage::default();
    device.header.index = index;
    let mut socket = RequestSocket::open().map_err(NetlinkError::of_io)?;
    let deleted = socket.change(RouteNetlinkMessage::DelLink(device), 0);
    deleted.unless_absent().map(drop)
}
