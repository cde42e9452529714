//! Checks that an attempt's transaction pays exactly its transfers.
//!
//! An *attempt* is a relayer's request to sign one transaction, with a *claim* for each transfer
//! that the transaction pays. Approvers saw only the transfers, so this comparison is what stops a
//! relayer from paying anything else. A *conflict key* is something that the chain lets only one
//! transaction use, such as a nonce or a coin.

use std::collections::BTreeSet;

use super::about;
use crate::base::amount::Amount;
use crate::chains::attempts::AttemptView;
use crate::chains::family::WalletRef;
use crate::chains::intent::SignedIntent;
use crate::chains::payload::{Attempt, TransferIntent};
use crate::chains::transaction::Transaction;
use crate::chains::types::Asset;
use crate::rules::decode::context::decode_context;
use crate::rules::deposit::sweep::holds;
use crate::rules::document::legacy::Semantics;
use crate::rules::document::units::format::unit;
use crate::rules::evaluate::conditions::Evaluation;
use crate::rules::evaluate::reason::{Code, Reason};
use crate::rules::evaluate::request::Request;
use crate::rules::evaluate::transfers::has_same_sender;

/// Authenticates and decodes the transfers of an attempt, and matches its transaction to them.
/// Returns them in the order of their claims and payments.
pub(super) fn check<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    attempt: &Attempt,
    request: &Request<'_>,
) -> Result<Vec<Request<'a>>, Vec<Reason>> {
    check_envelope(signed, attempt).map_err(mismatch)?;

    let mut transfers = Vec::new();
    let mut claims = Vec::new();
    for claim in &attempt.claims {
        let name_transfer = |reasons: Vec<Reason>| {
            reasons.into_iter().map(|reason| about(&claim.transfer, reason)).collect::<Vec<_>>()
        };
        transfers.push(evaluation.request(&claim.transfer).map_err(name_transfer)?);
        let payload = TransferIntent::decode(&claim.transfer.intent().raw_tx);
        claims.push((claim, payload.map_err(|error| mismatch(&error.to_string()))?));
    }

    let Request { wallet, transaction, remarks, path, .. } = request;
    let context = decode_context(evaluation.document, wallet);
    let view = AttemptView {
        wallet: WalletRef { chain: wallet.chain, keys: evaluation.keys, path, context },
        raw: &attempt.transaction,
        transaction,
        remarks,
        claims: &claims,
        is_historical: evaluation.semantics == Semantics::Legacy,
        reached_ms: evaluation.facts.ledger.reached(evaluation.facts.now_ms),
    };

    check_payments(transaction, &transfers).map_err(mismatch)?;
    check_decimals(request).map_err(|problem| mismatch(&problem))?;
    check_on_chain(&view, attempt.number).map_err(|problem| mismatch(&problem))?;

    let cap = total_cap(&transfers);
    // A cancellation has no transfers, and so no fee cap from them.
    if !transfers.is_empty() && transaction.fee_max > cap {
        let fee = request.format(Asset::Native, transaction.fee_max);
        let cap = request.format(Asset::Native, cap);
        let message = format!("the fee can reach {fee}, and the fee cap is {cap}");
        return Err(vec![Reason::new(Code::FeeTooHigh, message).remedy("lower the fee")]);
    }
    Ok(transfers)
}

/// Returns the sum of the fee caps.
pub(super) fn total_cap(transfers: &[Request<'_>]) -> Amount {
    let caps = transfers.iter().map(|transfer| transfer.transaction.fee_max);
    caps.fold(Amount::ZERO, Amount::saturating_add)
}

fn mismatch(problem: &str) -> Vec<Reason> {
    vec![Reason::new(Code::Undecodable, format!("invalid attempt: {problem}"))]
}

/// Checks that the attempt has the sender of its transfers, does not outlive them, and pays no
/// idempotency key twice.
fn check_envelope(signed: &SignedIntent, attempt: &Attempt) -> Result<(), &'static str> {
    let mut idempotency_keys = BTreeSet::new();
    for transfer in attempt.claims.iter().map(|claim| claim.transfer.intent()) {
        if !has_same_sender(signed.intent(), transfer) {
            return Err("it must name the cluster, wallet, key and chain of its transfers");
        }
        if signed.intent().expires_ms > transfer.expires_ms {
            return Err("it must not expire later than its transfers");
        }
        if !idempotency_keys.insert((&transfer.initiator, &transfer.idempotency_key)) {
            return Err("two of its transfers have the same idempotency key");
        }
    }
    Ok(())
}

/// Compares the decoded payments with the transfers. The chain's hook checks a cancellation.
fn check_payments(paid: &Transaction, transfers: &[Request<'_>]) -> Result<(), &'static str> {
    if !transfers.is_empty() && paid.transfers.len() != transfers.len() {
        return Err("it must make exactly one payment for each transfer");
    }
    for (payment, transfer) in paid.transfers.iter().zip(transfers) {
        let approved = &transfer.transaction;
        let [expected] = approved.transfers.as_slice() else {
            return Err("a transfer must have one payment");
        };

        if (payment.kind, payment.asset) != (expected.kind, expected.asset) {
            return Err("it does not pay the transfer's asset");
        }
        if payment.amount != expected.amount {
            return Err("it does not pay the transfer's amount");
        }
        if !holds(expected.to, expected.asset, payment.to) {
            return Err("it does not pay the transfer's recipient");
        }
        if !holds(expected.from, expected.asset, payment.from) {
            return Err("it does not pay from the transfer's sender");
        }
        let memo = |transaction: &Transaction| {
            (transaction.caveats.has_memo, transaction.caveats.memo.clone())
        };
        if memo(paid) != memo(approved) {
            return Err("its memo or data differs from the transfer's");
        }
    }
    Ok(())
}

/// Refuses a transaction that gives a token other decimals than the policy. If the chain accepted
/// it, it would pay a multiple or a fraction of the amount that approvers read.
fn check_decimals(request: &Request<'_>) -> Result<(), String> {
    for &(asset, stated) in &request.transaction.caveats.decimals {
        if let Some((name, decimals)) = unit(request.document, request.wallet.chain, asset)
            && decimals != stated
        {
            return Err(format!(
                "it gives {name} {stated} decimals and the policy {decimals}; check the [[asset]] entry"
            ));
        }
    }
    Ok(())
}

/// Applies the rules of the wallet's chain.
fn check_on_chain(view: &AttemptView<'_>, number: u8) -> Result<(), String> {
    let chain = view.wallet.chain;
    let hook = chain.implementation().transfers();
    let hook = hook.ok_or_else(|| format!("transfers are not supported on {chain}"))?;
    if view.claims.len() > 1 && !hook.has_batches() {
        return Err(format!("on {chain} it may pay only one transfer"));
    }

    let attempts = hook.numbered_attempts().unwrap_or(1);
    if number >= attempts {
        return Err(format!("on {chain} its number must be below {attempts}"));
    }

    hook.check_attempt(view)?;
    let used: BTreeSet<[u8; 32]> = hook.conflict_keys(view).into_iter().collect();
    if !view.claims.iter().all(|(claim, _)| used.contains(&claim.conflict_key)) {
        return Err("it does not use the conflict key that it claims".to_owned());
    }
    Ok(())
}
