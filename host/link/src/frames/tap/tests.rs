use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::*;
use crate::testing::{ip, name, named_container, run, sh, with_test_host};

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn adopts_persistent_tap_with_its_index() {
    with_test_host(|_links| async {
        let tap = name("weave-sleeve");
        let options = with_queues(2);
        let first = Tap::open(&tap, options).unwrap();
        assert!(!first.adopted);
        assert_eq!(first.queues.len(), 2);
        let made = ip(&["-d", "link", "show", "weave-sleeve"])[0].clone();
        let settings = &made["linkinfo"]["info_data"];
        assert_eq!(settings["type"], "tap");
        assert_eq!(settings["vnet_hdr"], true);
        assert_eq!(settings["pi"], false);
        assert_eq!(settings["multi_queue"], true);
        assert_eq!(settings["numqueues"], 2);
        assert_eq!(settings["persist"], true);
        assert_eq!(settings["user"], "root");
        drop(first);

        let second = Tap::open(&tap, options).unwrap();
        assert!(second.adopted);
        assert_eq!(
            ip(&["link", "show", "weave-sleeve"])[0]["ifindex"],
            made["ifindex"]
        );
        drop(second);
        Tap::remove(&tap).unwrap();
        assert!(!run("ip", &["link"]).contains("weave-sleeve"));
        Tap::remove(&tap).unwrap();
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn adopts_tap_with_any_number_of_queues() {
    with_test_host(|_links| async {
        let tap = name("weave-sleeve");
        run("ip", &["link", "add", "br0", "type", "bridge"]);
        let mut index = None;
        for queues in [1, 3, 2, 1, 4] {
            let options = with_queues(queues);
            let opened = Tap::open(&tap, options).unwrap();
            assert_eq!(opened.queues.len(), queues);
            let seen = ip(&["-d", "link", "show", "weave-sleeve"])[0].clone();
            assert_eq!(seen["linkinfo"]["info_data"]["numqueues"], queues);
            if opened.adopted {
                assert_eq!(seen["master"], "br0");
            } else {
                run("ip", &["link", "set", "weave-sleeve", "master", "br0", "up"]);
            }
            assert_eq!(
                *index.get_or_insert_with(|| seen["ifindex"].clone()),
                seen["ifindex"]
            );
        }
        Tap::remove(&tap).unwrap();
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn next_run_takes_over_open_files_with_their_frames() {
    with_test_host(|_links| async {
        for queues in [1, 3] {
            let tap = name("weave-sleeve");
            let options = with_queues(queues);
            let first = Tap::open(&tap, options).unwrap();
            run("ip", &["link", "set", "weave-sleeve", "up"]);
            let files = |tap: &Tap| {
                let copy = |file: &File| OwnedFd::from(file.try_clone().unwrap());
                let writer = (queues > 1).then(|| copy(&tap.writer));
                (tap.queues.iter().map(copy).collect::<Vec<_>>(), writer)
            };
            let (kept, writer) = files(&first);
            drop(first);
            // IPv6 sends a frame on its own; this one has a known destination.
            run("ip", &["addr", "add", "192.0.2.1/24", "dev", "weave-sleeve"]);
            UdpSocket::bind("0.0.0.0:0")
                .unwrap()
                .send_to(b"x", "192.0.2.2:9")
                .unwrap();

            let second = Tap::take_over(&tap, options, kept, writer).unwrap();
            assert_eq!(second.queues.len(), queues);
            let mut buffer = [0; 2048];
            let has_arp = second.queues.iter().any(|mut queue| {
                std::iter::from_fn(|| queue.read(&mut buffer).ok().map(|_len| buffer))
                    .any(|frame| frame[VNET_HEADER_LEN + 12..][..2] == [0x08, 0x06])
            });
            assert!(has_arp, "{queues} queues");

            let (mut too_few, writer) = files(&second);
            too_few.pop();
            let refused = Tap::take_over(&tap, options, too_few, writer);
            assert!(matches!(refused, Err(TapError::Elsewhere(_))), "{refused:?}");
            let (own, writer) = files(&second);
            run("ip", &["link", "del", "weave-sleeve"]);
            let refused = Tap::take_over(&tap, options, own, writer);
            assert!(matches!(refused, Err(TapError::Elsewhere(_))), "{refused:?}");
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn restore_attaches_open_files_to_a_new_device() {
    with_test_host(|links| async move {
        for queues in [1, 3] {
            let tap = name("weave-sleeve");
            let options = with_queues(queues);
            let opened = Tap::open(&tap, options).unwrap();
            assert!(matches!(opened.restore(&tap), Err(TapError::Elsewhere(_))));
            let here = links.netns().id();
            assert_eq!(opened.netns().unwrap().id(), here);

            run("ip", &["link", "del", "weave-sleeve"]);
            assert!(opened.netns().is_err());
            opened.restore(&tap).unwrap();
            let settings = ip(&["-d", "link", "show", "weave-sleeve"])[0]["linkinfo"]["info_data"].clone();
            assert_eq!(settings["numqueues"], queues);
            assert_eq!(settings["persist"], true);
            assert_eq!(settings["user"], "root");
            run("ip", &["link", "set", "weave-sleeve", "up"]);
            let frame = [
                &[0; VNET_HEADER_LEN][..],
                &[0xff; 6],
                &[2, 0, 0, 0, 0, 1],
                &[0x88, 0xb5],
                &[0; 46],
            ]
            .concat();
            assert_eq!((&opened.writer).write(&frame).unwrap(), frame.len());
            let received = &ip(&["-s", "link", "show", "weave-sleeve"])[0]["stats64"]["rx"]["packets"];
            assert_eq!(received, 1);
            drop(opened);
            Tap::remove(&tap).unwrap();
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn other_users_cannot_open_a_tap() {
    with_test_host(|_links| async {
        let tap = name("weave-sleeve");
        let options = TapOptions::default();
        make_tun_accessible_to_all_users();
        // Some kernels refuse a TAP without an owner as well, which would prove nothing.
        add_tap(&["user", "65534"]);
        assert_eq!(remove_as_nobody(), "", "a TAP is open to its owner");

        add_tap(&["user", "65534"]);
        let adopted = Tap::open(&tap, options).unwrap();
        assert!(adopted.adopted);
        assert!(remove_as_nobody().contains("Operation not permitted"));
        drop(adopted);
        assert!(remove_as_nobody().contains("Operation not permitted"));
        Tap::remove(&tap).unwrap();

        let made = Tap::open(&tap, options).unwrap();
        assert!(!made.adopted);
        assert!(remove_as_nobody().contains("Operation not permitted"));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn replaces_tap_that_another_user_has_open() {
    with_test_host(|_links| async {
        let tap = name("weave-sleeve");
        let options = TapOptions::default();
        add_tap(&[]);
        let other_queue = open_queue(&tap, options).unwrap();

        let opened = Tap::open(&tap, options).unwrap();

        assert!(!opened.adopted);
        let settings = ip(&["-d", "link", "show", "weave-sleeve"])[0]["linkinfo"]["info_data"].clone();
        assert_eq!(
            (&settings["numqueues"], &settings["user"]),
            (&1.into(), &"root".into())
        );
        let error = nix::unistd::write(&other_queue, &[0; 64]).unwrap_err();
        assert_eq!(error, Errno::EBADFD, "the old queue has no device");
    });
}

fn with_queues(queues: usize) -> TapOptions {
    TapOptions {
        queues,
        ..TapOptions::default()
    }
}

/// Creates a TAP that [`Tap::open`] can adopt
fn add_tap(owner: &[&str]) {
    run("ip", &[&["tuntap", "add"], &TAP[..], owner].concat());
}

/// Tries to remove the TAP as another user, which opens a queue; returns the error output
fn remove_as_nobody() -> String {
    let nobody = ["--reuid=65534", "--regid=65534", "--clear-groups"];
    let mut command = Command::new("setpriv");
    command.args(nobody).args(["ip", "tuntap", "del"]).args(TAP);
    String::from_utf8(command.output().unwrap().stderr).unwrap()
}

const TAP: [&str; 6] = ["dev", "weave-sleeve", "mode", "tap", "multi_queue", "vnet_hdr"];

/// Makes `/dev/net/tun` accessible to all users, like udev on every host
fn make_tun_accessible_to_all_users() {
    run("mount", &["-t", "tmpfs", "tmpfs", "/dev/net"]);
    run("mknod", &["-m", "666", "/dev/net/tun", "c", "10", "200"]);
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn replies_do_not_move_a_flow_to_another_queue() {
    with_test_host(|_links| async {
        let options = with_queues(3);
        let tap = Tap::open(&name("tap0"), options).unwrap();
        run("sysctl", &["-qw", "net.ipv6.conf.tap0.disable_ipv6=1"]);
        run("ip", &["addr", "add", "10.9.0.1/24", "dev", "tap0"]);
        run("ip", &["link", "set", "tap0", "up"]);
        sh("ip neigh add 10.9.0.2 lladdr 02:00:00:00:00:02 dev tap0");
        let flows: Vec<UdpSocket> = (0..64)
            .map(|_flow| {
                let socket = UdpSocket::bind("10.9.0.1:0").unwrap();
                socket.connect("10.9.0.2:7000").unwrap();
                socket
            })
            .collect();

        let mut homes = BTreeMap::new();
        for _round in 0..4 {
            for flow in &flows {
                flow.send(b"question").unwrap();
            }
            for (queue, frame) in frames(&tap) {
                let home = homes.entry(source_port(&frame)).or_insert(queue);
                assert_eq!(*home, queue, "flow moved to another queue");
                nix::unistd::write(&tap.writer, &reply(&frame)).unwrap();
            }
        }

        for flow in &flows {
            let mut reply = [0; 64];
            assert_eq!(flow.recv(&mut reply).unwrap(), b"question".len());
        }
        assert_eq!(homes.len(), flows.len());
        let used: BTreeSet<usize> = homes.into_values().collect();
        assert_eq!(used, BTreeSet::from([0, 1, 2]));
    });
}

/// Reads all waiting frames with the numbers of their queues
fn frames(tap: &Tap) -> Vec<(usize, Vec<u8>)> {
    let mut frames = Vec::new();
    for (number, queue) in tap.queues.iter().enumerate() {
        let mut buffer = [0; 256];
        while let Ok(length) = nix::unistd::read(queue, &mut buffer) {
            frames.push((number, buffer[..length].to_vec()));
        }
    }
    frames
}

const ETHERNET: usize = VNET_HEADER_LEN;
const IP: usize = ETHERNET + 14;
const UDP: usize = IP + 20;

fn source_port(frame: &[u8]) -> [u8; 2] {
    [frame[UDP], frame[UDP + 1]]
}

/// Returns the reply to a frame, without a UDP checksum, which is optional in IPv4
fn reply(frame: &[u8]) -> Vec<u8> {
    let mut reply = frame.to_vec();
    for (from, length) in [(ETHERNET, 6), (IP + 12, 4), (UDP, 2)] {
        let (left, right) = reply[from..from + 2 * length].split_at_mut(length);
        left.swap_with_slice(right);
    }
    reply[..VNET_HEADER_LEN].fill(0);
    reply[UDP + 6..UDP + 8].fill(0);
    reply
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn nonpersistent_tap_disappears_with_its_queue() {
    with_test_host(|_links| async {
        for queues in [1, 2] {
            let options = TapOptions {
                persist: false,
                ..with_queues(queues)
            };
            let tap = Tap::open(&name("tap0"), options).unwrap();
            assert!(run("ip", &["link"]).contains("tap0"));
            drop(tap);
            // A program that another test is starting may briefly inherit the descriptor.
            while run("ip", &["link"]).contains("tap0") {
                tokio::task::yield_now().await;
            }
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn each_cause_has_its_own_error() {
    with_test_host(|_links| async {
        let tap = name("tap0");
        let open = || Tap::open(&tap, TapOptions::default());
        let first_tap = open().unwrap();
        assert!(matches!(open().unwrap_err(), TapError::Busy(_)));
        assert!(matches!(Tap::remove(&tap).unwrap_err(), TapError::Busy(_)));
        drop(first_tap);
        Tap::remove(&tap).unwrap();

        for other in [
            &["link", "add", "tap0", "type", "bridge"][..],
            &["tuntap", "add", "tap0", "mode", "tun"],
            &["tuntap", "add", "tap0", "mode", "tap"],
        ] {
            run("ip", other);
            assert!(matches!(open().unwrap_err(), TapError::OtherKind(_)), "{other:?}");
            assert!(
                matches!(Tap::remove(&tap).unwrap_err(), TapError::OtherKind(_)),
                "{other:?}"
            );
            run("ip", &["link", "del", "tap0"]);
        }

        run("mount", &["-t", "tmpfs", "tmpfs", "/dev/net"]);
        assert!(matches!(open().unwrap_err(), TapError::NoTun));
        std::fs::write("/dev/net/tun", "").unwrap();
        std::fs::remove_file("/dev/net/tun").unwrap();
        std::fs::create_dir("/dev/net/tun").unwrap();
        assert!(matches!(open().unwrap_err(), TapError::OpenTun(_)));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn nonblocking_read_returns_immediately() {
    with_test_host(|links| async move {
        let tap = Tap::open(&name("tap0"), TapOptions::default()).unwrap();
        run("sysctl", &["-qw", "net.ipv6.conf.tap0.disable_ipv6=1"]);
        links.ensure_up(&name("tap0")).await.unwrap();
        let error = nix::unistd::read(tap.queues[0].as_fd(), &mut [0; 64]).unwrap_err();
        assert_eq!(error, Errno::EAGAIN);
    });
}

/// Sends a TCP stream between two namespaces, each with a TAP; the test forwards frames between the TAPs
#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn forwards_large_frames_between_namespaces() {
    with_test_host(|_links| async {
        let mut taps = Vec::new();
        let mut ends = Vec::new();
        for (place, address) in [("h1", "10.9.0.1/24"), ("h2", "10.9.0.2/24")] {
            let netns = named_container(place).open().unwrap();
            let tap = netns
                .run(|| Tap::open(&name("tap0"), TapOptions::default()).unwrap())
                .await
                .unwrap();
            run("ip", &["-n", place, "addr", "add", address, "dev", "tap0"]);
            run("ip", &["-n", place, "link", "set", "tap0", "mtu", "1400", "up"]);
            taps.push(tap);
            ends.push(netns);
        }
        let stop = Arc::new(AtomicBool::new(false));
        let cable = std::thread::spawn({
            let stop = Arc::clone(&stop);
            move || forward(&taps[0].queues[0], &taps[1].queues[0], &stop)
        });

        let data: Vec<u8> = (0..4_000_000_u32).map(|i| ((i * 31) >> 3) as u8).collect();
        let listener = ends[1]
            .run(|| TcpListener::bind("10.9.0.2:7000").unwrap())
            .await
            .unwrap();
        let sent = data.clone();
        let sender = std::thread::spawn({
            let client = ends[0]
                .run(|| TcpStream::connect("10.9.0.2:7000").unwrap())
                .await
                .unwrap();
            move || {
                let mut client = client;
                client.write_all(&sent).unwrap();
            }
        });
        let mut received = Vec::new();
        listener.accept().unwrap().0.read_to_end(&mut received).unwrap();
        sender.join().unwrap();
        stop.store(true, Ordering::Relaxed);
        let seen = cable.join().unwrap();

        assert!(received == data, "the stream arrives unchanged");
        assert!(seen.largest > 1400 * 4, "largest frame {}", seen.largest);
        assert!(seen.gso > 0, "no frame was left to be segmented");
    });
}

struct Seen {
    largest: usize,
    gso: usize,
}

fn forward(a: &File, b: &File, stop: &AtomicBool) -> Seen {
    let mut seen = Seen { largest: 0, gso: 0 };
    let mut buffer = vec![0; VNET_HEADER_LEN + 65536 + 14];
    while !stop.load(Ordering::Relaxed) {
        let mut fds = [
            PollFd::new(a.as_fd(), PollFlags::POLLIN),
            PollFd::new(b.as_fd(), PollFlags::POLLIN),
        ];
        poll(&mut fds, PollTimeout::from(50_u8)).unwrap();
        for (from, to) in [(a, b), (b, a)] {
            while let Ok(length) = nix::unistd::read(from.as_fd(), &mut buffer) {
                const GSO_TYPE: usize = 1;
                seen.largest = seen.largest.max(length - VNET_HEADER_LEN);
                seen.gso += usize::from(buffer[GSO_TYPE] != 0);
                // A full receiver drops the frame; TCP retransmits it.
                let _ = nix::unistd::write(to.as_fd(), &buffer[..length]);
            }
        }
    }
    seen
}
