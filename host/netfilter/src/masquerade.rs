//! Masquerading between containers and the outside.
//!
//! If the kernel filters bridges (br_netfilter), the rules also see frames that a bridge forwards, for example from a
//! container to the outside through another exposed host. These leave through the device of the containers, and the
//! other host masquerades them.

use std::collections::BTreeSet;

use api::{ApiError, ErrorKind};
use ipnetwork::IpNetwork;
use model::IfName;
use nftables::stmt::{NAT, NATFlag};
use nftables::types::{NfChainType, NfHook};

use crate::subprocess::SubprocessError;
use crate::tables::rule::{self, Ip, OIFNAME, Statement, is, is_not, prefix, set};
use crate::tables::{Purpose, Set, Table, Tables};

/// Usual priority of source NAT
const SRCNAT: i32 = 100;

/// Input for the rules, which apply only to IPv4; any address of a network stands for the network
#[derive(Debug)]
pub struct Masquerade {
    /// Networks of containers; traffic between them keeps its addresses
    pub inside: BTreeSet<IpNetwork>,
    /// Networks whose containers exchange packets with the outside under the address of this host
    pub masqueraded: BTreeSet<IpNetwork>,
    /// Connections that other rules translate to containers keep their source
    pub publishes: bool,
    /// Properties of the host
    pub host: Translator,
}

/// Properties of the host that translates
#[derive(Debug, Clone, Copy)]
pub struct Translator {
    /// Replies from one container to another pass its packet filter, which reverts a translation of other rules
    pub sees_replies: bool,
    /// Connections to the outside get random source ports, so that two which start at once do not take the same one
    pub random_ports: bool,
}

impl Masquerade {
    /// Writes the rules, or removes them if nothing is masqueraded; after a failure, `tables` keeps trying
    pub async fn apply(&self, tables: &Tables) -> Result<(), ApiError> {
        let table = (!self.masqueraded.is_empty() || (self.publishes && !self.host.sees_replies))
            .then(|| self.table(tables.device()));
        let outcome = tables.set_table(Purpose::Masquerade, table).await;
        outcome.map_err(|error| explain(&error))
    }

    fn table(&self, device: &IfName) -> Table {
        let from = |name| is(Ip::V4.saddr(), set(name));
        let to = |name| is(Ip::V4.daddr(), set(name));
        let multicast = is(Ip::V4.daddr(), prefix("224.0.0.0", 4));
        let inward = [is(OIFNAME, rule::device(device)), rule::is_translated()];
        let random = || NAT {
            addr: None,
            family: None,
            port: None,
            flags: Some([NATFlag::FullyRandom].into()),
        };
        let mut rules = Vec::new();
        if self.publishes {
            if !self.host.sees_replies {
                // The reply has to come back to this host.
                rules.push([&inward[..], &[from("inside"), Statement::Masquerade(None)]].concat());
            }
            rules.push([&inward[..], &[Statement::Return(None)]].concat());
            // IPVS translates without that status. kube-proxy's rule has to see such a packet, to clear its mark.
            let elsewhere = is_not(rule::original_daddr(), set("masqueraded"));
            rules.push(vec![
                is(OIFNAME, rule::device(device)),
                elsewhere,
                Statement::Return(None),
            ]);
        }
        rules.extend([
            vec![from("inside"), to("inside"), Statement::Return(None)],
            vec![from("masqueraded"), multicast, Statement::Return(None)],
            vec![
                is_not(OIFNAME, rule::device(device)),
                from("masqueraded"),
                Statement::Masquerade(self.host.random_ports.then(random)),
            ],
            vec![
                is(OIFNAME, rule::device(device)),
                to("masqueraded"),
                Statement::Masquerade(None),
            ],
        ]);
        Table::default()
            .with_set("inside", Set::networks(Ip::V4, &self.inside))
            .with_set("masqueraded", Set::networks(Ip::V4, &self.masqueraded))
            .with_chain(NfChainType::NAT, NfHook::Postrouting, SRCNAT, rules)
    }
}

fn explain(error: &SubprocessError) -> ApiError {
    let (kind, text) = match error {
        _ if error.is_missing() => (
            ErrorKind::NotReady,
            "masquerading needs the program nft: install nftables, or expose with --without-masquerade"
                .to_owned(),
        ),
        SubprocessError::Run(error) => (ErrorKind::Internal, format!("cannot run nft: {error}")),
        SubprocessError::Slow(limit) => (
            ErrorKind::Internal,
            format!("nft has not ended within {} s", limit.as_secs()),
        ),
        SubprocessError::Refused(text) => (
            ErrorKind::NotReady,
            format!(
                "nft refused the rules ({text}); does this kernel have nf_tables with NAT? --without-masquerade \
                 needs none"
            ),
        ),
    };
    ApiError::new(kind, text)
}
