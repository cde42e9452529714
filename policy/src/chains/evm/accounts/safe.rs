//! Safe transactions, as an owner confirms them (`SafeTx` typed data) and as anybody submits them
//! (`execTransaction`).
//!
//! `execTransaction` has no nonce, so it cannot be matched with an earlier confirmation. A wallet
//! that signs both counts the payment twice.
//!
//! A Safe is a multisig contract wallet. The `CallReader` collects the effects of calls: the
//! transfers that rules match, and the summary that approvers read. A `Violation` makes evaluation
//! deny the request.

use alloy_dyn_abi::{DynSolType, DynSolValue};

use super::{AccountError, UINT256, ZERO_ADDRESS, amount, decode, multi_send};
use crate::base::amount::Amount;
use crate::chains::evm::calls::{Call, CallReader};
use crate::chains::evm::message::typed::{Struct, Value, field};
use crate::chains::message::{MessageRefusal, Typed};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::Violation;
use crate::chains::types::{Address, Kind};

/// The `encodeType` string of a confirmation.
pub(in crate::chains::evm) const TYPE: &str = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";
/// `execTransaction`: the fields of [`TYPE`], with `bytes signatures` in place of the nonce.
pub(crate) const EXEC_TRANSACTION: [u8; 4] = [0x6a, 0x76, 0x12, 0x02];

/// The fields that both forms share.
struct SafeTransaction<'d> {
    /// The call that the Safe makes.
    call: Call<'d>,
    operation: Amount,
    safe_tx_gas: Amount,
    base_gas: Amount,
    gas_price: Amount,
    gas_token: [u8; 20],
    refund_receiver: [u8; 20],
}

impl<'d> SafeTransaction<'d> {
    fn from_message(safe: [u8; 20], message: &'d Struct) -> Option<Self> {
        Some(Self {
            call: Call {
                from: safe,
                to: message.account("to")?,
                value: message.amount("value")?,
                data: message.bytes("data")?,
            },
            operation: message.amount("operation")?,
            safe_tx_gas: message.amount("safeTxGas")?,
            base_gas: message.amount("baseGas")?,
            gas_price: message.amount("gasPrice")?,
            gas_token: message.account("gasToken")?,
            refund_receiver: message.account("refundReceiver")?,
        })
    }

    /// Also returns the owners' signatures.
    fn from_arguments(safe: [u8; 20], arguments: &'d [DynSolValue]) -> Option<(Self, &'d [u8])> {
        let [to, value, data, operation, safe_tx_gas, base_gas, gas_price, token, receiver, signed] =
            arguments
        else {
            return None;
        };

        let number = |value: &DynSolValue| value.as_uint().map(|(number, _)| amount(&number));
        let account = |value: &DynSolValue| value.as_address().map(|address| address.into_array());
        let transaction = Self {
            call: Call {
                from: safe,
                to: account(to)?,
                value: number(value)?,
                data: data.as_bytes()?,
            },
            operation: number(operation)?,
            safe_tx_gas: number(safe_tx_gas)?,
            base_gas: number(base_gas)?,
            gas_price: number(gas_price)?,
            gas_token: account(token)?,
            refund_receiver: account(receiver)?,
        };
        Some((transaction, signed.as_bytes()?))
    }

    /// Returns the confirmation of this transaction as rules match it, without the nonce.
    fn as_confirmation(&self) -> Typed {
        let values = [
            ("to", Value::Address(self.call.to)),
            ("value", Value::Uint(self.call.value)),
            ("data", Value::Bytes(self.call.data.to_vec())),
            ("operation", Value::Uint(self.operation)),
            ("safeTxGas", Value::Uint(self.safe_tx_gas)),
            ("baseGas", Value::Uint(self.base_gas)),
            ("gasPrice", Value::Uint(self.gas_price)),
            ("gasToken", Value::Address(self.gas_token)),
            ("refundReceiver", Value::Address(self.refund_receiver)),
        ];
        Typed {
            contract: Some(Address::Ethereum(self.call.from)),
            domain: None,
            needs_domain: false,
            is_call: true,
            authorization_end_ms: None,
            name: "SafeTx".to_owned(),
            fields: values.iter().map(|(name, value)| field(name, value)).collect(),
        }
    }

    fn read(&self, reader: &mut CallReader<'_>) -> Result<(), DecodeError> {
        let call = &self.call;
        // Refuse a gas refund. It pays an amount that is not known in advance, so no limit could
        // count it.
        if !self.gas_price.is_zero()
            || self.gas_token != ZERO_ADDRESS
            || self.refund_receiver != ZERO_ADDRESS
        {
            return Err(MessageRefusal::Refund.into());
        }

        if !reader.is_v1() {
            reader.caveats.accounts.insert(Address::Ethereum(call.from), "the Safe");
        }

        read_operation(reader, call, self.operation)?;
        reader.line(format!(
            "gas: {} for the calls, {} for the rest (0: as much as there is)",
            self.safe_tx_gas, self.base_gas
        ));
        Ok(())
    }
}

/// Reads a call of an account. Operation 0 is a call. Operation 1 is a delegate call, which may do
/// anything unless its target is the known batch contract.
pub(in crate::chains::evm) fn read_operation(
    reader: &mut CallReader<'_>,
    call: &Call<'_>,
    operation: Amount,
) -> Result<(), DecodeError> {
    let is_batch = multi_send::is_deployed_at(call.to, reader.chain_id) && call.value.is_zero();
    match operation.to_u64() {
        Some(0) => reader.read(call),
        Some(1) if is_batch => multi_send::read(reader, call.from, call.data),
        _ => {
            let to = Address::Ethereum(call.to).to_string();
            Err(MessageRefusal::Delegate { to, operation: operation.to_string() }.into())
        }
    }
}

/// Reads an owner's confirmation, whose message has the type [`TYPE`].
pub(in crate::chains::evm) fn read_confirmation(
    reader: &mut CallReader<'_>,
    safe: [u8; 20],
    message: &Struct,
) -> Result<(), DecodeError> {
    let transaction =
        SafeTransaction::from_message(safe, message).ok_or(MessageRefusal::Malformed)?;
    reader.line(format!(
        "confirms transaction {} of the Safe {}, which it makes when enough of its owners have done so:",
        message.amount("nonce").ok_or(MessageRefusal::Malformed)?,
        Address::Ethereum(safe)
    ));
    transaction.read(reader)
}

/// Denies a request that has more than one payload for typed-data rules to match.
pub(in crate::chains::evm) fn nested_execution() -> Violation {
    Violation {
        message: "the wallet calls execTransaction more than once or inside typed data, so rules for SafeTx cannot be checked".to_owned(),
        remedy: "send each execTransaction as its own transaction".to_owned(),
    }
}

/// Reads a call of `execTransaction`, apart from its attached value.
pub(super) fn read_execution(
    reader: &mut CallReader<'_>,
    call: &Call<'_>,
) -> Result<(), DecodeError> {
    let function = "execTransaction";
    let address = || DynSolType::Address;
    let bytes = || DynSolType::Bytes;
    let types = [
        address(),
        UINT256,
        bytes(),
        DynSolType::Uint(8),
        UINT256,
        UINT256,
        UINT256,
        address(),
        address(),
        bytes(),
    ];
    let arguments = decode(function, &types, call.arguments())?;
    let (transaction, signatures) = SafeTransaction::from_arguments(call.to, &arguments)
        .ok_or(AccountError::Arguments { function, problem: "they have other types" })?;

    // A Safe takes the sender for a confirming owner, so the call must not bypass rules for
    // `SafeTx`. Those rules match `remarks.typed`, which holds one value, so a second is a
    // violation.
    if call.from == reader.wallet
        && reader.remarks.typed.replace(transaction.as_confirmation()).is_some()
    {
        reader.remarks.violation = Some(nested_execution());
    }

    // The wallet must allow contract calls, because any contract can have a function with this
    // selector.
    if let Some(wallet) = reader.context.policy
        && !wallet.kinds.contains(&Kind::ContractCall)
    {
        reader.remarks.violation = Some(Violation {
            message: format!(
                "wallet {} does not have the kind \"contract_call\", which a call of execTransaction of {} needs",
                wallet.id,
                Address::Ethereum(call.to)
            ),
            remedy: "add \"contract_call\" to the wallet's kinds, or confirm the Safe transaction as typed data".to_owned(),
        });
    }

    reader.line(format!(
        "{} calls execTransaction of {} with {} bytes of signatures; if that contract is a Safe, it makes these calls:",
        Address::Ethereum(call.from),
        Address::Ethereum(call.to),
        signatures.len()
    ));
    reader.mention("the signatures of execTransaction".to_owned(), signatures);
    transaction.read(reader)
}
