//! Initial allocation: hosts that wait for it, hosts that do not, and hosts without a vote.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::IpamState;
use lab::command::Background;
use lab::site::on_one_network;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::promised;
use lab::weave::{Launch, MEETING, usual_path};

use super::{only, ping, wait_state};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-at-first",
    "initial allocation: hosts that wait, hosts that do not, and observers",
    act,
)
.timed(Timed::InAll);

/// Time limit for an address after the last missing vote
const SOON: Duration = Duration::from_secs(10);

/// Time limit for requests that need no vote
const AT_ONCE: Duration = Duration::from_secs(5);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let [elector, observer, second] = sites.each_ref().map(|site| &site.host);
    let voting = Launch::plain().flag("--ipalloc-init=consensus=2");
    elector.launch(&voting)?;
    observer.launch(
        &Launch::plain()
            .flag("--ipalloc-init=observer")
            .peer(elector.address()?),
    )?;
    observer.wait_path(elector, usual_path(), MEETING)?;
    for host in [elector, observer] {
        let status = host.ipam()?;
        ensure!(
            status.state == IpamState::Idle && status.owners.is_empty(),
            "nobody asked {host} for an address, and it has {status:?}"
        );
    }

    // The observer starts the vote, but has none itself.
    let mut asking = ask(observer, &sites[1].container)?;
    for host in [elector, observer] {
        wait_state(host, IpamState::AwaitingConsensus, MEETING)?;
    }
    ensure!(observer.ipam()?.pending.len() == 1, "{:?}", observer.ipam()?);
    by_hand_nothing_waits(lab, elector, &mut asking)?;
    ensure!(asking.is_running()?, "an address was allocated without a quorum");

    second.launch(&voting.peer(elector.address()?))?;
    let begun = Instant::now();
    let printed = asking.wait(promised(SOON))?.ok()?;
    println!("an address {:.1?} after the second elector came", begun.elapsed());
    let first = printed.trim().parse().with_context(|| printed.clone())?;
    let other = only(&elector.attach_any(&sites[0].container, &[])?)?;
    ensure!(first != other, "{first} was allocated twice");
    observer.wait_path(elector, usual_path(), MEETING)?;
    ping(&sites[0].container, first)?;

    of_another_range(lab, second)
}

/// Requests any address of the range in the background
fn ask(host: &Host, container: &Container) -> Result<Background> {
    host.weavectl_beside(&["attach", container.namespace().name()])
}

/// Addresses outside the range, and all releases, need no vote
fn by_hand_nothing_waits(lab: &mut Lab, host: &Host, asking: &mut Background) -> Result<()> {
    let container = lab.container("by-hand")?;
    let name = container.namespace().name();
    let begun = Instant::now();
    host.attach(&container, &["10.99.0.1/24"])?;
    host.ctl(&["expose", "--without-masquerade", "10.99.0.2/24"])?;
    ping(&container, [10, 99, 0, 2].into())?;
    host.ctl(&["hide", "10.99.0.2/24"])?;
    host.ctl(&["hide"])?;
    host.ctl(&["detach", "10.99.0.1/24", name])?;
    ensure!(asking.is_running()?, "an address was allocated without a quorum");
    let took = begun.elapsed();
    ensure!(
        took < promised(AT_ONCE),
        "attaching and detaching by hand took {took:?}"
    );
    Ok(())
}

/// A host that is restarted with another range uses the new one
fn of_another_range(lab: &mut Lab, host: &Host) -> Result<()> {
    host.stop()?;
    host.launch(
        &Launch::plain()
            .flag("--ipalloc-range=10.3.0.0/16")
            .flag("--ipalloc-init=consensus=1"),
    )?;
    let container = lab.container("elsewhere")?;
    let begun = Instant::now();
    let address = only(&host.attach_any(&container, &[])?)?;
    ensure!(
        address.octets()[..2] == [10, 3] && begun.elapsed() < promised(SOON),
        "{address} of 10.3.0.0/16 after {:?}",
        begun.elapsed()
    );
    Ok(())
}
