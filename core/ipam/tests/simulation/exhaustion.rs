//! Attacks of members that use up the time, the memory or the room that others need.

use std::time::Duration;

use ipam::{Incarnation, Init, Rejection};

use crate::hostile::{self, Hostile, RANGE, introduce, known_ledger, rejected, span, used, whole, world};
use crate::world::{World, config, identity, name};
use ipam::hostile::{Body, ForcedRemoval, Piece, Record, Register, Span};

/// A member with half of the range that does not run the honest program: host 1 by its name and key
struct Owner {
    hostile: Hostile,
    register: Register,
    span: Span,
}

impl Owner {
    fn of(world: &World) -> Self {
        let status = world.status(0);
        let mut entries = status.entries.iter();
        let entry = entries.find(|entry| entry.owner.name == name(1)).unwrap();
        Self {
            hostile: Hostile {
                identity: identity(1),
                owner: entry.owner,
            },
            register: Register {
                lineage: status.lineage.unwrap(),
                epoch: entry.epoch,
                version: entry.version,
                owner: entry.owner,
                by: entry.owner,
            },
            span: span(entry.first.into(), entry.last.into()),
        }
    }

    /// Returns a piece that overwrites some of its addresses, `later` versions ahead
    fn piece(&self, span: Span, later: u64, to: ipam::Owner) -> Piece {
        let register = Register {
            version: self.register.version + later,
            owner: to,
            ..self.register
        };
        Piece::signed(span, register, &self.hostile.identity)
    }

    fn tell(&self, world: &mut World, pieces: Vec<Piece>) {
        let part = self.hostile.part(Body::Space(pieces));
        assert!(!world.inject(self.hostile.owner.name, 0, &part));
    }

    /// Gives every second one of so many addresses to another
    fn scatter(&self, world: &mut World, count: u32, to: ipam::Owner) {
        let first = self.span.first;
        let one = |n| self.piece(span(first + 2 * n, first + 2 * n), 1, to);
        self.tell(world, (0..count).map(one).collect());
    }
}

#[test]
fn limits_pieces_that_one_message_replaces() {
    let stranger = Hostile::new(200);
    let mut world = world(&stranger);
    let member = Owner::of(&world);
    member.scatter(&mut world, 1000, stranger.owner);
    let wide = (2..4002).map(|later| member.piece(member.span, later, member.hostile.owner));
    member.tell(&mut world, wide.collect());
    assert!(rejected(&world, 0, Rejection::OverBudget) > 3900);
    assert!(used(&world, "pieces") < 2100);
}

#[test]
#[ignore = "slow"]
fn limits_comparisons_of_unauthorized_registers() {
    let stranger = Hostile::new(200);
    let mut world = world(&stranger);
    let member = Owner::of(&world);
    member.scatter(&mut world, 1000, stranger.owner);
    for n in 0..16 {
        let invented = Hostile::new(201 + n);
        introduce(&mut world, &invented);
        let wide = (0..256).map(|version| invented.piece(whole(), member.register.lineage, version));
        let part = invented.part(Body::Space(wide.collect()));
        world.inject(invented.owner.name, 0, &part);
    }
    assert_eq!(used(&world, "untitled"), 4096);
    let all = member.piece(member.span, 2, member.hostile.owner);
    member.tell(&mut world, vec![all]);
    assert!(used(&world, "untitled") < 100);
}

#[test]
fn used_addresses_leave_room_for_donations() {
    let member = Hostile::new(200);
    let mut world = world(&member);
    let entries = world.status(0).entries;
    let own = entries.iter().find(|entry| entry.owner.name == name(0)).unwrap();
    let first = u32::from(own.first);
    for version in 1..6 {
        let mut record = Record::new(member.owner, &member.identity);
        record.version = u64::from(version);
        record.uses = (0..1024).map(|n| first + 3000 * version + 2 * n).collect();
        let record = record.sign(&member.identity);
        world.inject(member.owner.name, 0, &member.part(Body::Records(vec![record])));
        world.advance(Duration::from_secs(5));
    }
    let owners = hostile::owners(&world, 1);
    assert!(owners.contains(&(member.owner.name, 512)), "{owners:?}");
    // A newcomer still gets a block of free addresses, and everybody hears of it.
    let late = world.add(config(2, RANGE, Init::Observer, Some(300)));
    world.join(late, 0);
    world.join(late, 1);
    world.advance(Duration::from_secs(10));
    let ticket = world.allocate(late, RANGE);
    world.advance(Duration::from_secs(60));
    assert!(world.answered(late, ticket));
    for n in 0..2 {
        assert_eq!(rejected(&world, n, Rejection::OverBudget), 0);
    }
}

/// Lets all hosts hear whom the mesh reaches
fn look(world: &mut World) {
    world.part(0, 1);
    world.join(0, 1);
    world.advance(Duration::from_secs(10));
}

#[test]
#[ignore = "slow"]
fn vanished_members_leave_room_for_newcomers() {
    let mut world = world(&Hostile::new(200));
    let invented: Vec<Hostile> = (0..4200u32).map(Hostile::numbered).collect();
    world.strangers = invented.iter().map(|member| member.owner.name).collect();
    look(&mut world);
    for some in invented.chunks(300) {
        let records = some
            .iter()
            .map(|member| Record::new(member.owner, &member.identity).sign(&member.identity));
        let part = some[0].part(Body::Records(records.collect()));
        world.inject(some[0].owner.name, 0, &part);
    }
    assert_eq!(used(&world, "records"), 4096);
    world.strangers.clear();
    look(&mut world);
    let late = world.add(config(2, RANGE, Init::Observer, Some(300)));
    world.join(late, 0);
    world.advance(Duration::from_secs(10));
    assert!(world.hosts[0].ipam().knows(name(late)));
    assert_eq!(used(&world, "records"), 4096);
}

#[test]
fn heir_stops_waiting_for_silent_member() {
    let silent = Hostile::new(200);
    let mut world = world(&silent);
    introduce(&mut world, &silent);
    world.crash(1);
    world.advance(Duration::from_secs(10));
    world.remove(0, name(1));
    world.advance(Duration::from_secs(60));
    let inheriting = world.status(0).inheriting;
    assert_eq!(inheriting[0].unheard, [silent.owner.name]);
    world.advance(Duration::from_secs(300));
    assert_eq!(hostile::owners(&world, 0), [(name(0), 1 << 20)]);
}

#[test]
fn forced_removals_of_strangers_leave_room_for_those_of_owners() {
    let mut world = world(&Hostile::new(200));
    let mut body = known_ledger(&world);
    for n in 0..2 {
        let member = Hostile::new(200 + n);
        introduce(&mut world, &member);
        let gone = |count: u64| ipam::Owner {
            name: name(70 + usize::from(n)),
            incarnation: Incarnation(1 + count),
        };
        body.words
            .extend((0..128).map(|count| ForcedRemoval::signed(gone(count), member.owner, &member.identity)));
    }
    let member = Hostile::new(200);
    world.inject(member.owner.name, 0, &member.part(Body::Ledger(body)));
    assert_eq!(used(&world, "words"), 256);
    let owner = Owner::of(&world).hostile;
    let mut body = known_ledger(&world);
    let gone = ipam::Owner {
        name: name(80),
        incarnation: Incarnation(1),
    };
    body.words = vec![ForcedRemoval::signed(gone, owner.owner, &owner.identity)];
    world.inject(owner.owner.name, 0, &owner.part(Body::Ledger(body)));
    assert_eq!(used(&world, "words"), 256);
    assert_eq!(rejected(&world, 0, Rejection::OverBudget), 0);
}
