//! The annotation in which users list domains, and the egress rules that stand for it.

use std::fmt;
use std::net::IpAddr;

use api::PortProtocol;

use super::{Domain, is_domain_name};
use crate::spec::{Direction, EgressRule, Policy, Port, PortId, Spec};

/// Key of the annotation of a NetworkPolicy that allows egress to domains
pub const DOMAINS_ANNOTATION: &str = "weave.works/egress-domains";

/// Stands for an empty list, which still filters lookups. The name never exists (RFC 6761), and users cannot write it.
const NO_DOMAIN: Entry<'static> = Entry {
    domain: Domain {
        name: "invalid",
        is_wildcard: false,
    },
    port: None,
};

/// One item of the list
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) domain: Domain<'a>,
    /// A port of TCP; none for all protocols
    port: Option<u16>,
}

impl Spec {
    /// Adds the egress rules for the value of [`DOMAINS_ANNOTATION`]
    pub fn with_domains(mut self, annotation: &str) -> Result<Self, String> {
        if !self.isolates(Direction::Egress) {
            return Err(format!(
                "{DOMAINS_ANNOTATION} restricts egress, so add Egress to spec.policyTypes"
            ));
        }
        let text = without_spaces_at_colons(&annotation.to_lowercase());
        let items = text.split([',', ' ']).filter(|item| !item.is_empty());
        let mut entries = items.map(Entry::parse).collect::<Result<Vec<_>, _>>()?;
        if entries.is_empty() {
            entries.push(NO_DOMAIN);
        }
        // Only neighbors share a rule, so that the list keeps its order.
        for neighbors in entries.chunk_by(|one, next| one.port == next.port) {
            self.egress.push(EgressRule {
                to: neighbors.iter().map(|entry| entry.domain.to_peer()).collect(),
                ports: Vec::from_iter(neighbors[0].port.map(tcp_port)),
            });
        }
        self.check().map(|()| self)
    }

    /// Undoes [`Self::with_domains`]; returns none if no annotation has added rules
    pub fn split_domains(&self) -> Option<(Self, String)> {
        let mut added = Vec::from_iter(self.egress.iter().rev().map_while(entries));
        if added.is_empty() || !self.isolates(Direction::Egress) {
            return None;
        }
        let mut rest = self.clone();
        rest.egress.truncate(self.egress.len() - added.len());
        if !rest.isolates(Direction::Egress) {
            rest.policy_types = vec![Direction::Ingress, Direction::Egress];
        }
        added.reverse();
        let listed = added.iter().flatten().filter(|entry| **entry != NO_DOMAIN);
        Some((rest, Vec::from_iter(listed.map(Entry::to_string)).join(", ")))
    }
}

impl Policy {
    /// Like [`Spec::with_domains`]; after a fault, the policy isolates its containers for egress and allows nothing
    #[must_use]
    pub fn with_domains(self, annotation: &str) -> Self {
        let valid = self.fault.map_or_else(|| Ok(self.spec.clone()), Err);
        match valid.and_then(|spec| spec.with_domains(annotation)) {
            Ok(spec) => Self { spec, fault: None },
            Err(fault) => {
                let mut spec = Spec::default();
                spec.policy_types.extend(
                    self.spec
                        .isolates(Direction::Ingress)
                        .then_some(Direction::Ingress),
                );
                spec.policy_types.push(Direction::Egress);
                spec.pod_selector = self.spec.pod_selector;
                Self {
                    spec,
                    fault: Some(fault),
                }
            }
        }
    }
}

/// Returns the entries of a rule, if an annotation can express it
pub(super) fn entries(rule: &EgressRule) -> Option<Vec<Entry<'_>>> {
    let port = match &rule.ports[..] {
        [] => None,
        [only] => Some(
            only.numbers()
                .ok()
                .filter(|(first, _)| *only == tcp_port(*first))?
                .0,
        ),
        [_, _, ..] => return None,
    };
    rule.to.first()?;
    let entry =
        |domain| Some(Entry { domain, port }).filter(|entry| entry.is_qualified() || *entry == NO_DOMAIN);
    rule.to.iter().map(|peer| entry(peer.domain()?)).collect()
}

impl<'a> Entry<'a> {
    fn parse(text: &'a str) -> Result<Self, String> {
        let shown = &text[..text.floor_char_boundary(100)];
        let fault = |advice: &str| format!("the entry {shown:?} of {DOMAINS_ANNOTATION} {advice}");
        let (host, port) = text
            .rsplit_once(':')
            .map_or((text, None), |(host, port)| (host, Some(port)));
        let is_address = |text: &str| {
            let address = text.split('/').next().unwrap_or_default();
            address.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        };
        if is_address(text) || is_address(host) {
            return Err(fault("is an address; allow it with an ipBlock in spec.egress"));
        }
        if text.contains("://") || host.contains('/') {
            // The URL itself may have a password or a token.
            let right = without_url(text);
            return Err(format!("{DOMAINS_ANNOTATION} has a URL; write {right} instead"));
        }
        let number = |digits: &str| digits.parse().ok().filter(|number| *number != 0);
        let port = port.map(|digits| {
            number(digits)
                .ok_or_else(|| fault("has no valid port; write one TCP port from 1 to 65535, or none"))
        });
        let host = host.strip_suffix('.').unwrap_or(host);
        let entry = Self {
            domain: Domain {
                name: host.strip_prefix("*.").unwrap_or(host),
                is_wildcard: host.starts_with("*."),
            },
            port: port.transpose()?,
        };
        match entry.domain.name {
            name if name.contains('*') || name.starts_with('.') => {
                Err(fault("is no valid wildcard; write one like *.example.org"))
            }
            name if !name.is_ascii() => Err(fault("is not ASCII; write the form that begins with xn--")),
            name if !is_domain_name(name) => {
                Err(fault("is no domain name; write one like api.example.com:443"))
            }
            _ if !entry.is_qualified() => {
                Err(fault("has no dot; write a full name like api.example.com:443"))
            }
            _ => Ok(entry),
        }
    }

    /// A resolver appends its search domains to a single label, so a rule for that would never match
    fn is_qualified(&self) -> bool {
        self.domain.is_wildcard || self.domain.name.contains('.')
    }
}

impl fmt::Display for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wildcard = if self.domain.is_wildcard { "*." } else { "" };
        write!(f, "{wildcard}{}", self.domain.name)?;
        self.port.iter().try_for_each(|port| write!(f, ":{port}"))
    }
}

/// Returns the entry that a URL means
fn without_url(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("https", url));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let has_port = host.contains(':');
    let host = host[..host.floor_char_boundary(300)].escape_debug();
    match scheme {
        _ if has_port => host.to_string(),
        "https" | "wss" => format!("{host}:443"),
        "http" | "ws" => format!("{host}:80"),
        _ => format!("{host}:PORT"),
    }
}

/// Returns the words of a text with one space between them, and none beside a colon
fn without_spaces_at_colons(text: &str) -> String {
    let words = Vec::from_iter(text.split_whitespace());
    words.join(" ").replace(" :", ":").replace(": ", ":")
}

const fn tcp_port(number: u16) -> Port {
    Port {
        protocol: PortProtocol::Tcp,
        port: Some(PortId::Number(number)),
        end_port: None,
    }
}
