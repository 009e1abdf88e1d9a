//! A port of a bridge to which its own frames return, after all hooks that frames between other ports pass.

use std::fs::File;
use std::io::{self, Read as _, Write as _};

use model::IfName;
use rtnetlink::LinkBridgePort;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::devices::links::Links;
use crate::devices::sysctl;
use crate::frames::tap::{Tap, TapOptions};
use crate::rtnl::state::LinkState;

/// A TAP in hairpin mode, which gets no flooded frames; removed on drop
#[derive(Debug)]
pub struct LoopPort(AsyncFd<File>);

impl LoopPort {
    /// Creates the port
    pub async fn open(links: &Links, name: &IfName, bridge: &LinkState) -> io::Result<Self> {
        let options = TapOptions {
            vnet_hdr: false,
            persist: false,
            ..TapOptions::default()
        };
        let device = name.clone();
        let opened = links.netns().run(move || {
            let tap = Tap::open(&device, options);
            sysctl::write(&[sysctl::ipv6_off(&device)]);
            tap
        });
        let tap = opened
            .await
            .map_err(io::Error::other)?
            .map_err(io::Error::other)?;
        let attached = async {
            // A bridge takes the smallest MTU of its ports.
            links
                .set_mtu(name, u16::try_from(bridge.mtu).unwrap_or(u16::MAX))
                .await?;
            links.set_master(name, Some(bridge.index)).await?;
            let port = LinkBridgePort::new(links.existing(name).await?)
                .hairpin(true)
                .flood(false)
                .mcast_flood(false)
                .bcast_flood(false);
            links.set_bridge_port(port.build()).await?;
            links.ensure_up(name).await
        };
        attached.await.map_err(io::Error::other)?;
        // SAFETY: the file owns its descriptor, and is neither replaced nor closed while it is registered.
        #[allow(unsafe_code)]
        let file = unsafe { AsyncFd::register_with_interest(tap.writer, Interest::READABLE) };
        Ok(Self(file?))
    }

    /// Sends a frame, whose source and destination addresses must be equal
    pub fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.0.get_ref().write_all(frame)
    }

    /// Waits for a frame, and returns as much of it as fits the buffer
    pub async fn receive<'a>(&self, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
        let length = self
            .0
            .async_io(Interest::READABLE, |mut file| file.read(buffer))
            .await?;
        Ok(&buffer[..length.min(buffer.len())])
    }
}
