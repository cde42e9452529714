//! The gas limit of a payment.

use quorate_policy::{
    chain::Asset,
    ethereum::decoder::attempt::{MIN_COIN_GAS, MIN_TOKEN_GAS},
};

use crate::{
    driver::Problem,
    evm::{
        chain::{ChainReader, Simulation},
        transaction::Call,
    },
    obstacle::Obstacle,
    rpc::RpcError,
};

/// The gas for a recipient whose token balance falls to zero between estimate and execution. Filling
/// an empty storage slot costs 20,000 gas (EIP-2200).
const NEW_BALANCE_GAS: u64 = 20_000;
/// The further gas for that under EIP-8037, where the state of a new slot costs 64 × 1,530 = 97,920
/// gas (ethereum/go-ethereum, `params/protocol_params.go`).
const NEW_STATE_GAS: u64 = 90_000;
/// The chains that charge for the whole gas limit, used or not: Monad and its test network.
const CHARGING_THE_LIMIT: [u64; 2] = [143, 10_143];
/// The highest gas limit of a transaction on chains with EIP-7825.
const MAX_TRANSACTION_GAS: u64 = 1 << 24;
/// The gas limit from which a transaction is compared with the size of a block.
const LARGE_GAS: u64 = 1_000_000;

/// The gas limits that a payment can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GasLimits {
    /// The lowest safe limit.
    pub(super) least: u64,
    /// The limit that also suffices under EIP-8037 if the recipient's token balance falls to zero.
    pub(super) padded: u64,
}

impl GasLimits {
    pub(super) const fn exactly(gas: u64) -> Self {
        Self { least: gas, padded: gas }
    }

    /// Returns the limits of a token transfer. The estimate for a recipient without tokens already
    /// includes its new balance.
    pub(super) fn of_token(chain_id: u64, estimate: u64, has_balance: bool) -> Self {
        let mut least = with_margin(chain_id, estimate);
        if has_balance {
            least = least.saturating_add(NEW_BALANCE_GAS);
        }

        let mut padded = least;
        if has_balance && !CHARGING_THE_LIMIT.contains(&chain_id) {
            padded = padded.saturating_add(NEW_STATE_GAS);
        }
        Self { least: least.max(MIN_TOKEN_GAS), padded: padded.max(MIN_TOKEN_GAS) }
    }
}

/// Simulates a payment and returns its gas limits. An RPC error blocks only this payment, because its
/// recipient's code may cause it.
pub(super) async fn simulate(
    reader: &ChainReader,
    chain_id: u64,
    call: &Call,
    height: u64,
) -> Result<GasLimits, Obstacle> {
    let failed = |error: RpcError| {
        Obstacle::new(Problem::of_rpc_error(&error), format!("failed to simulate it: {error}"))
    };
    match reader.simulate(call, height).await.map_err(failed)? {
        Simulation::Uses(gas) => {
            checked_gas_limits(reader, chain_id, call, gas, height).await.map_err(failed)?
        }
        Simulation::Fails(reason) => {
            Err(Obstacle::new(Problem::WouldRevert, format!("the simulation fails: {reason}")))
        }
    }
}

/// Returns the gas limits of a payment, or an obstacle if they exceed half a block. A recipient's
/// code must not be able to make a transaction that no block takes, because its nonce would block
/// all later ones.
pub(super) async fn checked_gas_limits(
    reader: &ChainReader,
    chain_id: u64,
    call: &Call,
    estimate: u64,
    height: u64,
) -> Result<Result<GasLimits, Obstacle>, RpcError> {
    let limits = match call.token_recipient() {
        Some(recipient) => {
            let token = Asset::Erc20(call.to.into_array());
            let balance = reader.balance_of(recipient, token, height).await;
            // An unreadable balance only costs the margin, so it does not stop the payment.
            let is_empty = matches!(balance, Ok(Some(balance)) if balance.is_zero());
            GasLimits::of_token(chain_id, estimate, !is_empty)
        }
        None => GasLimits::exactly(coin_gas_limit(chain_id, estimate)),
    };

    let most = if estimate <= MAX_TRANSACTION_GAS { MAX_TRANSACTION_GAS } else { u64::MAX };
    let padded = limits.padded.min(most);
    if padded < LARGE_GAS || padded <= reader.block_gas_limit(height).await? / 2 {
        return Ok(Ok(GasLimits { least: limits.least.min(most), padded }));
    }
    let detail = format!("it needs {padded} gas, which is more than half a block");
    Ok(Err(Obstacle::new(Problem::WouldRevert, detail)))
}

/// Returns the gas limit for sending coins. A payment to an account without code needs no margin.
pub(super) fn coin_gas_limit(chain_id: u64, estimate: u64) -> u64 {
    if estimate <= MIN_COIN_GAS { MIN_COIN_GAS } else { with_margin(chain_id, estimate) }
}

fn with_margin(chain_id: u64, estimate: u64) -> u64 {
    let margin = if CHARGING_THE_LIMIT.contains(&chain_id) { estimate / 10 } else { estimate / 5 };
    estimate.saturating_add(margin)
}
