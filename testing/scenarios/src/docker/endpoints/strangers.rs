//! Unauthorized and idle clients at a port, and authorized ones at the same time.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::docker::Docker;
use lab::wait::promised;

use super::{FILES, SECURED};
use crate::docker::PATIENCE;

/// More than the maximum number of clients of weave-docker
const SILENT: usize = 300;

/// Maximum delay of a client by idle ones
const CROWDED: Duration = Duration::from_secs(12);

/// Clients without a valid certificate, or without TLS
pub(super) fn strangers(docker: &Docker) -> Result<()> {
    let own = format!(
        "--tlscacert {FILES}/ca.pem --tlscert {FILES}/stranger.pem --tlskey {FILES}/stranger-key.pem"
    );
    for (who, flags) in [
        ("without a certificate", "--tls"),
        ("with another's certificate", &format!("--tlsverify {own}")),
        ("without TLS", ""),
    ] {
        // The files of the client without a certificate do not exist.
        let asks = format!("export HOME=/run/tmp; docker -H tcp://{SECURED} {flags} version");
        let told = docker.shell(&asks)?;
        ensure!(!told.status.success(), "{who}: {told}");
        ensure!(!told.stdout.contains("Server"), "{who}: {told}");
        if flags.is_empty() {
            ensure!(told.stderr.contains("this port requires TLS"), "{who}: {told}");
        }
    }
    let namespace = docker.host().namespace();
    for said in [
        &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03garbage"[..],
        &[0; 70_000],
        b"GET /containers/json HTTP/1.1\r\nHost: d\r\n\r\n",
    ] {
        let mut stream = namespace.enter(|| Ok(TcpStream::connect_timeout(&SECURED, PATIENCE)?))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        // weave-docker may close the connection before all data is sent.
        let _said = stream.write_all(said);
        let begun = Instant::now();
        let mut answer = Vec::new();
        let _reset = stream.read_to_end(&mut answer);
        ensure!(
            begun.elapsed() < promised(CROWDED) && !answer.windows(2).any(|two| two == b"[{"),
            "after {:?}: {}",
            begun.elapsed(),
            String::from_utf8_lossy(&answer)
        );
    }
    serves(docker, PATIENCE)
}

/// Many idle or slow clients delay others at most for a while, and those at the socket not at all
pub(super) fn crowd(docker: &Docker) -> Result<()> {
    let namespace = docker.host().namespace();
    let silent: Vec<TcpStream> = namespace.enter(|| {
        let connect = |number| {
            let mut stream = TcpStream::connect_timeout(&SECURED, PATIENCE)?;
            if number % 2 == 0 {
                stream.write_all(b"\x16\x03\x01")?;
            }
            Ok(stream)
        };
        (0..SILENT).map(connect).collect()
    })?;
    let begun = Instant::now();
    docker.proxied().output(&["version"])?;
    ensure!(
        begun.elapsed() < promised(Duration::from_secs(3)),
        "at the socket it took {:?}",
        begun.elapsed()
    );
    serves(docker, promised(CROWDED))?;
    drop(silent);
    Ok(())
}

/// A client with a certificate is served in time
pub(super) fn serves(docker: &Docker, deadline: Duration) -> Result<()> {
    let begun = Instant::now();
    docker.sh(&version("client"))?;
    let took = begun.elapsed();
    ensure!(took < deadline, "a client was served after {took:?}");
    Ok(())
}

/// Returns the command line of a client with these files
pub(super) fn version(who: &str) -> String {
    format!("DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={FILES}/{who} docker -H tcp://{SECURED} version")
}
