//! Routes node connections, disconnections and unsolicited messages to the components.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1::{self, node_frame};
use tokio::sync::mpsc;

use super::Supervisor;
use crate::{
    clock,
    links::{Link, LinkEvent},
};

/// Maximum characters kept of a reason given by a node.
const MAX_REASON_CHARS: usize = 256;

/// The interval at which the signers and the retired nodes are read from the policy. A policy takes
/// effect through an installation, another coordinator or the end of its delay; polling covers all.
const RETIREMENT_INTERVAL: Duration = Duration::from_millis(500);

impl Supervisor {
    /// Disconnects and refuses the nodes that the policy in force has retired, and stops asking
    /// those to sign that it does not let.
    pub(super) fn exclude_nodes(&self) {
        if let Ok(policy) = self.governance.policy() {
            self.links.follow_policy(policy.document());
        }
    }

    pub(super) async fn follow_retirements(self: Arc<Self>) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(RETIREMENT_INTERVAL) => self.exclude_nodes(),
                () = self.stopping.cancelled() => return,
            }
        }
    }

    pub(super) async fn route_link_events(self: Arc<Self>, mut reports: mpsc::Receiver<LinkEvent>) {
        loop {
            let report = tokio::select! {
                report = reports.recv() => report,
                () = self.stopping.cancelled() => None,
            };
            match report {
                None => return,
                Some(LinkEvent::Connected(link)) => {
                    self.tasks.spawn(Arc::clone(&self).on_node_connected(link));
                }
                Some(LinkEvent::Responsive(link)) => {
                    self.tasks.spawn(Arc::clone(&self.requests).on_node_responsive(link));
                }
                Some(LinkEvent::Disconnected(link)) => self.on_node_disconnected(&link),
                Some(LinkEvent::Message(link, body)) => self.on_node_message(&link, *body),
            }
        }
    }

    /// Brings a newly connected node up to date, and resumes the work that was waiting for it.
    async fn on_node_connected(self: Arc<Self>, link: Arc<Link>) {
        self.requests.follow_index(Arc::clone(&link));
        let _measured = link.heartbeat(self.config.links.heartbeat_timeout).await;
        self.governance.sync_records(&link).await;
        self.key_lifecycle.stop_aborted_generations(&link);
        self.key_lifecycle.end_lost_sessions(link.index());
        self.key_lifecycle.recover_keys().await;
        self.key_lifecycle.send_certificates(&link).await;
        self.key_lifecycle.reconcile_node(&link).await;
        self.key_lifecycle.send_evidence(&link).await;
        self.requests.on_node_connected(&link).await;
    }

    /// Routes an unsolicited message from a node.
    fn on_node_message(self: &Arc<Self>, link: &Arc<Link>, body: node_frame::Body) {
        match body {
            node_frame::Body::DkgProgress(progress) => {
                self.key_lifecycle.on_dkg_progress(link.index(), progress);
            }
            node_frame::Body::ReshareProgress(progress) => {
                self.key_lifecycle.on_reshare_progress(link, progress);
            }
            node_frame::Body::Receipt(receipt) => self.requests.on_acknowledgement(link, receipt),
            node_frame::Body::PoolEntries(list) => self.signing.record_entries(link, &list),
            node_frame::Body::PairAlarm(alarm) => {
                if self.signing.record_alarm(link, &alarm) {
                    self.tasks.spawn(Arc::clone(self).store_alarm(link.index(), alarm));
                }
            }
            node_frame::Body::Evidence(v1::Evidence { evidence }) => {
                let lifecycle = Arc::clone(&self.key_lifecycle);
                let from = link.index();
                self.tasks.spawn(async move {
                    lifecycle.record_evidence(Some(from), None, evidence).await;
                });
            }
            node_frame::Body::Failure(failure) => {
                tracing::warn!(node = link.index(), code = ?failure.code(), reason = failure.message, "the node reported a failure");
            }
            _ => {}
        }
    }

    /// Records that a node no longer uses its pair setup with a peer. Only an operator can pair the
    /// two again.
    async fn store_alarm(self: Arc<Self>, node: u16, alarm: v1::PairAlarm) {
        let why: String = alarm.why.chars().take(MAX_REASON_CHARS).collect();
        tracing::error!(node, peer = alarm.peer, generation = alarm.generation, why = ?why, "alert: a check between two nodes failed");
        let detail = serde_json::json!({
            "what": "pair alarm",
            "node": node,
            "peer": alarm.peer,
            "generation": alarm.generation,
            "why": why,
            "session": hex::encode(&alarm.session),
        });
        if let Err(error) = self.store.note("alert", None, detail, clock::now_ms()).await {
            tracing::error!(%error, "failed to store an alert");
        }
    }

    /// Handles a node's disconnection.
    fn on_node_disconnected(&self, link: &Link) {
        tracing::warn!(
            node = link.index(),
            connected = self.links.count(),
            "lost the link to a node"
        );
        self.tasks.spawn(Arc::clone(&self.key_lifecycle).end_lost_sessions_later(link.index()));
    }
}
