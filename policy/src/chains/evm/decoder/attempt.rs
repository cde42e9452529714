//! The EVM rules for a relayer's transactions.
//!
//! An *attempt* is a relayer's transaction for an approved transfer. All attempts of one *round*
//! share a *conflict key*, which the chain lets only one transaction use, so at most one of them
//! pays. Here that key is the account's nonce. An attempt has one *claim*, which names the transfer
//! that it pays, or none if it is a cancellation.

use super::{Unsigned, token};
use crate::base::amount::Amount;
use crate::chains::attempts::{AttemptView, TransferSupport, require};
use crate::chains::evm::calls::is_coin_contract;
use crate::chains::payload::TransferIntent;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Asset, Chain};

/// The lowest gas limit of a coin transfer or a cancellation: the intrinsic gas of a transaction.
pub const MIN_COIN_GAS: u64 = 21_000;
/// The lowest gas limit of a token transfer. A call that runs out of gas uses up the nonce without
/// paying.
pub const MIN_TOKEN_GAS: u64 = 65_000;

pub(crate) struct EvmTransfers;

impl TransferSupport for EvmTransfers {
    /// Checks the asset. The result is the rent for new accounts, which EVM chains do not have.
    fn check_transfer(
        &self,
        chain: Chain,
        transfer: &TransferIntent,
    ) -> Result<Amount, &'static str> {
        match (chain, transfer.asset) {
            // The decoder reads such a call as a payment of the coin, so no attempt would match.
            (Chain::Ethereum(id), Asset::Erc20(token)) if is_coin_contract(id, token) => {
                Err("this token is the chain's coin; state the amount in the coin")
            }
            _ => Ok(Amount::ZERO),
        }
    }

    fn check_attempt(&self, attempt: &AttemptView<'_>) -> Result<(), String> {
        let unsigned = Unsigned::parse(attempt.raw).map_err(|error| error.to_string())?;
        let tx = unsigned.fields();

        let (is_plain, min_gas) = match attempt.claims {
            [] => {
                let pays_nobody = attempt.transaction.transfers.iter().all(Transfer::is_empty);
                (pays_nobody && tx.input().is_empty(), MIN_COIN_GAS)
            }
            [(_, TransferIntent { asset: Asset::Erc20(contract), .. })] => {
                let calls_token = tx.to().is_some_and(|to| to.into_array() == *contract);
                (calls_token && token::is_transfer(tx.input()), MIN_TOKEN_GAS)
            }
            _ => (tx.input().is_empty(), MIN_COIN_GAS),
        };

        require([
            (
                is_plain && attempt.remarks.is_plain_transfer,
                "it must be a plain coin payment, a token's `transfer`, or a cancellation that sends nothing to itself",
            ),
            (tx.access_list().is_none_or(|list| list.is_empty()), "remove its access list"),
            (tx.gas_limit() >= min_gas, &format!("its gas limit must be at least {min_gas}")),
        ])
    }
}
