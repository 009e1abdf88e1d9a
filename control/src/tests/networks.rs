//! Networks of runtimes, on whole control planes.

use std::time::Duration;

use api::{ApiError, NetworkSpec, NetworksReport, ProblemKind, Runtime};
use ipnetwork::Ipv4Network;

use super::addresses::{problems, request, restart};
use crate::request::IpamRequest;
use crate::sim::{Setup, Wire, World};

const SOON: Duration = Duration::from_secs(20);
const RANGE: &str = "10.32.0.0/16";

pub(super) fn three_hosts() -> World {
    let mut world = World::new([Setup::USUAL; 3]);
    for host in 0..3 {
        restart(&mut world, host, Some(RANGE));
    }
    world.connect(1, 0);
    world.connect(2, 0);
    world.run(SOON);
    request(&mut world, 0, IpamRequest::Prime);
    world
}

fn create(world: &mut World, host: usize, name: &str, subnet: Option<&str>) -> Result<Ipv4Network, ApiError> {
    let mut network = NetworkSpec::new(name);
    network
        .subnets
        .extend(subnet.map(|subnet| subnet.parse::<Ipv4Network>().unwrap()));
    let plane = world.hosts[host].plane.as_mut().unwrap();
    let created = plane.create_network(Runtime::Docker, network)?;
    world.execute_commands(host);
    world.run(SOON);
    Ok(created.subnets[0])
}

fn remove_all(world: &mut World, host: usize) {
    let report = NetworksReport::all(Runtime::Docker, Vec::new());
    request(world, host, IpamRequest::ReportNetworks(report));
}

fn cut_off(world: &mut World, host: usize) {
    for other in (0..3).filter(|other| *other != host) {
        world.cut(host, other, Wire::Tcp);
    }
    world.run(10 * SOON);
}

fn names(world: &World, host: usize) -> Vec<String> {
    let all = world.hosts[host].plane().list_networks();
    all.into_iter().map(|listed| listed.name).collect()
}

#[test]
fn a_network_outlasts_the_absence_of_its_host_and_a_restart_until_the_host_is_removed() {
    let mut world = three_hosts();
    let shop = create(&mut world, 2, "shop", Some("10.32.9.0/24")).unwrap();
    world.unplug(2);
    restart(&mut world, 1, Some(RANGE));
    world.run(10 * SOON);
    let refusal = create(&mut world, 1, "blog", Some("10.32.8.0/23")).unwrap_err();
    assert!(refusal.message.contains("of the network shop on"), "{refusal:?}");
    assert_eq!(create(&mut world, 1, "shop", None), Ok(shop));

    create(&mut world, 1, "wiki", None).unwrap();
    remove_all(&mut world, 1);
    request(&mut world, 1, IpamRequest::ForgetNetwork("shop".to_owned()));
    assert_eq!(names(&world, 0), ["shop", "wiki"]);
    let gone = world.hosts[2].name().to_string();
    request(&mut world, 0, IpamRequest::RemovePeer(gone));
    assert_eq!([names(&world, 0), names(&world, 1)], [["wiki"], ["wiki"]]);
}

#[test]
fn ordinary_containers_stay_out_of_a_removed_network_which_gets_its_subnet_again() {
    let mut world = three_hosts();
    let first = create(&mut world, 1, "shop", Some("10.32.0.0/24")).unwrap();
    remove_all(&mut world, 1);
    for host in 0..3 {
        let (container, subnet) = ("c".parse().unwrap(), None);
        request(&mut world, host, IpamRequest::Allocate { container, subnet });
        let ipam = &world.hosts[host].plane().ipam.as_ref().unwrap().state;
        let address = ipam.active().next().unwrap().network;
        assert!(!first.contains(address.ip()), "{address}");
    }
    assert_eq!(create(&mut world, 2, "shop", None), Ok(first));
}

#[test]
fn two_sides_of_a_partition_report_their_network_until_one_creates_it_again() {
    let mut world = three_hosts();
    cut_off(&mut world, 2);
    let kept = create(&mut world, 0, "shop", Some("10.32.8.0/24")).unwrap();
    create(&mut world, 2, "shop", Some("10.32.9.0/24")).unwrap();
    world.heal();
    world.run(10 * SOON);
    for host in [0, 2] {
        assert_eq!(problems(&world, host, ProblemKind::AddressConflict), ["shop"]);
    }
    remove_all(&mut world, 2);
    assert_eq!(create(&mut world, 2, "shop", None), Ok(kept));
    for host in 0..3 {
        assert_eq!(problems(&world, host, ProblemKind::AddressConflict), [""; 0]);
    }
}
