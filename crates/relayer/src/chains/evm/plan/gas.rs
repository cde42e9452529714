//! The gas limit of a payment.

use quorate_policy::ethereum::decoder::attempt::{MIN_COIN_GAS, MIN_TOKEN_GAS};

use super::budget::Obstacle;
use crate::chains::{
    driver::Problem,
    evm::{
        chain::{ChainReader, Simulation},
        transaction::Call,
    },
    rpc::RpcError,
};

/// The gas for a recipient whose token balance falls to zero between estimate and execution. Under
/// EIP-8037 the state of a new storage slot costs 64 × 1,530 = 97,920 gas (ethereum/go-ethereum,
/// `params/protocol_params.go`).
const NEW_BALANCE_GAS: u64 = 110_000;
/// The highest gas limit of a transaction on chains with EIP-7825.
const MAX_TRANSACTION_GAS: u64 = 1 << 24;
/// The gas limit from which a transaction is compared with the size of a block.
const LARGE_GAS: u64 = 1_000_000;

/// Simulates a payment and returns its gas limit. An RPC error blocks only this payment, because its
/// recipient's code may cause it.
pub(super) async fn simulate(
    reader: &ChainReader,
    call: &Call,
    height: u64,
) -> Result<u64, Obstacle> {
    match reader.simulate(call, height).await? {
        Simulation::Uses(estimate) => checked_gas_limit(reader, call, estimate, height).await?,
        Simulation::Fails(reason) => {
            Err(Obstacle::new(Problem::WouldRevert, format!("the simulation fails: {reason}")))
        }
    }
}

/// Returns the gas limit of a payment. A recipient's code must not be able to make a transaction
/// that no block takes, because its nonce would block all later ones.
pub(super) async fn checked_gas_limit(
    reader: &ChainReader,
    call: &Call,
    estimate: u64,
    height: u64,
) -> Result<Result<u64, Obstacle>, RpcError> {
    let most = if estimate <= MAX_TRANSACTION_GAS { MAX_TRANSACTION_GAS } else { u64::MAX };
    let gas = gas_limit(estimate, !call.input.is_empty()).min(most);
    if gas < LARGE_GAS || gas <= reader.block_gas_limit(height).await? / 2 {
        return Ok(Ok(gas));
    }
    let detail = format!("it needs {gas} gas, which is more than half a block");
    Ok(Err(Obstacle::new(Problem::WouldRevert, detail)))
}

/// Returns the gas limit for an estimate. A payment to an account without code needs no margin.
pub(super) fn gas_limit(estimate: u64, is_token: bool) -> u64 {
    let padded = estimate.saturating_add(estimate / 5);
    if is_token {
        padded.saturating_add(NEW_BALANCE_GAS).max(MIN_TOKEN_GAS)
    } else if estimate <= MIN_COIN_GAS {
        MIN_COIN_GAS
    } else {
        padded
    }
}
