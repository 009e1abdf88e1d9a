//! The files of this program in the state directory of weaved.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::routes;
use api_client::{Client, ClientError};
use tokio::fs;
use tokio::io::AsyncWriteExt as _;

/// Polling interval while weaved is unavailable
pub(crate) const PAUSE: Duration = Duration::from_millis(250);

/// Returns the path of a file beside the state file of weaved; none if weaved reports no such file
pub(crate) async fn locate(weaved: &Client, name: &str) -> Result<Option<PathBuf>, ClientError> {
    let store = weaved.call(&routes::STATUS).await?.store;
    let path = store.map(|store| Path::new(&store.path).with_file_name(name));
    Ok(path.filter(|path| path.is_absolute()))
}

/// Replaces a file in one step
pub(crate) async fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&new)
        .await?;
    file.write_all(text).await?;
    // Only a flush reports an error of the write.
    file.flush().await?;
    file.sync_all().await?;
    fs::rename(&new, path).await?;
    // The new name outlasts a power cut only with its directory.
    fs::File::open(new.with_file_name(".")).await?.sync_all().await
}
