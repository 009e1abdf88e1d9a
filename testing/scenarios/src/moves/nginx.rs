//! nginx on a LAN admits one source, which only the selected containers of Docker and the selected pods have.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};

use anyhow::{Context as _, Result, ensure};
use lab::command::{Background, is_installed};
use lab::docker::{Docker, IMAGE};
use lab::namespace::Namespace;
use lab::requirement::{Kernel, Skip};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, scaled};
use lab::weave::launch_mesh;

use super::workloads::{Workloads, describe_pods, give_own_ports, only_open_port};
use super::{ATTEMPT, OPEN_PORT, Wire, ctl, eventually, wait_code, wait_listed};
use crate::policies::{apply, policy};
use crate::scenario::Scenario;
use crate::why::wait_why;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-egress-nginx",
    "nginx admits only the egress address: selected containers have it from their first packet, and never another",
    |lab| act(lab, Wire::Clear),
)
.on(Kernel::OwnFirst);

pub(crate) const ENCRYPTED: Scenario = Scenario::new(
    "docker-egress-nginx-encrypted",
    "the same between hosts with a password",
    |lab| act(lab, Wire::Encrypted),
)
.on(Kernel::Own);

const LAN: &str = "192.168.102.0/24";
const EGRESS: &str = "192.168.102.100";
const SELECTED: &str = "--label=app=billing";

/// The first version of Docker that starts a process only after its container has the advertised routes
const WAITS_FOR_ROUTES: (u32, u32) = (28, 5);

/// The names of the selected containers of Docker, by their way to the network
const CONTAINERS: [&str; 3] = ["proxy", "both", "driver"];

fn act(lab: &mut Lab, wire: Wire) -> Result<()> {
    ensure!(is_installed("nginx")?, Skip("nginx is not installed".to_owned()));
    let [worker, router1, router2] = lab.hosts_on_segment(["worker", "router1", "router2"])?;
    let server = lab.host("server")?;
    // The worker is on the LAN too, so nginx sees the requests that miss the route.
    lab.segment(&[&worker, &router1, &router2, &server], ETHERNET)?;
    let nginx = start_nginx(&server)?;
    let address = server.address()?;
    let [mut docker] = Docker::boot([&worker])?;
    let launch = wire.launch().flag(&format!("--accept-routes={LAN}"));
    launch_mesh(&[&worker, &router1, &router2], &launch, wire.path())?;
    docker.start_agent(&[])?;
    apply(&worker, &[policy("clients", only_open_port())])?;
    for (router, priority) in [(&router2, 1), (&router1, 2)] {
        router.namespace().sysctl("ipv4/ip_forward", "1")?;
        ctl(
            router,
            &format!("route advertise {LAN} --selector=app=billing --source={EGRESS} --priority={priority}"),
        )?;
    }
    let wait_active = |router: &Host| {
        wait_listed(&worker, "route ls", |routes| {
            routes
                .iter()
                .any(|route| route["active"]["nickname"] == router.name())
        })
    };
    wait_active(&router1)?;

    start_containers(&docker, address)?;
    let visit = |name: &str| {
        docker
            .direct()
            .exec(name, &["sh", "-c", &fetch(address, "billing")])
    };
    let all_admitted = || {
        CONTAINERS
            .iter()
            .try_for_each(|name| eventually(&format!("nginx admits {name}"), || visit(name)).map(drop))
    };
    all_admitted()?;
    explains_route_beside_internal_network(&docker, &worker, address)?;
    for router in [&router1, &router2] {
        admits_only_selected(lab, router, address)?;
    }
    let of_worker = admits_only_selected(lab, &worker, address)?;
    let link = docker
        .direct()
        .exec("proxy", &["readlink", "/proc/self/ns/net"])?;
    let of_docker = worker.namespace().adopt_printed("proxy", &link)?;
    give_own_ports(&of_docker)?;
    let sessions = [
        Session::open(&of_worker.pod, address)?,
        Session::open(&of_docker, address)?,
    ];
    let survives_with = |router: &Host| {
        wait_active(router)?;
        sessions
            .iter()
            .try_for_each(|session| session.expect("billing", "200"))?;
        all_admitted()
    };
    survives_with(&router1)?;

    router1.stop()?;
    survives_with(&router2).context("after a stop")?;
    router1.launch(&launch.peer(worker.address()?))?;
    survives_with(&router1).context("after the return")?;
    router1.kill_weaved()?;
    router1.sh("ip link set eth0 down; ip link set eth1 down")?;
    survives_with(&router2).context("after a death")?;

    router2.sh("ip link set eth1 down")?;
    wait_code(&worker, "route_down")?;
    for name in CONTAINERS {
        ensure!(visit(name).is_err(), "{name} is admitted without a router");
    }
    router2.sh("ip link set eth1 up")?;
    all_admitted()?;

    drop(nginx);
    let log = fs::read_to_string(server.files().join("access.log"))?;
    let is_right = |line: &str| line.contains("/billing") == line.starts_with(EGRESS);
    ensure!(
        log.lines().all(is_right),
        "a request has the wrong source:\n{log}"
    );
    Ok(())
}

/// Starts [`CONTAINERS`], each of which calls nginx as early as it may, after one without the label was refused
fn start_containers(docker: &Docker, nginx: Ipv4Addr) -> Result<()> {
    let ways = [
        (docker.proxied(), "--network=bridge"),
        (docker.proxied(), "--network=weave"),
        (docker.direct(), "--network=weave"),
    ];
    // An older Docker does not wait for the routes, so the container does, as docs/routing.md advises.
    let wait = match docker.direct().server_version()? < WAITS_FOR_ROUTES {
        true => format!("until ip route get {nginx} | grep -q ethwe; do sleep 0.1; done; "),
        false => String::new(),
    };
    for (name, (client, network)) in CONTAINERS.into_iter().zip(ways) {
        let refusal = client
            .run(&["run", "--rm", network, IMAGE, "sh", "-c", &fetch(nginx, "other")])?
            .refused()?;
        ensure!(refusal.contains("403"), "{name}: {refusal}");
        let first_call = fetch(nginx, &format!("billing-first-{name}"));
        let script = format!("{wait}{first_call}; exec sleep 1000000");
        client.output(&[
            "run", "--detach", "--name", name, network, SELECTED, IMAGE, "sh", "-c", &script,
        ])?;
    }
    Ok(())
}

/// `why` names the router of a container that is on an internal network too, whichever network it joined first
fn explains_route_beside_internal_network(docker: &Docker, worker: &Host, nginx: Ipv4Addr) -> Result<()> {
    let client = docker.proxied();
    client.output(&["network", "create", "--driver=weave", "--internal", "back"])?;
    for (name, first, second) in [("inward", "back", "weave"), ("outward", "weave", "back")] {
        let start = ["run", "--detach", "--name", name, "--network", first, SELECTED];
        client.output(&[&start[..], &[IMAGE, "sleep", "1000000"]].concat())?;
        client.output(&["network", "connect", second, name])?;
        wait_why(worker, &format!("{name} {nginx}"), |why| {
            why.stdout.contains("router1")
        })?;
        client.output(&["rm", "--force", name])?;
    }
    Ok(())
}

fn fetch(nginx: Ipv4Addr, page: &str) -> String {
    format!("timeout 3 wget -q -O /dev/null http://{nginx}/{page}")
}

/// Starts workloads with and without the label on a host; returns the selected ones
fn admits_only_selected(lab: &mut Lab, host: &Host, nginx: Ipv4Addr) -> Result<Workloads> {
    describe_pods(host)?;
    let billing = Workloads::new(lab, host, "billing", "billing")?;
    let other = Workloads::new(lab, host, "other", "other")?;
    for client in billing.both() {
        Session::open(client, nginx)?.expect("billing", "200")?;
    }
    Session::open(&other.pod, nginx)?.expect("other", "403")?;
    Ok(billing)
}

/// A connection to nginx that stays open between its requests
struct Session(TcpStream);

impl Session {
    fn open(client: &Namespace, nginx: Ipv4Addr) -> Result<Self> {
        let address = SocketAddr::from((nginx, OPEN_PORT));
        let stream = eventually(&format!("{} reaches nginx", client.name()), || {
            client.enter(|| Ok(TcpStream::connect_timeout(&address, scaled(ATTEMPT))?))
        })?;
        stream.set_read_timeout(Some(scaled(PATIENCE)))?;
        Ok(Self(stream))
    }

    /// Fails unless nginx answers a request for a page with this status
    fn expect(&self, page: &str, status: &str) -> Result<()> {
        let request = format!("HEAD /{page} HTTP/1.1\r\nHost: nginx\r\n\r\n");
        (&self.0).write_all(request.as_bytes())?;
        let lines = BufReader::new(&self.0).lines();
        let head: Vec<String> = lines
            .take_while(|line| !line.as_ref().is_ok_and(String::is_empty))
            .collect::<Result<_, _>>()
            .with_context(|| format!("no answer on {:?}", self.0))?;
        let found = head.first().and_then(|line| line.split(' ').nth(1));
        ensure!(found == Some(status), "{:?} gets {head:?}", self.0);
        Ok(())
    }
}

fn start_nginx(server: &Host) -> Result<Background> {
    let files = server.files().display();
    let directories = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|module| format!("{module}_temp_path {files}/nginx;"))
        .concat();
    let settings = format!(
        "daemon off; master_process off; pid {files}/nginx.pid; events {{}}
         http {{
             access_log {files}/access.log; keepalive_timeout 1h; {directories}
             server {{ listen 80; location / {{ allow {EGRESS}; deny all; empty_gif; }} }}
         }}"
    );
    let file = format!("{files}/nginx.conf");
    fs::write(&file, settings)?;
    server.namespace().start(&["nginx", "-e", "stderr", "-c", &file])
}
