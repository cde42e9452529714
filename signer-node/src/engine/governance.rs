//! Evaluates governance records, stores the decisions and applies them. Every change of the node's
//! [`Book`] passes through here.

use std::sync::Arc;

use quorate_policy::digest::{self, Tag};
use quorate_policy::records::{Book, Moment, Origin, Record, RecordId};
use quorate_policy::statement::StatementKind;
use quorate_proto::v1::FailureCode;

use super::{Engine, State, freeze, keepers, policy as documents};
use crate::failure::Refusal;
use crate::store::{Change, Table};

/// The source of accepted records, for the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    FirstHand(Origin),
    /// Attestations of other nodes, or the word of the node's operator.
    Replicated,
}

/// The result of an evaluation.
pub(super) struct Decision {
    pub(super) book: Book,
    /// The records to store, in this order.
    pub(super) accepted: Vec<RecordId>,
}

impl Decision {
    /// The book after one record at first hand. Nothing is stored if it was accepted before.
    pub(super) fn of(before: &Book, after: Book, record: RecordId) -> Self {
        let accepted = Vec::from_iter((!before.follows(&record)).then_some(record));
        Self { book: after, accepted }
    }

    fn records(&self) -> impl Iterator<Item = &Record> {
        let accepted = self.accepted.iter().filter_map(|id| self.book.accepted(id));
        accepted.map(|(record, _)| record)
    }

    /// Whether it holds before it is on disk, and also if the disk fails: a freeze, a suspension, or
    /// a veto, whose target could come into force during the write.
    fn is_urgent(&self, before: &Book) -> bool {
        self.records().any(Record::only_stops) || self.book.vetoed() != before.vetoed()
    }

    fn apply(&self, state: &mut State) {
        state.policies.replace(self.book.clone());
        state.heard.forget_refused();
        keepers::follow(state);
    }

    fn rows(&self, before: &Book) -> Vec<Change> {
        let row = |id: &RecordId| {
            let (record, acceptance) = self.book.accepted(id)?;
            let (at, decision) = (acceptance.at(), acceptance.encode());
            // Keys are unique, and a record is stored again when attestations change its decision.
            let key = match before.contains(id) {
                true => digest::hash(Tag::RECORD, &[id.as_bytes(), &decision]).to_vec(),
                false => id.as_bytes().to_vec(),
            };
            let (table, body) = match record {
                Record::Policy(signed) => {
                    (Table::Policies, documents::encode(signed, at, &decision))
                }
                Record::Order(order) => (Table::Freezes, freeze::encode(order, at, &decision)),
            };
            Some(Change::Append { table, key, body })
        };
        self.accepted.iter().filter_map(row).collect()
    }
}

impl Engine {
    /// Evaluates records and makes the decision durable. Returns what `evaluate` returned beside it.
    ///
    /// Parsing and comparing large documents takes long, so `evaluate` runs on a blocking thread and
    /// without the lock of the state: heartbeats and signing go on.
    pub(super) async fn govern<T: Send + 'static>(
        &self,
        source: Source,
        evaluate: impl Fn(&Book, Moment) -> Result<(Decision, T), Refusal> + Send + Sync + 'static,
    ) -> Result<T, Refusal> {
        let _turn = self.0.governance.lock().await;
        let evaluate = Arc::new(evaluate);
        let (before, decision, output, rows, is_urgent, pending) = loop {
            let (before, now) = {
                let mut state = self.state();
                let now = Moment::from(self.now(&mut state)?);
                (state.policies.shared(), now)
            };
            let (evaluate, book) = (Arc::clone(&evaluate), Arc::clone(&before));
            let evaluated = tokio::task::spawn_blocking(move || evaluate(&book, now)).await;
            let (decision, output) = evaluated.map_err(|_| stopping())??;
            let (rows, is_urgent) = (decision.rows(&before), decision.is_urgent(&before));
            let mut state = self.state();
            let later = Moment::from(self.now(&mut state)?);
            // A version that came into force meanwhile is applied, and no veto may undo that.
            if before.pending(&now).is_some() && before.pending(&later).is_none() {
                continue;
            }
            let all = [state.policies.unwritten.as_slice(), &rows].concat();
            if all.is_empty() {
                return Ok(output);
            }
            let pending = self.commit(&state, all);
            if is_urgent {
                decision.apply(&mut state);
            }
            break (before, decision, output, rows, is_urgent, pending);
        };
        let stored = pending.durable().await;
        if is_urgent || stored.is_ok() {
            for record in decision.records().filter(|it| !before.follows(&it.id())) {
                tracing::warn!(kind = ?record.kind(), record = %record.id(), ?source, "governance record accepted");
                self.note_decision(record, source);
            }
        }
        {
            let mut state = self.state();
            if let Err(error) = stored {
                if is_urgent {
                    state.policies.unwritten.extend(rows);
                }
                return Err(error.into());
            }
            state.policies.unwritten.clear();
            decision.apply(&mut state);
        }
        if decision.records().any(|record| record.kind() == StatementKind::Retire) {
            self.retire_known().await?;
        }
        self.decisions_changed();
        Ok(output)
    }

    /// Writes the urgent records that the disk has not taken before.
    pub(super) async fn write_orders(&self) -> Result<(), Refusal> {
        if self.state().policies.unwritten.is_empty() {
            return Ok(());
        }
        let _turn = self.0.governance.lock().await;
        let pending = {
            let state = self.state();
            self.commit(&state, state.policies.unwritten.clone())
        };
        pending.durable().await?;
        self.state().policies.unwritten.clear();
        Ok(())
    }
}

fn stopping() -> Refusal {
    let message = "the node is stopping and has not evaluated the record";
    Refusal::new(FailureCode::NotYet, message, "submit it again when the node is back")
}
