//! schemathesis, an independent program, sends requests by weaved's own description of the API, valid and invalid ones,
//! and compares the responses with it.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{Route, routes};
use lab::command::run;
use lab::download::downloaded;
use lab::requirement::Skip;
use lab::topology::Lab;
use lab::weave::Launch;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "api-description",
    "weaved responds to valid and invalid requests as its OpenAPI description says",
    act,
);

/// Directory of schemathesis, relative to the build directory
const PACKAGES: &str = "schemathesis/root/packages";

/// Number of random requests for each operation; a limit of time would leave a busy machine without any
const EXAMPLES: &str = "5";

const LIMIT: Duration = Duration::from_secs(800);

const CHECKS: &str =
    "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";

fn act(lab: &mut Lab) -> Result<()> {
    let packages = downloaded("WEAVE_SCHEMATHESIS", PACKAGES).filter(|directory| directory.is_dir());
    let packages = packages.ok_or_else(|| {
        Skip("schemathesis is not on this machine; cargo xtask setup downloads it".to_owned())
    })?;
    let [host] = lab.hosts(["host1"])?;
    host.launch(&Launch::plain())?;
    let address = forward(&host.socket())?;

    let mut command = Command::new("python3");
    command
        .args(["-B", "-s", "-m", "schemathesis.cli", "run"])
        .arg(format!("http://{address}{}", routes::OPENAPI.path))
        .args([
            "--checks",
            CHECKS,
            "--continue-on-failure",
            "--phases=fuzzing",
            "--seed=1",
        ])
        .args(["--max-examples", EXAMPLES, "--suppress-health-check=too_slow"])
        .args([
            "--exclude-path",
            path(&routes::STOP),
            "--exclude-path",
            path(&routes::STOP_FOR_RESTART),
            "--exclude-path",
            path(&routes::RESET),
        ])
        .env("PYTHONPATH", &packages)
        .env("HOME", lab.files())
        .current_dir(lab.files());
    let finished = run(command, LIMIT)?;
    print!("{}", finished.stdout);
    let summary = finished.ok()?;
    let selected = count(&summary, "Selected: ").context("the summary has no number of operations")?;
    let tested = count(&summary, "Tested: ").unwrap_or_default();
    ensure!(
        tested == selected,
        "only {tested} of {selected} operations were tested"
    );
    host.status().context("weaved has no status after the requests")?;
    Ok(())
}

/// Returns the number after a label of the summary
fn count(summary: &str, label: &str) -> Option<usize> {
    let (_before, rest) = summary.split_once(label)?;
    rest.split(|letter: char| !letter.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

fn path<Request, Response>(route: &Route<Request, Response>) -> &'static str {
    route.path
}

/// Forwards connections from a port of the loopback interface to a unix socket, until this process ends
fn forward(socket: &Path) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen on loopback")?;
    let address = listener.local_addr()?;
    let socket = socket.to_owned();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let socket = socket.clone();
            std::thread::spawn(move || connect(&client, &socket));
        }
    });
    Ok(address)
}

fn connect(client: &TcpStream, socket: &Path) -> io::Result<()> {
    let server = UnixStream::connect(socket)?;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            io::copy(&mut &*client, &mut &server)?;
            server.shutdown(Shutdown::Write)
        });
        io::copy(&mut &server, &mut &*client)?;
        client.shutdown(Shutdown::Both)
    })
}
