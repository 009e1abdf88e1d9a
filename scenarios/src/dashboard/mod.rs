//! `weavectl dashboard` in Chromium, with the hosts of the lab and with simulated networks.

mod simulated;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::command::run;
use lab::download::downloaded;
use lab::fault::{self, Traffic};
use lab::requirement::{Kernel, Skip};
use lab::site::{launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, usual_path};
use tokio::runtime::Builder;

use self::simulated::Simulated;
use crate::scenario::{LIMIT, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "dashboard",
    about: "the dashboard shows hosts and paths, and a cut path at once, with 3 hosts and with 1,000",
    kernel: Kernel::Own,
    limit: LIMIT,
    act,
};

/// Directory of Playwright, relative to the build directory
const PACKAGES: &str = "playwright/root/packages";

const SCRIPT: &str = include_str!("page.py");

/// Address of the page by default
const PAGE: &str = "http://127.0.0.1:6785/";

const PATIENCE: Duration = Duration::from_secs(10);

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
    launch_and_attach(&sites, &Launch::plain(), usual_path())?;
    ping_all_pairs(&sites)?;
    for (site, name) in sites.iter().zip(["web", "db", "cache"]) {
        for attached in site.host.attachments()? {
            site.host
                .weavectl(&["dns-remove", attached.container.as_str()])?
                .ok()?;
        }
        let line = ["dns-add", &site.address.to_string(), "-h", name];
        site.host.weavectl(&line)?.ok()?;
    }
    let [site1, site2, site3] = &sites;
    let host = &site1.host;
    let server = host.weavectl_beside(&["dashboard"])?;
    wait_until("the dashboard listens", PATIENCE, || {
        Ok(server.printed().contains(PAGE))
    })?;
    let direct = format!("{}=3", usual_path());
    let here = |program: &str| host.command(program);
    browser.open(here, PAGE, "three", 3, &[&direct, "relayed=0", "down=0"])?;
    refuses_other_names(host)?;

    let witness = site2.witness(site3)?;
    // The third host relays.
    let fault = fault::cut(&site2.host, &site3.host, Traffic::All)?;
    browser.open(here, PAGE, "cut", 3, &["relayed=1", "down=0"])?;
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

/// Another site may give its own name the address 127.0.0.1, and read the page with a reader's browser
fn refuses_other_names(host: &Host) -> Result<()> {
    let line = format!("curl -s -o /dev/null -w '%{{http_code}}' -H 'Host: site.example' {PAGE}events");
    let status = host.shell(&line)?.ok()?;
    ensure!(status == "403", "{status}");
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
