//! The fee that a receipt states.

use alloy_primitives::U256;
use serde::Deserialize;

use crate::chains::evm::fields;

const BLOB_TYPE: u64 = 3;

/// The fields of a receipt that determine its fee.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct FeeFields {
    #[serde(deserialize_with = "fields::quantity")]
    gas_used: Option<U256>,
    #[serde(deserialize_with = "fields::quantity")]
    effective_gas_price: Option<U256>,
    #[serde(deserialize_with = "fields::quantity")]
    blob_gas_used: Option<U256>,
    #[serde(deserialize_with = "fields::quantity")]
    blob_gas_price: Option<U256>,
    // The others are those of the OP Stack.
    #[serde(deserialize_with = "fields::quantity")]
    l1_fee: Option<U256>,
    #[serde(deserialize_with = "fields::quantity")]
    operator_fee_scalar: Option<U256>,
    #[serde(deserialize_with = "fields::quantity")]
    operator_fee_constant: Option<U256>,
    /// Present since Jovian, which changed the operator fee's formula.
    #[serde(deserialize_with = "fields::quantity")]
    da_footprint_gas_scalar: Option<U256>,
}

impl FeeFields {
    /// Returns the fee of a transaction with this type and `gasPrice`. Nodes from before EIP-1559
    /// state the price only there.
    pub(super) fn total(&self, kind: u64, gas_price: Option<U256>) -> U256 {
        let product = |a: Option<U256>, b: Option<U256>| {
            a.unwrap_or_default().saturating_mul(b.unwrap_or_default())
        };
        let gas = product(self.gas_used, self.effective_gas_price.or(gas_price));
        // The OP Stack uses `blobGasUsed` for another purpose.
        let blobs = product(self.blob_gas_used.filter(|_| kind == BLOB_TYPE), self.blob_gas_price);
        let scaled = product(self.gas_used, self.operator_fee_scalar);
        let operator = match self.da_footprint_gas_scalar {
            Some(_) => scaled.saturating_mul(U256::from(100)),
            None => scaled.wrapping_div(U256::from(1_000_000)),
        };
        let stated = [self.l1_fee, self.operator_fee_constant].into_iter().flatten();
        stated.chain([gas, blobs, operator]).fold(U256::ZERO, U256::saturating_add)
    }
}
