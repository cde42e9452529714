//! A transfer's status as text and JSON.

use quorate_client::{Client, TransferState, TransferStatus, budgets::BudgetStatus};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, units::Units},
    time::format_utc,
};
use serde_json::{Value, json};

use super::active_policy;
use crate::{
    output::{Reply, printable},
    verbs::{
        budgets,
        policy::change::unlisted,
        request::report::{needs_object, reason_objects},
    },
};

pub(super) async fn reply(client: &Client, status: &TransferStatus) -> Reply {
    let bounds = budgets_of(client, status).await;
    Reply::new(text(client, status, &bounds).await, object(status))
        .field("budgets", budgets::objects(&bounds))
}

/// Returns the bounds of budgets that apply to a transfer while it waits.
pub(in crate::verbs) async fn budgets_of(
    client: &Client,
    status: &TransferStatus,
) -> Vec<BudgetStatus> {
    if status.state != TransferState::Waiting {
        return Vec::new();
    }
    budgets::of_request(client, status.id).await
}

/// Describes a transfer. The policy is fetched only for the unit of a fee, or to explain a denial.
pub(in crate::verbs) async fn text(
    client: &Client,
    status: &TransferStatus,
    bounds: &[BudgetStatus],
) -> String {
    let needs_policy = status.fee.is_some() || !status.reasons.is_empty();
    let policy = if needs_policy { active_policy(client).await.ok() } else { None };

    let mut rows = Vec::new();
    let mut row = |name: &str, text: &str| {
        if !text.is_empty() {
            rows.push(format!("{name:<12} {}", text.replace(char::is_control, " ")));
        }
    };

    row("transfer", &status.id.to_string());
    row("state", &format!("{}, according to the {}", status.state, status.vouched_by));
    row("", &status.detail);
    if let Some(detail) = &status.problem_detail {
        row("relayer", &format!("(unverified) {}", printable(detail)));
    }
    row("reason", status.unknown_reason.as_deref().unwrap_or_default());
    if status.is_closing_verified {
        row("closed", "nothing pays under its key (the nodes' commitments verified locally)");
    } else if status.state == TransferState::Unknown {
        row("warning", "it may be paid, now or later; do not refund it or use a new key");
    }

    row("payment", &format!("{} to {}", status.amount_text, status.recipient));
    if let Some(received) = &status.amount_received_text {
        row("received", &format!("{}, according to the relayer", printable(received)));
    }
    row("memo", &status.memo);
    row("wallet", &format!("{} on {}", status.wallet, status.chain));
    row("key", &format!("{} of {}", status.idempotency_key, status.initiator));
    row("note", &status.note);

    for reason in &status.reasons {
        if !status.detail.contains(&reason.message) {
            row("because", &budgets::relabel(policy.as_ref(), reason.to_string()));
        }
        row("remedy", &reason.remedy);
    }
    row(
        "remedy",
        &policy.as_ref().and_then(|policy| unlisted::advice(policy, status)).unwrap_or_default(),
    );
    for bound in bounds {
        row("budget", &budgets::sentence(bound));
    }

    let hash = &status.transaction_hash;
    if !hash.is_empty() {
        let check =
            if status.is_transaction_verified { "verified locally" } else { "not verified" };
        let place = if status.cancellation_hash.is_some() { "reported in no block; " } else { "" };
        row("transaction", &format!("{hash} ({place}signature and payment {check})"));
    }
    row("cancellation", &printable(status.cancellation_hash.as_deref().unwrap_or_default()));
    if status.state != TransferState::Final {
        let others = status.attempts.iter().map(|attempt| &attempt.transaction_hash);
        for other in others.filter(|other| *other != hash) {
            row("also signed", other);
        }
    }
    row("block", &status.block.map(|block| block.to_string()).unwrap_or_default());
    row("fee", &fee_text(policy.as_ref(), status));
    row("explorer", &status.explorer_url);

    if matches!(status.state, TransferState::Waiting | TransferState::Approved) {
        row("expires", &format_utc(status.expires_ms));
    }
    row("next", &status.next_step);
    if let Some(retry) = status.retry_id {
        row(settlement_name(status), &format!("waits for approval: quorate approve {retry}"));
    }
    rows.join("\n")
}

/// Names the request in `retry_id`. It is an ending once the transfer has stopped.
pub(in crate::verbs) fn settlement_name(status: &TransferStatus) -> &'static str {
    match status.unknown_reason.as_deref() {
        None | Some("reported_unpaid") => "retry",
        Some(_) => "ending",
    }
}

/// Formats the fee that the relayer reports, or returns an empty string.
pub(super) fn fee_text(policy: Option<&Document>, status: &TransferStatus) -> String {
    let Some(fee) = &status.fee else {
        return String::new();
    };
    match (policy, Chain::parse(&status.chain), Amount::parse(fee)) {
        (Some(policy), Ok(chain), Ok(fee)) => {
            Units::of_chain(policy, chain).format(Asset::Native, fee)
        }
        _ => format!("{fee} base units"),
    }
}

/// Describes a transfer on one line.
pub(super) fn line(status: &TransferStatus) -> String {
    let TransferStatus { id, state, wallet, recipient, idempotency_key, .. } = status;
    let source = status.unknown_reason.as_ref().unwrap_or(&status.vouched_by);
    let state = format!("{state} ({})", printable(source));
    let amount = printable(&status.amount_text);
    format!("{id} {state:<22} {wallet:<12} {amount:>16} to {recipient} {idempotency_key}")
}

pub(in crate::verbs) fn object(status: &TransferStatus) -> Value {
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let attempts = status.attempts.iter().map(|attempt| {
        json!({
            "request_id": attempt.id.to_string(), "state": attempt.state.as_str(), "round": attempt.round,
            "transaction_hash": given(&attempt.transaction_hash),
        })
    });

    let mut object = json!({
        "transfer_id": status.id.to_string(), "state": status.state.as_str(), "vouched_by": status.vouched_by,
        "detail": status.detail, "next_step": given(&status.next_step),
        "unknown_reason": status.unknown_reason, "closing_verified": status.is_closing_verified,
        "wallet": status.wallet, "chain": status.chain, "initiator": status.initiator,
        "idempotency_key": status.idempotency_key, "asset": status.asset, "amount": status.amount,
        "amount_text": status.amount_text, "recipient": status.recipient, "memo": status.memo, "note": status.note,
        "fee_cap": status.fee_cap, "created_ms": status.created_ms, "updated_ms": status.updated_ms,
        "expires_ms": status.expires_ms, "reasons": reason_objects(&status.reasons),
        "needs": status.needs.as_ref().map(needs_object), "round": status.round, "attempts": Vec::from_iter(attempts),
        "transaction_hash": given(&status.transaction_hash), "transaction_verified": status.is_transaction_verified,
        "explorer_url": given(&status.explorer_url), "block": status.block, "fee": status.fee, "problem": status.problem,
        "problem_detail": status.problem_detail, "cancellation_hash": status.cancellation_hash,
        "reported_by": given(&status.reported_by), "retry_id": status.retry_id.map(|id| id.to_string()),
    });

    if let (Some(fields), Some(amount)) = (object.as_object_mut(), &status.amount_received) {
        fields.insert("amount_received".to_owned(), json!(amount));
        fields.insert("amount_received_text".to_owned(), json!(status.amount_received_text));
    }
    object
}
