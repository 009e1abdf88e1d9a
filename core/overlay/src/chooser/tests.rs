use model::Mac;

use super::*;

const PORT: u16 = 6784;

fn up(mtu: u16) -> Health {
    Health::Up {
        mtu: Some(mtu),
        rtt: Some(Duration::from_millis(1)),
    }
}

fn down(ms: u64) -> Health {
    Health::Down {
        silent: Duration::from_millis(ms),
    }
}

/// Returns inputs with fastdp and sleeve up, and no reason against fastdp
fn good() -> Inputs {
    Inputs {
        fastdp: up(1450),
        sleeve: up(1438),
        encrypted: false,
        here: FastdpHere::Datapath,
        there: true,
        vxlan_port: PORT,
        failing_port: None,
        fault: None,
        relayed: None,
        kernel_mtu: None,
        container_mtu: 1438,
        other_mtu: None,
    }
}

fn seconds(n: f64) -> Duration {
    Duration::from_secs_f64(n)
}

#[test]
fn a_relayed_connection_uses_the_sleeve_and_returns_at_once() {
    let mut chooser = PathChooser::new(ChooserConfig::default());
    let (now, other) = (Instant::now(), PeerName::from(Mac::new([2, 0, 0, 0, 0, 9])));
    chooser.update(good(), now);
    let relayed = Inputs {
        relayed: Some(other),
        ..good()
    };
    let choice = chooser.update(relayed, now).unwrap();
    assert_eq!(
        (choice.path, choice.reason),
        (Some(PathKind::Sleeve), Some(Reason::Relays(other)))
    );
    let choice = chooser.update(good(), now + seconds(0.1)).unwrap();
    assert_eq!(choice.path, Some(PathKind::Fastdp));
}

#[test]
fn chooses_path_for_every_combination_of_inputs() {
    let config = ChooserConfig::default();
    let healths = [
        Health::Unproven,
        down(1600),
        up(1450),
        up(1200),
        Health::Up { mtu: None, rtt: None },
    ];
    let mut combinations = 0;
    for fastdp in healths {
        for sleeve in healths {
            for here in [
                FastdpHere::Datapath,
                FastdpHere::NoOpenVSwitch,
                FastdpHere::Disabled,
            ] {
                for bits in 0..4 {
                    let [encrypted, there] = [1, 2].map(|bit| bits & bit != 0);
                    let inputs = Inputs {
                        fastdp,
                        sleeve,
                        encrypted,
                        here,
                        there,
                        vxlan_port: PORT,
                        failing_port: None,
                        fault: None,
                        relayed: None,
                        kernel_mtu: None,
                        container_mtu: 1438,
                        other_mtu: None,
                    };
                    let mut chooser = PathChooser::new(config);
                    chooser.update(inputs, Instant::now());
                    let Choice { path, reason, mtu } = chooser.choice();
                    // The first matching text is expected.
                    let expected = match () {
                        () if here == FastdpHere::Disabled => Some("fastdp disabled (--fastdp=off)"),
                        () if here == FastdpHere::NoOpenVSwitch => Some("no openvswitch in this kernel"),
                        () if !there => {
                            Some("the peer offers no fastdp: not supported by its kernel, or --fastdp=off")
                        }
                        () if encrypted => Some("encrypted"),
                        () if fastdp == Health::Unproven => {
                            Some("fastdp: no heartbeat yet (UDP 6784 blocked?)")
                        }
                        () if fastdp == down(1600) => {
                            Some("fastdp: no heartbeat for 1.6s (UDP 6784 blocked?)")
                        }
                        () if fastdp == up(1200) => Some("fastdp: path MTU 1200 < 1280"),
                        () => None,
                    };
                    assert_eq!(
                        reason.map(|reason| reason.to_string()).as_deref(),
                        expected,
                        "{inputs:?}"
                    );
                    let sleeve_mtu = match sleeve {
                        Health::Up { mtu, .. } => Some(mtu),
                        Health::Unproven | Health::OneWay | Health::Down { .. } => None,
                    };
                    let expected = match (expected, sleeve_mtu) {
                        (None, _) => (
                            Some(PathKind::Fastdp),
                            if fastdp == up(1450) { Some(1450) } else { None },
                        ),
                        (Some(_), Some(mtu)) => (Some(PathKind::Sleeve), mtu),
                        (Some(_), None) => (None, None),
                    };
                    assert_eq!((path, mtu), expected, "{inputs:?}");
                    combinations += 1;
                }
            }
        }
    }
    assert_eq!(combinations, 5 * 5 * 3 * 4);
}

#[test]
fn leaves_fastdp_at_once_and_returns_after_hold_off() {
    let mut chooser = PathChooser::new(ChooserConfig::default());
    let start = Instant::now();
    assert_eq!(
        chooser.update(good(), start).unwrap().path,
        Some(PathKind::Fastdp),
        "the first time at once"
    );

    let failed = Inputs {
        fastdp: down(1500),
        ..good()
    };
    let choice = chooser.update(failed, start).unwrap();
    assert_eq!((choice.path, choice.mtu), (Some(PathKind::Sleeve), Some(1438)));
    assert_eq!(chooser.poll_timeout(), None);

    let choice = chooser.update(good(), start + seconds(5.0)).unwrap();
    assert_eq!(choice.path, Some(PathKind::Sleeve));
    assert_eq!(
        choice.reason.unwrap().to_string(),
        "fastdp: fell 1x, must stay up for 2s"
    );
    let (due, _) = chooser.poll_timeout().unwrap();
    assert_eq!(due, start + seconds(7.0));
    assert_eq!(chooser.handle_timeout(start + seconds(6.9)), None);
    assert_eq!(chooser.handle_timeout(due).unwrap().path, Some(PathKind::Fastdp));
    assert_eq!(chooser.poll_timeout(), None);
}

#[test]
fn hold_off_grows_with_failures_and_resets_after_long_uptime() {
    let config = ChooserConfig::default();
    let mut chooser = PathChooser::new(config);
    let mut now = Instant::now();
    let failed = Inputs {
        fastdp: down(1500),
        ..good()
    };
    let mut switches = 0;
    chooser.update(good(), now);
    // One minute, alternating between one second up and one second down
    for _ in 0..30 {
        now += seconds(1.0);
        switches += u32::from(
            chooser
                .update(failed, now)
                .is_some_and(|choice| choice.path == Some(PathKind::Fastdp)),
        );
        now += seconds(1.0);
        switches += u32::from(
            chooser
                .update(good(), now)
                .is_some_and(|choice| choice.path == Some(PathKind::Fastdp)),
        );
    }
    assert_eq!(switches, 0, "never up for the hold-off");
    let (due, _) = chooser.poll_timeout().unwrap();
    assert_eq!(due, now + config.max_hold_off);
    assert!(chooser.handle_timeout(due).is_some());

    let much_later = due + config.forget;
    chooser.update(good(), much_later);
    chooser.update(failed, much_later);
    chooser.update(good(), much_later);
    assert_eq!(chooser.poll_timeout().unwrap().0, much_later + config.hold_off);
}

#[test]
fn uses_fastdp_without_hold_off_if_sleeve_is_down() {
    let mut chooser = PathChooser::new(ChooserConfig::default());
    let now = Instant::now();
    let alone = Inputs {
        sleeve: down(2000),
        ..good()
    };
    let dead = Inputs {
        fastdp: down(1500),
        ..alone
    };
    chooser.update(alone, now);
    let choice = chooser.update(dead, now).unwrap();
    assert_eq!(choice.path, None);
    assert_eq!(chooser.update(alone, now).unwrap().path, Some(PathKind::Fastdp));
}

#[test]
fn held_neighbor_keeps_its_path() {
    let mut chooser = PathChooser::new(ChooserConfig::default());
    let now = Instant::now();
    chooser.update(good(), now);
    let before = chooser.choice();
    chooser.hold();
    let dead = Inputs {
        fastdp: down(1500),
        sleeve: down(1500),
        ..good()
    };
    assert_eq!(chooser.update(dead, now), None);
    assert_eq!(chooser.handle_timeout(now + seconds(4.0)), None);
    assert_eq!((chooser.choice(), chooser.poll_timeout()), (before, None));
    assert_eq!(chooser.release(now + seconds(5.0)).unwrap().path, None);
}

#[test]
fn reports_relevant_changes_only() {
    let mut chooser = PathChooser::new(ChooserConfig::default());
    let now = Instant::now();
    let silent = |ms| Inputs {
        fastdp: down(ms),
        ..good()
    };
    assert!(chooser.update(silent(1600), now).is_some());
    assert_eq!(
        chooser.update(silent(3600), now),
        None,
        "same reason, longer silence"
    );
    assert_eq!(
        chooser.choice().reason.unwrap().to_string(),
        "fastdp: no heartbeat for 3.6s (UDP 6784 blocked?)"
    );
    assert!(
        chooser
            .update(
                Inputs {
                    encrypted: true,
                    ..silent(3600)
                },
                now
            )
            .is_some(),
        "other reason"
    );
    let narrower = Inputs {
        sleeve: up(1300),
        encrypted: true,
        ..silent(3600)
    };
    assert_eq!(chooser.update(narrower, now).unwrap().mtu, Some(1300));
}

#[test]
fn uses_sleeve_while_a_device_cannot_be_created() {
    let now = Instant::now();
    let failing_port = Inputs {
        failing_port: Some(PORT),
        ..good()
    };
    let failing = |fault| Inputs {
        fault: Some(fault),
        ..good()
    };
    for (inputs, reason, text) in [
        (
            failing_port,
            Reason::NoPort { port: PORT },
            "fastdp: cannot make the VXLAN port (UDP 6784 in use by another program or device)",
        ),
        (
            failing(TunnelFault::Limit(512)),
            Reason::NoTunnel(TunnelFault::Limit(512)),
            "fastdp: a bridge has VXLAN devices for 512 neighbors only",
        ),
        (
            failing(TunnelFault::Refused("File exists")),
            Reason::NoTunnel(TunnelFault::Refused("File exists")),
            "fastdp: cannot make the VXLAN device (File exists)",
        ),
    ] {
        let mut chooser = PathChooser::new(ChooserConfig::default());
        chooser.update(inputs, now);
        let choice = chooser.choice();
        assert_eq!(choice.path, Some(PathKind::Sleeve));
        assert_eq!(choice.reason, Some(reason));
        assert_eq!(reason.to_string(), text);
        chooser.update(good(), now);
        assert_eq!(chooser.choice().path, Some(PathKind::Fastdp));
    }
}

#[test]
fn a_bridge_uses_paths_that_are_as_wide_as_the_kernel_knows() {
    let now = Instant::now();
    for (measured, kernel_mtu, path, text) in [
        (1450, 1450, (PathKind::Fastdp, 1450), None),
        (1430, 1430, (PathKind::Fastdp, 1430), None),
        // The narrower route does not concern heartbeats.
        (1450, 1350, (PathKind::Fastdp, 1350), None),
        // All packets of containers fit.
        (1440, 8950, (PathKind::Fastdp, 1440), None),
        (
            1350,
            1450,
            (PathKind::Sleeve, 1438),
            Some("fastdp: path MTU 1350 < 1438"),
        ),
        (
            1450,
            1230,
            (PathKind::Sleeve, 1438),
            Some("fastdp: path MTU 1230 < 1280"),
        ),
    ] {
        let mut chooser = PathChooser::new(ChooserConfig::default());
        let inputs = Inputs {
            here: FastdpHere::Bridge,
            fastdp: up(measured),
            kernel_mtu: Some(kernel_mtu),
            ..good()
        };
        chooser.update(inputs, now);
        let choice = chooser.choice();
        let chosen = choice.path.zip(choice.mtu);
        let reason = choice.reason.map(|reason| reason.to_string());
        assert_eq!((chosen, reason.as_deref()), (Some(path), text), "{inputs:?}");
    }
}
