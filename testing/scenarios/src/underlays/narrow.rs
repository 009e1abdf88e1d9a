//! Underlays that are narrower than the default route, by which containers get their MTU.
//!
//! One host has Open vSwitch and the other a bridge, and each is once the client's.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::command::{Background, run_here};
use lab::ipv6::{IpVersion, PREFIX_FLAG};
use lab::judge::transfer::pattern;
use lab::namespace::Namespace;
use lab::requirement::{Kernel, Skip, is_guest};
use lab::site::{self, Site};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, scaled, wait_until};
use lab::weave::{Launch, MEETING};
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "narrow-underlays",
    "over VPNs and IPsec, packets of all lengths reach containers and Services, also without weaved",
    act,
)
.on(Kernel::OpenVswitch);

pub(crate) const GOSSIP: Scenario = Scenario::new(
    "narrowest-path",
    "hosts meet and exchange names over a path that silently drops packets above 600 bytes",
    gossip_passes,
);

struct Underlay {
    name: &'static str,
    /// Runs on each host, with the variables of [`script`]
    setup: &'static str,
    /// Runs on each host until the end
    program: Option<&'static str>,
    /// Address of the other host
    peer: &'static str,
    /// Longest packet of a container that fits
    mtu: u16,
}

const UNDERLAYS: &[Underlay] = &[
    Underlay {
        name: "route",
        setup: "ip route add $FAR dev eth0 mtu 1400",
        program: None,
        peer: "$FAR",
        mtu: 1350,
    },
    Underlay {
        name: "wireguard",
        setup: "key() { printf %032d $1 | base64; }
            key $N >$FILES/key
            ip link add vpn up type wireguard
            ip address add 172.30.0.$N/24 dev vpn
            wg set vpn listen-port 51820 private-key $FILES/key \
                peer $(key $F | wg pubkey) allowed-ips 172.30.0.$F endpoint $FAR:51820",
        program: None,
        peer: "172.30.0.$F",
        mtu: 1370,
    },
    Underlay {
        name: "tun",
        setup: "ip tuntap add vpn mode tun; ip link set vpn mtu 1400 up; ip address add 172.30.0.$N/24 dev vpn",
        program: Some("exec socat TUN,tun-name=vpn,iff-no-pi UDP-DATAGRAM:$FAR:1194,bind=$NEAR:1194"),
        peer: "172.30.0.$F",
        mtu: 1350,
    },
    Underlay {
        name: "transport",
        setup: "ipsec transport",
        program: None,
        peer: "$FAR",
        mtu: 1416,
    },
    Underlay {
        name: "tunnel",
        setup: "ipsec tunnel",
        program: None,
        peer: "$FAR",
        mtu: 1396,
    },
    Underlay {
        name: "ipv6",
        setup: "ip address add 2001:db8::$N/64 dev eth0 nodad",
        program: None,
        peer: "2001:db8::$F",
        mtu: 1430,
    },
];

const IPSEC: &str = r#"ipsec() {
    for ends in "src $NEAR dst $FAR" "src $FAR dst $NEAR"; do
        ip xfrm state add $ends proto esp spi 1000 mode $1 aead 'rfc4106(gcm(aes))' 0x$(printf %040d 1) 128
    done
    ip xfrm policy add src $NEAR dst $FAR dir out tmpl src $NEAR dst $FAR proto esp mode $1
    ip xfrm policy add src $FAR dst $NEAR dir in tmpl src $FAR dst $NEAR proto esp mode $1
}"#;

/// Each host translates this address to the container of the other one
const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 1);

/// Time after which the hosts forget a learned MTU, in place of ten minutes
const MTU_EXPIRES: Duration = Duration::from_secs(2);

fn act(lab: &mut Lab) -> Result<()> {
    if is_guest() {
        // Services on a bridge need it.
        run_here(&["modprobe", "br_netfilter"])?.ok()?;
    }
    if !Path::new("/proc/sys/net/bridge").exists() {
        return Err(Skip("br_netfilter is not loaded".to_owned()).into());
    }
    UNDERLAYS
        .iter()
        .try_for_each(|underlay| carries_all(lab, underlay).context(underlay.name))
}

fn carries_all(lab: &mut Lab, underlay: &Underlay) -> Result<()> {
    let names = [1, 2].map(|number| format!("{}{number}", underlay.name));
    let [one, other] = &site::on_one_network(lab, names.each_ref().map(String::as_str), ETHERNET)?;
    let directions = [(one, other), (other, one)];
    let mut programs = Vec::new();
    for (near, far) in directions {
        programs.extend(set_up(near, far, underlay)?);
    }
    let peer: IpAddr = one
        .host
        .sh(&script(one, other, &format!("echo {}", underlay.peer))?)?
        .trim()
        .parse()?;
    let segment_before = own_segment(&one.host, &other.host, peer)?;

    let launch = Launch::plain()
        .flag("--kubernetes")
        .flag("--host=::")
        .flag(PREFIX_FLAG);
    other.host.launch_with_bridge(launch.clone())?;
    one.host.launch(&launch.flag(&peer.to_string()))?;
    for (near, far) in directions {
        near.host
            .wait_mtu(&far.host, PathKind::Fastdp, underlay.mtu, MEETING)?;
        add_service(near, far)?;
    }
    let all_pass = || {
        directions
            .iter()
            .try_for_each(|(near, far)| requests_pass(near, far))
    };
    all_pass().context("at first")?;
    for (near, far) in directions {
        fragments_pass(near, far).with_context(|| format!("fragments from {}", near.host))?;
        outside_request_passes(lab, near, far).with_context(|| format!("from outside of {}", near.host))?;
    }
    std::thread::sleep(MTU_EXPIRES);
    all_pass().context("after the kernel's timer")?;
    let segment = own_segment(&one.host, &other.host, peer)?;
    ensure!(
        segment == segment_before,
        "the host's segments have {segment} bytes, not {segment_before}"
    );

    one.host.stop()?;
    other.host.stop()?;
    all_pass().context("without weaved")?;

    other.host.ctl(&["reset", "--force"])?;
    let rules = other.host.sh("ip rule")?;
    ensure!(!rules.contains("iif"), "the reset has left rules: {rules}");
    Ok(())
}

fn set_up(near: &Site, far: &Site, underlay: &Underlay) -> Result<Option<Background>> {
    let namespace = near.host.namespace();
    namespace.ip(&["route", "add", "default", "dev", "eth0"])?;
    for version in ["ipv4", "ipv6"] {
        namespace.sysctl(
            &format!("{version}/route/mtu_expires"),
            &MTU_EXPIRES.as_secs().to_string(),
        )?;
    }
    if let Err(error) = near.host.sh(&script(near, far, underlay.setup)?) {
        ensure!(!is_guest(), error);
        return Err(Skip(format!("this kernel lacks an underlay: {error:#}")).into());
    }
    let start = |program| namespace.start(&["sh", "-c", &script(near, far, program)?]);
    underlay.program.map(start).transpose()
}

/// Returns a script in which `NEAR` and `FAR` are the addresses of both hosts, and `N` and `F` their numbers
fn script(near: &Site, far: &Site, commands: &str) -> Result<String> {
    let numbers = if near.address < far.address {
        "N=1 F=2"
    } else {
        "N=2 F=1"
    };
    let files = near.host.files().display();
    Ok(format!(
        "{numbers} NEAR={} FAR={} FILES={files}\n{IPSEC}\n{commands}",
        near.host.address()?,
        far.host.address()?
    ))
}

/// Attaches the container, and makes its host a gateway with the rules of kube-proxy
fn add_service(near: &Site, far: &Site) -> Result<()> {
    let gateway = Ipv4Addr::from_bits(near.address.to_bits() + 100);
    near.host.namespace().sysctl("ipv4/ip_forward", "1")?;
    near.attach()?;
    near.host
        .ctl(&["expose", &format!("{gateway}/24"), "--expose-to=published"])?;
    for (version, iptables) in IpVersion::ALL.into_iter().zip(["iptables", "ip6tables"]) {
        let service = version.of(SERVICE).to_string();
        near.container.namespace().ip(&[
            "route",
            "add",
            &service,
            "via",
            &version.of(gateway).to_string(),
        ])?;
        near.host.sh(&format!(
            "{iptables} -t nat -A PREROUTING -d {service} -j DNAT --to {}
            {iptables} -I FORWARD -m conntrack --ctstate INVALID -j DROP",
            version.of(far.address)
        ))?;
    }
    Ok(())
}

/// Sends requests of each kind, each by a client that has not learned the MTU
fn requests_pass(near: &Site, far: &Site) -> Result<()> {
    for version in IpVersion::ALL {
        for target in [far.address, SERVICE].map(|address| version.of(address)) {
            for length in [100, 5000] {
                let request = Request {
                    client: near.container.namespace(),
                    far,
                    listen: version.at(far.address, 0),
                    target,
                    bytes: pattern(length),
                };
                let what = format!("{length} bytes from {} to {target}", near.host);
                forget_mtus(near)?;
                request.by_tcp().with_context(|| format!("{what} by TCP"))?;
                forget_mtus(near)?;
                // The first length fits the container's interface and no path, so it leaves whole with DF.
                request
                    .by_udp(&[length.min(1410), length])
                    .with_context(|| format!("{what} by UDP"))?;
            }
        }
    }
    Ok(())
}

/// Sends a Service only fragments, from which the client learns no MTU, and its host does
fn fragments_pass(near: &Site, far: &Site) -> Result<()> {
    forget_mtus(near)?;
    let request = Request {
        client: near.container.namespace(),
        far,
        listen: (far.address, 0).into(),
        target: SERVICE.into(),
        bytes: pattern(3020),
    };
    let failures = || near.host.sh("nstat --ignore --noupdate --zeros IpFragFails");
    // The counter also has the probes by which weaved searches the MTU of a new path. A host that drops fragments does
    // so in each round, since every datagram that passes lowers its MTU again.
    wait_until("the host drops none of 20 datagrams", PATIENCE, || {
        let before = failures()?;
        request.by_udp(&Vec::from_iter(3000..3020))?;
        Ok(failures()? == before)
    })
    .map(drop)
}

/// Sends a long request as the client of a NodePort does
fn outside_request_passes(lab: &mut Lab, near: &Site, far: &Site) -> Result<()> {
    let client = lab.host(&format!("{}-out", near.host))?;
    lab.link(&client, &near.host, ETHERNET)?;
    client.route(SERVICE, &near.host)?;
    near.host.sh(&format!(
        "iptables -t nat -A POSTROUTING -s {} -j MASQUERADE",
        client.address()?
    ))?;
    let request = Request {
        client: client.namespace(),
        far,
        listen: (far.address, 0).into(),
        target: SERVICE.into(),
        bytes: pattern(5000),
    };
    request.by_tcp()
}

fn forget_mtus(site: &Site) -> Result<()> {
    site.container.namespace().sysctl("ipv4/route/flush", "1")?;
    site.container
        .namespace()
        .ip(&["-6", "route", "flush", "cache"])
        .map(drop)
}

struct Request<'a> {
    client: &'a Namespace,
    far: &'a Site,
    listen: SocketAddr,
    target: IpAddr,
    bytes: Vec<u8>,
}

impl Request<'_> {
    fn by_tcp(&self) -> Result<()> {
        let listener = self
            .far
            .container
            .namespace()
            .enter(|| Ok(TcpListener::bind(self.listen)?))?;
        let target = SocketAddr::new(self.target, listener.local_addr()?.port());
        let mut client = self
            .client
            .enter(|| Ok(TcpStream::connect_timeout(&target, scaled(PATIENCE))?))?;
        client.write_all(&self.bytes)?;
        let (mut server, _source) = listener.accept()?;
        server.set_read_timeout(Some(scaled(PATIENCE)))?;
        let mut arrived = vec![0; self.bytes.len()];
        server.read_exact(&mut arrived)?;
        ensure!(arrived == self.bytes, "other bytes have arrived");
        Ok(())
    }

    /// As on any narrow path, the datagram from which the sender learns the MTU is lost
    fn by_udp(&self, lengths: &[usize]) -> Result<()> {
        let server = self
            .far
            .container
            .namespace()
            .enter(|| Ok(UdpSocket::bind(self.listen)?))?;
        server.set_read_timeout(Some(Duration::from_millis(30)))?;
        let any = model::unspecified_like(self.target);
        let client = self.client.enter(|| Ok(UdpSocket::bind((any, 0))?))?;
        for sent in lengths.iter().map(|length| &self.bytes[..*length]) {
            wait_until("the datagram arrives", PATIENCE, || {
                client.send_to(sent, (self.target, server.local_addr()?.port()))?;
                let mut arrived = [0; 8000];
                Ok(server
                    .recv(&mut arrived)
                    .is_ok_and(|length| arrived[..length] == *sent))
            })?;
        }
        Ok(())
    }
}

/// Returns the length of the segments that a host itself sends to another one
fn own_segment(from: &Host, to: &Host, address: IpAddr) -> Result<u32> {
    let listener = to.namespace().enter(|| Ok(TcpListener::bind((address, 0))?))?;
    let stream = from.namespace().enter(|| {
        Ok(TcpStream::connect_timeout(
            &listener.local_addr()?,
            scaled(PATIENCE),
        )?)
    })?;
    Ok(socket2::SockRef::from(&stream).tcp_mss()?)
}

fn gossip_passes(lab: &mut Lab) -> Result<()> {
    let sites = site::on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    for Site { host, .. } in &sites {
        host.sh(
            "ip link set eth0 gso_max_segs 1; iptables -I INPUT -i eth0 -m length --length 601: -j DROP",
        )?;
    }
    site::launch_and_attach(&sites, &Launch::plain().flag("--no-fastdp"), PathKind::Sleeve)?;
    let [one, other] = &sites;
    for number in 0..20 {
        let name = format!("shop-web-{number}.weave.local");
        one.host
            .ctl(&["dns-add", one.container.namespace().name(), "-h", &name])?;
    }
    wait_until("all names have arrived", PATIENCE, || {
        Ok(other.host.names()?.len() >= 20)
    })?;
    site::ping_all_pairs(&sites).map(drop)
}
