//! `weavectl dashboard` in Chromium, with the hosts of the lab and with simulated networks.

mod simulated;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use lab::command::run;
use lab::docker::Docker;
use lab::download::downloaded;
use lab::fault::{self, Traffic};
use lab::requirement::Skip;
use lab::site::{launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, usual_path};
use model::PathKind;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::runtime::Builder;

use self::simulated::Simulated;
use crate::scenario::{LIMIT, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "dashboard",
    "the dashboard shows hosts and paths, and a cut path at once, with 3 hosts and with 1,000",
    act,
)
// Chromium takes up to six times as long beside other scenarios.
.within(LIMIT.saturating_mul(2));

/// Directory of Playwright, relative to the build directory
const PACKAGES: &str = "playwright/root/packages";

const SCRIPT: &str = include_str!("page.py");

/// Address of the page by default
const PAGE: &str = "http://127.0.0.1:6785/";

fn act(lab: &mut Lab) -> Result<()> {
    let packages = downloaded("WEAVE_PLAYWRIGHT", PACKAGES).filter(|directory| directory.is_dir());
    let packages = packages.ok_or_else(|| {
        Skip("Playwright is not on this machine; cargo xtask test dashboard downloads it".to_owned())
    })?;
    let browser = Browser {
        packages,
        files: lab.files(),
    };
    std::fs::write(browser.files.join("page.py"), SCRIPT).context("cannot write the script")?;

    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let [docker] = Docker::boot([&sites[2].host])?;
    launch_and_attach(&sites, &Launch::plain(), usual_path())?;
    ping_all_pairs(&sites)?;
    // The container of the second host has no name.
    for (site, name) in sites.iter().zip([Some("web"), None, Some("cache")]) {
        for attached in site.host.attachments()? {
            site.host.ctl(&["dns-remove", attached.container.as_str()])?;
        }
        if let Some(name) = name {
            let line = ["dns-add", &site.address.to_string(), "-h", name];
            site.host.ctl(&line)?;
        }
    }
    let [site1, site2, site3] = &sites;
    let host = &site1.host;
    let server = host.weavectl_beside(&["dashboard"])?;
    wait_until("the dashboard listens", PATIENCE, || {
        Ok(server.printed().contains(PAGE))
    })?;
    let printed = server.printed();
    let page = printed
        .lines()
        .find(|line| line.starts_with(PAGE))
        .context("no URL")?;
    let direct = format!("{}=3", usual_path());
    let here = |program: &str| host.command(program);
    let address = format!("text={}", site2.host.address()?);
    let range = "text=10.32.0.0/12: 3 of 1,048,574 in use";
    let facts = [
        "text=ok: 3 hosts, 3 containers",
        "text=off: no password",
        "text=updated ",
        concat!("text=Versions\n", env!("CARGO_PKG_VERSION")),
        range,
        &address,
    ];
    browser.open(
        here,
        page,
        "three",
        3,
        &[&[&direct, "relayed=0", "down=0"], &facts[..]].concat(),
    )?;
    refuses_strangers(host)?;

    if usual_path() == PathKind::Fastdp {
        let fault = fault::cut(host, &site3.host, Traffic::Udp(6784))?;
        let wanted = ["sleeve=1", "text=warning: 3 hosts", "text=UDP 6784"];
        browser.open(here, page, "blocked", 3, &wanted)?;
        fault.heal()?;
    }

    launch_and_end_agent(&docker)?;
    let witness = site2.witness(site3)?;
    // The third host relays.
    let fault = fault::cut(&site2.host, &site3.host, Traffic::All)?;
    let agent = "text=host3: weave-docker: has ended or hangs";
    browser.open(
        here,
        page,
        "cut",
        3,
        &[
            "relayed=1",
            "down=0",
            "text=degraded: 3 hosts",
            agent,
            "network=shop",
        ],
    )?;
    fault.heal()?;
    site2.host.wait_path(&site3.host, usual_path(), 3 * PATIENCE)?;
    witness.follows(&site3.host, usual_path())?;

    for hosts in [3, 50, 1000] {
        let cut = browser.files.join("cut");
        let page = serve(Simulated::new(hosts, cut.clone())?)?;
        let cut = format!("cut={}", cut.display());
        let picture = format!("simulated-{hosts}");
        browser.open(|program| Command::new(program), &page, &picture, hosts, &[&cut])?;
    }
    Ok(())
}

/// Makes a fault that the gossip about paths does not show; until then, the proxy also serves at Weave Net's socket,
/// and a container joins a named network
fn launch_and_end_agent(docker: &Docker) -> Result<()> {
    let host = docker.host();
    let log = host.log_file().display().to_string();
    host.ctl(&["launch", "--no-systemd", "--log-file", &log])?;
    docker.sh("docker -H unix:///var/run/weave/weave.sock version")?;
    docker.sh("docker network create --driver weave --subnet 10.40.1.0/24 shop")?;
    docker
        .direct()
        .sleeper("db", &["--net=shop", "--network-alias=store"])?;
    wait_until("the container has its names", PATIENCE, || {
        Ok(host.ctl(&["ps"])?.contains("store"))
    })?;
    let processes = host.namespace().processes()?;
    let agent = processes.iter().find(|process| process.name == "weave-docker");
    Ok(kill(
        Pid::from_raw(agent.context("no weave-docker")?.pid),
        Signal::SIGTERM,
    )?)
}

/// Other users of the host can connect to loopback, but do not have the token
fn refuses_strangers(host: &Host) -> Result<()> {
    for request in ["", "events", "history", "why -d {}"] {
        let (path, body) = request.split_once(' ').unwrap_or((request, ""));
        for (query, wanted) in [("", "401"), ("?token=0123456789abcdef", "403")] {
            let line = format!("curl -s -m 9 -o /dev/null -w '%{{http_code}}' '{PAGE}{path}{query}' {body}");
            let status = host.sh(&line)?;
            ensure!(status == wanted, "{line}: {status}");
        }
    }
    let open = host.weavectl(&["dashboard", "--address", "0.0.0.0:6785"])?;
    ensure!(
        open.refused()?.contains("--token-file"),
        "an open page without a password"
    );
    Ok(())
}

/// Serves the dashboard of a simulated network until this process ends; returns its address
fn serve(network: Simulated) -> Result<String> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen")?;
    listener.set_nonblocking(true)?;
    let page = format!("http://{}/", listener.local_addr()?);
    std::thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            dashboard::serve(network, listener, None).await
        })
    });
    Ok(page)
}

/// Chromium, driven by Playwright
struct Browser {
    packages: PathBuf,
    files: PathBuf,
}

impl Browser {
    /// Opens the page, and checks it; `command` starts a program where the page is served
    fn open(
        &self,
        command: impl Fn(&str) -> Command,
        page: &str,
        picture: &str,
        hosts: usize,
        wanted: &[&str],
    ) -> Result<()> {
        let mut command = command("python3");
        command
            .args(["-B", "-s"])
            .arg(self.files.join("page.py"))
            .arg(page)
            .arg(pictures(&self.files).join(format!("{picture}.png")))
            .arg(hosts.to_string())
            .args(wanted)
            .env("PYTHONPATH", &self.packages)
            .env("HOME", &self.files);
        print!("{}", run(command, LIMIT)?.ok()?);
        Ok(())
    }
}

/// Returns the directory for pictures; a variable selects one that outlives the lab
fn pictures(files: &Path) -> PathBuf {
    std::env::var_os("WEAVE_PICTURES").map_or_else(|| files.to_owned(), PathBuf::from)
}
