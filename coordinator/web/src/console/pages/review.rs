//! The content of a request as an approver reviews it, on its own page or in a batch.

use std::collections::BTreeSet;

use quorate_coordinator_store::store::{Record, RequestId, search::Payment};
use quorate_policy::{
    chain::{Asset, Chain},
    document::units::format::format_amount,
    evaluate::Code,
    intent::{Intent, SignedIntent},
    labels::Labels,
    message::is_message,
    payload::{Payload, RetryIntent, TransferIntent},
    recipients::Payee,
    transaction::Transaction,
};
use quorate_proto::v1;

use super::{headline::Headline, recipient_warnings::RecipientNote, signed_summary::SignedSummary};
use crate::{
    console::{
        display::{self, Summary},
        internal,
        retries::KeyLookup,
        text::Text,
        visit::Visit,
    },
    http::Problem,
};

/// The largest transaction that is decoded for its fee on every view, in bytes.
const MAX_DECODED: usize = 64 << 10;

pub(super) struct Review {
    pub(super) id: RequestId,
    pub(super) created_ms: u64,
    pub(super) chain: Option<Chain>,
    /// The intent's wallet selector.
    pub(super) selector: String,
    pub(super) payment: Option<Payment>,
    pub(super) payload: Option<Payload>,
    pub(super) summary: Summary,
    pub(super) signed_summary: SignedSummary,
    /// The network and the fee, worded as at the end of a transfer's headline.
    terms: String,
    /// Only for a plain payment.
    recipient: Option<Recipient>,
    pub(super) rows: Vec<Row>,
    /// The reason for which the risk gate asks for approvals.
    pub(super) gate_reason: Option<String>,
    /// Whether the headline and the rows describe the whole effect, so that the signed details can
    /// be folded away.
    pub(super) is_plain: bool,
    pub(super) payees: BTreeSet<Payee>,
    /// The warnings about the payees, once they are [added](super::recipient_warnings::add_to).
    pub(super) warnings: Vec<RecipientNote>,
    /// Whether warnings may be missing.
    pub(super) is_unchecked: bool,
}

struct Recipient {
    address: String,
    /// Its label in the policy.
    label: Option<String>,
}

pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) value: String,
    /// Whether the signed lines contain the value. The script checks this before it signs.
    pub(super) is_quoted: bool,
}

/// Returns whether a line contains a text as whole words. `passkey.js` applies the same rule.
fn quotes(line: &str, text: &str) -> bool {
    let spaced = |text: &str| format!(" {} ", text.replace(['(', ')'], " "));
    spaced(line).contains(&spaced(text))
}

async fn signed_summary(visit: &Visit, record: &Record) -> SignedSummary {
    match visit.calls.summaries(record.id).await {
        Ok(summaries) => SignedSummary::new(visit.guest.t, &summaries),
        // It does not decode, or its wallet or initiator is no longer in the policy.
        Err(_) => SignedSummary {
            details: record.status.intent_lines.clone(),
            ..SignedSummary::default()
        },
    }
}

/// Missing approvals without named approvers are a demand of the risk gate.
pub(super) fn is_from_gate(reason: &v1::Reason) -> bool {
    reason.code == Code::ApprovalsMissing.as_str() && reason.remedy.is_empty()
}

/// Returns the transfer that a payload asks for or retries.
fn transfer_in(payload: &Payload) -> Option<TransferIntent> {
    match payload {
        Payload::Transfer(transfer) => Some(transfer.clone()),
        Payload::Retry(retry) => TransferIntent::decode(&retry.transfer.intent().raw_tx).ok(),
        Payload::Attempt(_) => None,
    }
}

fn is_plain_payment(chain: Chain, intent: &Intent, transaction: &Transaction) -> bool {
    matches!(transaction.transfers.as_slice(), [only] if display::is_payment(only.kind))
        && transaction.rent.is_zero()
        && !is_message(chain.family(), &intent.raw_tx)
}

/// Lists the fields of a request that have a value.
fn rows(
    t: Text,
    intent: &Intent,
    payload: Option<&Payload>,
    fee: String,
    summary: &SignedSummary,
) -> Vec<Row> {
    // The key of a retry is generated; approvers know the payment by that of its transfer.
    let reference = match payload {
        Some(Payload::Retry(retry)) => &retry.transfer.intent().idempotency_key,
        _ => &intent.idempotency_key,
    };
    let memo = payload.and_then(transfer_in).map(|transfer| transfer.memo);
    let fields = [
        ("payment.wallet", intent.wallet.clone()),
        ("key.chain", display::network_named(&intent.chain)),
        ("payment.max_fee", fee),
        ("payment.memo", memo.unwrap_or_default()),
        ("payment.initiator", intent.initiator.clone()),
        ("payment.note", intent.note.clone()),
        ("payment.reference", reference.clone()),
    ];

    let rows = fields.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| {
        let is_quoted = summary.details.iter().any(|line| quotes(line, &value));
        Row { name: t.say(key), value, is_quoted }
    });
    rows.collect()
}

impl Review {
    pub(super) async fn load(visit: &Visit, record: &Record) -> Result<Self, Problem> {
        let t = visit.guest.t;
        let document = visit.document();
        let signed = SignedIntent::decode(&record.status.signed_intent).map_err(internal)?;
        let signed_summary = signed_summary(visit, record).await;
        let payment = visit.payment(record).await?;
        let intent = signed.intent();
        let chain = Chain::parse(&intent.chain).ok();
        let payload = Payload::decode(&intent.raw_tx).ok().flatten();
        let transfers = payment.as_ref().map_or(&[][..], |payment| &payment.transfers);

        let mut payees =
            Payee::of_request(intent, transfers.iter().map(|paid| (paid.kind, paid.to)));
        let mut fee = String::new();
        let mut is_plain = false;
        let mut recipient = None;
        if let Some(chain) = chain
            && intent.raw_tx.len() <= MAX_DECODED
            && let Some(transaction) = visit.calls.transaction(record)
        {
            payees.extend(Payee::token_owners(&transaction));
            if !transaction.fee_max.is_zero() {
                fee = format_amount(document, chain, Asset::Native, transaction.fee_max);
            }
            // A semicolon in a headline starts a warning that the details explain.
            is_plain = is_plain_payment(chain, intent, &transaction)
                && matches!(signed_summary.headlines.as_slice(), [only] if !only.contains(';'))
                && matches!(payload, None | Some(Payload::Transfer(_)));
            if is_plain && let Some(paid) = transfers.first() {
                let label = Labels::new(document).of(chain, paid.asset, paid.to).map(str::to_owned);
                recipient = Some(Recipient { address: paid.to.to_string(), label });
            }
        }

        let gate_reason = record.status.reasons.iter().find(|reason| is_from_gate(reason));
        Ok(Self {
            id: record.id,
            created_ms: record.status.created_ms,
            chain,
            selector: intent.wallet.clone(),
            summary: Summary::of(t, document, &visit.labels(), payment.as_ref()),
            terms: format!(" on {}, fee up to {fee}", display::network_named(&intent.chain)),
            recipient,
            rows: rows(t, intent, payload.as_ref(), fee, &signed_summary),
            gate_reason: gate_reason.map(|reason| reason.message.clone()),
            payment,
            payload,
            signed_summary,
            is_plain,
            payees,
            warnings: Vec::new(),
            is_unchecked: false,
        })
    }

    /// Returns the parts of the first headline.
    pub(super) fn headline(&self) -> Option<Headline<'_>> {
        let line = self.signed_summary.headlines.first()?;
        let around_address = self.recipient.as_ref().and_then(|Recipient { address, label }| {
            let in_book =
                self.signed_summary.labels.iter().find(|entry| entry.to.to_string() == *address);
            let label = label.as_deref().or_else(|| Some(&in_book?.label));
            Headline::around_address(line, &self.terms, address, label)
        });
        Some(around_address.unwrap_or_else(|| Headline::new(line, &self.terms)))
    }

    pub(super) fn is_opaque(&self) -> bool {
        self.chain.is_some_and(display::is_opaque)
    }

    pub(super) fn has_label_in_headline(&self) -> bool {
        self.headline().is_some_and(|headline| headline.label.is_some())
    }

    /// Returns the conflict key that a retry names.
    pub(super) fn lookup(&self, t: Text) -> Option<KeyLookup> {
        Some(KeyLookup::new(t, self.chain?, self.retry()?.conflict_key.as_ref()?))
    }

    /// Returns the warning for an ending, or for a retry that can pay twice.
    pub(super) fn retry_warning(&self, t: Text) -> Option<&'static str> {
        let retry = self.retry().filter(|retry| retry.can_pay_twice())?;
        Some(t.say(match retry.conflict_key {
            _ if retry.is_ending => "ending.lead",
            Some(_) => "retry.lead",
            None => "retry.unverified",
        }))
    }

    pub(super) fn retry(&self) -> Option<&RetryIntent> {
        match &self.payload {
            Some(Payload::Retry(retry)) => Some(retry),
            _ => None,
        }
    }
}
