//! Orders of people: stopping and resuming, and suspending a credential. How they are kept, and carrying one out.

use policy::governance::FreezeState as Switch;
use policy::records::{Moment, Record, RecordId};
use policy::statement::{SignedStatement, StatementKind};
use proto::v1::{FailureCode, FreezeState, Order};

use super::{Engine, authority};
use crate::codec::{Malformed, Reader, Writer};
use crate::failure::Refusal;
use crate::store::{Change, Table};

/// The most statements of one order.
const MAX_STATEMENTS: usize = 64;

/// A row of the log of orders: the moment from which an order counts, and its statements. Earlier builds kept the state that followed
/// beside them; it follows from all rows together, and is empty in new ones.
pub(super) fn encode(statements: &[SignedStatement], at: Moment, state: &Switch) -> Vec<u8> {
    let statements = statements.iter().map(SignedStatement::encode);
    let statements: Vec<Vec<u8>> = statements.collect();
    Writer::new()
        .u64(at.wall_ms)
        .u64(at.witnessed_ms)
        .list(&statements)
        .bytes(&state.encode())
        .finish()
}

/// Reads a row back.
pub(super) fn decode(bytes: &[u8]) -> Result<(Vec<SignedStatement>, Moment, Switch), Malformed> {
    const BAD: Malformed = Malformed("order");
    let mut reader = Reader::new("order", bytes);
    let at = Moment {
        wall_ms: reader.u64()?,
        witnessed_ms: reader.u64()?,
    };
    let statements = reader
        .list()?
        .into_iter()
        .map(|bytes| SignedStatement::decode(bytes).map_err(|_| BAD));
    let statements = statements.collect::<Result<_, _>>()?;
    let state = Switch::decode(reader.bytes()?).map_err(|_| BAD)?;
    reader.finish()?;
    Ok((statements, at, state))
}

pub(super) fn append(order: &RecordId, statements: &[SignedStatement], at: Moment) -> Change {
    Change::Append {
        table: Table::Freezes,
        key: order.as_bytes().to_vec(),
        body: encode(statements, at, &Switch::new()),
    }
}

impl Engine {
    /// Writes the orders to stop that the disk has not taken before.
    pub(super) async fn write_orders(&self) -> Result<(), Refusal> {
        if self.state().policies.unwritten.is_empty() {
            return Ok(());
        }
        let _turn = self.0.governance.lock().await;
        self.write_unwritten_orders().await
    }

    /// The same for whoever holds the turn.
    async fn write_unwritten_orders(&self) -> Result<(), Refusal> {
        let pending = {
            let state = self.state();
            let unwritten = state.policies.unwritten.iter();
            let rows: Vec<_> = unwritten
                .map(|(record, at)| authority::append(record, *at))
                .collect();
            (!rows.is_empty()).then(|| self.commit(&state, rows))
        };
        if let Some(pending) = pending {
            pending.durable().await?;
            self.state().policies.unwritten.clear();
        }
        Ok(())
    }

    pub(super) async fn order(&self, call: Order) -> Result<FreezeState, Refusal> {
        if call.statements.is_empty() || call.statements.len() > MAX_STATEMENTS {
            return Err(Refusal::malformed("an order has 1 to 64 statements"));
        }
        let statements = call
            .statements
            .iter()
            .map(|bytes| SignedStatement::decode(bytes).map_err(Refusal::malformed));
        let statements: Vec<_> = statements.collect::<Result<_, _>>()?;
        let record = Record::order(statements.clone()).ok_or_else(|| {
            Refusal::malformed(
                "an order is one freeze, one suspension, or the unfreezes of a quorum",
            )
        })?;
        // Orders and policies follow one another: each is on disk before the next is judged.
        let _turn = self.0.governance.lock().await;
        let written = self.write_unwritten_orders().await;
        let (after, now, pending) = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            let used = |statement: &SignedStatement| state.policies.has_used(statement);
            if statements.iter().all(used) {
                // The answer to a repeated order is the state as it is; nothing is done again.
                written?;
                return Ok(state.policies.freeze_state(now));
            }
            if statements.iter().any(used) {
                let message = "a statement of this order was used before";
                let hint = "have fresh statements signed";
                return Err(Refusal::new(FailureCode::Replayed, message, hint));
            }
            let after = state.policies.with(record.clone(), now)?;
            let row = authority::append(&record, now.into());
            let pending = self.commit(&state, vec![row]);
            if record.only_stops() {
                // It holds from here on, even if the disk fails.
                state.policies = after.clone();
                self.note_decision(&record, false);
            }
            (after, now, pending)
        };
        let stored = pending.durable().await;
        let answer = {
            let mut state = self.state();
            if let Err(error) = stored {
                if record.only_stops() {
                    state.policies.unwritten.push((record, now.into()));
                }
                return Err(error.into());
            }
            if !record.only_stops() {
                self.note_decision(&record, false);
            }
            state.policies = after;
            state.policies.freeze_state(now)
        };
        if record.kind() == StatementKind::Retire {
            self.retire_known().await?;
        }
        self.decisions_changed();
        tracing::warn!(order = ?record.kind(), frozen = answer.frozen, by = ?answer.by, "an order was carried out");
        Ok(answer)
    }
}
