//! Loosenings and unfreezes that wait to take effect, with their signers.
//!
//! A suspension does not recount the signatures of such a change, because the result would depend
//! on the order of arrival. People veto it instead, so the CLI and the console list it.

use quorate_policy::{
    evaluate::MAX_SKEW_MS,
    records::GovernanceRecord,
    statement::{SignedStatement, Statement},
};

use crate::v1;

/// A change that has its quorum and waits for its delay.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingChange {
    /// The policy version of a loosening; `None` for an unfreeze.
    pub version: Option<u64>,
    /// The time it takes effect, in Unix milliseconds.
    pub effective_ms: u64,
    statements: Vec<SignedStatement>,
}

impl WaitingChange {
    /// A policy version that loosens; `None` once it is in force.
    #[must_use]
    pub fn loosening(pending: &v1::PolicyInfo) -> Option<Self> {
        let statements = pending.signatures.iter();
        let statements = statements.filter_map(|bytes| SignedStatement::decode(bytes).ok());
        (!pending.active).then(|| Self {
            version: Some(pending.version),
            effective_ms: pending.effective_ms,
            statements: statements.collect(),
        })
    }

    /// The unfreeze, if signing is about to resume. Its signers are those of every record that
    /// lifts a standing freeze.
    #[must_use]
    pub fn unfreeze<'a>(
        state: &v1::FreezeState,
        records: impl IntoIterator<Item = &'a GovernanceRecord>,
    ) -> Option<Self> {
        if !state.frozen || state.lifts_ms == 0 {
            return None;
        }

        let lifts = |signed: &&SignedStatement| {
            state.standing.iter().any(|freeze| match signed.statement() {
                Statement::Lift(lift) => {
                    lift.freezes.iter().any(|id| freeze.record == id.as_bytes()[..])
                }
                // An unfreeze without names lifts the freezes that are older than it.
                Statement::Unfreeze(unfreeze) => {
                    unfreeze.common.issued_ms.saturating_add(MAX_SKEW_MS) >= freeze.since_ms
                }
                _ => false,
            })
        };
        let statements = records.into_iter().flat_map(|record| match record {
            GovernanceRecord::Action(statements) => statements.as_slice(),
            GovernanceRecord::Policy(_) => &[],
        });

        Some(Self {
            version: None,
            effective_ms: state.lifts_ms,
            statements: statements.filter(lifts).cloned().collect(),
        })
    }

    /// Returns whether a credential signed it, or `None` if its signatures are unknown.
    #[must_use]
    pub fn is_signed_by(&self, holder: &str, credential: &str) -> Option<bool> {
        let is_by = |signed: &SignedStatement| {
            signed.person() == holder && signed.credential() == credential
        };
        (!self.statements.is_empty()).then(|| self.statements.iter().any(is_by))
    }
}
