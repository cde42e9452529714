//! Routes node connections, disconnections and unsolicited messages to the components.

use std::sync::Arc;

use quorate_proto::v1::{self, node_frame};
use tokio::sync::mpsc;

use super::Supervisor;
use crate::{
    clock,
    links::{Link, Report},
};

/// How much of a node's own words is kept.
const WHY_CHARS: usize = 256;

impl Supervisor {
    pub(super) async fn listen(self: Arc<Self>, mut reports: mpsc::Receiver<Report>) {
        loop {
            let report = tokio::select! {
                report = reports.recv() => report,
                () = self.stopping.cancelled() => None,
            };
            match report {
                None => return,
                Some(Report::Up(link)) => {
                    self.tasks.spawn(Arc::clone(&self).welcome(link));
                }
                Some(Report::Down(link)) => self.on_down(&link),
                Some(Report::Said(link, body)) => self.on_said(&link, *body),
            }
        }
    }

    /// Brings a node that has just connected up to date, and goes on with what waited for it.
    async fn welcome(self: Arc<Self>, link: Arc<Link>) {
        let _measured = link.heartbeat(self.config.links.heartbeat_timeout).await;
        self.governance.share_records(&link).await;
        self.key_lifecycle.end_lost_sessions(link.index());
        self.key_lifecycle.adopt_keys().await;
        self.key_lifecycle.send_certificates(&link).await;
        self.key_lifecycle.tend_node(&link).await;
        self.key_lifecycle.send_evidence(&link).await;
        self.requests.on_node_connected(&link).await;
    }

    /// What a node says without having been asked.
    fn on_said(self: &Arc<Self>, link: &Arc<Link>, body: node_frame::Body) {
        match body {
            node_frame::Body::DkgProgress(progress) => {
                self.key_lifecycle.on_dkg_progress(link.index(), progress);
            }
            node_frame::Body::ReshareProgress(progress) => {
                self.key_lifecycle.hear_reshare(link, progress);
            }
            node_frame::Body::Receipt(receipt) => self.requests.on_acknowledgement(link, receipt),
            node_frame::Body::PoolEntries(list) => self.signing.note_entries(link, &list),
            node_frame::Body::PairAlarm(alarm) => {
                let is_news = self.signing.note_alarm(link, &alarm);
                if is_news {
                    self.tasks.spawn(Arc::clone(self).store_alarm(link.index(), alarm));
                }
            }
            node_frame::Body::Evidence(said) => {
                let (lifecycle, from) = (Arc::clone(&self.key_lifecycle), link.index());
                self.tasks.spawn(async move {
                    lifecycle.keep_evidence(Some(from), None, said.evidence).await;
                });
            }
            node_frame::Body::Failure(failure) => {
                tracing::warn!(node = link.index(), code = ?failure.code(), reason = failure.message, "the node reports");
            }
            _ => {}
        }
    }

    /// Keeps that a node will not use its setup with a peer any more. Only an operator may bring the two together again.
    async fn store_alarm(self: Arc<Self>, node: u16, alarm: v1::PairAlarm) {
        let why: String = alarm.why.chars().take(WHY_CHARS).collect();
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
            tracing::error!(%error, "an alert was not stored");
        }
    }

    /// A node has gone.
    fn on_down(&self, link: &Link) {
        tracing::warn!(node = link.index(), connected = self.links.count(), "a node has gone");
        self.tasks.spawn(Arc::clone(&self.key_lifecycle).end_lost_sessions_later(link.index()));
    }
}
