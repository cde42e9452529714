//! The end of a key: it signs no more, on the order of a quorum. Its share stays, because only a certificate erases shares.

use quorate_audit::Kind;
use quorate_policy::governance::{self, MAX_STATEMENTS, Matter};
use quorate_policy::records::{self as decided, Moment};
use quorate_policy::statement::SignedStatement;
use quorate_proto::convert::reshare::check_key;
use quorate_proto::v1::{Failure, FailureCode, KeyState, Retire};
use tonic::codegen::Bytes;

use super::Engine;
use super::sharings::{self, Record, Stop};
use crate::failure::Refusal;

/// People's statements, and what the first of them orders about keys.
pub(super) fn read_order(
    statements: &[Bytes],
) -> Result<(Vec<SignedStatement>, Option<Matter>), Refusal> {
    if statements.is_empty() || statements.len() > MAX_STATEMENTS {
        return Err(Refusal::malformed("an order has 1 to 64 statements"));
    }
    let statements =
        statements.iter().map(|bytes| SignedStatement::decode(bytes).map_err(Refusal::malformed));
    let statements: Vec<_> = statements.collect::<Result<_, _>>()?;
    let first = statements.first().map(SignedStatement::statement);
    let matter = first.and_then(Matter::of);
    Ok((statements, matter))
}

/// The order that a row of an ended key holds, for those who were not there. Rows from backups have none.
pub(super) fn order_of(record: &Record) -> Option<(decided::Record, Moment)> {
    let Record::Retired { at_ms, statements, .. } = record else {
        return None;
    };
    let statements = statements.iter();
    let statements = statements.map(|bytes| SignedStatement::decode(bytes).ok());
    let order = decided::Record::order(statements.collect::<Option<_>>()?)?;
    Some((order, Moment::of_wall(*at_ms)))
}

impl Engine {
    /// Takes the keys out of use that people have retired while this node was away, or before it had them. The caller holds the turn for
    /// orders and policies.
    pub(super) async fn retire_known(&self) -> Result<(), Refusal> {
        let (keys, pending) = {
            let state = self.state();
            let records = state.policies.book().records();
            let retired = records.filter_map(|(_, record, at)| {
                let decided::Record::Order(statements) = record else {
                    return None;
                };
                let Some(Matter::Retire(order)) = Matter::of(statements.first()?.statement())
                else {
                    return None;
                };
                let key = order.key.key;
                let held = state.sharings.get(&key)?;
                held.stopped.is_none().then(|| Record::Retired {
                    key,
                    at_ms: at.wall_ms,
                    statements: statements.iter().map(SignedStatement::encode).collect(),
                })
            });
            let retired: Vec<Record> = retired.collect();
            if retired.is_empty() {
                return Ok(());
            }
            let keys = retired.iter().filter_map(|record| match record {
                Record::Retired { key, .. } => Some(*key),
                _ => None,
            });
            let keys: Vec<[u8; 32]> = keys.collect();
            let rows = retired.iter().map(sharings::append).collect();
            (keys, self.commit(&state, rows))
        };
        pending.durable().await?;
        for key in keys {
            if let Some(held) = self.state().sharings.get_mut(&key) {
                held.stop(Stop::Retired);
            }
            tracing::warn!(key = %hex::encode(key), "a key that people had retired is retired here");
            self.note_key(Kind::CEREMONY, "key-retired", &key, None);
        }
        Ok(())
    }

    pub(super) async fn retire(&self, call: Retire) -> Result<KeyState, Refusal> {
        let (statements, matter) = read_order(&call.statements)?;
        let Some(Matter::Retire(order)) = matter else {
            return Err(Refusal::malformed("the order retires no key"));
        };
        let key = order.key.key;
        if !self.state().sharings.contains_key(&key) {
            return Err(Refusal::unknown("the key"));
        }
        let turn = self.turn_of(&key);
        let _turn = turn.lock().await;
        let pending = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            let held = state.sharings.get(&key);
            let held = held.ok_or_else(|| Refusal::unknown("the key"))?;
            if held.stopped.is_some() {
                None
            } else {
                let document = state.policies.active(&now).ok();
                let document = document.map(governance::Installed::document);
                let cluster = &self.0.who.cluster;
                governance::authorise(document, cluster, &statements, now.wall_ms).map_err(
                    |error| {
                        let hint = "have the order signed by the people whom the policy names";
                        Refusal::new(FailureCode::NotAuthorised, error.to_string(), hint)
                    },
                )?;
                check_key(&order.key, &held.name, held.lineage.active()).map_err(Failure::from)?;
                let record = Record::Retired {
                    key,
                    at_ms: now.wall_ms,
                    statements: statements.iter().map(SignedStatement::encode).collect(),
                };
                Some(self.commit(&state, vec![sharings::append(&record)]))
            }
        };
        if let Some(pending) = pending {
            pending.durable().await?;
            if let Some(held) = self.state().sharings.get_mut(&key) {
                held.stop(Stop::Retired);
            }
            self.note_retired(&key, &statements);
            if let Some(order) = decided::Record::order(statements) {
                let _turn = self.0.governance.lock().await;
                let mut state = self.state();
                let now = self.now(&mut state)?;
                let mut book = state.policies.book().clone();
                book.note_retirement(order, now.into());
                state.policies.replace(book);
                drop(state);
                self.decisions_changed();
            }
            tracing::warn!(key = %hex::encode(key), "a key is retired");
        }
        self.key_state(&key)
    }

    fn key_state(&self, key: &[u8; 32]) -> Result<KeyState, Refusal> {
        let state = self.state();
        let states = self.key_states(&state);
        let mut mine = states.into_iter().filter(|one| *one.key_id == *key);
        mine.next().ok_or_else(|| Refusal::unknown("the key"))
    }
}
