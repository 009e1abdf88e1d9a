//! Growth of the cost of weaved with the routes of other programs, and with the number of containers.
//!
//! A small and a large host run at the same time and take turns, so that their ratio does not depend on the machine.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use anyhow::{Result, anyhow};
use api::{AttachRequest, routes};
use api_client::Client;
use lab::requirement::{allow_open_files, is_guest};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::scaled;
use lab::weave::Launch;
use nix::sched::{CloneFlags, unshare};
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::series::Series;
use crate::table::Table;

/// Routes and containers of the small and of the large host
const ROUTES: [u32; 2] = [10, 50_000];
const CONTAINERS: [usize; 2] = [25, 1000];
/// As many routes as a router of the Internet has
const FULL_TABLE: u32 = 1_000_000;
/// Number of samples of each host; a bridge has room for 22 further containers
pub(crate) const SAMPLES: u32 = 11;
/// Time for the delayed effects of a change
const SETTLE: Duration = Duration::from_millis(700);

/// Results, each of the small and of the large host
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Growth {
    /// CPU time of weaved for a new route of another program, in ms
    pub route_ms: [Series; 2],
    /// CPU time of weaved for an attach, in ms
    pub attach_ms: [Series; 2],
    /// Peak memory with 10 routes, and with a million in the main table, in MB; a guest is too slow to add them
    pub peak_mb: Option<[f64; 2]>,
}

/// Measures all three; reports progress to `log`
pub fn measure(log: &mut impl FnMut(&str)) -> Result<Growth> {
    log("  routes");
    let (route_ms, peak_mb) = with_routes(&mut Lab::new()?)?;
    log("  containers");
    let attach_ms = with_containers(&mut Lab::new()?)?;
    Ok(Growth {
        route_ms,
        attach_ms,
        peak_mb,
    })
}

impl Growth {
    /// Returns the results as a table
    pub(crate) fn table(&self) -> Table {
        let title = format!("cost of weaved, samples: {}", self.route_ms[0].count());
        let mut table = Table::new([title.as_str(), "small host", "large host"]);
        let mut row = |label: &str, [small, large]: [String; 2]| table.row([label.to_owned(), small, large]);
        let texts = |both: &[Series; 2]| both.each_ref().map(Series::to_string);
        row("new route beside 10 and 50,000, CPU ms", texts(&self.route_ms));
        row(
            "attach beside 25 and 1,000 containers, CPU ms",
            texts(&self.attach_ms),
        );
        if let Some(peaks) = self.peak_mb {
            row(
                "peak memory with 10 and 1,000,000 routes, MB",
                peaks.map(|peak| format!("{peak:.1}")),
            );
        }
        table
    }
}

fn with_routes(lab: &mut Lab) -> Result<([Series; 2], Option<[f64; 2]>)> {
    let hosts = two_hosts(lab)?;
    for (host, count) in hosts.iter().zip(ROUTES) {
        add_routes(host, 0..count)?;
        host.launch(&Launch::plain())?;
    }
    let times = in_turns(&hosts, |host, sample| {
        add_routes(host, FULL_TABLE + sample..FULL_TABLE + sample + 1)
    })?;
    if is_guest() {
        return Ok((times, None));
    }
    let [small, large] = &hosts;
    add_routes(large, ROUTES[1]..FULL_TABLE)?;
    Ok((times, Some([peak_mb(small)?, peak_mb(large)?])))
}

/// Returns the peak memory of the weaved that saw the routes arrive, or of one that finds them at its start
fn peak_mb(host: &Host) -> Result<f64> {
    let peak = || {
        std::thread::sleep(scaled(SETTLE));
        host.weaved_peak_kilobytes()
    };
    let before = peak()?;
    host.stop()?;
    host.launch(&Launch::plain())?;
    Ok(before.max(peak()?) as f64 * 1024.0 / 1e6)
}

fn with_containers(lab: &mut Lab) -> Result<[Series; 2]> {
    allow_open_files(4096)?;
    let hosts = two_hosts(lab)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut containers = Vec::new();
    let mut attach = |host: &Host| -> Result<()> {
        let container = new_namespace()?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), container.as_raw_fd());
        containers.push(container);
        let request = serde_json::json!({ "container": path, "addresses": ["net:default"] });
        let request: AttachRequest = serde_json::from_value(request)?;
        runtime.block_on(Client::new(host.socket()).call_with(&routes::ATTACH, &request))?;
        Ok(())
    };
    for (host, count) in hosts.iter().zip(CONTAINERS) {
        host.launch(&Launch::plain())?;
        (0..count).try_for_each(|_container| attach(host))?;
    }
    in_turns(&hosts, |host, _sample| attach(host))
}

pub(crate) fn two_hosts(lab: &mut Lab) -> Result<[Host; 2]> {
    let hosts = lab.hosts(["small", "large"])?;
    lab.link(&hosts[0], &hosts[1], ETHERNET)?;
    Ok(hosts)
}

/// Returns the CPU time of weaved for each change, with that of threads that end, in ms
pub(crate) fn in_turns(
    hosts: &[Host; 2],
    mut change: impl FnMut(&Host, u32) -> Result<()>,
) -> Result<[Series; 2]> {
    std::thread::sleep(scaled(SETTLE) * 4);
    let mut times = <[Series; 2]>::default();
    for sample in 0..SAMPLES {
        for (host, times) in hosts.iter().zip(&mut times) {
            let clock = clock_getcpuclockid(Pid::from_raw(host.weaved_pid()?))?;
            let before = clock.now()?;
            change(host, sample)?;
            std::thread::sleep(SETTLE);
            times.push(Duration::from(clock.now()? - before).as_secs_f64() * 1e3);
        }
    }
    Ok(times)
}

/// Adds routes to these addresses of 100.64.0.0/10
fn add_routes(host: &Host, numbers: Range<u32>) -> Result<()> {
    /// `ip` needs memory for each line.
    const AT_ONCE: u32 = 5000;
    let file = host.files().join("routes");
    let gateway = Ipv4Addr::from_bits(host.address()?.to_bits() + 100);
    let line = |number: u32| {
        format!(
            "route add {} via {gateway}\n",
            Ipv4Addr::from_bits(0x6440_0000 + number)
        )
    };
    for first in numbers.clone().step_by(AT_ONCE as usize) {
        let lines: String = (first..numbers.end.min(first + AT_ONCE)).map(line).collect();
        fs::write(&file, lines)?;
        host.namespace().ip(&["-batch", &file.to_string_lossy()])?;
    }
    Ok(())
}

/// Returns a network namespace that ends with the file; without IPv6, as Docker creates them
pub(crate) fn new_namespace() -> Result<File> {
    let thread = std::thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        let _kernel_has_none = fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
        Ok(File::open("/proc/thread-self/ns/net")?)
    });
    thread
        .join()
        .map_err(|_panic| anyhow!("the thread for a new namespace panicked"))?
}
