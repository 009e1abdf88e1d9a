//! Well-formed messages of a member with claims about others: their records, the address space, their names. The data
//! of honest hosts does not change.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dns::Names;
use gossip::COUNTER_LIMIT;
use gossip::hostile::Forged;
use ipam::hostile::{At, Body, Heir, Ledger, Part, Piece, Record, Register, Roll, Span, lacked};
use ipam::{Incarnation, Owner};
use ipnetwork::Ipv4Network;
use lab::member::{Member, invented};
use lab::site::ping_all_pairs;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::PORT;
use model::{Domain, PeerName};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use replica::{Identity, Replica as _};

use super::beside_a_stranger;
use super::members::{ADDRESSES, ANSWER, NAMES, generate, under};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "hostile-claims",
    "claims of members to addresses, names and records of others have no effect",
    act,
)
.timed(Timed::InAll);

const RANGE: &str = "10.32.0.0/12";

/// The attacked host
struct Victim {
    name: PeerName,
    /// Name of its container
    of_container: String,
}

/// Owners with their numbers of addresses, and the addresses of the victim's name, as shown by a host
type Claims = (Vec<(PeerName, u32)>, Vec<Ipv4Addr>);

type Attack = fn(&mut Member, &Victim) -> Result<()>;

const ATTACKS: [(&str, Attack); 7] = [
    ("telling a last record of another host", record),
    ("claiming the whole range", range),
    ("deciding alone who votes", ledger),
    ("claiming each address by itself", pieces),
    ("telling of chains of hosts that are gone", chains),
    ("telling of thousands of owners", owners),
    ("giving a name of another host another address", name),
];

fn act(lab: &mut Lab) -> Result<()> {
    let (sites, stranger) = beside_a_stranger(lab)?;
    let [site1, site2] = &sites;
    let container = site2.container.namespace().name();
    site2.host.ctl(&["dns-add", container, "-h", "victim"])?;
    for (n, site) in sites.iter().enumerate() {
        site.host.attach_any(&lab.container(&format!("first{n}"))?, &[])?;
    }
    ping_all_pairs(&sites)?;
    let before = claims(&site1.host)?;
    let named = || Ok(claims(&site1.host)?.1 == [site2.address]);
    wait_until("the name is known", PATIENCE, named)?;
    let victim = Victim {
        name: site2.host.status()?.router.name,
        of_container: "victim.weave.local".to_owned(),
    };
    let to = SocketAddr::from((site1.host.address_for(&stranger)?, PORT));
    for (number, (name, attack)) in ATTACKS.into_iter().enumerate() {
        let mut member = Member::join(stranger.namespace(), to, u64::try_from(number)? + 1)
            .with_context(|| format!("before {name}"))?;
        under(name, &sites, ANSWER, || {
            attack(&mut member, &victim)?;
            member.run_for(Duration::from_secs(1));
            Ok(member.ended().map(str::to_owned))
        })
        .with_context(|| format!("a member was {name}"))?;
        for site in &sites {
            let after = claims(&site.host)?;
            ensure!(
                after == (before.0.clone(), vec![site2.address]),
                "{} shows {after:?} after a member was {name}; before: {before:?}",
                site.host
            );
        }
    }
    // Addresses are allocated as before.
    for (n, site) in sites.iter().enumerate() {
        site.host.attach_any(&lab.container(&format!("last{n}"))?, &[])?;
    }
    ping_all_pairs(&sites)?;
    Ok(())
}

fn claims(host: &Host) -> Result<Claims> {
    let mut owners: Vec<(PeerName, u32)> = host
        .ipam()?
        .owners
        .iter()
        .map(|owner| (owner.peer.name, owner.addresses))
        .collect();
    owners.sort_unstable();
    let names = host.names()?.into_iter();
    let of_victim = names.filter(|entry| entry.name == "victim");
    Ok((owners, of_victim.map(|entry| entry.address).collect()))
}

fn record(member: &mut Member, victim: &Victim) -> Result<()> {
    let mut record = invented(&member.identity, [], &mut StdRng::seed_from_u64(1))?;
    record.name = victim.name;
    (record.epoch, record.version) = (COUNTER_LIMIT - 1, COUNTER_LIMIT - 1);
    member.forge(Forged::Records(vec![(record, member.identity.clone())]));
    Ok(())
}

fn own(member: &Member) -> Owner {
    owner(member.identity.peer_name())
}

const fn owner(name: PeerName) -> Owner {
    Owner {
        name,
        incarnation: Incarnation(1),
    }
}

fn tell(member: &mut Member, body: Body) -> Result<()> {
    let teller = member.identity.peer_name();
    let part = Part {
        range: RANGE.parse()?,
        teller,
        keys: vec![(teller, member.identity.key())],
        body,
    };
    member.send(ADDRESSES, lacked(&part));
    member.run_for(Duration::ZERO);
    Ok(())
}

/// A register that is newer than all others, signed by the member
fn claimed(identity: &Identity, span: Span) -> Piece {
    let own = owner(identity.peer_name());
    let register = Register {
        lineage: COUNTER_LIMIT - 1,
        epoch: COUNTER_LIMIT - 1,
        version: COUNTER_LIMIT - 1,
        owner: own,
        by: own,
    };
    Piece::signed(span, register, identity)
}

fn range(member: &mut Member, _: &Victim) -> Result<()> {
    let range: Ipv4Network = RANGE.parse()?;
    let span = Span {
        first: range.network().into(),
        last: range.broadcast().into(),
    };
    let piece = claimed(&member.identity, span);
    tell(member, Body::Space(vec![piece]))
}

fn pieces(member: &mut Member, _: &Victim) -> Result<()> {
    let range: Ipv4Network = RANGE.parse()?;
    let addresses: Vec<u32> = (range.network().into()..=range.broadcast().into()).collect();
    let identity = member.identity.clone();
    for some in addresses.chunks(4096).take(16) {
        let of_one = |first: &u32| {
            claimed(
                &identity,
                Span {
                    first: *first,
                    last: *first,
                },
            )
        };
        let pieces = member.run_during(|| some.iter().map(of_one).collect());
        tell(member, Body::Space(pieces))?;
    }
    Ok(())
}

fn ledger_of(roll: Option<Roll>, gone: Vec<(Owner, Heir)>) -> Body {
    Body::Ledger(Ledger {
        roll,
        gone,
        decisions: vec![],
        words: vec![],
    })
}

fn ledger(member: &mut Member, _: &Victim) -> Result<()> {
    for last in [u64::MAX, COUNTER_LIMIT - 1] {
        let roll = Roll {
            at: At {
                lineage: last,
                index: last,
            },
            first: vec![own(member)],
            voters: vec![own(member)],
        };
        tell(member, ledger_of(Some(roll), vec![]))?;
    }
    Ok(())
}

fn invented_owners(member: &mut Member, count: usize) -> Vec<(Owner, Identity)> {
    let mut rng = StdRng::seed_from_u64(2);
    let mut owners: Vec<(Owner, Identity)> = generate(member, count, &mut rng)
        .into_iter()
        .map(|identity| (owner(identity.peer_name()), identity))
        .collect();
    owners.sort_unstable_by_key(|(owner, _)| *owner);
    owners
}

fn chains(member: &mut Member, victim: &Victim) -> Result<()> {
    let heir = Heir {
        generation: 1,
        heir: own(member),
    };
    let mut gone: Vec<(Owner, Heir)> = invented_owners(member, 4000)
        .into_iter()
        .map(|(owner, _)| (owner, heir))
        .chain([(owner(victim.name), heir)])
        .collect();
    gone.sort_unstable_by_key(|(owner, _)| *owner);
    tell(member, ledger_of(None, gone))
}

fn owners(member: &mut Member, _: &Victim) -> Result<()> {
    for some in invented_owners(member, 4000).chunks(500) {
        let records = some
            .iter()
            .map(|(owner, identity)| Record::new(*owner, identity).sign(identity));
        tell(member, Body::Records(records.collect()))?;
    }
    Ok(())
}

fn name(member: &mut Member, victim: &Victim) -> Result<()> {
    let epoch = COUNTER_LIMIT - 1;
    let mut names = Names::new(victim.name, member.identity.clone(), epoch, Domain::default());
    names.add(&victim.of_container, "c".parse()?, [6, 6, 6, 6].into())?;
    for part in names.take_changes() {
        member.send(NAMES, replica::hostile::missing_part(part));
        member.run_for(Duration::ZERO);
    }
    Ok(())
}
