//! Entry points for fuzzing.

use std::time::{Duration, Instant};

use model::fuzz::Input;
use model::{Mac, PeerName};

use crate::exchange::greatest::Greatest;
use crate::{DerivedKeys, Exchange};

/// Runs a script on the exchange of a small replica; another exchange must accept its messages
pub fn exchange(bytes: &[u8]) {
    let name = |n: u8| PeerName::from(Mac::new([2, 0, 0, 0, 0, n]));
    let mut input = Input::new(bytes);
    let mut now = Instant::now();
    let (mut state, mut exchange) = (Greatest::default(), Exchange::new(name(0)));
    let (mut other, mut there) = (Greatest::default(), Exchange::new(name(1)));
    there.up(name(0), &other, now);
    while !input.is_empty() {
        let op = input.byte();
        let neighbor = name(1 + (op >> 6));
        match op & 7 {
            0..=2 => {
                let (before, malformed) = (state.clone(), exchange.malformed());
                let reaches = |_, _| op & 8 != 0;
                let result =
                    exchange.handle_message(neighbor, input.piece(), &mut state, &DerivedKeys, reaches, now);
                if result.is_err() {
                    assert_eq!(state, before, "a malformed message changed the state");
                    assert_eq!(exchange.malformed(), malformed + 1);
                }
            }
            3 => {
                let [key, value] = input.array();
                state.set(key, value);
                exchange.flood(&mut state);
            }
            4 => exchange.up(neighbor, &state, now),
            5 => exchange.down(neighbor),
            6 => exchange.compare_soon(neighbor, now),
            _ => {
                now += Duration::from_millis(u64::from(input.u16()));
                exchange.handle_timeout(&state, now);
            }
        }
        while let Some((to, bytes)) = exchange.poll_send() {
            let result = there.handle_message(name(0), &bytes, &mut other, &DerivedKeys, |_, _| false, now);
            result.unwrap_or_else(|error| panic!("malformed message to {to}: {error}"));
            while there.poll_send().is_some() {}
        }
    }
}
