//! Starts a transfer that the signed-in person authorizes with their passkey.
//!
//! The page's script encodes the intent itself. The server only converts amounts into base units,
//! and the nodes check that conversion against the amount as it was typed.

use std::{fmt::Display, time::Duration};

use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::Asset,
    document::units::{format::format_amount, written::WrittenAmount},
    intent::Intent,
    lifetime::lifetime_with_delay,
    pasted::PastedAddress,
    payload::TransferIntent,
    prepare::{self, PrepareError, pasted_recipient},
    rule_keys::escalation_rules,
    transfers::{
        initiation::{authorize, transfer_challenge},
        terms,
    },
};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use super::{
    display, refuse,
    sign_in::Answer,
    visit::{Outcome, Visit, json},
};
use crate::http::{Problem, hexadecimal::Hex, input};

/// The default lifetime of a transfer, apart from the policy's delay.
const LIFETIME: Duration = Duration::from_secs(86_400);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Draft {
    wallet: String,
    /// With its unit, like `fee_cap`.
    amount: String,
    recipient: String,
    fee_cap: String,
    memo: String,
    reference: String,
    note: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    /// The encoded intent, with an empty authorization.
    intent: Hex,
    #[serde(deserialize_with = "input::object")]
    answer: Answer,
}

/// Reports a field of the form. Unlike [`Problem::malformed`], it has no hint for programmers.
fn invalid(field: &str, why: impl Display) -> Problem {
    refuse(FailureCode::Malformed, why.to_string(), "").field(field)
}

/// Validates the form, so that no passkey prompt is shown for a malformed transfer.
pub(super) async fn prepare(visit: Visit, draft: Draft) -> Outcome {
    let document = visit.document();
    let created_ms = clock::now_ms();
    let Draft { wallet, amount, recipient, fee_cap, memo, reference, note } = draft;
    WrittenAmount::check_typed(&amount).map_err(|error| invalid("amount", error))?;
    WrittenAmount::check_typed(&fee_cap).map_err(|error| invalid("fee_cap", error))?;
    let prepared = PastedAddress::parse(&recipient)
        .map_err(PrepareError::Recipient)
        .and_then(|pasted| pasted_recipient(document, &wallet, &amount, &pasted))
        .and_then(|to| prepare::prepare(document, &wallet, &amount, &to.to_string(), &fee_cap));
    let prepared = prepared.map_err(|error| {
        let field = match error {
            PrepareError::Amount(_) => "amount",
            PrepareError::FeeCap(_) => "fee_cap",
            PrepareError::Recipient(_) => "recipient",
            _ => "wallet",
        };
        invalid(field, error)
    })?;

    let chain = prepared.chain;
    let transfer = TransferIntent { memo, ..prepared.transfer };
    let intent = Intent {
        cluster_id: document.cluster_id().to_string(),
        key_id: prepared.key_id,
        wallet,
        chain: chain.to_string(),
        raw_tx: transfer.encode(),
        initiator: visit.me.person.clone(),
        idempotency_key: reference,
        created_ms,
        expires_ms: created_ms.saturating_add(1),
        note: String::new(),
    };

    // The intent is checked field by field, so that a problem names the field at fault.
    TransferIntent::decode(&intent.raw_tx).map_err(|error| invalid("memo", error))?;
    intent.check().map_err(|error| invalid("reference", error))?;
    let intent = Intent { note, ..intent };
    intent.check().map_err(|error| invalid("note", error))?;

    let of_budgets = escalation_rules(document);
    let rules = document.rules().iter().chain(document.bounds()).chain(&of_budgets);
    let lifetime = lifetime_with_delay(LIFETIME, rules, &intent.wallet, &intent.initiator);

    let wallet = display::wallet(document, &intent.wallet);
    let fee_cap = wallet.map(|wallet| terms::fee_cap(wallet, &transfer));
    Ok(json(&json!({
        "cluster": intent.cluster_id,
        "key_id": hex::encode(intent.key_id),
        "chain": intent.chain,
        "recipient": transfer.recipient.to_string(),
        "created_ms": created_ms.to_string(),
        "default_lifetime_ms": lifetime.as_millis().to_string(),
        "network": display::network(chain),
        "label": visit.labels().of(chain, transfer.asset, transfer.recipient).unwrap_or_default(),
        "fee_cap": fee_cap.map(|cap| format_amount(document, chain, Asset::Native, cap)),
        "credential_id": visit.me.credential_id(),
    })))
}

/// Submits a transfer or a retry.
pub(super) async fn submit_signed(visit: Visit, given: Signed) -> Outcome {
    let me = &visit.me;
    let assertion = given.answer.assertion()?;
    let intent = Intent::decode(&given.intent.0).map_err(Problem::invalid("intent"))?;
    if intent.initiator != me.person {
        return Err(Problem::malformed("intent", "the initiator is not the signed-in user"));
    }
    me.verify(&transfer_challenge(&intent), &assertion)?;

    let signed = authorize(intent, &assertion).ok_or_else(|| {
        Problem::malformed("intent", "the intent is not a valid transfer or retry")
    })?;
    let status = visit.calls.submit_transfer(signed.encode().into()).await?.status;
    let location = format!("/console/requests/{}", hex::encode(&status.transfer_id));
    Ok(json(&json!({"location": location})))
}
