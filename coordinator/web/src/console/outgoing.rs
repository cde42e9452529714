//! Completes the payments of a search for the list and the export: their transfers' status, their
//! senders, and whether they stay among the policy's wallets.

use std::{collections::BTreeSet, sync::Arc};

use quorate_coordinator_store::{
    state::State,
    store::search::{Payment, Transfer},
};
use quorate_policy::{
    chain::{Address, Asset, Chain, implementation, token_accounts, token_address},
    document::{Wallet, children::children_of},
    intent::SignedIntent,
    wallet_selector::WalletSelector,
};
use quorate_proto::{
    books::RowKind,
    states::{Stateful as _, TransferState},
    v1::{self, ReceivedAmount},
};

use super::{display, run_blocking, visit::Visit};
use crate::http::Problem;

pub(super) struct OutgoingPayment {
    pub(super) payment: Payment,
    /// `None` for a raw request.
    pub(super) transfer: Option<v1::TransferStatus>,
    /// The amount that arrived, if the token took a fee.
    pub(super) received: Option<ReceivedAmount>,
    /// The selector of the paying address: `ID`, or `ID/7` for a deposit address.
    pub(super) sender_wallet: String,
    /// `None` if the policy no longer has the wallet, or if coins of several addresses may pay.
    pub(super) sender: Option<Address>,
    /// One for each of the payment's transfers; `None` if it does more than move an amount.
    pub(super) destinations: Vec<Option<Destination>>,
}

pub(super) struct Destination {
    /// The kind of the rows that the transfer has in the books.
    pub(super) kind: RowKind,
    /// The selector of the recipient, if it is known as an address of the policy's wallets.
    pub(super) wallet: Option<String>,
}

impl OutgoingPayment {
    /// Returns whether it is a sweep or top-up that needs nobody's attention.
    pub(super) fn is_routine_sweep(&self) -> bool {
        let is_sweep = |destination: &Option<Destination>| {
            matches!(destination, Some(Destination { kind: RowKind::Sweep | RowKind::TopUp, .. }))
        };
        !self.destinations.is_empty()
            && self.destinations.iter().all(is_sweep)
            && self.is_on_track()
    }

    /// Returns whether it is paid, or proceeds without anybody's action.
    fn is_on_track(&self) -> bool {
        let Some(transfer) = &self.transfer else {
            let Payment { state, versions, conflicts_with, .. } = &self.payment;
            let needs_attention = |state| matches!(state, State::Announced | State::Failed);
            return *state == State::Released
                && conflicts_with.is_empty()
                && !versions.iter().any(|version| needs_attention(version.state));
        };

        let is_queued = transfer.report.as_ref().is_some_and(|report| report.problem == "queued");
        match transfer.state() {
            Some(TransferState::Included | TransferState::Final) => true,
            Some(TransferState::Approved) if is_queued => true,
            Some(TransferState::Approved | TransferState::Signed | TransferState::Sent) => {
                transfer.next_step.is_empty()
            }
            _ => false,
        }
    }
}

/// The addresses of the policy's wallets.
struct OwnAddresses<'v> {
    visit: &'v Visit,
    /// Each wallet's main address.
    main: Vec<(&'v Wallet, Address)>,
}

/// Returns whether a transfer pays this owner, on Solana also through its token account.
pub(super) fn pays(transfer: &Transfer, owner: Address) -> bool {
    let mints = token_address(transfer.asset).into_iter();
    transfer.to == owner
        || mints.flat_map(|mint| token_accounts(owner, mint)).any(|account| account == transfer.to)
}

/// Returns whether a wallet's transactions can spend from all of its addresses at once.
pub(super) fn pools_coins(wallet: &Wallet) -> bool {
    implementation(wallet.chain.family()).info().owns_child_keys
}

impl<'v> OwnAddresses<'v> {
    fn new(visit: &'v Visit, chains: &BTreeSet<Chain>) -> Self {
        let wallets =
            visit.document().wallets().values().filter(|wallet| chains.contains(&wallet.chain));
        let main = wallets
            .filter_map(|wallet| Some((wallet, visit.calls.wallet_address(wallet, &wallet.path)?)));
        Self { visit, main: main.collect() }
    }

    fn address(&self, wallet: &Wallet, child: Option<u32>) -> Option<Address> {
        let Some(child) = child else {
            let (_, main) = self.main.iter().find(|(owner, _)| owner.id == wallet.id)?;
            return Some(*main);
        };
        let path = children_of(self.visit.document(), &wallet.id)?.path_of(child)?;
        self.visit.calls.wallet_address(wallet, &path)
    }

    /// Classifies a transfer by its recipient's address. The selector is the initiator's claim, and
    /// a refused request may have a false one.
    ///
    /// Gas for a deposit address is a top-up, and a payment from deposit addresses to a main address
    /// is a sweep. Any other payment among the policy's wallets is internal.
    fn destination(
        &self,
        wallet: &Wallet,
        selector: WalletSelector<'_>,
        transfer: &Transfer,
    ) -> Destination {
        let is_paid = |child| self.address(wallet, child).is_some_and(|own| pays(transfer, own));
        let from_child = selector.child.is_some();
        if let Some(child) = selector.to_child.filter(|child| is_paid(Some(*child))) {
            let is_gas = !from_child && transfer.asset == Asset::Native && !pools_coins(wallet);
            let kind = if is_gas { RowKind::TopUp } else { RowKind::Internal };
            return Destination { kind, wallet: Some(format!("{}/{child}", wallet.id)) };
        }

        let (recipient, is_sweep) = if is_paid(None) {
            let has_children = children_of(self.visit.document(), &wallet.id).is_some();
            (Some(wallet), from_child || (has_children && pools_coins(wallet)))
        } else {
            let mut others = self.main.iter().filter(|(other, _)| other.chain == wallet.chain);
            (others.find(|(_, main)| *main == transfer.to).map(|(other, _)| *other), from_child)
        };

        let kind = match recipient {
            Some(_) if is_sweep => RowKind::Sweep,
            Some(_) => RowKind::Internal,
            None => RowKind::Withdrawal,
        };
        Destination { kind, wallet: recipient.map(|recipient| recipient.id.to_string()) }
    }

    /// Fills in a payment's sender and destinations.
    fn complete(&self, outgoing: &mut OutgoingPayment, selector: &str) {
        let payment = &outgoing.payment;
        let wallet = display::wallet(self.visit.document(), &payment.wallet);
        let wallet = wallet.filter(|wallet| Some(wallet.chain) == payment.chain);
        let (Some(wallet), Ok(selector)) = (wallet, WalletSelector::parse(selector)) else {
            outgoing.destinations.resize_with(payment.transfers.len(), || None);
            return;
        };

        for transfer in &payment.transfers {
            let is_payment = display::is_payment(transfer.kind) && !transfer.is_empty();
            outgoing
                .destinations
                .push(is_payment.then(|| self.destination(wallet, selector, transfer)));
        }
        outgoing.sender_wallet = WalletSelector { to_child: None, ..selector }.to_string();
        if selector.child.is_some() || !pools_coins(wallet) {
            outgoing.sender = self.address(wallet, selector.child);
        }
    }
}

/// Returns the selector of a raw request. The index has only the wallet's id.
async fn raw_selector(visit: &Visit, payment: &Payment) -> Result<String, Problem> {
    let wallet = display::wallet(visit.document(), &payment.wallet);
    if wallet.and_then(|wallet| children_of(visit.document(), &wallet.id)).is_none() {
        return Ok(payment.wallet.clone());
    }
    let record = visit.calls.record(payment.id).await?;
    let signed = SignedIntent::decode(&record.status.signed_intent);
    Ok(signed.map_or_else(|_| payment.wallet.clone(), |signed| signed.intent().wallet.clone()))
}

/// Returns one item for each payment, in their order.
pub(super) async fn load(
    visit: &Arc<Visit>,
    payments: Vec<Payment>,
) -> Result<Vec<OutgoingPayment>, Problem> {
    let ids = Vec::from_iter(payments.iter().map(|payment| payment.id));
    let mut transfers = visit.calls.transfers_by_id(ids).await?;
    let mut received = visit.calls.received_amounts(transfers.keys().copied().collect()).await?;
    let chains = BTreeSet::from_iter(payments.iter().filter_map(|payment| payment.chain));

    let mut all = Vec::new();
    for payment in payments {
        let transfer = transfers.remove(&payment.id);
        let selector = match &transfer {
            Some(transfer) => transfer.wallet.clone(),
            None => raw_selector(visit, &payment).await?,
        };
        let outgoing = OutgoingPayment {
            transfer,
            received: received.remove(&payment.id),
            sender_wallet: payment.wallet.clone(),
            sender: None,
            destinations: Vec::new(),
            payment,
        };
        all.push((outgoing, selector));
    }

    let visit = Arc::clone(visit);
    run_blocking(move || {
        let own = OwnAddresses::new(&visit, &chains);
        let complete = |(mut outgoing, selector): (OutgoingPayment, String)| {
            own.complete(&mut outgoing, &selector);
            outgoing
        };
        all.into_iter().map(complete).collect()
    })
    .await
}
