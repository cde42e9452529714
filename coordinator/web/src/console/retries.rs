//! Shows the conflict key that people look up before a retry, and prepares a retry for a passkey.
//!
//! All transactions of one round of a transfer share a conflict key, such as a nonce or Solana's
//! marker account, so at most one of them can pay. A retry starts another round.
//!
//! The page's script encodes the intent itself, and submits it like a transfer.

use quorate_coordinator_engine::clock;
use quorate_coordinator_store::transfer_machine::UnknownReason;
use quorate_policy::{
    chain::Chain,
    document::relayer::relayer_of,
    intent::{Intent, SignedIntent},
    payload::{MAX_ROUNDS, RoundKey},
    time::format_utc,
};
use quorate_proto::v1::{self, FailureCode, TransferClosing};
use serde::Deserialize;
use serde_json::json;

use super::{
    display::Fact,
    internal, refuse,
    text::Text,
    visit::{Outcome, Visit, json},
};
use crate::http::Problem;

/// A round's conflict key with the check that it needs, in the reader's language.
pub(super) struct KeyLookup {
    pub(super) check: String,
    /// The leading fields of the key's text. The script compares them with what it signs.
    pub(super) parts: Vec<Fact>,
}

impl KeyLookup {
    pub(super) fn new(t: Text, chain: Chain, key: &RoundKey) -> Self {
        let (check, parts) = match key {
            RoundKey::Nonce { sender, nonce } => (
                "lookup.check_nonce",
                vec![("lookup.sender", sender.to_string()), ("lookup.nonce", nonce.to_string())],
            ),
            RoundKey::Coin { txid, vout } => (
                "lookup.check_coin",
                vec![("lookup.funding", hex::encode(txid)), ("lookup.output", vout.to_string())],
            ),
            RoundKey::Marker(address) => {
                ("lookup.check_marker", vec![("lookup.marker", address.to_string())])
            }
            RoundKey::Transaction { id, .. } => {
                ("lookup.check_transaction", vec![("request.hash", hex::encode(id))])
            }
        };
        Self {
            check: t.one(check, key.expires_ms(chain).map(format_utc).unwrap_or_default()),
            parts: parts.into_iter().map(|(name, value)| Fact::new(t.say(name), value)).collect(),
        }
    }
}

/// The way in which the signed-in person can request a retry of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetryOffer {
    Passkey,
    /// No rule names the person.
    Command,
}

impl RetryOffer {
    /// Returns `None` if the transfer accepts no retry now.
    pub(super) fn new(
        visit: &Visit,
        transfer: &v1::TransferStatus,
        closing: &TransferClosing,
    ) -> Option<Self> {
        let relayer = relayer_of(visit.document(), &transfer.wallet)?;
        let is_possible = !relayer.retry_approvals.is_empty()
            && accepts_retry(transfer, closing, clock::now_ms());
        let is_by_passkey = visit.may_initiate(&transfer.wallet);
        is_possible.then_some(if is_by_passkey { Self::Passkey } else { Self::Command })
    }
}

/// Returns whether a transfer's outcome depends on its current round alone. For any other reason,
/// a check of that round's key would wrongly suggest that it is unpaid.
pub(super) fn is_reported_unpaid(closing: &TransferClosing) -> bool {
    closing.unknown_reason == UnknownReason::ReportedUnpaid.as_str()
}

fn accepts_retry(transfer: &v1::TransferStatus, closing: &TransferClosing, now_ms: u64) -> bool {
    let is_marker_used = matches!(RoundKey::parse(&closing.conflict_key), Ok(RoundKey::Marker(_)))
        && transfer.report.as_ref().is_some_and(|report| report.problem == "conflict_key_used");
    is_reported_unpaid(closing)
        && !closing.conflict_key.is_empty()
        && !is_marker_used
        && transfer.retry_id.is_empty()
        && transfer.round.saturating_add(1) < MAX_ROUNDS.into()
        && now_ms < transfer.expires_ms
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Draft {
    note: String,
}

/// Returns the fields of a retry, unless a passkey prompt for it would be in vain.
pub(super) async fn prepare(visit: Visit, draft: Draft) -> Outcome {
    let calls = &visit.calls;
    let query =
        v1::TransferQuery { transfer_id: visit.id()?.to_vec().into(), ..Default::default() };
    let transfer = calls.transfer(query.clone()).await?.status;
    let closing = calls.transfer_closing(query).await?;
    if RetryOffer::new(&visit, &transfer, &closing) != Some(RetryOffer::Passkey) {
        let message = "this passkey cannot request a retry of the transfer now";
        return Err(refuse(FailureCode::Conflict, message, "see the next step on its page"));
    }
    let signed = SignedIntent::decode(&transfer.signed_intent).map_err(internal)?;
    let noted = Intent { note: draft.note, ..signed.intent().clone() };
    noted.check().map_err(Problem::invalid("note"))?;
    Ok(json(&json!({
        "transfer": hex::encode(&transfer.signed_intent),
        "round": transfer.round.to_string(),
        "conflict_key": closing.conflict_key,
        "created_ms": clock::now_ms().to_string(),
        "credential_id": visit.me.credential_id(),
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_open_transfer_that_is_reported_as_unpaid_accepts_a_retry() {
        let transfer = || v1::TransferStatus { round: 14, expires_ms: 10, ..Default::default() };
        let closing = |reason: &str| TransferClosing {
            unknown_reason: reason.to_owned(),
            conflict_key: format!("marker:{}", "1".repeat(32)),
            ..Default::default()
        };
        let unpaid = closing("reported_unpaid");
        assert!(accepts_retry(&transfer(), &unpaid, 9));
        for reason in ["", "attempt_payable", "key_taken"] {
            assert!(!accepts_retry(&transfer(), &closing(reason), 9), "{reason}");
        }
        let unnamed = TransferClosing { conflict_key: String::new(), ..unpaid.clone() };
        assert!(!accepts_retry(&transfer(), &unnamed, 9));
        let used = v1::ChainReport { problem: "conflict_key_used".into(), ..Default::default() };
        for other in [
            v1::TransferStatus { expires_ms: 9, ..transfer() },
            v1::TransferStatus { report: Some(used), ..transfer() },
            v1::TransferStatus { retry_id: vec![1].into(), ..transfer() },
            v1::TransferStatus { round: 15, ..transfer() },
        ] {
            assert!(!accepts_retry(&other, &unpaid, 9), "{other:?}");
        }
    }

    #[test]
    fn the_parts_on_display_are_the_leading_fields_of_the_key() {
        let (id, address) = ("ab".repeat(32), "1".repeat(32));
        for (kind, shown, rest) in [
            ("nonce", format!("{address}:7"), ""),
            ("coin", format!("{id}:1"), ""),
            ("marker", address, ""),
            ("transaction", id, ":00"),
        ] {
            let key = RoundKey::parse(&format!("{kind}:{shown}{rest}")).unwrap();
            let parts = KeyLookup::new(Text::english(), Chain::SolanaMainnet, &key).parts;
            assert!(parts.iter().map(|part| part.value.as_str()).eq(shown.split(':')), "{kind}");
        }
    }
}
