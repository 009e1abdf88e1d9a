//! Docker networks of our driver.

use super::docker;
use crate::print;

/// Removes the networks; prints a notice for each one that is still in use
pub(crate) fn remove() {
    let mut has_users = false;
    for name in list() {
        if let Err(reason) = docker(&["network", "rm", &name]) {
            let format = "--format={{range .Containers}}{{.Name}} {{end}}";
            let users = docker(&["network", "inspect", format, &name]).unwrap_or_default();
            print::notice(&remaining(&name, &users, &reason));
            has_users |= !users.trim().is_empty();
        }
    }
    if has_users {
        print::notice(
            "those containers may resolve no names now, and cannot restart; create them again without the proxy and \
             those networks, or run weavectl launch and restart them",
        );
    }
}

/// Prints a notice for each network that cannot be removed, because its driver is not running
pub(crate) fn report() {
    for name in list() {
        print::notice(&remaining(&name, "", "weave-docker is not running"));
    }
}

fn list() -> Vec<String> {
    if super::remote().is_some() {
        print::notice("the networks of this host's Docker stay; see docker network ls --filter driver=weave");
        return Vec::new();
    }
    let listed = docker(&[
        "network",
        "ls",
        "--filter=driver=weave",
        "--filter=driver=weavemesh",
        "--format={{.Name}}",
    ]);
    listed.unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Returns the reason for a remaining network, and the command that removes it
fn remaining(name: &str, users: &str, reason: &str) -> String {
    let users: Vec<&str> = users.split_whitespace().collect();
    let command = format!("docker network rm {}", options::quoted(name));
    match users.as_slice() {
        [] => format!("cannot remove Docker's network {name}: {reason}; to remove it: {command}"),
        [user] => format!("Docker's network {name} is still used by {user}; stop it, then: {command}"),
        users => format!(
            "Docker's network {name} is still used by {}; stop them, then: {command}",
            users.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notice_names_users_and_remedy() {
        for (users, expected) in [
            (
                "",
                "cannot remove Docker's network weave: exit status 1; to remove it: docker network rm weave",
            ),
            (
                "r2 ",
                "Docker's network weave is still used by r2; stop it, then: docker network rm weave",
            ),
            (
                "r2 r3 ",
                "Docker's network weave is still used by r2, r3; stop them, then: docker network rm weave",
            ),
        ] {
            assert_eq!(remaining("weave", users, "exit status 1"), expected);
        }
    }
}
