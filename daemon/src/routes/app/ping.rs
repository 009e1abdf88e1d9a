//! Pings to a neighbor, on each path.

use std::time::Duration;

use api::{ApiError, ErrorKind, PeerRef, Ping, PingRequest};
use control::Directory;

use super::App;
use crate::driver::client_disconnect;

/// Time between two pings
const INTERVAL: Duration = Duration::from_millis(100);
/// Number of intervals for which replies are awaited after the last ping
const LINGER: u16 = 15;

impl App {
    pub(crate) async fn ping(&self, request: PingRequest) -> Result<Ping, ApiError> {
        let count = request.count;
        if !(1..=PingRequest::MAX_COUNT).contains(&count) {
            let text = format!("the count has to be from 1 to {}", PingRequest::MAX_COUNT);
            return Err(ApiError::new(ErrorKind::BadInput, text));
        }
        let directory = self.control.directory().await?;
        let peer = directory.peer(directory.find(&request.peer)?);
        let (series, mut paths) = (rand::random(), Vec::new());
        for step in 0..count + LINGER {
            if client_disconnect::is_disconnected() || self.shutdown.token().is_cancelled() {
                break;
            }
            if step < count {
                self.control.ping(peer.name, series).await?;
            }
            tokio::time::sleep(INTERVAL).await;
            let so_far = self.control.pings(peer.name, series).await?;
            paths = so_far.ok_or_else(|| no_neighbor(&peer, &directory))?;
            if step + 1 >= count && paths.iter().all(|path| path.lost() == 0) {
                break;
            }
        }
        if paths.iter().all(|path| path.sent == 0) {
            let text = format!(
                "no ping was sent, because weaved on {} is not connected; see weavectl status connections",
                peer.nickname
            );
            return Err(ApiError::new(ErrorKind::NotReady, text));
        }
        Ok(Ping { peer, paths })
    }
}

fn no_neighbor(peer: &PeerRef, directory: &Directory) -> ApiError {
    let nickname = &peer.nickname;
    if *peer == directory.own() {
        let text = format!("{nickname} is this host; weavectl status peers lists the others");
        return ApiError::new(ErrorKind::BadInput, text);
    }
    let text = match directory.next_hop(peer.name).filter(|relay| relay != peer) {
        Some(relay) => format!(
            "{nickname} is reached through {}: ping that host, and continue there",
            relay.nickname
        ),
        None => format!("{nickname} is not connected; see weavectl status connections"),
    };
    ApiError::new(ErrorKind::NotReady, text)
}
