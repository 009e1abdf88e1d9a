//! Order of a container's addresses in its `/etc/hosts`: this network before Docker's bridge.
//!
//! Docker writes one line for each network, in the order of the networks, and the container's name resolves to the
//! first one. Newer versions of Docker write an IPv4 address that a driver chose as an IPv6 address
//! (`::ffff:10.32.0.1`), which some C libraries do not accept as IPv4.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;

use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};

use crate::poll_interval::{SLOW_START, poll_interval};

/// Returns the path of a container's `/etc/hosts` on the host
pub(crate) fn path(docker_root: &Path, container: &str) -> Option<PathBuf> {
    // Only Docker's container ids have a directory.
    let is_id = !container.is_empty() && container.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| docker_root.join("containers").join(container).join("hosts"))
}

/// Keeps the line with this address in the first place until `start` has ended and Docker has written the line
///
/// Docker 26 and 27 write the whole file again when the namespace exists, and once more just before the process runs.
pub(crate) async fn prefer(path: &Path, address: IpAddr, start: impl Future<Output = ()>) -> io::Result<()> {
    let mut start = pin!(timeout(SLOW_START, start));
    let mut last_move = Instant::now();
    while timeout(poll_interval(last_move.elapsed()), &mut start)
        .await
        .is_err()
    {
        // The line is missing while Docker writes the file.
        if move_line(path, address).await.is_ok_and(|has_moved| has_moved) {
            last_move = Instant::now();
        }
    }
    let started = Instant::now();
    loop {
        match move_line(path, address).await {
            Ok(_has_moved) => return Ok(()),
            Err(error) if started.elapsed() >= SLOW_START => return Err(error),
            Err(_not_yet) => sleep(poll_interval(started.elapsed())).await,
        }
    }
}

/// Moves the line with this address to the first place; returns false if it is there already
async fn move_line(path: &Path, address: IpAddr) -> io::Result<bool> {
    let text = tokio::fs::read_to_string(path).await?;
    let missing = || io::Error::other(format!("Docker has not written {address} to the file"));
    let preferred = preferred(&text, address).ok_or_else(missing)?;
    if preferred == text {
        return Ok(false);
    }
    // In place, since the file is mounted into the container; never empty, since its process may be reading it.
    let mut file = tokio::fs::File::options().write(true).open(path).await?;
    file.write_all(preferred.as_bytes()).await?;
    file.flush().await?;
    if preferred.len() < text.len() {
        file.set_len(preferred.len() as u64).await?;
    }
    Ok(true)
}

/// Returns the text with the address's line before other lines with the same name; nothing if the line is missing
fn preferred(text: &str, address: IpAddr) -> Option<String> {
    let words = |line: &str| -> Option<(IpAddr, String)> {
        let mut words = line.split_whitespace();
        let found: IpAddr = words.next()?.parse().ok()?;
        Some((found.to_canonical(), words.next()?.to_owned()))
    };
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    let at = lines
        .iter()
        .position(|line| words(line).is_some_and(|(found, _name)| found == address))?;
    let line = lines.remove(at);
    let (_address, name) = words(line)?;
    let (_written, names) = line.split_once(char::is_whitespace)?;
    let line = format!("{address}\t{names}");
    let others = lines
        .iter()
        .position(|line| words(line).is_some_and(|(_address, found)| found == name));
    lines.insert(others.map_or(at, |first| first.min(at)), &line);
    Some(lines.concat())
}

#[cfg(test)]
mod tests {
    use tempfile::tempdir;

    use super::*;

    const WRITTEN: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n172.17.0.2\ta1.weave.local a1\n\
                           172.18.0.2\tdb\n10.32.0.1\ta1.weave.local a1\n";
    const WANTED: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n10.32.0.1\ta1.weave.local a1\n\
                          172.17.0.2\ta1.weave.local a1\n172.18.0.2\tdb\n";

    #[test]
    fn moves_line_and_keeps_the_others() {
        let address = [10, 32, 0, 1].into();
        assert_eq!(preferred(WRITTEN, address).as_deref(), Some(WANTED));
        assert_eq!(preferred(WANTED, address).as_deref(), Some(WANTED));
        assert_eq!(preferred("# nothing\n\n127.0.0.1 localhost\n", address), None);
        assert_eq!(preferred("10.32.0.1\n", address), None);
        let mapped = WRITTEN.replace("10.32.0.1", "::ffff:10.32.0.1");
        assert_eq!(preferred(&mapped, address).as_deref(), Some(WANTED));
    }

    #[tokio::test]
    async fn waits_for_the_line() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("hosts");
        let (file, text) = (path.clone(), WRITTEN);
        let docker = async move { std::fs::write(file, text) };
        let (done, written) = tokio::join!(prefer(&path, [10, 32, 0, 1].into(), async {}), docker);
        written.unwrap();
        done.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), WANTED);
    }

    #[tokio::test]
    async fn moves_the_line_again_until_the_start_has_ended() {
        let directory = tempdir().unwrap();
        let path = directory.path().join("hosts");
        let start = async {
            for text in [
                WRITTEN.to_owned(),
                WRITTEN.replace("10.32.0.1", "::ffff:10.32.0.1"),
            ] {
                std::fs::write(&path, text).unwrap();
                while std::fs::read_to_string(&path).unwrap() != WANTED {
                    sleep(poll_interval(std::time::Duration::ZERO)).await;
                }
            }
            std::fs::write(&path, WRITTEN).unwrap();
        };
        let preferring = prefer(&path, [10, 32, 0, 1].into(), start);
        timeout(SLOW_START / 2, preferring).await.unwrap().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), WANTED);
    }

    #[test]
    fn refuses_path_without_container_id() {
        let root = Path::new("/var/lib/docker");
        let id = "7e83f5abb757";
        assert_eq!(
            path(root, id).unwrap(),
            Path::new("/var/lib/docker/containers/7e83f5abb757/hosts")
        );
        for text in ["", "../../etc", "endpoint:0123456789ab", "a/b"] {
            assert_eq!(path(root, text), None, "{text}");
        }
    }
}
