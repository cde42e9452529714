//! Validates a submitted intent before anything is stored, and builds its policy evaluation.

use std::{cell::RefCell, fmt, sync::Arc};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::{
    Case, Decision, Judge, Judgement, NewRequest, Record, RequestId,
};
use quorate_policy::{
    conflict::{ConflictKey, exclusive_keys},
    context::SummaryVersion,
    deposit::resolve_sender,
    document::{Document, Wallet},
    evaluate::{
        Approved, Code, Denied, Facts, Fraction, Reason, Verdict,
        approval_times::{has_approval_delay, time_key_of},
        attempt::FirstSeen,
        entry::{evaluate_with, obligations},
    },
    governance::Installed,
    governance::REACTION_TIME_MS,
    id::WalletId,
    installed::networks::{NetworkConflict, check_test_wallet},
    intent::{Intent, MAX_SIGNED, SignedIntent},
    payload::PayloadKind,
    reading::summary::{Summaries, Summary, decode_intent, details},
    statement::SignedStatement,
    time::Period,
    transfers::{initiator::authenticate, rounds::acknowledgement_quorum},
    wallet_selector::wallet_id,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{self, Failure, FailureCode},
};

use self::budgets::QueueAccess;
use crate::{
    division::{Nodes, QuotaPlanner, budget_queue::BudgetQueue},
    keys::{Key, Keys},
};

pub(crate) mod budgets;
pub mod limit;
mod missing_nodes;
pub mod unread;

/// An intent with valid encoding, size, cluster, initiator and wallet. The policy has not evaluated
/// it yet.
#[derive(Clone, Debug)]
pub(crate) struct Intake {
    /// Digest of the intent.
    pub(crate) id: RequestId,
    /// The bytes as submitted.
    pub(crate) bytes: Bytes,
    /// The decoded intent.
    pub(crate) signed: Arc<SignedIntent>,
    /// The key of its wallet.
    pub(crate) key: Arc<Key>,
    /// The details of its transaction summary.
    pub(crate) lines: Vec<String>,
    /// Digests of the nonce or the outpoints that the transaction uses.
    pub(crate) conflict_keys: Vec<[u8; 32]>,
    /// Whether it is a transfer, attempt or retry; `None` for a raw request.
    pub(crate) kind: Option<PayloadKind>,
    /// The stored transfers and retries of an attempt, once they are loaded.
    pub(crate) embedded: Vec<Arc<Record>>,
}

/// Reason code for an attempt that too few connected quota holders could acknowledge or reserve.
pub(crate) const TOO_FEW_HOLDERS: &str = "too_few_holders";

/// Returns a wallet of the policy by its id.
pub(crate) fn wallet<'d>(document: &'d Document, id: &str) -> Option<&'d Wallet> {
    document.wallets().get(&WalletId::parse(id).ok()?)
}

/// The hint for bytes that are not a signed intent.
const MALFORMED_HINT: &str =
    "check how the client encodes the intent; the same bytes will fail again";

fn refuse(code: FailureCode, message: impl Into<String>, hint: &str) -> Failure {
    Failure::new(code, message).hint(hint)
}

/// Decodes and validates a submitted intent.
///
/// # Errors
/// `MALFORMED` for bytes that are no signed intent; `NOT_AUTHORISED` for another cluster, an
/// unknown initiator or a signature that does not verify; `UNKNOWN` for a wallet that the policy
/// does not have or whose key is not ready; `DENIED` for a wallet that signs nothing.
pub(crate) fn read(
    cluster_id: &str,
    policy: &Installed,
    keys: &Keys,
    bytes: Bytes,
) -> Result<Intake, Failure> {
    if bytes.len() > MAX_SIGNED {
        let message =
            format!("a signed intent has at most {MAX_SIGNED} bytes, this has {}", bytes.len());
        return Err(refuse(FailureCode::Malformed, message, MALFORMED_HINT));
    }
    let signed = SignedIntent::decode(&bytes)
        .map_err(|error| refuse(FailureCode::Malformed, error.to_string(), MALFORMED_HINT))?;

    let intent = signed.intent();
    if intent.cluster_id != cluster_id {
        return Err(refuse(
            FailureCode::NotAuthorised,
            "the intent is for another cluster",
            "check cluster_id",
        ));
    }

    let document = policy.document();
    if !authenticate(document, &signed) {
        let message = "the intent is not signed by a key enrolled in the policy for its initiator";
        return Err(refuse(
            FailureCode::NotAuthorised,
            message,
            "check the initiator's name and key",
        ));
    }

    let wallet = wallet(document, wallet_id(&intent.wallet));
    let key = wallet.and_then(|wallet| keys.of_wallet(wallet)).ok_or_else(|| {
        let message = "the policy has no such wallet, or its key is not ready";
        refuse(FailureCode::Unknown, message, "list the wallets")
    })?;
    resolve_sender(document, intent).map_err(|error| {
        refuse(
            FailureCode::Unknown,
            error.to_string(),
            "check the wallet's `children` in the policy",
        )
    })?;

    if key.ended {
        return Err(refuse(
            FailureCode::Denied,
            "the key of this wallet has been taken out of use",
            "use another wallet for new payments; one that was sent before may have been paid",
        ));
    }

    // The nodes would refuse it, but only after it has been approved.
    let public_keys = |key_id: &[u8; 32], path: &[u32]| keys.public_key_at(key_id, path);
    check_test_wallet(policy, intent, &public_keys).map_err(|conflict| {
        refuse(FailureCode::Denied, conflict.to_string(), NetworkConflict::REQUEST_HINT)
    })?;

    let (lines, conflict_keys) = describe(document, intent, &key);
    Ok(Intake {
        id: RequestId::from_bytes(signed.digest()),
        bytes,
        kind: PayloadKind::of(&intent.raw_tx),
        embedded: Vec::new(),
        signed: Arc::new(signed),
        key,
        lines,
        conflict_keys,
    })
}

/// Returns the details of an intent's summary, and its conflict keys. Both are empty for an
/// undecodable transaction, which the policy evaluation refuses later with the decoder's message.
pub(crate) fn describe(
    document: &Document,
    intent: &Intent,
    key: &Key,
) -> (Vec<String>, Vec<[u8; 32]>) {
    let Ok(decoded) = decode_intent(document, intent, &PackageKeys(&key.package)) else {
        return Default::default();
    };
    let lines = details(intent, &decoded, SummaryVersion::V2).details().to_vec();
    (lines, exclusive_keys(&decoded.conflicts))
}

/// The stage at which a request is evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Just submitted. Even a temporary obstacle is a refusal, so that the caller learns of it at
    /// once. [`missing_nodes`] has the exceptions.
    New,
    /// Waiting or being signed. After a temporary obstacle it keeps waiting.
    Waiting,
}

/// Returns a [`Judge`] that evaluates the policy. It checks rolling limits against the quota of
/// `nodes` and splits the request among them. With `queue`, ready transfers count against budgets.
/// With `may_lack_records`, a request waits if governance records could reverse its denial.
pub(crate) fn judge(
    policy: Arc<Installed>,
    freeze: Option<String>,
    intake: &Intake,
    stage: Stage,
    nodes: Nodes,
    queue: Option<QueueAccess>,
    may_lack_records: bool,
) -> Judge {
    let (signed, key) = (Arc::clone(&intake.signed), Arc::clone(&intake.key));
    let conflict_keys = intake.conflict_keys.clone();
    let embedded = intake.embedded.clone();

    let evaluate = move |case: &Case<'_>, nodes: &Nodes, planner: &QuotaPlanner<'_>| {
        let approvals = case.approvals.iter().chain(embedded.iter().flat_map(|it| &it.approvals));
        let approvals: Vec<_> =
            approvals.filter_map(|bytes| SignedStatement::decode(bytes).ok()).collect();
        let first_seen = first_seen_times(policy.document(), case, &embedded);
        let facts = Facts {
            now_ms: case.now_ms,
            first_seen_ms: Some(case.first_seen_ms),
            frozen: freeze.is_some(),
            ledger: planner,
            share_of_limit: Fraction::WHOLE,
        };

        let refuse = |reasons: Vec<v1::Reason>, may_pass_later: bool| {
            let decision = if stage == Stage::Waiting && may_pass_later {
                Decision::Wait(reasons, v1::Needs::default())
            } else {
                Decision::Deny(reasons)
            };
            Judgement { decision, token: None }
        };
        let told = |reason: &Reason, alone: bool| {
            let mut told = v1::Reason::from(reason);
            if let (Code::Frozen, Some(freeze)) = (reason.code, &freeze) {
                told.message.clone_from(freeze);
                told.remedy = unfreeze_remedy(policy.document(), stage, alone);
            }
            told
        };

        let keys = PackageKeys(&key.package);
        match evaluate_with(&policy, &keys, &signed, &approvals, &facts, &first_seen) {
            Verdict::Approved(approved) => {
                let strictness = obligations(&approved).filter(|_| stage == Stage::New);
                let lacking =
                    strictness.and_then(|it| too_few_holders(nodes, it.is_strict, case.now_ms));
                if let Some(reason) = lacking {
                    return refuse(vec![reason], true);
                }
                if let Some(reason) = restarting_holder(nodes, &approved, case.now_ms) {
                    return refuse(vec![reason], true);
                }
                let Some(plan) = planner.divide(&approved) else {
                    return refuse(vec![no_division()], true);
                };
                case.books.divide(plan);
                let conflicts = approved.conflicts().iter().map(ConflictKey::digest).collect();
                let decision = Decision::Approve(approved.debits().to_vec(), conflicts);
                Judgement { decision, token: Some(approved) }
            }
            Verdict::Denied(denied) if may_lack_records && depends_on_records(&denied) => {
                let decision = Decision::Wait(vec![records_missing()], v1::Needs::default());
                Judgement { decision, token: None }
            }
            Verdict::Denied(denied) => {
                let alone = denied.reasons.len() == 1;
                let reasons = denied.reasons.iter().map(|reason| told(reason, alone));
                refuse(reasons.collect(), denied.may_pass_later())
            }
            Verdict::Needs(needs) => {
                let reasons = needs.reasons.iter().map(v1::Reason::from).collect();
                Judgement {
                    decision: Decision::Wait(reasons, v1::Needs::from(&needs)),
                    token: None,
                }
            }
        }
    };

    let kind = intake.kind;
    Arc::new(move |case: &Case<'_>| {
        case.books.report_conflict_keys(&conflict_keys);
        let evaluate_with_queue = |queue: Option<(&BudgetQueue, RequestId)>| {
            let charges = RefCell::default();
            let judgement = missing_nodes::judge(kind, stage, &nodes, |nodes| {
                let planner = QuotaPlanner::new(case, nodes).with_queue(queue);
                let judgement = evaluate(case, nodes, &planner);
                charges.replace(planner.into_charges());
                judgement
            });
            (judgement, charges.into_inner())
        };
        match &queue {
            Some(queue) => queue.judge(case, evaluate_with_queue),
            None => evaluate_with_queue(None).0,
        }
    })
}

/// Returns the times at which an attempt's transfers and retries arrived and, if a delay can run
/// from them, the approvals.
fn first_seen_times(document: &Document, case: &Case<'_>, embedded: &[Arc<Record>]) -> FirstSeen {
    let mut times: FirstSeen =
        embedded.iter().map(|record| (*record.id.as_bytes(), record.status.created_ms)).collect();
    if !has_approval_delay(document) {
        return times;
    }

    let with_approvals = embedded.iter().filter(|record| !record.approvals.is_empty());
    let ids: Vec<RequestId> = with_approvals.map(|record| record.id).collect();
    for (bytes, at_ms) in case.books.approval_arrivals(&ids, case.now_ms) {
        if let Some(key) = SignedStatement::decode(&bytes).ok().as_ref().and_then(time_key_of) {
            let earliest_ms = times.entry(key).or_insert(at_ms);
            *earliest_ms = at_ms.min(*earliest_ms);
        }
    }
    times
}

/// Builds the remedy for a freeze: who can lift it, and what then happens to the request. The store
/// discards a request that was refused only for a freeze.
fn unfreeze_remedy(document: &Document, stage: Stage, alone: bool) -> String {
    let clause = &document.authority().unfreeze;
    let quorum: Vec<String> =
        clause.quorum.iter().map(|one| format!("{} of {}", one.min, one.group)).collect();
    let quorum = quorum.join(" and ");
    let after = match clause.delay {
        Period::ZERO => "once".to_owned(),
        delay => format!("{delay} after"),
    };
    let then = match (stage, alone) {
        (Stage::New, true) => {
            "; then send this request again; its idempotency key has not been used up"
        }
        (Stage::New, false) => "",
        (Stage::Waiting, _) => "; then this request continues automatically",
    };
    let wait = if document.has_safe_meanings() && clause.delay.as_ms() < REACTION_TIME_MS {
        ", or an hour after their signatures if a person who froze has not signed it"
    } else {
        ""
    };
    format!(
        "signing resumes {after} {quorum} have signed an unfreeze (`quorate unfreeze`){wait}{then}"
    )
}

/// Returns whether a denial is final, and another policy version or address could prevent it.
fn depends_on_records(denied: &Denied) -> bool {
    let has_ended = |reason: &Reason| matches!(reason.code, Code::Rejected | Code::Expired);
    !denied.may_pass_later() && !denied.reasons.iter().any(has_ended)
}

fn records_missing() -> v1::Reason {
    v1::Reason {
        code: "unavailable".to_owned(),
        rule: String::new(),
        message: "the coordinator does not allow it, but may still lack a policy version or an address that the nodes have"
            .to_owned(),
        remedy: "it is evaluated again automatically; if this lasts, check the nodes with `quorate cluster status`"
            .to_owned(),
    }
}

/// Returns a reason if too few quota holders are connected to acknowledge an attempt.
fn too_few_holders(nodes: &Nodes, is_strict: bool, now_ms: u64) -> Option<v1::Reason> {
    let holders = nodes.quota_holders.at(now_ms)?;
    let needed = acknowledgement_quorum(holders.len(), nodes.highest, is_strict);
    let connected = holders.intersection(&nodes.up).count();
    (connected < needed).then(|| v1::Reason {
        code: TOO_FEW_HOLDERS.to_owned(),
        rule: String::new(),
        message: format!(
            "{needed} quota holders must acknowledge the attempt, and {connected} are connected"
        ),
        remedy: "submit it again when more nodes are connected".to_owned(),
    })
}

/// Returns a reason if an attempt should wait for a quota holder that may be back in a moment. Without
/// it, the attempt would take quota that later transfers were accepted on.
fn restarting_holder(nodes: &Nodes, approved: &Approved, now_ms: u64) -> Option<v1::Reason> {
    if obligations(approved).is_none() || approved.metered().is_empty() {
        return None;
    }
    let holders = nodes.quota_holders.at(now_ms)?;
    let node = holders.intersection(&nodes.restarting).find(|node| !nodes.up.contains(node))?;
    Some(v1::Reason {
        code: TOO_FEW_HOLDERS.to_owned(),
        rule: String::new(),
        message: format!("node {node} has just disconnected, and may be restarting"),
        remedy: "submit it again in a few seconds".to_owned(),
    })
}

/// Returns whether a reason comes from a limit.
pub(crate) fn is_limit(reason: &v1::Reason) -> bool {
    reason.code == Code::Limit.as_str()
}

/// Returns whether a decision waits for approvals or a delay because a budget is exceeded. Any other
/// limit denies the request, and a request that waits after a denial has no `needs`.
pub(crate) fn is_escalated(decision: &Decision) -> bool {
    matches!(decision, Decision::Wait(reasons, needs)
        if *needs != v1::Needs::default() && reasons.iter().any(is_limit))
}

/// The reason given when an approved request cannot be divided among the quota holders.
fn no_division() -> v1::Reason {
    v1::Reason {
        code: Code::Limit.as_str().to_owned(),
        rule: String::new(),
        message: "too few quota holders have their share of the request left".to_owned(),
        remedy: "wait until all quota holders are online".to_owned(),
    }
}

fn undecodable(error: &impl fmt::Display) -> Failure {
    refuse(FailureCode::Denied, error.to_string(), "do not approve it; tell its initiator")
}

impl Intake {
    /// Renders the coordinator's own summary of the request.
    ///
    /// # Errors
    /// `DENIED` for a transaction that does not decode.
    pub(crate) fn summary(&self, policy: &Installed) -> Result<Summary, Failure> {
        let keys = PackageKeys(&self.key.package);
        Summary::v2(policy.document(), self.signed.intent(), &keys)
            .map_err(|error| undecodable(&error))
    }

    /// Renders every version of the summary whose approvals count.
    ///
    /// # Errors
    /// Those of [`Self::summary`].
    pub(crate) fn accepted_summaries(&self, policy: &Installed) -> Result<Summaries, Failure> {
        let keys = PackageKeys(&self.key.package);
        Summaries::new(policy.document(), self.signed.intent(), &keys)
            .map_err(|error| undecodable(&error))
    }

    /// Returns the row to store.
    pub(crate) fn row(&self, policy: &Installed, live_bound: usize) -> NewRequest {
        let row = bare_row(self.id, self.signed.intent(), self.bytes.clone(), policy);
        NewRequest { lines: self.lines.clone(), live_bound, ..row }
    }
}

/// Returns the row of a signed intent, without a summary or a bound on the live requests.
pub(crate) fn bare_row(
    id: RequestId,
    intent: &Intent,
    signed_intent: Bytes,
    policy: &Installed,
) -> NewRequest {
    NewRequest {
        id,
        initiator: intent.initiator.clone(),
        idempotency_key: intent.idempotency_key.clone(),
        wallet: wallet_id(&intent.wallet).to_owned(),
        signed_intent,
        transaction: intent.raw_digest(),
        expires_ms: intent.expires_ms,
        lines: Vec::new(),
        policy_hash: Bytes::copy_from_slice(policy.hash().as_bytes()),
        live_bound: usize::MAX,
    }
}
