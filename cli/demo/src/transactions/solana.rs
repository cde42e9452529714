//! Transfers of lamports.

use quorate_policy::{
    chain::Address,
    solana::{
        Version,
        build::{self, Instruction},
    },
};

use crate::{DemoError, Result};

/// The message of one transfer of lamports: the bytes that are signed.
pub fn transfer(
    from: [u8; 32],
    to: [u8; 32],
    lamports: u64,
    blockhash: [u8; 32],
) -> Result<Vec<u8>> {
    let [from, to] = [from, to].map(Address::from_bytes);
    build::transfer(from, to, lamports, blockhash, Version::Legacy).map_err(DemoError::invalid)
}

/// Builds a transfer that stays valid until the nonce account advances.
pub(crate) fn durable_transfer(
    from: Address,
    to: Address,
    lamports: u64,
    nonce_account: Address,
    nonce: [u8; 32],
) -> Result<Vec<u8>> {
    let instructions = [
        Instruction::advance_nonce(nonce_account, from),
        Instruction::transfer(from, to, lamports),
    ];
    build::message(from, &instructions, nonce, Version::Legacy).map_err(DemoError::invalid)
}
