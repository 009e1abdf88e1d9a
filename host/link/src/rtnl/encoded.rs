//! Messages of rtnetlink in the form that [`netlink::Requests`] sends.
//!
//! That loop takes the trait of an earlier `netlink-packet-core`, as the messages of netfilter and xfrm implement it.

use netlink::RequestError;
use netlink_packet_core::NetlinkSerializable;
use nix::errno::Errno;
use rtnetlink::packet_core::Emitable as _;
use rtnetlink::packet_route::RouteNetlinkMessage;

/// Request without its header
#[derive(Debug)]
pub(crate) struct Encoded {
    kind: u16,
    payload: Vec<u8>,
}

/// Encodes a request; one that does not fit the wire format fails like one that the kernel refuses
pub(crate) fn encode(request: &RouteNetlinkMessage) -> Result<Encoded, RequestError> {
    let mut payload = Vec::new();
    if let Err(error) = request.emit(&mut payload) {
        log::debug!("invalid rtnetlink request: {error}");
        return Err(RequestError::Kernel(Errno::EINVAL));
    }
    Ok(Encoded {
        kind: request.message_type(),
        payload,
    })
}

impl NetlinkSerializable for Encoded {
    fn message_type(&self) -> u16 {
        self.kind
    }

    fn buffer_len(&self) -> usize {
        self.payload.len()
    }

    fn serialize(&self, buffer: &mut [u8]) {
        buffer.copy_from_slice(&self.payload);
    }
}
