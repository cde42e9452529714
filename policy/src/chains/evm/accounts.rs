//! Contracts that make calls on behalf of the wallet: Safes and ERC-4337 smart accounts.
//!
//! Their calls go through the `CallReader`, so they are shown, matched and counted like the
//! wallet's own. An account can be instructed by typed data or by a call, and both forms use the
//! same code.

mod error;
mod execute;
mod multi_send;
pub(crate) mod safe;
pub(super) mod user_operation;

use alloy_dyn_abi::{DynSolType, DynSolValue};
use alloy_primitives::U256;

pub use self::error::AccountError;
use self::safe::EXEC_TRANSACTION;
use super::abi;
use super::calls::{Call, CallReader};
use crate::base::amount::Amount;
use crate::chains::context::entries::SmartAccount;
use crate::chains::refusal::DecodeError;
use crate::chains::types::{Address, Asset, Chain, Kind};

const ZERO_ADDRESS: [u8; 20] = [0; 20];
const UINT256: DynSolType = DynSolType::Uint(256);

/// Reads a call that instructs a Safe or a smart account of the policy. Returns `false`, and
/// records nothing, for any other call.
pub(super) fn read(reader: &mut CallReader<'_>, call: &Call<'_>) -> Result<bool, DecodeError> {
    if call.selector() == Some(EXEC_TRANSACTION) {
        push_attached_value(reader, call)?;
        safe::read_execution(reader, call)?;
        return Ok(true);
    }

    if execute::is_execution(call.data) && named_account(reader, call.to).is_some() {
        // Version 1 of the approvers' summary would hide the account's calls.
        reader.caveats.requires_v2 = true;
        push_attached_value(reader, call)?;
        reader.line(format!(
            "{} has the smart account {} make these calls:",
            Address::Ethereum(call.from),
            Address::Ethereum(call.to)
        ));
        execute::read(reader, call)?;
        return Ok(true);
    }

    user_operation::check_bundle(reader, call)?;
    Ok(false)
}

/// Counts the coins that are sent along as a payment to the called contract, which may keep them.
fn push_attached_value(reader: &mut CallReader<'_>, call: &Call<'_>) -> Result<(), DecodeError> {
    if !call.value.is_zero() {
        reader.push_standard(call.transfer(Kind::Transfer, Asset::Native, call.to, call.value))?;
    }
    Ok(())
}

/// Returns the policy's entry for an account on the wallet's chain.
fn named_account(reader: &CallReader<'_>, address: [u8; 20]) -> Option<SmartAccount> {
    let policy = reader.context.policy?;
    let key = (Chain::Ethereum(reader.chain_id), Address::Ethereum(address));
    policy.smart_accounts.get(&key).copied()
}

/// Decodes the canonically encoded arguments of `function`.
fn decode(
    function: &'static str,
    types: &[DynSolType],
    arguments: &[u8],
) -> Result<Vec<DynSolValue>, AccountError> {
    abi::decode(types, arguments).map_err(|cause| AccountError::Encoding { function, cause })
}

fn array_of(element: DynSolType) -> DynSolType {
    DynSolType::Array(Box::new(element))
}

fn amount(value: &U256) -> Amount {
    Amount::from_be_bytes(value.to_be_bytes())
}
