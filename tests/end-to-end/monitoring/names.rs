//! Checks the metrics and labels named in the rules, dashboard and documentation against real
//! scrapes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    replay::{MetricsSnapshot, name_of},
    repository,
};

/// Labels that Prometheus adds, and that of a histogram's buckets.
const ADDED: [&str; 3] = ["job", "instance", "le"];

fn read(path: &str) -> String {
    std::fs::read_to_string(repository().join(path)).expect("a file of the repository")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty())
}

/// Returns each piece of text between `begin` and the next `end`.
fn between<'t>(text: &'t str, begin: &'t str, end: char) -> impl Iterator<Item = &'t str> {
    let rests = text.split(begin).skip(1);
    rests.map(move |rest| rest.split(end).next().expect("a first piece"))
}

/// Parses the matchers between braces into labels and values.
fn matchers(inner: &str) -> impl Iterator<Item = (&str, &str)> {
    inner.split("\",").filter_map(|matcher| {
        let (label, value) = matcher.split_once('"')?;
        Some((words(label).next()?, value.trim_end_matches('"')))
    })
}

/// The values of each label of each metric.
type LabelValues = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;

fn said(moments: &[&MetricsSnapshot]) -> LabelValues {
    let mut said = LabelValues::new();
    for series in moments.iter().flat_map(|moment| moment.series.keys()) {
        let labels = said.entry(name_of(series).to_owned()).or_default();
        for (label, value) in between(series, "{", '}').flat_map(matchers) {
            let values = labels.entry(label.to_owned()).or_default();
            values.insert(value.to_owned());
        }
    }
    said
}

/// Checks the metrics and labels used by a rule or panel query, including those in its templates.
fn check_query(said: &LabelValues, query: &str) {
    let mut labels: BTreeSet<&str> = ADDED.into();
    for name in words(query).filter(|word| word.starts_with("quorate_")) {
        assert!(said.contains_key(name), "no service exports {name}: {query}");
        labels.extend(said[name].keys().map(String::as_str));
        let selector = format!("{name}{{");
        let selected = between(query, &selector, '}').flat_map(matchers);
        for (label, values) in selected.filter(|(label, _)| !ADDED.contains(label)) {
            let known = said[name].get(label);
            let is_known = |value| known.is_some_and(|known| known.contains(value));
            assert!(values.split('|').all(is_known), "{label} of {name}: {query}");
        }
    }
    let lists = [" by (", " on (", " ignoring (", "group_left ("].into_iter();
    let listed = lists.flat_map(|begin| between(query, begin, ')'));
    let shown = between(query, "$labels.", ' ').chain(between(query, "[[", ']'));
    for label in listed.chain(shown).flat_map(words) {
        assert!(labels.contains(label), "no label {label}: {query}");
    }
}

/// Asserts that every metric referred to is in these scrapes, and that the metrics reference lists
/// every scraped metric.
pub(super) fn check(moments: &[&MetricsSnapshot]) {
    let said = said(moments);
    for rule in read("deploy/prometheus/alerts.yml").split("- alert: ").skip(1) {
        check_query(&said, rule);
    }
    let dashboard: Value =
        serde_json::from_str(&read("deploy/grafana/quorate.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels").iter();
    let targets: Vec<_> =
        panels.filter_map(|panel| panel["targets"].as_array()).flatten().collect();
    assert!(targets.len() > 20, "queries were found");
    for target in targets {
        let [query, legend] =
            ["expr", "legendFormat"].map(|key| target[key].as_str().expect("text"));
        let legend = legend.replace("{{", "[[").replace("}}", "]]");
        check_query(&said, &format!("{query} {legend}"));
    }
    let page = read("docs/reference/metrics.md");
    let rows = page.lines().filter(|line| line.starts_with("| `quorate_"));
    let row = |line| {
        let mut cell = words(between(line, "| `", '`').next().expect("a cell")).map(str::to_owned);
        (cell.next().expect("a name"), cell.collect::<BTreeSet<_>>())
    };
    let family = |(name, labels): (&String, &BTreeMap<String, _>)| {
        let ends = ["_bucket", "_sum", "_count"].into_iter();
        let name = ends.fold(name.as_str(), |name, end| name.trim_end_matches(end));
        let labels = labels.keys().filter(|it| !ADDED.contains(&it.as_str()));
        (name.to_owned(), labels.cloned().collect::<BTreeSet<_>>())
    };
    let written: BTreeSet<_> = rows.map(row).collect();
    let real: BTreeSet<_> = said.iter().filter(|(name, _)| *name != "up").map(family).collect();
    let apart: Vec<_> = written.symmetric_difference(&real).collect();
    assert!(apart.is_empty(), "only on the page or only in scrapes: {apart:?}");
    let prose = page + &read("docs/runbooks/alerts.md");
    for name in words(&prose).filter(|word| word.starts_with("quorate_")) {
        assert!(real.iter().any(|(real, _)| real == name), "{name}");
    }
}

#[test]
fn every_alert_has_its_runbook_and_a_test_in_which_it_fires() {
    let (rules, runbook) = (read("deploy/prometheus/alerts.yml"), read("docs/runbooks/alerts.md"));
    let alerts: BTreeSet<&str> = between(&rules, "- alert: ", '\n').collect();
    assert!(alerts.len() > 20, "{alerts:?}");
    let sections: BTreeSet<&str> = between(&runbook, "\n### ", '\n').collect();
    assert_eq!(alerts, sections);
    let tests = read("deploy/prometheus/alerts.test.yml");
    assert_eq!(alerts, between(&tests, "alertname=\"", '"').collect());
    for rule in rules.split("- alert: ").skip(1) {
        let name = words(rule).next().expect("a name").to_lowercase();
        assert!(rule.contains(&format!("runbook: docs/runbooks/alerts.md#{name}\n")), "{rule}");
    }
}
