//! A request's status as text and JSON.

use quorate_client::{
    Released, State, Status,
    error::NOT_PROOF,
    status::{Needs, Reason},
};
use quorate_evidence::payload::transfer_of;
use quorate_policy::{
    document::Document, intent::SignedIntent, time::format_utc, wallet_selector::WalletSelector,
};
use serde_json::{Value, json};

use crate::{fail::Exit, output::Reply, verbs::budgets};

pub(super) fn ended_unsigned(status: &Status) -> bool {
    status.state.has_ended() && status.state != State::Released
}

/// Describes a request that has no signature, with the exit code for its state.
pub(in crate::verbs) fn unsigned(status: &Status) -> Reply {
    unsigned_under(None, status)
}

/// Like [`unsigned`], with the policy that tells budgets from rules.
pub(super) fn unsigned_under(policy: Option<&Document>, status: &Status) -> Reply {
    let reply = describe(policy, status);
    if ended_unsigned(status) {
        reply.line(&format!("warning  {NOT_PROOF}")).field("warning", NOT_PROOF.into())
    } else {
        reply
    }
}

/// Describes a status, real or from a dry run, without the warning that an end proves nothing.
pub(super) fn describe(policy: Option<&Document>, status: &Status) -> Reply {
    let mut human = format!(
        "request  {}\nstate    {}\nwallet   {}\n",
        status.id,
        status.state,
        selector(status)
    );

    let why = budgets::relabel(policy, status.why());
    if !why.is_empty() {
        human.push_str(&format!("because  {why}\n"));
    }
    for reason in status.reasons.iter().filter(|reason| !reason.remedy.is_empty()) {
        human.push_str(&format!("remedy   {}\n", reason.remedy));
    }

    for decision in &status.decisions {
        human.push_str(&format!(
            "{:<8} {} with {}\n",
            decision.decision, decision.person, decision.credential
        ));
    }
    if let Some(replaced) = &status.replaces {
        human.push_str(&format!("replaces {replaced}\n"));
    }
    if let Some(reservation) = reservation(status) {
        human.push_str(&format!("limits   {reservation}\n"));
    }

    Reply::new(human, object(status)).exit(exit_of(status.state))
}

/// Describes how a request that ended without a signature still counts against windowed limits.
fn reservation(status: &Status) -> Option<String> {
    if !matches!(status.state, State::Expired | State::Cancelled | State::Failed) {
        return None;
    }
    // `booked_until_ms` is the end of its quota reservation, or 0 without one.
    Some(match status.booked_until_ms {
        0 => "it no longer counts against any".to_owned(),
        until_ms => format!(
            "it counts until {}, or until every node of the key has confirmed that it gave no signature share",
            format_utc(until_ms)
        ),
    })
}

pub(super) const fn exit_of(state: State) -> Exit {
    match state {
        State::Released => Exit::Done,
        State::Denied => Exit::Denied,
        State::Expired | State::Cancelled | State::Failed => Exit::Ended,
        _ => Exit::Waiting,
    }
}

/// Describes a released request and its verified signature.
pub(in crate::verbs) fn released(released: &Released) -> Reply {
    let status = released.status();
    let result = match released.message_signature() {
        Some(signature) => format!("message    signed: {signature}"),
        None => format!("signed tx  {}", hex::encode(released.signed_tx())),
    };
    let human = format!(
        "request    {}\nstate      released; signature verified locally\nwallet     {}\nsigners    {:?}\nsignature  {}\n{result}\n",
        status.id,
        selector(status),
        status.signers,
        hex::encode(released.signature()),
    );

    let reply = Reply::new(human, object(status))
        .field("signature", hex::encode(released.signature()).into())
        .field("signed_tx", hex::encode(released.signed_tx()).into());
    match released.message_signature() {
        Some(signature) => reply.field("message_signature", signature.into()),
        None => reply,
    }
}

/// Returns the request's wallet with the deposit addresses that its intent names.
fn selector(status: &Status) -> String {
    let signed = SignedIntent::decode(&status.signed_intent);
    signed.map_or_else(|_| status.wallet.clone(), |signed| signed.intent().wallet.clone())
}

/// A request's status as JSON.
pub(in crate::verbs) fn object(status: &Status) -> Value {
    let reasons = reason_objects(&status.reasons);
    let needs = status.needs.as_ref().map(needs_object);
    let decisions = Vec::from_iter(status.decisions.iter().map(|decision| {
        json!({"person": decision.person, "decision": decision.decision, "credential": decision.credential, "issued_ms": decision.issued_ms})
    }));
    let failure_details = status.failure_details.as_ref().map(|failure| {
        json!({"code": failure.code, "message": failure.message, "reasons": failure.reasons, "hint": failure.hint, "culprits": failure.culprits})
    });
    let selector = selector(status);
    let (child, to_child) = match WalletSelector::parse(&selector) {
        Ok(selector) => (selector.child, selector.to_child),
        Err(_) => (None, None),
    };
    json!({
        "request_id": status.id.to_string(), "state": status.state.as_str(), "wallet": status.wallet,
        "child": child, "to_child": to_child,
        "idempotency_key": status.idempotency_key, "reasons": reasons, "needs": needs, "decisions": decisions,
        "created_ms": status.created_ms, "updated_ms": status.updated_ms, "timings_us": status.timings_us,
        "signers": status.signers, "failure": status.failure, "policy_hash": hex::encode(&status.policy_hash),
        "booked_until_ms": status.booked_until_ms, "failure_details": failure_details,
        "replaces": status.replaces.map(|id| id.to_string()),
        "transfer_id": transfer_of(status).map(|id| id.to_string()),
    })
}

pub(in crate::verbs) fn reason_objects(reasons: &[Reason]) -> Value {
    let object = |reason: &Reason| json!({"code": reason.code, "rule": reason.rule, "message": reason.message, "remedy": reason.remedy});
    reasons.iter().map(object).collect()
}

pub(in crate::verbs) fn needs_object(needs: &Needs) -> Value {
    let groups = Vec::from_iter(needs.groups.iter().map(|group| {
        json!({"group": group.group, "min": group.min, "have": group.have, "candidates": group.candidates})
    }));
    json!({"groups": groups, "not_before_ms": needs.not_before_ms, "expires_ms": needs.expires_ms})
}
