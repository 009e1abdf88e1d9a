//! `weavectl perf`.

use std::fmt::{self, Display};

use super::Table;
use super::units::millis;
use crate::exit::clean;

/// Prints a row for containers and one for hosts, then the limits
pub(crate) struct Perf<'a>(pub(crate) &'a api::Perf);

impl Display for Perf<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(perf) = self;
        let mut table = Table::new(["BETWEEN", "PATH", "ROUND TRIP", "SENT", "RECEIVED"]);
        let path = perf
            .path
            .map_or_else(|| "relayed".to_owned(), |path| path.to_string());
        let underlay = perf.underlay.map(|speed| ("hosts", "underlay".to_owned(), speed));
        for (between, path, speed) in std::iter::once(("containers", path, perf.overlay)).chain(underlay) {
            table.row([
                between.to_owned(),
                path,
                millis(speed.rtt_us),
                rate(speed.sent_bits_per_s),
                rate(speed.received_bits_per_s),
            ]);
        }
        writeln!(f, "{table}")?;
        if let Some(error) = &perf.underlay_error {
            writeln!(f, "the underlay is not measured: {}", clean(error))?;
        }
        for limit in &perf.limits {
            writeln!(f, "limit: {}: {}", limit.kind.id(), clean(&limit.message))?;
        }
        Ok(())
    }
}

fn rate(bits_per_s: u64) -> String {
    match bits_per_s as f64 / 1e6 {
        megabits @ ..1000.0 => format!("{megabits:.1} Mbit/s"),
        megabits => format!("{:.2} Gbit/s", megabits / 1000.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_both_speeds_and_the_limits() {
        let speed = |bits: u64| {
            serde_json::json!({
                "rtt_us": 310, "sent_bits_per_s": bits, "received_bits_per_s": bits / 2, "retransmitted_ppm": 0,
            })
        };
        let perf = serde_json::json!({
            "peer": { "name": "7a:00:00:00:00:02", "nickname": "h2" },
            "path": "sleeve", "overlay": speed(1_500_000_000), "underlay": speed(9_400_000_000),
            "limits": [{ "kind": "path", "message": "frames take the sleeve" }],
        });
        assert_eq!(
            Perf(&serde_json::from_value(perf).unwrap()).to_string(),
            "\
BETWEEN     PATH      ROUND TRIP  SENT         RECEIVED
containers  sleeve    0.31 ms     1.50 Gbit/s  750.0 Mbit/s
hosts       underlay  0.31 ms     9.40 Gbit/s  4.70 Gbit/s

limit: path: frames take the sleeve
"
        );
    }
}
