//! Validates a submitted intent before anything is stored. `evaluation` then applies the policy.

use std::{fmt, sync::Arc};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::{Decision, NewRequest, Record, RequestId};
pub(crate) use quorate_coordinator_store::transfer_machine::TOO_FEW_HOLDERS;
use quorate_policy::{
    chain::{Address, Chain},
    conflict::exclusive_keys,
    context::SummaryVersion,
    deposit::resolve_sender,
    document::{Document, Wallet},
    evaluate::{Code, lookups::looked_up_addresses},
    governance::Installed,
    id::WalletId,
    installed::networks::{NetworkConflict, check_test_wallet},
    intent::{Intent, MAX_SIGNED, SignedIntent},
    payload::PayloadKind,
    reading::summary::{Summaries, Summary, decode_intent, details},
    transfers::initiator::authenticate,
    wallet_selector::wallet_id,
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{self, Failure, FailureCode},
};

use crate::keys::{Key, Keys};

pub(crate) mod budgets;
pub(crate) mod evaluation;
pub mod hold;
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
    /// The addresses whose entries in address lists and block lists can affect it; `None` for any.
    pub(crate) addresses: Option<Vec<Address>>,
    /// Whether it is a transfer, attempt or retry; `None` for a raw request.
    pub(crate) kind: Option<PayloadKind>,
    /// The stored transfers and retries of an attempt, once they are loaded.
    pub(crate) embedded: Vec<Arc<Record>>,
    pub(crate) form: IntentForm,
}

/// Whether an intent has its initiator's signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IntentForm {
    Signed,
    /// A transfer that its initiator has yet to authorise. It is only for a dry run.
    Draft,
}

/// Returns a wallet of the policy by its id.
pub(crate) fn wallet<'d>(document: &'d Document, id: &str) -> Option<&'d Wallet> {
    document.wallets().get(&WalletId::parse(id).ok()?)
}

/// The hint for bytes that are not a signed intent.
const MALFORMED_HINT: &str =
    "check how the client encodes the intent; the same bytes will fail again";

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
    form: IntentForm,
) -> Result<Intake, Failure> {
    if bytes.len() > MAX_SIGNED {
        let message =
            format!("a signed intent has at most {MAX_SIGNED} bytes, this has {}", bytes.len());
        return Err(Failure::new(FailureCode::Malformed, message).hint(MALFORMED_HINT));
    }
    let signed = SignedIntent::decode(&bytes).map_err(|error| {
        Failure::new(FailureCode::Malformed, error.to_string()).hint(MALFORMED_HINT)
    })?;

    let intent = signed.intent();
    if intent.cluster_id != cluster_id {
        return Err(Failure::new(FailureCode::NotAuthorised, "the intent is for another cluster")
            .hint("check cluster_id"));
    }

    let document = policy.document();
    if form == IntentForm::Signed && !authenticate(document, &signed) {
        let message = "the intent is not signed by a key enrolled in the policy for its initiator";
        return Err(Failure::new(FailureCode::NotAuthorised, message)
            .hint("check the initiator's name and key"));
    }

    let wallet = wallet(document, wallet_id(&intent.wallet));
    let key = wallet.and_then(|wallet| keys.of_wallet(wallet)).ok_or_else(|| {
        let message = "the policy has no such wallet, or its key is not ready";
        Failure::new(FailureCode::Unknown, message).hint("list the wallets")
    })?;
    resolve_sender(document, intent).map_err(|error| {
        Failure::new(FailureCode::Unknown, error.to_string())
            .hint("check the wallet's `children` in the policy")
    })?;

    if key.ended {
        return Err(Failure::new(
            FailureCode::Denied,
            "the key of this wallet has been taken out of use",
        )
        .hint("use another wallet for new payments; one that was sent before may have been paid"));
    }

    // The nodes would refuse it, but only after it has been approved.
    let public_keys = |key_id: &[u8; 32], path: &[u32]| keys.public_key_at(key_id, path);
    check_test_wallet(policy, intent, &public_keys).map_err(|conflict| {
        Failure::new(FailureCode::Denied, conflict.to_string()).hint(NetworkConflict::REQUEST_HINT)
    })?;

    let Description { lines, conflict_keys, addresses } = describe(document, intent, &key);
    Ok(Intake {
        id: RequestId::from_bytes(signed.digest()),
        bytes,
        kind: PayloadKind::of(&intent.raw_tx),
        embedded: Vec::new(),
        form,
        signed: Arc::new(signed),
        key,
        lines,
        conflict_keys,
        addresses,
    })
}

/// The fields of an [`Intake`] that follow from its transaction.
#[derive(Default)]
pub(crate) struct Description {
    pub(crate) lines: Vec<String>,
    conflict_keys: Vec<[u8; 32]>,
    addresses: Option<Vec<Address>>,
}

/// Describes an intent's transaction. The result is empty for an undecodable one, which the policy
/// evaluation refuses later with the decoder's message.
pub(crate) fn describe(document: &Document, intent: &Intent, key: &Key) -> Description {
    let Ok(decoded) = decode_intent(document, intent, &PackageKeys(&key.package)) else {
        return Description::default();
    };
    let lines = details(intent, &decoded, SummaryVersion::V2).details().to_vec();
    let addresses = match (PayloadKind::of(&intent.raw_tx), Chain::parse(&intent.chain)) {
        (Some(PayloadKind::Transfer), Ok(chain)) => looked_up_addresses(chain, &decoded),
        _ => None,
    };
    Description { lines, conflict_keys: exclusive_keys(&decoded.conflicts), addresses }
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

/// Returns whether a reason comes from a limit.
pub(crate) fn is_limit(reason: &v1::Reason) -> bool {
    reason.code == Code::Limit.as_str()
}

/// Returns whether a decision waits for approvals or a delay because a budget is exceeded. Any other
/// limit denies the request, and a request that waits after a denial has no `needs`.
pub(crate) fn is_escalated(decision: &Decision) -> bool {
    let Decision::Wait(reasons, needs) = decision else {
        return false;
    };
    *needs != v1::Needs::default() && reasons.iter().any(is_limit)
}

pub(crate) fn undecodable(error: &impl fmt::Display) -> Failure {
    Failure::new(FailureCode::Denied, error.to_string())
        .hint("do not approve it; tell its initiator")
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
