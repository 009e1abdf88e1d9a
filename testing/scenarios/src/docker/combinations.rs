//! All combinations of users, entrypoints, commands and networks.

use anyhow::{Result, ensure};
use lab::docker::{Client, IMAGE};
use lab::topology::Lab;
use nix::sys::signal::Signal;

use super::{is_own_address, one_host};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-combinations",
    "users, entrypoints, commands and networks in all combinations run as requested",
    act,
);

/// Builds images with their own commands and users
const IMAGES: &str = "$docker create --name made busybox true >/dev/null
$docker commit --change 'USER 1000' made user >/dev/null
$docker commit --change 'ENTRYPOINT [\"echo\", \"entry\"]' made entry >/dev/null
$docker commit --change 'ENTRYPOINT [\"echo\", \"entry\"]' --change 'CMD [\"command\"]' made both >/dev/null
$docker commit --change 'CMD [\"echo\", \"command\"]' made command >/dev/null
$docker commit --change 'ENTRYPOINT echo shell' made shell >/dev/null
$docker rm made >/dev/null";

/// Options, and the expected output of the container
const PRINTED: [(&[&str], &str); 10] = [
    (&[IMAGE, "echo", "plain"], "plain"),
    (&["--entrypoint=echo", IMAGE, "own"], "own"),
    (&["entry"], "entry"),
    (&["entry", "more"], "entry more"),
    (&["both"], "entry command"),
    (&["both", "other"], "entry other"),
    (&["--entrypoint=echo", "both"], ""),
    (&["--entrypoint=", "both", "echo", "none"], "none"),
    (&["command"], "command"),
    (&["shell", "ignored"], "shell"),
];

/// Number of attempts for a random result
const ATTEMPTS: usize = 10;

fn act(lab: &mut Lab) -> Result<()> {
    let mut docker = one_host(lab)?;
    docker.direct().script(IMAGES)?.ok()?;
    let client = docker.proxied();
    commands(&client)?;
    networks(&client)?;
    let images = [IMAGE, "user"];
    for image in images {
        ensure!(
            is_own_address(&client, image)?,
            "with {image}: hostname -i is not the address on the network"
        );
    }
    docker.end_agent(Signal::SIGTERM)?;
    docker.start_agent(&["--no-rewrite-hosts"])?;
    for image in images {
        ensure!(
            is_left_to_docker(&client, image)?,
            "with {image} and --no-rewrite-hosts: hostname -i is always the address on the network"
        );
    }
    Ok(())
}

/// The requested program runs, and the network is ready before it starts
fn commands(client: &Client) -> Result<()> {
    for (options, wanted) in PRINTED {
        let line = [&["run", "--rm"], options].concat();
        let printed = client.output(&line)?;
        ensure!(printed.trim_end() == wanted, "{options:?} printed {printed}");
    }
    let command = [
        "run",
        "--rm",
        "--entrypoint=ls",
        "both",
        "/sys/class/net/ethwe0/address",
    ];
    client.output(&command)?;
    for (options, told) in [
        (&[IMAGE][..], "command"),
        (&[IMAGE, "no-such-program"], "no-such-program"),
    ] {
        let line = [&["run", "--rm"], options].concat();
        let refused = client.run(&line)?.refused()?;
        ensure!(
            refused.to_lowercase().contains(told),
            "{options:?} is refused by {refused}"
        );
    }
    Ok(())
}

/// By default, a container is on the network and on Docker's bridge
fn networks(client: &Client) -> Result<()> {
    let both = ["eth0", "ethwe0"];
    for (options, wanted) in [
        (&["--net=bridge"][..], &both[..]),
        (&["--net=default"], &both),
        (&["-e", "WEAVE_CIDR="], &both),
        (&["--net=none", "-e", "WEAVE_CIDR="], &both[1..]),
        (&["--net=none", "-e", "WEAVE_CIDR=none"], &[]),
        (&["--net=bridge", "-e", "WEAVE_CIDR=10.2.1.1/24"], &both),
    ] {
        client.sleeper("n1", options)?;
        let mut has = client.interfaces("n1")?;
        has.sort();
        ensure!(has == wanted, "with {options:?} it has {has:?}");
        client.remove(&["n1"])?;
    }
    Ok(())
}

/// Returns true if it ever resolves to another address: newer versions of Docker write their networks in any order
fn is_left_to_docker(client: &Client, image: &str) -> Result<bool> {
    for _attempt in 0..ATTEMPTS {
        if !is_own_address(client, image)? {
            return Ok(true);
        }
    }
    Ok(false)
}
