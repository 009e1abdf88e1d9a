//! `dig`: responses of a DNS server.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::namespace::Namespace;
use crate::wait::promised_or;

/// Time limit of most resolvers, and one for a busy machine
const TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT_WHEN_BUSY: Duration = Duration::from_secs(20);

/// A response, parsed from the output of `dig`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// `NOERROR`, `NXDOMAIN`, …
    pub status: String,
    /// `qr`, `aa`, `tc`, …
    pub flags: BTreeSet<String>,
    /// Lines of the answer section: name, TTL, class, type, data
    pub records: Vec<Vec<String>>,
    /// Lines of the authority section
    pub authority: Vec<Vec<String>>,
    text: String,
}

/// Queries a server from a namespace; `options` as on `dig`'s command line: `+tcp`, `-x`, a name, a type
pub fn ask(from: &Namespace, server: SocketAddr, options: &[&str]) -> Result<Answer> {
    let (ip, port) = (format!("@{}", server.ip()), server.port().to_string());
    let time = format!("+time={}", promised_or(TIMEOUT, TIMEOUT_WHEN_BUSY).as_secs());
    let line = [&["dig", &ip, "-p", &port, &time, "+tries=1"], options].concat();
    let text = from.output(&line)?;
    Answer::parse(&text).with_context(|| format!("{line:?} printed {text}"))
}

impl Answer {
    fn parse(text: &str) -> Result<Self> {
        let head = text
            .lines()
            .find(|line| line.contains("->>HEADER<<-"))
            .context("no header")?;
        let (_, status) = head.split_once("status: ").context("no status")?;
        let status = status.split(',').next().unwrap_or_default().to_owned();
        let flags = text
            .lines()
            .find_map(|line| line.strip_prefix(";; flags:"))
            .context("no flags")?;
        let flags = flags.split(';').next().unwrap_or_default();
        Ok(Self {
            status,
            flags: flags.split_whitespace().map(str::to_owned).collect(),
            records: section(text, "ANSWER"),
            authority: section(text, "AUTHORITY"),
            text: text.to_owned(),
        })
    }

    /// Returns the addresses in their order
    pub fn addresses(&self) -> Result<Vec<Ipv4Addr>> {
        let records = self
            .records
            .iter()
            .filter(|record| record.get(3).is_some_and(|kind| kind == "A"));
        let data = records.map(|record| record.last().map(String::as_str).unwrap_or_default());
        data.map(|text| text.parse().with_context(|| format!("invalid address {text:?}")))
            .collect()
    }

    /// Returns the addresses without an order
    pub fn set(&self) -> Result<BTreeSet<Ipv4Addr>> {
        Ok(self.addresses()?.into_iter().collect())
    }

    /// Fails unless the response has this status
    pub fn expect(self, status: &str) -> Result<Self> {
        ensure!(self.status == status, "expected {status}: {}", self.text);
        Ok(self)
    }
}

/// Returns the lines below a section's title
fn section(text: &str, name: &str) -> Vec<Vec<String>> {
    let title = format!(";; {name} SECTION:");
    let lines = text.lines().skip_while(|line| *line != title).skip(1);
    let lines = lines.take_while(|line| !line.is_empty());
    lines
        .map(|line| line.split_whitespace().map(str::to_owned).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sections_of_response() {
        let text = "
; <<>> DiG 9.18.44 <<>> @127.0.0.1 c1.weave.local
;; Got answer:
;; ->>HEADER<<- opcode: QUERY, status: NOERROR, id: 25330
;; flags: qr aa rd ra; QUERY: 1, ANSWER: 2, AUTHORITY: 0, ADDITIONAL: 1

;; QUESTION SECTION:
;c1.weave.local.\t\tIN\tA

;; ANSWER SECTION:
c1.weave.local.\t\t1\tIN\tA\t10.32.0.2
c1.weave.local.\t\t1\tIN\tA\t10.32.0.1

;; Query time: 0 msec
";
        let answer = Answer::parse(text).unwrap().expect("NOERROR").unwrap();
        assert!(answer.flags.contains("aa"));
        assert_eq!(
            answer.addresses().unwrap(),
            [[10, 32, 0, 2], [10, 32, 0, 1]].map(Ipv4Addr::from)
        );
        assert!(answer.authority.is_empty());
        assert!(answer.expect("NXDOMAIN").is_err());
    }
}
