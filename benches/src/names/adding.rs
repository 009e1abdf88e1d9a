//! Registration of the names, each with an address outside the network.

use std::path::Path;

use anyhow::{Context as _, Result};
use api::{NameRequest, routes};
use api_client::Client;

use super::question::{NAMES, address, host_name};

/// Number of parallel requests
const ADDERS: usize = 4;

/// Registers all names at the weaved with this socket
pub(super) fn add(socket: &Path) -> Result<()> {
    std::thread::scope(|scope| {
        let adders: Vec<_> = (0..ADDERS)
            .map(|first| scope.spawn(move || add_some(socket, (first..NAMES).step_by(ADDERS))))
            .collect();
        for adder in adders {
            adder
                .join()
                .map_err(|_panic| anyhow::anyhow!("a thread that adds names panicked"))??;
        }
        Ok(())
    })
}

fn add_some(socket: &Path, indices: impl Iterator<Item = usize>) -> Result<()> {
    let client = Client::new(socket);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        for index in indices {
            let request = NameRequest {
                force: false,
                container: None,
                addresses: vec![address(index)],
                name: Some(host_name(index)),
            };
            client
                .call_with(&routes::ADD_NAMES, &request)
                .await
                .with_context(|| format!("cannot add name {index}"))?;
        }
        Ok(())
    })
}
