use std::net::UdpSocket;

use serde_json::Value;

use super::*;
use crate::frames::packet::FrameReader;
use crate::testing::{name, run, with_test_host};

const ETHERTYPE: u16 = 0x88b5;

fn tunnel(remote: &str) -> Tunnel {
    Tunnel {
        receive: Vni::truncated(0x202_101),
        send: Vni::truncated(0x101_202),
        port: 6784,
        local: None,
        remote: remote.parse().unwrap(),
        csum: true,
    }
}

fn json(program: &str, args: &[&str]) -> Value {
    serde_json::from_str(&run(program, args)).unwrap()
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn tunnel_is_an_isolated_port_that_sends_or_only_receives() {
    with_test_host(async |links| {
        let bridge = links.ensure_bridge(&name("br0"), 1450, None).await.unwrap();
        for (device, remote) in [("vx4", "192.0.2.2:6784"), ("vx6", "[2001:db8::2]:7000")] {
            let (name, tunnel) = (name(device), tunnel(remote));
            let index = links.create_tunnel(&name, &tunnel).await.unwrap();
            let mut expected = TunnelState {
                index,
                up: true,
                master: None,
                receive: Some(tunnel.receive),
                port: Some(tunnel.port),
                send: Some((tunnel.send, tunnel.remote.ip())),
                purpose: None,
                received: Counter::default(),
                sent: Counter::default(),
            };
            let state = async || links.tunnels("vx").await.unwrap().remove(&name).unwrap();
            assert_eq!(state().await, expected);
            expected.master = Some(bridge.index);
            for after in [TunnelUse::Receive, TunnelUse::Send] {
                let change = links.use_tunnel(index, bridge.index, expected.purpose, Some(after));
                change.await.unwrap();
                expected.purpose = Some(after);
                assert_eq!(state().await, expected);
            }

            let found = json("ip", &["-d", "-j", "link", "show", device]);
            let port = &found[0]["linkinfo"]["info_slave_data"];
            assert_eq!(port["isolated"], Value::Bool(true), "{port}");
            let entries = json("bridge", &["-j", "fdb", "show", "dev", device]);
            assert!(entries.to_string().contains(&tunnel.remote.ip().to_string()));
            // The identifier of received packets is in use.
            assert!(links.create_tunnel(&name, &tunnel).await.is_err());
            links.delete_index(index).await.unwrap();
        }
        assert_eq!(links.tunnels("vx").await.unwrap(), BTreeMap::new());
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn reader_receives_frames_that_the_bridge_drops() {
    with_test_host(async |links| {
        let bridge = links.ensure_bridge(&name("br0"), 1450, None).await.unwrap();
        let tunnel = tunnel("127.0.0.1:6784");
        let index = links.create_tunnel(&name("vx0"), &tunnel).await.unwrap();
        let port = links.use_tunnel(index, bridge.index, None, Some(TunnelUse::Receive));
        port.await.unwrap();
        let reader = FrameReader::open(index, ETHERTYPE).unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let frame = |ethertype: u16| {
            let mut packet = vec![0x08, 0, 0, 0];
            packet.extend((u32::from(tunnel.receive) << 8).to_be_bytes());
            packet.extend([0; 12]);
            packet.extend(ethertype.to_be_bytes());
            packet.extend(b"a heartbeat");
            packet
        };
        for ethertype in [0x0800, ETHERTYPE] {
            socket.send_to(&frame(ethertype), "127.0.0.1:6784").unwrap();
        }
        let mut buffer = [0; 64];
        let frame = reader.receive(&mut buffer).await.unwrap();
        assert_eq!(&frame[14..], b"a heartbeat");
    });
}
