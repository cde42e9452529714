//! The functions with which a smart account makes calls: `execute` and `executeBatch` of the
//! ERC-4337 reference accounts, and `execute` of ERC-7579 and ERC-7821.
//!
//! A smart account is a contract wallet. Each inner call goes back to the `CallReader`, so it is
//! shown, matched and counted like a call of the wallet itself. A delegate call or a call of the
//! account itself could change the account's owners or code, and is refused.

use alloy_dyn_abi::{DynSolType, DynSolValue};

use super::{AccountError, UINT256, ZERO_ADDRESS, amount, array_of, decode};
use crate::base::amount::Amount;
use crate::chains::evm::calls::{Call, CallReader};
use crate::chains::refusal::DecodeError;
use crate::chains::types::Address;

const EXECUTE: &str = "execute";
const EXECUTE_BATCH: &str = "executeBatch";

/// The call types of ERC-7579: the first byte of a mode.
const SINGLE_CALL: u8 = 0x00;
const BATCH_CALL: u8 = 0x01;
const DELEGATE_CALL: u8 = 0xff;
/// Bytes 6 to 9 of the ERC-7821 mode that accepts a batch with or without `opData`.
const OPTIONAL_OP_DATA: [u8; 4] = [0x78, 0x21, 0x00, 0x01];

/// One call of the account: its target, value and calldata.
struct Execution([u8; 20], Amount, Vec<u8>);

/// A function of the account that makes calls.
#[derive(Clone, Copy)]
enum Function {
    /// `execute(address,uint256,bytes)`.
    Single,
    /// `executeBatch((address,uint256,bytes)[])`.
    Batch,
    /// `executeBatch(address[],uint256[],bytes[])`.
    Arrays,
    /// `executeBatch(address[],bytes[])`.
    ArraysWithoutValues,
    /// `execute(bytes32,bytes)`.
    WithMode,
}

impl Function {
    fn of(data: &[u8]) -> Option<Self> {
        match data.first_chunk()? {
            [0xb6, 0x1d, 0x27, 0xf6] => Some(Self::Single),
            [0x34, 0xfc, 0xd5, 0xbe] => Some(Self::Batch),
            [0x47, 0xe1, 0xda, 0x2a] => Some(Self::Arrays),
            [0x18, 0xdf, 0xb3, 0xc7] => Some(Self::ArraysWithoutValues),
            [0xe9, 0xae, 0x5c, 0x53] => Some(Self::WithMode),
            _ => None,
        }
    }
}

/// Returns whether calldata is for one of the functions that [`read`] decodes.
pub(super) fn is_execution(data: &[u8]) -> bool {
    Function::of(data).is_some()
}

/// Reads the calls that the account `call.to` makes, apart from the attached value.
pub(super) fn read(reader: &mut CallReader<'_>, call: &Call<'_>) -> Result<(), DecodeError> {
    let account = Address::Ethereum(call.to);
    let arguments = call.arguments();
    let executions = match Function::of(call.data) {
        Some(Function::Single) => {
            let values = decode(EXECUTE, &execution_types(), arguments)?;
            vec![execution(&values).ok_or_else(|| other_types(EXECUTE))?]
        }
        Some(Function::Batch) => batch(EXECUTE_BATCH, arguments)?,
        Some(Function::Arrays) => parallel_arrays(arguments, true)?,
        Some(Function::ArraysWithoutValues) => parallel_arrays(arguments, false)?,
        Some(Function::WithMode) => with_mode(reader, arguments)?,
        None => {
            let selector = call.data.iter().take(4).copied().collect();
            return Err(
                AccountError::UnknownFunction { account: account.to_string(), selector }.into()
            );
        }
    };

    // Refuse an empty batch: rules are checked only against effects, and it has none.
    if executions.is_empty() {
        let problem = "the batch is empty";
        return Err(AccountError::Arguments { function: EXECUTE_BATCH, problem }.into());
    }

    reader.caveats.accounts.insert(account, "the smart account");
    for Execution(to, value, data) in executions {
        // ERC-7821 and several ERC-7579 accounts replace the zero address with their own.
        if to == call.to || to == ZERO_ADDRESS {
            return Err(AccountError::SelfCall(account.to_string()).into());
        }
        reader.read(&Call { from: call.to, to, value, data: &data })?;
    }
    Ok(())
}

const fn other_types(function: &'static str) -> AccountError {
    AccountError::Arguments { function, problem: "they have other types" }
}

fn execution_types() -> Vec<DynSolType> {
    vec![DynSolType::Address, UINT256, DynSolType::Bytes]
}

fn execution(values: &[DynSolValue]) -> Option<Execution> {
    let [DynSolValue::Address(to), DynSolValue::Uint(value, _), DynSolValue::Bytes(data)] = values
    else {
        return None;
    };
    Some(Execution(to.into_array(), amount(value), data.clone()))
}

/// Decodes one array of `(address,uint256,bytes)`.
fn batch(function: &'static str, data: &[u8]) -> Result<Vec<Execution>, AccountError> {
    let values = decode(function, &[array_of(DynSolType::Tuple(execution_types()))], data)?;
    let entries = values.first().and_then(DynSolValue::as_array).unwrap_or_default();
    let executions = entries.iter().map(|entry| execution(entry.as_tuple()?));
    executions.collect::<Option<_>>().ok_or_else(|| other_types(function))
}

/// Decodes arrays of targets, values and calldata. An empty array of values means zero for all.
fn parallel_arrays(arguments: &[u8], has_values: bool) -> Result<Vec<Execution>, AccountError> {
    let function = EXECUTE_BATCH;
    let types = execution_types().into_iter().filter(|kind| has_values || *kind != UINT256);
    let arrays = decode(function, &types.map(array_of).collect::<Vec<_>>(), arguments)?;
    let arrays: Vec<&[DynSolValue]> = arrays.iter().filter_map(DynSolValue::as_array).collect();
    let (targets, values, calldata) = match *arrays.as_slice() {
        [targets, values, calldata] => (targets, values, calldata),
        [targets, calldata] => (targets, [].as_slice(), calldata),
        _ => return Err(other_types(function)),
    };

    if calldata.len() != targets.len() || !(values.is_empty() || values.len() == targets.len()) {
        return Err(AccountError::Arguments { function, problem: "the arrays differ in length" });
    }

    let executions = targets.iter().zip(calldata).enumerate().map(|(index, (to, data))| {
        let value = values.get(index).and_then(DynSolValue::as_uint).unwrap_or_default().0;
        Some(Execution(to.as_address()?.into_array(), amount(&value), data.as_bytes()?.to_vec()))
    });
    executions.collect::<Option<_>>().ok_or_else(|| other_types(function))
}

/// Decodes a mode and its execution data.
fn with_mode(
    reader: &mut CallReader<'_>,
    arguments: &[u8],
) -> Result<Vec<Execution>, AccountError> {
    let function = EXECUTE;
    let values = decode(function, &[DynSolType::FixedBytes(32), DynSolType::Bytes], arguments)?;
    let [DynSolValue::FixedBytes(mode, _), DynSolValue::Bytes(data)] = values.as_slice() else {
        return Err(other_types(function));
    };

    // After the two types, a mode has 4 unused bytes, a 4-byte selector and a 22-byte payload.
    let [call_type, execution_type, extension @ ..] = mode.0;
    if call_type == DELEGATE_CALL {
        return Err(AccountError::DelegateCall);
    }

    let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
    let is_plain = is_zero(&extension);
    let after_op_data_selector =
        extension.strip_prefix(&[0; 4]).and_then(|rest| rest.strip_prefix(&OPTIONAL_OP_DATA));
    // Execution type 0 reverts everything if a call fails, and type 1 continues.
    let executions = match (call_type, execution_type) {
        (SINGLE_CALL, 0 | 1) if is_plain => {
            let problem = "the execution data is shorter than a target and a value";
            vec![packed(data).ok_or(AccountError::Arguments { function, problem })?]
        }
        // A batch with `opData` is not the encoding of one array, so it is refused.
        (BATCH_CALL, 0 | 1) if is_plain || after_op_data_selector.is_some_and(is_zero) => {
            batch(function, data)?
        }
        _ => return Err(AccountError::Mode(mode.0)),
    };

    if execution_type == 1 {
        reader.line("a call that fails does not revert the others".to_owned());
    }
    Ok(executions)
}

/// Decodes a target, a value and calldata without padding.
fn packed(data: &[u8]) -> Option<Execution> {
    let (to, rest) = data.split_first_chunk()?;
    let (value, calldata) = rest.split_first_chunk()?;
    Some(Execution(*to, Amount::from_be_bytes(*value), calldata.to_vec()))
}
