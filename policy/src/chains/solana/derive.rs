//! Derives the addresses of associated token accounts and of accounts with a seed, as Solana does.
//!
//! Nodes cannot read the chain, so derivation is how they tell who owns such an account.

use ed25519_dalek::VerifyingKey;
use sha2::{Digest as _, Sha256};

use super::known::Program;
use crate::chains::types::Address;

/// The suffix that is hashed for a program-derived address.
const MARKER: &[u8] = b"ProgramDerivedAddress";

/// The longest seed, in bytes.
pub(super) const MAX_SEED: usize = 32;

/// The token programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenProgram {
    /// The original SPL Token program.
    Token,
    /// Token-2022, whose mints may have extensions.
    Token2022,
}

impl TokenProgram {
    pub(super) const fn program(self) -> Program {
        match self {
            Self::Token => Program::Token,
            Self::Token2022 => Program::Token2022,
        }
    }
}

/// Derives the associated token account of an owner for a mint. Returns `None` for addresses of
/// other chains.
#[must_use]
pub fn associated_token_account(
    owner: &Address,
    mint: &Address,
    program: TokenProgram,
) -> Option<Address> {
    let seeds = Sha256::new()
        .chain_update(owner.solana()?)
        .chain_update(program.program().address().solana()?)
        .chain_update(mint.solana()?);
    let deriver = Program::AssociatedToken.address();
    let deriver = deriver.solana()?;

    // The address must have no private key, so it is the first hash that is not an Ed25519 point.
    // `bump` counts down until one is found; half of all hashes qualify.
    (1..=u8::MAX).rev().find_map(|bump| {
        let hash = seeds.clone().chain_update([bump]).chain_update(deriver).chain_update(MARKER);
        let address = Address::from_bytes(hash.finalize().into());
        (!is_possible_key(&address)).then_some(address)
    })
}

/// Returns whether an address is on the curve, so that it could have a private key. Associated
/// token accounts are not.
#[must_use]
pub(super) fn is_possible_key(address: &Address) -> bool {
    address.solana().is_some_and(|bytes| VerifyingKey::from_bytes(bytes).is_ok())
}

/// Derives the address that `CreateAccountWithSeed` creates. Returns `None` for addresses of other
/// chains.
pub(super) fn with_seed(base: &Address, seed: &[u8], program: Program) -> Option<Address> {
    let hash = Sha256::new()
        .chain_update(base.solana()?)
        .chain_update(seed)
        .chain_update(program.address().solana()?);
    Some(Address::from_bytes(hash.finalize().into()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use spl_associated_token_account_interface::address::get_associated_token_address_with_program_id as published;

    use super::*;

    proptest! {
        #[test]
        fn token_accounts_match_the_spl_crate(owner in any::<[u8; 32]>(), mint in any::<[u8; 32]>()) {
            for (program, id) in [
                (TokenProgram::Token, spl_generic_token::token::ID),
                (TokenProgram::Token2022, spl_generic_token::token_2022::ID),
            ] {
                let ours = associated_token_account(&Address::from_bytes(owner), &Address::from_bytes(mint), program);
                let theirs = published(&owner.into(), &mint.into(), &id);
                prop_assert_eq!(ours, Some(Address::from_bytes(theirs.to_bytes())));
            }
        }
    }
}
