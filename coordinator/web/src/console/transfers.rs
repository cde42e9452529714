//! Starts a transfer that the signed-in person authorizes with their passkey.
//!
//! The page's script encodes the intent itself. The server only converts amounts into base units,
//! and the nodes check that conversion against the amount as it was typed.

use std::{fmt::Display, time::Duration};

use askama::Template as _;
use quorate_coordinator_engine::clock;
use quorate_policy::{
    chain::Asset,
    document::units::{
        format::format_amount,
        written::{UnitError, WrittenAmount},
    },
    intent::{Intent, IntentError},
    lifetime::lifetime_with_delay,
    payload::TransferIntent,
    prepare::{self, PrepareError, Prepared, pasted_recipient},
    rule_keys::escalation_rules,
    transfers::{
        initiation::{authorize, transfer_challenge},
        terms::{self, TransferError},
    },
};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use super::{
    display, internal,
    pages::new_transfer::notes::TransferNotes,
    refuse,
    sign_in::Answer,
    visit::{Outcome, Visit, json},
};
use crate::http::{Problem, hexadecimal::Hex, input};

mod recipient;

/// Also the default lifetime of a transfer, apart from the policy's delay.
const DAY: Duration = Duration::from_secs(86_400);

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
    /// The lifetime, unless it is the default.
    days: Option<u8>,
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

/// Reports a field and a cause, such as `amount.syntax`, for which the page has a translated text.
fn invalid_as(cause: &str) -> Problem {
    invalid(cause, "the field is invalid")
}

/// Keeps an error's own text only if it mentions neither base units nor the policy.
fn invalid_amount(field: &str, error: &UnitError) -> Problem {
    match error {
        UnitError::AmbiguousPoint { .. } | UnitError::TooManyDecimals { .. } => {
            invalid(field, error)
        }
        _ => invalid_as(&format!("{field}.syntax")),
    }
}

async fn read_transfer(visit: &Visit, draft: &Draft) -> Result<Prepared, Problem> {
    let document = visit.document();
    let Draft { wallet, amount, fee_cap, .. } = draft;
    WrittenAmount::check_typed(amount).map_err(|error| invalid_amount("amount", &error))?;
    WrittenAmount::check_typed(fee_cap).map_err(|error| invalid_amount("fee_cap", &error))?;

    let source = display::wallet(document, wallet).ok_or_else(|| invalid_as("wallet.changed"))?;
    let pasted = recipient::read(visit, source.chain, draft).await?;
    let prepared = pasted_recipient(document, wallet, amount, &pasted)
        .and_then(|to| prepare::prepare(document, wallet, amount, &to.to_string(), fee_cap));
    prepared.map_err(|error| match error {
        PrepareError::Amount(error) => invalid_amount("amount", &error),
        PrepareError::FeeCap(error) => invalid_amount("fee_cap", &error),
        PrepareError::Recipient(cause) => recipient::problem(&cause),
        PrepareError::Invalid(error @ TransferError::Amount(_)) => invalid("amount", error),
        _ => invalid_as("wallet.changed"),
    })
}

/// Validates the form and evaluates the transfer, so that no passkey prompt is shown in vain.
pub(super) async fn prepare(visit: Visit, draft: Draft) -> Outcome {
    let document = visit.document();
    let created_ms = clock::now_ms();
    let prepared = read_transfer(&visit, &draft).await?;
    let Draft { wallet, memo, reference, note, days, .. } = draft;

    let of_budgets = escalation_rules(document);
    let rules = document.rules().iter().chain(document.bounds()).chain(&of_budgets);
    let lifetime = match days {
        Some(days) => DAY.saturating_mul(days.into()),
        None => lifetime_with_delay(DAY, rules, &wallet, &visit.me.person),
    };
    let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);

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
        expires_ms: created_ms.saturating_add(lifetime_ms),
        note: String::new(),
    };

    // The intent is checked field by field, so that a problem names the field at fault.
    TransferIntent::decode(&intent.raw_tx).map_err(|_| invalid_as("memo.text"))?;
    intent.check().map_err(|error| match error {
        IntentError::Lifetime => invalid("days", error),
        _ => invalid_as("reference.text"),
    })?;
    let intent = Intent { note, ..intent };
    intent.check().map_err(|_| invalid_as("note.text"))?;

    let notes = TransferNotes::load(&visit, chain, &intent, &transfer).await?;
    let wallet = display::wallet(document, &intent.wallet);
    let fee_cap = wallet.map(|wallet| terms::fee_cap(wallet, &transfer));
    Ok(json(&json!({
        "cluster": intent.cluster_id,
        "key_id": hex::encode(intent.key_id),
        "chain": intent.chain,
        "recipient": transfer.recipient.to_string(),
        "created_ms": created_ms.to_string(),
        "lifetime_ms": lifetime_ms.to_string(),
        "network": display::network(chain),
        "label": visit.labels().of(chain, transfer.asset, transfer.recipient).unwrap_or_default(),
        "fee_cap": fee_cap.map(|cap| format_amount(document, chain, Asset::Native, cap)),
        "credential_id": visit.me.credential_id(),
        "notes": notes.render().map_err(internal)?,
        "allows_sending": notes.allows_sending(),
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
    // An equal payment under the same reference returns the earlier transfer.
    let is_new = *status.transfer_id == signed.digest();
    let message = visit.guest.t.say(if is_new { "done.transfer" } else { "done.transfer_existed" });
    Ok(json(&json!({"location": location, "message": message})))
}
