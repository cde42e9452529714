//! Checks and records *attempts*: requests whose transaction pays one or more transfers.
//!
//! **All attempts in one *round* of a transfer use the same *conflict key***, such as an account
//! nonce, so the chain accepts at most one of them. An attempt has a *claim* for each transfer,
//! which names the round. A *binding* is a write-once pair of a name and a value, such as a round
//! and its conflict key. A *share mark* is a binding that says that this node may have signed.
//!
//! Before a node acknowledges an attempt, proves a reservation for it or releases a share, it
//! records the attempt's bindings and the idempotency keys of its transfers. It refuses every
//! attempt that contradicts them. The rows share a transaction with the attempt's own idempotency
//! key, so an acknowledgement that covers that key also covers transfer, round and conflict key.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clock::Now;
use quorate_policy::chain::{Chain, implementation};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::payload::{Attempt, Claim, PayloadKind, RoundEnd};
use quorate_policy::transfers::rounds;
use quorate_proto::cause::Cause;
use quorate_proto::v1::FailureCode;
use sha2::{Digest as _, Sha256};

use super::Requests;
use super::bindings::Binding;
use super::copies::{attempt_copy, transfer_copy};
use super::history::history_row;
use super::intents::{IntentRecord, SeenIntent, intent_row};
use crate::id::{IdempotencyKey, RequestDigest, SubjectId, TransferId};
use crate::limits::LimitState;
use crate::limits::ledger::ENTRY_RETENTION;
use crate::refusal::NodeRefusal;
use crate::rows::Change;
use crate::time::{IntentExt as _, MAX_SKEW, NowExt as _, WallTime};

/// The facts that a node records about an attempt. Empty for other requests.
#[derive(Debug, Default)]
pub(crate) struct AttemptFacts {
    /// The id of each transfer, with its record if it is new to this node.
    transfers: Vec<(TransferId, Option<SeenIntent>)>,
    bindings: Vec<Binding>,
    /// The marks that a share sets: one for each transfer, and one for its round.
    share_marks: Vec<Binding>,
    /// The names of the bindings and marks that are kept as long as idempotency keys are.
    lasting: BTreeSet<[u8; 32]>,
    /// The rows with copies of the attempt and of its new transfers.
    copies: Vec<Change>,
}

/// Returns the transfers that a request pays; none unless it is an attempt.
pub(crate) fn claims_of(signed: &SignedIntent) -> Result<Vec<Claim>, NodeRefusal> {
    let raw = &signed.intent().raw_tx;
    if PayloadKind::of(raw) != Some(PayloadKind::Attempt) {
        return Ok(Vec::new());
    }
    Ok(Attempt::decode(raw).map_err(NodeRefusal::malformed)?.claims)
}

/// Returns the name that is bound once a share may have been released for a transfer or round.
pub(super) fn share_mark(id: SubjectId) -> [u8; 32] {
    Sha256::new_with_prefix(b"quorate/share-mark/v1").chain_update(id).finalize().into()
}

/// Returns whether two requests name the same cluster, wallet, key and chain.
fn have_same_sender(first: &Intent, second: &Intent) -> bool {
    first.cluster_id == second.cluster_id
        && first.wallet == second.wallet
        && first.key_id == second.key_id
        && first.chain == second.chain
}

/// Refuses a transfer about which this node may have forgotten something.
fn check_transfer_is_current(
    limits: &LimitState,
    now: Now,
    transfer: &SignedIntent,
) -> Result<(), NodeRefusal> {
    let intent = transfer.intent();
    if intent.expires_at() <= now.wall_time()
        || now.forgotten.may_have(intent.created_ms, intent.expires_ms)
    {
        return Err(NodeRefusal::denied("a transfer of the attempt has expired"));
    }

    // After losing its store, this node would take a forward-dated transfer for a new one.
    if intent.created_at() > now.wall_time() + MAX_SKEW {
        let message = "a transfer's creation time is ahead of this node's clock";
        let hint = "check the clocks of the initiator and of this node";
        return Err(NodeRefusal::new(FailureCode::NotYet, message, hint));
    }

    let unknown_until = limits.unknown_until(now);
    if unknown_until.is_some_and(|until| intent.created_at() <= until) {
        let message = "a transfer predates this node's store, so its conflict key is unknown here";
        return Err(NodeRefusal::new(FailureCode::Denied, message, "ask other nodes")
            .with_cause(Cause::HistoryLost));
    }
    Ok(())
}

impl Requests {
    /// Returns whether a share may have been released for a request, a transfer or a round.
    pub(crate) fn may_be_signed(&self, limits: &LimitState, id: SubjectId) -> bool {
        limits.ledger().may_be_signed(&id.as_request())
            || self.intents.bound(&share_mark(id)).is_some()
    }

    /// Returns whether a share may have been released in the round of each transfer that an attempt
    /// pays. False for any other request.
    pub(crate) fn has_signed_rounds(&self, facts: &AttemptFacts) -> bool {
        let is_set = |mark: &Binding| self.intents.bound(&mark.name).is_some();
        !facts.share_marks.is_empty() && facts.share_marks.iter().all(is_set)
    }

    /// Returns whether this node has stopped signing a request, a transfer or a round.
    pub(crate) fn is_void(&self, limits: &LimitState, id: SubjectId) -> bool {
        self.intents.withdrawn(&id.as_request()) || limits.ledger().is_non_signing(&id)
    }

    /// Checks an attempt against everything that this node has recorded.
    pub(crate) fn check_attempt(
        &mut self,
        limits: &LimitState,
        now: Now,
        signed: &SignedIntent,
    ) -> Result<AttemptFacts, NodeRefusal> {
        let mut facts = AttemptFacts::default();
        let mut keys = BTreeSet::new();
        let mut slots = Vec::new();
        for claim in claims_of(signed)? {
            let transfer = &claim.transfer;
            // An attempt and its transfers must have one sender, or a relayer could bind the rounds
            // of another relayer's wallet.
            if !have_same_sender(transfer.intent(), signed.intent()) {
                return Err(NodeRefusal::denied(
                    "an attempt must name the cluster, wallet, key and chain of its transfers",
                ));
            }

            check_transfer_is_current(limits, now, transfer)?;
            self.check_not_stopped(limits, transfer)?;
            self.check_claim_not_void(limits, &claim)?;
            self.check_single_marker(&claim)?;
            if !keys.insert(IdempotencyKey::of(transfer)) {
                return Err(NodeRefusal::denied(
                    "two transfers of the attempt have one idempotency key",
                ));
            }

            let id = TransferId::of(transfer);
            let round = id.round(claim.round());
            // A whole transfer can get a non-signing commitment for a day after its expiry.
            let keep_until = transfer.intent().expires_at() + ENTRY_RETENTION;
            let mark = |subject| Binding {
                name: share_mark(subject),
                value: *subject.as_bytes(),
                keep_until,
            };
            facts.share_marks.extend([id.into(), round].map(mark));
            let rounds = (0..=claim.round()).map(|round| *id.round(round).as_bytes());
            facts.lasting.extend(rounds.chain([share_mark(round)]));

            // A restored coordinator relearns transfers and attempts from these copies. Each slot
            // lists one attempt under a transfer.
            let unannounced = self.unannounced(limits, now, transfer, now.wall_time())?;
            if unannounced.is_some() {
                facts.copies.push(transfer_copy(transfer));
            }
            facts.transfers.push((id, unannounced));
            slots.extend(self.slot_for(transfer, RequestDigest::of(signed)));
        }

        facts.bindings = self.check_bindings(signed)?;
        facts.copies.extend(attempt_copy(signed, &slots));
        facts.bindings.extend(slots);
        Ok(facts)
    }

    /// Refuses a transfer that this node has withdrawn, closed or committed not to sign.
    pub(super) fn check_not_stopped(
        &self,
        limits: &LimitState,
        transfer: &SignedIntent,
    ) -> Result<(), NodeRefusal> {
        let id = TransferId::of(transfer);
        let is_void = self.is_void(limits, id.into());
        let is_closed = self.closed(transfer)?.is_some();
        if !is_void && !is_closed {
            return Ok(());
        }
        let message = format!("transfer {id} was withdrawn");
        Err(NodeRefusal::denied(message).with_cause(Cause::TransferStopped))
    }

    /// Refuses a later Solana round that an earlier build may have signed with a marker of its own.
    /// A marker is the account whose creation lets only one attempt succeed.
    fn check_single_marker(&self, claim: &Claim) -> Result<(), NodeRefusal> {
        let transfer = claim.transfer.intent();
        let family = Chain::parse(&transfer.chain).ok().map(|chain| implementation(chain.family()));
        let has_marker =
            family.and_then(|family| family.transfers()?.numbered_attempts()).is_some();
        if claim.round() > 0 && self.predates_upgrade(transfer) && has_marker {
            let message = "a Solana transfer from before this node's upgrade gets no later round";
            let refusal =
                NodeRefusal::new(FailureCode::Denied, message, "check the chain for its payment");
            return Err(refusal.with_cause(Cause::PredatesUpgrade));
        }
        Ok(())
    }

    /// Refuses a claim whose round this node has promised not to sign, or whose retry was
    /// withdrawn.
    fn check_claim_not_void(&self, limits: &LimitState, claim: &Claim) -> Result<(), NodeRefusal> {
        let transfer = TransferId::of(&claim.transfer);
        let is_void = |id: SubjectId| self.is_void(limits, id);
        let is_void_retry = |end: &RoundEnd| match end {
            RoundEnd::Retry(retry) => is_void(RequestDigest::of(retry).into()),
            RoundEnd::Observed(_) | RoundEnd::Waived(_) => false,
        };

        let reason = if is_void(transfer.round(claim.round())) {
            "has a non-signing commitment for this round"
        } else if claim.ended.iter().any(is_void_retry) {
            "relies on a retry that was withdrawn"
        } else {
            return Ok(());
        };
        Err(NodeRefusal::denied(format!("transfer {transfer} {reason}")))
    }

    /// Returns an attempt's bindings, unless one contradicts another or a recorded one.
    fn check_bindings(&self, signed: &SignedIntent) -> Result<Vec<Binding>, NodeRefusal> {
        let mut in_attempt = BTreeMap::new();
        let check = |binding: rounds::Binding| {
            let rounds::Binding { name, value, .. } = binding;
            // A closing at the expiry must see a binding whose row is still being written.
            let keep_until = WallTime::from_ms(binding.expires_ms) + ENTRY_RETENTION;
            let earlier =
                in_attempt.insert(name, value).or_else(|| self.intents.bound(&name).copied());
            if earlier.is_none_or(|earlier| earlier == value) {
                return Ok(Binding { name, value, keep_until });
            }

            let round = hex::encode(binding.round_id);
            Err(NodeRefusal::new(
                FailureCode::Conflict,
                format!("round {round} is bound to another conflict key or transaction"),
                "repeat the conflict key of the round's first attempt, or end the round first",
            ))
        };
        rounds::bindings(signed.intent()).into_iter().map(check).collect()
    }

    /// Records the facts of a checked attempt. The rows repeat known facts too, because the write
    /// that first had them may have failed.
    pub(crate) fn bind_attempt(
        &mut self,
        limits: &LimitState,
        facts: AttemptFacts,
        is_share: bool,
    ) -> Vec<Change> {
        let AttemptFacts { transfers, mut bindings, share_marks, lasting, copies } = facts;
        if is_share {
            bindings.extend(share_marks);
        }

        let kept = bindings.iter().filter(|binding| lasting.contains(&binding.name));
        let mut rows: Vec<Change> = kept.map(history_row).chain(copies).collect();
        if !bindings.is_empty() {
            let record = IntentRecord::Bound(bindings);
            rows.push(intent_row(&record));
            self.intents.record(record);
        }

        for (transfer, unannounced) in transfers {
            rows.extend(self.bind(limits, transfer.into(), unannounced).into_rows());
        }
        rows
    }

    /// Returns whether the idempotency key of each transfer in a request is durably bound to it.
    pub(crate) fn are_transfer_keys_bound(&self, signed: &SignedIntent) -> bool {
        let is_bound = |claim: &Claim| {
            let seen = self.intents.get(&RequestDigest::of(&claim.transfer));
            seen.is_some_and(|seen| self.is_key_bound_to(seen))
        };
        claims_of(signed).is_ok_and(|claims| claims.iter().all(is_bound))
    }
}
