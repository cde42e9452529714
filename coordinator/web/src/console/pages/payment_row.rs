//! One row of the payment list: a request, or a deposit from the books.

use quorate_coordinator_store::{state::State, store::search::Payment};
use quorate_policy::labels::Labels;
use quorate_proto::{
    books::{Row, RowKind},
    states::TransferState,
    v1::TransferStatus,
};

use crate::console::{
    books,
    display::{Mark, Party, Summary, Time, Tone, is_opaque, only},
    outgoing::{Destination, OutgoingPayment},
    rounded::Rounded,
    text::Text,
    transfer_status::{self, TransactionLink},
    visit::Visit,
};

pub(super) struct PaymentRow {
    /// The id of the request, or of the row in the books.
    pub(super) id: String,
    pub(super) time: Time,
    pub(super) is_incoming: bool,
    /// The kind of a payment among the policy's wallets. It is a badge, which no label can imitate.
    pub(super) internal_kind: Option<&'static str>,
    /// Whether it brought funds that can be spent.
    pub(super) is_credit: bool,
    pub(super) party: Party,
    pub(super) marks: Vec<Mark>,
    pub(super) obstacle: Option<String>,
    pub(super) reference: String,
    pub(super) note: String,
    /// The transaction of a deposit, which has no page of its own.
    pub(super) transaction: Option<TransactionLink>,
    pub(super) wallet: String,
    pub(super) amount: Rounded,
    pub(super) received: Option<Rounded>,
    pub(super) state: Mark,
    pub(super) remarks: Vec<String>,
}

/// Returns the kind and the wallet of a payment whose transfers all go to one address of the
/// policy's wallets.
fn own_destination(destinations: &[Option<Destination>]) -> Option<(RowKind, &str)> {
    let mut own = Vec::new();
    for destination in destinations {
        let Destination { kind, wallet } = destination.as_ref()?;
        own.push((*kind, wallet.as_deref()?));
    }
    only(own)
}

fn remarks(t: Text, payment: &Payment, transfer: Option<&TransferStatus>) -> Vec<String> {
    let mut remarks = Vec::new();
    if let Some(transfer) = transfer {
        // Before a transfer has ended, only a stop ends its request.
        let has_ended = payment.status.transfer.is_some_and(TransferState::is_terminal);
        if transfer.cancellation_hash().is_some() {
            remarks.push(t.say("payments.cancellation").to_owned());
        } else if payment.state == State::Released && !has_ended {
            remarks.push(t.say("payments.stopped").to_owned());
        }
    }
    if payment.versions.len() > 1 {
        remarks.push(t.one("payments.versions", payment.versions.len()));
    }
    if !payment.conflicts_with.is_empty() {
        remarks.push(t.say("payments.conflicts").to_owned());
    }
    remarks
}

impl PaymentRow {
    pub(super) fn outgoing(visit: &Visit, labels: &Labels<'_>, outgoing: OutgoingPayment) -> Self {
        let t = visit.guest.t;
        let payment = &outgoing.payment;
        let transfer = outgoing.transfer.as_ref();
        let Summary { amount, recipient } = Summary::of(t, visit.document(), labels, Some(payment));
        let own = own_destination(&outgoing.destinations);
        let party = match own {
            Some((_, wallet)) => Party::Name(wallet.to_owned()),
            None if payment.chain.is_some_and(is_opaque) => {
                Party::Name(t.say("payment.unverified").to_owned())
            }
            None if payment.transfers.iter().any(|paid| paid.to.to_string() == recipient) => {
                Party::Address(recipient)
            }
            None if recipient.is_empty() => Party::Name(t.say("payment.unknown").to_owned()),
            None => Party::Name(recipient),
        };

        Self {
            id: payment.id.to_string(),
            time: Time::at(payment.created_ms),
            is_incoming: false,
            internal_kind: own.map(|(kind, _)| books::kind(t, kind)),
            is_credit: false,
            party,
            marks: Vec::new(),
            obstacle: transfer.and_then(|transfer| transfer_status::obstacle(t, transfer)),
            transaction: None,
            amount: Rounded::new(if payment.transfers.is_empty() { "" } else { &amount }),
            received: outgoing.received.map(|received| Rounded::new(&received.amount_text)),
            state: transfer_status::mark(t, payment.state, transfer),
            remarks: remarks(t, payment, transfer),
            wallet: outgoing.sender_wallet,
            reference: outgoing.payment.idempotency_key,
            note: outgoing.payment.note,
        }
    }

    pub(super) fn incoming(visit: &Visit, row: Row) -> Self {
        let t = visit.guest.t;
        Self {
            time: Time::at(row.time_ms),
            is_incoming: true,
            internal_kind: None,
            is_credit: row.is_creditable(),
            marks: books::marks(t, &row),
            obstacle: None,
            reference: String::new(),
            note: t.one("payments.block", row.block),
            transaction: books::transaction(visit, &row),
            amount: books::format(visit, &row, row.amount, Rounded::change),
            received: None,
            state: match row.kind {
                RowKind::Deposit => Tone::Good.says(t.say("payments.deposited")),
                kind => Tone::Wait.says(books::kind(t, kind)),
            },
            remarks: Vec::new(),
            party: row.counterparty.map_or_else(
                || Party::Name(t.say("payments.no_sender").to_owned()),
                Party::Address,
            ),
            id: row.id,
            wallet: row.wallet,
        }
    }
}
