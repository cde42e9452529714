//! One message call, and the arguments of built-in functions.
//!
//! A message call is the EVM's call from one account to another, with a value and calldata. A
//! function is *built in* if the decoder knows it without a definition in the policy.

use alloy_dyn_abi::{DynSolType, DynSolValue};

use super::CallError;
use crate::base::amount::Amount;
use crate::chains::evm::{EvmRefusal, abi};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Kind};

pub(super) const ADDRESS: DynSolType = DynSolType::Address;
pub(super) const BYTES: DynSolType = DynSolType::Bytes;
pub(super) const UINT: DynSolType = DynSolType::Uint(256);

/// One message call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'d> {
    /// The account that makes the call.
    pub(crate) from: [u8; 20],
    pub(crate) to: [u8; 20],
    pub(crate) value: Amount,
    pub(crate) data: &'d [u8],
}

impl<'d> Call<'d> {
    pub(crate) fn selector(&self) -> Option<[u8; 4]> {
        self.data.first_chunk().copied()
    }

    /// Returns the data after the selector.
    pub(crate) fn arguments(&self) -> &'d [u8] {
        self.data.get(4..).unwrap_or_default()
    }

    /// Returns a transfer from the calling account.
    pub(crate) const fn transfer(
        &self,
        kind: Kind,
        asset: Asset,
        to: [u8; 20],
        amount: Amount,
    ) -> Transfer {
        let from = Address::Ethereum(self.from);
        let to = Address::Ethereum(to);
        Transfer { kind, asset, from, to, amount, instruction: 0, selector: None }
    }

    /// Refuses a value that the called token contract would keep.
    pub(super) fn without_value(&self, function: &'static str) -> Result<(), EvmRefusal> {
        let value = self.value;
        if value.is_zero() { Ok(()) } else { Err(EvmRefusal::ValueWithToken { value, function }) }
    }
}

/// Decodes the canonically encoded arguments of a built-in function.
pub(super) fn arguments<const N: usize>(
    function: &'static str,
    types: &[DynSolType; N],
    call: &Call<'_>,
) -> Result<[DynSolValue; N], DecodeError> {
    let values = abi::decode(types, call.arguments());
    let values = values.map_err(|cause| CallError::Arguments { function, cause })?;
    Ok(values.try_into().map_err(|_| EvmRefusal::Arguments { function })?)
}

// These three take values that `arguments` decoded with the matching type.

pub(super) fn account(value: &DynSolValue) -> [u8; 20] {
    value.as_address().unwrap_or_default().into_array()
}

pub(super) fn number(value: &DynSolValue) -> Amount {
    value.as_uint().map_or(Amount::MAX, |(number, _)| Amount::from_be_bytes(number.to_be_bytes()))
}

pub(super) fn bytes(value: &DynSolValue) -> &[u8] {
    value.as_bytes().unwrap_or_default()
}
