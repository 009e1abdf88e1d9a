//! Docker networks with their own subnets, the same on two hosts: inside and outside the allocation range.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::Client;
use lab::topology::Lab;
use lab::weave::Launch;

use super::two_hosts;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-subnets",
    "Docker networks with their own subnets: no address is allocated twice on two hosts",
    act,
);

/// The network, its subnet, and the prefix of its addresses
const NETWORKS: [(&str, &str, [u8; 3]); 2] = [
    ("inside", "10.32.7.0/24", [10, 32, 7]),
    ("outside", "10.3.0.0/24", [10, 3, 0]),
];

/// Number of containers of each host on each network
const EACH: usize = 3;

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    let clients = [docker1.proxied(), docker2.proxied()];
    for (network, subnet, begins) in NETWORKS {
        for client in &clients {
            client.network(network, subnet)?;
        }
        let mut all: Vec<(String, &Client, Ipv4Addr)> = Vec::new();
        for number in 0..EACH {
            for (client, host) in clients.iter().zip(["near", "far"]) {
                let name = format!("{network}-{host}{number}");
                client.sleeper(&name, &["--net", network])?;
                let address = client.address(&name)?;
                all.push((name, client, address));
            }
        }
        let addresses: BTreeSet<Ipv4Addr> = all.iter().map(|(_name, _client, address)| *address).collect();
        ensure!(addresses.len() == all.len(), "an address twice: {all:?}");
        ensure!(
            addresses.iter().all(|address| address.octets()[..3] == begins),
            "not of {subnet}: {addresses:?}"
        );
        for (name, client, _address) in &all {
            for address in &addresses {
                client.ping(name, &address.to_string())?;
            }
        }
        let is_free = |address: &Ipv4Addr| !addresses.contains(address);
        let [a, b, c] = begins;
        let free = (200..250).map(|d| Ipv4Addr::new(a, b, c, d)).find(is_free);
        told(&clients, network, free.context("no address is free")?)?;
    }
    for client in &clients {
        let listed = client.output(&["ps", "--quiet", "--all"])?;
        let containers: Vec<&str> = listed.split_whitespace().collect();
        client.remove(&containers)?;
        let names = NETWORKS.map(|(network, ..)| network);
        client.output(&[&["network", "rm"], &names[..]].concat())?;
    }
    for docker in [&docker1, &docker2] {
        let active = docker.host().ipam()?.active;
        ensure!(
            active == 0,
            "{active} addresses of {} are in use still",
            docker.host()
        );
    }
    Ok(())
}

/// The same requested address on both hosts; the second host does not get it if it is in the allocation range
fn told(clients: &[Client; 2], network: &str, address: Ipv4Addr) -> Result<()> {
    let [client1, client2] = clients;
    let text = address.to_string();
    let options = ["--net", network, "--ip", &text];
    client1.sleeper(&format!("{network}-told"), &options)?;
    let has = client1.address(&format!("{network}-told"))?;
    ensure!(has == address, "{address} was requested, and {has} allocated");
    client1.ping(&format!("{network}-told"), &text)?;
    client2.ping(&format!("{network}-far0"), &text)?;
    if network == "inside" {
        let line = [
            "run",
            "--rm",
            "--net",
            network,
            "--ip",
            &text,
            lab::docker::IMAGE,
            "true",
        ];
        let refused = client2.run(&line)?.refused()?;
        ensure!(refused.contains(&text), "{refused}");
    }
    Ok(())
}
