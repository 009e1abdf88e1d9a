//! Durations with a unit.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Serialize, Serializer};

/// A duration whose text form is a whole number with a unit, such as `500ms`, `30s`, `2m`, `24h` or `7d`; or `0`
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Period(Duration);

/// Units with their length in milliseconds, shortest first
const UNITS: [(&str, u64); 5] = [
    ("ms", 1),
    ("s", 1000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
];

impl Period {
    pub(crate) const fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }

    pub(crate) const fn from_secs(secs: u64) -> Self {
        Self(Duration::from_secs(secs))
    }

    /// Returns the duration
    pub const fn get(self) -> Duration {
        self.0
    }

    /// Returns the duration; none if it is zero
    pub fn non_zero(self) -> Option<Duration> {
        (!self.0.is_zero()).then_some(self.0)
    }
}

impl FromStr for Period {
    type Err = PeriodError;

    fn from_str(text: &str) -> Result<Self, PeriodError> {
        if text == "0" {
            return Ok(Self(Duration::ZERO));
        }
        let number_end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
        let (number, unit) = text.split_at(number_end);
        if unit.is_empty() && !number.is_empty() {
            return Err(PeriodError::NoUnit);
        }
        let unit = UNITS.iter().find(|(name, _millis)| *name == unit);
        let (_name, unit_millis) = unit.ok_or(PeriodError::Form)?;
        let number: u64 = number.parse().map_err(|_invalid| PeriodError::Form)?;
        let millis = number.checked_mul(*unit_millis).ok_or(PeriodError::Form)?;
        Ok(Self::from_millis(millis))
    }
}

impl fmt::Display for Period {
    /// Prints the number in the longest unit that divides the duration
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis();
        if millis == 0 {
            return f.write_str("0");
        }
        let mut longest_first = UNITS.iter().rev();
        let fits = |(_name, unit): &&(&str, u64)| millis.is_multiple_of(u128::from(*unit));
        match longest_first.find(fits) {
            Some((name, unit)) => write!(f, "{}{name}", millis / u128::from(*unit)),
            None => write!(f, "{millis}ms"),
        }
    }
}

impl Serialize for Period {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The text is not a duration, or the duration is out of bounds
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PeriodError {
    /// A number without a unit
    #[error("the unit is missing: add ms, s, m, h or d, as in 500ms or 30s")]
    NoUnit,
    /// Not a number with a unit
    #[error("expected a number with a unit, such as 500ms, 30s, 2m, 24h or 7d")]
    Form,
    /// Out of bounds
    #[error("expected a duration from {least} to {most}")]
    Bounds {
        /// Shortest allowed duration
        least: Period,
        /// Longest allowed duration
        most: Period,
    },
    /// Out of bounds, where zero has a meaning of its own
    #[error("expected 0, or a duration from {least} to {most}")]
    ZeroOrBounds {
        /// Shortest allowed duration above zero
        least: Period,
        /// Longest allowed duration
        most: Period,
    },
}

/// Returns a parser for durations from `least` to `most`
pub(crate) fn between(
    least: Period,
    most: Period,
) -> impl Fn(&str) -> Result<Period, PeriodError> + Clone + Send + Sync {
    move |text| {
        let period: Period = text.parse()?;
        match (least..=most).contains(&period) {
            true => Ok(period),
            false => Err(PeriodError::Bounds { least, most }),
        }
    }
}

/// Returns a parser for zero and durations from `least` to `most`
pub(crate) fn zero_or_between(
    least: Period,
    most: Period,
) -> impl Fn(&str) -> Result<Period, PeriodError> + Clone + Send + Sync {
    move |text| {
        let period: Period = text.parse()?;
        match period.0.is_zero() || (least..=most).contains(&period) {
            true => Ok(period),
            false => Err(PeriodError::ZeroOrBounds { least, most }),
        }
    }
}

/// Returns a parser that also takes a number without a unit, as in the flags that version 0.1.0 stored
pub(crate) fn or_number_of(
    unit: &'static str,
    parse: impl Fn(&str) -> Result<Period, PeriodError> + Clone + Send + Sync,
) -> impl Fn(&str) -> Result<Period, PeriodError> + Clone + Send + Sync {
    move |text| match parse(text) {
        Err(PeriodError::NoUnit) => parse(&format!("{text}{unit}")),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_numbers_with_units() {
        struct Case {
            text: &'static str,
            millis: u64,
        }
        for Case { text, millis } in [
            Case { text: "0", millis: 0 },
            Case {
                text: "0s",
                millis: 0,
            },
            Case {
                text: "500ms",
                millis: 500,
            },
            Case {
                text: "30s",
                millis: 30_000,
            },
            Case {
                text: "90m",
                millis: 5_400_000,
            },
            Case {
                text: "24h",
                millis: 86_400_000,
            },
            Case {
                text: "7d",
                millis: 604_800_000,
            },
        ] {
            assert_eq!(text.parse(), Ok(Period::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn rejects_other_texts() {
        assert_eq!("500".parse::<Period>(), Err(PeriodError::NoUnit));
        for text in [
            "",
            "s",
            "-1s",
            "1.5s",
            "1 s",
            "1S",
            "1s30",
            "1w",
            "99999999999999999999s",
            "99999999999999999d",
        ] {
            assert_eq!(text.parse::<Period>(), Err(PeriodError::Form), "{text:?}");
        }
    }

    #[test]
    fn bounds_are_inclusive() {
        let parse = between(Period::from_millis(20), Period::from_secs(600));
        assert!(parse("20ms").is_ok() && parse("10m").is_ok());
        assert_eq!(
            parse("601s").unwrap_err().to_string(),
            "expected a duration from 20ms to 10m"
        );
        assert!(parse("19ms").is_err() && parse("0").is_err());
        let parse = zero_or_between(Period::from_secs(60), Period::from_secs(3600));
        assert!(parse("0").is_ok() && parse("60s").is_ok());
        assert_eq!(
            parse("59s").unwrap_err().to_string(),
            "expected 0, or a duration from 1m to 1h"
        );
    }

    proptest! {
        #[test]
        fn round_trips(millis in 0..u64::MAX / 2) {
            let period = Period::from_millis(millis);
            prop_assert_eq!(period.to_string().parse(), Ok(period));
        }
    }
}
