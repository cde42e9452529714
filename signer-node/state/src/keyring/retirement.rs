//! Retires a key on an *order*: a list of statements that a quorum of approvers has signed.
//!
//! A retired key no longer signs, but its share is kept, because only a completed reshare erases
//! shares. The order is also a *governance record*, which nodes replicate like a freeze, so a node
//! that missed it retires the key later.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::id::KeyId;
use quorate_policy::governance::KeyOperation;
use quorate_policy::governance::{self, MAX_STATEMENTS};
use quorate_policy::records::{GovernanceRecord, Moment};
use quorate_policy::statement::{Retirement, SignedStatement};
use quorate_proto::convert::reshare::check_key;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::{Failure, FailureCode};

use super::Keyring;
use super::record::{SharingRecord, append_sharing_record};
use crate::effects::Effects;
use crate::governance::Governance;
use crate::refusal::NodeRefusal;
use crate::rows::{Change, RowError, StoredRows, Table, damaged_row};

/// Parses the signed statements, and returns them with the key operation that the first one orders.
pub fn read_key_action(
    statements: &[Bytes],
) -> Result<(Vec<SignedStatement>, Option<KeyOperation>), NodeRefusal> {
    if statements.is_empty() || statements.len() > MAX_STATEMENTS {
        return Err(NodeRefusal::malformed("an order has 1 to 64 statements"));
    }
    let statements = statements
        .iter()
        .map(|bytes| SignedStatement::decode(bytes).map_err(NodeRefusal::malformed));
    let statements: Vec<_> = statements.collect::<Result<_, _>>()?;

    let first = statements.first().map(SignedStatement::statement);
    let operation = first.and_then(KeyOperation::of);
    Ok((statements, operation))
}

/// Extracts the order from a retirement row, for replication to nodes that missed it. Rows restored
/// from backups have none.
fn retirement_of(record: &SharingRecord) -> Option<(GovernanceRecord, Moment)> {
    let SharingRecord::Retired { at_ms, statements, .. } = record else {
        return None;
    };
    let statements = statements.iter();
    let statements = statements.map(|bytes| SignedStatement::decode(bytes).ok());
    let order = GovernanceRecord::action(statements.collect::<Option<_>>()?)?;
    Some((order, Moment::of_wall(*at_ms)))
}

/// Loads the orders that retired keys, which are governance records too.
pub fn load_retirements(
    contents: &dyn StoredRows,
) -> Result<Vec<(GovernanceRecord, Moment)>, RowError> {
    let mut orders = Vec::new();
    for row in contents.rows(Table::Sharings) {
        let record = SharingRecord::decode(&row.body).map_err(damaged_row(Table::Sharings, row))?;
        orders.extend(retirement_of(&record));
    }
    Ok(orders)
}

impl<S> Keyring<S> {
    /// Returns the keys that a governance record retires and that are still in use, with one row
    /// for each.
    pub fn pending_retirements(&self, governance: &Governance) -> (Vec<KeyId>, Effects) {
        // Several orders may retire one key, but the store accepts only one row for it.
        let mut retired = BTreeMap::new();
        for (_, record, at) in governance.book().records() {
            let GovernanceRecord::Action(statements) = record else { continue };
            let first = statements.first().map(SignedStatement::statement);
            let Some(KeyOperation::Retire(order)) = first.and_then(KeyOperation::of) else {
                continue;
            };

            let key = KeyId::from_bytes(order.key.key);
            if self.get(&key).is_some_and(|known| known.stopped.is_none()) {
                let statements = statements.iter().map(SignedStatement::encode).collect();
                retired.insert(key, SharingRecord::Retired { key, at_ms: at.wall_ms, statements });
            }
        }

        let rows: Vec<Change> = retired.values().map(append_sharing_record).collect();
        (retired.into_keys().collect(), rows.into())
    }

    /// Authorises a retirement and returns its row. There are no effects if the key is already
    /// disabled.
    pub fn authorize_retirement(
        &self,
        governance: &Governance,
        order: &Retirement,
        statements: &[SignedStatement],
        now: Now,
    ) -> Result<Effects, NodeRefusal> {
        let key = KeyId::from_bytes(order.key.key);
        let known = self.get(&key).ok_or_else(|| NodeRefusal::unknown("the key"))?;
        if known.stopped.is_some() {
            return Ok(Effects::default());
        }

        let document = governance.authority_for_stops(&now)?;
        let cluster = &self.local.cluster;
        governance::authorise(document, cluster, statements, now.wall_ms).map_err(|error| {
            let hint = "have the order signed by the approvers that the policy names";
            NodeRefusal::new(FailureCode::NotAuthorised, error.to_string(), hint)
        })?;
        let in_use = |message: String| {
            let hint = "to stop signing now, run `quorate freeze`";
            NodeRefusal::new(FailureCode::Denied, message, hint)
        };
        let book = governance.book();
        book.check_key_unused(order, &now.into()).map_err(|error| in_use(error.to_string()))?;
        book.check_key_is_no_vault(order, &PackageKeys(known.lineage.active()), &now.into())
            .map_err(|error| in_use(error.to_string()))?;
        check_key(&order.key, &known.name, known.lineage.active()).map_err(Failure::from)?;

        let record = SharingRecord::Retired {
            key,
            at_ms: now.wall_ms,
            statements: statements.iter().map(SignedStatement::encode).collect(),
        };
        Ok(vec![append_sharing_record(&record)].into())
    }
}
