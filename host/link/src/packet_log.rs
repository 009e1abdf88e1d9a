//! Packets that rules of nftables copy to a group with the statement `log`.

use std::io;

use nix::errno::Errno;
use rtnetlink::packet_core::{NLM_F_ACK, NLMSG_ERROR};
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, TokioSocket};

use crate::messages::{Messages, attribute};
use crate::nfnetlink::{encode, request};
use crate::rulesets::{DATAGRAM, NFGENMSG};

/// The only reader of a group in the calling thread's network namespace
pub struct PacketLog {
    socket: TokioSocket,
    datagram: Vec<u8>,
}

impl PacketLog {
    /// Subscribes to the first bytes of each packet, from its IP header on; needs the context of a Tokio runtime
    pub fn open(group: u16, bytes: u32) -> io::Result<Self> {
        let mut socket = TokioSocket::new(NETLINK_NETFILTER)?;
        let settings = [
            encode(NFULA_CFG_CMD, &[NFULNL_CFG_CMD_BIND]),
            encode(
                NFULA_CFG_MODE,
                &[&bytes.to_be_bytes()[..], &[NFULNL_COPY_PACKET, 0]].concat(),
            ),
            encode(NFULA_CFG_QTHRESH, &1_u32.to_be_bytes()),
        ];
        let message = request(NFULNL_MSG_CONFIG, NLM_F_ACK, (0, group), &settings.concat());
        // The kernel writes the reply during this call.
        socket.socket_mut().send(&message, 0)?;
        let mut datagram = Vec::with_capacity(DATAGRAM);
        socket.socket_mut().recv(&mut datagram, 0)?;
        let reply = Messages::of(&datagram)
            .map_while(Result::ok)
            .find(|it| it.kind == NLMSG_ERROR);
        match reply
            .and_then(|it| it.payload().first_chunk().copied())
            .map(i32::from_ne_bytes)
        {
            None | Some(0) => Ok(Self { socket, datagram }),
            Some(code) => Err(io::Error::from_raw_os_error(code.saturating_neg())),
        }
    }

    /// Waits for packets, and passes on each; cancel-safe
    pub async fn read(&mut self, each: impl FnMut(&[u8])) -> io::Result<()> {
        self.datagram.clear();
        match self.socket.recv_from(&mut self.datagram).await {
            // Only the kernel has port 0.
            Ok(from) if from.port_number() == 0 => {
                let messages: Vec<_> = Messages::of(&self.datagram).map_while(Result::ok).collect();
                let attributes = messages
                    .iter()
                    .filter_map(|message| message.payload().get(NFGENMSG..));
                attributes
                    .filter_map(|all| attribute(all, NFULA_PAYLOAD))
                    .for_each(each);
                Ok(())
            }
            Err(error) if error.raw_os_error() != Some(Errno::ENOBUFS as i32) => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

// linux/netfilter/nfnetlink_log.h; a type of message begins with its subsystem
const NFULNL_MSG_CONFIG: u16 = 4 << 8 | 1;
const NFULA_CFG_CMD: u16 = 1;
const NFULA_CFG_MODE: u16 = 2;
const NFULA_CFG_QTHRESH: u16 = 5;
const NFULNL_CFG_CMD_BIND: u8 = 1;
const NFULNL_COPY_PACKET: u8 = 2;
const NFULA_PAYLOAD: u16 = 9;
