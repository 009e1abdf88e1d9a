//! A shortage of descriptors or of socket buffers is counted, and leaves nothing behind.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::DropReason;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;
use nix::sys::signal::Signal;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "shortages",
    "a repair without descriptors is repeated, and datagrams beyond a socket's buffer are counted",
    act,
)
.on(Kernel::AnyInAll);

/// Less than the interval of complete checks
const DEADLINE: Duration = Duration::from_secs(25);
const DNS_PORT: u16 = 5353;

fn act(lab: &mut Lab) -> Result<()> {
    let (host, container) = (lab.host("host1")?, lab.container("c1")?);
    let launch = Launch::plain().flag("--sleeve-threads=1");
    host.launch(&launch.flag(&format!("--dns-listen-address=127.0.0.1:{DNS_PORT}")))?;
    host.attach(&container, &["10.32.0.1/24"])?;
    repair_without_descriptors(&host, &container)?;
    overflow(&host, 6783, DropReason::SleeveReceiveFull)?;
    overflow(&host, DNS_PORT, DropReason::DnsReceiveFull)
}

fn repair_without_descriptors(host: &Host, container: &Container) -> Result<()> {
    let pid = host.weaved_pid()?.to_string();
    let limit = |option| host.namespace().run(&["prlimit", "--pid", &pid, option])?.ok();
    let log = || std::fs::read_to_string(host.log_file());
    // poll(2) fails for more descriptors than the limit.
    limit("--nofile=16:")?;
    container
        .namespace()
        .ip(&["link", "delete", Container::INTERFACE])?;
    wait_until("a repair has failed", DEADLINE, || {
        Ok(log()?.contains("cannot check"))
    })?;
    limit("--nofile=1024:")?;
    wait_until("the container has its address again", DEADLINE, || {
        Ok(container.namespace().ip(&["address"])?.contains("10.32.0.1/24"))
    })?;
    ensure!(
        !log()?.contains("cut off"),
        "a failed check has changed a verdict"
    );
    Ok(())
}

fn overflow(host: &Host, port: u16, reason: DropReason) -> Result<()> {
    let socket = host.namespace().enter(|| Ok(UdpSocket::bind("127.0.0.1:0")?))?;
    host.signal_weaved(Signal::SIGSTOP)?;
    let datagram = vec![0xff; 60_000];
    let sent = (0..600).try_for_each(|_| socket.send_to(&datagram, ("127.0.0.1", port)).map(drop));
    host.signal_weaved(Signal::SIGCONT)?;
    sent?;
    wait_until("the status has the drops that ss shows", DEADLINE, || {
        let shown = host
            .namespace()
            .output(&["ss", "-uamn", &format!("sport = :{port}")])?;
        let counted = host.status()?.drops.get(&reason).copied();
        Ok(counted.is_some_and(|count| shown.contains(&format!(",d{count})"))))
    })?;
    Ok(())
}
