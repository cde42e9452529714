//! Verifies an *ending*: the approvers' declaration that a round of a transfer has not paid and
//! never will.

use super::attempt::FirstSeen;
use super::entry::evaluate_with;
use super::transfers::is_ready;
use super::{Facts, Fraction, Verdict};
use crate::base::amount::Amount;
use crate::chains::intent::SignedIntent;
use crate::chains::payload::RetryIntent;
use crate::chains::transaction::WalletKeys;
use crate::rules::installed::Installed;
use crate::rules::ledger::{LedgerView, ScopeKey};
use crate::rules::statement::{SignedStatement, Statement};

/// An ending spends nothing, so no earlier request bears on it.
struct NoSpending;

impl LedgerView for NoSpending {
    fn sum(&self, _: &ScopeKey, _: u64) -> Amount {
        Amount::ZERO
    }

    fn count(&self, _: &ScopeKey, _: u64) -> u64 {
        0
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }
}

/// Returns the ending in a request, if it is one and has the approvals that the policy requires.
/// `statements` may also be about other requests.
#[must_use]
pub fn approved_ending(
    installed: &Installed,
    keys: &dyn WalletKeys,
    signed: &SignedIntent,
    statements: &[SignedStatement],
    now_ms: u64,
    frozen: bool,
) -> Option<RetryIntent> {
    let ending = RetryIntent::decode(&signed.intent().raw_tx).ok().filter(|it| it.is_ending)?;

    let id = signed.digest();
    let is_vote = |it: &&SignedStatement| matches!(it.statement(), Statement::Approval(vote) if vote.request == id);
    let votes: Vec<_> = statements.iter().filter(is_vote).cloned().collect();

    let facts = Facts {
        now_ms,
        first_seen_ms: None,
        frozen,
        ledger: &NoSpending,
        share_of_limit: Fraction::WHOLE,
    };
    match evaluate_with(installed, keys, signed, &votes, &facts, &FirstSeen::new()) {
        Verdict::Needs(needs) if is_ready(&needs) => Some(ending),
        _ => None,
    }
}
