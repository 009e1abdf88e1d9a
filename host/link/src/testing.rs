//! Network namespaces for tests with the real kernel, and `ip -j` to check their state.
//!
//! Each test runs on a thread with its own network and mount namespaces, which are isolated from the machine
//! and disappear with the thread.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
pub(crate) use testkit::{run, sh};

use model::IfName;

use crate::{Attach, Detach, Links, NetnsRef};

/// Runs `test` as a separate host; needs root
pub(crate) fn with_test_host<F, Fut>(test: F)
where
    F: FnOnce(Links) -> Fut + Send + 'static,
    Fut: Future<Output = ()>,
{
    testkit::isolated(|| {
        run("ip", &["link", "set", "lo", "up"]);
        test(Links::open().unwrap())
    });
}

/// Creates a named network namespace
pub(crate) fn named_container(name: &str) -> NetnsRef {
    run("ip", &["netns", "add", name]);
    NetnsRef::Name(name.to_owned())
}

/// Process in its own network namespace; killed on drop
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start() -> Self {
        let script = "echo ready; exec sleep 600";
        let mut child = Command::new("unshare")
            .args(["--net", "sh", "-c", script])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut ready = [0; 6];
        child.stdout.as_mut().unwrap().read_exact(&mut ready).unwrap();
        Self(child)
    }

    pub(crate) fn netns(&self) -> NetnsRef {
        NetnsRef::Pid(self.0.id())
    }

    pub(crate) fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Running `tcpdump` on a device
pub(crate) struct Capture {
    child: Child,
    lines: std::io::Lines<BufReader<std::process::ChildStdout>>,
}

impl Capture {
    pub(crate) fn start(device: &str, filter: &str, count: u32) -> Self {
        let mut child = Command::new("timeout")
            .args(["30", "tcpdump"])
            .args([
                "-l",
                "-n",
                "-e",
                "-t",
                "-v",
                "--immediate-mode",
                "-c",
                &count.to_string(),
                "-i",
                device,
                filter,
            ])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stderr = BufReader::new(child.stderr.take().unwrap());
        let mut line = String::new();
        while !line.contains("listening on") {
            line.clear();
            assert_ne!(stderr.read_line(&mut line).unwrap(), 0, "tcpdump does not listen");
        }
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    /// Waits for all packets and returns the output
    pub(crate) fn text(mut self) -> String {
        let mut text = String::new();
        for line in self.lines.by_ref() {
            text += &line.unwrap();
            text.push('\n');
        }
        self.child.wait().unwrap();
        text
    }
}

/// Returns the output of `ip -j`; `null` if it is empty
pub(crate) fn ip(args: &[&str]) -> Value {
    let text = run("ip", &[&["-j"], args].concat());
    if text.trim().is_empty() {
        return Value::Null;
    }
    serde_json::from_str(&text).unwrap()
}

/// Returns all devices, addresses and routes of this namespace and of the named ones, without values that
/// change by themselves
pub(crate) fn snapshot(named: &[&str]) -> Value {
    let mut snapshot = serde_json::Map::new();
    let here: &[&str] = &[];
    let namespaces = std::iter::once(("", here.to_vec())).chain(named.iter().map(|n| (*n, vec!["-n", *n])));
    for (netns, prefix) in namespaces {
        for (kind, args) in [
            ("links", vec!["-d", "addr", "show"]),
            ("routes", vec!["route", "show", "table", "all"]),
            ("routes6", vec!["-6", "route", "show", "table", "all"]),
        ] {
            let mut value = ip(&[prefix.clone(), args].concat());
            remove_volatile(&mut value);
            snapshot.insert(format!("{netns} {kind}"), value);
        }
    }
    Value::Object(snapshot)
}

/// Fields that the kernel changes asynchronously, or permanently on the first use of a device
const VOLATILE_FIELDS: [&str; 5] = ["operstate", "tentative", "qdisc", "tso_max_size", "tso_max_segs"];

fn remove_volatile(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|key, _| !key.contains("timer") && !VOLATILE_FIELDS.contains(&key.as_str()));
            map.values_mut().for_each(remove_volatile);
        }
        Value::Array(list) => {
            list.retain(|item| {
                let text = |key: &str| item.get(key).and_then(Value::as_str).unwrap_or_default();
                let link_local = text("family") == "inet6" && text("scope") == "link";
                // A bridge loses its carrier permanently after its first port.
                *item != "LOWER_UP"
                    && *item != "NO-CARRIER"
                    && !link_local
                    && !text("dst").starts_with("fe80:")
                    && !text("dst").starts_with("ff00:")
            });
            list.iter_mut().for_each(remove_volatile);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Creates a device that serves as an Ethernet card: one end of a veth pair with the other end up
pub(crate) fn ethernet_card(name: &str, settings: &[&str]) {
    let other = format!("{name}-far");
    let add = [
        &["link", "add", name],
        settings,
        &["type", "veth", "peer", "name", &other],
    ]
    .concat();
    run("ip", &add);
    run("ip", &["link", "set", &other, "up"]);
}

/// Panics with the differences of two snapshots
pub(crate) fn assert_same(found: &Value, expected: &Value, when: impl std::fmt::Display) {
    let lines = |value: &Value| -> Vec<String> {
        let text = serde_json::to_string_pretty(value).unwrap();
        text.lines().map(str::to_owned).collect()
    };
    let (found_lines, expected_lines) = (lines(found), lines(expected));
    let added: Vec<_> = found_lines
        .iter()
        .filter(|line| !expected_lines.contains(line))
        .collect();
    let gone: Vec<_> = expected_lines
        .iter()
        .filter(|line| !found_lines.contains(line))
        .collect();
    assert!(found == expected, "{when}: added {added:#?}, gone {gone:#?}");
}

/// Reads a file under `/proc/sys/net` in a named namespace
pub(crate) fn sysctl_in(name: &str, path: &str) -> String {
    let path = format!("/proc/sys/net/{path}");
    run("ip", &["netns", "exec", name, "cat", &path])
        .trim()
        .to_owned()
}

/// Attachment with the interfaces `ethwe` in the container and `vethwepltest` on the host
pub(crate) fn attach(netns: NetnsRef, addresses: &[&str]) -> Attach {
    Attach {
        netns,
        container_if: name("ethwe"),
        host_if: name("vethwepltest"),
        mac: None,
        mtu: 1400,
        addresses: addresses.iter().map(|a| a.parse().unwrap()).collect(),
        multicast_route: true,
        master: None,
        routes: Vec::new(),
        hairpin: false,
        moved_in: false,
        container_mtu: None,
    }
}

pub(crate) fn detach(netns: NetnsRef, addresses: &[&str]) -> Detach {
    Detach {
        netns,
        container_if: name("ethwe"),
        host_if: name("vethwepltest"),
        addresses: addresses.iter().map(|a| a.parse().unwrap()).collect(),
    }
}

/// Returns the addresses of a device in the output of `ip`, without link-local ones
pub(crate) fn addresses_of(links: &Value, device: &str) -> Vec<String> {
    let all = links.as_array().cloned().unwrap_or_default();
    let link = all.iter().find(|link| link["ifname"] == device);
    let infos = link
        .and_then(|link| link["addr_info"].as_array().cloned())
        .unwrap_or_default();
    let own = infos.iter().filter(|a| a["scope"] != "link");
    own.map(|a| format!("{}/{}", a["local"].as_str().unwrap(), a["prefixlen"]))
        .collect()
}

/// Returns true if the kernel supports IPv6
pub(crate) fn has_ipv6() -> bool {
    fs::metadata("/proc/sys/net/ipv6").is_ok()
}

/// Returns addresses for causing many events
pub(crate) fn many_addresses(count: u32) -> impl Iterator<Item = String> {
    (1..=count).map(|i| format!("{}/32", Ipv4Addr::from(0x0a63_0000 + i)))
}

pub(crate) fn name(text: &str) -> IfName {
    text.parse().unwrap()
}

/// Runs many commands of `ip` in one process
pub(crate) fn ip_batch(lines: impl Iterator<Item = String>) {
    fs::write("/run/batch", lines.map(|line| line + "\n").collect::<String>()).unwrap();
    run("ip", &["-batch", "/run/batch"]);
}
