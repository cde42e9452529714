//! Replays real scrapes against the shipped rules with `promtool`, in simulated time.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write as _,
    process::{Command, Stdio},
};

use quorate_demo::local::{MetricsPorts, scrape};
use serde_json::json;

use super::repository;

const CLOCK: &str = "quorate_clock_timestamp_seconds";

pub(super) const COSIGNING: [&str; 3] =
    ["QuorateLogNotCosigned", "QuorateLogNotShown", "QuorateWitnessBehind"];

pub(super) const SINK: &str = "QuorateSinkBehind";

/// The number of one-minute scrapes of the earlier and of the later state.
const MINUTES: (u32, u32) = (5, 20);

/// The metrics of all services at one moment, by series. The `instance` label names the service.
#[derive(Clone, Debug, Default)]
pub(super) struct MetricsSnapshot {
    pub(super) series: BTreeMap<String, f64>,
    pub(super) texts: Vec<String>,
}

impl MetricsSnapshot {
    /// Scrapes all services. Timestamps are made relative to now, to match `promtool`'s clock.
    pub(super) async fn take(ports: &MetricsPorts) -> Self {
        let mut moment = Self::default();
        for (instance, address) in ["coordinator", "1", "2", "3"].into_iter().zip(ports.all()) {
            let own = format!("job=\"quorate\",instance=\"{instance}\"");
            let text = scrape(address).await;
            let up = (format!("up{{{own}}}"), f64::from(text.is_ok()));
            moment.series.extend([up]);
            let Ok(text) = text else { continue };
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            let samples: BTreeMap<&str, f64> = lines
                .map(|line| line.rsplit_once(' ').expect("a series and a value"))
                .map(|(series, value)| (series, value.parse().expect("a number")))
                .collect();
            for (series, value) in &samples {
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let since = if is_time(name) { samples[CLOCK] } else { 0.0 };
                let series = format!("{name}{{{own},{labels}").replace(",}", "}");
                moment.series.insert(series, value - since);
            }
            moment.texts.push(text);
        }
        moment
    }

    /// The sum of the series of a metric that have all of these labels.
    pub(super) fn sum(&self, name: &str, labels: &[&str]) -> f64 {
        let found = self.series.iter().filter(|(series, _)| {
            name_of(series) == name && labels.iter().all(|label| series.contains(label))
        });
        found.map(|(_, value)| value).sum()
    }

    /// Returns the snapshot as it would be after `hours` of inactivity.
    pub(super) fn hours_later(&self, hours: u32) -> Self {
        let mut later = self.clone();
        for (series, value) in &mut later.series {
            if is_time(name_of(series)) && name_of(series) != CLOCK {
                *value -= f64::from(hours * 3_600);
            }
        }
        later
    }
}

pub(super) fn name_of(series: &str) -> &str {
    series.split('{').next().expect("a name")
}

fn is_time(name: &str) -> bool {
    name.ends_with("_timestamp_seconds") || name == "quorate_start_time_seconds"
}

/// Runs `promtool`, which must succeed.
pub(super) fn promtool(arguments: &[&str], input: &str) {
    let mut child = Command::new("promtool")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool");
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(input.as_bytes()).expect("it reads");
    drop(stdin);
    let output = child.wait_with_output().expect("it ends");
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// Asserts that exactly these alerts fire at some point when `after` follows `before`. Cosigning
/// and sink alerts are ignored, because a snapshot may fall between two of their rounds.
pub(super) fn assert_alerts(before: &MetricsSnapshot, after: &MetricsSnapshot, alerts: &[&str]) {
    replay(before, after, alerts, &format!("{}|{SINK}|QuorateLogCut", COSIGNING.join("|")));
}

/// Like [`assert_alerts`], but ignores no alerts.
pub(super) fn assert_all_alerts(
    before: &MetricsSnapshot,
    after: &MetricsSnapshot,
    alerts: &[&str],
) {
    replay(before, after, alerts, "");
}

fn replay(before: &MetricsSnapshot, after: &MetricsSnapshot, alerts: &[&str], ignored: &str) {
    let firing = format!("ALERTS{{alertstate=\"firing\",alertname!~\"{ignored}\"}}");
    let all: BTreeSet<&String> = before.series.keys().chain(after.series.keys()).collect();
    let one = |series: &String| {
        let held = |moment: &MetricsSnapshot, minutes: u32| match moment.series.get(series) {
            Some(value) => format!("{value}+0x{}", minutes - 1),
            None => format!("stale _x{}", minutes - 1),
        };
        let values = if name_of(series) == CLOCK {
            format!("0+60x{}", MINUTES.0 + MINUTES.1)
        } else {
            format!("{} {}", held(before, MINUTES.0), held(after, MINUTES.1))
        };
        json!({"series": series, "values": values})
    };
    let expected = |name: &&str| json!({"labels": format!("{{alertname=\"{name}\"}}"), "value": 1});
    let test = json!({
        "rule_files": [repository().join("deploy/prometheus/alerts.yml")],
        "evaluation_interval": "1m",
        "tests": [{
            "interval": "1m",
            "input_series": all.into_iter().map(one).collect::<Vec<_>>(),
            "promql_expr_test": [{
                "expr": format!("group by (alertname) (max_over_time({firing}[1h]))"),
                "eval_time": format!("{}m", MINUTES.0 + MINUTES.1 - 1),
                "exp_samples": alerts.iter().map(expected).collect::<Vec<_>>(),
            }],
        }],
    });
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), test.to_string()).expect("written");
    promtool(&["test", "rules", file.path().to_str().expect("a UTF-8 path")], "");
}
