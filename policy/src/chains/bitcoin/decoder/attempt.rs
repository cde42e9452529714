//! The Bitcoin rules for a relayer's transactions.
//!
//! An *attempt* is a relayer's transaction for an approved transfer. All attempts of one *round*
//! share a *conflict key*, which the chain lets only one transaction use, so at most one of them
//! pays. On Bitcoin that key is one coin that all of them spend. An attempt has one *claim* for
//! each transfer that it pays, and none if it is a cancellation.
//!
//! A decoded `Transfer` is one payment of the transaction, and its `instruction` is the index of
//! its output. It is *empty* if it pays zero to the wallet itself.

use bitcoin::TxOut;

use super::outputs::transfer;
use super::psbt::Psbt;
use crate::base::amount::Amount;
use crate::chains::attempts::{AttemptView, TransferSupport, require};
use crate::chains::bitcoin::address::{BitcoinAddress, BitcoinScript};
use crate::chains::payload::TransferIntent;
use crate::chains::transaction::change::{ALWAYS_WATCHED, AddressRole};
use crate::chains::transaction::{Transaction, Transfer};
use crate::chains::types::{Address, Chain};

pub(in crate::chains::bitcoin) struct BitcoinTransfers;

impl TransferSupport for BitcoinTransfers {
    /// Checks the amount. The result is the rent for new accounts, which Bitcoin does not have.
    fn check_transfer(&self, _: Chain, transfer: &TransferIntent) -> Result<Amount, &'static str> {
        let satoshi = transfer.amount.to_u64().map(bitcoin::Amount::from_sat);
        match (satoshi.filter(|amount| *amount <= bitcoin::Amount::MAX_MONEY), transfer.recipient) {
            (Some(amount), Address::Bitcoin(to))
                if amount >= to.script().to_script().minimal_non_dust() =>
            {
                Ok(Amount::ZERO)
            }
            (Some(_), _) => Err("the amount is below the dust limit; raise it"),
            (None, _) => Err("the amount is above 21 million BTC; check its unit"),
        }
    }

    fn has_batches(&self) -> bool {
        true
    }

    /// The decoder takes an output to the wallet's main address for change, even if it pays a
    /// sweep. If payments are missing and no third party is paid after the first `claims` outputs,
    /// all of those outputs are therefore reported as payments.
    fn add_own_payments(&self, chain: Chain, raw: &[u8], claims: usize, decoded: &mut Transaction) {
        let payments = || decoded.transfers.iter().filter(|payment| !payment.is_empty());
        if payments().count() >= claims || payments().any(|payment| payment.instruction >= claims) {
            return;
        }

        let (Chain::Bitcoin(network), Ok(psbt), Some(from)) =
            (chain, Psbt::parse(raw), decoded.transfers.first().map(|payment| payment.from))
        else {
            return;
        };

        let payment = |(index, output): (usize, &TxOut)| {
            let to = BitcoinAddress::new(network, BitcoinScript::read(&output.script_pubkey)?);
            Some(transfer(from, Address::Bitcoin(to), output.value.to_sat(), index))
        };
        if let Some(all) = psbt.tx.output.iter().take(claims).enumerate().map(payment).collect() {
            decoded.transfers = all;
        }
    }

    fn check_attempt(&self, attempt: &AttemptView<'_>) -> Result<(), String> {
        let tx = Psbt::parse(attempt.raw).map_err(|error| error.to_string())?.tx;
        let terms = &attempt.remarks.terms;
        let has_address = |output: &TxOut| BitcoinScript::read(&output.script_pubkey).is_some();
        let pays_only_claims = !attempt.claims.is_empty()
            || attempt.transaction.transfers.iter().all(Transfer::is_empty);
        let children = attempt.wallet.context.policy.and_then(|policy| policy.children);
        let mut change_roles =
            terms.change.keys().map(|path| AddressRole::of(path, attempt.wallet.path, children));

        // Each input of the wallet has one signing task. An address is always watched if the
        // watcher is sure to see its coins as the wallet's own.
        require([
            (
                pays_only_claims
                    && tx.output.len() <= attempt.claims.len().saturating_add(1)
                    && tx.output.iter().all(has_address),
                "it may have only one output for each transfer and one for change",
            ),
            (
                change_roles.all(AddressRole::is_always_watched),
                &format!("its change must go to {ALWAYS_WATCHED}"),
            ),
            (
                tx.input.len() == attempt.transaction.tasks.len(),
                "it may spend only the wallet's own outputs",
            ),
            (terms.version == 2, "it must have version 2"),
            (terms.lock_time == 0 && terms.relative_locks.is_empty(), "remove its lock times"),
        ])
    }
}
