//! The memory of daemons that keep running while containers come and go.

use std::collections::VecDeque;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::topology::{Host, Lab};
use lab::wait::wait_until;

use super::network::{LIMIT, Setup, create, start_all};
use super::workload::{Running, UDP_PORT, Workload, apply_policies, wait_names};
use crate::idle::{anonymous_memory, resident_memory};
use crate::series::Series;
use crate::table::Table;

const HOSTS: usize = 3;

/// Number of containers that run at a time
const RUNNING: usize = 30;

/// Number of rows; a container starts each second
const SAMPLES: u32 = 12;

/// Replaces a container each second for this time; reports progress to `log`
pub fn measure(minutes: u32, log: fn(&str)) -> Result<Table> {
    let mut lab = Lab::new()?;
    let (_sites, hosts) = create(&mut lab, HOSTS)?;
    ensure!(
        start_all(&hosts, &Setup::new(false, false))?,
        "the hosts do not agree"
    );
    apply_policies(&hosts[0])?;
    let mut table = Table::new([
        "minutes",
        "containers so far",
        "resident memory, MB",
        "anonymous, MB",
    ]);
    let mut containers = VecDeque::new();
    let starts = minutes * 60;
    let begun = Instant::now();
    for (number, host) in (1..=starts).zip(hosts.iter().cycle()) {
        let newcomer = Workload(number).attach(host)?;
        if let Some(predecessor) = containers.back() {
            greet(&newcomer, predecessor)?;
        }
        containers.push_back(newcomer);
        if containers.len() > RUNNING {
            containers.pop_front();
        }
        sleep(Duration::from_secs(number.into()).saturating_sub(begun.elapsed()));
        if number % (starts / SAMPLES) == 0 {
            let row = [
                format!("{:.1}", begun.elapsed().as_secs_f64() / 60.0),
                number.to_string(),
                sample(&hosts, resident_memory)?.to_string(),
                sample(&hosts, anonymous_memory)?.to_string(),
            ];
            log(&row.join("  "));
            table.row(row);
        }
    }
    // Growth would be no leak if the ended containers still counted as running.
    hosts.iter().try_for_each(|host| wait_names(host, RUNNING))?;
    Ok(table)
}

/// Sends a datagram that a policy allows, so that both hosts also have to learn about the pair
fn greet(client: &Running, server: &Running) -> Result<()> {
    let sender = client.socket(LIMIT)?;
    let receiver = server.socket(Duration::from_millis(200))?;
    wait_until("a new container reaches its predecessor", LIMIT, || {
        sender.send_to(b"x", (server.address, UDP_PORT))?;
        Ok(receiver.recv(&mut [0]).is_ok())
    })
    .map(drop)
}

fn sample(hosts: &[Host], memory: fn(i32) -> Result<f64>) -> Result<Series> {
    hosts.iter().map(|host| memory(host.weaved_pid()?)).collect()
}
