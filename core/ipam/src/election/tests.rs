use std::time::Duration;

use super::*;
use crate::cluster::testing::{TestCluster, identity, owner};
use crate::config::Init;
use crate::configuration::Slot;

/// Three electors without a configuration, of which one requests the first decision
fn electors() -> TestCluster {
    let mut test = TestCluster::new(Init::Consensus { peers: Some(3) });
    // This peer takes part as the owner that its record names.
    let me = test.cluster.me();
    let record = crate::record::Record::new(me, me.incarnation, true, identity(0).key());
    test.cluster.publish(record);
    test.reach(1..3);
    test.receive(1, |record| record.requests_start = true);
    test
}

/// Lets the election react, and updates this peer's record
fn step(election: &mut Election, test: &mut TestCluster) {
    election.step(&mut test.cluster, test.now);
    let me = test.cluster.me();
    let mut record = test.cluster.records().get(me).unwrap().clone();
    record.vote = election.vote().cloned();
    test.cluster.publish(record);
}

fn ballot(round: u64, proposer: u8) -> Ballot {
    Ballot {
        round,
        proposer: owner(proposer),
    }
}

fn promise(promised: Ballot) -> Vote {
    Vote {
        slot: Slot::NONE,
        promised,
        accepted: None,
    }
}

#[test]
fn proposes_accepts_and_adopts_with_quorum() {
    let mut test = electors();
    let mut election = Election::default();
    step(&mut election, &mut test);
    let due = election.poll_timeout().unwrap();
    test.advance(due - test.now);
    step(&mut election, &mut test);
    let own = election.vote().cloned().unwrap();
    assert_eq!(own.promised.proposer, test.cluster.me());
    assert_eq!(own.accepted, None);

    test.receive(1, |record| record.vote = Some(promise(own.promised)));
    step(&mut election, &mut test);
    let accepted = election.vote().unwrap().accepted.clone().unwrap();
    assert_eq!(accepted.ballot, own.promised);
    assert!(test.cluster.configuration().is_none());

    let value = accepted.value.clone();
    let accepted = Accepted::sign(owner(1), Slot::NONE, own.promised, value, &identity(1));
    test.receive(1, |record| {
        record.vote.as_mut().unwrap().accepted = Some(accepted)
    });
    step(&mut election, &mut test);
    assert_eq!(test.cluster.configuration().unwrap().voters.len(), 3);
}

#[test]
fn promises_greater_ballot_only() {
    let mut test = electors();
    let mut election = Election::default();
    test.receive(1, |record| record.vote = Some(promise(ballot(5, 1))));
    step(&mut election, &mut test);
    assert_eq!(election.vote().unwrap().promised, ballot(5, 1));
    test.receive(2, |record| record.vote = Some(promise(ballot(4, 2))));
    step(&mut election, &mut test);
    assert_eq!(election.vote().unwrap().promised, ballot(5, 1));
}

#[test]
fn ignores_proposer_that_outbids_forever() {
    let mut test = electors();
    let mut election = Election::default();
    for round in 1..100 {
        test.receive(1, |record| record.vote = Some(promise(ballot(round, 1))));
        step(&mut election, &mut test);
    }
    assert_eq!(election.vote().unwrap().promised, ballot(MAX_PROMISES.into(), 1));
}

#[test]
fn forgets_vote_as_another_owner() {
    let mut test = electors();
    let mut election = Election::default();
    test.receive(1, |record| record.vote = Some(promise(ballot(5, 1))));
    test.advance(Duration::from_secs(1));
    step(&mut election, &mut test);
    election.forget_vote();
    assert_eq!((election.vote(), election.poll_timeout()), (None, None));
}
