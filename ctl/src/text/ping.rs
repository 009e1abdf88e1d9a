//! `weavectl ping`.

use std::fmt::{self, Display};

use super::Table;
use super::units::{millis, percent};

/// Prints a row for each path
pub(crate) struct Ping<'a>(pub(crate) &'a api::Ping);

impl Display for Ping<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(ping) = self;
        let mut table = Table::new([
            "PEER", "PATH", "USED", "SENT", "LOST", "LOSS", "MIN", "MEDIAN", "MAX",
        ]);
        for path in &ping.paths {
            let mut rtts = path.rtts_us.clone();
            rtts.sort_unstable();
            let time = |rtt: Option<&u64>| rtt.copied().map(millis).unwrap_or_default();
            table.row([
                ping.peer.nickname.to_string(),
                path.path.to_string(),
                if path.in_use { "yes" } else { "no" }.to_owned(),
                path.sent.to_string(),
                path.lost().to_string(),
                percent(path.lost() as f64 / path.sent.max(1) as f64),
                time(rtts.first()),
                time(rtts.get(rtts.len() / 2)),
                time(rtts.last()),
            ]);
        }
        write!(f, "{table}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_loss_and_round_trips_of_each_path() {
        let ping = serde_json::json!({
            "peer": { "name": "7a:00:00:00:00:02", "nickname": "h2" },
            "paths": [
                { "path": "fastdp", "in_use": false, "sent": 4, "rtts_us": [] },
                { "path": "sleeve", "in_use": true, "sent": 4, "rtts_us": [9000, 200, 310] },
            ],
        });
        assert_eq!(
            Ping(&serde_json::from_value(ping).unwrap()).to_string(),
            "\
PEER  PATH    USED  SENT  LOST  LOSS  MIN      MEDIAN   MAX
h2    fastdp  no    4     4     100%  -        -        -
h2    sleeve  yes   4     1     25%   0.20 ms  0.31 ms  9.00 ms
"
        );
    }
}
