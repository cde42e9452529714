//! Explains each *difference*, a balance after a transaction less that before it, as fee, rent and
//! transfers.
//!
//! The changes of each watched address add up to its difference. A block lists no instructions
//! here, so a counterparty is named only where the differences leave no doubt.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    chain::{Address, Asset},
    solana::{associated_token_account, build::NONCE_ACCOUNT_LAMPORTS, marker::Marker},
};
use quorate_proto::books::SignedAmount;

use super::{Differences, Entry, TokenBalance, TokenChange, address, amount};
use crate::{
    changes::{Cause, ChangeLog},
    solana::node::TOKEN_PROGRAMS,
};

/// The mint whose token accounts hold their balance in lamports.
const WRAPPED_SOL: &str = "So11111111111111111111111111111111111111112";
/// Every instruction on a nonce account names this sysvar.
const RECENT_BLOCKHASHES: &str = "SysvarRecentB1ockHashes11111111111111111111";
/// The instructions that open and close a nonce account name this one too. Using a nonce does not.
const RENT: &str = "SysvarRent111111111111111111111111111111111";
/// The length of a marker's seed, which is the longest that the system program allows.
const SEED_LENGTH: usize = 32;

/// A transaction that concerns a watched address.
pub(super) struct WatchedTransaction<'a> {
    pub(super) entry: &'a Entry,
    pub(super) keys: &'a [Option<Address>],
    pub(super) signers: &'a [Address],
    /// The signed message if a watched address has signed it, and otherwise empty.
    pub(super) message: &'a [u8],
    /// The position of each deposit among the block's movements.
    pub(super) deposits: BTreeMap<(Asset, Address), usize>,
}

/// Lamports that a signer has locked in an account, or taken back from one.
struct RentPayment {
    signer: Address,
    account: Address,
    locked: i128,
}

fn signed(change: i128) -> SignedAmount {
    let magnitude = SignedAmount::from(amount(change));
    if change.is_negative() { magnitude.negated() } else { magnitude }
}

impl WatchedTransaction<'_> {
    /// Takes the fee and the rent out of the differences, and explains the rest as transfers.
    pub(super) fn add_changes(&self, mut rest: Differences, log: &mut ChangeLog<'_>) {
        let directory = log.directory;
        if let Some(payer) = self.keys.first().copied().flatten() {
            log.add_fee(payer, self.entry.meta.fee.into());
            rest.add((Asset::Native, payer), self.entry.meta.fee.into());
        }

        for RentPayment { signer, account, locked } in self.rent_payments(log) {
            let value = (Asset::Native, signed(locked).negated());
            log.add(signer, value, Cause::Rent, Some(account), None);
            rest.add((Asset::Native, signer), locked);
            rest.add((Asset::Native, account), locked.saturating_neg());
        }

        let unspendable = self.unspendable(log);
        let keys: BTreeSet<_> = rest.0.keys().chain(unspendable.0.keys()).copied().collect();
        for key @ (_, owner) in keys {
            if directory.has(owner) {
                self.add_transfers(key, &rest, unspendable.get(key), log);
            }
        }
    }

    /// Explains a watched owner's difference in one asset. `differences` has no fee or rent left.
    fn add_transfers(
        &self,
        key @ (asset, owner): (Asset, Address),
        differences: &Differences,
        unspendable: i128,
        log: &mut ChangeLog<'_>,
    ) {
        let total = differences.get(key);
        let others = differences.counterparties(asset, total);
        let counterparty = match others.as_slice() {
            _ if total == 0 => None,
            [only] => Some(*only),
            // A gain must not pass for a third party's payment if it may be the wallet's own.
            _ if total.is_positive() => {
                others.iter().copied().find(|sender| log.directory.has(*sender))
            }
            _ => None,
        };

        let mut deposit = self.deposits.get(&key).copied();
        if unspendable != 0 {
            let value = (asset, signed(unspendable));
            log.add(owner, value, Cause::Unspendable, counterparty, deposit.take());
        }

        let gain_of = |recipient: Address| differences.get((asset, recipient));
        let unreceived = others.iter().copied().map(gain_of).fold(total, i128::saturating_add);
        let is_sole_sender = unspendable == 0 && differences.senders(asset) == [owner];
        if is_sole_sender && unreceived <= 0 {
            for recipient in others {
                let loss = (asset, signed(gain_of(recipient)).negated());
                log.add(owner, loss, Cause::Transfer, Some(recipient), None);
            }
            // Tokens that were burnt, or withheld as a transfer fee.
            log.add(owner, (asset, signed(unreceived)), Cause::Transfer, None, None);
        } else {
            let value = (asset, signed(total.saturating_sub(unspendable)));
            log.add(owner, value, Cause::Transfer, counterparty, deposit);
        }
    }

    /// Returns the differences of watched owners outside their associated token accounts.
    fn unspendable(&self, log: &ChangeLog<'_>) -> Differences {
        let mut found = Differences::default();
        for TokenChange { balance, asset, owner, change } in self.entry.token_changes(log.directory)
        {
            let account = self.keys.get(balance.account_index).copied().flatten();
            // Only the mint's own program can have made an account at one of these addresses.
            let is_associated = |mint: Address| {
                let derive = |program| associated_token_account(&owner, &mint, program);
                TOKEN_PROGRAMS.iter().any(|(_, program)| derive(*program) == account)
            };
            if log.directory.has(owner) && !address(&balance.mint).is_some_and(is_associated) {
                found.add((asset, owner), change);
            }
        }
        found
    }

    /// Finds the markers, token accounts and nonce accounts that a watched signer opens or closes.
    fn rent_payments(&self, log: &ChangeLog<'_>) -> Vec<RentPayment> {
        let Entry { transaction, meta, .. } = self.entry;
        let own = Vec::from_iter(
            self.signers.iter().copied().filter(|signer| log.directory.has(*signer)),
        );
        let seeds = self.message.windows(SEED_LENGTH).filter_map(Marker::from_seed);
        let of_signers = |marker: Marker| {
            own.iter().filter_map(move |signer| Some((marker.address(*signer)?, *signer)))
        };
        let markers: BTreeMap<Address, Address> = seeds.flat_map(of_signers).collect();

        let names = |sysvar: &str| transaction.account_keys.iter().any(|key| key.pubkey == sysvar);
        let uses_nonce = names(RECENT_BLOCKHASHES);
        // Clusters may require less rent, but a small payment with a durable nonce is no rent.
        let lowest_rent = if names(RENT) { 1 } else { NONCE_ACCOUNT_LAMPORTS };
        let sole_signer = if self.signers.len() == 1 { own.first().copied() } else { None };
        let tokens_before = by_account(&meta.pre_token_balances);
        let tokens_after = by_account(&meta.post_token_balances);

        // A closed token account returns its rent to its owner. The payer of a new token account,
        // or of a nonce account, is known only if there is one signer.
        let payment_at = |index: usize| {
            let account = (*self.keys.get(index)?)?;
            let before = *meta.pre_balances.get(index)?;
            let after = *meta.post_balances.get(index)?;
            if before == after || log.directory.has(account) {
                return None;
            }

            let change = i128::from(after).saturating_sub(before.into());
            let is_nonce_account = uses_nonce
                && before.min(after) == 0
                && (lowest_rent..=NONCE_ACCOUNT_LAMPORTS).contains(&before.max(after));
            let (signer, locked) = match (tokens_before.get(&index), tokens_after.get(&index)) {
                (None, Some(opened)) => (sole_signer?, change.saturating_sub(wrapped(opened))),
                (Some(closed), None) => {
                    let owner =
                        address(closed.owner.as_ref()?).filter(|owner| own.contains(owner))?;
                    (owner, change.saturating_add(wrapped(closed)))
                }
                (None, None) if is_nonce_account => (sole_signer?, change),
                _ => (*markers.get(&account)?, change),
            };
            Some(RentPayment { signer, account, locked })
        };
        (0..self.keys.len()).filter_map(payment_at).collect()
    }
}

fn by_account(balances: &Option<Vec<TokenBalance>>) -> BTreeMap<usize, &TokenBalance> {
    balances.iter().flatten().map(|balance| (balance.account_index, balance)).collect()
}

/// Returns the lamports of a token account that are its balance and not its rent.
fn wrapped(balance: &TokenBalance) -> i128 {
    if balance.mint == WRAPPED_SOL { balance.amount().unwrap_or(0) } else { 0 }
}
