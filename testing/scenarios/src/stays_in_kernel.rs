//! The main job, short enough for every kernel: traffic between ordinary hosts stays in the kernel.

use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::fault::{self, Traffic};
use lab::ordinary;
use lab::requirement::Kernel;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::weave::VXLAN_PORT;
use model::PathKind::{Fastdp, Sleeve};

use crate::main_job::{self, End};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kernel-path",
    "ordinary hosts with default options: iperf3 stays in the kernel, also after VXLAN was blocked",
    act,
)
.on(Kernel::Any);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::sites(lab, ["host1", "host2"])?;
    let [near, far] = &sites;
    for site in &sites {
        site.host.launch(&ordinary::launch(&sites)?)?;
        main_job::has_backend_of_run(&site.host)?;
    }
    sites.iter().try_for_each(Site::attach)?;
    let ctls = [near, far].map(|site| |line: &str| site.host.ctl(&line.split(' ').collect::<Vec<_>>()));
    let ends = [0, 1].map(|index| End {
        host: &sites[index].host,
        ctl: &ctls[index],
        container: sites[index].container.namespace(),
        interface: Container::INTERFACE,
    });
    let witness = near.witness(far)?;
    let stream = main_job::start(&ends, far.address)?;
    witness.follows(&far.host, Fastdp)?;
    main_job::is_in_kernel(&ends, "after the launch")?;

    let cut = fault::cut(&near.host, &far.host, Traffic::Udp(VXLAN_PORT))?;
    witness.follows(&far.host, Sleeve)?;
    cut.heal()?;
    witness.follows(&far.host, Fastdp).context("after the block")?;
    main_job::is_in_kernel(&ends, "after the block")?;
    stream.stop_after(Duration::ZERO).map(drop)
}
