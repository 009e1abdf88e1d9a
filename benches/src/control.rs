//! The control of a measurement: its reference, measured twice. On a machine without other load, their ratio is 1.

use crate::series::Series;

const TOLERANCE: f64 = 0.05;

/// Stands in the place of a ratio whose control is off
pub(crate) const WITHHELD: &str = "?";

/// Returns true if these ratios of a control allow to show the other ratios of its measurement
pub(crate) fn is_steady(ratios: &Series) -> bool {
    let Some((median, (low, high))) = ratios.median().zip(ratios.middle_half()) else {
        return false;
    };
    // Widely scattered rounds can have a median near 1 by chance.
    let error_of_median = (high - low) / (ratios.count() as f64).sqrt();
    (median - 1.0).abs() <= TOLERANCE && error_of_median <= TOLERANCE
}

/// Returns a ratio as tables show it
pub(crate) fn shown(ratio: Option<f64>) -> String {
    ratio.map_or_else(|| WITHHELD.to_owned(), |ratio| format!("{ratio:.2}×"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_is_steady_within_five_percent() {
        for (ratios, expected) in [
            (&[1.049][..], true),
            (&[1.051], false),
            (&[0.951], true),
            (&[0.949], false),
            (&[0.6, 0.99, 1.0, 1.02, 1.4], true),
            (&[0.6, 0.8, 1.0, 1.2, 1.4], false),
            (&[], false),
        ] {
            assert_eq!(
                is_steady(&ratios.iter().copied().collect()),
                expected,
                "{ratios:?}"
            );
        }
    }
}
