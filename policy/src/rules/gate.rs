//! The question put to a risk gate, an external service that screens requests, and its answer.
//!
//! The gate signs its answer together with the exact text of the question. Each verifier rebuilds
//! that text from the raw transaction, so an answer about a different transaction does not verify.
//!
//! An answer travels with the request's approvals, wrapped in an approval statement. That statement
//! is only an envelope: its signature is the gate's, over [`signed_bytes`], and only the answer in
//! it is trusted.

#[cfg(not(quorate_node_only))]
mod envelope;
mod signed_answer;

pub use self::signed_answer::SignedGateAnswer;
use crate::base::wallet_selector::wallet_id;
use crate::chains::intent::Intent;
use crate::chains::transaction::{Transaction, Transfer};
pub use crate::rules::document::gate_answer::Answer;

/// The first line of the message that a gate signs.
const DOMAIN: &str = "quorate/gate/v1";

/// The prefix of the answer in the first line of an envelope.
const ANSWER: &str = "risk gate: ";

/// The policy hash of an envelope. A coordinator accepts a vote only with the active policy's hash,
/// so an envelope cannot be submitted as a vote.
const NO_POLICY: [u8; 32] = [0; 32];

/// A gate's reason is truncated to this many characters.
pub const MAX_REASON: usize = 200;

/// Builds the question about a request: canonical JSON that every build must reproduce byte for
/// byte.
#[must_use]
pub fn question(intent: &Intent, transaction: &Transaction) -> String {
    let to_json = |transfer: &Transfer| {
        let selector = transfer.selector.map(|selector| format!(r#","selector":"{selector}""#));
        format!(
            r#"{{"kind":"{}","asset":"{}","from":"{}","to":"{}","amount":"{}"{}}}"#,
            transfer.kind,
            transfer.asset,
            transfer.from,
            transfer.to,
            transfer.amount,
            selector.unwrap_or_default()
        )
    };
    let transfers: Vec<String> = transaction.transfers.iter().map(to_json).collect();

    // In a valid request, all these fields are printable ASCII.
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    format!(
        r#"{{"version":1,"cluster":"{}","request":"{}","wallet":"{}","chain":"{}","initiator":"{}","idempotency_key":"{}","fee_max":"{}","transfers":[{}],"raw":"{}"}}"#,
        escape(&intent.cluster_id),
        hex::encode(intent.digest()),
        escape(wallet_id(&intent.wallet)),
        escape(&intent.chain),
        escape(&intent.initiator),
        escape(&intent.idempotency_key),
        transaction.fee_max,
        transfers.join(","),
        hex::encode(&intent.raw_tx),
    )
}

/// Builds the message that a gate signs with Ed25519: `quorate/gate/v1`, the answer and the
/// question, separated by line feeds.
#[must_use]
pub fn signed_bytes(answer: Answer, question: &[u8]) -> Vec<u8> {
    [format!("{DOMAIN}\n{answer}\n").as_bytes(), question].concat()
}
