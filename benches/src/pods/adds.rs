//! ADD of weave-cni, beside the reference plugins bridge and host-local.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Result, ensure};
use lab::topology::{Host, Lab};
use lab::weave::{Launch, program};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::growth::new_namespace;
use crate::series::Series;
use crate::table::{Line, Table};

/// Debian's reference plugins
const REFERENCE: &str = "/usr/lib/cni";

/// Numbers of calls in a round, one after the other and at once
const ALONE: usize = 15;
const TOGETHER: usize = 100;

/// Durations of one plugin, in ms
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct Adds {
    /// Median of single calls
    pub alone: f64,
    /// Until the last of 100 calls has ended
    pub together: f64,
}

/// A plugin on a host of its own
struct Plugin {
    host: Host,
    program: PathBuf,
}

pub(super) fn measure(lab: &mut Lab, rounds: u16) -> Result<Vec<[Adds; 2]>> {
    let [ours, theirs] = lab.hosts_on_segment(["p1", "p2"])?;
    ours.launch(&Launch::plain())?;
    // Without ipMasq, which would run iptables in each call.
    let bridge = json!({
        "type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
        "ipam": {"type": "host-local", "subnet": "10.32.0.0/12", "dataDir": theirs.files()},
    });
    let plugins = [
        Plugin::new(ours, program("weave-cni")?, json!({"type": "weave-cni"}))?,
        Plugin::new(theirs, Path::new(REFERENCE).join("bridge"), bridge)?,
    ];
    let round = |number: u16| {
        let mut both = [Adds::default(); 2];
        for turn in 0..2 {
            let index = usize::from((number + turn) % 2);
            let alone: Series = (0..ALONE)
                .map(|_call| plugins[index].add(1))
                .collect::<Result<_>>()?;
            both[index].alone = alone.median().unwrap_or_default();
            both[index].together = plugins[index].add(TOGETHER)?;
        }
        Ok(both)
    };
    (0..rounds).map(round).collect()
}

impl Plugin {
    fn new(host: Host, program: PathBuf, mut config: Value) -> Result<Self> {
        (config["cniVersion"], config["name"]) = ("1.0.0".into(), "pods".into());
        fs::write(host.files().join("cni.json"), config.to_string())?;
        Ok(Self { host, program })
    }

    /// Returns the time for this number of new pods, in ms, and removes them
    fn add(&self, count: usize) -> Result<f64> {
        let pods = (0..count)
            .map(|_pod| new_namespace())
            .collect::<Result<Vec<_>>>()?;
        self.host.namespace().enter(|| {
            let begun = Instant::now();
            self.call("ADD", &pods)?;
            let took = begun.elapsed();
            self.call("DEL", &pods)?;
            Ok(took.as_secs_f64() * 1e3)
        })
    }

    fn call(&self, command: &str, pods: &[File]) -> Result<()> {
        let start = |pod: &File| {
            let (process, file) = (std::process::id(), pod.as_raw_fd());
            let mut plugin = Command::new(&self.program);
            plugin.envs([
                ("CNI_COMMAND", command),
                ("CNI_IFNAME", "eth0"),
                ("CNI_PATH", REFERENCE),
            ]);
            plugin.env("CNI_CONTAINERID", format!("pod{file}"));
            plugin.env("CNI_NETNS", format!("/proc/{process}/fd/{file}"));
            plugin.env("WEAVE_SOCKET", self.host.socket());
            plugin.stdin(File::open(self.host.files().join("cni.json"))?);
            plugin.stdout(Stdio::piped()).spawn()
        };
        for call in pods.iter().map(start).collect::<Result<Vec<_>, _>>()? {
            let output = call.wait_with_output()?;
            ensure!(
                output.status.success(),
                "{command} has failed: {}",
                String::from_utf8_lossy(&output.stdout)
            );
        }
        Ok(())
    }
}

pub(super) fn table(rounds: &[[Adds; 2]]) -> Option<Table> {
    let lines: &[Line<[Adds; 2]>] = &[
        ("weave-cni, ms", |it| it[0].alone),
        ("bridge and host-local, ms", |it| it[1].alone),
        ("weave-cni, 100 at once, ms", |it| it[0].together),
        ("bridge and host-local, 100 at once, ms", |it| it[1].together),
    ];
    Table::of_rounds("CNI ADD", rounds, lines)
}
