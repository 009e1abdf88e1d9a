//! The places where policies by domain name go wrong: races, odd queries, limits, and changes under connections.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use lab::internet::{FIXED, Internet, STRAY, look_up, receive_answer, send_query};
use lab::ipv6::PREFIX_FLAG;
use lab::judge::dig::{self, Answer};
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::{PATIENCE, scaled, wait_until};
use lab::weave::{Launch, usual_path};
use serde_json::json;

use super::sites;
use crate::policies::{app, apply, apply_with, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "policy-domains",
    "answers wait for their rules, odd queries open nothing, and no limit, edit or restart ends a connection",
    act,
)
.on(Kernel::Any);

const LISTED: &str = "www.allowed.test:80, *.wild.test";

/// Time in which a forbidden packet would have arrived
const SILENCE: Duration = Duration::from_millis(300);

/// A host with the container `agent`, another host, and the sites
struct Stage {
    host: Host,
    other: Host,
    launch: Launch,
    gateway: Ipv4Addr,
    internet: Internet,
    agent: Agent,
}

/// A container with a policy
struct Agent {
    container: Container,
    address: Ipv4Addr,
    /// It stays open, like that of a client that never resolves its name server anew
    socket: UdpSocket,
}

/// A download without an end
struct Download(TcpStream);

fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab)?;
    stage.first_packets_pass()?;
    stage.odd_queries_open_nothing()?;
    stage.tells_names().context("diagnostics")?;
    let download = stage.download("www.allowed.test")?;
    stage.changes_spare(&download)?;
    stage
        .endless_addresses_spare(&download, lab)
        .context("at the limit")?;
    stage.removal_ends(&download)?;
    stage.nobody_inherits(lab)?;
    stage.other_rules_open_lookups()?;
    stage.audit_finds_the_list().context("in an audit")
}

impl Stage {
    fn create(lab: &mut Lab) -> Result<Self> {
        let [host, other, outside] = lab.hosts_on_segment(["host1", "host2", "outside"])?;
        let internet = Internet::start(&outside)?;
        internet.connect(&host)?;
        host.namespace().sysctl("ipv4/ip_forward", "1")?;
        let upstream = format!("--dns-upstream={}", internet.name_server()?);
        let launch = Launch::plain().flag(&upstream).flag(PREFIX_FLAG);
        host.launch(&launch)?;
        other.launch(&launch.clone().peer(host.address()?))?;
        other.wait_path(&host, usual_path(), PATIENCE)?;
        let gateway = host.ctl_address(&["expose"])?;
        apply(&other, &[sites(LISTED)])?;
        Ok(Self {
            agent: Agent::attach(lab, &host, "agent", "net:default", gateway)?,
            host,
            other,
            launch,
            gateway,
            internet,
        })
    }

    fn look_up(&self, name: &str) -> Result<Ipv4Addr> {
        look_up(&self.agent.socket, self.gateway, name)
    }

    fn dig(&self, options: &[&str]) -> Result<Answer> {
        dig::ask(
            self.agent.namespace(),
            (self.internet.name_server()?, 53).into(),
            options,
        )
    }

    /// Repeats a lookup, as resolvers do, until a weaved that has just started answers it
    fn wait_for_filter(&self) -> Result<()> {
        let line = ["dig", "+time=1", "+tries=1", "@192.0.2.1", "none.wild.test"];
        wait_until("the filter answers", PATIENCE, || {
            Ok(self.agent.namespace().run(&line)?.status.success())
        })
        .map(drop)
    }

    fn passes(&self, agent: &Agent, site: Ipv4Addr) -> Result<()> {
        ensure!(
            self.internet.gets_datagram(&agent.socket, site, PATIENCE)?,
            "the first packet to {site} is lost"
        );
        Ok(())
    }

    fn is_closed(&self, agent: &Agent, site: Ipv4Addr) -> Result<()> {
        ensure!(
            !self.internet.gets_datagram(&agent.socket, site, SILENCE)?,
            "{site} is open"
        );
        Ok(())
    }

    fn download(&self, name: &str) -> Result<Download> {
        let site = self.look_up(name)?;
        let connect = || Ok(TcpStream::connect_timeout(&(site, 80).into(), scaled(PATIENCE))?);
        let mut stream = self.agent.namespace().enter(connect)?;
        stream.write_all(b"GET /endless HTTP/1.0\r\n\r\n")?;
        Ok(Download(stream))
    }

    fn first_packets_pass(&self) -> Result<()> {
        let agent = &self.agent;
        for number in 10..30 {
            self.passes(agent, self.look_up("www.wild.test")?)?;
            // The second answer must not overtake the rules that the first is waiting for.
            let name = format!("at-198-18-0-{number}.wild.test");
            send_query(&agent.socket, self.gateway, &name)?;
            self.passes(agent, self.look_up(&name)?)?;
            receive_answer(&agent.socket, PATIENCE)?;
        }
        self.passes(agent, self.dig(&["+tcp", "www.wild.test"])?.addresses()?[0])
    }

    fn odd_queries_open_nothing(&self) -> Result<()> {
        for (options, status, records) in [
            (&["WwW.ALLOWED.test."][..], "NOERROR", 2),
            (&["www.allowed.test", "TXT", "+subnet=192.0.2.0/24"], "NOERROR", 1),
            (&["www.allowed.test", "AAAA"], "NOERROR", 0),
            (&["none.wild.test"], "NXDOMAIN", 0),
            (&["many.wild.test"], "NOERROR", 200),
            (&["stray.wild.test"], "NOERROR", 1),
            (&["loop.wild.test"], "SERVFAIL", 0),
            (&["agent.weave.local"], "NOERROR", 1),
            (&["wild.test"], "NXDOMAIN", 0),
            (&["www.secretwild.test"], "NXDOMAIN", 0),
            (&["www.secret\\.wild.test"], "NXDOMAIN", 0),
            (&["www.secret.www.allowed.test"], "NXDOMAIN", 0),
            (&["www.allowed.test.secret.test"], "NXDOMAIN", 0),
            (&["www.secret.test", "TXT", "+tcp"], "NXDOMAIN", 0),
            (&["www.secret.test", "TXT", "CH"], "REFUSED", 0),
            (&["-x", "198.18.0.1"], "NXDOMAIN", 0),
        ] {
            let answer = self
                .dig(options)?
                .expect(status)
                .with_context(|| format!("{options:?}"))?;
            ensure!(answer.records.len() == records, "{options:?} gets {answer:?}");
        }
        let mut both = Message::query();
        for name in ["www.allowed.test.", "www.secret.test."] {
            both.add_query(Query::query(Name::from_ascii(name)?, RecordType::A));
        }
        self.agent.socket.send_to(&both.to_vec()?, (self.gateway, 53))?;
        let (code, _addresses) = receive_answer(&self.agent.socket, PATIENCE)?;
        ensure!(code == ResponseCode::FormErr, "two questions get {code}");
        let over_ipv6 = format!("@{}", lab::ipv6::IpVersion::V6.of(self.gateway));
        let asked =
            self.agent
                .namespace()
                .run(&["dig", "+time=1", "+tries=1", &over_ipv6, "www.secret.test"])?;
        ensure!(!asked.status.success(), "over IPv6: {asked}");
        for text in ["secret", "in-addr", "weave"] {
            self.internet.has_not_heard_of(text)?;
        }
        for query in self.internet.queries() {
            let name = query.queries[0].name.to_ascii();
            ensure!(
                query.edns.is_none() && name == name.to_lowercase(),
                "the server has got {query}"
            );
        }
        self.passes(&self.agent, FIXED)?;
        self.is_closed(&self.agent, STRAY)?;

        // The owner of a listed domain must not open the host, nor a container.
        for own in [self.host.address()?, self.gateway] {
            self.look_up(&format!("at-{}.wild.test", own.to_string().replace('.', "-")))?;
            let server = self.host.namespace().enter(|| Ok(UdpSocket::bind((own, 0))?))?;
            server.set_read_timeout(Some(SILENCE))?;
            self.agent.socket.send_to(&[0], server.local_addr()?)?;
            ensure!(server.recv(&mut [0]).is_err(), "a lookup has opened {own}");
        }
        Ok(())
    }

    fn tells_names(&self) -> Result<()> {
        let events = self.host.weavectl_beside(&["events"])?;
        // A name gets one event in ten seconds, and the first may come before the command listens.
        let mut number = 0;
        wait_until("the refusal has an event", PATIENCE, || {
            number += 1;
            self.dig(&[&format!("www.un\\027[2Jlisted.test{number}")])?;
            let is_refusal = |line: &str| {
                line.contains("lookup agent -> www.un\\u{1b}[2jlisted.test") && line.contains(": refused")
            };
            Ok(events.printed().lines().any(is_refusal))
        })?;
        for number in 0..200 {
            send_query(&self.agent.socket, self.gateway, &format!("burst{number}.test"))?;
            receive_answer(&self.agent.socket, PATIENCE)?;
        }
        let log = std::fs::read_to_string(self.host.log_file())?;
        ensure!(
            log.contains("policies denied the lookup of wild.test from agent")
                && log.matches("denied the lookup of burst").count() == 200,
            "{log}"
        );
        let site = self.look_up("www.allowed.test")?.to_string();
        for host in [&self.host, &self.other] {
            for (server, port, is_allowed, wanted) in [
                ("WWW.allowed.test.", "tcp/80", true, site.as_str()),
                (
                    "www.allowed.test",
                    "tcp/81",
                    false,
                    "default/sites lists www.allowed.test:80",
                ),
                (
                    "new.wild.test",
                    "udp/443",
                    true,
                    "default/sites lists *.wild.test",
                ),
                ("www.other.test", "tcp/80", false, "no policy of agent lists"),
                (&site, "tcp/80", true, "for www.allowed.test"),
                (
                    "198.18.0.9",
                    "tcp/80",
                    false,
                    "agent has not got 198.18.0.9 from a lookup",
                ),
            ] {
                let why = host.weavectl(&["why", "agent", server, port])?;
                ensure!(
                    why.status.success() == is_allowed && why.stdout.contains(wanted),
                    "on {host}: {why}"
                );
            }
        }
        let listed = self.other.ctl(&["policy", "list"])?;
        ensure!(listed.contains(LISTED), "{listed}");
        let yaml = self.other.ctl(&["policy", "list", "-o", "yaml"])?;
        ensure!(yaml.contains(LISTED) && !yaml.contains("weave-domain"), "{yaml}");
        let file = self.other.files().join("listing.yaml");
        std::fs::write(&file, yaml)?;
        let again = self
            .other
            .ctl(&["policy", "apply", "-f", &file.to_string_lossy()])?;
        ensure!(again == "default/sites unchanged\n", "{again}");
        Ok(())
    }

    fn changes_spare(&self, download: &Download) -> Result<()> {
        let cached = self.look_up("www.wild.test")?;
        let preview =
            |domains| anyhow::Ok(apply_with(&self.other, &["--dry-run"], &[sites(domains)])?.stdout);
        let wider = preview("*.allowed.test")?;
        ensure!(wider.contains("would end no TCP connection"), "{wider}");
        let narrower = preview("*.wild.test")?;
        ensure!(
            narrower.contains("would end agent -> www.allowed.test tcp/80"),
            "{narrower}"
        );
        for domains in ["*.allowed.test, *.wild.test", LISTED] {
            apply(&self.other, &[sites(domains)])?;
            download.goes_on().context("after an edit")?;
        }
        self.agent.namespace().output(&["nft", "flush", "ruleset"])?;
        wait_until("weaved repairs the tables", PATIENCE, || {
            Ok(self
                .agent
                .namespace()
                .output(&["nft", "list", "tables"])?
                .contains("weave-domains"))
        })?;
        download.goes_on().context("after a repair")?;

        let latest = self.look_up("www.wild.test")?;
        self.host.kill_weaved()?;
        download.goes_on().context("without weaved")?;
        self.passes(&self.agent, cached)?;
        // After "port unreachable", glibc would give up at once.
        let asked =
            self.agent
                .namespace()
                .run(&["dig", "+time=1", "+tries=1", "@192.0.2.1", "www.secret.test"])?;
        ensure!(
            asked.stdout.contains("timed out") && !asked.stdout.contains("refused"),
            "{asked}"
        );
        self.host.launch(&self.launch)?;
        self.wait_for_filter()?;
        download.goes_on().context("after a restart")?;
        self.passes(&self.agent, latest)?;
        self.passes(
            &self.agent,
            self.look_up("www.wild.test").context("on the same socket")?,
        )?;
        self.internet.has_not_heard_of("secret")
    }

    fn endless_addresses_spare(&self, download: &Download, lab: &mut Lab) -> Result<()> {
        // A packet to it would count as a connection.
        let oldest = self.look_up("www.wild.test")?;
        let mut answered = 0;
        let mut closed = Vec::new();
        // Lookups fail while all entries are only seconds old.
        wait_until("three times the limit has got answers", PATIENCE * 3, || {
            let answer = self.dig(&["+tcp", &format!("many{answered}.wild.test")])?;
            if let Some(last) = answer.addresses()?.pop() {
                answered += 1;
                closed.extend(self.passes(&self.agent, last).err());
            }
            Ok(answered == 15)
        })?;
        ensure!(closed.is_empty(), "{closed:?}");
        download.goes_on()?;
        self.is_closed(&self.agent, oldest)?;
        let rules = self
            .host
            .namespace()
            .output(&["nft", "list", "table", "ip", "weave-policy"])?;
        let allowed = rules.matches("198.18.").count();
        ensure!(
            (200..=1024).contains(&allowed),
            "the host allows {allowed} addresses"
        );
        let neighbor = Agent::attach(lab, &self.host, "neighbor", "net:default", self.gateway)?;
        self.passes(
            &neighbor,
            look_up(&neighbor.socket, self.gateway, "www.wild.test")?,
        )?;
        // The next steps need room for their lookups.
        apply(&self.host, &[sites("www.allowed.test:80")])?;
        self.host.ctl(&["status", "--check"]).map(drop)
    }

    fn removal_ends(&self, download: &Download) -> Result<()> {
        apply(&self.host, &[sites(&format!("{LISTED}, *.one.test"))])?;
        let shared = self.download("at-198-18-0-7.one.test")?;
        self.look_up("at-198-18-0-7.wild.test")?;
        apply(&self.host, &[sites("*.wild.test")])?;
        download.has_stopped()?;
        shared.goes_on().context("another name has the address")?;
        apply(&self.host, &[sites(LISTED)])?;
        download
            .has_stopped()
            .context("the name is back, but was not looked up")
    }

    fn nobody_inherits(&self, lab: &mut Lab) -> Result<()> {
        let first = Agent::attach(lab, &self.host, "first", "net:default", self.gateway)?;
        let site = look_up(&first.socket, self.gateway, "www.wild.test")?;
        self.passes(&first, site)?;
        self.is_closed(&self.agent, site)?;
        self.host.ctl(&["detach", first.namespace().name()])?;
        let tables = first.namespace().output(&["nft", "list", "tables"])?;
        ensure!(tables.is_empty(), "a detached container has {tables}");
        let next = Agent::attach(
            lab,
            &self.host,
            "next",
            &format!("{}/12", first.address),
            self.gateway,
        )?;
        self.is_closed(&next, site)
    }

    fn other_rules_open_lookups(&self) -> Result<()> {
        let with_rule = |rule| {
            policy(
                "more",
                json!({"podSelector": app("agent"), "policyTypes": ["Egress"], "egress": [rule]}),
            )
        };
        apply(&self.host, &[with_rule(json!({"to": [{"podSelector": {}}]}))])?;
        self.dig(&["www.secret.test"])?.expect("NXDOMAIN")?;
        apply(
            &self.host,
            &[with_rule(json!({"ports": [{"port": 53, "protocol": "UDP"}]}))],
        )?;
        self.is_closed(&self.agent, self.look_up("www.other.test")?)?;
        self.passes(&self.agent, self.look_up("www.wild.test")?)?;
        self.host.ctl(&["policy", "delete", "more"]).map(drop)
    }

    fn audit_finds_the_list(&self) -> Result<()> {
        self.host.restart_with(&["--network-policy=audit", "--no-dns"])?;
        self.wait_for_filter()?;
        apply(&self.host, &[sites("")])?;
        let events = self.host.weavectl_beside(&["events"])?;
        wait_until("the audit names the site", PATIENCE, || {
            self.look_up("at-198-18-0-8.found.test")?;
            Ok(events
                .printed()
                .contains("lookup agent -> at-198-18-0-8.found.test: audited"))
        })?;
        let download = self.download("www.found.test")?;
        download.goes_on()?;
        apply(&self.host, &[sites("www.found.test:80")])?;
        self.host.restart_with(&["--network-policy=enforce"])?;
        self.wait_for_filter()?;
        self.dig(&["at-198-18-0-8.found.test"])?.expect("NXDOMAIN")?;
        download.goes_on()
    }
}

impl Agent {
    fn attach(lab: &mut Lab, host: &Host, name: &str, wanted: &str, gateway: Ipv4Addr) -> Result<Self> {
        let container = lab.container(name)?;
        // As in a namespace of `ip netns add`.
        container.namespace().ip(&["link", "set", "lo", "down"])?;
        let address = host.attach_any(&container, &[wanted, "--hostname", name, "--label=app=agent"])?[0];
        let namespace = container.namespace();
        namespace.ip(&["route", "add", "default", "via", &gateway.to_string()])?;
        Ok(Self {
            socket: namespace.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))?,
            container,
            address,
        })
    }

    fn namespace(&self) -> &Namespace {
        self.container.namespace()
    }
}

impl Download {
    fn goes_on(&self) -> Result<()> {
        ensure!(self.gets_more(PATIENCE)?, "the download has stopped");
        Ok(())
    }

    fn has_stopped(&self) -> Result<()> {
        ensure!(!self.gets_more(SILENCE * 3)?, "the download goes on");
        Ok(())
    }

    /// Returns true if something arrives after all that has so far
    fn gets_more(&self, patience: Duration) -> Result<bool> {
        let mut stream = &self.0;
        stream.set_nonblocking(true)?;
        while stream.read(&mut [0; 4096]).is_ok_and(|length| length > 0) {}
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(scaled(patience)))?;
        Ok(stream.read(&mut [0]).is_ok_and(|length| length > 0))
    }
}
