//! The notes that a sender reads before the passkey: an earlier use of the reference, the policy's
//! reasons to refuse the transfer, and the warnings about its recipient.

use std::collections::BTreeSet;

use askama::Template;
use quorate_coordinator_store::store::RequestId;
use quorate_policy::{
    chain::{Asset, Chain},
    evaluate::Code,
    intent::Intent,
    payload::TransferIntent,
    recipients::Payee,
};
use quorate_proto::{
    convert::protocol,
    states::AWAITS_REPETITION,
    v1::{self, Failure, FailureCode},
};

use crate::{
    console::{
        display::{self, Fact, Mark, Time},
        pages::recipient_warnings::{RecipientCheck, RecipientNote},
        text::Text,
        transfer_status,
        visit::Visit,
    },
    http::Problem,
};

/// The signed-in person's transfer that already has a reference.
pub(super) struct ExistingTransfer {
    pub(super) id: RequestId,
    pub(super) state: Mark,
    pub(super) time: Time,
    pub(super) status: v1::TransferStatus,
}

impl ExistingTransfer {
    pub(super) async fn find(visit: &Visit, reference: &str) -> Result<Option<Self>, Failure> {
        let query = v1::TransferQuery {
            initiator: visit.me.person.clone(),
            idempotency_key: reference.to_owned(),
            ..v1::TransferQuery::default()
        };
        let status = match visit.calls.transfer(query).await {
            Ok(transfer) => transfer.status,
            Err(failure) if failure.code() == FailureCode::Unknown => return Ok(None),
            Err(failure) => return Err(failure),
        };

        let id = protocol::request_id("transfer_id", &status.transfer_id)?;
        let request = visit.calls.record(id).await?.state;
        let state = transfer_status::mark(visit.guest.t, request, Some(&status));
        Ok(Some(Self { id, state, time: Time::at(status.created_ms), status }))
    }

    /// Returns the reference for another try, if this transfer is certain never to be paid. It is
    /// always the same, so that whoever follows the advice twice finds the first payment.
    pub(super) fn next_reference(&self) -> Option<String> {
        let is_unpaid = transfer_status::is_safe_to_pay_again(&self.status);
        is_unpaid.then(|| transfer_status::next_reference(&self.status))
    }

    /// Returns whether a restored coordinator holds it until its initiator sends it again.
    pub(super) fn awaits_repetition(&self) -> bool {
        self.status.reasons.iter().any(|reason| reason.code == AWAITS_REPETITION)
    }
}

#[derive(Template)]
#[template(path = "transfer_notes.html")]
pub(in crate::console) struct TransferNotes {
    t: Text,
    existing: Option<ExistingTransfer>,
    refusals: Vec<Fact>,
    warnings: Vec<RecipientNote>,
    is_unchecked: bool,
}

impl TransferNotes {
    /// `transfer` is the payload of `draft`.
    pub(in crate::console) async fn load(
        visit: &Visit,
        chain: Chain,
        draft: &Intent,
        transfer: &TransferIntent,
    ) -> Result<Self, Problem> {
        let t = visit.guest.t;
        let existing = ExistingTransfer::find(visit, &draft.idempotency_key).await?;

        // An existing transfer may have used up a limit, and a refusal would read as "unpaid".
        let mut refusals = Vec::new();
        if existing.is_none() {
            // The form has checked every other cause of a malformed transfer.
            let dry_run = visit.calls.explain_draft(draft).await;
            let status = dry_run.map_err(Problem::about("recipient.token"))?;
            if status.state() == v1::RequestState::Denied {
                let explain = |reason| refusal(visit, chain, transfer, reason);
                refusals = status.reasons.iter().map(explain).collect();
            }
        }

        let payee = Payee::of_transfer(transfer.recipient);
        let check = RecipientCheck::load(visit, [payee]).await;
        let warnings = check.notes(t, &BTreeSet::from([payee]));
        Ok(Self { t, existing, refusals, warnings, is_unchecked: check.is_partial })
    }

    pub(in crate::console) fn allows_sending(&self) -> bool {
        self.refusals.is_empty()
            && self.existing.as_ref().is_none_or(ExistingTransfer::awaits_repetition)
    }
}

/// Translates a reason. Its English detail gets the names that the form has for chain and asset.
fn refusal(visit: &Visit, chain: Chain, transfer: &TransferIntent, reason: &v1::Reason) -> Fact {
    let t = visit.guest.t;
    let is = |code: Code| reason.code == code.as_str();
    let title = if is(Code::Undecodable) {
        t.say("transfer.invalid")
    } else {
        t.name("reason", &reason.code)
    };
    // These details only repeat the form, in the policy's syntax.
    if is(Code::NoRule) || is(Code::KindNotAllowed) {
        return Fact::new(title, "");
    }

    let mut detail = reason.message.replace(&chain.to_string(), &display::network(chain));
    for asset in [transfer.asset, Asset::Native] {
        let name = display::asset(visit.document(), chain, asset);
        detail = detail.replace(&format!(" {asset} "), &format!(" {name} "));
    }
    Fact::new(title, detail)
}
