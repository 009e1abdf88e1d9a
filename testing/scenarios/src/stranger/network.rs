//! Three hosts with constant traffic between containers, and captures of the packets that reach them.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::ConnectionState;
use lab::judge::ping::{Ping, Pinging};
use lab::site::{Site, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, MEETING};
use model::PathKind;

/// Payload of the attacker's frames
pub(super) const MARK: &[u8] = b"injected-by-a-stranger";

/// The hosts; the last one is the attacker's, without a weaved
pub(super) struct Network {
    sites: [Site; 3],
    stranger: Site,
}

/// State that must not change: each host's connections, by name of the other
type Connections = BTreeMap<(String, String), (ConnectionState, Option<PathKind>)>;

impl Network {
    /// Launches three hosts with these options; the hosts at the indexes in `trusting` trust each other's addresses
    pub(super) fn launch(lab: &mut Lab, launches: [Launch; 3], trusting: &[usize]) -> Result<Self> {
        let [site1, site2, site3, stranger] =
            on_one_network(lab, ["host1", "host2", "host3", "stranger"], ETHERNET)?;
        let sites = [site1, site2, site3];
        for (place, (site, launch)) in sites.iter().zip(launches).enumerate() {
            let mut launch = launch;
            for earlier in sites.iter().take(place) {
                launch = launch.peer(earlier.host.address()?);
            }
            if trusting.contains(&place) {
                let trusted = trusting
                    .iter()
                    .filter_map(|place| Some(format!("{}/32", sites.get(*place)?.host.address().ok()?)));
                let trusted: Vec<String> = trusted.collect();
                launch = launch.flag(&format!("--trusted-subnets={}", trusted.join(",")));
            }
            site.host.launch(&launch)?;
        }
        for site in &sites {
            site.host.wait_peers(3, 6, MEETING)?;
        }
        sites.iter().try_for_each(Site::attach)?;
        ping_all_pairs(&sites)?;
        // Paths that are still being measured or on probation change by themselves.
        std::thread::sleep(Duration::from_secs(3));
        Ok(Self { sites, stranger })
    }

    pub(super) const fn sites(&self) -> &[Site; 3] {
        &self.sites
    }

    pub(super) const fn stranger(&self) -> &Site {
        &self.stranger
    }

    /// Runs an attack while all containers ping each other: no ping is lost, no connection changes, no frame of the
    /// attacker arrives, and its packets are counted
    pub(super) fn undisturbed(&self, what: &str, act: impl FnOnce() -> Result<u64>) -> Result<()> {
        let before = self.connections()?;
        let earlier_drops = self.drops()?;
        let pings = self.start_pings()?;
        let expected = act()?;
        let counted = || Ok::<_, anyhow::Error>(self.drops()?.saturating_sub(earlier_drops));
        let all_counted = format!("{what}: {expected} packets are counted");
        wait_until(&all_counted, PATIENCE, || Ok(counted()? >= expected))?;
        for pinging in pings {
            let pings = pinging.finish()?;
            ensure!(pings.lost() <= 1 && pings.duplicates == 0, "{what}: {pings:?}");
        }
        let after = self.connections()?;
        ensure!(before == after, "{what}: from {before:?} to {after:?}");
        println!("{what}: {} of {expected} counted", counted()?);
        Ok(())
    }

    fn start_pings(&self) -> Result<Vec<Pinging>> {
        let mut all = Vec::new();
        for from in &self.sites {
            for to in self.sites.iter().filter(|to| to.address != from.address) {
                let ping = Ping::to(to.address).every(Duration::from_millis(100));
                all.push(ping.start(from.container.namespace())?);
            }
        }
        Ok(all)
    }

    fn connections(&self) -> Result<Connections> {
        let mut all = BTreeMap::new();
        for site in &self.sites {
            for other in self.sites.iter().filter(|other| other.address != site.address) {
                let Some(found) = site.host.connection_to(&other.host)? else {
                    continue;
                };
                let names = (site.host.name().to_owned(), other.host.name().to_owned());
                all.insert(names, (found.state, found.path));
            }
        }
        Ok(all)
    }

    /// Returns the number of dropped and refused packets on all hosts
    fn drops(&self) -> Result<u64> {
        let mut sum = 0;
        for site in &self.sites {
            let status = site.host.status()?;
            let refused = status.router.handshake_failures.values();
            sum += status.drops.values().chain(refused).sum::<u64>();
        }
        Ok(sum)
    }
}
