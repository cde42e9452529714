//! Builds and broadcasts an account's transactions for raw requests, without a relayer.

use alloy_primitives::U256;
use alloy_rpc_types_eth::BlockNumberOrTag;
use quorate_client::admin::Wallet;
use quorate_policy::{amount::Amount, chain::Chain, transaction_hash::transaction_hash};

use super::{
    allowances::owner_of,
    chain::{ChainReader, Simulation},
    transaction::{Call, UnsignedTransaction, to_u256},
};
use crate::{
    access::{ChainAccess, ChainError},
    rpc::{Priority, RpcError},
};

/// An address of a wallet on an EVM chain.
#[derive(Debug)]
pub struct RawAccount {
    chain_id: u64,
    reader: ChainReader,
}

impl RawAccount {
    /// Opens the endpoints of the wallet's chain.
    pub fn open(chain: Chain, wallet: &Wallet, access: &ChainAccess) -> Result<Self, ChainError> {
        let Chain::Ethereum(chain_id) = chain else {
            return Err(ChainError::Invalid(format!("{chain} is not an EVM chain")));
        };
        let (_, endpoints) = access.open(chain)?;
        let endpoints = endpoints.with_priority(Priority::Tracking);
        let reader = ChainReader { endpoints, address: owner_of(wallet)?, confirmations: None };
        Ok(Self { chain_id, reader })
    }

    /// Returns the signing payload that cancels the first unused nonce, or `None` if a transaction
    /// has this nonce, even one that is not mined yet.
    pub async fn draft_cancellation(
        &self,
        nonce: u64,
        max_fee: Amount,
    ) -> Result<Option<Vec<u8>>, ChainError> {
        let unused = self.reader.nonce(BlockNumberOrTag::Pending).await?;
        if nonce < unused {
            return Ok(None);
        }
        if nonce > unused {
            let message = format!("nonce {unused} is the first unused one; cancel it first");
            return Err(ChainError::Invalid(message));
        }

        let call = Call::cancelling(self.reader.address);
        let transaction = draft(&self.reader, "cancellation", call, nonce, max_fee).await?;
        Ok(Some(transaction.encode(self.chain_id)))
    }

    /// Broadcasts a signed transaction and returns its hash.
    pub async fn broadcast(&self, signed: &[u8]) -> Result<String, RpcError> {
        self.reader.endpoints.any(|endpoint| super::broadcast(endpoint, signed.to_vec())).await?;
        Ok(transaction_hash(Chain::Ethereum(self.chain_id), signed).unwrap_or_default())
    }
}

/// Gives a call its gas limit, and the current fees within `max_fee`. `name` is for messages.
pub(super) async fn draft(
    reader: &ChainReader,
    name: &str,
    call: Call,
    nonce: u64,
    max_fee: Amount,
) -> Result<UnsignedTransaction, ChainError> {
    let height = reader.height().await?;
    let gas = match reader.simulate(&call, height).await? {
        Simulation::Uses(gas) => gas.saturating_add(gas / 4),
        Simulation::Fails(cause) => {
            return Err(ChainError::Invalid(format!("the {name} would fail: {cause}")));
        }
    };

    let cap = to_u256(max_fee).checked_div(U256::from(gas)).unwrap_or_default();
    let fees = reader.market(height, 0).await?.offer(None, cap.saturating_to());
    let too_high = "the fee would exceed the wallet's max_fee; try again when fees are lower";
    let fees = fees.ok_or_else(|| ChainError::Invalid(too_high.to_owned()))?;
    Ok(UnsignedTransaction { nonce, gas, fees, call })
}
