//! Links from sockets of Weave Net that scripts name: the proxy's `/var/run/weave/weave.sock`, and the driver
//! `weavemesh`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use api::DockerHost;
use service::OwnedFile;

/// Name of the link, in the directory of the socket
const NAME: &str = "weave.sock";

/// Makes the link to a socket if the proxy listens on it; another file of that name stays, as Weave Net may use it
pub(crate) fn link_former_socket(socket: &Path, hosts: &[DockerHost]) -> Option<OwnedFile> {
    hosts
        .contains(&DockerHost::Unix(socket.to_owned()))
        .then(|| link_beside(socket, NAME))?
}

/// Makes the link by which Docker finds the driver as `weavemesh`
pub(crate) fn link_former_driver(socket: &Path) -> Option<OwnedFile> {
    link_beside(socket, "weavemesh.sock")
}

fn link_beside(socket: &Path, name: &str) -> Option<OwnedFile> {
    let link = socket.with_file_name(name);
    // A relative link also works in a container that mounts the directory elsewhere.
    if !is_link_to(socket, name)
        && let Err(error) = symlink(socket.file_name()?, &link)
    {
        log::info!("cannot link {} to {}: {error}", link.display(), socket.display());
        return None;
    }
    Some(OwnedFile::at(&link))
}

/// Removes the link that a killed weave-docker left, if the proxy is to listen on a socket of that name
pub(crate) fn unlink_former_socket(socket: &Path, hosts: &[DockerHost]) {
    let has_name = |host: &DockerHost| matches!(host, DockerHost::Unix(path) if path.ends_with(NAME));
    if hosts.iter().any(has_name) && is_link_to(socket, NAME) {
        // The bind reports a file that remains.
        let _remains = fs::remove_file(socket.with_file_name(NAME));
    }
}

fn is_link_to(socket: &Path, name: &str) -> bool {
    let target = fs::read_link(socket.with_file_name(name));
    target.is_ok_and(|target| Some(target.as_os_str()) == socket.file_name())
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixListener, UnixStream};

    use tempfile::tempdir;

    use super::*;

    #[test]
    fn link_leads_to_the_proxy_until_it_ends() {
        let directory = tempdir().unwrap();
        let (socket, former) = (directory.path().join("docker.sock"), directory.path().join(NAME));
        let _listener = UnixListener::bind(&socket).unwrap();
        let hosts = [DockerHost::Unix(socket.clone())];
        assert!(link_former_socket(&socket, &[]).is_none() && !former.is_symlink());

        // As after a kill
        std::mem::forget(link_former_socket(&socket, &hosts));
        let link = link_former_socket(&socket, &hosts);
        UnixStream::connect(&former).unwrap();
        drop(link);
        assert!(!former.is_symlink());
    }

    #[test]
    fn a_socket_of_that_name_takes_precedence() {
        let directory = tempdir().unwrap();
        let (socket, former) = (directory.path().join("docker.sock"), directory.path().join(NAME));
        let hosts = [socket.clone(), former.clone()].map(DockerHost::Unix);
        std::mem::forget(link_former_socket(&socket, &hosts[..1]));

        unlink_former_socket(&socket, &hosts);
        let _listener = UnixListener::bind(&former).unwrap();
        unlink_former_socket(&socket, &hosts);
        assert!(link_former_socket(&socket, &hosts).is_none());
        UnixStream::connect(&former).unwrap();
    }
}
