//! Invalid input: one line with the error, a nonzero exit code, no changes.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use lab::command::{DEADLINE, Finished, run};
use lab::site::Site;
use lab::topology::{ETHERNET, Host, Lab};
use lab::weave::{Launch, PORT, program};

use self::answers::{Answers, state_of};
use crate::faults::steps::step;
use crate::scenario::Scenario;

mod addresses;
mod answers;
mod by_socket;
mod by_tcp;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "bad-input",
    "each invalid command fails with one line and changes nothing; noise at the socket and the port is refused",
    act,
);

/// Invalid options of `weavectl launch`, and a required word of the error
const LAUNCHES: &[(&[&str], &str)] = &[
    (&["--port", "0"], "port"),
    (&["--port", "65535"], "port"),
    (&["--port", "weave"], "port"),
    (&["--host", "300.1.1.1"], "host"),
    (&["--name", "bob"], "name"),
    (&["--name", "ff:ff:ff:ff:ff:ff"], "name"),
    (&["--mtu", "100"], "mtu"),
    (&["--mtu", "70000"], "mtu"),
    (
        &["--datapath", "a-name-that-is-too-long-for-a-device"],
        "datapath",
    ),
    (&["--trusted-subnets", "10.0.0.0/33"], "subnets"),
    (&["--conn-limit=-1"], "conn-limit"),
    (&["--log-level", "loud"], "log-level"),
    (&["--heartbeat-interval", "soon"], "heartbeat-interval"),
    (&["--vxlan-csum", "maybe"], "vxlan-csum"),
    (&["--no-such-flag"], "--no-such-flag"),
    (&["--ipalloc-range", "10.32.0.0"], "ipalloc-range"),
    (&["--ipalloc-range", "10.32.0.1/12"], "not all zero"),
    (&["--ipalloc-range", "10.32.0.0/31"], "minimum"),
    (&["--ipalloc-range", "fd00::/64"], "ipalloc-range"),
    (
        &["--ipalloc-default-subnet", "10.99.0.0/16"],
        "ipalloc-default-subnet",
    ),
    (&["--ipalloc-init", "consensus=0"], "ipalloc-init"),
    (&["--ipalloc-init", "seed=host1"], "ipalloc-init"),
    (&["--ipalloc-init", "vote"], "ipalloc-init"),
    (&["--ipalloc-lease", "5s"], "ipalloc-lease"),
    (&["--dns-domain", "a..b"], "dns-domain"),
    (&["--dns-ttl=-1"], "dns-ttl"),
    (&["--dns-listen-address", "localhost"], "dns-listen-address"),
    (&["--dns-upstream", "nowhere"], "dns-upstream"),
    (&["host1:99999"], "99999"),
    (&["host1;host2"], "host1;host2"),
    (&["192.168.9"], "four numbers"),
];

/// Invalid commands for a running weaved
const QUESTIONS: &[(&[&str], &str)] = &[
    (&["attach", "10.1.0.1/33", "CONTAINER"], "10.1.0.1/33"),
    (&["attach", "10.1.0/24", "CONTAINER"], "10.1.0/24"),
    (
        &["attach", "10.1.0.1/24", "no-such-container"],
        "no-such-container",
    ),
    (&["attach", "10.1.0.1/24", "/etc/passwd"], "/etc/passwd"),
    (&["attach", "10.1.0.1/24", "/no/such/path"], "/no/such/path"),
    (&["attach", "10.1.0.1/24", "999999999"], "999999999"),
    (&["attach", "10.1.0.1/24", "HOST"], "namespace"),
    (&["attach", "10.1.0.1/24"], ""),
    (&["attach", "10.1.0.1/24", "10.1.0.2/16", "CONTAINER"], "overlap"),
    (&["attach", "10.1.0.1/24", "10.1.0.1/24", "CONTAINER"], "twice"),
    (&["attach", "10.32.0.9/16", "CONTAINER"], "overlap"),
    (&["attach", "10.32.0.1/24", "OTHER"], "in use by container"),
    (&["attach", "10.32.0.1/16", "OTHER"], "in use by container"),
    (
        &["attach", "10.1.0.1/24", "10.32.0.1/24", "OTHER"],
        "in use by container",
    ),
    (&["detach", "no-such-container"], "no-such-container"),
    (&["detach", "10.1.0.9/24", "OTHER"], ""),
    (&["connect", "host1;host2"], "host1;host2"),
    (&["connect", "192.168.9"], "four numbers"),
    (&["connect", "host:0"], ""),
    (&["connect"], ""),
    (&["forget", "host1;host2"], "host1;host2"),
    (&["status", "weather"], "weather"),
    (&["flows", "melt"], "melt"),
    (&["no-such-command"], "no-such-command"),
];

fn act(lab: &mut Lab) -> Result<()> {
    let site = Site::create(lab, "host1")?;
    let other = lab.container("other")?;
    let peer = lab.host("host2")?;
    lab.link(&site.host, &peer, ETHERNET)?;
    let host = &site.host;

    judged("launches", |answers| {
        launches(host, answers)?;
        without_privileges(host, answers)?;
        ports_in_use(host, answers)
    })?;
    host.launch(&Launch::plain())?;
    site.attach()?;
    // First, since earlier requests would hide a growth of the memory
    step("noise at the socket", || by_socket::noise(&site))?;
    let words = [
        ("CONTAINER", site.container.namespace().name()),
        ("OTHER", other.namespace().name()),
        ("HOST", host.namespace().name()),
    ];
    judged("commands", |answers| {
        questions(host, &words, answers)?;
        the_same_again(&site, answers)
    })?;
    judged("addresses", |answers| addresses::malformed(lab, host, answers))?;
    judged("second weaved", |answers| second_daemon(host, answers))?;
    step("other protocols at the port", || {
        by_tcp::other_protocols(host, &peer)
    })?;
    step("without its socket", || {
        without_its_socket(host)?;
        host.stop()
    })?;
    judged("damaged state", |answers| damaged_state(host, answers))?;
    judged("turned off", |answers| addresses::turned_off(lab, answers))
}

/// Runs a step, which fails with all of its wrong answers
fn judged(name: &str, act: impl FnOnce(&mut Answers) -> Result<()>) -> Result<()> {
    step(name, || {
        let mut answers = Answers::default();
        act(&mut answers)?;
        answers.finish()
    })
}

fn launches(host: &Host, answers: &mut Answers) -> Result<()> {
    let before = state_of(host)?;
    for (flags, word) in LAUNCHES {
        let launch = flags
            .iter()
            .fold(Launch::plain(), |launch, flag| launch.flag(flag));
        answers.judge(&host.try_launch(&launch)?, word);
    }
    answers.unchanged("a launch that failed", &before, &state_of(host)?);
    Ok(())
}

fn ports_in_use(host: &Host, answers: &mut Answers) -> Result<()> {
    let port = PORT.to_string();
    let taken = host
        .namespace()
        .enter(|| Ok(TcpListener::bind(("0.0.0.0", PORT))?))?;
    answers.judge(&host.try_launch(&Launch::plain())?, &port);
    drop(taken);
    let taken = host
        .namespace()
        .enter(|| Ok(UdpSocket::bind(("0.0.0.0", PORT))?))?;
    answers.judge(&host.try_launch(&Launch::plain())?, &port);
    drop(taken);
    let left: Vec<_> = host.namespace().processes()?;
    if !left.is_empty() {
        answers.fault(format!("a launch that failed left {left:?}"));
    }
    Ok(())
}

fn questions(host: &Host, words: &[(&str, &str)], answers: &mut Answers) -> Result<()> {
    let before = state_of(host)?;
    for (line, word) in QUESTIONS {
        let line: Vec<&str> = line
            .iter()
            .map(|argument| {
                words
                    .iter()
                    .find(|(name, _)| name == argument)
                    .map_or(*argument, |(_, real)| real)
            })
            .collect();
        answers.judge(&host.weavectl(&line)?, word);
    }
    answers.unchanged("questions in vain", &before, &state_of(host)?);
    Ok(())
}

/// Not an error: a container that already has all requested addresses does not change
fn the_same_again(site: &Site, answers: &mut Answers) -> Result<()> {
    let before = state_of(&site.host)?;
    // Without IPv6: the kernel changes the flags of a new link-local address by itself.
    let inside = || site.container.namespace().ip(&["-4", "address", "show"]);
    let addresses = inside()?;
    site.attach()?;
    answers.unchanged("attaching again", &before, &state_of(&site.host)?);
    ensure!(
        inside()? == addresses,
        "attaching again changed {addresses} to {}",
        inside()?
    );
    Ok(())
}

fn second_daemon(host: &Host, answers: &mut Answers) -> Result<()> {
    let before = state_of(host)?;
    let pid = host.weaved_pid()?;
    host.launch(&Launch::plain())?;
    ensure!(host.weaved_pid()? == pid, "a second launch replaced weaved");
    let other = Launch::plain()
        .flag("--port=7783")
        .peer(Ipv4Addr::new(192, 0, 2, 1));
    answers.judge(&host.try_launch(&other)?, "weaved runs without --port=7783");
    // Without weavectl, which would check first: the same state, another socket and port.
    let elsewhere = ["--port", "7783", "--datapath", "weave2"];
    answers.judge(&second(host, &host.state_dir(), &elsewhere)?, "");
    // The same port, another state.
    let other = host.files().join("second-state");
    answers.judge(
        &second(host, &other, &["--datapath", "weave2"])?,
        &PORT.to_string(),
    );
    let socket = host.files().join("second.sock");
    if socket.exists() {
        answers.fault("a launch that failed left its socket".to_owned());
    }
    answers.unchanged("a second weaved", &before, &state_of(host)?);
    ensure!(host.weaved_pid()? == pid, "another weaved answers now");
    Ok(())
}

/// If the files below /run are deleted, weaved creates its socket again, and weavectl waits for it
fn without_its_socket(host: &Host) -> Result<()> {
    let pid = host.weaved_pid()?;
    fs::remove_file(host.socket())?;
    host.launch(&Launch::plain())?;
    ensure!(
        host.weaved_pid()? == pid,
        "a launch replaced a weaved without a socket"
    );
    // The following stop finds it, too.
    fs::remove_file(host.socket())?;
    Ok(())
}

fn second(host: &Host, state: &Path, flags: &[&str]) -> Result<Finished> {
    let [socket, log] = ["second.sock", "second.log"].map(|name| host.files().join(name));
    let paths = [
        ("--socket", &*socket),
        ("--log-file", &*log),
        ("--state-dir", state),
    ];
    let mut words = vec!["launch".to_owned(), "--no-systemd".to_owned()];
    for (flag, path) in paths {
        words.extend([flag.to_owned(), path.to_string_lossy().into_owned()]);
    }
    words.extend(flags.iter().map(|flag| (*flag).to_owned()));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    host.weavectl_elsewhere(&words)
}

/// Copies programs for other users into a memory file system: only root may have access to the build directory
fn without_privileges(host: &Host, answers: &mut Answers) -> Result<()> {
    const SCRIPT: &str = "mount -t tmpfs memory /mnt && cp \"$1\" \"$2\" /mnt && shift 2 && exec \"$@\"";
    const NOBODY: &[&str] = &[
        "setpriv",
        "--reuid=65534",
        "--regid=65534",
        "--clear-groups",
        "--",
    ];
    // Root, as in a container without privileges.
    const NO_POWERS: &[&str] = &["setpriv", "--bounding-set=-all", "--inh-caps=-all", "--"];
    const LAUNCH: &[&str] = &["/mnt/weavectl", "launch", "--no-systemd"];
    let before = state_of(host)?;
    for (who, line, word) in [
        (NOBODY, LAUNCH, "root"),
        (NOBODY, &["/mnt/weaved"][..], "root"),
        (NO_POWERS, &["/mnt/weaved"][..], "CAP_NET_ADMIN"),
    ] {
        let mut command = host.namespace().command("unshare");
        command
            .args(["--mount", "--propagation", "private", "sh", "-c", SCRIPT, "sh"])
            .args([program("weaved")?, program("weavectl")?])
            .args(who)
            .args(line);
        command.arg("--socket").arg(host.socket());
        command.arg("--state-dir").arg(host.state_dir());
        answers.judge(&run(command, DEADLINE)?, word);
    }
    answers.unchanged("a launch without privileges", &before, &state_of(host)?);
    Ok(())
}

fn damaged_state(host: &Host, answers: &mut Answers) -> Result<()> {
    let mut files: Vec<_> = fs::read_dir(host.state_dir())?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_>>()?;
    files.retain(|path| path.is_file());
    let database = files
        .iter()
        .max_by_key(|path| path.metadata().map_or(0, |file| file.len()))
        .context("weaved keeps no file")?;
    let whole = fs::read(database)?;
    let noise: &[u8] = b"this is no database";
    let mut flipped = whole.clone();
    flipped.iter_mut().take(512).for_each(|byte| *byte = !*byte);
    for (name, damage) in [
        ("noise", noise.to_vec()),
        ("flipped", flipped),
        ("cut", whole[..whole.len() / 3].to_vec()),
    ] {
        fs::write(database, &damage)?;
        let word = database
            .file_name()
            .map(|name| name.to_string_lossy())
            .unwrap_or_default();
        answers.judge(&host.try_launch(&Launch::plain())?, &word);
        if fs::read(database)? != damage {
            answers.fault(format!("a damaged state file ({name}) was written to"));
        }
    }
    fs::write(database, &whole)?;
    host.launch(&Launch::plain())
        .context("with the whole state file again")?;
    host.stop()
}
