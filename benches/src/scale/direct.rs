//! Traffic between hosts of a large network: its move to a direct path, its cost there, and changes around it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::fault::{self, Traffic};
use lab::judge::conversation::{Conversation, Outcome, Way};
use lab::relays::strangers;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Lab};
use lab::weave::MEETING;
use model::PathKind;
use serde::{Deserialize, Serialize};

use super::network::{Setup, create, is_odd, start, start_all, wait_known};
use crate::load::{round_trips, streams};
use crate::path::Path;
use crate::series::Series;

/// Number of pairs with traffic
const PAIRS: usize = 12;

/// Time after which a pair counts as not direct
const MOVE: Duration = Duration::from_secs(5);

/// Number of comparisons with a network of two: of the CPU time, and for each of these, of the round trip, which
/// depends on whether its two threads happen to share a CPU
const ROUNDS: [usize; 2] = [15, 8];

/// Time in which hosts give up surplus neighbors, and end those of their connections that are unused
const PRUNING: Duration = Duration::from_secs(135);

/// Results of pairs that were relayed
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Direct {
    /// Number of pairs
    pub pairs: usize,
    /// Number of those whose traffic came to be in VXLAN between their own addresses
    pub in_kernel: usize,
    /// Median time from the first datagram until then, in seconds
    pub moved_s: f64,
    /// Datagrams that were sent until then, and those that were lost or duplicated
    pub moving: [usize; 2],
    /// Round-trip time, relative to a network of two
    pub round_trip: f64,
    /// CPU time per GB, relative to a network of two
    pub cpu: f64,
    /// Longest gap of a direct pair when its former relay stops, in seconds
    pub direct_gap_s: f64,
    /// Longest gap of a pair that has to be relayed when its relay stops, in seconds
    pub relayed_gap_s: f64,
}

type Cell = fn(&Direct) -> String;

/// Rows of the table
pub(super) const ROWS: [(&str, Cell); 7] = [
    (
        "relayed pairs with traffic that become direct, in the kernel",
        |it| format!("{} of {}", it.in_kernel, it.pairs),
    ),
    ("time until then, median", |it| format!("{:.2} s", it.moved_s)),
    ("lost or duplicated in the move", |it| {
        format!("{} of {}", it.moving[1], it.moving[0])
    }),
    ("their round trip, relative to a network of two", |it| {
        format!("{:.2}", it.round_trip)
    }),
    ("their CPU time per GB, relative to a network of two", |it| {
        format!("{:.2}", it.cpu)
    }),
    ("gap of a direct pair when a third host stops", |it| {
        format!("{:.2} s", it.direct_gap_s)
    }),
    ("gap of a relayed pair when its relay stops", |it| {
        format!("{:.2} s", it.relayed_gap_s)
    }),
];

/// Two hosts without a connection, and the relay of the first one
type Pair<'a> = [&'a Site; 3];

/// Measures pairs of hosts without a connection; none if there are too few
pub(super) fn measure(lab: &mut Lab, sites: &[Site], joining: &Setup) -> Result<Option<Direct>> {
    let pairs = relayed_pairs(sites, joining.is_mixed)?;
    let [blocked, pairs @ ..] = pairs.as_slice() else {
        return Ok(None);
    };
    let Some(first) = pairs.first() else {
        return Ok(None);
    };
    let (mut times, mut in_kernel, mut outcomes) = (Series::default(), 0, Vec::new());
    for [near, far, _relay] in pairs {
        let talk = Conversation::start(near, far)?;
        let took = talk.wait_way(Way::Kernel, MOVE);
        in_kernel += usize::from(took.is_ok());
        times.push(took.unwrap_or(MOVE).as_secs_f64());
        outcomes.push(talk.finish()?);
    }
    let [round_trip, cpu] = compare(lab, first, joining.is_mixed)?;
    let direct_gap_s = gap(first, Way::Kernel, sites, joining)?;
    let cut = fault::cut(&blocked[0].host, &blocked[1].host, Traffic::All)?;
    let relayed_gap_s = gap(blocked, Way::Relayed, sites, joining)?;
    cut.heal()?;
    Ok(Some(Direct {
        pairs: pairs.len(),
        in_kernel,
        moved_s: times.median().context("no pairs")?,
        moving: spoiled(&outcomes),
        round_trip,
        cpu,
        direct_gap_s,
        relayed_gap_s,
    }))
}

/// Returns pairs with attached containers, each host in one of them at most, and with different back ends if asked
fn relayed_pairs(sites: &[Site], is_mixed: bool) -> Result<Vec<Pair<'_>>> {
    let mut pairs: Vec<Pair<'_>> = Vec::new();
    for near in sites {
        let is_free = |site: &Site| {
            !pairs
                .iter()
                .flat_map(|pair| &pair[..2])
                .any(|it| it.address == site.address)
        };
        if pairs.len() > PAIRS || !is_free(near) {
            continue;
        }
        let fits = |far: &Site| is_free(far) && (!is_mixed || is_odd(&far.host) != is_odd(&near.host));
        if let Some((far, relay)) = strangers(near, sites)?.into_iter().find(|(far, _)| fits(far)) {
            near.attach()?;
            far.attach()?;
            pairs.push([near, far, relay]);
        }
    }
    Ok(pairs)
}

/// Returns the round-trip time and the CPU time per GB of a pair, relative to a network of two beside it
fn compare(lab: &mut Lab, [near, far, _relay]: &Pair<'_>, is_mixed: bool) -> Result<[f64; 2]> {
    let names = [("two1", "two2", near), ("two3", "two4", far)];
    let names = names.map(|(odd, even, like)| if is_odd(&like.host) { odd } else { even });
    let [one, other] = on_one_network(lab, names, ETHERNET)?;
    let hosts = [one.host.clone(), other.host.clone()];
    ensure!(
        start_all(&hosts, &Setup::new(false, is_mixed))?,
        "two hosts do not agree"
    );
    one.host.wait_path(&other.host, PathKind::Fastdp, MEETING)?;
    one.attach()?;
    other.attach()?;
    let paths = [Path::between(near, far)?, Path::between(&one, &other)?];
    let [mut times, mut costs] = [(); 2].map(|()| [Series::default(), Series::default()]);
    let in_turns = |round: usize| [round % 2, 1 - round % 2];
    for round in 0..ROUNDS[0] {
        for which in (0..ROUNDS[1]).flat_map(in_turns) {
            let round_trips = round_trips::measure(&paths[which], Duration::from_millis(40))?;
            times[which].push(round_trips.percentile(50).context("no round trip was timed")?);
        }
        for which in in_turns(round) {
            costs[which].push(streams::paced_cpu(&paths[which], 2, Duration::from_secs(1))?);
        }
    }
    for site in [one, other] {
        site.host.stop()?;
    }
    let ratio = |[large, small]: [Series; 2]| large.ratio_to(&small).context("no samples");
    Ok([ratio(times)?, ratio(costs)?])
}

/// Returns the longest gap of a pair while its relay stops and starts, in seconds
fn gap([near, far, former]: &Pair<'_>, way: Way, sites: &[Site], joining: &Setup) -> Result<f64> {
    let talk = Conversation::start(near, far)?;
    talk.wait_way(way, MOVE)?;
    let via = near.host.route_to(&far.host)?.via.nickname;
    let present = sites.iter().find(|site| site.host.name() == via.as_str());
    let relay = present.filter(|_| way == Way::Relayed).unwrap_or(former);
    relay.host.stop()?;
    talk.wait_way(way, MEETING)?;
    start(&relay.host, joining)?;
    wait_known(std::slice::from_ref(&relay.host), sites.len())?;
    talk.wait_way(way, MEETING)?;
    Ok(talk.finish()?.gap.as_secs_f64())
}

/// Returns the datagrams of some pairs while a network grows from one size to another: all, and the lost or duplicated
pub(super) fn growth(lab: &mut Lab, [before, count]: [usize; 2], setup: &Setup) -> Result<[usize; 2]> {
    let (sites, hosts) = create(lab, count)?;
    let (full, new) = hosts.split_at_checked(before).context("too few hosts")?;
    ensure!(start_all(full, setup)?, "the hosts do not agree");
    let mut talks = Vec::new();
    for [near, far] in sites[..before].as_chunks().0.iter().take(PAIRS) {
        if !setup.is_ring {
            near.host.wait_peers(before, before * (before - 1), MEETING)?;
        }
        near.attach()?;
        far.attach()?;
        let talk = Conversation::start(near, far)?;
        talk.wait_way(Way::Kernel, MEETING)?;
        talks.push(talk);
    }
    let joining = setup.joining(&full[0])?;
    new.iter().try_for_each(|host| start(host, &joining))?;
    wait_known(&hosts, count)?;
    std::thread::sleep(PRUNING);
    let outcomes = talks.into_iter().map(Conversation::finish);
    Ok(spoiled(&outcomes.collect::<Result<Vec<_>>>()?))
}

/// Returns the number of all datagrams, and that of the lost or duplicated ones
fn spoiled(outcomes: &[Outcome]) -> [usize; 2] {
    let sum = |count: fn(&Outcome) -> usize| outcomes.iter().map(count).sum();
    [sum(|it| it.sent), sum(|it| it.lost + it.duplicated)]
}
