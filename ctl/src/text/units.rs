//! Short texts for times, sizes and counts.

use std::fmt::Display;

/// Returns the two largest units of a time, as in `2h13m`
pub(crate) fn duration(seconds: u64) -> String {
    const UNITS: [(u64, &str); 4] = [(86_400, "d"), (3600, "h"), (60, "m"), (1, "s")];
    let mut left = seconds;
    let mut parts = Vec::new();
    for (size, unit) in UNITS {
        if left >= size {
            parts.push(format!("{}{unit}", left / size));
            left %= size;
        } else if !parts.is_empty() {
            break;
        }
        if parts.len() == 2 {
            break;
        }
    }
    if parts.is_empty() {
        "0s".to_owned()
    } else {
        parts.concat()
    }
}

/// Returns a number with its noun, as in `1 host` and `2 hosts`
pub(crate) fn counted(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    let ending = match (number.as_str(), noun.ends_with('s')) {
        ("1", _) => "",
        (_, true) => "es",
        (_, false) => "s",
    };
    format!("{number} {noun}{ending}")
}

/// Returns a time in milliseconds, as in `0.47 ms`
pub(crate) fn millis(us: u64) -> String {
    format!("{}.{:02} ms", us / 1000, us % 1000 / 10)
}

/// Returns a number of bytes with three digits, as in `12.1M`
pub(crate) fn bytes(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut units = ["", "k", "M", "G", "T", "P"].into_iter();
    let mut unit = units.next().unwrap_or_default();
    for larger in units {
        if value < 1000.0 {
            break;
        }
        value /= 1000.0;
        unit = larger;
    }
    match unit {
        "" => format!("{bytes}B"),
        _ if value < 100.0 => format!("{value:.1}{unit}B"),
        _ => format!("{value:.0}{unit}B"),
    }
}

/// Returns a share from 0 to 1 as text such as `20%`
pub(crate) fn percent(ratio: f64) -> String {
    format!("{:.0}%", 100.0 * ratio)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_two_units() {
        for (seconds, text) in [
            (0, "0s"),
            (59, "59s"),
            (60, "1m"),
            (3599, "59m59s"),
            (3600, "1h"),
            (3605, "1h"),
            (7980, "2h13m"),
            (90_000, "1d1h"),
        ] {
            assert_eq!(duration(seconds), text, "{seconds}");
        }
    }

    #[test]
    fn only_one_is_singular() {
        let texts = [0, 1, 11].map(|count| counted(count, "host"));
        assert_eq!(texts, ["0 hosts", "1 host", "11 hosts"]);
        assert_eq!(counted(2, "address"), "2 addresses");
    }

    #[test]
    fn sizes_have_three_digits() {
        for (size, text) in [
            (0, "0B"),
            (999, "999B"),
            (1000, "1.0kB"),
            (12_100_000, "12.1MB"),
            (345_600_000, "346MB"),
        ] {
            assert_eq!(bytes(size), text, "{size}");
        }
    }
}
