//! Ordinary hosts: br_netfilter, the rules of Docker and of a firewall, foreign routes, one list of peers for all.
//!
//! The limits of sockets and of the ARP table belong to the kernel, not to a namespace. The lab never raises them,
//! so in a guest they have their stock values.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::command::run_here;
use crate::requirement::is_guest;
use crate::site::{Site, launch_and_attach, on_one_network};
use crate::topology::{ETHERNET, Host, Lab};
use crate::weave::{Launch, usual_path};

/// Number of foreign routes, as of a VPN or a routing daemon
const ROUTES: u32 = 3000;
const FIRST_ROUTE: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 0);

/// Input of `ip -batch`; all hosts have the same address on Docker's bridge
const DEVICES: &str = "\
link add docker0 up type bridge
address add 172.17.0.1/16 dev docker0
link add vpn0 up type bridge
";

/// Creates ordinary sites in a full mesh, with default options and attached containers
pub fn mesh<const N: usize>(lab: &mut Lab, names: [&str; N]) -> Result<[Site; N]> {
    let sites = sites(lab, names)?;
    launch_and_attach(&sites, &launch(&sites)?, usual_path())?;
    Ok(sites)
}

/// Creates sites with ordinary hosts on a common network, without launching weaved
pub fn sites<const N: usize>(lab: &mut Lab, names: [&str; N]) -> Result<[Site; N]> {
    let sites = on_one_network(lab, names, ETHERNET)?;
    sites.iter().try_for_each(|site| configure(&site.host))?;
    Ok(sites)
}

/// Returns default options with all these hosts as peers, so each host also finds itself in the list
pub fn launch(sites: &[Site]) -> Result<Launch> {
    let add = |launch: Launch, site: &Site| Ok(launch.peer(site.host.address()?));
    sites.iter().try_fold(Launch::plain(), add)
}

/// Makes an empty host an ordinary one
pub fn configure(host: &Host) -> Result<()> {
    let namespace = host.namespace();
    // Elsewhere the module would subject the machine's own bridges to its firewall.
    if is_guest() {
        run_here(&["modprobe", "br_netfilter"])?.ok()?;
    }
    match Path::new("/proc/sys/net/bridge").exists() {
        true => namespace.sysctl("bridge/bridge-nf-call-iptables", "1")?,
        false => println!("{host} lacks br_netfilter, which this machine has not loaded"),
    }
    namespace.sysctl("ipv4/ip_forward", "1")?;
    namespace.sysctl("ipv4/conf/all/rp_filter", "2")?;

    let route = |number: u32| {
        let network = Ipv4Addr::from_bits(FIRST_ROUTE.to_bits() + (number << 8));
        format!("route add {network}/24 dev vpn0 proto 186\n")
    };
    let routes: String = (0..ROUTES).map(route).collect();
    namespace.ip(&["-batch", &write(host, "routes", &format!("{DEVICES}{routes}"))?])?;

    let rules = write(host, "rules", include_str!("rules.txt"))?;
    namespace.output(&["iptables-restore", &rules]).map(drop)
}

/// Writes a file of the host, and returns its path
fn write(host: &Host, name: &str, text: &str) -> Result<String> {
    let path = host.files().join(name).display().to_string();
    fs::write(&path, text).with_context(|| format!("cannot write {path}"))?;
    Ok(path)
}
