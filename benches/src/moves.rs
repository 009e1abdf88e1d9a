//! Reserved addresses and routers that move to another host with the default timers, and the cost of a route.
//!
//! ```text
//!   client ── near ══╦══ first router ───┬── server
//!                    ╚══ second router ──┘
//!              overlay                  LAN
//! ```

use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};
use serde::{Deserialize, Serialize};

use crate::pods::policy_costs::{Path, compare};
use crate::series::Series;
use crate::stress::probe::Probe;
use crate::table::{Line, Table};

/// One round; times are in seconds
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Moves {
    /// Time from the death of a holder's host until a replacement answers at the reserved address
    pub replacement: f64,
    /// Longest gap between echoes when the active router dies
    pub gap_at_death: f64,
    /// The same at its `weavectl stop`
    pub gap_at_stop: f64,
    /// Time of a stream over an advertised route, relative to one over a route made by hand
    pub stream: f64,
}

/// Measures one round, with new hosts for each figure
pub fn measure() -> Result<Moves> {
    let streams = (0..PAIRS).map(|_pair| stream_ratio());
    let streams = streams.collect::<Result<Series>>()?;
    Ok(Moves {
        replacement: replacement()?,
        gap_at_death: gap_at(cut_power)?,
        gap_at_stop: gap_at(Host::stop)?,
        stream: streams.median().context("no stream")?,
    })
}

pub(crate) fn table(rounds: &[Moves]) -> Option<Table> {
    let lines: &[Line<Moves>] = &[
        (
            "from a host's death until a replacement answers at its address, s",
            |round| round.replacement,
        ),
        ("gap of echoes when the active router dies, s", |round| {
            round.gap_at_death
        }),
        ("gap of echoes at its `weavectl stop`, ms", |round| {
            round.gap_at_stop * 1e3
        }),
        (
            "time of a routed stream, relative to a route made by hand",
            |round| round.stream,
        ),
    ];
    Table::of_rounds("three hosts with default timers", rounds, lines)
}

fn replacement() -> Result<f64> {
    let mut lab = Lab::new()?;
    let network = Network::create(&mut lab, "m")?;
    let [origin, survivor] = &network.routers;
    let holder = lab.container("holder")?;
    let replacement = lab.container("replacement")?;
    let address = origin.ctl_address(&["ipam", "reserve", "db"])?;
    origin.attach_any(&holder, &["name:db"])?;
    network.wait_for_echo(address)?;
    sleep(SETTLING);

    let begun = Instant::now();
    cut_power(origin)?;
    wait_until("the replacement gets the address", PATIENCE, || {
        Ok(survivor.attach_any(&replacement, &["name:db"])? == [address])
    })?;
    network.wait_for_echo(address)?;
    Ok(begun.elapsed().as_secs_f64())
}

/// Returns the longest gap between the server's echoes around an event of the active router
fn gap_at(event: fn(&Host) -> Result<()>) -> Result<f64> {
    let mut lab = Lab::new()?;
    let network = Network::create(&mut lab, "g")?;
    network.advertise()?;
    sleep(SETTLING);
    let address = network.server.address()?;
    let probe = Probe::open(
        network.client.namespace(),
        network.server.namespace(),
        address,
        INTERVAL,
    )?;
    let (echoes, ()) = probe.during(|| {
        sleep(MARGIN);
        event(&network.routers[0])?;
        network.wait_for_echo(address)?;
        sleep(MARGIN);
        // The kernel of a stopped weaved still forwards, which would hide a missing handover.
        unplug(&network.routers[0])?;
        sleep(MARGIN);
        Ok(())
    })?;
    Ok(echoes.longest_silence_ms / 1e3)
}

fn stream_ratio() -> Result<f64> {
    let mut lab = Lab::new()?;
    let advertised = Network::create(&mut lab, "a")?;
    let manual = Network::create(&mut lab, "h")?;
    advertised.advertise()?;
    manual.route_by_hand()?;
    Ok(compare([advertised.path()?, manual.path()?])?.stream)
}

fn cut_power(host: &Host) -> Result<()> {
    // Without its links, the host says no last word.
    unplug(host)?;
    host.kill_weaved()
}

fn unplug(host: &Host) -> Result<()> {
    for leg in host.legs() {
        host.namespace().ip(&["link", "set", &leg.device, "down"])?;
    }
    Ok(())
}

/// The hosts of the picture
struct Network {
    client: Container,
    routers: [Host; 2],
    server: Host,
    /// Prefix of the LAN
    prefix: String,
}

impl Network {
    fn create(lab: &mut Lab, tag: &str) -> Result<Self> {
        let names = [1, 2, 3].map(|number| format!("{tag}{number}"));
        let [near, first, second] = lab.hosts(names.each_ref().map(String::as_str))?;
        let server = lab.host(&format!("{tag}s"))?;
        lab.segment(&[&first, &second, &server], ETHERNET)?;
        // Hosts connect over the last network that they share.
        lab.segment(&[&near, &first, &second], ETHERNET)?;
        let prefix = format!("{}/24", server.address()? & Ipv4Addr::new(255, 255, 255, 0));
        for router in [&first, &second] {
            router.namespace().sysctl("ipv4/ip_forward", "1")?;
        }
        let launch = Launch::plain().flag(&format!("--accept-routes={prefix}"));
        launch_mesh(&[&near, &first, &second], &launch, usual_path())?;
        let client = lab.container(&format!("{tag}c"))?;
        near.attach_any(&client, &[])?;
        Ok(Self {
            client,
            routers: [first, second],
            server,
            prefix,
        })
    }

    /// Makes the first router the active one, and the second its standby
    fn advertise(&self) -> Result<()> {
        for (router, priority) in self.routers.iter().zip(["--priority=2", "--priority=1"]) {
            router.ctl(&["route", "advertise", &self.prefix, priority])?;
            self.wait_for_echo(self.server.address()?)?;
        }
        Ok(())
    }

    fn route_by_hand(&self) -> Result<()> {
        let gateway = self.routers[0].ctl_address(&["expose"])?.to_string();
        self.client
            .namespace()
            .ip(&["route", "add", &self.prefix, "via", &gateway])?;
        self.wait_for_echo(self.server.address()?)
    }

    fn path(&self) -> Result<Path<'_>> {
        Ok((
            self.client.namespace(),
            self.server.namespace(),
            self.server.address()?.into(),
        ))
    }

    fn wait_for_echo(&self, address: Ipv4Addr) -> Result<()> {
        let ping = ["ping", "-c1", "-W0.2", &address.to_string()];
        let answers = || Ok(self.client.namespace().run(&ping)?.status.success());
        wait_until(&format!("{address} answers"), PATIENCE, answers).map(drop)
    }
}

/// Number of pairs of networks; equal ones differ by some percent for as long as they exist
const PAIRS: usize = 3;

/// Time in which a new weaved ends the waits of its start
const SETTLING: Duration = Duration::from_secs(5);

/// Time of undisturbed echoes around an event
const MARGIN: Duration = Duration::from_millis(500);

/// Pause between two datagrams, and so the resolution of a gap
const INTERVAL: Duration = Duration::from_millis(5);
