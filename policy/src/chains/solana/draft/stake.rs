//! Delegation, splitting and merging of stake accounts.
//!
//! A split needs only the stake authority, and its destination inherits the withdraw authority and
//! the lockup of the source. The message states neither, and anyone can create a stake account that
//! names the wallet as stake authority. Lamports that the wallet puts into the destination may
//! therefore end up with a third party, so only its rent passes without a payment rule.
//!
//! A merge succeeds only if both accounts have the same authorities and lockups in force. If the
//! destination is activating, an inactive source is delegated to its validator. The message does not
//! name that validator, so a rule must list the destination instead.
//!
//! A `Draft` collects the transfers and summary lines of a message, one instruction at a time.
//! *Rent* is the deposit that a Solana account must hold to exist.

use super::{Draft, repeated};
use crate::chains::solana::known::Program;
use crate::chains::solana::program::AccountType;
use crate::chains::solana::{SolanaRefusal, render, rent};
use crate::chains::types::{Address, Kind};

/// The rent-exempt balance of a stake account, in lamports.
pub(super) const STAKE_RENT: u64 = rent(AccountType::Stake.space());

/// An account into which the message splits a stake.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SplitDestination {
    /// The rent that the wallet has deposited so far.
    rent: u64,
    /// Whether it has a key, which signs its allocation.
    pub(super) signs: bool,
}

impl Draft<'_> {
    /// Counts the funding of a new stake account as sent to the validator. For an existing account
    /// the message does not state the balance, so it counts 0. `vote` is the validator's vote
    /// account.
    pub(super) fn delegate(
        &mut self,
        stake: Address,
        vote: Address,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        self.effects.lines.push(render::delegate(&stake, &vote));
        let Some(created) = self.created.get(&stake).copied() else {
            return self.push_native(Kind::Stake, stake, vote, 0, instruction);
        };
        if created.purpose != AccountType::Stake || !created.is_owned {
            return Err(SolanaRefusal::NewAccount { instruction });
        }

        let mut transfers = self.effects.transfers.iter_mut();
        let funding = transfers.find(|transfer| {
            transfer.instruction == created.instruction && transfer.kind == Kind::OwnAccount
        });
        let funding = funding.ok_or_else(|| repeated(instruction, Program::Stake))?;
        funding.kind = Kind::Stake;
        funding.to = vote;
        Ok(())
    }

    /// Counts a deposit as rent if it goes to the destination of a split and stays within that
    /// account's rent. Returns whether it did.
    pub(super) fn deposit_split_rent(&mut self, account: Address, lamports: u64) -> bool {
        let Some(destination) = self.split_destinations.get_mut(&account) else {
            return false;
        };
        let total = destination.rent.saturating_add(lamports);
        if total > STAKE_RENT {
            return false;
        }

        destination.rent = total;
        self.effects.rent = self.effects.rent.saturating_add(lamports);
        self.effects.lines.push(render::split_rent(&account, lamports, &self.wallet));
        true
    }

    /// Records the allocation of a split's destination. Returns `false` for any other account.
    pub(super) fn allocate_split(&mut self, account: Address, signs: bool) -> bool {
        let Some(destination) = self.split_destinations.get_mut(&account) else {
            return false;
        };
        destination.signs |= signs;
        true
    }

    pub(super) fn split(
        &mut self,
        source: Address,
        destination: Address,
        lamports: u64,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        // Refuse to split into the wallet's own address: all later deposits to it would belong to
        // the source's withdraw authority.
        if destination == self.wallet {
            return Err(SolanaRefusal::WalletAsNewAccount { instruction });
        }
        // Refuse a source that this message has created: while uninitialised, it authorises a split
        // with its own key instead of the wallet's.
        self.check_existing(source, instruction)?;

        self.effects.lines.push(render::split(&source, &destination, lamports));
        let headline = render::headline::split(&source, &destination, lamports);
        // Limits count 0, because the lamports stay under the same authorities.
        self.move_within_wallet(source, destination, 0, headline, instruction)
    }

    pub(super) fn merge(
        &mut self,
        source: Address,
        destination: Address,
        instruction: usize,
    ) -> Result<(), SolanaRefusal> {
        // Refuse a destination that this message has created: its delegation counts only its
        // funding, and would miss the merged stake.
        self.check_existing(destination, instruction)?;
        self.effects.stake_merges.insert(instruction);
        self.effects.lines.push(render::merge(&source, &destination));
        let headline = render::headline::merge(&source, &destination);
        self.move_within_wallet(source, destination, 0, headline, instruction)
    }

    /// Refuses an account that an earlier instruction of this message creates.
    fn check_existing(&self, account: Address, instruction: usize) -> Result<(), SolanaRefusal> {
        if self.created.contains_key(&account) {
            return Err(SolanaRefusal::NewStakeAccount { instruction, account });
        }
        Ok(())
    }
}
