//! The instructions of durable nonce accounts.

use super::{Instruction, readonly, writable};
use crate::chains::solana::derive::{MAX_SEED, with_seed};
use crate::chains::solana::known::{Program, RECENT_BLOCKHASHES, RENT, SYSTEM};
use crate::chains::solana::program::AccountType;
use crate::chains::types::Address;

impl Instruction {
    /// System `AdvanceNonceAccount`. Put it first and use the nonce value as the blockhash; the
    /// message then stays valid until the nonce changes.
    #[must_use]
    pub fn advance_nonce(account: Address, wallet: Address) -> Self {
        let accounts = vec![writable(account), readonly(RECENT_BLOCKHASHES), readonly(wallet)];
        Self::new(Program::System, accounts, vec![4, 0, 0, 0])
    }

    /// System `CreateAccountWithSeed` and `InitializeNonceAccount`: creates the [`nonce_account`]
    /// of a wallet and a seed. Returns `None` if that cannot be derived.
    #[must_use]
    pub fn create_nonce_account(wallet: Address, seed: &str, lamports: u64) -> Option<[Self; 2]> {
        let account = nonce_account(wallet, seed)?;
        let authority = wallet.solana()?;
        let data = [
            [3, 0, 0, 0].as_slice(),
            authority,
            &u64::try_from(seed.len()).ok()?.to_le_bytes(),
            seed.as_bytes(),
            &lamports.to_le_bytes(),
            &AccountType::Nonce.space().to_le_bytes(),
            SYSTEM.solana()?,
        ]
        .concat();
        let create = Self::new(Program::System, vec![writable(wallet), writable(account)], data);
        let accounts = vec![writable(account), readonly(RECENT_BLOCKHASHES), readonly(RENT)];
        let data = [&[6, 0, 0, 0], authority.as_slice()].concat();
        Some([create, Self::new(Program::System, accounts, data)])
    }

    /// System `WithdrawNonceAccount`. Withdrawing the whole balance closes the account.
    #[must_use]
    pub fn withdraw_nonce(account: Address, to: Address, wallet: Address, lamports: u64) -> Self {
        let accounts = vec![
            writable(account),
            writable(to),
            readonly(RECENT_BLOCKHASHES),
            readonly(RENT),
            readonly(wallet),
        ];
        let data = [&[5, 0, 0, 0], lamports.to_le_bytes().as_slice()].concat();
        Self::new(Program::System, accounts, data)
    }
}

/// Derives a nonce account from a wallet and a seed of at most 32 bytes. It needs no key of its
/// own.
#[must_use]
pub fn nonce_account(wallet: Address, seed: &str) -> Option<Address> {
    let seed = Some(seed.as_bytes()).filter(|seed| seed.len() <= MAX_SEED)?;
    with_seed(&wallet, seed, AccountType::Nonce.program())
}
