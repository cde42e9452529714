//! Queries the nodes' quota reservations. A node's report replaces the coordinator's estimate.

use std::sync::{Arc, atomic::Ordering};

use quorate_coordinator_store::store::bookings::Told;
use quorate_policy::{
    limit_counter::{LimitCounter, standing},
    quota_share::QuotaShare,
};
use quorate_proto::v1::{self, coordinator_frame, node_frame};

use super::Requests;
use crate::{clock, links::Link, signing::counter_to_wire, tasks::join_all};

/// Maximum limit counters per query, to keep the answer below its size limit.
const MAX_COUNTERS: usize = 64;
/// Maximum sums per limit counter: one for each time step, and one more at either end.
const MAX_SUMS: usize = 64;
/// The latest window start that the database can store.
const LATEST_MS: u64 = u64::MAX >> 1;

/// Parses a node's report. Returns `None` unless it matches the queried counters one to one.
fn parse_report(counters: &[LimitCounter], report: &v1::Reservations) -> Option<Vec<Told>> {
    if report.meters.len() != counters.len() {
        return None;
    }

    let mut usage = Vec::new();
    for (counter, reported) in counters.iter().zip(&report.meters) {
        if reported.sums.len() > MAX_SUMS {
            return None;
        }
        let sums = reported.sums.iter().map(|sum| {
            let share = <[u8; 32]>::try_from(sum.part.as_ref()).ok()?;
            Some((sum.at_ms, QuotaShare::from_be_bytes(share)))
        });
        usage.push((counter.clone(), sums.collect::<Option<_>>()?));
    }
    Some(usage)
}

impl Requests {
    /// Returns the limit counters of the policy in force, except per-destination ones.
    pub(super) fn limit_counters(&self) -> Vec<LimitCounter> {
        let Ok(policy) = self.governance.policy() else {
            return Vec::new();
        };
        standing(policy.document()).into_keys().collect()
    }

    /// Repeats what a node missed while it hung, and learns what it has reserved since.
    pub(in crate::engine) async fn on_node_responsive(self: Arc<Self>, link: Arc<Link>) {
        self.refresh_node_quota_usage(&link, &self.limit_counters()).await;
        self.refund_outstanding().await;
        self.should_retry_closings.store(true, Ordering::Relaxed);
    }

    /// Queries every connected node.
    pub(super) async fn refresh_quota_usage(&self, counters: &[LimitCounter]) {
        let links = self.links.all();
        join_all(links.iter().map(|link| self.refresh_node_quota_usage(link, counters))).await;
    }

    /// Queries and stores a node's reservations.
    pub(super) async fn refresh_node_quota_usage(
        &self,
        link: &Arc<Link>,
        counters: &[LimitCounter],
    ) {
        for counters in counters.chunks(MAX_COUNTERS) {
            let query = v1::QuotaQuery { meters: counters.iter().map(counter_to_wire).collect() };
            let body = coordinator_frame::Body::QuotaQuery(query);
            let usage = match link.call(body, self.config.signing.answer_timeout).await {
                Ok(node_frame::Body::Reservations(report)) => {
                    parse_report(counters, &report).map(|usage| (usage, report.since_ms))
                }
                Ok(_) => None,
                Err(error) => {
                    tracing::info!(node = link.index(), %error, "failed to query the node's quota reservations");
                    return;
                }
            };

            let Some((usage, since_ms)) = usage else {
                tracing::warn!(
                    node = link.index(),
                    "dropped a quota report that does not match the query"
                );
                return;
            };
            // A restored node reports a time in the far future: it has no quota until it is cleared
            // to sign, and then none for a window.
            let since_ms = if since_ms > LATEST_MS { clock::now_ms() } else { since_ms };

            if let Err(error) = self.store.learn(link.index(), usage, since_ms).await {
                tracing::warn!(node = link.index(), %error, "failed to store the node's quota reservations");
                return;
            }
        }
    }
}
