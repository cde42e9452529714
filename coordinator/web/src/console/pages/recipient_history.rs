//! Other payments to the recipient of a waiting payment.
//!
//! Only a final transfer of the same asset counts as paid, so that neither a refused request nor a
//! worthless token makes an address look familiar.

use quorate_coordinator_store::{
    state::State,
    store::{
        RequestId,
        search::{Payment, Search},
    },
};
use quorate_policy::document::units::format::format_amount;
use quorate_proto::{
    states::{Stateful as _, TransferState},
    v1,
};

use crate::console::{
    display::{self, Time},
    outgoing::pays,
    rounded::Rounded,
    visit::Visit,
};

/// Maximum requests read, newest first.
const REQUESTS: u32 = 25;

#[derive(Default)]
pub(super) struct RecipientHistory {
    pub(super) asset: String,
    /// Newest first.
    pub(super) paid: Vec<EarlierPayment>,
    /// The payments that are signed, but not known to be paid.
    pub(super) signed: Vec<EarlierPayment>,
    /// Whether older requests were left unread.
    pub(super) is_partial: bool,
}

pub(super) struct EarlierPayment {
    pub(super) id: RequestId,
    pub(super) amount: Rounded,
    pub(super) time: Time,
}

impl RecipientHistory {
    /// Returns `None` unless the payment only moves one amount to one recipient.
    pub(super) async fn load(
        visit: &Visit,
        payment: &Payment,
    ) -> Result<Option<Self>, v1::Failure> {
        let (chain, asked) = match (payment.chain, payment.transfers.as_slice()) {
            (Some(chain), [only]) if display::is_payment(only.kind) => (chain, only),
            _ => return Ok(None),
        };

        let mut search = Search::default();
        search.chain = Some(chain);
        search.asset = Some(asked.asset);
        search.recipient = Some(asked.to);
        search.group_versions = true;
        search.limit = REQUESTS;
        let found = visit.calls.search(search).await?;
        let ids = found.payments.iter().map(|other| other.id).collect();
        let statuses = visit.calls.transfers_by_id(ids).await?;

        let document = visit.document();
        let mut history = Self {
            asset: display::asset(document, chain, asked.asset),
            is_partial: found.next.is_some(),
            ..Self::default()
        };
        for other in &found.payments {
            if other.versions.iter().any(|version| version.id == payment.id) {
                continue;
            }
            let list = match statuses.get(&other.id) {
                Some(status) => match status.state() {
                    Some(TransferState::Final) => &mut history.paid,
                    Some(TransferState::Waiting | TransferState::Approved) => continue,
                    Some(TransferState::Void | TransferState::Failed) => continue,
                    _ => &mut history.signed,
                },
                None if other.state == State::Released => &mut history.signed,
                None => continue,
            };

            let received = other.transfers.iter().find(|transfer| {
                let moves_funds = display::is_payment(transfer.kind) && !transfer.amount.is_zero();
                moves_funds && transfer.asset == asked.asset && pays(transfer, asked.to)
            });
            if let Some(transfer) = received {
                let amount =
                    Rounded::new(&format_amount(document, chain, asked.asset, transfer.amount));
                list.push(EarlierPayment {
                    id: other.id,
                    amount,
                    time: Time::at(other.created_ms),
                });
            }
        }
        Ok(Some(history))
    }
}
