//! A sparse mesh: no host has more connections than it may have, and frames reach all containers by relays.

use anyhow::{Result, ensure};
use api::ConnectionState;
use lab::requirement::Kernel;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, MEETING};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "sparse-mesh",
    "twelve hosts with four connections each reach all containers, and again after two of them are killed",
    act,
)
.on(Kernel::OwnFirst);

const HOSTS: usize = 12;

/// Maximum number of connections of a host
const CONNECTIONS: usize = 4;

fn act(lab: &mut Lab) -> Result<()> {
    let names = [
        "h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8", "h9", "h10", "h11", "h12",
    ];
    let sites: [Site; HOSTS] = on_one_network(lab, names, ETHERNET)?;
    let [first, others @ ..] = &sites;
    let launch = Launch::plain()
        .flag("--mesh=sparse")
        .flag("--stop-grace=0")
        .flag(&format!("--conn-limit={CONNECTIONS}"));
    first.host.launch(&launch)?;
    for site in others {
        site.host.launch(&launch.clone().peer(first.host.address()?))?;
    }
    sites.iter().try_for_each(Site::attach)?;
    agree(&sites)?;
    let direct = established(first)?;
    ensure!(direct < HOSTS - 1, "{direct} connections need no relay");
    reach(first, others)?;

    let (left, gone) = sites.split_at(HOSTS - 2);
    for site in gone {
        site.host.kill_weaved()?;
    }
    agree(left)?;
    reach(first, &left[1..])
}

/// Waits until all hosts know exactly each other, and checks the number of their connections
fn agree(sites: &[Site]) -> Result<()> {
    for site in sites {
        let look = || {
            let total = site.host.status()?.router.peers.total;
            let direct = established(site)?;
            Ok(if total == sites.len() && direct <= CONNECTIONS {
                Look::Done(())
            } else {
                Look::NotYet(format!("{} knows {total} peers, {direct} directly", site.host))
            })
        };
        wait_for(&format!("all of {} hosts are known", sites.len()), MEETING, look)?;
    }
    Ok(())
}

fn established(site: &Site) -> Result<usize> {
    let connections = site.host.connections()?;
    let is_up = |state| matches!(state, ConnectionState::Established | ConnectionState::Pending);
    Ok(connections
        .iter()
        .filter(|connection| is_up(connection.state))
        .count())
}

/// Pings all other containers
fn reach(first: &Site, others: &[Site]) -> Result<()> {
    for other in others {
        let ping = || {
            let pings = first.ping(other, |ping| ping.count(1))?;
            ensure!(pings.lost() == 0, "no reply");
            Ok(Look::Done(()))
        };
        wait_for(
            &format!("{} replies to {}", other.container, first.container),
            PATIENCE,
            ping,
        )?;
    }
    Ok(())
}
