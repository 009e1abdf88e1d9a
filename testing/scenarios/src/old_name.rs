//! Scripts and HTTP clients that were written for Weave Net.

use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use lab::topology::{Host, Lab};
use lab::weave::{MEETING, program, usual_path};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "weave-net-scripts",
    "weave and the HTTP API have the output and the exit statuses of Weave Net, and leave other machines alone",
    act,
);

const LAUNCH: &str = "weave launch --no-systemd --no-docker --log-file $files/weaved.log";

/// Commands with their exit status and their output
type Steps<'a> = &'a [(&'a str, i32, &'a str)];

const NOTHING_TO_DO: Steps<'_> = &[
    ("weave ps c1 nobody", 0, ""),
    ("weave ps | cut -d' ' -f1", 0, "weave:expose\n"),
    ("weave detach c1 2>&1", 0, ""),
    ("weave detach 10.2.1.1/24 c1", 0, "10.2.1.1\n"),
    ("weave hide 10.2.1.2/24", 0, "10.2.1.2\n"),
    ("weave forget 192.0.2.9", 0, ""),
    ("weave dns-remove 10.2.1.3 -h gone.weave.local", 0, ""),
    ("weave dns-lookup gone", 0, ""),
    ("weave rmpeer gone", 0, "0 IPs taken over from gone\n"),
    ("weave status ipam", 0, ""),
    ("weave detach nobody", 1, ""),
    ("weave attach nobody", 1, ""),
    ("weave dns-remove nobody", 1, ""),
    ("weave status nothing", 1, ""),
    ("weavectl dns-lookup gone", 4, ""),
];

const OUTPUT: Steps<'_> = &[
    ("weave version | cut -d' ' -f1", 0, "weave\nweave\n"),
    (
        "weave attach net:default 10.2.1.1/24 c1 | cut -d' ' -f2",
        0,
        "10.2.1.1\n",
    ),
    (
        "weave detach c1 >/dev/null; weave ps c1 | cut -d' ' -f1,3-",
        0,
        "c1 10.2.1.1/24\n",
    ),
    ("weave detach c1", 0, ""),
    (
        "weave detach c1 2>&1",
        0,
        "weavectl: warning: c1 keeps 10.2.1.1/24 outside the default subnet; \
         to remove all addresses, run: weavectl detach c1\n",
    ),
    (
        "weave expose 10.32.0.9/12 10.2.1.2/24 >/dev/null; weave hide",
        0,
        "10.32.0.9\n",
    ),
    (
        "weave hide 2>&1",
        0,
        "weavectl: warning: this host keeps 10.2.1.2/24 outside the default subnet; \
         to remove all addresses, run: weavectl hide\n",
    ),
    ("weave hide 10.2.1.2/24 2>&1; weave hide 2>&1", 0, "10.2.1.2\n"),
    ("weave status | grep -c Status:", 0, "1\n"),
    (
        "weave status | grep -oP '(?<= Name: ).*(?=\\()'",
        0,
        "00:00:00:00:00:01\n",
    ),
    (
        "weave status dns | awk '{print $1, $2, $4}'",
        0,
        "c1 10.2.1.1 00:00:00:00:00:01\n",
    ),
    (
        "weave status connections | awk '{print $1, $3}'",
        0,
        "<- established\n",
    ),
    (
        "weave report -f '{{len .Router.Peers}} {{.DNS.Domain}}'",
        0,
        "2 weave.local.",
    ),
    (
        "weave report -f '{{range .DNS.Entries}}{{.Hostname}}{{end}}'",
        0,
        "c1.weave.local.",
    ),
    ("weave report -f '{{.Nothing}}'", 1, ""),
    ("weave report | grep -c '^  \"\\(Router\\|status\\)\"'", 0, "2\n"),
    (
        "ip link add br9 type bridge; ip address add 192.0.2.9/24 dev br9; DOCKER_BRIDGE=br9 weave docker-bridge-ip",
        0,
        "192.0.2.9\n",
    ),
];

const OTHER_MACHINE: Steps<'_> = &[
    ("DOCKER_HOST=tcp://198.51.100.2:2375 weave reset", 1, ""),
    ("DOCKER_HOST=ssh://198.51.100.2 weave stop", 1, ""),
    (
        "DOCKER_HOST=ssh://198.51.100.2 weave --local dns-lookup c1",
        0,
        "10.2.1.1\n",
    ),
    (
        "DOCKER_HOST=tcp://192.0.2.9:2375 weave dns-lookup c1",
        0,
        "10.2.1.1\n",
    ),
    (
        "DOCKER_HOST=ssh://198.51.100.2 weavectl dns-lookup c1 2>&1 | grep -c 'acts on this host'",
        0,
        "1\n",
    ),
];

const READING: Steps<'_> = &[
    ("http /status | grep -c 'Status: ready'", 0, "1\n"),
    (
        "test \"$(http /status/peers)\" = \"$(weave status peers)\"",
        0,
        "",
    ),
    ("http /report | grep -c '\"RangeNumIPs\": 1048576'", 0, "1\n"),
    (
        "http /ip",
        0,
        r#"{"owned":[{"addrs":["10.2.1.1/24"],"containerid":"c1"}]}"#,
    ),
    ("code /connect -d peer=192.0.2.7", 0, "404"),
    ("code /ip/a -X POST", 0, "405"),
    ("code /report -A Mozilla/5.0 -H 'Host: rebound.example'", 0, "403"),
    (
        "curl -sf --noproxy '*' 127.0.0.1:6782/metrics | grep -c ^weave_ipam_unreachable_percentage",
        0,
        "1\n",
    ),
];

const CHANGING: Steps<'_> = &[
    (
        "http /ip/a/10.32.7.0/24 -X POST | tee $files/a | grep -c '^10\\.32\\.7\\..*/24$'",
        0,
        "1\n",
    ),
    ("http /ip/a/10.32.7.0/24 -X POST | cmp - $files/a", 0, ""),
    ("code /ip/b/$(cat $files/a) -X PUT", 0, "400"),
    ("code /ip/c1 -X DELETE", 0, "400"),
    ("code /name/c1/10.2.1.1 -X PUT -d fqdn=web.weave.local", 0, "204"),
    (
        "code /connect -d peer=192.0.2.7 -H 'Origin: https://page.example'",
        0,
        "403",
    ),
    ("code /connect -d peer=:99", 0, "400"),
    (
        "http /connect -d peer=192.0.2.7 -d peer=192.0.2.8; http /forget -d peer=192.0.2.8; weave status targets",
        0,
        "192.0.2.7\n",
    ),
    (
        "code /expose/10.2.1.2/24 -X POST; ip -4 -o address | grep -c 10.2.1.2/24",
        0,
        "2041\n",
    ),
    ("http /peer/gone -X DELETE", 0, "0 IPs taken over from gone\n"),
];

const AFTER_A_RESTART: Steps<'_> = &[
    ("http /ip/a | cmp - $files/a", 0, ""),
    ("dig +short @127.0.0.1 -p 6753 web.weave.local", 0, "10.2.1.1\n"),
    (
        "code /name/c1 -X DELETE; dig +short @127.0.0.1 -p 6753 web.weave.local",
        0,
        "204",
    ),
    (
        "code /ip/a -X DELETE; code /ip/a -X DELETE; http /ip/a",
        0,
        "204400",
    ),
    ("weave stop; weave stop", 0, ""),
    ("weave reset", 1, ""),
    ("weave reset --force >/dev/null; weave reset", 0, ""),
];

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let container = lab.container("c1")?;
    let follow = |host, steps: Steps<'_>| follow(host, container.namespace().name(), steps);
    for host in [&host1, &host2] {
        symlink(program("weavectl")?, host.files().join("weave"))?;
        follow(host, &[("weave reset; weave stop", 0, "")])?;
    }
    let launch = |host, flags: &str| {
        follow(
            host,
            &[(&format!("{LAUNCH} --nickname {host} {flags} >/dev/null"), 0, "")],
        )
    };
    launch(&host1, "--name ::1")?;
    follow(&host1, NOTHING_TO_DO)?;
    launch(&host2, &host1.address()?.to_string())?;
    host1.wait_path(&host2, usual_path(), MEETING)?;
    host1.wait_peers(2, 2, MEETING)?;
    for steps in [OUTPUT, OTHER_MACHINE, READING] {
        follow(&host1, steps)?;
    }
    for steps in [CHANGING, AFTER_A_RESTART] {
        follow(&host1, &[("weave stop", 0, "")])?;
        launch(&host1, "--name ::1 --http-addr 127.0.0.1:6784 --resume")?;
        host1.wait_path(&host2, usual_path(), MEETING)?;
        follow(&host1, steps)?;
    }
    Ok(())
}

/// Runs commands in which `c1` stands for the container
fn follow(host: &Host, container: &str, steps: Steps<'_>) -> Result<()> {
    let shell = format!(
        "files={}; PATH=$files:$PATH; export WEAVE_SOCKET={} WEAVE_STATE_DIR={}
         http() {{ path=$1; shift; curl -s --noproxy '*' \"$@\" 127.0.0.1:6784$path; }}
         code() {{ http \"$@\" -o /dev/null -w '%{{http_code}}'; }}",
        host.files().display(),
        host.socket().display(),
        host.state_dir().display()
    );
    for (line, status, output) in steps {
        let finished = host.shell(&format!("{shell}\n{}", line.replace("c1", container)))?;
        ensure!(
            finished.status.code() == Some(*status) && finished.stdout == output.replace("c1", container),
            "{line}: expected status {status} and {output:?}: {finished}"
        );
    }
    Ok(())
}
