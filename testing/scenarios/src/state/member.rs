//! Checks that stop a first launch only warn a member.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

use anyhow::{Result, ensure};
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "state-of-a-member",
    "a new route and taken ports stop a first launch, but not a member, and check reports them",
    act,
);

const DNS: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 5300);
const METRICS: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 6782);

fn act(lab: &mut Lab) -> Result<()> {
    let [site, router] = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let (host, namespace) = (&site.host, site.host.namespace());
    let launch = Launch::plain()
        .flag("--dns-listen-address=127.0.0.1:5300")
        .flag("--metrics-address=127.0.0.1:6782");
    let via = router.host.address()?.to_string();
    let route = |verb| namespace.ip(&["route", verb, "10.0.0.0/8", "via", &via]);
    let take_dns = || namespace.enter(|| Ok(UdpSocket::bind(DNS)?));
    let take_metrics = || namespace.enter(|| Ok(TcpListener::bind(METRICS)?));
    let refused = |launch: &Launch, cause: &str| {
        let error = host.try_launch(launch)?.refused()?;
        ensure!(error.contains(cause), "{error}");
        Ok(())
    };
    let reports = |finding: &str| {
        wait_until(&format!("check reports {finding}"), PATIENCE, || {
            Ok(host.weavectl(&["check"])?.stdout.contains(finding))
        })
    };

    route("add")?;
    refused(&launch, "overlaps 10.0.0.0/8")?;
    route("delete")?;
    take_dns().and_then(|_taken| refused(&launch, "127.0.0.1:5300 is in use"))?;
    take_metrics().and_then(|_taken| refused(&launch, "another program listens there"))?;

    host.launch(&launch)?;
    let address = host.attach_any(&site.container, &[])?;
    route("add")?;
    reports("the route to 10.0.0.0/8")?;
    host.stop()?;
    let taken = (take_dns()?, take_metrics()?);
    refused(
        &Launch::plain()
            .flag("--dns-listen-address=127.0.0.1:5301")
            .flag("--metrics-address=0.0.0.0:6782"),
        "another program",
    )?;
    host.launch(&launch)?;
    ensure!(
        host.attach_any(&site.container, &[])? == address,
        "the range has changed"
    );
    reports("127.0.0.1:5300 is in use")?;
    reports("another program listens there")?;
    drop(taken);
    Ok(())
}
