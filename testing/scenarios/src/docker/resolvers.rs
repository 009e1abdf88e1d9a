//! The resolvers of glibc, musl and Go in containers, on a site with resolver settings of its own.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::command::run_here;
use lab::docker::{Client, Docker, IMAGE};
use lab::requirement::is_kernel_before;
use lab::topology::Lab;
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::{Launch, MEETING, usual_path};
use nix::sys::signal::Signal;

use super::{PATIENCE, address_on};
use crate::names::Server;
use crate::scenario::Scenario;
use crate::why::wait_why;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-resolvers",
    "glibc, musl and Go find containers and the site's names: however they join, with dockerd's settings, beside port 53",
    act,
);

const WWW: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

/// Shell commands that print the address of the name `$0`; promtool is a program in Go that names it in its error
const RESOLVERS: [(&str, &str); 3] = [
    ("glibc", "/probes/cc $0"),
    ("musl", "/probes/musl-gcc $0"),
    (
        "Go",
        "GODEBUG=netdns=go /usr/bin/promtool query instant http://$0:1 up 2>&1 | sed -n 's/.*dial tcp \\([0-9.]*\\):1:.*/\\1/p'",
    ),
];

/// A host whose containers ask, and the address of the container `web` of another host
struct Site {
    docker: Docker,
    web: Ipv4Addr,
    peer: Ipv4Addr,
}

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let server = Server::start(&host2, WWW)?;
    // Connections to it fail at once.
    host1
        .namespace()
        .output(&["ip", "address", "add", &WWW.to_string(), "dev", "lo"])?;
    let [mut docker, mut other] = Docker::boot([&host1, &host2])?;
    let file = host1.files().join("resolv.conf");
    fs::write(
        &file,
        format!("nameserver {}\nsearch example.test\n", server.address),
    )?;
    docker.sh(&format!("mount --bind {} /etc/resolv.conf", file.display()))?;
    host2.launch(&Launch::plain())?;
    other.start_agent(&[])?;
    let peer = host2.address()?;
    host1.launch(&Launch::plain().peer(peer))?;
    host1.wait_path(&host2, usual_path(), MEETING)?;
    docker.start_agent(&[])?;
    other.proxied().sleeper("web", &[])?;
    let web = other.proxied().address("web")?;
    let mut site = Site { docker, web, peer };
    site.compile()?;

    site.start("usual", &[])?;
    site.finds_all("usual")?;
    site.however_it_joins(&other)
        .context("containers join a named network")?;
    site.without_a_route().context("a container has no route")?;

    fs::write(&file, "nameserver 127.0.0.9\n")?;
    let settings = format!(
        r#"{{"bip": "172.30.0.1/24", "dns": ["{}"], "dns-search": ["example.test"]}}"#,
        server.address
    );
    site.docker.direct().output(&["kill", "usual"])?;
    site.docker.end_dockerd(Signal::SIGTERM)?;
    site.docker.configure(&settings)?;
    site.docker.start_dockerd()?;
    site.docker.proxied().output(&["start", "usual"])?;
    site.finds_all("usual").context("docker0 has another address")?;
    site.start("new", &[])?;
    site.finds_all("new").context("only dockerd has the settings")?;
    site.beside_port_53().context("a container publishes port 53")
}

impl Site {
    fn compile(&self) -> Result<()> {
        let probes = self.docker.host().files().join("probes");
        fs::create_dir(&probes)?;
        fs::write(probes.join("probe.c"), include_str!("resolvers.c"))?;
        let script = "cd \"$0\" && cc -o cc probe.c && musl-gcc -static -o musl-gcc probe.c";
        run_here(&["sh", "-c", script, &probes.to_string_lossy()])?
            .ok()
            .map(drop)
    }

    /// Starts a container with the programs of this machine
    fn start(&self, name: &str, options: &[&str]) -> Result<()> {
        self.start_with(&self.docker.proxied(), name, options)
    }

    fn start_with(&self, client: &Client, name: &str, options: &[&str]) -> Result<()> {
        let probes = format!(
            "--volume={}/probes:/probes:ro",
            self.docker.host().files().display()
        );
        let shared = ["/usr", "/lib", "/lib64"]
            .into_iter()
            .filter(|path| fs::exists(path).unwrap_or(false));
        let shared: Vec<String> = shared.map(|path| format!("--volume={path}:{path}:ro")).collect();
        let volumes = shared.iter().chain([&probes]).map(String::as_str);
        let line: Vec<&str> = volumes.chain(options.iter().copied()).collect();
        client.sleeper(name, &line)
    }

    fn resolve(&self, container: &str, script: &str, name: &str) -> Result<String> {
        let line = ["exec", container, "/bin/sh", "-c", script, name];
        Ok(self.docker.direct().run(&line)?.stdout.trim().to_owned())
    }

    fn finds(&self, container: &str, name: &str, address: Ipv4Addr) -> Result<()> {
        for (resolver, script) in RESOLVERS {
            wait_for(
                &format!("{resolver} finds {name} in {container}"),
                PATIENCE,
                || {
                    let found = self.resolve(container, script, name)?;
                    ensure!(found == address.to_string(), "it finds {found:?}, not {address}");
                    Ok(Look::Done(()))
                },
            )?;
        }
        Ok(())
    }

    fn finds_all(&self, container: &str) -> Result<()> {
        self.finds(container, "web", self.web)?;
        self.finds(container, "web.weave.local", self.web)?;
        self.finds(container, "www", WWW)?;
        self.finds(container, "www.example.test", WWW)
    }

    fn however_it_joins(&self, other: &Docker) -> Result<()> {
        let direct = self.docker.direct();
        for docker in [&self.docker, other] {
            docker.proxied().network("shop", "10.40.1.0/24")?;
        }
        other
            .direct()
            .sleeper("db", &["--net=shop", "--network-alias=cache"])?;
        let database = address_on(other, "db", "shop")?;
        let hostname = other.direct().exec("db", &["hostname"])?;
        direct.output(&["network", "create", "plain"])?;
        self.start("own", &["--net=shop", &format!("--dns={}", self.peer)])?;
        self.start_with(&direct, "direct", &["--net=shop"])?;
        self.start_with(&direct, "later", &["--net=plain"])?;
        direct.output(&["network", "connect", "shop", "later"])?;
        self.start_with(&direct, "attached", &["--net=plain"])?;
        super::operate(&self.docker, "weavectl attach net:shop attached")?.ok()?;
        for container in ["own", "direct", "later", "attached"] {
            self.finds(container, "db", database)?;
            self.finds(container, "www.example.test", WWW)?;
        }
        self.finds("direct", hostname.trim(), database)?;
        self.shows_networks(hostname.trim(), database)?;
        self.why_resolves(other, hostname.trim())?;
        self.behind_own_proxy(database)
            .context("a container redirects its queries to its own proxy")?;
        direct
            .output(&["run", "--rm", "--net=shop", IMAGE, "ping", "-c1", "-W20", "db"])
            .context("as the first instruction")?;
        let dig = |container: &str, question: &str, expected: String| {
            wait_for(
                &format!("{question} is {expected} in {container}"),
                PATIENCE,
                || {
                    // The fixed source port stands for a client that keeps its socket, as nginx does.
                    let port = if question.contains("+tcp") { 0 } else { 5300 };
                    let found = self.resolve(
                        container,
                        &format!("/usr/bin/dig -b 127.0.0.1#{port} +short $0"),
                        question,
                    )?;
                    ensure!(found == expected, "it finds {found:?}");
                    Ok(Look::Done(()))
                },
            )
        };
        dig("direct", "+tcp db", database.to_string())?;
        dig("direct", "+tcp www.example.test", WWW.to_string())?;
        direct.exec("direct", &["/bin/httpd", "-p", "53"])?;

        // The firewall is stateful, and a proxy takes all new connections, as in the images of VPN clients and of Tor.
        self.docker.sh(&format!(
            "nsenter --target={} --net sh -ec 'iptables -A OUTPUT -m conntrack --ctstate NEW,ESTABLISHED -j ACCEPT
                iptables -P OUTPUT DROP; iptables -t nat -A OUTPUT -p tcp -j REDIRECT --to-ports 9040'",
            direct.pid("direct")?
        ))?;
        dig("direct", "+tcp db", database.to_string()).context("behind its own firewall")?;

        // A container of this host comes first, on a network of any driver, but only for its neighbors.
        direct.sleeper("cache", &["--net=plain"])?;
        dig(
            "later",
            "cache",
            address_on(&self.docker, "cache", "plain")?.to_string(),
        )?;
        dig("direct", "cache", database.to_string())?;
        direct.sleeper("replica", &["--net=shop", "--network-alias=db"])?;
        dig(
            "direct",
            "db",
            address_on(&self.docker, "replica", "shop")?.to_string(),
        )?;
        direct.remove(&["replica", "cache"])?;
        dig("direct", "db", database.to_string())?;

        self.docker.host().kill_weaved()?;
        if is_kernel_before([5, 13]) {
            println!(
                "no lookups after the crash: this kernel cannot remove the redirection when weaved ends"
            );
        } else {
            dig("direct", "www.example.test", WWW.to_string()).context("weaved is killed")?;
            self.finds("usual", "www.example.test", WWW)
                .context("weaved is killed")?;
        }
        self.docker.host().launch(&Launch::plain().peer(self.peer))?;
        dig("direct", "db", database.to_string()).context("weaved has restarted")?;
        direct.remove(&["own", "direct", "later", "attached"])?;
        wait_until("weaved lets go of the removed containers", PATIENCE, || {
            Ok(!self.docker.host().ctl(&["ps"])?.contains("attached"))
        })
        .map(drop)
    }

    /// As in a service mesh, a proxy gets the queries of all other users, and asks Docker's resolver for most names
    fn behind_own_proxy(&self, database: Ipv4Addr) -> Result<()> {
        let direct = self.docker.direct();
        for (container, transport, protocol, user) in [
            ("by-udp", "+notcp", "udp", "--user=1000"),
            ("by-tcp", "+tcp", "tcp", "--user=0"),
        ] {
            self.start_with(&direct, container, &["--net=shop"])?;
            // It opens its port as root, and asks as its own user.
            let proxy = "mkdir -p /etc; echo proxy:x:5678:5678::/:/bin/sh >>/etc/passwd
                /usr/sbin/dnsmasq --conf-file=/dev/null --pid-file --user=proxy --group= --no-resolv --no-hosts \
                --log-facility=/dev/null --port=15053 --server=127.0.0.11 --address=/svc.mesh/240.0.0.1";
            direct.exec(container, &["/bin/sh", "-c", proxy])?;
            self.finds(container, "db", database)?;
            self.docker.sh(&format!(
                "nsenter --target={} --net nft 'add table ip mesh
                    add chain ip mesh output {{ type nat hook output priority -150; }}
                    add rule ip mesh output ip daddr 127.0.0.11 {protocol} dport 53 skuid != 5678 dnat to 127.0.0.1:15053'",
                direct.pid(container)?
            ))?;
            // Each name gets one attempt, since the very first lookup has to succeed.
            let dig = format!("/usr/bin/dig +short +tries=1 +timeout=12 {transport} $0");
            for (name, address) in [
                ("svc.mesh", Ipv4Addr::new(240, 0, 0, 1)),
                ("www.example.test", WWW),
                ("db", database),
                ("direct", address_on(&self.docker, "direct", "shop")?),
            ] {
                let found = direct.output(&["exec", user, container, "/bin/sh", "-c", &dig, name])?;
                ensure!(
                    found.trim() == address.to_string(),
                    "{container} finds {found:?} for {name}"
                );
            }
        }
        direct.remove(&["by-udp", "by-tcp"])
    }

    /// Lists name the network of `db`, and show its default hostname only on request
    fn shows_networks(&self, hostname: &str, database: Ipv4Addr) -> Result<()> {
        let printed = |line: &str| self.docker.host().ctl(&Vec::from_iter(line.split(' ')));
        for (line, first, last) in [
            ("ps --all-hosts -o wide", "cache,db", "shop"),
            ("status dns -o wide", hostname, "shop"),
            ("status dns", "db", "host2"),
        ] {
            let text = printed(line)?;
            let sorted = |names: &str| BTreeSet::from_iter(names.split(',').map(str::to_owned));
            let fits =
                |row: &str| row.split(' ').next().map(sorted) == Some(sorted(first)) && row.ends_with(last);
            ensure!(text.lines().any(fits), "{line}: {text}");
        }
        for line in ["status dns", "status dns --weave-net"] {
            let text = printed(line)?;
            ensure!(
                !text.lines().any(|row| row.starts_with(hostname)),
                "{line}: {text}"
            );
        }
        let found = printed("dns-lookup db.shop")?;
        ensure!(found.trim() == database.to_string(), "db.shop is {found}");
        let elsewhere = self.docker.host().weavectl(&["dns-lookup", "web.shop"])?;
        ensure!(elsewhere.status.code() == Some(4), "{elsewhere}");
        Ok(())
    }

    /// `why` on the other host tells what the client makes of the name, and a terminal gets only the answer
    fn why_resolves(&self, other: &Docker, hostname: &str) -> Result<()> {
        let direct = self.docker.direct();
        let says = |line: &str, text: &str| {
            wait_why(other.host(), line, |why| {
                why.status.success() && why.stdout.contains(text)
            })
        };
        says(&format!("direct {hostname} -o json"), "\"resolution\"")?;
        let on_terminal = super::operate(other, "script -qec 'weavectl why direct db' /dev/null")?.ok()?;
        ensure!(on_terminal.lines().count() == 1, "{on_terminal}");
        says("direct db", "PROBE PASSED")?;

        self.start_with(&direct, "misled", &["--net=shop"])?;
        let write = |line: &str| direct.exec("misled", &["/bin/sh", "-c", line]);
        write("echo nameserver 127.0.0.9 >/etc/resolv.conf")?;
        says(
            "misled db",
            "cannot resolve db: its name servers (127.0.0.9) give no answer",
        )?;
        write("echo 10.40.1.250 db >>/etc/hosts")?;
        says("misled db", "resolves db to 10.40.1.250, not to ")?;
        direct.remove(&["misled"])
    }

    fn without_a_route(&self) -> Result<()> {
        let (host, client) = (self.docker.host(), self.docker.direct());
        self.start("alone", &["--net=none"])?;
        self.finds("alone", "web", self.web)?;
        let outside = self.resolve("alone", RESOLVERS[1].1, "www.example.test.")?;
        ensure!(outside.is_empty(), "its queries leave the network: {outside}");
        let dig = "/usr/bin/dig +tcp +short @127.0.0.67 $0";
        let by_tcp = self.resolve("alone", dig, "web.weave.local")?;
        ensure!(by_tcp == self.web.to_string(), "by TCP it finds {by_tcp:?}");
        client.exec("alone", &["/bin/httpd", "-p", "53"])?;

        host.kill_weaved()?;
        host.launch(&Launch::plain().peer(self.peer))?;
        self.finds("alone", "web", self.web)?;

        // A socket of weaved would keep the namespace, which this link shows.
        let pid = client.pid("alone")?;
        self.docker.sh(&format!(
            "ip link add witness type veth peer name witness netns {pid}"
        ))?;
        client.remove(&["alone"])?;
        wait_until("its namespace has ended", PATIENCE, || {
            Ok(!host.namespace().devices()?.contains("witness"))
        })
        .map(drop)
    }

    /// Follows the table of the documentation
    fn beside_port_53(&mut self) -> Result<()> {
        self.docker.end_agent(Signal::SIGTERM)?;
        self.docker.host().stop()?;
        let launch = Launch::plain().flag("--dns-listen-address=127.0.0.1:6753");
        self.docker.host().launch(&launch.peer(self.peer))?;
        self.docker.start_agent(&["--dns-server=127.0.0.68"])?;
        self.start("server", &["--publish=53:53", "--publish=53:53/udp"])?;
        self.finds_all("server")
    }
}
