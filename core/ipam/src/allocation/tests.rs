use std::time::Duration;

use super::*;
use crate::cluster::testing::{RANGE, TestCluster, owner};
use crate::record::TransferRefusal;

fn container(n: u64) -> ContainerId {
    format!("c{n}").parse().unwrap()
}

fn address(last: u8) -> Ipv4Network {
    Ipv4Network::new([10, 0, 0, last].into(), 27).unwrap()
}

/// Requests any address of the range, and returns the address that is granted at once
fn allocate(allocation: &mut Allocation, test: &mut TestCluster, n: u64) -> Option<Ipv4Network> {
    allocation.allocate(&mut test.cluster, Ticket(n), container(n), RANGE.parse().unwrap());
    allocation.step(&mut test.cluster, test.now);
    granted(test)
}

fn granted(test: &mut TestCluster) -> Option<Ipv4Network> {
    test.cluster.outbox().flush(crate::state::Change::default());
    let outputs = std::iter::from_fn(|| test.cluster.outbox().poll());
    let granted = outputs.filter_map(|output| {
        let Output::Granted { address, .. } = output else {
            return None;
        };
        Some(address)
    });
    granted.last()
}

#[test]
fn grants_lowest_free_address() {
    let mut test = TestCluster::seeded(0..1);
    let mut allocation = Allocation::default();
    assert_eq!(allocate(&mut allocation, &mut test, 1), Some(address(1)));
    assert_eq!(allocate(&mut allocation, &mut test, 2), Some(address(2)));
    allocation.release(&mut test.cluster, &container(1), None);
    assert_eq!(allocate(&mut allocation, &mut test, 3), Some(address(1)));
}

#[test]
fn grants_container_same_address_again() {
    let mut test = TestCluster::seeded(0..1);
    let mut allocation = Allocation::default();
    for _ in 0..2 {
        assert_eq!(allocate(&mut allocation, &mut test, 1), Some(address(1)));
    }
}

#[test]
fn leaves_out_addresses_that_containers_elsewhere_use() {
    let mut test = TestCluster::seeded(0..1);
    test.reach(0..2);
    test.receive(1, |record| {
        record.uses = vec![address(1).ip().into(), address(2).ip().into()]
    });
    let mut allocation = Allocation::default();
    assert_eq!(allocate(&mut allocation, &mut test, 1), Some(address(3)));
}

#[test]
fn requests_address_from_its_owner() {
    let mut test = TestCluster::seeded(0..2);
    let mut allocation = Allocation::default();
    let foreign = (1..31)
        .map(address)
        .find(|address| test.cluster.own(address.ip().into()).is_none());
    let foreign = foreign.unwrap();
    allocation.claim(&mut test.cluster, Ticket(1), container(1), foreign);
    for _ in 0..2 {
        allocation.step(&mut test.cluster, test.now);
    }
    let request = allocation.transfers[0];
    assert_eq!((request.donor, request.exact), (owner(1), true));
    assert_eq!(allocation.pending()[0].waits, Waits::Answer(owner(1).name));

    let refusal = TransferRefusal {
        requester: test.cluster.me(),
        number: request.number,
        in_use: true,
    };
    test.receive(1, |record| record.refusals = vec![refusal]);
    for _ in 0..2 {
        allocation.step(&mut test.cluster, test.now);
    }
    assert_eq!(allocation.pending(), [], "the address is in use");
}

#[test]
fn waits_for_addresses_of_removed_owner() {
    let mut test = TestCluster::seeded(0..3);
    let mut allocation = Allocation::default();
    test.reach(0..2);
    test.cluster.remove_without_quorum(&BTreeSet::from([owner(2)]));
    let inherited = (1..31).map(address).find(|address| {
        let register = test.cluster.space().within(Span::one(address.ip().into())).next();
        register.is_some_and(|piece| piece.register.owner == owner(2))
    });
    allocation.claim(&mut test.cluster, Ticket(1), container(1), inherited.unwrap());
    allocation.step(&mut test.cluster, test.now);
    assert_eq!(allocation.pending()[0].waits, Waits::Inheritance);
}

#[test]
fn waits_without_configuration() {
    let mut test = TestCluster::new(crate::config::Init::Observer);
    let mut allocation = Allocation::default();
    assert_eq!(allocate(&mut allocation, &mut test, 1), None);
    test.advance(Duration::from_secs(60));
    assert_eq!(allocation.pending()[0].waits, Waits::Consensus);
}
