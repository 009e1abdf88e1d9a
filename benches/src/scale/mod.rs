//! Networks of many hosts on this machine: how soon they agree, and the cost of each.

pub mod churn;
mod direct;
pub mod full_hosts;
mod network;
pub mod simulated;
mod workload;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};
use serde::{Deserialize, Serialize};

pub use self::direct::Direct;
pub use self::network::Setup;
use self::network::{
    LIMIT, allocate_on_all, cpu_time, create, for_all, sent_bytes, set_partition, start, start_all,
    wait_known,
};
use crate::idle::resident_memory;
use crate::table::Table;

/// Time after the last change until costs are measured, for each host: all hosts delete the devices of surplus
/// connections under one lock of this machine's kernel
const CALM: Duration = Duration::from_secs(1);

/// Duration of the measurement of an idle network
const WATCH: Duration = Duration::from_secs(30);

/// Number of hosts in the full mesh that grows
const FULL: u8 = 30;

/// Duration of a partition
const PARTITION: Duration = Duration::from_secs(30);

/// Results of one network
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Scale {
    /// Number of hosts
    pub hosts: usize,
    /// Time until all hosts listed all others, after a start of all at once with one common target, in seconds
    pub start_s: f64,
    /// CPU time of all hosts until then, in seconds
    pub start_cpu_s: f64,
    /// Resident memory of a weaved, median and maximum, in MB
    pub resident_mb: [f64; 2],
    /// CPU time of all idle hosts together, in percent of one CPU
    pub idle_cpu_percent: f64,
    /// Median of the data sent by an idle host, in bytes a second
    pub idle_bytes_per_s: f64,
    /// Time until all hosts removed a killed one, in seconds
    pub killed_s: f64,
    /// Time until all hosts listed it again after its start, in seconds
    pub joined_s: f64,
    /// Time until a new DNS name was known on all hosts, in seconds
    pub name_s: f64,
    /// Time until all hosts agreed after 30 % of them were killed at once, in seconds
    pub many_killed_s: f64,
    /// Time until all hosts agreed after a partition into halves, in seconds
    pub healed_s: f64,
    /// Time from the first request for an address until each host had one, in seconds
    #[serde(default)]
    pub first_allocation_s: Option<f64>,
    /// Pairs that were relayed, and then had traffic; none in a full mesh
    #[serde(default)]
    pub direct: Option<Direct>,
    /// Datagrams of other pairs that were sent, and lost or duplicated, while a full mesh grew to this size
    #[serde(default)]
    pub growth: Option<[usize; 2]>,
    /// Start of the release before
    #[serde(default)]
    pub previous: Option<Previous>,
}

/// Start of a network with the release before
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Previous {
    /// CPU time of all hosts, in seconds
    pub start_cpu_s: f64,
    /// They agreed within the time limit; otherwise the CPU time is that until the limit
    pub agreed: bool,
}

/// Starts this many hosts of the release before
pub fn measure_previous(lab: &mut Lab, count: u8) -> Result<Previous> {
    let (_sites, hosts) = create(lab, count.into())?;
    let agreed = start_all(&hosts, &Setup::previous())?;
    let start_cpu_s = cpu_time(&hosts)?;
    Ok(Previous { start_cpu_s, agreed })
}

/// Lets a ring grow to this many hosts, or a full mesh if that is a little more than it has; see [`Scale::growth`]
pub fn measure_growth(lab: &mut Lab, count: u8, setup: &Setup) -> Result<Option<[usize; 2]>> {
    let before = match count {
        _ if setup.is_ring => count / 2,
        33..=50 => FULL,
        _ => return Ok(None),
    };
    direct::growth(lab, [before, count].map(usize::from), setup).map(Some)
}

/// Starts this many hosts, and measures them during several events; reports progress to `log`
pub fn measure(lab: &mut Lab, count: u8, setup: &Setup, mut log: impl FnMut(&str)) -> Result<Scale> {
    let number = usize::from(count);
    log(&format!("{number} hosts: creating their networks"));
    let (sites, hosts) = create(lab, number)?;

    log("starting all at once");
    let first = &hosts[0];
    let joining = setup.joining(first)?;
    let begun = Instant::now();
    ensure!(
        start_all(&hosts, setup)?,
        "the hosts do not agree within {LIMIT:?}"
    );
    let start_s = begun.elapsed().as_secs_f64();
    let start_cpu_s = cpu_time(&hosts)?;
    log(&format!(
        "  all agree after {start_s:.1} s, {start_cpu_s:.1} s of CPU time"
    ));

    log("idle");
    std::thread::sleep(CALM * u32::from(count));
    let (watched, cpu, sent) = (Instant::now(), cpu_time(&hosts)?, sent_bytes(&hosts)?);
    std::thread::sleep(WATCH);
    let elapsed = watched.elapsed().as_secs_f64();
    let idle_cpu_percent = 100.0 * (cpu_time(&hosts)? - cpu) / elapsed;
    let mut rates: Vec<f64> = sent_bytes(&hosts)?
        .iter()
        .zip(&sent)
        .map(|(after, before)| (after - before) / elapsed)
        .collect();
    let mut resident: Vec<f64> = hosts
        .iter()
        .map(|host| resident_memory(host.weaved_pid()?))
        .collect::<Result<_>>()?;
    for series in [&mut rates, &mut resident] {
        series.sort_by(f64::total_cmp);
    }

    log("traffic between relayed hosts");
    let direct = direct::measure(lab, &sites, &joining)?;
    for (label, value) in direct::ROWS {
        direct
            .iter()
            .for_each(|direct| log(&format!("  {label}: {}", value(direct))));
    }

    log("one host is killed, and joins again");
    let (last, others) = hosts.split_last().context("a network has hosts")?;
    let killed = Instant::now();
    kill(last)?;
    wait_known(others, number - 1)?;
    let killed_s = killed.elapsed().as_secs_f64();
    let joined = Instant::now();
    last.launch(&joining.of(last))?;
    wait_known(&hosts, number)?;
    let joined_s = joined.elapsed().as_secs_f64();

    log("a new DNS name");
    let named = Instant::now();
    first.weavectl(&["dns-add", "10.2.1.1", "-h", "scale"])?.ok()?;
    for_all(&hosts, |host| {
        let knows = || {
            let found = host.weavectl(&["dns-lookup", "scale"])?.ok()?;
            Ok(if found.contains("10.2.1.1") {
                Look::Done(())
            } else {
                Look::NotYet(found)
            })
        };
        wait_for("the name is known", LIMIT, knows).map(drop)
    })?;
    let name_s = named.elapsed().as_secs_f64();

    log("30 % of all hosts are killed at once");
    let (dead, alive): (Vec<Host>, Vec<Host>) = (hosts[1..].iter().cloned()).partition(is_chosen);
    let alive: Vec<Host> = [first.clone()].into_iter().chain(alive).collect();
    let killed = Instant::now();
    for_all(&dead, kill)?;
    wait_known(&alive, alive.len())?;
    let many_killed_s = killed.elapsed().as_secs_f64();
    for_all(&dead, |host| start(host, &joining))?;
    wait_known(&hosts, number)?;

    log("halves");
    let (near, far) = hosts.split_at(number / 2);
    set_partition(near, far, true)?;
    wait_known(near, near.len())?;
    wait_known(far, far.len())?;
    std::thread::sleep(PARTITION);
    let healed = Instant::now();
    set_partition(near, far, false)?;
    wait_known(&hosts, number)?;
    let healed_s = healed.elapsed().as_secs_f64();

    log("the first allocation of addresses");
    let first_allocation_s = allocate_on_all(&hosts)?.as_secs_f64();
    log(&format!(
        "  each host has an address after {first_allocation_s:.1} s"
    ));
    Ok(Scale {
        hosts: number,
        start_s,
        start_cpu_s,
        resident_mb: [resident[number / 2], resident[number - 1]],
        idle_cpu_percent,
        idle_bytes_per_s: rates[number / 2],
        killed_s,
        joined_s,
        name_s,
        many_killed_s,
        healed_s,
        first_allocation_s: Some(first_allocation_s),
        direct,
        growth: None,
        previous: None,
    })
}

/// Returns the results as a table, one column for each network
pub fn table(networks: &[Scale]) -> Table {
    let heads: Vec<String> = networks
        .iter()
        .map(|scale| format!("{} hosts", scale.hosts))
        .collect();
    let mut table = Table::new(
        ["network on this machine"]
            .into_iter()
            .chain(heads.iter().map(String::as_str)),
    );
    let mut row = |label: &str, value: &dyn Fn(&Scale) -> String| {
        if networks.iter().any(|network| value(network) != NOT_MEASURED) {
            table.row([label.to_owned()].into_iter().chain(networks.iter().map(value)));
        }
    };
    row("all started at once, until all agree", &|it| {
        format!("{:.1} s", it.start_s)
    });
    row("CPU time of all until then", &|it| {
        format!("{:.1} s", it.start_cpu_s)
    });
    row("the same, relative to the release before", &|it| {
        or_dash(it.previous, |previous| {
            let bound = if previous.agreed { "" } else { "less than " };
            format!("{bound}{:.2}", it.start_cpu_s / previous.start_cpu_s)
        })
    });
    row("resident memory of a weaved, median and maximum", &|it| {
        format!("{:.1} and {:.1} MB", it.resident_mb[0], it.resident_mb[1])
    });
    row("CPU time of all idle hosts", &|it| {
        format!("{:.1} % of a core", it.idle_cpu_percent)
    });
    row("sent by an idle host", &|it| {
        format!("{:.1} KB/s", it.idle_bytes_per_s / 1e3)
    });
    row("one killed, until all agree", &|it| {
        format!("{:.1} s", it.killed_s)
    });
    row("one joins, until all agree", &|it| {
        format!("{:.1} s", it.joined_s)
    });
    row("a new DNS name, until all know it", &|it| {
        format!("{:.1} s", it.name_s)
    });
    row("30 % killed at once, until all agree", &|it| {
        format!("{:.1} s", it.many_killed_s)
    });
    row("partition into halves ends, until all agree", &|it| {
        format!("{:.1} s", it.healed_s)
    });
    row(
        "first allocation, until each host has an address, relative to the start",
        &|it| or_dash(it.first_allocation_s, |time| format!("{:.2}", time / it.start_s)),
    );
    for (label, value) in direct::ROWS {
        row(label, &|it| or_dash(it.direct.as_ref(), value));
    }
    row(
        "lost or duplicated by other pairs while 30 hosts, or half a ring, grow to this",
        &|it| or_dash(it.growth, |[sent, spoiled]| format!("{spoiled} of {sent}")),
    );
    table
}

const NOT_MEASURED: &str = "-";

fn or_dash<T>(measured: Option<T>, text: impl FnOnce(T) -> String) -> String {
    measured.map_or_else(|| NOT_MEASURED.to_owned(), text)
}

/// Kills weaved, and ends the forwarding of its kernel, for which neighbors would hold the host
fn kill(host: &Host) -> Result<()> {
    host.kill_weaved()?;
    host.end_forwarding()
}

/// Returns true for three of ten hosts
fn is_chosen(host: &Host) -> bool {
    let number = host.name().trim_start_matches('n').parse::<u32>();
    number.is_ok_and(|number| number % 10 < 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_a_column_for_each_network() {
        let scale = |hosts| Scale {
            hosts,
            start_s: 12.34,
            start_cpu_s: 20.0,
            resident_mb: [14.0, 15.5],
            idle_cpu_percent: 18.0,
            idle_bytes_per_s: 2100.0,
            killed_s: 5.2,
            joined_s: 0.3,
            name_s: 0.1,
            many_killed_s: 6.0,
            healed_s: 3.0,
            first_allocation_s: Some(6.0),
            direct: None,
            growth: Some([900, 0]),
            previous: Some(Previous {
                start_cpu_s: 80.0,
                agreed: hosts == 100,
            }),
        };
        let text = table(&[scale(100), scale(200)]).to_string();
        assert!(text.contains("100 hosts") && text.contains("200 hosts"), "{text}");
        assert_eq!(text.lines().count(), 15);
        assert!(
            text.contains("| 0.25") && text.contains("less than 0.25"),
            "{text}"
        );
        assert!(
            text.contains("14.0 and 15.5 MB") && text.contains("2.1 KB/s"),
            "{text}"
        );
    }
}
