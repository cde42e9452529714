//! The fee that a receipt states.

use alloy_primitives::U256;
use serde::Deserialize;

use super::{
    extra_fees::{ExtraFees, RATE_GAS},
    fields,
};

const BLOB_TYPE: u64 = 3;
/// The operator fee's rate is its scalar, which Jovian multiplies by this.
const JOVIAN_FACTOR: u64 = 100 * RATE_GAS;

/// The fields of a receipt that determine its fee.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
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
    // The others are those of rollups.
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

/// Honest nodes differ in the fields that they state, so only the resulting fee is compared.
impl PartialEq for FeeFields {
    fn eq(&self, other: &Self) -> bool {
        self.without_blobs(None) == other.without_blobs(None)
    }
}

impl Eq for FeeFields {}

fn product(first: Option<U256>, second: Option<U256>) -> U256 {
    first.unwrap_or_default().saturating_mul(second.unwrap_or_default())
}

impl FeeFields {
    /// Returns the fee of a transaction with this type and `gasPrice`.
    pub(super) fn total(&self, kind: u64, gas_price: Option<U256>) -> U256 {
        let fee = self.without_blobs(gas_price);
        // The OP Stack uses `blobGasUsed` for another purpose.
        if kind != BLOB_TYPE {
            return fee;
        }
        fee.saturating_add(product(self.blob_gas_used, self.blob_gas_price))
    }

    /// Returns the fee of a transaction that has no blobs. Nodes from before EIP-1559 state the
    /// price only as the transaction's `gasPrice`.
    pub(super) fn without_blobs(&self, gas_price: Option<U256>) -> U256 {
        let mut operator_rate = self.operator_fee_scalar.unwrap_or_default();
        if self.da_footprint_gas_scalar.is_some() {
            operator_rate = operator_rate.saturating_mul(U256::from(JOVIAN_FACTOR));
        }
        let extra = ExtraFees {
            data: self.l1_fee.unwrap_or_default(),
            operator_constant: self.operator_fee_constant.unwrap_or_default(),
            operator_rate,
        };

        let gas_fee = product(self.gas_used, self.effective_gas_price.or(gas_price));
        gas_fee.saturating_add(extra.total(self.gas_used.unwrap_or_default()))
    }
}
