//! Families of metrics, which are read with each scrape.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// Families in the order in which they are written
#[derive(Debug, Default)]
pub(super) struct Families(Vec<Family>);

#[derive(Debug)]
struct Family {
    /// Name without the suffix of counters
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    samples: Vec<Sample>,
}

#[derive(Debug)]
struct Sample {
    labels: Vec<(&'static str, String)>,
    value: f64,
}

impl Families {
    /// Adds a gauge without labels
    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.gauges(name, help, [([], value)]);
    }

    /// Adds a counter without labels; the name ends with `_total`
    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.counters(name, help, [([], value)]);
    }

    /// Adds gauges with these labels
    pub(super) fn gauges<'a, const LABELS: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: impl IntoIterator<Item = ([(&'static str, &'a str); LABELS], f64)>,
    ) {
        self.put(name, help, MetricType::Gauge, samples);
    }

    /// Adds counters with these labels; the name ends with `_total`
    pub(super) fn counters<'a, const LABELS: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: impl IntoIterator<Item = ([(&'static str, &'a str); LABELS], f64)>,
    ) {
        // The encoder adds the suffix.
        let name = name.strip_suffix("_total").unwrap_or(name);
        self.put(name, help, MetricType::Counter, samples);
    }

    fn put<'a, const LABELS: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        kind: MetricType,
        samples: impl IntoIterator<Item = ([(&'static str, &'a str); LABELS], f64)>,
    ) {
        let samples = samples.into_iter().map(|(labels, value)| Sample {
            labels: labels.map(|(name, value)| (name, value.to_owned())).to_vec(),
            value,
        });
        self.0.push(Family {
            name,
            help,
            kind,
            samples: samples.collect(),
        });
    }
}

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for family in self.0.iter().filter(|family| !family.samples.is_empty()) {
            let mut metric = encoder.encode_descriptor(family.name, family.help, None, family.kind)?;
            for sample in &family.samples {
                let labels = sample.labels.as_slice();
                match labels.is_empty() {
                    true => sample.encode(&mut metric, family.kind)?,
                    false => sample.encode(&mut metric.encode_family(&labels)?, family.kind)?,
                }
            }
        }
        Ok(())
    }
}

impl Sample {
    fn encode(&self, encoder: &mut MetricEncoder<'_>, kind: MetricType) -> fmt::Result {
        let value = self.value;
        // Whole numbers are written without a fraction.
        let whole = (value.fract() == 0.0 && (0.0..MAX_WHOLE).contains(&value)).then_some(value as u64);
        match (kind, whole) {
            (MetricType::Counter, Some(whole)) => encoder.encode_counter::<NoLabelSet, _, u64>(&whole, None),
            (MetricType::Counter, None) => encoder.encode_counter::<NoLabelSet, _, u64>(&value, None),
            (_, Some(whole)) => encoder.encode_gauge(&whole),
            (_, None) => encoder.encode_gauge(&value),
        }
    }
}

/// Bound of the whole numbers that a float represents exactly
const MAX_WHOLE: f64 = 9_007_199_254_740_992.0;
