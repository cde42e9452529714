//! Metrics of a service's audit log, its sinks, and its role as a witness of other logs.
//!
//! A *sink* forwards entries to another system. A *witness* cosigns the checkpoints of another
//! party's log, and so notices if that log is rewritten.

use quorate_audit::{Origin, Party};

use super::{MetricDescriptor, Scrape};
use crate::record::Recorder;

const ENABLED: MetricDescriptor =
    MetricDescriptor::gauge("audit_enabled", "0 if the service keeps no log");
const ENTRIES: MetricDescriptor =
    MetricDescriptor::gauge("audit_entries", "Entries of the log that are on disk");
const WAITING: MetricDescriptor =
    MetricDescriptor::gauge("audit_waiting_entries", "Entries that wait for the disk");
const WRITABLE: MetricDescriptor =
    MetricDescriptor::gauge("audit_writable", "0 while the log cannot be written");
const LOST: MetricDescriptor = MetricDescriptor::counter(
    "audit_lost_entries",
    "Entries lost because the write queue was full",
);
const COMMITS: MetricDescriptor =
    MetricDescriptor::counter("audit_commits", "Groups of entries written to disk");
const COMMIT_TIME: MetricDescriptor =
    MetricDescriptor::counter("audit_commit_seconds", "Total time spent writing groups of entries");
const COSIGNED: MetricDescriptor = MetricDescriptor::gauge(
    "audit_cosigned_entries",
    "Entries of this log that the node has cosigned",
);
const OWN: MetricDescriptor =
    MetricDescriptor::gauge("audit_own_log", "Always 1; the labels identify this service's log");
const HELD: MetricDescriptor = MetricDescriptor::gauge(
    "audit_held_entries",
    "Entries of another's log that this service has cosigned",
);
const REWRITTEN: MetricDescriptor = MetricDescriptor::gauge(
    "audit_rewritten",
    "1 if the party's log is inconsistent with a cosigned checkpoint",
);
const NEW_LOGS: MetricDescriptor =
    MetricDescriptor::counter("audit_new_logs", "Times that a known party presented a new log");

/// Reports the audit metrics. `nodes` are the nodes of the cluster file.
pub fn report(scrape: &mut Scrape, recorder: &Recorder, nodes: &[u16]) {
    scrape.put(&ENABLED, &[], recorder.log().is_some());
    let Some(log) = recorder.log() else { return };

    let own = log.origin().party();
    let statistics = log.statistics();
    let health = recorder.health();
    scrape.put(&ENTRIES, &[], statistics.durable);
    scrape.put(&WAITING, &[], statistics.entries.saturating_sub(statistics.durable));
    scrape.put(&WRITABLE, &[], statistics.failing.is_none());
    scrape.put(&LOST, &[], statistics.lost);
    scrape.put(&COMMITS, &[], statistics.commits);
    scrape.put(&COMMIT_TIME, &[], statistics.commit_time);
    scrape.put(&NEW_LOGS, &[], health.new_logs);
    if let Some(sinks) = recorder.sinks() {
        sinks.report(scrape);
    }

    for &node in nodes.iter().filter(|node| Party::Node(**node) != own) {
        let last = statistics.witnesses.iter().find(|witness| witness.node == node);
        let size = last.map_or(0, |witness| witness.size);
        scrape.put(&COSIGNED, &[("node", &node.to_string())], size);
    }

    let parties = nodes.iter().copied().map(Party::Node);
    for party in parties.chain([Party::Coordinator]) {
        // `behind` means that this service's own log contradicts what a witness has cosigned.
        let is_rewritten = health.forks.contains(&party) || (party == own && health.behind);
        scrape.put(&REWRITTEN, &[("party", &party.to_string())], is_rewritten);
        for (origin, size) in health.held.iter().filter(|(log, _)| log.party() == party) {
            put_of_log(scrape, &HELD, origin, *size);
        }
    }
    put_of_log(scrape, &OWN, log.origin(), 1);
}

fn put_of_log(scrape: &mut Scrape, metric: &MetricDescriptor, origin: &Origin, value: u64) {
    let party = origin.party().to_string();
    let id = hex::encode(origin.id());
    scrape.put(metric, &[("party", &party), ("log", &id)], value);
}
