//! The answers that depend on the networks, the links and the health of containers.

use super::*;

const SHOP: &str = "10.33.0.9/22";
const BLOG: &str = "10.34.0.9/22";
const SHARED: &str = "10.32.0.9/12";

#[test]
fn a_container_gets_the_addresses_that_it_means() {
    let zone = zone_with_projects();
    for (client, name, expected) in [
        (SHOP, "db.shop_back", "10.33.0.1"),
        (SHOP, "db.weave", "forwarded"),
        (BLOG, "db.shop_back", "forwarded"),
        (SHARED, "db.weave", "10.32.0.1"),
        (SHARED, "db.dev", "forwarded"),
        (SHOP, "api.example.com", "10.33.0.1"),
        (BLOG, "api.example.com", "forwarded"),
        (SHARED, "api.example.com", "forwarded"),
        (SHOP, "store", "10.33.0.1"),
        (SHOP, "store.weave.local", "10.33.0.1"),
        ("10.33.0.8/22", "store", ""),
        (SHARED, "older", "10.33.0.7"),
        (SHOP, "older", ""),
        (SHOP, "db", "10.33.0.1"),
        (SHOP, "db-2", "10.33.0.2"),
        // The healthy one of another project is no substitute.
        (BLOG, "db", "10.34.0.1"),
    ] {
        let bytes = query(&format!("{name}."), RecordType::A).to_vec().unwrap();
        let own = [client.parse().unwrap()];
        let answer = authority().answer_container(
            &bytes,
            Transport::Udp,
            Some(&own),
            &zone,
            &mut StdRng::seed_from_u64(1),
        );
        assert_eq!(text_of(answer), expected, "{name} for {client}");
    }
}

#[test]
fn docker_gets_the_names_that_the_zone_lacks() {
    let zone = zone_with_projects();
    let rng = &mut StdRng::seed_from_u64(1);
    let reverse = format!("7.{}1.0.0.0.0.0.d.f.ip6.arpa", "0.".repeat(23));
    for (client, name, kind, before, after) in [
        (
            SHOP,
            &*reverse,
            RecordType::PTR,
            "api.example.com.weave.local.",
            "forwarded",
        ),
        (SHOP, "db", RecordType::A, "10.33.0.1", "10.33.0.1"),
        (SHOP, "db", RecordType::AAAA, "fd00:1::7", "fd00:1::7"),
        (BLOG, "db", RecordType::AAAA, "", ""),
        (SHOP, "older", RecordType::A, "forwarded", "forwarded"),
        (SHOP, "printer", RecordType::A, "forwarded", "forwarded"),
        (SHOP, "printer.weave.local", RecordType::A, "", ""),
        (SHARED, "api.example.com", RecordType::A, "forwarded", "10.32.0.1"),
        (BLOG, "api.example.com", RecordType::A, "forwarded", "forwarded"),
    ] {
        let bytes = query(&format!("{name}."), kind).to_vec().unwrap();
        let own = [client.parse().unwrap()];
        let found = [
            authority().answer_before_docker(&bytes, Transport::Udp, &own, &zone, rng),
            authority().answer_after_docker(&bytes, Transport::Udp, &own, &zone, rng),
        ];
        assert_eq!(
            found.map(text_of),
            [before, after],
            "{kind} of {name} for {client}"
        );
    }
}

#[test]
fn a_reverse_lookup_prefers_a_chosen_name_to_the_default_hostname() {
    let mut zone = zone_with_projects();
    let address = [10, 34, 0, 1].into();
    zone.insert(&Domain::default().complete("0123456789ab").unwrap(), address);
    assert_eq!(zone.host(address).unwrap().as_str(), "db.weave.local");
}

fn text_of(answer: Answer) -> String {
    match answer {
        Answer::Reply(reply) => Message::from_vec(&reply)
            .unwrap()
            .answers
            .iter()
            .map(|record| record.data.to_string())
            .collect(),
        Answer::Forward => "forwarded".to_owned(),
        Answer::NeedsSubnets | Answer::Drop => panic!("{answer:?}"),
    }
}

fn zone_with_projects() -> Zone {
    let mut zone = Zone::new(Domain::default());
    for (name, address) in [
        ("db", [10, 33, 0, 1]),
        ("db", [10, 33, 0, 2]),
        ("db-2", [10, 33, 0, 2]),
        ("db", [10, 34, 0, 1]),
        ("db", [10, 32, 0, 1]),
        ("api.example.com", [10, 33, 0, 1]),
        ("api.example.com", [10, 32, 0, 1]),
        ("older", [10, 33, 0, 7]),
    ] {
        zone.insert(
            &Domain::default()
                .complete(&format!("{name}.weave.local"))
                .unwrap(),
            address.into(),
        );
    }
    let shop = "10.33.0.0/22".parse().unwrap();
    zone.set_networks([(shop, true), ("10.34.0.0/22".parse().unwrap(), true)].into());
    zone.set_hints(crate::Hints {
        subnets_by_name: [
            ("shop_back".into(), vec![shop]),
            ("weave".into(), vec![]),
            ("dev".into(), vec![]),
        ]
        .into(),
        outsiders: [[10, 33, 0, 7].into()].into(),
        unhealthy: [[10, 33, 0, 2].into(), [10, 34, 0, 1].into()].into(),
        ipv6_addresses: [([10, 33, 0, 1].into(), "fd00:1::7".parse().unwrap())].into(),
        links: [("store".into(), [([10, 33, 0, 9].into(), "db".into())].into())].into(),
    });
    zone
}
