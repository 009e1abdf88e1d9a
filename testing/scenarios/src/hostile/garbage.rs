//! Random data on every port, from an unknown address.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::judge::sockets;
use lab::judge::transfer::{pattern, speak};
use lab::site::{launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, PORT, VXLAN_PORT, usual_path};

use super::unharmed;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario =
    Scenario::new("hostile-garbage", "random data on every port has no effect", act);

/// Datagrams to each of the two ports
const DATAGRAMS: usize = 5000;
/// Capacity of the port's queue, with large datagrams included
const BATCH: usize = 100;
/// Maximum growth of weaved's memory in kB: the allocator keeps some of the large buffers
const GROWTH: u64 = 8 * 1024;

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let stranger = lab.host("stranger")?;
    // The host is linked, but not a member: no host knows its address.
    lab.link(&stranger, &sites[1].host, ETHERNET)?;
    let [site1, site2] = &sites;
    let path = usual_path();
    launch_and_attach(&sites, &Launch::plain(), path)?;
    ping_all_pairs(&sites)?;
    let pid = site2.host.weaved_pid()?;
    let before = site2.host.weaved_kilobytes()?;

    let full = sockets::udp(site2.host.namespace(), PORT)?.dropped;
    let counted = unharmed(site1, site2, || to_port(&stranger, &site2.host, PORT))?;
    let full = sockets::udp(site2.host.namespace(), PORT)?.dropped - full;
    println!("{DATAGRAMS} to the sleeve are counted as {counted:?}, and {full} by the kernel");
    let sum: u64 = counted.values().sum();
    ensure!(
        sum + full >= DATAGRAMS as u64,
        "{DATAGRAMS} sent, {sum} and {full} counted"
    );

    let counted = unharmed(site1, site2, || to_port(&stranger, &site2.host, VXLAN_PORT))?;
    println!("{DATAGRAMS} to the VXLAN port are counted as {counted:?}");
    ensure!(!counted.is_empty(), "garbage by VXLAN is not counted");

    unharmed(site1, site2, || by_tcp(&stranger, &site2.host))?;
    let after = site2.host.weaved_kilobytes()?;
    println!("weaved went from {before} kB to {after} kB");
    ensure!(
        after <= before + GROWTH,
        "weaved has grown from {before} kB to {after} kB"
    );
    ensure!(site2.host.weaved_pid()? == pid, "weaved has restarted");
    Ok(())
}

/// Sends at the speed of the receiver: datagrams dropped by a full queue would test nothing
fn to_port(stranger: &Host, host: &Host, port: u16) -> Result<()> {
    let to = SocketAddrV4::new(host.address_for(stranger)?, port);
    let all = datagrams(port == VXLAN_PORT);
    for batch in all.chunks(BATCH) {
        speak(stranger.namespace(), Ipv4Addr::UNSPECIFIED, to, batch)?;
        wait_for("the queue is empty", PATIENCE, || {
            let waiting = sockets::udp(host.namespace(), port)?.waiting;
            Ok(match waiting {
                0 => Look::Done(()),
                bytes => Look::NotYet(format!("{bytes} bytes wait")),
            })
        })?;
    }
    Ok(())
}

/// Noise of sizes from zero to 65,000 bytes, most of them of one packet; every other one may begin with a VXLAN
/// header
fn datagrams(with_headers: bool) -> Vec<Vec<u8>> {
    let noise = pattern(65_000 + DATAGRAMS);
    let sizes = pattern(2 * DATAGRAMS);
    let (sizes, _rest) = sizes.as_chunks();
    let sizes = sizes.iter().map(|pair| usize::from(u16::from_be_bytes(*pair)));
    let datagram = |(number, drawn): (usize, usize)| {
        let size = match number % 50 {
            0 => 0,
            1 => 65_000,
            2 => drawn % 65_000,
            3..=6 => drawn % 20,
            _ => drawn % 1473,
        };
        let mut bytes = noise.get(number..number + size).unwrap_or_default().to_vec();
        if with_headers && number % 2 == 1 {
            for (place, byte) in bytes.iter_mut().zip([8, 0, 0, 0]) {
                *place = byte;
            }
        }
        bytes
    };
    sizes.enumerate().map(datagram).collect()
}

fn by_tcp(stranger: &Host, host: &Host) -> Result<()> {
    let to = SocketAddr::from((host.address_for(stranger)?, PORT));
    stranger.namespace().enter(|| {
        let mut silent = Vec::new();
        for number in 0..60_usize {
            let mut stream = TcpStream::connect_timeout(&to, PATIENCE)?;
            // No data, incomplete headers, endless lengths, noise; weaved may close the connection at any byte.
            let bytes = match number % 4 {
                0 => Vec::new(),
                1 => pattern(7),
                2 => vec![0xff; 4096],
                _ => pattern(100_000),
            };
            stream.set_write_timeout(Some(Duration::from_secs(1)))?;
            let _closed_early = stream.write_all(&bytes);
            silent.push(stream);
        }
        Ok(())
    })
}
