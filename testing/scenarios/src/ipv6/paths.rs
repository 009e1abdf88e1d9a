//! IPv6 of isolated containers on each path between hosts.

use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Context, Result};
use lab::ipv6::IpVersion::{self, V6};
use lab::judge::ping::Ping;
use lab::judge::transfer;
use lab::requirement::Kernel;
use lab::topology::{Container, ETHERNET, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, usual_path};
use model::PathKind;

use super::{PATIENCE, attach};
use crate::policies::{apply, only};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "ipv6-paths",
    "isolated containers exchange large IPv6 packets over both underlays, sealed, and on paths around an \
     MTU of 1280",
    act,
)
.on(Kernel::Any);

/// A prefix with a random global ID, as networks have it: the kernel's VXLAN device answers some oversize fragments to
/// the lab's usual prefix, which is mostly zeros, and none to this one
const PREFIX: Ipv6Addr = Ipv6Addr::new(0xfd5c, 0x9e21, 0xb7a4, 0, 0, 0, 0, 0);

/// MTU of the underlay that is too small for the containers on each kind of path, and still allows fastdp
const NARROW: u16 = 1400;

fn act(lab: &mut Lab) -> Result<()> {
    for (number, (underlay, password)) in [
        (IpVersion::V4, None),
        (V6, None),
        (IpVersion::V4, Some("a long password of the lab")),
    ]
    .into_iter()
    .enumerate()
    {
        let names = ["near", "far"].map(|name| format!("{name}{number}"));
        let [near, far] = lab.hosts_on_segment([&names[0], &names[1]])?;
        let mut launch = Launch::plain().flag(&format!("--ipv6-prefix={PREFIX}/96"));
        if let Some(password) = password {
            launch = launch.password(password);
        }
        for host in [&near, &far] {
            host.add_ipv6()?;
            host.launch(
                &launch
                    .clone()
                    .flag(&format!("--host={}", underlay.of(host.address()?))),
            )?;
        }
        near.ctl(&["connect", &underlay.at(far.address()?, 6783).to_string()])?;
        let path = if password.is_some() {
            PathKind::Sleeve
        } else {
            usual_path()
        };
        near.wait_path(&far, path, PATIENCE)?;
        let names = ["web", "db"].map(|name| format!("{name}{number}"));
        let (web, _address) = attach(lab, &near, &names[0])?;
        let (db, address) = attach(lab, &far, &names[1])?;
        apply(&near, &[only(&names[0], &names[1]), only("nobody", &names[0])])?;
        let address = Ipv6Addr::from_bits(PREFIX.to_bits() | u128::from(address.to_bits())).into();
        for mtu in [ETHERNET, NARROW, 1350, 1330, 1329, 1000] {
            if underlay == V6 && mtu < 1280 {
                continue;
            }
            near.change_mtu(&far, mtu)?;
            far.change_mtu(&near, mtu)?;
            if mtu == NARROW {
                // Otherwise the sleeve could carry the packets that the kernel's path loses.
                near.wait_connection(&far, &format!("narrow, by {path}"), PATIENCE, |connection| {
                    connection.path == Some(path) && connection.mtu.is_some_and(|mtu| mtu < NARROW)
                })?;
            }
            carries(&web, &db, address, mtu)
                .with_context(|| format!("over {underlay:?} with {password:?} and an MTU of {mtu}"))?;
        }
        near.stop()?;
        far.stop()?;
    }
    Ok(())
}

/// Sends fragments, and a stream that begins without a known path MTU
fn carries(client: &Container, server: &Container, address: IpAddr, mtu: u16) -> Result<()> {
    let is_answered = || -> Result<bool> {
        let echo = Ping::to(address).payload(4000).count(1);
        Ok(echo.run(client.namespace())?.lost() == 0)
    };
    wait_until("a large echo", PATIENCE, is_answered)?;
    if mtu == NARROW {
        wait_until("the sender of fragments knows the MTU", PATIENCE, || {
            let route = client.namespace().ip(&["route", "get", &address.to_string()])?;
            let mut words = route.split_whitespace().skip_while(|word| *word != "mtu");
            let known: Option<u16> = words.nth(1).map(str::parse).transpose()?;
            Ok(is_answered()? && known.is_some_and(|known| known < NARROW))
        })?;
    }
    client.namespace().ip(&["-6", "route", "flush", "cache"])?;
    transfer::tcp(
        client.namespace(),
        server.namespace(),
        address,
        &transfer::pattern(1 << 20),
        PATIENCE,
    )
    .map(drop)
}
