//! Several measurements of one quantity.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Samples in order of measurement
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Series(Vec<f64>);

impl Series {
    /// Adds a sample
    pub fn push(&mut self, sample: f64) {
        self.0.push(sample);
    }

    /// Returns the number of samples
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the median
    pub fn median(&self) -> Option<f64> {
        let sorted = self.sorted();
        let (upper, lower) = (sorted.len() / 2, sorted.len().checked_sub(1)? / 2);
        Some(f64::midpoint(*sorted.get(lower)?, *sorted.get(upper)?))
    }

    /// Returns the mean
    pub(crate) fn mean(&self) -> Option<f64> {
        (!self.0.is_empty()).then(|| self.0.iter().sum::<f64>() / self.0.len() as f64)
    }

    /// Returns the minimum
    pub fn low(&self) -> Option<f64> {
        self.sorted().first().copied()
    }

    /// Returns the maximum
    pub fn high(&self) -> Option<f64> {
        self.sorted().last().copied()
    }

    /// Returns the ratios to samples of the same rounds, which cancels the load of the machine
    #[must_use]
    pub fn ratios_to(&self, other: &Self) -> Self {
        let pairs = self.0.iter().zip(&other.0);
        pairs.map(|(own, other)| own / other).collect()
    }

    /// Returns the median of these ratios
    pub fn ratio_to(&self, other: &Self) -> Option<f64> {
        self.ratios_to(other).median()
    }

    /// Returns the interquartile range
    pub fn middle_half(&self) -> Option<(f64, f64)> {
        let sorted = self.sorted();
        let last = sorted.len().checked_sub(1)?;
        Some((*sorted.get(last / 4)?, *sorted.get(last - last / 4)?))
    }

    fn sorted(&self) -> Vec<f64> {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        sorted
    }
}

/// The median, with the minimum and the maximum if they differ
impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(median), Some(low), Some(high)) = (self.median(), self.low(), self.high()) else {
            return f.write_str("–");
        };
        f.write_str(&short(median))?;
        if low < high {
            write!(f, " ({}–{})", short(low), short(high))?;
        }
        Ok(())
    }
}

/// Formats about three digits, and an exact zero without decimals
fn short(number: f64) -> String {
    if number == 0.0 {
        return "0".to_owned();
    }
    let decimals = match number.abs() {
        100.0.. => 0,
        10.0.. => 1,
        1.0.. => 2,
        _ => 3,
    };
    format!("{number:.decimals$}")
}

impl FromIterator<f64> for Series {
    fn from_iter<I: IntoIterator<Item = f64>>(samples: I) -> Self {
        Self(samples.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(samples: &[f64]) -> Series {
        samples.iter().copied().collect()
    }

    #[test]
    fn median_is_middle_sample_or_mean_of_middle_two() {
        assert_eq!(series(&[]).median(), None);
        assert_eq!(series(&[7.0]).median(), Some(7.0));
        assert_eq!(series(&[9.0, 1.0, 2.0]).median(), Some(2.0));
        assert_eq!(series(&[9.0, 1.0, 2.0, 4.0]).median(), Some(3.0));
    }

    #[test]
    fn displays_median_and_range() {
        assert_eq!(series(&[]).to_string(), "–");
        assert_eq!(series(&[0.0, 0.0]).to_string(), "0");
        assert_eq!(series(&[1234.5]).to_string(), "1234");
        assert_eq!(series(&[12.34, 0.5, 99.9]).to_string(), "12.3 (0.500–99.9)");
    }

    #[test]
    fn interquartile_range_excludes_outer_quarters() {
        assert_eq!(series(&[]).middle_half(), None);
        assert_eq!(series(&[3.0]).middle_half(), Some((3.0, 3.0)));
        assert_eq!(series(&[1.0, 2.0, 9.0]).middle_half(), Some((1.0, 9.0)));
        assert_eq!(series(&[9.0, 4.0, 1.0, 3.0, 2.0]).middle_half(), Some((2.0, 4.0)));
    }

    #[test]
    fn computes_ratio_per_round() {
        let (own, other) = (series(&[1.0, 8.0, 3.0]), series(&[2.0, 8.0, 6.0]));
        assert_eq!(own.ratio_to(&other), Some(0.5));
        assert_eq!(own.ratio_to(&series(&[])), None);
    }
}
