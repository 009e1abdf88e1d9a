//! Ids and namespaces of containers.

use std::path::{Path, PathBuf};

use api::{ApiError, ContainerSpec, ErrorKind};
use link::NetnsRef;
use model::ContainerId;

/// Returns the namespace and the id of a container
pub(crate) fn container(spec: &ContainerSpec) -> Result<(NetnsRef, ContainerId), ApiError> {
    let (reference, id) = match spec {
        ContainerSpec::Pid(pid) => (NetnsRef::Pid(*pid), pid.to_string()),
        ContainerSpec::Name(name) => (NetnsRef::Name(name.clone()), name.clone()),
        ContainerSpec::Path(path) => {
            let path = PathBuf::from(path);
            let id = match path
                .strip_prefix("/run/netns")
                .or_else(|_elsewhere| path.strip_prefix("/var/run/netns"))
            {
                Ok(name) => name.display().to_string(),
                Err(_elsewhere) => match process_of(&path) {
                    Some(pid) => pid,
                    None => path.display().to_string(),
                },
            };
            (NetnsRef::Path(path), id)
        }
    };
    let id = id
        .parse()
        .map_err(|error: model::ContainerIdError| ApiError::new(ErrorKind::BadInput, error.to_string()))?;
    Ok((reference, id))
}

/// Returns the default DNS name of a container; none if it has no name
pub(crate) fn default_name(spec: &ContainerSpec) -> Option<String> {
    let name = match spec {
        ContainerSpec::Name(name) => name.as_str(),
        ContainerSpec::Path(path) => Path::new(path).file_name()?.to_str()?,
        ContainerSpec::Pid(_) => return None,
    };
    (name != "net").then(|| name.to_owned())
}

/// Returns the process of a path `/proc/PID/ns/net`
fn process_of(path: &Path) -> Option<String> {
    let text = path.to_str()?;
    let pid = text.strip_prefix("/proc/")?.strip_suffix("/ns/net")?;
    pid.bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| pid.to_owned())
}

/// Returns the id of a container, if it has a valid one
pub(crate) fn container_id(spec: &ContainerSpec) -> Option<ContainerId> {
    container(spec).ok().map(|(_netns, id)| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_names_of_a_container_give_the_same_id() {
        let path = |path: &str| ContainerSpec::Path(path.to_owned());
        for (spec, expected) in [
            (ContainerSpec::Pid(17), "17"),
            (path("/proc/17/ns/net"), "17"),
            (ContainerSpec::Name("web".to_owned()), "web"),
            (path("/run/netns/web"), "web"),
            (path("/var/run/netns/web"), "web"),
            (path("/proc/self/ns/net"), "/proc/self/ns/net"),
            (path("/srv/ns/web"), "/srv/ns/web"),
        ] {
            let (_, id) = container(&spec).unwrap();
            assert_eq!(id.to_string(), expected, "{spec:?}");
        }
    }

    #[test]
    fn refuses_invalid_ids() {
        for spec in [
            ContainerSpec::Name(String::new()),
            ContainerSpec::Path("/srv/two\nlines".to_owned()),
        ] {
            assert_eq!(
                container(&spec).unwrap_err().kind,
                ErrorKind::BadInput,
                "{spec:?}"
            );
        }
    }
}
