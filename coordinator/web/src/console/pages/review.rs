//! The content of a request as an approver reviews it, on its own page or in a batch.

use std::collections::BTreeSet;

use quorate_coordinator_engine::clock;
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
    pub(super) reading: SignedSummary,
    /// The network and the fee, worded as at the end of a transfer's headline.
    terms: String,
    /// The recipient of a plain payment, and its label in the policy.
    recipient: Option<(String, Option<String>)>,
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

async fn reading(visit: &Visit, record: &Record) -> SignedSummary {
    match visit.calls.summaries(record.id).await {
        Ok(readings) => SignedSummary::new(visit.guest.t, &readings),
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
pub(super) fn transfer_in(payload: &Payload) -> Option<TransferIntent> {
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

impl Review {
    pub(super) async fn load(visit: &Visit, record: &Record) -> Result<Self, Problem> {
        let (t, document) = (visit.guest.t, visit.document());
        let signed = SignedIntent::decode(&record.status.signed_intent).map_err(internal)?;
        let reading = reading(visit, record).await;
        let payment = visit.payment(record).await?;
        let intent = signed.intent();
        let (chain, payload) =
            (Chain::parse(&intent.chain).ok(), Payload::decode(&intent.raw_tx).ok().flatten());

        let is_small = intent.raw_tx.len() <= MAX_DECODED;
        let decoded = chain.zip(is_small.then(|| visit.calls.transaction(record)).flatten());
        let fee = decoded.as_ref().filter(|(_, it)| !it.fee_max.is_zero());
        let fee = fee.map(|(chain, it)| format_amount(document, *chain, Asset::Native, it.fee_max));
        let memo = payload.as_ref().and_then(transfer_in).map(|transfer| transfer.memo);
        let (network, fee) = (display::network_named(&intent.chain), fee.unwrap_or_default());
        let terms = format!(" on {network}, fee up to {fee}");

        // The key of a retry is generated; approvers know the payment by that of its transfer.
        let reference = match &payload {
            Some(Payload::Retry(retry)) => &retry.transfer.intent().idempotency_key,
            _ => &intent.idempotency_key,
        };
        let rows = [
            ("payment.wallet", intent.wallet.clone()),
            ("key.chain", network),
            ("payment.max_fee", fee),
            ("payment.memo", memo.unwrap_or_default()),
            ("payment.initiator", intent.initiator.clone()),
            ("payment.note", intent.note.clone()),
            ("payment.reference", reference.clone()),
        ];
        let rows = rows.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| {
            let is_quoted = reading.details.iter().any(|line| quotes(line, &value));
            Row { name: t.say(key), value, is_quoted }
        });

        let transfers = payment.iter().flat_map(|it| &it.transfers);
        let mut payees = Payee::of_request(intent, transfers.map(|it| (it.kind, it.to)));
        payees.extend(decoded.iter().flat_map(|(_, it)| Payee::token_owners(it)));

        // A semicolon in a headline starts a warning that the details explain.
        let is_plain = decoded.is_some_and(|(chain, it)| is_plain_payment(chain, intent, &it))
            && matches!(reading.headlines.as_slice(), [only] if !only.contains(';'))
            && matches!(payload, None | Some(Payload::Transfer(_)));
        let labels = Labels::new(document).with_address_book(clock::now_ms());
        let paid = payment.as_ref().filter(|_| is_plain).and_then(|it| it.transfers.first());
        let recipient = chain.zip(paid).map(|(chain, it)| {
            (it.to.to_string(), Labels::new(document).of(chain, it.asset, it.to).map(str::to_owned))
        });

        Ok(Self {
            id: record.id,
            created_ms: record.status.created_ms,
            chain,
            selector: intent.wallet.clone(),
            summary: payment
                .as_ref()
                .map_or_else(|| Summary::unknown(t), |it| Summary::of(t, document, &labels, it)),
            terms,
            recipient,
            rows: rows.collect(),
            gate_reason: record
                .status
                .reasons
                .iter()
                .find(|it| is_from_gate(it))
                .map(|it| it.message.clone()),
            payment,
            payload,
            reading,
            is_plain,
            payees,
            warnings: Vec::new(),
            is_unchecked: false,
        })
    }

    /// Returns the parts of the first headline.
    pub(super) fn headline(&self) -> Option<Headline<'_>> {
        let line = self.reading.headlines.first()?;
        let around_address = self.recipient.as_ref().and_then(|(address, in_policy)| {
            let in_book = self.reading.labels.iter().find(|it| it.to.to_string() == *address);
            let label = in_policy.as_deref().or_else(|| Some(&in_book?.label));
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
