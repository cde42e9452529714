//! Token accounts: their rent, closing them, and wrapped SOL.
//!
//! *Rent* is the deposit that a Solana account must hold to exist. *Wrapped SOL* is SOL that is
//! held as a token: lamports are sent to a token account, and `SyncNative` updates its balance.
//!
//! A `Draft` collects the transfers and summary lines of a message, one instruction at a time. A
//! transfer of the kind `OwnAccount` stays under the wallet's control. `move_within_wallet` adds
//! one, and its number is the amount that limits count.

use super::Draft;
use crate::chains::solana::derive::{TokenProgram, associated_token_account};
use crate::chains::solana::known::NATIVE_MINTS;
use crate::chains::solana::program::AccountType;
use crate::chains::solana::{SolanaRefusal, render};
use crate::chains::types::{Address, Asset, Kind};

impl Draft<'_> {
    /// Returns whether this is the wallet's associated token account for wrapped SOL.
    fn is_own_wrapped_account(&self, account: Address) -> bool {
        let mut mints = NATIVE_MINTS.iter().zip([TokenProgram::Token, TokenProgram::Token2022]);
        mints.any(|(mint, program)| {
            associated_token_account(&self.wallet, mint, program) == Some(account)
        })
    }

    /// Returns whether lamports sent to this account become the wallet's wrapped SOL.
    pub(super) fn wraps(&self, account: Address) -> bool {
        match self.created.get(&account) {
            // Once closed, the address belongs to the holder of its key again.
            Some(created) => {
                created.purpose == AccountType::WrappedSol && !self.closed.contains(&account)
            }
            None => self.synced.contains(&account) && self.is_own_wrapped_account(account),
        }
    }

    /// Records `SyncNative`. It is a transfer of its own only for the wallet's account, and only if
    /// no earlier transfer has paid into that account.
    pub(super) fn sync(
        &mut self,
        account: Address,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        self.effects.lines.push(render::sync(&account));
        let is_paid_into = self.effects.transfers.iter().any(|transfer| transfer.to == account);
        if is_paid_into || !self.is_own_wrapped_account(account) {
            return Ok(());
        }
        let headline = render::headline::sync(&account);
        self.move_within_wallet(account, account, 0, headline, instruction)
    }

    pub(super) fn close(
        &mut self,
        account: Address,
        to: Address,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        self.effects.lines.push(render::close(&account, &to));
        let headline = if to != self.wallet {
            render::headline::close_to_main_address(&account)
        } else if self.wraps(account) || self.is_own_wrapped_account(account) {
            render::headline::unwrap(&account, None)
        } else {
            render::headline::close(&account)
        };
        self.closed.insert(account);
        self.move_within_wallet(account, to, 0, headline, instruction)
    }

    /// Counts the rent that the wallet deposits in new token accounts, whose owners can close them
    /// and keep it. Allowing a payment also allows the account that it needs. An account that
    /// receives no payment counts as a transfer of its rent.
    pub(super) fn count_token_account_rent(&mut self) -> Result<(), SolanaRefusal> {
        for (instruction, opening) in core::mem::take(&mut self.openings).into_values() {
            // Rent that a separate fee payer deposits costs the wallet nothing.
            if opening.payer != self.wallet {
                if self.message.signers().first() == Some(&opening.payer) {
                    continue;
                }
                return Err(SolanaRefusal::NotFromWallet { instruction, from: opening.payer });
            }

            let is_paid_into = self.effects.transfers.iter().any(|transfer| {
                transfer.to == opening.account
                    && Some(transfer.asset) == opening.mint.solana().copied().map(Asset::SplMint)
            });
            if is_paid_into {
                self.effects.rent = self.effects.rent.saturating_add(opening.rent);
                continue;
            }

            let (kind, to) = if opening.owner == self.wallet {
                (Kind::OwnAccount, opening.account)
            } else {
                (Kind::Transfer, opening.owner)
            };
            self.effects.rent_transfers.insert(instruction);
            self.push_native(kind, self.wallet, to, opening.rent, instruction)?;
        }

        self.effects.transfers.sort_by_key(|transfer| transfer.instruction);
        Ok(())
    }
}
