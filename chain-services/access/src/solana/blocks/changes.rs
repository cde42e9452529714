//! Divides the balance differences of a transaction into fee, rent and transfers.
//!
//! The changes of each watched address add up to its difference. A block lists no instructions
//! here, so a counterparty is named only where the differences leave no doubt.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    chain::{Address, Asset},
    solana::{associated_token_account, build::NONCE_ACCOUNT_LAMPORTS, marker::Marker},
};
use quorate_proto::books::SignedAmount;

use super::{Differences, Entry, TokenBalance, address, amount};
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
        for key @ (asset, owner) in keys.into_iter().filter(|(_, owner)| directory.has(*owner)) {
            let (total, held) = (rest.get(key), unspendable.get(key));
            let others = Vec::from_iter(rest.owners(asset, total.is_negative()));
            let counterparty = match others.as_slice() {
                _ if total == 0 => None,
                [only] => Some(*only),
                // A gain must not pass for a third party's payment if it may be the wallet's own.
                _ => others.iter().copied().find(|it| total.is_positive() && directory.has(*it)),
            };

            let mut deposit = self.deposits.get(&key).copied();
            if held != 0 {
                let value = (asset, signed(held));
                log.add(owner, value, Cause::Unspendable, counterparty, deposit.take());
            }

            let gains = others.iter().map(|it| (*it, rest.get((asset, *it))));
            let unreceived = gains.clone().fold(total, |left, (_, it)| left.saturating_add(it));
            let is_sole_sender = held == 0 && rest.owners(asset, false).eq([owner]);
            if is_sole_sender && unreceived <= 0 {
                for (to, gain) in gains {
                    log.add(
                        owner,
                        (asset, signed(gain).negated()),
                        Cause::Transfer,
                        Some(to),
                        None,
                    );
                }
                // Tokens that were burnt, or withheld as a transfer fee.
                log.add(owner, (asset, signed(unreceived)), Cause::Transfer, None, None);
            } else {
                let value = (asset, signed(total.saturating_sub(held)));
                log.add(owner, value, Cause::Transfer, counterparty, deposit);
            }
        }
    }

    /// Returns the differences of watched owners outside their associated token accounts.
    fn unspendable(&self, log: &ChangeLog<'_>) -> Differences {
        let mut found = Differences::default();
        for (balance, key @ (_, owner), change) in self.entry.token_changes(log.directory) {
            let account = self.keys.get(balance.account_index).copied().flatten();
            // Only the mint's own program can have made an account at one of these addresses.
            let is_associated = |mint: Address| {
                let derive = |program| associated_token_account(&owner, &mint, program);
                TOKEN_PROGRAMS.iter().any(|(_, program)| derive(*program) == account)
            };
            if log.directory.has(owner) && !address(&balance.mint).is_some_and(is_associated) {
                found.add(key, change);
            }
        }
        found
    }

    /// Finds the markers, token accounts and nonce accounts that a watched signer opens or closes.
    fn rent_payments(&self, log: &ChangeLog<'_>) -> Vec<RentPayment> {
        let Entry { transaction, meta, .. } = self.entry;
        let own = Vec::from_iter(self.signers.iter().copied().filter(|it| log.directory.has(*it)));
        let seeds = self.message.windows(SEED_LENGTH).filter_map(Marker::from_seed);
        let of_signers = |marker: Marker| {
            own.iter().filter_map(move |signer| Some((marker.address(*signer)?, *signer)))
        };
        let markers: BTreeMap<Address, Address> = seeds.flat_map(of_signers).collect();

        let names = |sysvar: &str| transaction.account_keys.iter().any(|it| it.pubkey == sysvar);
        let uses_nonce = names(RECENT_BLOCKHASHES);
        // Clusters may require less rent, but a small payment with a durable nonce is no rent.
        let lowest_rent = if names(RENT) { 1 } else { NONCE_ACCOUNT_LAMPORTS };
        let sole_signer = own.first().copied().filter(|_| self.signers.len() == 1);
        let (tokens_before, tokens_after) =
            (by_account(&meta.pre_token_balances), by_account(&meta.post_token_balances));

        let payment =
            |(index, (key, (before, after))): (usize, (&Option<Address>, (&u64, &u64)))| {
                let account = key.filter(|it| before != after && !log.directory.has(*it))?;
                let change = i128::from(*after).saturating_sub((*before).into());
                let is_nonce_account = uses_nonce
                    && before.min(after) == &0
                    && (lowest_rent..=NONCE_ACCOUNT_LAMPORTS).contains(before.max(after));
                let (signer, locked) = match (tokens_before.get(&index), tokens_after.get(&index)) {
                    (None, Some(opened)) => (sole_signer?, change.saturating_sub(wrapped(opened))),
                    (Some(closed), None) => {
                        let owner =
                            address(closed.owner.as_ref()?).filter(|it| own.contains(it))?;
                        (owner, change.saturating_add(wrapped(closed)))
                    }
                    (None, None) if is_nonce_account => (sole_signer?, change),
                    _ => (*markers.get(&account)?, change),
                };
                Some(RentPayment { signer, account, locked })
            };

        let balances = meta.pre_balances.iter().zip(&meta.post_balances);
        self.keys.iter().zip(balances).enumerate().filter_map(payment).collect()
    }
}

fn by_account(balances: &Option<Vec<TokenBalance>>) -> BTreeMap<usize, &TokenBalance> {
    balances.iter().flatten().map(|it| (it.account_index, it)).collect()
}

/// Returns the lamports of a token account that are its balance and not its rent.
fn wrapped(balance: &TokenBalance) -> i128 {
    balance.amount().filter(|_| balance.mint == WRAPPED_SOL).unwrap_or(0)
}
