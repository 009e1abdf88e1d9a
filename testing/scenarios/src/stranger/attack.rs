//! Attacks of an outside host.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::forged::{Ends, datagram, inner_frame, vxlan};
use lab::judge::frames::Injector;
use lab::judge::stream::Noise;
use lab::judge::{capture, sockets};
use lab::namespace::Namespace;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::weave::{PORT, VXLAN_PORT};
use model::{Mac, Vni};

use super::network::{MARK, Network};

/// Number of guessed session ids for each host, of 2^64
const GUESSES: usize = 20_000;
/// Capacity of a queue
const BATCH: usize = 100;
/// Duration of the capture of heartbeats: those on a path that is not in use are ten seconds apart
const LISTENS: Duration = Duration::from_secs(11);

/// The attacker's position on the underlay
pub(super) struct Stranger {
    injector: Injector,
    station: [u8; 6],
    address: Ipv4Addr,
    /// Directory of the containers' captures
    files: std::path::PathBuf,
}

impl Stranger {
    pub(super) fn new(lab: &Lab, network: &Network) -> Result<Self> {
        let host = &network.stranger().host;
        let [site1, ..] = network.sites();
        let leg = host.leg_towards(&site1.host)?;
        Ok(Self {
            injector: Injector::open(host.namespace(), &leg.device)?,
            station: station(host.namespace(), &leg.device)?,
            address: leg.address,
            files: lab.files(),
        })
    }

    /// Sends VXLAN frames to every container and to all, with the VNI of every peer, from its own address or from
    /// that of a host; none arrives
    pub(super) fn sends_vxlan(&self, network: &Network, from: Option<&Site>) -> Result<u64> {
        let mut counted = 0;
        let source = match from {
            Some(site) => site.host.address()?,
            None => self.address,
        };
        let others = |to: &Site| from.is_none_or(|from| from.address != to.address);
        for to in network.sites().iter().filter(|to| others(to)) {
            let watch = self.watch(to)?;
            let listens = sockets::is_bound(to.host.namespace(), VXLAN_PORT)?;
            let ends = self.ends(to, source, network)?;
            let container = station(to.container.namespace(), Container::INTERFACE)?;
            let names = network.sites().iter().filter(|peer| peer.address != to.address);
            for peer in names {
                let vni = u32::from(Vni::new(peer.host.short_id()?, to.host.short_id()?));
                for station in [container, [0xff; 6]] {
                    for _ in 0..20 {
                        let inner = (peer.address, to.address, 4444, MARK);
                        self.injector
                            .send(&vxlan(ends, VXLAN_PORT, vni, station, inner))?;
                        counted += u64::from(listens);
                    }
                }
            }
            self.nothing_arrived(to, watch)?;
        }
        Ok(counted)
    }

    /// Sends heartbeats and frames of the sleeve with guessed session ids; none is accepted
    pub(super) fn guesses_sessions(&self, network: &Network) -> Result<u64> {
        let mut random = Noise::new(0x5eed);
        let mut sent = 0;
        for to in network.sites() {
            let watch = self.watch(to)?;
            let ends = self.ends(to, self.address, network)?;
            let full = sockets::udp(to.host.namespace(), PORT)?.dropped;
            for guess in 0..GUESSES {
                let kind = if guess % 2 == 0 { 0x01 } else { 0x03 };
                let slot = (guess % 4) as u8;
                let mut payload = vec![kind, 0, slot, 0, 0, 0, 0, 1];
                payload.extend(random.number().to_be_bytes());
                payload.extend([0; 4]);
                payload.extend(MARK);
                payload.resize(80, 0);
                self.injector.send(&datagram(ends, PORT, &payload))?;
                sent += 1;
                if guess % BATCH == 0 {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
            std::thread::sleep(Duration::from_millis(300));
            sent -= sockets::udp(to.host.namespace(), PORT)?.dropped - full;
            self.nothing_arrived(to, watch)?;
        }
        Ok(sent)
    }

    /// Sends forged frames with an observed session id, complete and as fragments; none arrives
    pub(super) fn takes_over_session(&self, heartbeats: &[Vec<u8>], network: &Network) -> Result<u64> {
        let [site1, site2, ..] = network.sites();
        let by_sleeve = heartbeats.iter().find(|frame| udp_port(frame) == Some(PORT));
        let header = by_sleeve
            .and_then(|frame| frame.get(PAYLOAD..PAYLOAD + 16))
            .context("no heartbeat by the sleeve")?;
        let watch = self.watch(site2)?;
        let ends = self.ends(site2, self.address, network)?;
        let [_, a, b, c] = u32::from(Vni::new(site1.host.short_id()?, site2.host.short_id()?)).to_be_bytes();
        let container = station(site2.container.namespace(), Container::INTERFACE)?;
        let mut sent = 0;
        for station in [container, [0xff; 6]] {
            let frame = inner_frame(station, (site1.address, site2.address, 4444, MARK));
            let length = u16::try_from(frame.len())?.to_be_bytes();
            for id in 0..20 {
                let only_piece = [0, 0, 0, id, 0, 0, length[0], length[1]];
                for (kind, head) in [(0x01, &[][..]), (0x02, &only_piece[..])] {
                    let mut payload = header.to_vec();
                    payload[0] = kind;
                    payload.extend([0, a, b, c]);
                    payload.extend(head);
                    payload.extend(&frame);
                    self.injector.send(&datagram(ends, PORT, &payload))?;
                    sent += 1;
                }
            }
        }
        self.nothing_arrived(site2, watch)?;
        Ok(sent)
    }

    /// Replays heartbeats between the hosts, from its own address and from the sender's
    pub(super) fn replays_heartbeats(&self, heartbeats: &[Vec<u8>], network: &Network) -> Result<u64> {
        let [site1, site2, ..] = network.sites();
        let mut sent = 0;
        for source in [self.address, site1.host.address()?] {
            let ends = self.ends(site2, source, network)?;
            for frame in heartbeats {
                let port = udp_port(frame).context("a short frame")?;
                let payload = frame.get(PAYLOAD..).context("a short frame")?;
                self.injector.send(&datagram(ends, port, payload))?;
                sent += 1;
            }
        }
        // Long enough for a challenge, its response, and the log.
        std::thread::sleep(Duration::from_secs(2));
        let log = std::fs::read_to_string(site2.host.log_file())?;
        ensure!(
            !log.contains(&format!("is at {}", self.address)),
            "{} has followed the stranger",
            site2.host
        );
        Ok(sent)
    }

    /// Forges heartbeats of every neighbor of a host, 11 a millisecond; returns their number
    pub(super) fn floods_heartbeats(&self, to: &Site, network: &Network, lasts: Duration) -> Result<u64> {
        let mut random = Noise::new(0xbea7);
        let ends = self.ends(to, self.address, network)?;
        let mut frames = Vec::new();
        for peer in network.sites().iter().filter(|peer| peer.address != to.address) {
            let vni = u32::from(Vni::new(peer.host.short_id()?, to.host.short_id()?));
            let [_, a, b, c] = vni.to_be_bytes();
            let mut payload = vec![8, 0, 0, 0, a, b, c, 0];
            payload.extend([0; 12]);
            payload.extend([0x88, 0xb5, 0x02, 0x01]);
            payload.resize(8 + 60, 0x5a);
            frames.push(payload);
        }
        let begun = std::time::Instant::now();
        let mut sent = 0;
        while begun.elapsed() < lasts {
            for _ in 0..11 {
                let place = usize::try_from(random.number() % 2)?;
                let payload = frames.get(place).context("two neighbors")?;
                self.injector.send(&datagram(ends, VXLAN_PORT, payload))?;
                sent += 1;
            }
            let due = Duration::from_millis(sent / 11);
            std::thread::sleep(due.saturating_sub(begun.elapsed()));
        }
        Ok(sent)
    }

    fn ends(&self, to: &Site, source: Ipv4Addr, network: &Network) -> Result<Ends> {
        let leg = to.host.leg_towards(&network.stranger().host)?;
        Ok(Ends {
            station: self.station,
            towards: station(to.host.namespace(), &leg.device)?,
            source,
            destination: leg.address,
        })
    }

    fn watch(&self, site: &Site) -> Result<capture::Capturing> {
        capture::start_incoming(site.container.namespace(), Container::INTERFACE, "", &self.files)
    }

    fn nothing_arrived(&self, site: &Site, watch: capture::Capturing) -> Result<()> {
        std::thread::sleep(Duration::from_millis(300));
        let seen = watch.stop()?;
        ensure!(
            !seen.frames()?.is_empty(),
            "the capture on {} saw not even pings",
            site.container
        );
        ensure!(!seen.contains(MARK)?, "{} got a stranger's frame", site.container);
        Ok(())
    }
}

/// Offset of the UDP payload in an Ethernet + IPv4 frame without options
const PAYLOAD: usize = 42;

/// Returns heartbeats from the first host to the second, as captured on the wire
pub(super) fn capture_heartbeats(lab: &Lab, network: &Network) -> Result<Vec<Vec<u8>>> {
    let [site1, site2, ..] = network.sites();
    let leg = site2.host.leg_towards(&site1.host)?;
    let filter = format!(
        "src host {} and dst host {} and (udp port {PORT} or udp port {VXLAN_PORT})",
        site1.host.address()?,
        leg.address
    );
    let capturing = capture::start(site2.host.namespace(), &leg.device, &filter, &lab.files())?;
    std::thread::sleep(LISTENS);
    let mut frames = capturing.stop()?.frames()?;
    frames.retain(|frame| is_heartbeat(frame));
    ensure!(frames.len() >= 4, "{} heartbeats in {LISTENS:?}", frames.len());
    Ok(frames)
}

/// Returns the destination port of the datagram in an Ethernet frame
fn udp_port(frame: &[u8]) -> Option<u16> {
    let port = frame.get(36..38)?.try_into().ok()?;
    Some(u16::from_be_bytes(port))
}

/// With VXLAN an inner frame with unused addresses; with the sleeve a control datagram
fn is_heartbeat(frame: &[u8]) -> bool {
    match udp_port(frame) {
        Some(VXLAN_PORT) => frame.get(PAYLOAD + 8..PAYLOAD + 20) == Some(&[0; 12]),
        Some(PORT) => frame.get(PAYLOAD).is_some_and(|kind| kind & 0x7f == 0x03),
        Some(_) | None => false,
    }
}

/// Returns the MAC address of a device
fn station(namespace: &Namespace, device: &str) -> Result<[u8; 6]> {
    let text = namespace.mac(device)?;
    let mac: Mac = text.parse().with_context(|| format!("{device} is at {text}"))?;
    Ok(mac.octets())
}
