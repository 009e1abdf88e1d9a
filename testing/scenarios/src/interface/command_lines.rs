//! Command lines and variables, as the programs describe and accept them.
//!
//! A program checks all words before `--help` and then ends, so a line can be tested without its effect. This also
//! finds the aliases that the help omits.

use std::fs;

use anyhow::{Result, ensure};
use lab::command::{DEADLINE, run};
use releases::Facts;

use super::Programs;

pub(super) const PROGRAMS: [&str; 3] = ["weaved", "weavectl", "weave-docker"];

/// Forms of values beyond those in the help; a snapshot has those that its release accepts
const VALUES: &[(&[&str], &[&str])] = &[
    (
        &["--heartbeat-interval", "--restart-grace"],
        &["500", "5000", "500ms", "1s", "5s"],
    ),
    (
        &["--ipalloc-hold", "--ipalloc-lease", "--dns-ttl"],
        &["0", "30", "3600", "30s", "90m", "1h", "2d"],
    ),
    (
        &["--trusted-subnets", "--dns-allow", "--expose-to"],
        &[
            "10.0.0.0/8,192.168.0.0/16",
            "192.168.9.1/24",
            "10.0.0.1",
            "fd00::/8",
            "",
        ],
    ),
    (&["--ipalloc-range"], &["10.2.0.0/16", "auto", "none", ""]),
    (&["--ipalloc-default-subnet"], &["10.32.1.0/24"]),
    (
        &["--ipalloc-init"],
        &[
            "consensus",
            "consensus=3",
            "observer",
            "seed=7a:c0:00:12:34:56,7a:c0:00:12:34:57",
        ],
    ),
    (&["--name"], &["7a:c0:00:12:34:56", "::1"]),
    (
        &[
            "--host",
            "--dns-listen-address",
            "--dns-upstream",
            "--dns-server",
            "--metrics-address",
            "--address",
            "--policy-metrics-address",
            "--status-addr",
            "--http-addr",
        ],
        &["127.0.0.1", "127.0.0.1:6782", "::1", "[::1]:6782", ":6782"],
    ),
    (&["--dns-domain"], &["a.b", "a.b."]),
    (&["--conn-limit"], &["0", "100"]),
    (&["--mtu"], &["1400", "8900"]),
    (
        &["--log-level"],
        &[
            "debug",
            "info",
            "warn",
            "warning",
            "error",
            "info,weaved::sleeve=debug",
        ],
    ),
    (
        &["--docker", "--proxy", "--docker-proxy", "-H"],
        &["/path", "unix:///path", "tcp://127.0.0.1:2375"],
    ),
    (&["--expose-to"], &["host", "underlay,docker", "published"]),
    (&["--label", "--selector"], &["app=web", "app="]),
    (&["--selector"], &["app=web,tier=front"]),
    (&["--source"], &["192.168.50.100", "fd00:50::100"]),
    (&["--priority"], &["0", "7", "255"]),
    (
        &["--default"],
        &["all", "peers", "mtu", "accept-routes", "steering"],
    ),
    (&["--add-host"], &["db:10.32.0.7", "db=10.32.0.7"]),
    (
        &["--ipv6-prefix"],
        &["fd00:77::/96", "fd00:77::/64", "auto", "none"],
    ),
    (
        &["--masquerade-from"],
        &["10.244.0.0/16", "10.244.0.0/16,10.245.0.0/16", "none"],
    ),
    (&["--masquerade-from-ipv6"], &["fd00:244::/56", "none"]),
    (&["--ipalloc-join"], &["02:00:00:00:00:01,::2"]),
    (
        &["--accept-routes"],
        &["192.168.50.0/24", "0.0.0.0/0,fd00::/8", "none"],
    ),
    (&["--policy-exempt"], &["router", "router,shop/gateway"]),
    (&["--conf-file"], &["10-weave.conflist"]),
    (&["--set"], &["hairpinMode=false"]),
];

/// Values for all other flags; the first that is accepted counts
const ANY: [&str; 6] = ["word", "2", "7000", "5s", "10.32.0.1", "127.0.0.1:7000"];

/// Returns a line for each command, each flag and each form of its value
pub(super) fn facts(programs: &Programs) -> Result<Facts> {
    let mut facts = Facts::new();
    for program in PROGRAMS {
        command(programs, program, &[], &mut facts)?;
    }
    // `launch` may pass a value on without a check, so weaved decides about the values of its own flags.
    let own: Facts = facts
        .iter()
        .filter_map(|line| line.strip_prefix("weaved --"))
        .map(str::to_owned)
        .collect();
    let flags: Vec<_> = own
        .iter()
        .filter_map(|form| form.split_inclusive('=').next())
        .collect();
    facts.retain(|line| {
        let form = line.strip_prefix("weavectl launch --");
        form.and_then(|form| form.split_inclusive('=').next())
            .is_none_or(|flag| !flags.contains(&flag))
    });
    let passed_on = own.iter().map(|form| format!("weavectl launch --{form}"));
    facts.append(&mut accepted(programs, passed_on)?);
    Ok(facts)
}

/// Returns the lines that the programs accept
pub(super) fn accepted(programs: &Programs, lines: impl IntoIterator<Item = String>) -> Result<Facts> {
    let mut accepted = Facts::new();
    for line in lines {
        if programs.help(&line)?.is_some() {
            accepted.insert(line);
        }
    }
    Ok(accepted)
}

/// Returns the variables in the help of the programs and in the configuration file that they generate
pub(super) fn variables(programs: &Programs) -> Result<Facts> {
    let directory = programs.host.files().join("generated");
    let generate = format!("weavectl generate {}", directory.display());
    let mut names = Facts::new();
    if programs.help(&generate)?.is_some() {
        run(programs.command(&generate)?, DEADLINE)?.ok()?;
        let text = fs::read_to_string(directory.join("weave.conf"))?;
        let settings = text
            .lines()
            .filter_map(|line| line.trim_start_matches(['#', ' ']).split_once('='));
        let is_name = |name: &&str| name.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '_'));
        names.extend(
            settings
                .map(|(name, _value)| name)
                .filter(is_name)
                .map(str::to_owned),
        );
    }
    for line in PROGRAMS.into_iter().chain(["weavectl launch", "weavectl env"]) {
        let text = programs.help(line)?.unwrap_or_default();
        let found = text
            .split("[env:")
            .skip(1)
            .filter_map(|rest| rest.split(['=', ']']).next());
        names.extend(found.map(|name| name.trim().to_owned()));
    }
    Ok(names)
}

/// Adds the lines of a command and of its subcommands; the flags in `inherited` have lines already
fn command(programs: &Programs, line: &str, inherited: &[&str], facts: &mut Facts) -> Result<()> {
    let Some(text) = programs.help(line)? else {
        return Ok(());
    };
    facts.insert(line.to_owned());
    let entries = entries(&text);
    let has_subcommands = text.contains("<COMMAND>");
    let flags: Vec<&str> = entries.iter().flat_map(Entry::flags).chain(["--help"]).collect();
    for entry in &entries {
        let first = entry.head.first().copied().unwrap_or_default();
        if first.starts_with(['<', '[']) {
            let lines = entry.values().into_iter().map(|value| format!("{line} {value}"));
            facts.append(&mut accepted(programs, lines)?);
        } else if has_subcommands && first.starts_with(char::is_lowercase) && !PROGRAMS.contains(&first) {
            command(programs, &format!("{line} {first}"), &flags, facts)?;
        }
        let is_inherited = entry.flags().last().is_some_and(|long| inherited.contains(&long));
        for flag in entry.flags().filter(|_| !is_inherited) {
            facts.append(&mut forms(programs, line, flag, entry)?);
        }
    }
    Ok(())
}

/// Returns the accepted forms of a flag
fn forms(programs: &Programs, line: &str, flag: &str, entry: &Entry<'_>) -> Result<Facts> {
    let with = |value: &str| format!("{line} {flag}={value}");
    let listed = VALUES.iter().filter(|(flags, _values)| flags.contains(&flag));
    let listed = listed.flat_map(|(_flags, values)| values.iter().copied());
    let mut forms = Facts::new();
    if entry.head.iter().any(|word| word.contains('<')) {
        forms = accepted(programs, entry.values().into_iter().chain(listed).map(with))?;
        for value in ANY {
            if forms.is_empty() {
                forms = accepted(programs, [with(value)])?;
            }
        }
        let repeated = forms
            .last()
            .and_then(|form| Some(format!("{form}{}", form.strip_prefix(line)?)));
        forms.append(&mut accepted(programs, repeated)?);
    }
    if !entry.head.iter().any(|word| word.starts_with('<')) {
        forms.append(&mut accepted(programs, [format!("{line} {flag}")])?);
    }
    ensure!(!forms.is_empty(), "{line} {flag} needs a value in {}", file!());
    Ok(forms)
}

/// A subcommand, an argument or a flag in a help text
#[derive(Debug)]
struct Entry<'a> {
    /// Words before the description
    head: Vec<&'a str>,
    lines: Vec<&'a str>,
}

impl<'a> Entry<'a> {
    fn flags(&self) -> impl Iterator<Item = &'a str> {
        let flags = self.head.iter().take_while(|word| word.starts_with('-'));
        flags.filter_map(|word| word.split([',', '[', '=', '.']).next())
    }

    /// Returns the possible values, in the short or in the long form of the help
    fn values(&self) -> Vec<&'a str> {
        let words = self.lines.iter().flat_map(|line| line.split_whitespace());
        let mut values = Vec::new();
        for word in words.skip_while(|word| *word != "[possible").skip(2) {
            values.push(word.trim_end_matches([',', ']']));
            if word.ends_with(']') {
                break;
            }
        }
        let items = self
            .lines
            .iter()
            .filter_map(|line| line.trim_start().strip_prefix("- "));
        values.extend(items.filter_map(|item| item.split(':').next()));
        values
    }
}

fn entries(help: &str) -> Vec<Entry<'_>> {
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for line in help
        .lines()
        .take_while(|line| !line.eq_ignore_ascii_case("examples:"))
    {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if indent == 2 || (indent == 6 && text.starts_with("--")) {
            entries.push(Entry {
                head: text.split("  ").next().unwrap_or_default().split(' ').collect(),
                lines: Vec::new(),
            });
        }
        if let Some(entry) = entries.last_mut() {
            entry.lines.push(line);
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_flags_and_values_in_both_forms_of_help() {
        let help = "Options:\n  -o, --format <FORMAT>  Format, as with --other [possible values: text,\n\
                    \x20                        json] [default: text]\n      --color <WHEN>\n          Colors\n\n\
                    \x20         Possible values:\n          - auto: On a terminal\n          - never\n\n\
                    EXAMPLES:\n  --none\n";
        let entries = entries(help);
        let found = entries
            .iter()
            .map(|entry| (entry.flags().collect(), entry.values()));
        let expected = [
            (vec!["-o", "--format"], vec!["text", "json"]),
            (vec!["--color"], vec!["auto", "never"]),
        ];
        assert_eq!(found.collect::<Vec<(Vec<_>, _)>>(), expected);
    }
}
