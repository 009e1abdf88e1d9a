//! The other interfaces of Docker's containers: named while they are open, and closed by `--whole-container`.

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker, IMAGE};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;
use serde_json::json;

use super::{PATIENCE, app, apply, apply_with, only, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-policy-whole",
    "a policy for whole containers covers Docker's bridges and published ports, and spares DNS",
    act,
)
.on(Kernel::Any);

/// Containers with their options and published ports; both have the label `app=db`
const SERVERS: [(&str, &str, u16); 2] = [
    ("by-proxy", "--network=bridge", 8001),
    ("by-driver", "--network=weave", 8002),
];

/// Web server that has a page
const SERVE: &str = "mkdir -p /tmp/w; echo hi >/tmp/w/index.html; exec busybox httpd -f -h /tmp/w";

fn act(lab: &mut Lab) -> Result<()> {
    let [host, outside] = lab.hosts_on_segment(["host1", "outside"])?;
    let [mut docker] = Docker::boot([&host])?;
    host.launch(&Launch::plain())?;
    docker.start_agent(&[])?;
    let _server = outside
        .namespace()
        .start(&["busybox", "httpd", "-f", "-h", "/usr/share"])?;
    let client = docker.proxied();
    client.sleeper("web", &["--label=app=web"])?;
    client.sleeper("stray", &["--label=works.weave.namespace=Prod_1"])?;
    for (name, network, port) in SERVERS {
        let (name, published) = (format!("--name={name}"), format!("--publish={port}:80"));
        client.output(&[
            "run",
            "-d",
            &name,
            network,
            &published,
            "--label=app=db",
            "--dns=172.17.0.1",
            IMAGE,
            "sh",
            "-c",
            SERVE,
        ])?;
    }
    let ways = Ways {
        client: &docker.direct(),
        host: &host,
        outside: &outside,
    };
    let mut database = only("web", "db");
    database["spec"]["policyTypes"] = json!(["Ingress", "Egress"]);

    let warnings = apply(&host, &[database.clone()])?;
    wait_until("all other ways are open", PATIENCE, || {
        Ok(!ways.pass()?.contains(&false))
    })?;
    let why = host
        .weavectl(&["why", "by-driver", &outside.address()?.to_string(), "tcp/80"])?
        .stdout;
    ensure!(why.starts_with("No rule allows tcp/80, but it can pass"), "{why}");
    let check = host.weavectl(&["check"])?.stdout;
    for text in [&warnings, &host.ctl(&["status"])?, &check, &why] {
        let names_it =
            |line: &str| line.contains("by-driver") && line.contains("no policy covers its interface eth");
        ensure!(text.lines().any(names_it), "{text}");
    }
    let is_stray_named = |text: &String| text.contains("\"Prod_1\" is no valid name");
    ensure!(
        [warnings, check].iter().all(is_stray_named),
        "the namespace of stray is not named"
    );

    let events = host.weavectl_beside(&["events"])?;
    let warnings = apply_with(&host, &["--whole-container"], &[database.clone()])?.stderr;
    ensure!(!warnings.contains("no policy covers"), "{warnings}");
    ways.are_closed().context("after apply")?;
    let (on_bridge, client_address) = (ways.on_bridge()?, outside.address()?.to_string());
    for (from, to) in [
        ("172.17.0.1", "by-proxy"),
        (&client_address, &on_bridge),
        ("web", &on_bridge),
    ] {
        let why = host.weavectl(&["why", from, to, "tcp/80"])?;
        ensure!(why.stdout.starts_with("Policies forbid"), "{why}");
    }
    let published = host.weavectl(&["why", &client_address, &host.address()?.to_string(), "tcp/8001"])?;
    ensure!(
        published.stdout.contains("if the port is published"),
        "{published}"
    );
    let denial = format!("policy by-driver -> {} tcp/80: dropped", outside.address()?);
    wait_until(&denial, PATIENCE, || Ok(events.printed().contains(&denial)))?;
    for (server, network, _port) in SERVERS {
        ensure!(
            ways.connects("web", &format!("{server}.weave.local"))?,
            "web does not reach {server}"
        );
        let found = client.exec(server, &["nslookup", "-type=a", "web.weave.local"])?;
        ensure!(found.contains(&client.address("web")?.to_string()), "{found}");
        let first = format!(
            "busybox nc -w 2 {} 80 </dev/null && echo reached || true",
            outside.address()?
        );
        let printed = client.output(&[
            "run",
            "--rm",
            network,
            "--label=app=db",
            IMAGE,
            "sh",
            "-c",
            &first,
        ])?;
        ensure!(
            !printed.contains("reached"),
            "with {network}, the first connection of a container passes"
        );
    }
    host.kill_weaved()?;
    host.sh("nft flush table ip weave-policy")?;
    ways.are_closed().context("without weaved")?;
    host.launch(&Launch::plain())?;
    client.output(&["restart", "-t0", "by-proxy", "by-driver"])?;
    ways.are_closed().context("after restarts")?;

    let block = json!([{"ipBlock": {"cidr": format!("{}/32", outside.address()?)}}]);
    let spec = json!({"podSelector": app("db"), "ingress": [{"from": block}], "egress": [{"to": block}]});
    apply_with(&host, &["--whole-container"], &[policy("outside", spec)])?;
    let by_block = || Ok(ways.pass()? == [true, true, true, true, false]);
    wait_until(
        "a block allows its addresses, and not the neighbor",
        PATIENCE,
        by_block,
    )?;
    host.ctl(&["policy", "delete", "outside"])?;
    host.ctl(&["detach", "by-proxy"])?;
    ensure!(
        ways.connects("by-proxy", &outside.address()?.to_string())?,
        "a detached container keeps its rules"
    );
    host.ctl(&["attach", "by-proxy"])?;
    ways.are_closed().context("after an attach")?;
    host.stop()?;
    client.output(&["network", "connect", "bridge", "by-driver"])?;
    client.output(&["network", "disconnect", "weave", "by-driver"])?;
    host.launch(&Launch::plain())?;
    wait_until(
        "a container that has left meanwhile has no rules",
        PATIENCE,
        || ways.connects("by-driver", &outside.address()?.to_string()),
    )?;
    ensure!(
        !ways.connects("by-proxy", &outside.address()?.to_string())?,
        "the container that has stayed is open"
    );
    host.ctl(&["reset"])?;
    ensure!(
        ways.connects("by-proxy", &outside.address()?.to_string())?,
        "the rules outlast a reset"
    );
    Ok(())
}

struct Ways<'a> {
    client: &'a Client,
    host: &'a Host,
    outside: &'a Host,
}

impl Ways<'_> {
    fn connects(&self, container: &str, server: &str) -> Result<bool> {
        let line = format!("busybox nc -w 1 {server} 80 </dev/null");
        Ok(self
            .client
            .run(&["exec", container, "sh", "-c", &line])?
            .status
            .success())
    }

    /// Tries for each server its way out and its published port, and then the way from a neighbor on Docker's bridge
    fn pass(&self) -> Result<Vec<bool>> {
        let mut passed = Vec::new();
        for (server, _network, port) in SERVERS {
            passed.push(self.connects(server, &self.outside.address()?.to_string())?);
            let url = format!("http://{}:{port}/", self.host.address()?);
            let fetched = self
                .outside
                .shell(&format!("curl --noproxy '*' --silent --max-time 1 {url}"))?;
            passed.push(fetched.stdout.contains("hi"));
        }
        passed.push(self.connects("web", &self.on_bridge()?)?);
        Ok(passed)
    }

    /// Returns the address of the first server on Docker's bridge
    fn on_bridge(&self) -> Result<String> {
        let inspected = self.client.inspect("by-proxy")?;
        let address = inspected["NetworkSettings"]["Networks"]["bridge"]["IPAddress"].as_str();
        address.map(str::to_owned).context("no address on the bridge")
    }

    fn are_closed(&self) -> Result<()> {
        let passed = self.pass()?;
        ensure!(
            !passed.contains(&true),
            "of the other ways, these are open: {passed:?}"
        );
        Ok(())
    }
}
