//! One hostile member beside two honest hosts, and what of them it must not harm.

use std::net::Ipv4Addr;
use std::time::Duration;

use ipam::{Event, Incarnation, Init, Owner, Rejection};
use model::PeerName;
use replica::Identity;

use crate::world::{World, config, name};
use ipam::hostile::{At, Body, Ledger, Part, Piece, Record, Register, Roll, Span, lacked};

pub const RANGE: &str = "10.32.0.0/12";

/// A member that writes what it likes, and its key
pub struct Hostile {
    pub identity: Identity,
    pub owner: Owner,
}

impl Hostile {
    pub fn new(seed: u8) -> Self {
        Self::of(Identity::from_seed([seed; 32].into()))
    }

    /// One of many
    pub fn numbered(n: u32) -> Self {
        let mut seed = [201; 32];
        seed[..4].copy_from_slice(&n.to_be_bytes());
        Self::of(Identity::from_seed(seed.into()))
    }

    fn of(identity: Identity) -> Self {
        let owner = owner(identity.peer_name(), 1 << 50);
        Self { identity, owner }
    }

    pub fn part(&self, body: Body) -> Vec<u8> {
        lacked(&Part {
            range: RANGE.parse().unwrap(),
            teller: self.owner.name,
            keys: vec![(self.owner.name, self.identity.key())],
            body,
        })
    }

    pub fn piece(&self, span: Span, lineage: u64, version: u64) -> Piece {
        let register = Register {
            lineage,
            epoch: 1,
            version,
            owner: self.owner,
            by: self.owner,
        };
        Piece::signed(span, register, &self.identity)
    }
}

pub fn owner(name: PeerName, incarnation: u64) -> Owner {
    Owner {
        name,
        incarnation: Incarnation(incarnation),
    }
}

/// Two hosts that share a range, and one hostile member in sight of both
pub fn world(hostile: &Hostile) -> World {
    let mut world = World::new(3);
    world.pinned = true;
    world.strangers.insert(hostile.owner.name);
    let init = Init::Seed([name(0), name(1)].into());
    for n in 0..2 {
        world.add(config(n, RANGE, init.clone(), Some(300)));
    }
    world.join_all();
    world.advance(Duration::from_secs(10));
    for n in 0..2 {
        world.allocate(n, RANGE);
    }
    world.advance(Duration::from_secs(10));
    world
}

pub fn owners(world: &World, n: usize) -> Vec<(PeerName, u64)> {
    let status = world.status(n);
    let owners = status.owners.iter();
    let mut owners: Vec<_> = owners.map(|owner| (owner.owner.name, owner.addresses)).collect();
    owners.sort_unstable();
    owners
}

pub fn rejected(world: &World, n: usize, why: Rejection) -> u64 {
    world.rejected(n, why)
}

/// Everything is as before the attack, also after a restart, and addresses are handed out
pub fn unharmed(world: &mut World) {
    let halves = vec![(name(0), 1 << 19), (name(1), 1 << 19)];
    for restarted in [false, true] {
        if restarted {
            for n in 0..2 {
                world.crash(n);
                world.start(n, false);
            }
            world.advance(Duration::from_secs(30));
        }
        for n in 0..2 {
            assert_eq!(owners(world, n), halves, "{n}, restarted: {restarted}");
            let ticket = world.allocate(n, RANGE);
            world.advance(Duration::from_secs(5));
            assert!(world.answered(n, ticket), "{:?}", world.status(n).phase);
        }
    }
    assert!(!world.events.iter().any(|(_, event)| *event == Event::Unreadable));
}

pub const fn span(first: u32, last: u32) -> Span {
    Span { first, last }
}

pub fn whole() -> Span {
    let first = u32::from(Ipv4Addr::new(10, 32, 0, 0));
    span(first, first + (1 << 20) - 1)
}

pub fn ledger(lineage: u64, owner: Owner) -> Body {
    Body::Ledger(Ledger {
        roll: Some(Roll {
            at: At { lineage, index: 0 },
            first: vec![owner],
            voters: vec![owner],
        }),
        gone: vec![],
        decisions: vec![],
        words: vec![],
    })
}

/// A ledger with the roll that host 0 knows
pub fn known_ledger(world: &World) -> Ledger {
    let status = world.status(0);
    let at = At {
        lineage: status.lineage.unwrap(),
        index: status.index,
    };
    Ledger {
        roll: Some(Roll {
            at,
            first: status.voters.clone(),
            voters: status.voters,
        }),
        gone: vec![],
        decisions: vec![],
        words: vec![],
    }
}

/// Makes the hostile one an owner that host 0 has met
pub fn introduce(world: &mut World, hostile: &Hostile) {
    let record = Record::new(hostile.owner, &hostile.identity).sign(&hostile.identity);
    world.inject(hostile.owner.name, 0, &hostile.part(Body::Records(vec![record])));
}

/// Returns how much of a budget is used at host 0
pub fn used(world: &World, budget: &str) -> usize {
    let budgets = world.status(0).budgets;
    let budget = budgets.iter().find(|known| known.name == budget);
    budget.unwrap().used
}
