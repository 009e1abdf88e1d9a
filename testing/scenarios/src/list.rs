//! List of all scenarios.

use lab::docker::Release;

use crate::scenario::{Run, Scenario, When};
use crate::{
    addresses, api_description, bad_input, bridge, broadcast, clock_jump, completion, cut, dashboard, direct,
    disk, docker, expose, faults, hostile, interface, isolation, kernel_path, lab_itself, lossy_wire,
    metrics, mtu, names, nat, old_name, password, perf, ports, prometheus, relay_chain, repairs, reset,
    restart, shortages, signals, sparse_mesh, stays_in_kernel, stranger, systemd, three_hosts, traffic,
    trust, underlay, upcalls, upgrade, waits, why,
};

/// Scenarios of a normal run, in the order of execution
const ALL: &[Scenario] = &[
    crate::life_cycle::SCENARIO,
    lab_itself::SCENARIO,
    stays_in_kernel::SCENARIO,
    three_hosts::SCENARIO,
    relay_chain::SCENARIO,
    sparse_mesh::SCENARIO,
    direct::IN_THE_KERNEL,
    direct::punched::SCENARIO,
    cut::SCENARIO,
    cut::LARGE_PACKETS,
    api_description::SCENARIO,
    interface::SCENARIO,
    metrics::SCENARIO,
    prometheus::SCENARIO,
    traffic::SCENARIO,
    password::SEALED,
    password::REFUSED,
    trust::ROTATION,
    trust::REMEMBERED,
    trust::BANNED,
    trust::CLAIMED,
    trust::FLOODED,
    kernel_path::JOIN,
    kernel_path::STALLS,
    kernel_path::SOURCES,
    kernel_path::OFFLOADS,
    kernel_path::BACK_ENDS,
    kernel_path::big_tcp::SCENARIO,
    kernel_path::accelerator::VERDICTS,
    bridge::ALL_HOSTS,
    bridge::ONE_HOST,
    bridge::MIXED,
    bridge::PORT_IN_USE,
    bridge::RULES_REFUSED,
    hostile::SCENARIO,
    hostile::garbage::SCENARIO,
    hostile::members::SCENARIO,
    restart::IN_A_MESH,
    restart::OF_A_RELAY,
    underlay::CHANGES,
    underlay::IPV6,
    underlay::DUAL_STACK,
    upcalls::SCENARIO,
    crate::datapath::stopped::SCENARIO,
    crate::datapath::services::SCENARIO,
    crate::datapath::slow_path::SCENARIO,
    broadcast::IN_A_MESH,
    mtu::BY_FASTDP,
    mtu::BY_THE_SLEEVE,
    mtu::ON_A_BRIDGE,
    nat::SCENARIO,
    addresses::chosen::SCENARIO,
    addresses::several::SCENARIO,
    addresses::first::SCENARIO,
    addresses::seeds::OF_SEEDS,
    addresses::seeds::OF_ONE_OWNER,
    addresses::lost_state::AFTER_KILLS,
    addresses::lost_state::AFTER_LOSS,
    addresses::gone::SCENARIO,
    addresses::relayed::SCENARIO,
    addresses::narrower::SCENARIO,
    addresses::imported::SCENARIO,
    addresses::full::SCENARIO,
    addresses::partition::WHILE_APART,
    addresses::partition::TWO_NETWORKS,
    names::three_hosts::SCENARIO,
    names::one_host::SCENARIO,
    names::partition::SCENARIO,
    names::external::SCENARIO,
    names::strangers::SCENARIO,
    expose::addresses::SCENARIO,
    expose::masquerade::SCENARIO,
    expose::to::SCENARIO,
    crate::cni::interfaces::SCENARIO,
    crate::cni::published::SCENARIO,
    crate::cni::lost_state::SCENARIO,
    crate::cni::hidden_gateway::SCENARIO,
    crate::kubernetes::replies::SCENARIO,
    crate::cni::containerd::SCENARIO,
    ports::SCENARIO,
    isolation::SCENARIO,
    crate::policies::table::SCENARIO,
    crate::policies::bystanders::SCENARIO,
    crate::policies::services::SCENARIO,
    crate::policies::agreement::EVALUATOR,
    crate::policies::agreement::GENERATED,
    repairs::SCENARIO,
    shortages::SCENARIO,
    signals::SCENARIO,
    completion::SCENARIO,
    old_name::SCENARIO,
    waits::SCENARIO,
    why::SCENARIO,
    reset::SCENARIO,
    crate::state::damaged::SCENARIO,
    crate::state::releases::SCENARIO,
    upgrade::stored::SCENARIO,
    systemd::SCENARIO,
    systemd::settings::SCENARIO,
    bad_input::SCENARIO,
    bad_input::addresses::OF_ADDRESSES,
    bad_input::addresses::TURNED_OFF,
    bad_input::by_socket::SCENARIO,
    bad_input::by_tcp::SCENARIO,
];

/// Scenarios that take minutes; `cargo xtask test --all` includes them
const SLOW: &[Scenario] = &[
    dashboard::SCENARIO,
    hostile::claims::SCENARIO,
    hostile::segments::SCENARIO,
    stranger::CLEAR,
    crate::life_cycle::LONG,
    kernel_path::accelerator::CONNTRACK,
    kernel_path::accelerator::LOAD,
    kernel_path::accelerator::DIFFERENCES,
    upgrade::ENCRYPTED,
    perf::SCENARIO,
    crate::policies::cluster::CASES,
    crate::policies::cluster::IN_TIME,
    crate::policies::agreement::SAMPLE,
    crate::policies::hosts::SCENARIO,
    crate::policies::lapses::SCENARIO,
    crate::policies::earlier_release::SCENARIO,
    crate::kubernetes::first_steps::SCENARIO,
    crate::kubernetes::stock_kernel::SCENARIO,
    crate::datapath::stopped::AFTER_A_PAUSE,
    crate::cni::callers::SCENARIO,
    crate::cni::podman_networks::SCENARIO,
    crate::kubernetes::helm::SCENARIO,
    crate::kubernetes::collection::SCENARIO,
    crate::kubernetes::nodes::REPLACED,
    crate::kubernetes::nodes::WITHOUT_API,
    crate::kubernetes::kills::SCENARIO,
    crate::kubernetes::moved::SCENARIO,
    crate::kubernetes::from_flannel::SCENARIO,
    crate::kubernetes::from_flannel::AND_BACK,
    crate::kubernetes::profiles::POD_RANGE,
    crate::kubernetes::profiles::K3S,
    crate::kubernetes::networks::SCENARIO,
    crate::kubernetes::passwords::SCENARIO,
    crate::kubernetes::neighbors::SCENARIO,
    crate::kubernetes::changing_nodes::SCENARIO,
    crate::kubernetes::upgrade::SCENARIO,
    crate::state::routes::SCENARIO,
    crate::cni::many::SCENARIO,
    lossy_wire::SEALED,
    addresses::replaced::SCENARIO,
    lossy_wire::BY_THE_SLEEVE,
    lossy_wire::SEALED_GIGABYTE,
    broadcast::IN_THE_LINE,
    broadcast::BY_THE_SLEEVE,
    lossy_wire::BY_FASTDP,
    disk::kills::SCENARIO,
    disk::slow::SCENARIO,
    disk::full::SCENARIO,
    crate::state::member::SCENARIO,
    crate::state::copies::CLONED,
    crate::state::copies::RESTORED,
    docker::adopted::SCENARIO,
    stranger::PASSWORD,
    stranger::TRUSTED,
    stranger::MIXED,
    stranger::FLOOD,
    stranger::MOVED,
    direct::ENCRYPTED,
    direct::MIXED,
    direct::OLD_HOST,
    upgrade::SCENARIO,
    upgrade::every_feature::SCENARIO,
    crate::datapath::upgrade::SCENARIO,
    crate::datapath::many::SCENARIO,
    docker::joint_upgrade::SCENARIO,
    restart::FOR_LONG,
    restart::FOR_LONG_ON_A_BRIDGE,
    faults::LOOP,
    clock_jump::SCENARIO,
    addresses::shrinking::SCENARIO,
    addresses::alone::BEYOND_THE_LEASE,
    addresses::alone::STRICT,
    addresses::cures::OF_SETTINGS,
    addresses::cures::OF_REMOVALS,
    addresses::cures::OF_STATES,
    addresses::cures::OF_A_SPLIT,
    addresses::parting::SCENARIO,
    docker::power_cut::SCENARIO,
    systemd::package::SCENARIO,
    systemd::package_formats::SCENARIO,
    docker::image::SCENARIO,
];

/// Scenarios that depend on the version of Docker: every run has them with both
const DOCKER_BY_BOTH: &[Scenario] = &[docker::first_steps::SCENARIO];

/// Scenarios that run with the newest Docker; with both if selected by name, or with `--all`
const DOCKER_BY_ONE: &[Scenario] = &[
    docker::quick_start::SCENARIO,
    docker::projects::SCENARIO,
    docker::attach_by_pid::SCENARIO,
    docker::run::SCENARIO,
    docker::starts::SCENARIO,
    docker::restarts::SCENARIO,
    docker::as_weave_net::SCENARIO,
    docker::forgotten::SCENARIO,
    docker::names::SCENARIO,
    docker::labels::SCENARIO,
    docker::agent_health::SCENARIO,
    docker::dns::DOCKER_DNS,
    docker::exposed::SCENARIO,
    docker::closed::SCENARIO,
    docker::networks::SCENARIO,
    docker::without_weaved::SCENARIO,
    docker::documentation::SCENARIO,
];

/// Scenarios that run only if selected by name, or with `--all`
const DOCKER_NAMED: &[Scenario] = &[
    docker::agent_health::FROZEN,
    docker::flags::SCENARIO,
    docker::aliases::SCENARIO,
    docker::fifty_containers::SCENARIO,
    docker::by_hand::DOCKER_BY_HAND,
    docker::by_hand::BY_EVERY_WAY,
    docker::examples::SCENARIO,
    docker::streams::SCENARIO,
    docker::combinations::SCENARIO,
    docker::endpoints::SCENARIO,
    docker::resolvers::SCENARIO,
    docker::tutorials::SCENARIO,
    docker::dns::LAUNCHED_ANEW,
    docker::systemd::SCENARIO,
    docker::waiting::SCENARIO,
    docker::reached::SCENARIO,
    crate::policies::whole::SCENARIO,
    docker::subnets::SCENARIO,
    docker::layout::SCENARIO,
    docker::network_rules::SCENARIO,
    docker::router::SCENARIO,
    docker::recovery::SCENARIO,
    docker::ways::SCENARIO,
    docker::renamed::SCENARIO,
    docker::docker_py::STREAMS,
    docker::soak::SCENARIO,
];

/// Scenarios that run only if selected by their complete names
const DOCKER_NAMED_WHOLE: &[Scenario] = &[docker::docker_py::ALL];

/// Returns all scenarios in the order of execution
pub(crate) fn runs() -> impl Iterator<Item = Run> {
    let plain = |scenarios: &'static [Scenario], when: When| {
        scenarios.iter().map(move |scenario| Run {
            scenario,
            docker: Release::Installed,
            when,
        })
    };
    let usual = Release::newest_here();
    let with_docker = |scenarios: &'static [Scenario], when: fn(bool) -> When| {
        scenarios.iter().flat_map(move |scenario| {
            Release::ALL.map(|docker| Run {
                scenario,
                docker,
                when: when(docker == usual),
            })
        })
    };
    let by_one = |is_usual| if is_usual { When::Always } else { When::Named };
    // The longest first: parallel runs then end together.
    plain(&[crate::kubernetes::first_steps::MAIN_JOB], When::Always)
        .chain(with_docker(DOCKER_BY_BOTH, |_is_usual| When::Always))
        .chain(with_docker(DOCKER_BY_ONE, by_one))
        .chain(with_docker(DOCKER_NAMED, |_is_usual| When::Named))
        .chain(with_docker(DOCKER_NAMED_WHOLE, |_is_usual| When::NamedWhole))
        .chain(plain(&[interface::SNAPSHOT], When::NamedWhole))
        .chain(plain(SLOW, When::Named))
        .chain(plain(faults::SLOW, When::Named))
        .chain(plain(crate::firewall::SLOW, When::Named))
        .chain(plain(crate::limits::SCENARIOS, When::Named))
        .chain(plain(crate::firewall::SCENARIOS, When::Always))
        .chain(plain(ALL, When::Always))
        .chain(plain(faults::SCENARIOS, When::Always))
}
