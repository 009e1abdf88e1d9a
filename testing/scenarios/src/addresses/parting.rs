//! The manual's recipe for two networks that were joined by mistake.

use anyhow::Result;
use api::ProblemKind;
use lab::topology::Lab;
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{ends_healthy, remove, wait_agreed, wait_problem};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "addresses-of-parted-networks",
    "two networks that were joined by mistake part again, and keep their containers",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let [a1, a2, b1, b2] = lab.hosts_on_segment(["a1", "a2", "b1", "b2"])?;
    let (first, second) = ([&a1, &a2], [&b1, &b2]);
    for network in [first, second] {
        launch_mesh(&network, &Launch::plain(), usual_path())?;
        ends_healthy(lab, &network, "apart")?;
    }
    let twins = [lab.container("twin1")?, lab.container("twin2")?];
    a2.attach(&twins[0], &["10.33.0.7/12"])?;
    b2.attach(&twins[1], &["10.33.0.7/12"])?;
    let mistake = a1.address()?.to_string();
    b1.ctl(&["connect", &mistake])?;
    wait_agreed(&[&a1, &a2, &b1, &b2])?;
    for host in [&a2, &b2] {
        wait_problem(host, ProblemKind::AddressConflict, "stop the younger one")?;
    }

    b1.ctl(&["forget", &mistake])?;
    for host in second {
        host.ctl(&["restart", "--network", "second"])?;
    }
    remove(&a1, &second)?;
    remove(&b1, &first)?;
    for network in [first, second] {
        ends_healthy(lab, &network, "parted")?;
        wait_until("the network owns the whole range", PATIENCE, || {
            Ok(network[0].ipam()?.owners.len() == 2)
        })?;
    }
    Ok(())
}
