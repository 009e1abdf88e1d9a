//! The dashboard: a web page that shows the network as one host sees it.
//!
//! ```text
//!  weaved ─► Source ─► Network (hosts and paths) ─► Feed (changes) ─► page, by server-sent events
//!                         └─► History (traffic and round trips of 15 min)
//! ```
//! [`serve`] polls a [`Source`] and serves the page. The page only reads: it changes nothing in the network, and it
//! loads nothing from other servers.
//!
//! Not here: the state of the network (weaved has it), and the command line.
#![forbid(unsafe_code)]

mod access;
mod feed;
mod history;
mod network;
mod poll;
mod server;
mod source;

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;

pub use self::access::Token;
use self::feed::Feed;
pub use self::source::{Settings, Source};

/// Serves the page until the task is dropped
///
/// Without a token, it serves every browser that names a loopback address, and so every user of this machine.
pub async fn serve<S: Source>(source: S, listener: TcpListener, token: Option<Token>) -> Result<()> {
    let (source, feed) = (Arc::new(source), Arc::new(Feed::default()));
    let polling = poll::run(Arc::clone(&source), Arc::clone(&feed));
    tokio::select! {
        result = server::run(source, feed, listener, token) => result,
        () = polling => Ok(()),
    }
}
