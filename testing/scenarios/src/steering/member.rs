//! A container that notes all its frames, and the questions that these answer.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::judge::frames::Eavesdropper;
use lab::namespace::Namespace;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, PATIENCE, scaled, wait_for, wait_until};
use nix::net::if_::if_nametoindex;
use socket2::SockRef;

pub(super) const PREFIX: &str = "--ipv6-prefix=fd00:77::/96";
pub(super) const GROUPS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(239, 1, 2, 3)),
    IpAddr::V6(Ipv6Addr::new(0xff05, 0, 0, 0, 0, 0, 0, 0x4242)),
];
pub(super) const PORT: u16 = 4242;

/// Time for the copies of a frame after the first one
const LINGER: Duration = Duration::from_millis(150);

/// Length of a datagram to a group, which tells it from heartbeats on an encrypted wire
pub(super) const LENGTH: usize = 777;

pub(super) struct Member {
    pub(super) name: &'static str,
    pub(super) container: Container,
    pub(super) address: Ipv4Addr,
    pub(super) frames: Eavesdropper,
}

impl Member {
    pub(super) fn attach(lab: &mut Lab, host: &Host, name: &'static str, address: &str) -> Result<Self> {
        let container = lab.container(name)?;
        host.attach(&container, &[address])?;
        let given = container.namespace().addresses(Container::INTERFACE)?.concat();
        Ok(Self {
            name,
            address: given.parse::<ipnetwork::Ipv4Network>()?.ip(),
            frames: Eavesdropper::open(container.namespace())?,
            container,
        })
    }

    pub(super) fn namespace(&self) -> &Namespace {
        self.container.namespace()
    }

    /// Runs `ip` for its interface
    pub(super) fn ip(&self, line: &str) -> Result<String> {
        self.namespace().ip(&Vec::from_iter(
            line.split(' ').chain(["dev", Container::INTERFACE]),
        ))
    }

    pub(super) fn join(&self, group: IpAddr) -> Result<UdpSocket> {
        self.namespace().enter(|| {
            let socket = UdpSocket::bind((group, PORT))?;
            match group {
                IpAddr::V4(group) => socket.join_multicast_v4(&group, &self.address)?,
                IpAddr::V6(group) => {
                    socket.join_multicast_v6(&group, if_nametoindex(Container::INTERFACE)?)?
                }
            }
            Ok(socket)
        })
    }

    /// Returns a socket whose datagrams go to a group
    pub(super) fn speaker(&self, group: IpAddr) -> Result<UdpSocket> {
        let socket = self.namespace().enter(|| {
            let socket = UdpSocket::bind((model::unspecified_like(group), 0))?;
            if group.is_ipv6() {
                SockRef::from(&socket).set_multicast_if_v6(if_nametoindex(Container::INTERFACE)?)?;
            }
            Ok(socket)
        })?;
        socket.connect(SocketAddr::new(group, PORT))?;
        Ok(socket)
    }

    /// Waits until its datagrams to a group reach exactly these ones among some containers
    pub(super) fn is_heard_by(&self, group: IpAddr, others: &[&Self], expected: &[&str]) -> Result<()> {
        let speaker = self.speaker(group)?;
        let send = || Ok(speaker.send(&[b'm'; LENGTH]).map(drop)?);
        reaches_only(
            &format!("multicast to {group}"),
            others,
            expected,
            send,
            |frame| frame.ends_with(&[b'm'; LENGTH]),
        )
    }
}

/// Returns an address, and the one that is derived from it
pub(super) fn both_versions(address: Ipv4Addr) -> [IpAddr; 2] {
    [
        address.into(),
        Ipv6Addr::from_bits(0xfd00_0077 << 96 | u128::from(address.to_bits())).into(),
    ]
}

/// Has a namespace look for a neighbor anew, and waits until its kernel knows it
pub(super) fn resolve(from: &Namespace, target: IpAddr) -> Result<()> {
    let text = target.to_string();
    from.ip(&["neighbor", "flush", "to", &text])?;
    let socket = from.enter(|| Ok(UdpSocket::bind((model::unspecified_like(target), 0))?))?;
    let is_known = || {
        socket.send_to(&[], (target, 9))?;
        Ok(from.ip(&["neighbor", "show", &text])?.contains("lladdr"))
    };
    wait_until(&format!("{} finds {target}", from.name()), PATIENCE, is_known).map(drop)
}

/// Waits until the requests of a namespace for an address are answered, and reach exactly these containers
pub(super) fn asks_only(
    from: &Namespace,
    target: IpAddr,
    others: &[&Member],
    expected: &[&str],
) -> Result<()> {
    let mut is_first = true;
    let ask = || {
        // A quick repetition would be flooded.
        if !std::mem::take(&mut is_first) {
            std::thread::sleep(Duration::from_secs(3));
        }
        resolve(from, target)
    };
    reaches_only(
        &format!("a request for {target}"),
        others,
        expected,
        ask,
        |frame| asks_for(frame, target),
    )
}

pub(super) fn asks_for(frame: &[u8], target: IpAddr) -> bool {
    let has = |offset: usize, bytes: &[u8]| frame.get(offset..).is_some_and(|rest| rest.starts_with(bytes));
    match target {
        IpAddr::V4(target) => has(12, &[8, 6]) && has(20, &[0, 1]) && has(38, &target.octets()),
        IpAddr::V6(target) => has(12, &[0x86, 0xdd]) && has(54, &[135]) && has(62, &target.octets()),
    }
}

pub(super) fn reaches_only(
    what: &str,
    others: &[&Member],
    expected: &[&str],
    mut send: impl FnMut() -> Result<()>,
    is_it: impl Fn(&[u8]) -> bool,
) -> Result<()> {
    let expected = BTreeSet::from_iter(expected.iter().copied());
    let look = || {
        for other in others {
            other.frames.take();
        }
        send()?;
        std::thread::sleep(scaled(LINGER));
        let reached = others
            .iter()
            .filter(|other| other.frames.take().iter().any(|frame| is_it(frame)));
        let reached = BTreeSet::from_iter(reached.map(|other| other.name));
        ensure!(reached == expected, "it reaches {reached:?}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("{what} reaches {expected:?}"), PATIENCE, look).map(drop)
}
