use ipnetwork::IpNetwork;
use testkit::{on_a_host, sh};

use super::*;
use crate::masquerade::Masquerade;

fn masquerade(inside: &[&str], masqueraded: &[&str]) -> Masquerade {
    let parse = |texts: &[&str]| {
        texts
            .iter()
            .map(|text| text.parse::<IpNetwork>().unwrap())
            .collect()
    };
    Masquerade {
        inside: parse(inside),
        masqueraded: parse(masqueraded),
        publishes: false,
        host: crate::masquerade::Translator {
            sees_replies: true,
            random_ports: false,
        },
    }
}

fn listing() -> String {
    sh("nft list ruleset")
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn sets_follow_networks_without_overlaps() {
    on_a_host(|_links| async {
        let tables = Tables::new("weave".parse().unwrap(), Repairs::default());
        let mut handles = Vec::new();
        for (inside, elements) in [
            (
                &["10.32.1.0/24", "10.2.1.1/24"][..],
                "{ 10.2.1.0/24, 10.32.1.0/24 }",
            ),
            (
                &[
                    "10.32.0.7/12",
                    "10.32.1.0/24",
                    "10.2.1.1/24",
                    "10.2.1.2/24",
                    "fd00::1/64",
                ],
                "{ 10.2.1.0/24, 10.32.0.0/12 }",
            ),
            (&["10.32.0.0/16"], "{ 10.32.0.0/16 }"),
        ] {
            masquerade(inside, &["10.9.0.1/24"]).apply(&tables).await.unwrap();
            assert!(listing().contains(elements), "{}", listing());
            handles.push(sh("nft -a list ruleset | grep handle"));
        }
        handles.dedup();
        assert_eq!(handles.len(), 1, "{handles:#?}");
        masquerade(&["10.32.0.0/12"], &[]).apply(&tables).await.unwrap();
        assert_eq!(listing(), "");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn repairs_each_change_by_others_and_nothing_else() {
    on_a_host(|_links| async {
        let repairs = Repairs::default();
        let tables = Tables::new("weave".parse().unwrap(), repairs.clone());
        sh("nft 'add table ip weave; add chain ip weave earlier'");
        let rules = masquerade(&["10.32.0.0/12"], &["10.32.0.1/24"]);
        rules.apply(&tables).await.unwrap();
        let whole = listing();
        assert!(!whole.contains("earlier"), "{whole}");
        for (count, change) in (1..).zip([
            "flush ruleset",
            "flush chain ip weave postrouting",
            "flush set ip weave inside",
            "add element ip weave masqueraded { 192.0.2.0/24 }",
            "insert rule ip weave postrouting accept",
            "add chain ip weave other",
            "add chain ip weave postrouting { policy drop; }",
            "add table ip weave { flags dormant; }",
        ]) {
            sh(&format!("nft '{change}'"));
            assert!(tables.repair().await);
            assert_eq!(listing(), whole, "{change}");
            sh("nft 'add table ip other; add chain ip other c; add rule ip other c accept'");
            assert!(tables.repair().await);
            sh("nft delete table ip other");
            assert_eq!(repairs.counts()[&RepairKind::PacketFilter], count, "{change}");
        }
        remove(tables.device()).await.unwrap();
        assert_eq!(listing(), "");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn a_table_for_policies_outlasts_flushes_and_its_owner() {
    on_a_host(|_links| async {
        let start = || Tables::new("weave".parse().unwrap(), Repairs::default());
        let table = |chain: &str| {
            let mut table = Table::default();
            table.chains.insert(chain.to_owned(), Chain::regular(Vec::new()));
            Some(table)
        };
        let chains =
            || sh("nft list ruleset | awk '/table|chain/ { printf \"%s \", $1 == \"table\" ? $3 : $2 }'");
        // A saved ruleset, and the copy of an interrupted replacement
        sh("nft 'add table ip weave-policy; add table ip weave-policy-next'");
        for run in 0..2 {
            let tables = start();
            for chain in [format!("a{run}"), format!("b{run}")] {
                tables.set_table(Purpose::Policy, table(&chain)).await.unwrap();
                assert_eq!(chains().trim(), format!("weave-policy {chain}"));
                let can_lock = listing().contains("flags owner");
                sh("nft flush ruleset");
                assert_eq!(chains().contains(&chain), can_lock);
                assert!(tables.repair().await);
            }
            drop(tables);
            assert_eq!(chains().trim(), format!("weave-policy b{run}"));
        }
        remove(start().device()).await.unwrap();
        assert_eq!(listing(), "");
    });
}
