//! `/etc/hosts`: names that a container resolves without DNS.

use std::net::IpAddr;

use super::marked::{added_lines, replace_added};

/// A container's hostname and addresses
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnName<'a> {
    /// `Config.Hostname`
    pub hostname: &'a str,
    /// `Config.Domainname`
    pub domainname: &'a str,
    /// Its addresses on the network
    pub addresses: &'a [IpAddr],
}

impl OwnName<'_> {
    /// Returns the names of the container, the full name first
    fn names(&self) -> Vec<String> {
        let mut names = Vec::new();
        if !self.domainname.is_empty() {
            names.push(format!("{}.{}", self.hostname, self.domainname));
        }
        names.push(self.hostname.to_owned());
        names
    }
}

/// Adds lines for the container's own addresses, if given, and for other names
///
/// Lines from earlier calls stay, except for names that are added again.
pub fn with(text: &str, own: Option<&OwnName<'_>>, others: &[(String, IpAddr)]) -> String {
    let mut lines = Vec::new();
    let own_names = own.map(OwnName::names).unwrap_or_default();
    for address in own.iter().flat_map(|own| own.addresses) {
        lines.push(format!("{address}\t{}", own_names.join(" ")));
    }
    let is_replaced = |name: &str| {
        own_names.iter().any(|own| own == name) || others.iter().any(|(other, _address)| other == name)
    };
    let before = added_lines(text).into_iter();
    lines.extend(
        before
            .filter(|line| !names(line).any(is_replaced))
            .map(str::to_owned),
    );
    lines.extend(others.iter().map(|(name, address)| format!("{address}\t{name}")));
    with_lines(text, &lines)
}

/// Removes added lines with these addresses
pub fn without(text: &str, addresses: &[IpAddr]) -> String {
    let is_removed = |line: &&str| address(line).is_some_and(|address| addresses.contains(&address));
    let remaining = added_lines(text).into_iter().filter(|line| !is_removed(line));
    let lines: Vec<String> = remaining.map(str::to_owned).collect();
    with_lines(text, &lines)
}

/// Returns the text with these added lines, and without Docker's lines for the same names
fn with_lines(text: &str, lines: &[String]) -> String {
    let added: Vec<&str> = lines.iter().flat_map(|line| names(line)).collect();
    replace_added(text, lines, |line| {
        let has_other_address = address(line).is_some_and(|address| !address.is_loopback());
        has_other_address && names(line).any(|name| added.contains(&name))
    })
}

fn address(line: &str) -> Option<IpAddr> {
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the names in a line
fn names(line: &str) -> impl Iterator<Item = &str> {
    let entry = line.split('#').next().unwrap_or_default();
    entry.split_whitespace().skip(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::original;

    const BEFORE: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n172.17.0.2\tc1.example.com c1\n\
                          172.17.0.9\tdb # c1\n";

    fn own(addresses: &[IpAddr]) -> OwnName<'_> {
        OwnName {
            hostname: "c1",
            domainname: "example.com",
            addresses,
        }
    }

    #[test]
    fn own_name_resolves_to_addresses_on_the_network() {
        let addresses = ["10.32.0.1".parse().unwrap(), "10.2.1.1".parse().unwrap()];
        let others = [("printer".to_owned(), "192.0.2.7".parse().unwrap())];
        let after = with(BEFORE, Some(&own(&addresses)), &others);
        assert_eq!(
            after,
            "# begin: by weavectl attach\n10.32.0.1\tc1.example.com c1\n10.2.1.1\tc1.example.com c1\n\
             192.0.2.7\tprinter\n# end: by weavectl attach\n\
             127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n\
             # weavectl attach set aside: 172.17.0.2\tc1.example.com c1\n172.17.0.9\tdb # c1\n"
        );
        assert_eq!(
            with(&after, Some(&own(&addresses)), &others).lines().count(),
            after.lines().count()
        );
        let [first, second] = addresses;
        let one = without(&after, &[first]);
        assert!(
            one.contains("10.2.1.1\tc1") && !one.contains("10.32.0.1"),
            "{one}"
        );
        let named = without(&one, &[second]);
        assert!(
            named.contains("\n172.17.0.2\tc1") && named.contains("printer"),
            "{named}"
        );
        assert_eq!(original(&named), BEFORE);
        assert_eq!(without(BEFORE, &addresses), BEFORE);
    }

    #[test]
    fn replaces_earlier_line_of_a_name() {
        let db = |text: &str| [("db".to_owned(), text.parse().unwrap())];
        let first = with(BEFORE, None, &db("10.32.0.7"));
        let second = with(&first, None, &db("10.32.0.8"));
        let lines: Vec<&str> = second.lines().filter(|line| line.contains("db")).collect();
        assert_eq!(
            lines,
            [
                "10.32.0.8\tdb",
                "# weavectl attach set aside: 172.17.0.9\tdb # c1"
            ]
        );
        assert_eq!(original(&second), BEFORE);
    }

    #[test]
    fn keeps_loopback_addresses() {
        let own = OwnName {
            hostname: "localhost",
            domainname: "",
            addresses: &["10.32.0.1".parse().unwrap()],
        };
        assert!(!with(BEFORE, Some(&own), &[]).contains("aside"));
    }
}
