//! Inputs of the control task.

use std::fmt;
use std::time::Instant;

use api::{ApiError, PasswordChanged};
use control::{ControlPlane, QueryId, Request, RequestId, Response};
use dataplane::Event;
use gossip::{ConnId, DialId, Disconnect};
use ipnetwork::IpNetwork;
use model::Underlay;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use crate::credentials::network;
use crate::driver::dial::DialError;

/// Receiver of the reply to a request
pub(crate) type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

/// An input of the control task
#[derive(Debug)]
pub(crate) enum Input {
    /// A connection attempt ended
    Dialed {
        dial: DialId,
        result: Result<TcpStream, DialError>,
    },
    /// The multicast groups of this host have changed, or its ability to take requests
    Steering(control::SteeringOffer),
    /// A peer connected
    Accepted { stream: TcpStream },
    /// Bytes arrived on a control connection
    Bytes { conn: ConnId, bytes: Vec<u8> },
    /// A control connection ended
    Disconnected { conn: ConnId, why: Disconnect },
    /// The switch or the sleeve reports something
    Dataplane(Event),
    /// An interface, address or route of this host changed
    NetworkChanged(Underlay),
    /// The networks of this host's containers
    InternalNetworks(Vec<IpNetwork>),
    /// A request to the control plane
    Request(RequestId, Request, Reply<Response>),
    /// A call of methods that wait for nothing
    Visit(Visit),
    /// The answer to a query of another host
    Answered(QueryId, Vec<u8>),
    /// A request has waited long enough for the disk, if it waits for the disk
    DiskTimeout(RequestId),
    /// A request has waited long enough
    RequestTimeout(RequestId),
    /// A change of the network's password
    Password(network::KeyChange, Reply<PasswordChanged>),
}

impl From<Event> for Input {
    fn from(event: Event) -> Self {
        Self::Dataplane(event)
    }
}

/// A function that the control task runs
pub(crate) struct Visit(pub(crate) Box<Visitor>);

type Visitor = dyn FnOnce(&mut ControlPlane, Instant) + Send;

impl fmt::Debug for Visit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Visit")
    }
}
