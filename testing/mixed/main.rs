//! Random histories of the address allocation among hosts of all releases, with their own code.
//!
//! It is no member of the workspace, because it needs the sources of the releases: `cargo xtask test --addresses`
//! unpacks them and runs it. `WEAVE_SEED` selects histories, as described in the crate `sim`.

mod network;
mod peer;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rand::RngExt as _;
use sim::for_each_seed;

use self::network::{LEASE, Network, PRESENT, V0_3_0, V0_4_0};

const SEEDS: u64 = 200;
/// Time in which connected hosts agree on the owner of each address
const ONE_VIEW: Duration = Duration::from_secs(10);
/// Time in which a request for a free address is answered, also by earlier releases
const ANSWERED: Duration = Duration::from_secs(120);

/// Hosts are apart for less than the lease, and only dead ones are removed
#[test]
fn rolling_upgrade_gives_every_address_once() {
    for_each_seed(SEEDS, &[45, 125, 147], |seed| {
        let mut network = Network::new(seed);
        for _ in 0..network.rng.random_range(5..30) {
            act(&mut network);
            let pause = network.rng.random_range(0..4_u32).pow(2);
            network.advance(Duration::from_millis(20 + 700 * u64::from(pause)));
            if network.rng.random_bool(0.1) {
                network.heal();
                network.advance(LEASE);
            }
            assert_eq!(network.duplicates(), 0);
        }
        network.heal();
        network.assert_one_view(ONE_VIEW);
        let buried = network.any_host();
        network.bury(buried);
        network.advance(ONE_VIEW);
        let operator = network.any_running().unwrap();
        network.remove(operator, buried);
        network.assert_fills_up(ANSWERED);
        assert_eq!(network.duplicates(), 0);
    });
}

/// Hosts are apart for any time, and living ones are removed
#[test]
fn upgraded_hosts_never_stop_and_end_or_report_every_split() {
    let (reported, histories) = (AtomicUsize::new(0), AtomicUsize::new(0));
    for_each_seed(SEEDS, &[143, 317], |seed| {
        let mut network = Network::new(seed);
        for _ in 0..network.rng.random_range(5..30) {
            match network.any_running().filter(|_| network.rng.random_bool(0.2)) {
                Some(operator) => (0..network.len()).for_each(|other| network.remove(operator, other)),
                None => act(&mut network),
            }
            let pause = network.rng.random_range(0..8_u32).pow(3);
            network.advance(Duration::from_millis(20 + 1000 * u64::from(pause)));
            network.assert_no_upgraded_host_is_fenced(ONE_VIEW);
        }
        network.heal();
        network.advance(ONE_VIEW);
        for host in 0..network.len() {
            network.restart(host, PRESENT);
            network.advance(Duration::from_secs(1));
        }
        if !network.are_equal_or_reported(ANSWERED) {
            reported.fetch_add(1, Ordering::Relaxed);
        }
        histories.fetch_add(1, Ordering::Relaxed);
    });
    // Earlier releases drop the proofs of some takeovers, and then neither side has a title.
    let (reported, histories) = (reported.into_inner(), histories.into_inner());
    println!("{reported} of {histories} histories end with a split that the status reports");
    assert!(reported <= 1 + histories / 100);
}

/// The site that is cut off removes the others, and is upgraded last
#[test]
fn split_by_rmpeer_ends_with_a_slow_upgrade() {
    for_each_seed(SEEDS, &[], |seed| {
        let mut network = Network::new(seed);
        let site = network.len() - 1;
        (0..=site).for_each(|host| network.restart(host, V0_3_0));
        (0..=site).for_each(|host| network.allocate(host));
        network.advance(ONE_VIEW);
        network.cut_off(site);
        network.advance(ONE_VIEW);
        (0..site).for_each(|host| network.remove(site, host));
        network.advance(ONE_VIEW);
        network.heal();
        for host in 0..=site {
            network.restart(host, PRESENT);
            let pause = network.rng.random_range(0..10_u64).pow(2);
            network.advance(Duration::from_secs(pause));
        }
        network.assert_one_view(ONE_VIEW);
        assert!(network.are_equal_or_reported(ONE_VIEW), "the states differ");
    });
}

/// Upgraded hosts spread a subnet and widen the range; each other host may be of 0.4.0, or go back to it
#[test]
fn subnet_outlives_its_first_host_and_a_widening_beside_0_4_0() {
    for_each_seed(SEEDS, &[], |seed| {
        let mut network = Network::new(seed);
        let subnet = "10.0.0.0/28".parse().ok();
        let first = network.any_host();
        let others = Vec::from_iter((0..network.len()).filter(|host| *host != first));
        others.iter().for_each(|host| network.restart(*host, V0_4_0));
        network.restart(first, PRESENT);
        network.advance(ONE_VIEW);
        network.allocate_in(first, subnet);
        network.advance(ONE_VIEW);
        network.kill(first);
        network.allocate_in(others[0], subnet);
        network.assert_all_have_addresses(ONE_VIEW);
        network.heal();
        network.widen();
        for host in 0..network.len() {
            network.restart(host, PRESENT);
            network.allocate_in(host, subnet);
            network.advance(ONE_VIEW);
        }
        network.restart(others[0], V0_4_0);
        network.assert_all_have_addresses(ANSWERED);
        network.assert_one_view(ONE_VIEW);
        network.assert_fills_up(ANSWERED);
        assert_eq!(network.duplicates(), 0);
    });
}

fn act(network: &mut Network) {
    let host = network.any_host();
    match network.rng.random_range(0..10) {
        0..=3 => (0..network.rng.random_range(1..8)).for_each(|_| network.allocate(host)),
        4 => network.end_containers(host),
        5 => network.split(),
        6 => network.heal(),
        7 => network.kill(host),
        _ => {
            let release = network.rng.random_range(0..=PRESENT + 1).min(PRESENT);
            network.restart(host, release);
        }
    }
}
