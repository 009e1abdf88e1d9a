//! weaved with the `nft` of several releases. An old one can crash on the sets that a new one has written.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use lab::download::downloaded;
use lab::fault::program::precede;
use lab::ipv6::PREFIX_FLAG;
use lab::judge::nft;
use lab::requirement::Skip;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, program};
use serde_json::{Value, json};

use super::traffic::connects;
use crate::faults::reports::{recovers, sh};
use crate::policies::{self, app};

/// Releases of Debian, from the oldest
const SUITES: [&str; 4] = ["bullseye", "bookworm", "trixie", "sid"];

/// A host with three containers, and a machine outside the network
struct Place {
    host: Host,
    outside: Host,
    database: Container,
    web: Container,
    job: Container,
}

impl Place {
    fn new(lab: &mut Lab) -> Result<Self> {
        let host = lab.host("host1")?;
        let outside = lab.host("outside")?;
        lab.link(&host, &outside, ETHERNET)?;
        if let Some(why) = nft::lacks_masquerading(host.namespace())? {
            return Err(Skip(why).into());
        }
        host.namespace().sysctl("ipv4/ip_forward", "1")?;
        Ok(Self {
            host,
            outside,
            database: lab.container("db")?,
            web: lab.container("web")?,
            job: lab.container("job")?,
        })
    }

    /// Returns a search path that begins with the programs of [`precede`]
    fn path(&self) -> Result<String> {
        Ok(format!(
            "{}:{}",
            self.host.files().display(),
            std::env::var("PATH")?
        ))
    }

    /// Launches weaved, has it write the tables for masquerading and for policies, and tests them by connections
    fn works(&self) -> Result<()> {
        let host = &self.host;
        host.launch(&Launch::plain().flag(PREFIX_FLAG).path(self.path()?.as_ref()))?;
        host.ctl(&["expose", "10.32.0.100/24"])?;
        let containers = [(&self.database, "db"), (&self.web, "web"), (&self.job, "job")];
        for (number, (container, name)) in (1..).zip(containers) {
            let namespace = container.namespace();
            let label = format!("--label=app={name}");
            host.ctl(&[
                "attach",
                &label,
                &format!("10.32.0.{number}/24"),
                namespace.name(),
            ])?;
            sh(namespace, "ip route replace default via 10.32.0.100")?;
        }
        let block = json!({"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.7/32"]}});
        let ports = json!([{"port": 1024, "endPort": 65535}, {"protocol": "UDP", "port": 53}]);
        let rule = json!({"from": [{"podSelector": app("web")}, block], "ports": ports});
        let spec = json!({"podSelector": app("db"), "ingress": [rule]});
        policies::apply(host, &[policies::policy("db", spec)])?;

        let reaches_database =
            |client: &Container| connects(client.namespace(), self.database.namespace(), [10, 32, 0, 1]);
        wait_until("web reaches db", PATIENCE, || reaches_database(&self.web))?;
        ensure!(!reaches_database(&self.job)?, "job reaches db");
        wait_until("job reaches the outside", PATIENCE, || {
            connects(
                self.job.namespace(),
                self.outside.namespace(),
                self.outside.address()?,
            )
        })?;
        recovers(host)
    }

    /// Has the `nft` of [`precede`] list all tables, as text and as JSON, which kube-proxy reads
    fn is_listed(&self) -> Result<()> {
        let namespace = self.host.namespace();
        let nft = self.host.files().join("nft").display().to_string();
        let text = namespace.output(&[&nft, "list", "ruleset"])?;
        for table in nft::tables(namespace)? {
            ensure!(
                text.contains(&format!("table {table} ")),
                "{table} is not in {text}"
            );
        }
        // Open vSwitch checks the claims of addresses by flows.
        let of_bridge = (!lab::backend::is_openvswitch()).then_some("given-targets");
        let of_both = [
            "masquerade",
            "10.32.0.0/24",
            "192.0.2.8",
            "1024-65535",
            "fd00:77::a20:1",
        ];
        for part in of_both.into_iter().chain(of_bridge) {
            ensure!(text.contains(part), "{part} is not in {text}");
        }
        let json = namespace.output(&[&nft, "--json", "list", "ruleset"])?;
        let listing: Value = serde_json::from_str(&json).context("the listing is no JSON")?;
        let objects = listing["nftables"].as_array().context("no objects")?;
        ensure!(
            objects.iter().any(|object| object.get("set").is_some()),
            "no set in {json}"
        );
        Ok(())
    }

    /// Makes the `nft` of a release the one that weaved finds
    fn use_nft_of(&self, suite: &str) -> Result<()> {
        let script = format!("exec '{}' \"$@\"", nft_of(suite)?.display());
        precede(&self.host, "nft", &script).map(drop)
    }
}

/// Returns a script that runs the `nft` of a release with its own libraries
fn nft_of(suite: &str) -> Result<PathBuf> {
    let directory = downloaded("WEAVE_NFT_VERSIONS", "nft-versions");
    let program = directory.map(|directory| directory.join(suite).join("nft"));
    let skip = || {
        Skip(format!(
            "the nft of {suite} is not downloaded; cargo xtask test does it"
        ))
        .into()
    };
    program.filter(|program| program.exists()).ok_or_else(skip)
}

pub(super) fn crash(lab: &mut Lab) -> Result<()> {
    let place = Place::new(lab)?;
    let host = &place.host;
    precede(host, "nft", "ulimit -c 0; kill -SEGV $$")?;
    place.works()?;
    let cause = "nft was ended by the signal SIGSEGV";
    wait_until("the log names the crash", PATIENCE, || {
        Ok(std::fs::read_to_string(host.log_file())?.contains(cause))
    })?;
    let mut check = host.command(program("weavectl")?);
    check
        .env("PATH", place.path()?)
        .env("WEAVE_SOCKET", host.socket())
        .arg("check");
    let checked = lab::command::run(check, PATIENCE)?;
    ensure!(checked.stderr.contains(cause), "{checked}");
    Ok(())
}

pub(super) fn versions(lab: &mut Lab) -> Result<()> {
    let place = Place::new(lab)?;
    let namespace = place.host.namespace();
    place.works()?;
    for suite in SUITES {
        place.use_nft_of(suite)?;
        place.is_listed().with_context(|| format!("the nft of {suite}"))?;
    }

    let [.., newest] = SUITES;
    let script = "add table inet other; add set inet other addresses { type ipv4_addr; }";
    namespace.output(&[&nft_of(newest)?.display().to_string(), script])?;
    for suite in SUITES {
        place.host.ctl(&["reset"])?;
        place.use_nft_of(suite)?;
        place
            .works()
            .with_context(|| format!("with the nft of {suite}"))?;
    }
    Ok(())
}
