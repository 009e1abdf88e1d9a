//! Reports a full table of conntrack, which drops the first packet of each new connection, also of DNS and tunnels.

use api::catalog;
use service::repairs::Repairs;

pub(super) fn report(repairs: &Repairs) {
    // Without the module, the files are missing.
    let numbers = read("nf_conntrack_count").zip(read("nf_conntrack_max"));
    let problem = numbers.and_then(|(count, limit)| problem(count, limit));
    repairs.report(catalog::CONNTRACK_FULL, "conntrack", problem);
}

fn read(setting: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/sys/net/netfilter/{setting}")).ok()?;
    text.trim().parse().ok()
}

fn problem(count: u64, limit: u64) -> Option<String> {
    // Entries expire all the time, so a table that overflows is rarely at its limit exactly. Zero is no limit.
    (limit > 0 && count >= limit - limit / 100).then(|| {
        format!(
            "is full with {limit} entries, so new connections and DNS queries fail: run `sysctl -w \
             net.netfilter.nf_conntrack_max={}`, and add it to /etc/sysctl.d",
            limit.saturating_mul(2)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_table_within_a_hundredth_of_its_limit() {
        assert_eq!([problem(989, 1000), problem(5, 0)], [None, None]);
        assert!(problem(990, 1000).unwrap().contains("nf_conntrack_max=2000"));
    }
}
