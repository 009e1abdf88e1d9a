//! Tunnels of Nebula, with AES.

use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::command::Background;
use lab::topology::Host;
use lab::wait::wait_until;
use serde_json::json;

use super::tunnels::{MTU, PORT, Tunnel, rival};

/// Starts Nebula on both hosts
pub(super) fn start([near, far]: [&Host; 2]) -> Result<Vec<Tunnel>> {
    let (files, certify) = (near.files(), rival("nebula-cert")?);
    let certify = format!("cd {}; {}", files.display(), certify.display());
    near.sh(&format!("{certify} ca -name bench"))?;
    let mut tunnels = Vec::new();
    for (host, peer, own, theirs) in [(near, far, 1, 2), (far, near, 2, 1)] {
        near.sh(&format!(
            "{certify} sign -name {own} -networks 10.34.0.{own}/24 -unsafe-networks 10.33.{own}.0/24"
        ))?;
        let other = format!("10.34.0.{theirs}");
        let all = json!([{"port": "any", "proto": "any", "host": "any", "local_cidr": "any"}]);
        let route = json!({"route": format!("10.33.{theirs}.0/24"), "via": other});
        let config = json!({
            "pki": {"ca": "ca.crt", "cert": format!("{own}.crt"), "key": format!("{own}.key")},
            "static_host_map": {&other: [format!("{}:{PORT}", peer.address()?)]},
            "listen": {"host": "0.0.0.0", "port": PORT, "read_buffer": 8 << 20, "write_buffer": 8 << 20},
            "cipher": "aes",
            "tun": {"dev": "nebula", "mtu": MTU, "unsafe_routes": [route]},
            "firewall": {"inbound": all, "outbound": all},
        });
        let file = files.join(format!("{own}.yml"));
        std::fs::write(&file, config.to_string())?;
        let mut command = host.namespace().tied_command(&rival("nebula")?.to_string_lossy());
        command.arg("-config").arg(file).current_dir(files);
        let program = Background::start(command)?;
        wait_until("Nebula has its route", Duration::from_secs(5), || {
            Ok(host.namespace().ip(&["route"])?.contains("10.33."))
        })
        .with_context(|| program.complained().trim().to_owned())?;
        tunnels.push(Tunnel {
            program,
            socket: None,
        });
    }
    Ok(tunnels)
}
