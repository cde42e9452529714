//! Well-known programs and accounts. The tests compare each address with the crate that publishes
//! it.

use crate::chains::types::Address;

/// The supported programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    AssociatedToken,
    ComputeBudget,
    MemoV1,
    MemoV2,
    MemoV4,
    Stake,
    System,
    Token,
    Token2022,
}

impl Program {
    pub(super) const ALL: [Self; 9] = [
        Self::AssociatedToken,
        Self::ComputeBudget,
        Self::MemoV1,
        Self::MemoV2,
        Self::MemoV4,
        Self::Stake,
        Self::System,
        Self::Token,
        Self::Token2022,
    ];

    /// The program's address.
    pub(super) const fn address(self) -> Address {
        match self {
            Self::AssociatedToken => ASSOCIATED_TOKEN,
            Self::ComputeBudget => COMPUTE_BUDGET,
            Self::MemoV1 => MEMO_V1,
            Self::MemoV2 => MEMO_V2,
            Self::MemoV4 => MEMO_V4,
            Self::Stake => STAKE,
            Self::System => SYSTEM,
            Self::Token => TOKEN,
            Self::Token2022 => TOKEN_2022,
        }
    }

    /// The program's name in refusals.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::AssociatedToken => "Associated Token Account",
            Self::ComputeBudget => "ComputeBudget",
            Self::MemoV1 | Self::MemoV2 | Self::MemoV4 => "Memo",
            Self::Stake => "Stake",
            Self::System => "System",
            Self::Token => "Token",
            Self::Token2022 => "Token-2022",
        }
    }

    pub(super) fn find(address: &Address) -> Option<Self> {
        Self::ALL.into_iter().find(|program| program.address() == *address)
    }
}

const ASSOCIATED_TOKEN: Address = known("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
const COMPUTE_BUDGET: Address = known("ComputeBudget111111111111111111111111111111");
const MEMO_V1: Address = known("Memo1UhkJRfHyvLMcVucJwxXeuD728EqVDDwQDxFMNo");
const MEMO_V2: Address = known("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr");
const MEMO_V4: Address = known("Memo4c2pN8afCj432Lb7RMVKi9PbQnnW7ewFFaV3oAH");
const STAKE: Address = known("Stake11111111111111111111111111111111111111");
pub(super) const SYSTEM: Address = Address::from_bytes([0; 32]);
const TOKEN: Address = known("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA");
const TOKEN_2022: Address = known("TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb");

/// The mints of wrapped SOL under Token and Token-2022. Lamports sent to one of their accounts
/// belong to its owner.
pub(super) const NATIVE_MINTS: [Address; 2] = [
    known("So11111111111111111111111111111111111111112"),
    known("9pan9bMn5HatX4EJdBwg9VgCa7Uz5HL8N1m5D3NdXejP"),
];

/// The clock sysvar.
pub(super) const CLOCK: Address = known("SysvarC1ock11111111111111111111111111111111");
/// The recent-blockhashes sysvar.
pub(super) const RECENT_BLOCKHASHES: Address = known("SysvarRecentB1ockHashes11111111111111111111");
/// The rent sysvar.
pub(super) const RENT: Address = known("SysvarRent111111111111111111111111111111111");
/// An obsolete account that delegations still list.
pub(super) const STAKE_CONFIG: Address = known("StakeConfig11111111111111111111111111111111");
/// The stake-history sysvar.
pub(super) const STAKE_HISTORY: Address = known("SysvarStakeHistory1111111111111111111111111");

/// Decodes an address at compile time.
pub(super) const fn known(base58: &str) -> Address {
    Address::from_bytes(bs58::decode(base58.as_bytes()).into_array_const_unwrap())
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};
    use solana_sdk_ids as ids;

    use super::*;

    #[test]
    fn addresses_are_the_published_ones() {
        use spl_generic_token::{token, token_2022};
        let programs = [
            (
                Program::AssociatedToken,
                spl_associated_token_account_interface::program::ID.to_bytes(),
            ),
            (Program::ComputeBudget, ids::compute_budget::ID.to_bytes()),
            (Program::MemoV1, spl_memo_interface::v1::ID.to_bytes()),
            // The crate numbers the program's releases, while wallets number its addresses.
            (Program::MemoV2, spl_memo_interface::v3::ID.to_bytes()),
            (Program::MemoV4, spl_memo_interface::v4::ID.to_bytes()),
            (Program::Stake, ids::stake::ID.to_bytes()),
            (Program::System, ids::system_program::ID.to_bytes()),
            (Program::Token, token::ID.to_bytes()),
            (Program::Token2022, token_2022::ID.to_bytes()),
        ];
        assert_eq!(programs.map(|(program, _)| program), Program::ALL);
        for (program, published) in programs {
            let published = Address::from_bytes(published);
            assert_eq!(program.address(), published, "{program:?}");
            assert_eq!(Program::find(&published), Some(program));
        }
        assert_eq!(Program::find(&Address::from_bytes([1; 32])), None);
    }

    #[test]
    fn native_mints_are_the_published_ones() {
        use spl_generic_token::{token, token_2022};
        // Token-2022 publishes the seeds of its native mint.
        let derived = Sha256::new()
            .chain_update(b"native-mint")
            .chain_update([255])
            .chain_update(token_2022::ID.to_bytes())
            .chain_update(b"ProgramDerivedAddress");
        let published = [token::native_mint::ID.to_bytes(), derived.finalize().into()];
        assert_eq!(NATIVE_MINTS, published.map(Address::from_bytes));
    }

    #[test]
    fn accounts_are_the_published_ones() {
        for (ours, published) in [
            (CLOCK, ids::sysvar::clock::ID),
            (RECENT_BLOCKHASHES, ids::sysvar::recent_blockhashes::ID),
            (RENT, ids::sysvar::rent::ID),
            (STAKE_CONFIG, ids::stake::config::ID),
            (STAKE_HISTORY, ids::sysvar::stake_history::ID),
        ] {
            assert_eq!(ours, Address::from_bytes(published.to_bytes()));
        }
    }
}
