use proptest::prelude::*;

use super::*;

#[test]
fn lookup_ignores_case_and_merges_addresses() {
    let mut zone = Zone::new(Domain::default());
    for (name, address) in [
        ("C1.weave.local", 1),
        ("c1.weave.local", 1),
        ("c1.WEAVE.local", 2),
    ] {
        zone.insert(&name.parse().unwrap(), ip(address));
    }
    assert!(zone.addresses("c1.Weave.Local.").eq([ip(1), ip(2)]));
    zone.remove(&"c1.weave.local".parse().unwrap(), ip(1));
    assert!(zone.addresses("c1.weave.local").eq([ip(1), ip(2)]));
    zone.remove(&"C1.weave.local".parse().unwrap(), ip(1));
    assert!(zone.addresses("c1.weave.local").eq([ip(2)]));
}

#[test]
fn parent_name_exists_while_it_has_names_below() {
    let mut zone = Zone::new(Domain::default());
    let name: HostName = "a.B.c.weave.local".parse().unwrap();
    zone.insert(&name, ip(1));
    for between in ["b.c.weave.local", "c.weave.local"] {
        assert_eq!(zone.find(between), Found::Below);
    }
    assert_eq!(zone.find("local"), Found::Nothing);
    zone.insert(&"c.weave.local".parse().unwrap(), ip(2));
    zone.remove(&name, ip(1));
    assert_eq!(zone.find("b.c.weave.local"), Found::Nothing);
    assert_eq!(zone.find("c.weave.local"), Found::Addresses(&[(ip(2), 1)]));
}

#[test]
fn reverse_lookup_returns_first_name_in_original_case() {
    let mut zone = Zone::new(Domain::default());
    let names: [HostName; 3] = ["b.x", "A.x", "c.x"].map(|name| name.parse().unwrap());
    for name in &names {
        zone.insert(name, ip(1));
    }
    assert_eq!(zone.host(ip(1)), Some(&names[1]));
    zone.remove(&names[1], ip(1));
    assert_eq!(zone.host(ip(1)), Some(&names[0]));
    assert_eq!(zone.host(ip(2)), None);
}

#[test]
fn clone_is_not_affected_by_changes() {
    let mut zone = Zone::new(Domain::default());
    let name: HostName = "c1.weave.local".parse().unwrap();
    zone.insert(&name, ip(1));
    let copy = zone.clone();
    zone.remove(&name, ip(1));
    assert!(copy.addresses("c1.weave.local").eq([ip(1)]));
    assert_eq!(zone.addresses("c1.weave.local").count(), 0);
    assert_ne!(copy.version(), zone.version());
}

proptest! {
    /// After any changes, lookups return the same as a search of a plain list.
    #[test]
    fn lookups_match_plain_list(steps in prop::collection::vec((any::<bool>(), 0..24usize, 0..4u8), 0..80)) {
        let mut zone = Zone::new("x".parse().unwrap());
        let mut list: Vec<(HostName, Ipv4Addr)> = Vec::new();
        let names: Vec<HostName> = ["a", "A", "b"].iter().flat_map(|last| {
            ["", "a.", "b.", "B.", "a.b.", "b.a.", "c.b.a.", "B.b."].map(|head| format!("{head}{last}.x").parse().unwrap())
        }).collect();
        for (add, name, address) in steps {
            let record = (names[name].clone(), ip(address));
            if add {
                zone.insert(&record.0, record.1);
                list.push(record);
            } else if let Some(at) = list.iter().position(|known| *known == record) {
                zone.remove(&record.0, record.1);
                list.swap_remove(at);
            }
        }
        let entry = |(name, address): &(HostName, Ipv4Addr)| Entry {
            name: name.clone(),
            container: "c".parse().unwrap(),
            address: *address,
        };
        let entries: Vec<Entry> = list.iter().map(entry).collect();
        let halves = entries.split_at(entries.len() / 2);
        let mut batches = Zone::new("x".parse().unwrap());
        batches.insert_all(halves.0.iter());
        batches.insert_all(halves.1.iter());
        for name in &names {
            prop_assert_eq!(batches.find(&name.key()), zone.find(&name.key()));
        }
        for address in (0..4).map(ip) {
            prop_assert_eq!(batches.host(address), zone.host(address));
        }
        batches.remove_all(halves.0.iter());
        batches.remove_all(halves.1.iter());
        prop_assert!(names.iter().all(|name| batches.find(&name.key()) == Found::Nothing));
        prop_assert!((0..4).all(|address| batches.host(ip(address)).is_none()));
        for name in &names {
            let key = name.key();
            let mut addresses: Vec<Ipv4Addr> =
                list.iter().filter(|(known, _)| known.key() == key).map(|(_, address)| *address).collect();
            addresses.sort();
            addresses.dedup();
            prop_assert!(zone.addresses(name.as_str()).eq(addresses.iter().copied()));
            let below = list.iter().any(|(known, _)| known.key().ends_with(&format!(".{key}")));
            prop_assert_eq!(zone.find(&key) == Found::Nothing, addresses.is_empty() && !below);
        }
        for address in (0..4).map(ip) {
            let first = list.iter().filter(|(_, known)| *known == address).map(|(name, _)| name).min();
            prop_assert_eq!(zone.host(address), first);
        }
    }
}

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 32, 0, last)
}
