//! A snapshot of all metrics, and its text encoding.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text},
    metrics::MetricType,
    registry::Registry,
};

/// The prefix of every metric name.
pub(super) const PREFIX: &str = "quorate";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// A metric descriptor: name, help text and type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetricDescriptor {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) kind: Kind,
}

impl MetricDescriptor {
    /// Describes a counter. `_total` is appended to its name.
    #[must_use]
    pub const fn counter(name: &'static str, help: &'static str) -> Self {
        let kind = Kind::Counter;
        Self { name, help, kind }
    }

    /// Describes a gauge.
    #[must_use]
    pub const fn gauge(name: &'static str, help: &'static str) -> Self {
        let kind = Kind::Gauge;
        Self { name, help, kind }
    }

    /// Describes a histogram, for [`Timings`](super::Timings).
    #[must_use]
    pub const fn histogram(name: &'static str, help: &'static str) -> Self {
        let kind = Kind::Histogram;
        Self { name, help, kind }
    }
}

/// A value of a counter or gauge.
pub trait Number {
    /// The value; times in seconds.
    fn value(self) -> f64;
}

/// A timestamp or duration in milliseconds, which is exported in seconds.
#[derive(Clone, Copy, Debug)]
pub struct Milliseconds<T>(pub T);

impl<T: Number> Number for Milliseconds<T> {
    fn value(self) -> f64 {
        self.0.value() / 1000.0
    }
}

impl Number for f64 {
    fn value(self) -> f64 {
        self
    }
}

impl Number for bool {
    fn value(self) -> f64 {
        f64::from(self)
    }
}

impl Number for u32 {
    fn value(self) -> f64 {
        f64::from(self)
    }
}

impl Number for u64 {
    fn value(self) -> f64 {
        self as f64
    }
}

impl Number for i64 {
    fn value(self) -> f64 {
        self as f64
    }
}

impl Number for usize {
    fn value(self) -> f64 {
        self as f64
    }
}

impl Number for Duration {
    fn value(self) -> f64 {
        self.as_secs_f64()
    }
}

/// The bucket counts of a histogram.
#[derive(Clone, Debug)]
pub(super) struct Buckets {
    /// Upper bounds in seconds, ascending.
    pub(super) bounds: &'static [f64],
    /// One count per bound, plus one for values above all bounds.
    pub(super) counts: Vec<u64>,
    pub(super) sum: f64,
}

impl Buckets {
    pub(super) fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

#[derive(Debug)]
pub(super) enum Value {
    Number(f64),
    Buckets(Buckets),
}

pub(super) type Labels = Vec<(&'static str, String)>;

/// A snapshot of all metrics of a service.
#[derive(Debug, Default)]
pub struct Scrape(pub(super) BTreeMap<MetricDescriptor, BTreeMap<Labels, Value>>);

impl Scrape {
    /// Sets the value of a counter or gauge, replacing any with the same labels.
    pub fn put(
        &mut self,
        metric: &MetricDescriptor,
        labels: &[(&'static str, &str)],
        value: impl Number,
    ) {
        self.insert(metric, labels, Value::Number(value.value()));
    }

    pub(super) fn insert(
        &mut self,
        metric: &MetricDescriptor,
        labels: &[(&'static str, &str)],
        value: Value,
    ) {
        let labels = labels.iter().map(|(name, text)| (*name, (*text).to_owned()));
        let series = self.0.entry(*metric).or_default();
        series.insert(labels.collect(), value);
    }

    /// Encodes the snapshot in the Prometheus text format.
    pub(crate) fn text(self: &Arc<Self>) -> Result<String, fmt::Error> {
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register_collector(Box::new(Arc::clone(self)));
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry)?;
        Ok(text)
    }
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (metric, series) in &self.0 {
            let kind = match metric.kind {
                Kind::Counter => MetricType::Counter,
                Kind::Gauge => MetricType::Gauge,
                Kind::Histogram => MetricType::Histogram,
            };
            let mut family = encoder.encode_descriptor(metric.name, metric.help, None, kind)?;
            for (labels, value) in series {
                if labels.is_empty() {
                    encode(&mut family, metric.kind, value)?;
                } else {
                    encode(&mut family.encode_family(labels)?, metric.kind, value)?;
                }
            }
        }
        Ok(())
    }
}

fn encode(encoder: &mut MetricEncoder<'_>, kind: Kind, value: &Value) -> fmt::Result {
    match (value, kind) {
        (Value::Number(number), Kind::Counter) => {
            encoder.encode_counter::<NoLabelSet, _, f64>(number, None)
        }
        (Value::Number(number), _) => encoder.encode_gauge(number),
        (Value::Buckets(buckets), _) => {
            let bounds = buckets.bounds.iter().copied().chain([f64::INFINITY]);
            let all: Vec<(f64, u64)> = bounds.zip(buckets.counts.iter().copied()).collect();
            encoder.encode_histogram::<NoLabelSet>(buckets.sum, buckets.count(), &all, None)
        }
    }
}
