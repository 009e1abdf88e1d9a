use std::time::Instant;

use super::*;
use crate::cluster::testing::owner;
use crate::configuration::Lineage;
use crate::decision::Heir;

const SPAN: Span = Span { first: 0, last: 9 };

const fn register(epoch: u64, version: u64, owner: Owner, writer: Owner) -> Register {
    Register {
        lineage: Lineage(1),
        epoch,
        version,
        owner,
        writer,
    }
}

struct Case {
    name: &'static str,
    known: Register,
    received: Register,
    expected: Result<Vec<Span>, Rejection>,
}

/// Owner 1 is removed, and owner 2 is its heir
#[test]
fn accepts_registers_of_owners_and_heirs_only() {
    let mut membership = Membership::new(Instant::now());
    let heir = Heir {
        generation: 0,
        heir: owner(2),
    };
    assert!(membership.remove(owner(1), heir));
    let accepted = || Ok(vec![SPAN]);
    let rejected = || Err(Rejection::NoTitle);
    let cases = [
        Case {
            name: "donation by the owner",
            known: register(0, 0, owner(3), owner(3)),
            received: register(0, 1, owner(4), owner(3)),
            expected: accepted(),
        },
        Case {
            name: "donation by another owner",
            known: register(0, 0, owner(3), owner(3)),
            received: register(0, 1, owner(4), owner(4)),
            expected: rejected(),
        },
        Case {
            name: "heir takes over from a removed owner",
            known: register(0, 0, owner(1), owner(1)),
            received: register(1, 0, owner(2), owner(2)),
            expected: accepted(),
        },
        Case {
            name: "another owner takes over from a removed owner",
            known: register(0, 0, owner(1), owner(1)),
            received: register(1, 0, owner(4), owner(4)),
            expected: rejected(),
        },
        Case {
            name: "heir takes over a donation that is not confirmed",
            known: register(0, 1, owner(3), owner(1)),
            received: register(1, 0, owner(2), owner(2)),
            expected: accepted(),
        },
        Case {
            name: "heir takes over a confirmed donation",
            known: register(0, 2, owner(3), owner(3)),
            received: register(1, 0, owner(2), owner(2)),
            expected: rejected(),
        },
        Case {
            name: "heir of the ledger replaces another heir",
            known: register(1, 0, owner(0), owner(0)),
            received: register(1, 0, owner(2), owner(2)),
            expected: accepted(),
        },
        Case {
            name: "version far ahead",
            known: register(0, 0, owner(3), owner(3)),
            received: register(0, MAX_LEAP + 1, owner(4), owner(3)),
            expected: Err(Rejection::Leap),
        },
    ];
    for Case {
        name,
        known,
        received,
        expected,
    } in cases
    {
        let mut ownership = Ownership::default();
        ownership.put(SPAN, known, None, &membership);
        let authorized = ownership.authorize(&received, SPAN, &membership);
        assert_eq!(authorized, expected, "{name}");
    }
}
