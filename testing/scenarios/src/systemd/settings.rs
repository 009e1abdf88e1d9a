//! Settings from flags, weave.conf and earlier launches, with and without systemd.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use lab::command::Finished;
use lab::site::{Site, on_one_network};
use lab::topology::{Container, ETHERNET, Lab};
use lab::weave::{Launch, MEETING};
use model::PathKind;

use super::machine::Machine;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "settings",
    "weave.conf, settings that stay across stop and launch, restart, and a failed launch",
    act,
);

const PASSWORD: &str = "Zq7 $ecret 'of' the network #1";
const NETWORK: &str = "--ipalloc-range=10.2.0.0/16 --network=staging --port=7000 --dns-domain=corp.example";
/// A target that does not answer
const FORGOTTEN: &str = "127.0.0.1:9";

/// A host whose launches have the same flags
struct Operator<'a> {
    machine: &'a Machine,
    site: &'a Site,
    other: &'a Site,
    flags: &'static str,
}

fn act(lab: &mut Lab) -> Result<()> {
    let [site, other] = &on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let machine = &Machine::boot(&site.host)?;
    for flags in ["", "--no-systemd"] {
        let launch = NETWORK.split(' ').fold(Launch::plain(), Launch::flag);
        other
            .host
            .launch(&launch.password(PASSWORD).flag("--ipalloc-init=consensus=1"))?;
        let operator = Operator {
            machine,
            site,
            other,
            flags,
        };
        let steps = || {
            operator.network_stays()?;
            operator.failure_changes_nothing()?;
            operator.restart_keeps_all()?;
            operator.sh("weavectl reset; rm /etc/weave/weave.conf")?;
            other.host.ctl(&["reset"])?;
            operator.file_is_read()
        };
        steps().with_context(|| format!("with weavectl launch {flags}"))?;
    }
    Ok(())
}

impl Operator<'_> {
    fn shell(&self, script: &str) -> Result<Finished> {
        self.machine.run(&["sh", "-e", "-c", script])
    }

    fn sh(&self, script: &str) -> Result<String> {
        self.shell(script)?.ok()
    }

    fn launch(&self, flags: &str) -> Result<Finished> {
        self.shell(&format!(
            "weavectl launch --no-docker --nickname=host1 {} {flags}",
            self.flags
        ))
    }

    fn write_conf(&self, bytes: &[u8]) -> Result<()> {
        let file = Machine::disk(&self.site.host, "etc/conf");
        fs::write(file, bytes)?;
        self.sh("install -D -m 600 /etc/conf /etc/weave/weave.conf")
            .map(drop)
    }

    /// Fails unless the other host, which has the password, accepts this one, and a new interface has this MTU
    fn is_member(&self, mtu: u16) -> Result<()> {
        self.other
            .host
            .wait_path(&self.site.host, PathKind::Sleeve, MEETING)?;
        let container = self.site.container.namespace();
        self.sh(&format!("weavectl attach {}", container.name()))?;
        let shown = container.ip(&["address", "show", Container::INTERFACE])?;
        ensure!(
            shown.contains("inet 10.2.") && shown.contains(&format!("mtu {mtu} ")),
            "{shown}"
        );
        self.sh(&format!("weavectl detach {}", container.name()))?;
        let targets = self.sh("weavectl status targets")?;
        let has_peer = targets.contains(&self.other.host.address()?.to_string());
        ensure!(has_peer && !targets.contains(FORGOTTEN), "{targets}");
        Ok(())
    }

    fn network_stays(&self) -> Result<()> {
        let (peer, password) = (self.other.host.address()?, PASSWORD.replace('$', "\\$"));
        let first = format!("{NETWORK} --ipalloc-init=consensus=1 --mtu=1300 --password \"{password}\"");
        self.launch(&format!("{first} {peer},{FORGOTTEN}"))?.ok()?;
        self.sh(&format!("weavectl forget {FORGOTTEN}; weavectl stop"))?;
        if self.flags.is_empty() {
            // As at a boot
            self.sh("systemctl start weaved")?;
            self.is_member(1300)?;
            self.sh("weavectl stop")?;
        }
        let told = self.launch("--conn-limit=9")?.ok()?;
        ensure!(
            told.contains("--mtu=1300")
                && told.contains("changed conn-limit: 0 -> 9")
                && !told.contains("Zq7"),
            "{told}"
        );
        self.is_member(1300)
    }

    fn failure_changes_nothing(&self) -> Result<()> {
        const FILES: &str = "find /etc/weave /var/lib/weave /run/systemd/system -type f ! -name '*.redb' 2>/dev/null \
            | sort | xargs md5sum";
        self.sh("weavectl stop")?;
        let before = self.sh(FILES)?;
        let told = self
            .launch("--no-restart --mtu=1200 --password-file=/missing")?
            .refused()?;
        ensure!(
            told.contains("did not start: cannot read the password file /missing"),
            "{told}"
        );
        let after = self.sh(FILES)?;
        ensure!(
            after == before && before.contains(".env"),
            "{after}, and before: {before}"
        );
        Ok(())
    }

    fn restart_keeps_all(&self) -> Result<()> {
        self.write_conf(b"WEAVE_MTU=1280\nWEAVE_CONN_LIMIT=7\n")?;
        let told = self.sh("weavectl restart")?;
        ensure!(told.contains("changed mtu: 1300 -> 1280"), "{told}");
        self.is_member(1280)?;
        self.sh("weavectl restart --mtu=1290")?;
        self.is_member(1290)?;
        let by_unit = self.shell("systemctl is-active weaved")?.status.success();
        ensure!(by_unit == self.flags.is_empty(), "the unit is active: {by_unit}");
        let shown = self.sh("weavectl config --settings | tr -s ' '")?;
        for row in [
            "mtu flag 1290",
            "conn-limit flag 9",
            "port earlier launch 7000",
            "password earlier launch set",
        ] {
            ensure!(shown.lines().any(|line| line == row), "no row {row}: {shown}");
        }
        Ok(())
    }

    fn file_is_read(&self) -> Result<()> {
        self.write_conf(b"\nWEAVE_PASWORD_FILE=/etc/conf\n")?;
        let told = self.launch("")?.refused()?;
        ensure!(
            told.contains("/etc/weave/weave.conf:2") && told.contains("WEAVE_PASSWORD_FILE"),
            "{told}"
        );

        let text = format!(
            "\u{feff}export WEAVE_PASSWORD='a long password of the file'\r\nweave_port = 7000 # ours\r\n\
             WEAVE_SOCKET=/run/other.sock\r\nWEAVE_PEERS={FORGOTTEN}, 127.0.0.1:10\r\nTZ=UTC\r\n"
        );
        self.write_conf(&text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())?;
        self.launch("--port=6783")?.ok()?;
        self.sh("weavectl forget 127.0.0.1:10; weavectl restart")?;
        let seen = "ss -Hltx; weavectl status; weavectl status targets; cat /proc/$(pidof weaved)/environ";
        let seen = self.sh(seen)?;
        for part in [
            ":6783 ",
            "/run/other.sock",
            "Encryption: enabled",
            FORGOTTEN,
            "TZ=UTC",
        ] {
            ensure!(seen.contains(part), "no {part}: {seen}");
        }
        ensure!(
            !seen.contains("long password") && seen.contains("Targets: 1\n"),
            "{seen}"
        );

        // Weave Net's launch forgets the targets.
        self.sh("weavectl stop; ln -sf \"$(command -v weavectl)\" /etc/weave/weave")?;
        self.write_conf(b"WEAVE_SOCKET=/run/other.sock")?;
        self.sh(&format!("/etc/weave/weave launch --no-docker {}", self.flags))?;
        let targets = self.sh("weavectl status targets; weavectl reset; rm -r /etc/weave")?;
        ensure!(!targets.contains(FORGOTTEN), "{targets}");
        Ok(())
    }
}
