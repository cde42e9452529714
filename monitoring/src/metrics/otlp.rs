//! Pushes metrics to an OpenTelemetry receiver, using OTLP/HTTP with JSON.
//!
//! Counters and histograms are cumulative, so a failed push is not retried: the next one includes
//! its data.
//!
//! A `Scrape` is a snapshot of all metrics, which `Source::take` collects. A `Caller` is an HTTP
//! client for one URL.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use quorate_proto::versions::SOFTWARE;
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use super::{
    exporter::{ServiceIdentity, Source, since_1970},
    scrape::{Kind, Labels, MetricDescriptor, PREFIX, Scrape, Value},
};
use quorate_http::Caller;

/// The timeout of a push.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// `AGGREGATION_TEMPORALITY_CUMULATIVE`. The encoding requires enum values as numbers.
const CUMULATIVE: u8 = 2;

/// The maximum number of characters logged of a receiver's message.
const MAX_MESSAGE_CHARS: usize = 200;

/// Pushes at every interval until dropped.
pub(super) async fn push(caller: &Caller, interval: Duration, source: &Arc<Source>) {
    let mut was_failing = false;
    loop {
        let outcome = push_once(caller, source).await;
        match &outcome {
            Err(reason) if !was_failing => {
                tracing::warn!(reason, "OTLP export failed; check metrics.otlp_url");
            }
            Ok(()) if was_failing => tracing::info!("OTLP export has recovered"),
            _ => {}
        }

        was_failing = outcome.is_err();
        if let Some(failures) = &source.push_failures {
            failures.fetch_add(u64::from(was_failing), Ordering::Relaxed);
        }
        sleep(interval).await;
    }
}

async fn push_once(caller: &Caller, source: &Arc<Source>) -> Result<(), String> {
    let taken = source.take().await.ok_or("failed to collect metrics")?;
    let body = request(&source.identity, &taken.scrape, since_1970()).to_string();
    let answer = caller.post(&[], body.into_bytes()).await;
    let answer = answer.map_err(|error| format!("{}: {error}", caller.target()))?;
    check_response(answer.status, &answer.body)
}

/// Checks that the receiver accepted all data points.
pub(crate) fn check_response(status: u16, body: &[u8]) -> Result<(), String> {
    let response: Json = serde_json::from_slice(body).unwrap_or_default();
    let message_at = |pointer| -> String {
        let text = response.pointer(pointer).and_then(Json::as_str);
        text.unwrap_or_default().chars().take(MAX_MESSAGE_CHARS).collect()
    };

    if !(200..300).contains(&status) {
        return Err(format!("status {status} {}", message_at("/message")));
    }

    // A 64-bit number may be a JSON string or a number.
    let rejected = response.pointer("/partialSuccess/rejectedDataPoints");
    let rejected =
        rejected.and_then(|count| count.as_u64().or_else(|| count.as_str()?.parse().ok()));
    match rejected {
        None | Some(0) => Ok(()),
        Some(count) => {
            let why = message_at("/partialSuccess/errorMessage");
            Err(format!("{count} data points were rejected {why}"))
        }
    }
}

/// Builds an `ExportMetricsServiceRequest`. Receivers that feed Prometheus derive the labels `job`
/// and `instance` from the service's name and id.
pub(super) fn request(identity: &ServiceIdentity, scrape: &Scrape, now: Duration) -> Json {
    let mut instance = identity.party.clone();
    if identity.party == "coordinator" {
        // Coordinators have no numbers, so distinguish them by host name.
        instance = format!("{instance}@{}", crate::procfs::hostname());
    }

    let resource = vec![
        ("service.name", format!("{PREFIX}-{}", identity.cluster)),
        ("service.instance.id", instance),
        ("service.version", SOFTWARE.to_owned()),
    ];

    let metrics = scrape.0.iter().map(|(metric, series)| {
        let points = series.iter();
        let points = points.map(|(labels, value)| point(labels, value, identity.started, now));
        encode_metric(metric, &points.collect::<Vec<_>>())
    });

    json!({"resourceMetrics": [{
        "resource": {"attributes": attributes(&resource)},
        "scopeMetrics": [{"scope": {"name": PREFIX}, "metrics": metrics.collect::<Vec<_>>()}],
    }]})
}

fn encode_metric(metric: &MetricDescriptor, points: &[Json]) -> Json {
    let (kind, data) = match metric.kind {
        Kind::Counter => (
            "sum",
            json!({"dataPoints": points, "aggregationTemporality": CUMULATIVE, "isMonotonic": true}),
        ),
        Kind::Gauge => ("gauge", json!({"dataPoints": points})),
        Kind::Histogram => {
            ("histogram", json!({"dataPoints": points, "aggregationTemporality": CUMULATIVE}))
        }
    };
    json!({"name": format!("{PREFIX}_{}", metric.name), "description": metric.help, kind: data})
}

fn point(labels: &Labels, value: &Value, started: Duration, now: Duration) -> Json {
    let started = started.as_nanos().to_string();
    let now = now.as_nanos().to_string();
    let attributes = attributes(labels);
    match value {
        Value::Number(number) => json!({
            "attributes": attributes, "startTimeUnixNano": started, "timeUnixNano": now, "asDouble": number,
        }),
        Value::Buckets(buckets) => json!({
            "attributes": attributes, "startTimeUnixNano": started, "timeUnixNano": now,
            "count": buckets.count().to_string(), "sum": buckets.sum, "explicitBounds": buckets.bounds,
            "bucketCounts": buckets.counts.iter().map(u64::to_string).collect::<Vec<_>>(),
        }),
    }
}

fn attributes(labels: &Labels) -> Vec<Json> {
    labels.iter().map(|(key, text)| json!({"key": key, "value": {"stringValue": text}})).collect()
}
