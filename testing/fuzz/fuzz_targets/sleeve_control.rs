//! Heartbeats of the sleeve and of fastdp, and what neighbors tell each other about keys.
#![no_main]

use std::time::{Duration, Instant};

use fallback_sleeve::Suite;
use fallback_sleeve::rekey::{KeyMessage, Keys, KeysConfig, Output};
use model::PathKind;
use model::fuzz::Input;
use path::heartbeat::{Heartbeat, HeartbeatFields, HeartbeatOpener, HeartbeatSealer};
use path::probe::{self, PathProbe, ProbeConfig};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut input = Input::new(bytes);
    let how = input.byte();
    let mut now = Instant::now();
    let mut rng = StdRng::seed_from_u64(1);
    let path = if how & 1 == 0 {
        PathKind::Sleeve
    } else {
        PathKind::Fastdp
    };
    let suite = if how & 2 == 0 {
        Suite::Clear
    } else {
        Suite::Aes256Gcm
    };
    let mut keys = Keys::new(KeysConfig::new(suite, 3), &mut rng, now);
    let mut opener = HeartbeatOpener::new(KEY.into(), path);
    let mut sealer = HeartbeatSealer::new(KEY.into(), path);
    let mut probe = PathProbe::new(ProbeConfig::default(), PROBE, now);
    let mut last = None;
    while !input.is_empty() {
        let op = input.byte();
        match op & 7 {
            0 => {
                let message = input.piece();
                if let Ok(read) = KeyMessage::parse(message) {
                    assert_eq!(*read.emit(), message, "it is written as it came");
                }
                let _refused = keys.handle_message(message, now);
            }
            1 => keys.reconnected(&mut rng, now),
            2 => {
                let _heartbeat = opener.open(input.piece());
            }
            3 => {
                let fields = HeartbeatFields {
                    id: if op & 8 == 0 { PROBE } else { input.u64() },
                    sequence: input.u32(),
                    size: input.u16(),
                };
                let heartbeat = if op & 16 == 0 {
                    Heartbeat::Ping(fields)
                } else {
                    Heartbeat::Pong(fields)
                };
                let sealed = sealer.seal(heartbeat).expect("counters are left");
                assert_eq!(opener.open(&sealed), Ok(heartbeat));
                opener.open(&sealed).expect_err("replay is rejected");
                let _answer = probe.handle_heartbeat(heartbeat, input.u16(), now);
            }
            4 => {
                if let Some(heartbeat) = last.take() {
                    let _answer = probe.handle_heartbeat(heartbeat, input.u16(), now);
                }
            }
            5 => {
                now += Duration::from_millis(input.u16().into());
                keys.handle_timeout(&mut rng, now);
                probe.handle_timeout(now);
            }
            _ => {
                if let Some((due, _why)) = keys.poll_timeout() {
                    now = now.max(due);
                    keys.handle_timeout(&mut rng, now);
                }
            }
        }
        while let Some(output) = keys.poll_output() {
            if let Output::Send(message) = output {
                KeyMessage::parse(&message).expect("what is sent can be read");
            }
        }
        while let Some(output) = probe.poll_output() {
            if let probe::Output::Transmit(transmit) = output {
                let Heartbeat::Ping(fields) = transmit.heartbeat else {
                    continue;
                };
                last = Some(Heartbeat::Pong(fields));
            }
        }
    }
});

const KEY: [u8; 32] = [0x42; 32];
const PROBE: u64 = 5;
