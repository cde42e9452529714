//! The rules that keep each round to one conflict key, which nodes enforce together.
//!
//! An *attempt* is a relayer's request to sign one transaction, with a *claim* for each transfer
//! that the transaction pays. A *round* is a group of attempts for one transfer that share a
//! *conflict key*, such as a nonce or a coin, so the chain confirms at most one of them.
//!
//! The *quota holders* are the nodes that enforce rolling limits. Each stores a round's conflict
//! key before it *acknowledges* an attempt, and signing needs a quorum of acknowledgements. Any two
//! quorums overlap, so a round cannot get two keys.
//!
//! A round ends unpaid in one of three ways: nodes commit never to sign it, *observers* report from
//! the chain that it cannot pay, or approvers approve a *retry*.

use std::collections::BTreeSet;

use crate::base::digest::{self, Tag};
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::{
    Attempt, Observation, RetryIntent, RoundEnd, SignedObservation, round_id,
};
use crate::chains::types::Chain;
use crate::rules::document::Document;
use crate::rules::document::relayer::{observer_key, relayer_of};

/// A value that a node must store for a name before it supports an attempt. It must refuse any
/// attempt with another value for that name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Binding {
    /// A round id, or the hash of a round id and an attempt number.
    pub name: [u8; 32],
    /// The round's conflict key, or the hash of that attempt's transaction.
    pub value: [u8; 32],
    /// The round that it belongs to.
    pub round_id: [u8; 32],
    /// The expiry of the round's transfer, in Unix milliseconds.
    pub expires_ms: u64,
}

/// The checks of an approved attempt that need more than the policy, and that a node must make
/// before it releases a share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obligations {
    /// Whether the policy or a matching rule demands strict acknowledgements; see [`acknowledgement_quorum`].
    pub is_strict: bool,
    /// The earlier rounds that end with non-signing commitments.
    pub waived: Vec<UnsignedRound>,
}

/// A round with the unverified non-signing commitments that an attempt presents for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsignedRound {
    /// The transfer.
    pub transfer: SignedIntent,
    /// The round, from 0.
    pub round: u8,
    /// The id that the non-signing commitments must name.
    pub round_id: [u8; 32],
    /// The encoded non-signing commitments.
    pub waivers: Vec<Vec<u8>>,
}

/// Returns the number of quota holders that must acknowledge an attempt, which may exceed
/// `holders`. Two majorities share one node. Two strict quorums share `threshold` nodes, of which
/// at least one is honest.
#[must_use]
pub const fn acknowledgement_quorum(holders: usize, threshold: u16, is_strict: bool) -> usize {
    let hostile = if is_strict { threshold.saturating_sub(1) as usize } else { 0 };
    (holders.saturating_add(hostile) / 2).saturating_add(1)
}

/// Returns the number of quota holders that must close a transfer whose attempts are all strict:
/// the fewest that share `threshold` nodes with every strict quorum. Two of three suffice, so a
/// transfer can be closed after the loss of a node that it needs.
#[must_use]
pub const fn strict_closing_quorum(holders: usize, threshold: u16) -> usize {
    holders.saturating_add(threshold as usize) / 2
}

/// Returns the bindings of an attempt in sorted order, or none for any other intent. A name may
/// occur with two values; such an attempt must be refused.
#[must_use]
pub fn bindings(intent: &Intent) -> Vec<Binding> {
    let Ok(attempt) = Attempt::decode(&intent.raw_tx) else {
        return Vec::new();
    };

    let hook =
        Chain::parse(&intent.chain).ok().and_then(|chain| chain.implementation().transfers());
    // Where each attempt may be charged a fee, attempts are numbered. Binding each number to one
    // transaction bounds the fees of a round.
    let is_numbered = hook.is_some_and(|hook| hook.numbered_attempts().is_some());
    let transaction =
        is_numbered.then(|| digest::hash(Tag::RAW_TRANSACTION, &[&attempt.transaction]));

    let mut all = BTreeSet::new();
    for claim in &attempt.claims {
        let expires_ms = claim.transfer.intent().expires_ms;
        let of_round = |round_id, value| Binding { name: round_id, value, round_id, expires_ms };
        let current = of_round(claim.round_id(), claim.conflict_key);
        all.insert(current);
        if let Some(value) = transaction {
            let name = digest::hash(Tag::TRANSFER_ATTEMPT, &[&current.name, &[attempt.number]]);
            all.insert(Binding { name, value, ..current });
        }

        for (round, end) in (0..=u8::MAX).zip(&claim.ended) {
            let id = round_id(&claim.transfer.digest(), round);
            all.extend(keys_named_by(end).into_iter().map(|key| of_round(id, key)));
        }
    }
    all.into_iter().collect()
}

/// Returns the conflict keys that observers or approvers looked up before they ended a round.
fn keys_named_by(end: &RoundEnd) -> Vec<[u8; 32]> {
    match end {
        RoundEnd::Observed(all) => {
            all.iter().map(|signed| signed.observation.conflict_key).collect()
        }
        RoundEnd::Retry(signed) => {
            let retry = RetryIntent::decode(&signed.intent().raw_tx).ok();
            retry.and_then(|retry| retry.conflict_digest()).into_iter().collect()
        }
        RoundEnd::Waived(_) => Vec::new(),
    }
}

/// Returns the conflict key that observations name, if they end a round: all are about that round
/// and name one key, and as many distinct observers have signed as the wallet's relayer requires.
#[must_use]
pub fn observations_end_round(
    document: &Document,
    transfer: &SignedIntent,
    round: u8,
    observations: &[SignedObservation],
) -> Option<[u8; 32]> {
    let required = relayer_of(document, &transfer.intent().wallet)?.observers?;
    let conflict_key = observations.first()?.observation.conflict_key;

    let agrees = |observation: &Observation| {
        observation.transfer == transfer.digest()
            && observation.round == round
            && observation.conflict_key == conflict_key
    };
    let is_signed = |signed: &&SignedObservation| {
        observer_key(document, &signed.observation.observer)
            .is_some_and(|key| signed.is_signed_by(&key))
    };

    let signers: BTreeSet<&str> = observations
        .iter()
        .filter(is_signed)
        .map(|signed| signed.observation.observer.as_str())
        .collect();
    let are_enough = u32::try_from(signers.len()).is_ok_and(|count| count >= required);
    let all_agree = observations.iter().all(|signed| agrees(&signed.observation));
    (are_enough && all_agree).then_some(conflict_key)
}
