//! Exit codes of commands, and the output that scripts parse, in the life of one host.

use anyhow::{Context as _, Result};
use lab::command::{DEADLINE, Finished, run};
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING};
use releases::Facts;

use self::Step::{Code, Output, Usage};
use super::Programs;

/// A command line; it is part of a fact, so later versions may only add steps
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Its exit code counts, in the versions that have the command
    Code(&'static str),
    /// Its standard output counts as well
    Output(&'static str),
    /// Its exit code counts, and no version accepts it
    Usage(&'static str),
}

const CHECK: &str = "weavectl status --check";

const STOPPED: &[Step] = &[
    Usage("weavectl no-such-command"),
    Usage("weavectl status --no-such-flag"),
    Usage("weavectl status --format=xml"),
    Usage("weavectl attach"),
    Usage("weaved --no-such-flag"),
    Usage("weaved --port=none"),
    Usage("weave-docker --no-such-flag"),
    Code("weavectl version"),
    Code("weavectl genkey"),
    Code("weavectl status"),
    Code(CHECK),
    Code("weavectl ps"),
    Code("weavectl ipam reservations"),
    Code("weavectl route ls"),
    Code("weavectl stop"),
    Code("weavectl reset"),
    Code("weave status"),
    Code("weave stop"),
];

/// Gives the host a LAN to which it can advertise a route
const LAN: &str = "ip link add lan up type veth peer name lan-switch && ip link set lan-switch up &&
    ip address add 198.51.100.1/24 dev lan";

/// `ONE` and `TWO` stand for containers
const RUNNING: &[Step] = &[
    Code("weavectl version"),
    Code("weavectl status"),
    Code(CHECK),
    Code("weavectl report"),
    Code("weavectl flows dump"),
    Code("weavectl ipam prime"),
    Output("weavectl attach 10.32.1.1/24 ONE"),
    Output("weavectl attach 10.32.2.1/24 ONE"),
    Output("weavectl attach net:10.32.3.0/24 TWO"),
    Code("weavectl attach 10.32.1.1/24 TWO"),
    Code("weavectl attach 10.32.1.1/33 TWO"),
    Code("weavectl attach net:10.99.0.0/24 TWO"),
    Code("weavectl attach no-such-container"),
    Code("weavectl ps"),
    Code("weavectl ps ONE"),
    Code("weavectl ps no-such-container"),
    Code("weavectl why ONE no-such-container"),
    Output("weavectl dns-add 10.0.5.7 -h db"),
    Output("weavectl dns-lookup db"),
    Output("weavectl dns-lookup no-such-name"),
    Code("weavectl dns-add 10.0.5.7 -h no..name"),
    Code("weavectl dns-remove 10.0.5.7 -h db"),
    Code("weavectl dns-remove 10.0.5.7 -h no-such-name"),
    Output("weavectl expose 10.32.4.1/24"),
    Output("weavectl hide 10.32.4.1/24"),
    Code("weavectl hide 10.32.4.2/24"),
    Output("weavectl detach 10.32.2.1/24 ONE"),
    Code("weavectl detach 10.32.9.9/24 ONE"),
    Output("weavectl detach ONE"),
    Code("weavectl detach no-such-container"),
    Code("weavectl connect 127.0.0.1:7000"),
    Code("weavectl connect 127.0.0.1:port"),
    Output("weavectl status targets --format=json"),
    Code("weavectl forget 127.0.0.1:7000"),
    Code("weavectl forget 127.0.0.1:7001"),
    Code("weavectl rmpeer no-such-host"),
    Code("weavectl ping no-such-host"),
    Code("weavectl perf no-such-host"),
    Code("weavectl config --settings"),
    Output("weavectl policy list --format=json"),
    Code("weavectl policy apply -f /no-such-file"),
    Code("weavectl policy delete no-such-policy"),
    Code("weavectl policy label TWO app=web"),
    Code("weavectl policy label no-such-container app=web"),
    Code("weavectl policy label TWO --from-runtime"),
    Code("weavectl policy apply --dry-run -f /no-such-file"),
    Output("weavectl network ls --format=json"),
    Code("weavectl network inspect no-such-network"),
    Code("weavectl network rm no-such-network"),
    Code("weave status"),
    Code("weave version"),
    Code("weave report"),
    Output("weave status targets"),
    Output("weave ps no-such-container"),
    Output("weave attach 10.32.1.1/24 ONE"),
    Output("weave detach ONE"),
    Output("weave detach 10.32.1.1/24 ONE"),
    Output("weave detach 10.32.9.9/24 ONE"),
    Code("weave attach no-such-container"),
    Code("weave detach no-such-container"),
    Output("weave expose 10.32.4.1/24"),
    Output("weave hide"),
    Output("weave hide 10.32.4.1/24"),
    Output("weave dns-lookup no-such-name"),
    Code("weave dns-remove 10.0.5.7 -h no-such-name.weave.local"),
    Code("weave forget 127.0.0.1:7001"),
    Output("weave rmpeer no-such-host"),
    Output("weavectl ipam reservations --format=json"),
    Output("weavectl ipam reserve db 10.32.5.1/24"),
    Output("weavectl ipam reserve queue net:10.32.6.0/24"),
    Code("weavectl ipam reserve db 10.32.5.2/24"),
    Code("weavectl ipam reserve other 10.32.5.1/24"),
    Code("weavectl ipam reservations"),
    Output("weavectl attach name:db ONE"),
    Code("weavectl attach name:db TWO"),
    Code("weavectl attach name:no-such-name TWO"),
    Output("weavectl detach name:db ONE"),
    Code("weavectl ipam release db queue"),
    Code("weavectl ipam release no-such-name"),
    Output("weavectl route ls --format=json"),
    Code("weavectl restart --accept-routes=198.51.100.0/24"),
    Code("weavectl route advertise 198.51.100.0/24"),
    Code("weavectl route advertise 198.51.100.0/24 --selector=app=web --source=198.51.100.100"),
    Code("weavectl route advertise 203.0.113.0/24"),
    Code("weavectl route advertise 0.0.0.0/0"),
    Code("weavectl route ls"),
    Code("weavectl route withdraw 198.51.100.0/24 --selector=app=web"),
    Code("weavectl route withdraw 198.51.100.0/24"),
    Code("weavectl route withdraw 203.0.113.0/24"),
    Code("weavectl restart"),
    Code("weavectl stop"),
];

pub(super) fn facts(lab: &mut Lab, programs: &Programs) -> Result<Facts> {
    let containers = [lab.container("one")?, lab.container("two")?];
    let [one, two] = containers
        .each_ref()
        .map(|container| container.namespace().name());
    let steps = |state: &str, steps: &[Step], facts: &mut Facts| -> Result<()> {
        for step in steps {
            let (Code(text) | Output(text) | Usage(text)) = step;
            let line = text.replace("ONE", one).replace("TWO", two);
            let finished = run(programs.command(&line)?, DEADLINE)?;
            let is_unknown = || anyhow::Ok(!finished.status.success() && programs.help(&line)?.is_none());
            if !matches!(step, Usage(_)) && is_unknown()? {
                continue;
            }
            facts.insert(format!("{state}: {text} {}", exit(&finished)?));
            if matches!(step, Output(_)) {
                facts.insert(format!("{state}: {text} prints {:?}", finished.stdout));
            }
        }
        Ok(())
    };
    programs.host.sh(LAN)?;
    programs.host.namespace().sysctl("ipv4/ip_forward", "1")?;
    let launch = Launch::plain().version(programs.version);
    let mut facts = Facts::new();
    steps("stopped", STOPPED, &mut facts)?;
    for state in ["stopped", "running"] {
        let finished = programs.host.try_launch(&launch)?;
        facts.insert(format!("{state}: weavectl launch {}", exit(&finished)?));
    }
    steps("running", RUNNING, &mut facts)?;
    programs.host.launch(&launch)?;
    steps("running", &[Code("weavectl reset")], &mut facts)?;
    if programs.help(CHECK)?.is_some() {
        programs
            .host
            .launch(&launch.flag("--dns-listen-address=192.0.2.53"))?;
        wait_until("the missing address degrades the host", MEETING, || {
            Ok(!run(programs.command(CHECK)?, DEADLINE)?.status.success())
        })?;
        steps("degraded", &[Code(CHECK), Code("weavectl status")], &mut facts)?;
    }
    Ok(facts)
}

fn exit(finished: &Finished) -> Result<String> {
    let code = finished.status.code().with_context(|| finished.to_string())?;
    Ok(format!("exits with {code}"))
}
