//! Replies to each kind of query.

use super::*;

#[test]
fn replies_to_each_kind_of_query() {
    use RecordType::{A, AAAA, ANY, DS, HTTPS, MX, NS, PTR, SOA, SRV, TXT};
    const DOMAIN: &str = "weave.local.";
    const NETWORK: &str = "32.10.in-addr.arpa.";
    struct Case {
        name: &'static str,
        kind: RecordType,
        /// None if the query is forwarded
        expected: Option<Expected>,
    }
    struct Expected {
        code: &'static str,
        answer: &'static str,
        /// Owner of the SOA, empty if there is none
        soa: &'static str,
    }
    let reply_with = |code, answer, soa| Some(Expected { code, answer, soa });
    let records = |answer| reply_with("No Error", answer, "");
    let empty = |soa| reply_with("No Error", "", soa);
    let nxdomain = |soa| reply_with("Non-Existent Domain", "", soa);
    let forward = || None;
    for Case { name, kind, expected } in [
        // Existing names
        Case {
            name: "c1.weave.local.",
            kind: A,
            expected: records("10.32.0.1"),
        },
        Case {
            name: "C1.Weave.LOCAL.",
            kind: A,
            expected: records("10.32.0.1"),
        },
        Case {
            name: "c1.weave.local.",
            kind: ANY,
            expected: records("10.32.0.1"),
        },
        Case {
            name: "c1.weave.local.",
            kind: AAAA,
            expected: empty(DOMAIN),
        },
        Case {
            name: "c1.weave.local.",
            kind: MX,
            expected: empty(DOMAIN),
        },
        Case {
            name: "c1.weave.local.",
            kind: SRV,
            expected: empty(DOMAIN),
        },
        Case {
            name: "c1.weave.local.",
            kind: PTR,
            expected: empty(DOMAIN),
        },
        Case {
            name: "a.b.weave.local.",
            kind: A,
            expected: records("10.32.0.2"),
        },
        // Names with only others below
        Case {
            name: "b.weave.local.",
            kind: A,
            expected: empty(DOMAIN),
        },
        Case {
            name: "b.weave.local.",
            kind: ANY,
            expected: empty(DOMAIN),
        },
        // Unknown names
        Case {
            name: "c3.weave.local.",
            kind: A,
            expected: nxdomain(DOMAIN),
        },
        Case {
            name: "c3.weave.local.",
            kind: TXT,
            expected: nxdomain(DOMAIN),
        },
        Case {
            name: "x.c1.weave.local.",
            kind: A,
            expected: nxdomain(DOMAIN),
        },
        // Domain itself
        Case {
            name: "weave.local.",
            kind: SOA,
            expected: records("weave.local. hostmaster.weave.local."),
        },
        Case {
            name: "weave.local.",
            kind: NS,
            expected: records("weave.local."),
        },
        Case {
            name: "weave.local.",
            kind: ANY,
            expected: records("weave.local. hostmaster.weave.local. weave.local."),
        },
        Case {
            name: "weave.local.",
            kind: A,
            expected: empty(DOMAIN),
        },
        // Single labels
        Case {
            name: "c1.",
            kind: A,
            expected: records("10.32.0.1"),
        },
        Case {
            name: "C1.",
            kind: AAAA,
            expected: empty(""),
        },
        Case {
            name: "b.",
            kind: A,
            expected: empty(""),
        },
        Case {
            name: "c3.",
            kind: A,
            expected: nxdomain(""),
        },
        Case {
            name: "c3.",
            kind: AAAA,
            expected: nxdomain(""),
        },
        Case {
            name: "c3.",
            kind: HTTPS,
            expected: nxdomain(""),
        },
        Case {
            name: "com.",
            kind: NS,
            expected: forward(),
        },
        Case {
            name: "com.",
            kind: DS,
            expected: forward(),
        },
        Case {
            name: ".",
            kind: NS,
            expected: forward(),
        },
        Case {
            name: ".",
            kind: A,
            expected: forward(),
        },
        // Addresses
        Case {
            name: "1.0.32.10.in-addr.arpa.",
            kind: PTR,
            expected: records("C1.weave.local."),
        },
        Case {
            name: "1.0.32.10.IN-ADDR.Arpa.",
            kind: PTR,
            expected: records("C1.weave.local."),
        },
        Case {
            name: "1.0.32.10.in-addr.arpa.",
            kind: ANY,
            expected: records("C1.weave.local."),
        },
        Case {
            name: "1.0.32.10.in-addr.arpa.",
            kind: A,
            expected: empty("1.0.32.10.in-addr.arpa."),
        },
        Case {
            name: "2.0.32.10.in-addr.arpa.",
            kind: PTR,
            expected: records("a.b.weave.local."),
        },
        Case {
            name: "9.0.32.10.in-addr.arpa.",
            kind: PTR,
            expected: nxdomain(NETWORK),
        },
        Case {
            name: "x.1.0.32.10.in-addr.arpa.",
            kind: PTR,
            expected: nxdomain(NETWORK),
        },
        Case {
            name: "0.32.10.in-addr.arpa.",
            kind: PTR,
            expected: empty(NETWORK),
        },
        Case {
            name: "1.2.0.192.in-addr.arpa.",
            kind: PTR,
            expected: records("outside.weave.local."),
        },
        Case {
            name: "2.2.0.192.in-addr.arpa.",
            kind: PTR,
            expected: forward(),
        },
        Case {
            name: "10.in-addr.arpa.",
            kind: NS,
            expected: forward(),
        },
        Case {
            name: "1.0.48.10.in-addr.arpa.",
            kind: PTR,
            expected: forward(),
        },
        // Other names
        Case {
            name: "www.example.com.",
            kind: A,
            expected: forward(),
        },
        Case {
            name: "c1.weave.localx.",
            kind: A,
            expected: forward(),
        },
        Case {
            name: "c1.local.",
            kind: A,
            expected: forward(),
        },
        Case {
            name: "in-addr.arpa.",
            kind: SOA,
            expected: forward(),
        },
        Case {
            name: "1.0.0.0.ip6.arpa.",
            kind: PTR,
            expected: forward(),
        },
    ] {
        let query = query(name, kind);
        let Some(Expected { code, answer, soa }) = expected else {
            assert_eq!(ask(&query, Transport::Udp), Answer::Forward, "{name} {kind}");
            continue;
        };
        let reply = reply(&query, Transport::Udp);
        assert_eq!(reply.metadata.response_code.to_string(), code, "{name} {kind}");
        assert!(
            reply.metadata.authoritative && reply.metadata.recursion_available,
            "{name} {kind}"
        );
        assert_eq!(text(&reply.answers), answer, "{name} {kind}");
        let owners: Vec<String> = reply
            .authorities
            .iter()
            .map(|record| record.name.to_string())
            .collect();
        assert_eq!(owners.join(" "), soa, "{name} {kind}");
        assert!(
            reply
                .answers
                .iter()
                .all(|record| record.name == reply.queries[0].name),
            "{name} {kind}"
        );
        assert!(
            reply
                .answers
                .iter()
                .chain(&reply.authorities)
                .all(|record| record.ttl == 7)
        );
        assert!(reply.queries == query.queries && reply.metadata.id == query.metadata.id);
    }
}
