//! Policies by domain name in containers of Docker and of podman.

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker, IMAGE};
use lab::internet::{Internet, PAGE};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;

use super::programs::{LISTED, Programs, mounts};
use super::sites;
use crate::cni::callers::{install_podman, tree};
use crate::policies::apply;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-domains",
    "curl, musl and busybox in Docker and podman reach only the listed sites, and downloads survive weaved",
    |lab| act(lab, &Launch::plain()),
)
.on(Kernel::Any);

pub(crate) const ENCRYPTED: Scenario = Scenario::new(
    "docker-domains-encrypted",
    "the same on a network with a password",
    |lab| {
        act(
            lab,
            &Launch::plain().password("seven lean cows graze by the river"),
        )
    },
)
.on(Kernel::AnyInAll);

/// Containers of Docker, each with its way onto the network; the first has had a lookup before the policy
const IN_DOCKER: [(&str, &str); 3] = [
    ("by-driver", "--network=weave"),
    ("by-proxy", "--network=bridge"),
    ("of-project", "--network=shop"),
];

/// The first search domain has no name that a policy lists, and musl must go on to the second
const OPTIONS: [&str; 5] = [
    "--label=app=agent",
    "--cap-drop=NET_RAW",
    "--dns-option=ndots:1",
    "--dns-search=corp.test",
    "--dns-search=allowed.test",
];

fn act(lab: &mut Lab, launch: &Launch) -> Result<()> {
    let podman = tree()?;
    let [host, other, outside] = lab.hosts_on_segment(["host1", "host2", "outside"])?;
    let internet = Internet::start(&outside)?;
    internet.connect(&host)?;
    let [mut docker] = Docker::boot([&host])?;
    // Docker asks a server on the host's loopback from outside the container, where no policy applies.
    let _stub = host.namespace().start(&[
        "dnsmasq",
        "--keep-in-foreground",
        "--conf-file=/dev/null",
        "--pid-file=",
        "--no-resolv",
        "--cache-size=0",
        "--bind-interfaces",
        "--listen-address=127.0.0.53",
        &format!("--server={}", internet.name_server()?),
    ])?;
    let file = host.files().join("resolv.conf");
    std::fs::write(&file, "nameserver 127.0.0.53\n")?;
    docker.sh(&format!("mount --bind {} /etc/resolv.conf", file.display()))?;
    host.launch(launch)?;
    other.launch(&launch.clone().peer(host.address()?))?;
    docker.start_agent(&[])?;
    let database = lab.container("db")?;
    let database = other.attach_any(&database, &["net:default", "--hostname=db"])?[0];

    let mounts = mounts(&lab.files())?;
    let volumes = mounts
        .iter()
        .map(|(from, to)| format!("--volume={}:{to}:ro", from.display()));
    let volumes = Vec::from_iter(volumes);
    let options = [&OPTIONS[..], &Vec::from_iter(volumes.iter().map(String::as_str))].concat();
    let client = docker.proxied();
    let direct = docker.direct();
    client.network("shop", "10.40.1.0/24")?;
    let start = |(name, network): (&str, &str)| client.sleeper(name, &[&options[..], &[network]].concat());
    start(IN_DOCKER[0])?;
    client.sleeper("cache", &["--network=shop", "--network-alias=cache.shop.example"])?;
    client.sleeper("careless", &["--label=app=agent"])?;
    let mut containers = Vec::from(IN_DOCKER.map(|(name, _network)| in_docker(&direct, name)));
    // A client that keeps its socket, as nginx does.
    let kept_socket = "/usr/bin/dig -b 127.0.0.1#5300 www.before.test";
    wait_until("names resolve without a policy", PATIENCE, || {
        Ok(containers[0].output(kept_socket)?.contains("edge.cdn.test"))
    })?;

    let warnings = apply(&host, &[sites(LISTED)])?;
    let check = other.weavectl(&["check"])?.stdout;
    for text in [warnings, check] {
        let mut named = text.lines().filter(|line| line.contains("--cap-drop NET_RAW"));
        ensure!(
            named.next().is_some_and(|line| line.contains("careless")),
            "{text}"
        );
        ensure!(named.next().is_none(), "{text}");
    }
    let answer = containers[0].output(kept_socket)?;
    ensure!(answer.contains("status: NXDOMAIN"), "{answer}");
    IN_DOCKER[1..].iter().copied().try_for_each(start)?;
    for (_name, network) in IN_DOCKER {
        let first = [IMAGE, "/probes/fetch", "www.allowed.test"];
        let page = client.output(&[&["run", "--rm", network], &options[..], &first].concat());
        ensure!(
            page.context("as the first instruction")?.ends_with(PAGE),
            "with {network}"
        );
    }
    reach_from_two_networks(&client, &options).context("with an internal network")?;
    containers.push(start_in_podman(&host, &podman, &options)?);

    for container in &containers {
        container.reach_only_listed(&internet)?;
        let page = container
            .output("/probes/fetch www")
            .context("with a search list")?;
        ensure!(page.ends_with(PAGE), "{page}");
        container.start_download()?;
    }
    let cache = client.address("cache")?.to_string();
    for (container, name, wanted) in [
        (0, "db", database.to_string()),
        (1, "db.weave.local", database.to_string()),
        (2, "cache", cache.clone()),
        (2, "cache.shop.example", cache),
        (3, "db", database.to_string()),
    ] {
        let found = containers[container].output(&format!("/usr/bin/dig +short {name}"))?;
        ensure!(
            found.trim() == wanted,
            "{name} is {found:?} in {}",
            containers[container].name
        );
    }
    ask_dockers_own_ports(&containers[0])?;

    host.kill_weaved()?;
    ask_dockers_own_ports(&containers[0])?;
    for container in &containers {
        container.download_goes_on()?;
        let asked = (container.shell)("/usr/bin/dig +time=1 +tries=1 www.secret.test")?;
        ensure!(!asked.status.success(), "without weaved: {asked}");
    }
    internet.has_not_heard_of("secret")?;
    host.launch(launch)?;
    host.restart_with(&[])?;
    for container in &containers {
        container.download_goes_on()?;
        container
            .reach_only_listed(&internet)
            .context("after a restart")?;
    }
    host.ctl(&["status", "--check"])?;

    apply(&other, &[sites("*.wild.test:80")])?;
    containers.iter().try_for_each(Programs::download_has_stopped)?;
    host.ctl(&["policy", "delete", "sites"])?;
    for container in &containers {
        let page = container
            .output("/probes/fetch www.other.test")
            .context("without the policy")?;
        ensure!(page.ends_with(PAGE), "{page}");
    }
    host.sh("podman rm --force --time 0 --all").map(drop)
}

/// The front of a project has the internal network of its database, and one with a way out
fn reach_from_two_networks(client: &Client, options: &[&str]) -> Result<()> {
    client.output(&[
        "network",
        "create",
        "--driver=weave",
        "--internal",
        "--subnet=10.40.2.0/24",
        "back",
    ])?;
    let program = [IMAGE, "/probes/fetch", "www.allowed.test"];
    client.output(&[&["create", "--name=front", "--network=back"], options, &program].concat())?;
    client.output(&["network", "connect", "shop", "front"])?;
    let page = client.output(&["start", "--attach", "front"])?;
    ensure!(page.ends_with(PAGE), "{page}");
    Ok(())
}

fn in_docker<'a>(client: &'a Client, name: &'static str) -> Programs<'a> {
    Programs {
        name,
        shell: Box::new(move |script| client.run(&["exec", name, "/bin/sh", "-c", script])),
    }
}

fn start_in_podman<'a>(host: &'a Host, tree: &std::path::Path, options: &[&str]) -> Result<Programs<'a>> {
    install_podman(host, tree)?;
    // Docker's policy would drop what the host routes.
    host.sh(&format!(
        "ln -s {} /run/weave/weaved.sock; iptables -P FORWARD ACCEPT
         podman run -d --name in-podman --network weave {} --rootfs /run/root /busybox sleep 1000",
        host.socket().display(),
        options.join(" ")
    ))?;
    let shell = |script: &str| {
        let quoted = script.replace('\'', "'\\''");
        host.shell(&format!("podman exec in-podman /busybox sh -c '{quoted}'"))
    };
    Ok(Programs {
        name: "in-podman",
        shell: Box::new(shell),
    })
}

/// Docker's resolver listens on high ports, and only a rule leads port 53 there; the caller checks that it is silent
fn ask_dockers_own_ports(container: &Programs<'_>) -> Result<()> {
    for (listing, transport) in [("-lun", "+notcp"), ("-ltn", "+tcp")] {
        let sockets = container.output(&format!("/probes/busybox netstat {listing}"))?;
        let ports = sockets
            .split_whitespace()
            .filter_map(|word| word.strip_prefix("127.0.0.11:"));
        let ports = Vec::from_iter(ports);
        ensure!(!ports.is_empty(), "Docker has no socket in {sockets}");
        for port in ports {
            let dig =
                format!("/usr/bin/dig {transport} +time=1 +tries=1 -p {port} @127.0.0.11 www.secret.test");
            let answer = (container.shell)(&dig)?.stdout;
            ensure!(!answer.contains("edge.cdn.test"), "port {port} answers {answer}");
        }
    }
    Ok(())
}
