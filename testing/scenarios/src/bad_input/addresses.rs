//! Malformed addresses, subnets, peers and names, and a host with addresses and names disabled.

use anyhow::{Result, ensure};
use lab::command::Finished;
use lab::site::Site;
use lab::topology::{Host, Lab};
use lab::weave::Launch;

use super::answers::{Answers, state_of};
use crate::addresses::ping;

/// A label that is one character too long
const LONG: &str = "a2345678901234567890123456789012345678901234567890123456789012345";

/// Command, and a required word of its error
type Failing = (&'static [&'static str], &'static str);

/// Malformed commands: exit code 2
const WRONG_USAGE: &[Failing] = &[
    (&["attach", "net:", "OTHER"], "invalid address"),
    (&["attach", "net:somewhere", "OTHER"], "somewhere"),
    (&["attach", "net:10.40.7.0/33", "OTHER"], "10.40.7.0/33"),
    (&["attach", "net:fd00::/64", "OTHER"], "fd00::/64"),
    (
        &["attach", "net:10.40.7.1/24", "OTHER"],
        "bits after network prefix are not all zero: 10.40.7.1/24",
    ),
    (
        &["attach", "net:10.40.7.0/31", "OTHER"],
        "smaller than minimum size 4: 10.40.7.0/31",
    ),
    (
        &["attach", "net:10.99.5.0/24", "OTHER"],
        "subnet 10.99.5.0/24 is not inside 10.32.0.0/12",
    ),
    (&["attach", "ip:", "OTHER"], "invalid address"),
    (&["attach", "ip:10.40.7.1", "OTHER"], "10.40.7.1"),
    (&["attach", "ip:10.40.7.1/33", "OTHER"], "10.40.7.1/33"),
    (&["attach", "10.40.7.0/24", "OTHER"], "10.40.7.0/24"),
    (&["attach", "10.40.7.255/24", "OTHER"], "10.40.7.255/24"),
    (
        &["attach", "net:default", "10.40.7.1/33", "OTHER"],
        "10.40.7.1/33",
    ),
    (
        &["attach", "net:default", "net:10.40.7.1/24", "OTHER"],
        "10.40.7.1/24",
    ),
    (&["detach", "net:10.40.7.1/24", "CONTAINER"], "10.40.7.1/24"),
    (&["expose", "10.40.7.1/33"], "10.40.7.1/33"),
    (&["expose", "net:10.40.7.1/24"], "10.40.7.1/24"),
    (&["expose", "net:10.99.5.0/24"], "is not inside"),
    (&["expose", "10.40.7.1/24", "-h", "two words"], "two words"),
    (&["expose", "10.40.7.1/24", "-h", "a..b"], "a..b"),
    (&["hide", "10.40.7.1"], "10.40.7.1"),
    (&["hide", "net:10.40.7.1/24"], "10.40.7.1/24"),
    (&["rmpeer"], "PEER"),
    (&["ipam", "grow"], "grow"),
    (&["ipam", "prime", "all"], "all"),
    (&["dns-add"], "no container"),
    (&["dns-add", "10.40.7.1"], "no container"),
    (&["dns-add", "-h", "www"], ""),
    (&["dns-add", "nonsense", "CONTAINER"], "nonsense"),
    (&["dns-add", "CONTAINER", "-h", "two words"], "two words"),
    (&["dns-add", "CONTAINER", "-h", "a..b"], "a..b"),
    (&["dns-add", "CONTAINER", "-h", ""], ""),
    (&["dns-add", "CONTAINER", "-h", LONG], LONG),
    (&["dns-add", "10.40.7.1", "-h", "two words"], "two words"),
    (&["dns-remove"], ""),
    (&["dns-remove", "nonsense", "CONTAINER"], "nonsense"),
    (&["dns-lookup"], "NAME"),
    (&["dns-lookup", "two words"], "two words"),
    (&["dns-lookup", "a..b"], "a..b"),
];

/// Commands about unknown containers, peers, addresses or names: exit code 4
const NOT_FOUND: &[Failing] = &[
    (
        &["attach", "net:default", "no-such-container"],
        "no-such-container",
    ),
    (&["detach", "net:10.40.7.0/24", "CONTAINER"], "10.40.7.0/24"),
    (&["detach", "10.40.7.1/24", "CONTAINER"], "10.40.7.1/24"),
    (&["detach", "OTHER"], "OTHER"),
    (&["rmpeer", "nobody"], "nobody"),
    (&["rmpeer", "two words"], "two words"),
    (&["rmpeer", "7a:00:00:00:00:99"], "7a:00:00:00:00:99"),
    (&["dns-add", "OTHER"], "OTHER"),
    (&["dns-add", "10.40.7.1", "OTHER"], "OTHER"),
    (&["dns-add", "10.40.7.1", "CONTAINER"], "does not have 10.40.7.1"),
    (&["dns-lookup", "nobody"], "nobody"),
];

/// Well-formed commands that weaved refuses: exit code 1
const REFUSED: &[Failing] = &[
    (&["attach", "ADDRESS/12", "OTHER"], "ADDRESS"),
    (&["expose", "ADDRESS/12"], "ADDRESS"),
    (&["rmpeer", "host1"], "is this peer"),
];

/// Commands that a host without addresses or names refuses, and the missing feature
const LACKING: &[Failing] = &[
    (&["attach", "CONTAINER"], "address allocation is disabled"),
    (
        &["attach", "net:default", "CONTAINER"],
        "address allocation is disabled",
    ),
    (
        &["attach", "net:10.40.7.0/24", "CONTAINER"],
        "address allocation is disabled",
    ),
    (
        &["detach", "net:default", "CONTAINER"],
        "address allocation is disabled",
    ),
    (&["expose"], "address allocation is disabled"),
    (&["expose", "net:10.40.7.0/24"], "address allocation is disabled"),
    (&["ipam", "prime"], "address allocation is disabled"),
    (&["rmpeer", "nobody"], "address allocation is disabled"),
    (&["status", "ipam"], "address allocation is disabled"),
    (
        &["status", "ipam", "--format", "json"],
        "address allocation is disabled",
    ),
    (&["dns-add", "CONTAINER", "-h", "www"], "--no-dns"),
    (&["dns-add", "10.40.7.1", "-h", "www"], "--no-dns"),
    (&["dns-remove", "CONTAINER"], "--no-dns"),
    (&["dns-remove", "-h", "www"], "--no-dns"),
    (&["dns-lookup", "www"], "--no-dns"),
    (&["status", "dns"], "--no-dns"),
    (&["status", "dns", "--format", "json"], "--no-dns"),
];

pub(super) fn malformed(lab: &mut Lab, host: &Host, answers: &mut Answers) -> Result<()> {
    let container = lab.container("allocated")?;
    let other = lab.container("unattached")?;
    let address = host.attach_any(&container, &[])?;
    let [address] = address.as_slice() else {
        anyhow::bail!("one address was asked for, attach printed {address:?}");
    };
    let address = address.to_string();
    let words = [
        ("ADDRESS", address.as_str()),
        ("CONTAINER", container.namespace().name()),
        ("OTHER", other.namespace().name()),
    ];
    let before = state_of(host)?;
    for (code, commands) in [(2, WRONG_USAGE), (4, NOT_FOUND), (1, REFUSED)] {
        for (line, word) in commands {
            let asked = ask(host, line, &words)?;
            answers.judge_code(&asked, code, &fill(word, &words));
        }
    }
    answers.unchanged("questions in vain", &before, &state_of(host)?);
    ensure!(
        !other.namespace().devices()?.contains("ethwe"),
        "a refused attach left an interface"
    );
    Ok(())
}

/// With addresses and names disabled, weaved reports this, and everything else works
pub(super) fn turned_off(lab: &mut Lab, answers: &mut Answers) -> Result<()> {
    let Site { host, container, .. } = Site::create(lab, "host3")?;
    host.launch(&Launch::plain().flag("--ipalloc-range=").flag("--no-dns"))?;
    host.attach(&container, &["10.40.7.1/24"])?;
    host.ctl(&["expose", "--without-masquerade", "10.40.7.2/24"])?;
    let words = [("CONTAINER", container.namespace().name())];
    let before = state_of(&host)?;
    for (line, word) in LACKING {
        let asked = ask(&host, line, &words)?;
        answers.judge_code(&asked, 1, word);
    }
    answers.unchanged("what is not there", &before, &state_of(&host)?);

    let text = host.ctl(&["status"])?;
    for wrong in ["Service: ipam", "Service: dns"] {
        ensure!(!text.contains(wrong), "{text}");
    }
    for line in [&["status", "--format", "json"][..], &["report"], &["ps"]] {
        host.ctl(line)?;
    }
    ping(&container, [10, 40, 7, 2].into())?;
    host.ctl(&["hide"])?;
    host.ctl(&["detach", container.namespace().name()])?;
    Ok(())
}

fn ask(host: &Host, line: &[&str], words: &[(&str, &str)]) -> Result<Finished> {
    let line: Vec<String> = line.iter().map(|argument| fill(argument, words)).collect();
    let line: Vec<&str> = line.iter().map(String::as_str).collect();
    host.weavectl(&line)
}

/// Replaces placeholders with the real names
fn fill(text: &str, words: &[(&str, &str)]) -> String {
    words
        .iter()
        .fold(text.to_owned(), |text, (word, real)| text.replace(word, real))
}
