//! Sockets and ports of weave-docker, with and without TLS, and unwanted clients.

mod strangers;

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::topology::Lab;
use lab::wait::{Look, only_promises, wait_for, wait_until};
use lab::weave::Launch;
use nix::sys::signal::Signal;

use self::strangers::{crowd, serves, strangers, version};
use super::PATIENCE;
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-endpoints",
    "weave-docker on ports, with and without TLS: certificates, outside clients, many clients, errors",
    act,
)
.timed(Timed::InAll);

const CERTIFICATES: &str = include_str!("certificates.sh");

/// Directory of the certificates on the host
const FILES: &str = "/run/tmp/tls";

/// Address of the TLS port
const SECURED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 12376);

/// All kinds of streams, with the client `$docker`
const STREAMS: &str = "head -c 3000000 /dev/urandom >/run/tmp/noise
$docker run --rm -i busybox cat </run/tmp/noise | cmp - /run/tmp/noise
$docker exec -i s1 cat </run/tmp/noise | cmp - /run/tmp/noise
test \"$(printf 12345 | $docker exec -i s1 sh -c 'wc -c; echo after')\" = \"$(printf '5\\nafter')\"
$docker logs s1
$docker images >/dev/null";

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    let [mut docker] = Docker::boot([&host])?;
    if !only_promises() {
        by_launch(&docker)?;
    }
    let directory = docker.sh(&format!("mkdir -p {FILES}; echo {FILES}"))?;
    ensure!(directory.trim() == FILES, "{directory}");
    docker
        .shell(&format!("set -- {FILES}\n{CERTIFICATES}"))?
        .ok()
        .context("is openssl installed?")?;
    host.launch(&Launch::plain())?;
    let flags = secured("");
    let flags: Vec<&str> = flags.split_whitespace().collect();
    docker.start_agent(&flags)?;
    if !only_promises() {
        known(&docker)?;
    }
    strangers(&docker)?;
    crowd(&docker)?;
    if only_promises() {
        return Ok(());
    }
    read_again(&docker)?;
    mistakes(&docker)?;
    docker.end_agent(Signal::SIGTERM)?;
    nobody(&docker)
}

/// Options for a socket and two ports with TLS
fn secured(more: &str) -> String {
    format!(
        "-H unix:///run/weave/docker.sock -H tcp://0.0.0.0:12376 --docker-proxy [::1]:12377 --tlsverify \
         --tlscacert {FILES}/ca.pem --tlscert {FILES}/server.pem --tlskey {FILES}/server-key.pem {more}"
    )
}

/// A single port without TLS
fn by_launch(docker: &Docker) -> Result<()> {
    let host = docker.host();
    let log = host.log_file();
    let launch = format!(
        "weavectl launch --no-systemd --state-dir {} --log-file {} -H tcp://0.0.0.0:12375",
        host.state_dir().display(),
        log.display()
    );
    let told = docker.sh(&launch)?;
    ensure!(told.contains("eval $(weavectl env)\n"), "launch told {told}");
    let told = docker.sh("weavectl env; weavectl config")?;
    ensure!(
        told == "export DOCKER_HOST=tcp://127.0.0.1:12375 ORIG_DOCKER_HOST=\n-H=tcp://127.0.0.1:12375\n",
        "env and config told {told}"
    );
    let run = "eval $(weavectl env)
        docker run -d --name a1 busybox sleep 1000000 >/dev/null
        weavectl run 10.2.1.1/24 -d --name b1 busybox sleep 1000000 >/dev/null
        docker exec a1 ls /sys/class/net
        # Only another proxy is between this one and its Docker.
        weave-docker --docker tcp://127.0.0.1:12375 --docker-proxy /run/tmp/second.sock \
            --docker-plugin /run/tmp/second-plugin.sock 2>/run/tmp/second.log &
        second=$!
        until docker -H unix:///run/tmp/second.sock version >/dev/null 2>&1; do sleep 0.05; done
        test \"$(printf 12345 | docker -H unix:///run/tmp/second.sock exec -i a1 wc -c)\" = 5
        kill $second; wait $second";
    let interfaces = docker.sh(run)?;
    ensure!(interfaces.contains("ethwe0"), "a1 has {interfaces}");
    let of_b1 = docker.direct().addresses("b1")?;
    ensure!(of_b1 == [("10.2.1.1".parse()?, 24)], "b1 has {of_b1:?}");
    let log = fs::read_to_string(log.with_file_name("weave-docker.log"))?;
    ensure!(
        log.contains("WARN") && log.contains("tcp://0.0.0.0:12375 accepts unencrypted"),
        "weave-docker's log has no warning: {log}"
    );
    docker.direct().remove(&["a1", "b1"])?;
    docker.sh("weavectl reset")?;
    wait_until("no program of weave remains", PATIENCE, || {
        let left = host.namespace().processes()?;
        Ok(!left.iter().any(|process| process.name.starts_with("weave")))
    })?;
    nobody(docker)
}

/// A missing weave-docker is reported only on standard error
fn nobody(docker: &Docker) -> Result<()> {
    for command in ["env", "config", "run busybox true"] {
        let told = docker.shell(&format!("weavectl {command}"))?;
        ensure!(
            !told.status.success() && told.stdout.is_empty() && told.stderr.contains("is not running at"),
            "weavectl {command}: {told}"
        );
    }
    let left = docker.sh("find /run -maxdepth 2 -ignore_readdir_race -path '/run/weave/docker*'")?;
    ensure!(left.is_empty(), "files of one that ended: {left}");
    Ok(())
}

/// Clients with a certificate, of both versions
fn known(docker: &Docker) -> Result<()> {
    let told = docker.sh("weavectl env; weavectl config")?;
    ensure!(
        told.contains("=unix:///run/weave/docker.sock"),
        "of several the socket is chosen: {told}"
    );
    let told = docker.shell("WEAVE_DOCKER_SOCKET=tcp://localhost:12376 weavectl config")?;
    ensure!(
        told.stdout == "-H=tcp://localhost:12376\n" && told.stderr.is_empty(),
        "{told}"
    );
    let told = docker.shell("weavectl env --proxy tcp://0.0.0.0:12376")?;
    ensure!(
        told.stdout
            .starts_with("export DOCKER_HOST=tcp://127.0.0.1:12376 ")
            && told.stderr.contains("TLS"),
        "{told}"
    );
    let run = format!(
        "export DOCKER_CERT_PATH={FILES}/client
        weavectl run --proxy tcp://0.0.0.0:12376 -d --name s1 busybox sh -c 'echo logged; sleep 1000000'"
    );
    docker.sh(&run)?;
    docker.direct().address("s1")?;
    for program in docker.host().docker().clients() {
        for port in ["localhost:12376", "[::1]:12377"] {
            let streams = format!(
                "export DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={FILES}/client DOCKER_HOST=tcp://{port}
                docker={}\n{STREAMS}",
                program.display()
            );
            let done = docker.shell(&streams)?.ok();
            done.with_context(|| format!("{} at {port}", program.display()))?;
        }
    }
    docker.direct().remove(&["s1"])
}

/// A signal reloads certificates; invalid ones do not replace the old ones
fn read_again(docker: &Docker) -> Result<()> {
    let hangup = "kill -HUP $(cat /run/weave-docker.pid)";
    docker.sh(&format!(
        "cp -p {FILES}/ca.pem {FILES}/kept; echo bad >{FILES}/ca.pem; {hangup}"
    ))?;
    logged(docker, "cannot reload the TLS certificates")?;
    serves(docker, PATIENCE)?;
    docker.sh(&format!("cp {FILES}/others.pem {FILES}/ca.pem; {hangup}"))?;
    logged(docker, "TLS certificates reloaded")?;
    docker.sh(&version("stranger"))?;
    docker.shell(&version("client"))?.refused()?;
    docker.sh(&format!("cp {FILES}/kept {FILES}/ca.pem; {hangup}"))?;
    wait_until("the client is permitted again", PATIENCE, || {
        Ok(docker.shell(&version("client"))?.status.success())
    })?;
    Ok(())
}

fn logged(docker: &Docker, what: &str) -> Result<()> {
    let file = docker.host().files().join("weave-docker.log");
    wait_for(&format!("weave-docker logs {what:?}"), PATIENCE, || {
        let log = fs::read_to_string(&file)?;
        ensure!(log.contains(what), "{log}");
        Ok(Look::Done(()))
    })?;
    Ok(())
}

/// An invalid command line gives an error of one line
fn mistakes(docker: &Docker) -> Result<()> {
    for (flags, told) in [
        (
            "-H tcp://127.0.0.1:12376",
            "another program listens on tcp://127.0.0.1:12376",
        ),
        ("-H tcp://192.0.2.1:12378", "is not an address of this host"),
        ("-H tcp://no..host", "cannot resolve no..host"),
        (
            "-H /run/weave/docker.sock",
            "another program listens on /run/weave/docker.sock",
        ),
        (
            &secured("--tls --tlskey /nowhere"),
            "cannot be used multiple times",
        ),
        (
            &format!("-H :12378 --tls --tlscert {FILES}/server.pem --tlskey /nowhere"),
            "cannot read /nowhere",
        ),
        (
            &format!("-H :12378 --tls --tlscert {FILES}/server.pem --tlskey {FILES}/client-key.pem"),
            "does not match the key",
        ),
    ] {
        let run = docker.shell(&format!(
            "weave-docker --docker-plugin /run/tmp/third.sock {flags}"
        ))?;
        ensure!(
            !run.status.success() && run.stderr.contains(told),
            "{flags}: {run}"
        );
        let lines = run.stderr.lines().filter(|line| line.contains("ERROR")).count();
        ensure!(lines <= 1, "{flags}: {run}");
    }
    docker.proxied().output(&["run", "--rm", IMAGE, "true"]).map(drop)
}
