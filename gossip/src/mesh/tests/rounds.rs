//! When gossip waits for a round.

use super::*;

/// Returns a mesh with records of 200 hosts that has used up its rounds, and the time
fn busy() -> (Mesh, Instant) {
    let mut now = Instant::now();
    let mut mesh = mesh(None, now);
    for n in 1..=200 {
        mesh.table.merge(record(n, 1, &[]), None, now);
    }
    while mesh.until_round(now).is_zero() {
        now += Duration::from_millis(25);
        mesh.count_record_round(now);
    }
    (mesh, now)
}

#[test]
fn records_of_unreachable_hosts_delay_nothing() {
    let (mut mesh, now) = busy();
    assert!(mesh.until_round(now) > Duration::from_secs(4));
    mesh.compute_routes(now);
    assert_eq!((mesh.table.len(), mesh.topology().peers.len()), (201, 1));
    assert_eq!(mesh.until_round(now), Duration::ZERO);
}

#[test]
fn the_loss_of_a_route_waits_only_after_a_late_timer() {
    let (mut mesh, now) = busy();
    mesh.rounds.timer_was_late(Duration::from_millis(99), now);
    assert_eq!(mesh.record_delay(true, now), Duration::ZERO);
    assert_eq!(mesh.record_delay(false, now), mesh.until_round(now));
    mesh.rounds.timer_was_late(Duration::from_millis(100), now);
    assert_eq!(mesh.record_delay(true, now), mesh.until_round(now));

    let mut later = now + Duration::from_secs(10);
    while mesh.until_round(later).is_zero() {
        later += Duration::from_millis(25);
        mesh.count_record_round(later);
    }
    assert_eq!(mesh.record_delay(true, later), Duration::ZERO);
}
