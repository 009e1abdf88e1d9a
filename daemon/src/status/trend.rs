//! Tells a counter that keeps growing from one that has had a burst.

/// Number of audits in a row after which a trend begins or ends
const AUDITS: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Trend {
    last: Option<u64>,
    /// Number of the latest audits that contradict the verdict
    against: u8,
    is_lasting: bool,
}

impl Trend {
    /// Takes the value of an audit; returns true while it keeps growing by at least `step` from one to the next
    pub(super) fn is_lasting(&mut self, value: u64, step: u64) -> bool {
        let has_grown = self
            .last
            .replace(value)
            .is_some_and(|last| value.saturating_sub(last) >= step);
        self.against = if has_grown == self.is_lasting {
            0
        } else {
            self.against + 1
        };
        if self.against == AUDITS {
            self.is_lasting = has_grown;
            self.against = 0;
        }
        self.is_lasting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn begins_and_ends_after_three_audits() {
        let verdicts = |values: &[u64]| {
            let mut trend = Trend::default();
            String::from_iter(
                values
                    .iter()
                    .map(|value| if trend.is_lasting(*value, 10) { '!' } else { '.' }),
            )
        };
        assert_eq!(verdicts(&[900, 950, 990, 990, 2000]), ".....");
        assert_eq!(verdicts(&[0, 9, 18, 27, 36]), ".....");
        assert_eq!(verdicts(&[0, 10, 20, 30, 30, 40, 40, 40, 0]), "...!!!!!.");
    }
}
