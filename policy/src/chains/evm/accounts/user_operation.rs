//! ERC-4337 user operations, which `EntryPoint` 0.8 and later verify as typed data.
//!
//! | sender | transfers | gas, unless a paymaster pays |
//! |---|---|---|
//! | a smart account of the policy | its calls | the fee |
//! | any other | typed data of unknown effect, and the calls that a standard account would make | the amount of that typed data |
//!
//! A paymaster that charges in tokens needs an allowance, which counted when it was granted.
//!
//! A user operation instructs a contract wallet, its *sender*. That account is *named* if the
//! policy lists it as a smart account. The `CallReader` collects the effects of calls: the
//! transfers that rules match, and the summary that approvers read.

use alloy_dyn_abi::{DynSolType, DynSolValue};
use alloy_primitives::U256;

use super::{
    AccountError, UINT256, ZERO_ADDRESS, amount, array_of, decode, execute, named_account,
};
use crate::base::amount::Amount;
use crate::chains::calls::Decoding;
use crate::chains::evm::calls::{Call, CallReader};
use crate::chains::evm::message::typed::Struct;
use crate::chains::message::MessageRefusal;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::types::{Address, Asset, Chain, Kind};

/// The `encodeType` string of a user operation.
pub(in crate::chains::evm) const TYPE: &str = "PackedUserOperation(address sender,uint256 nonce,bytes initCode,bytes callData,bytes32 accountGasLimits,uint256 preVerificationGas,bytes32 gasFees,bytes paymasterAndData)";

/// `handleOps(PackedUserOperation[],address)`.
const HANDLE_OPS: [u8; 4] = [0x76, 0x5e, 0x82, 0x7f];
/// `handleAggregatedOps((PackedUserOperation[],address,bytes)[],address)`.
const HANDLE_AGGREGATED_OPS: [u8; 4] = [0xdb, 0xed, 0x18, 0xe0];
/// The start of `initCode` for an EIP-7702 account. Zeros pad it to the length of an address.
const EIP7702_MARKER: [u8; 2] = [0x77, 0x02];
/// The length of the two gas limits after the address in `paymasterAndData`.
const PAYMASTER_GAS_LIMITS: usize = 32;
/// The bytes of `paymasterAndData` or `initCode` in one line.
const BYTES_PER_LINE: usize = 64;

/// A user operation with a well-formed `initCode` and paymaster.
pub(in crate::chains::evm) struct UserOperation<'d> {
    /// The entry point's call of the account.
    call: Call<'d>,
    nonce: Amount,
    /// The factory or EIP-7702 delegate in `initCode`, with its calldata.
    initializer: Option<([u8; 20], &'d [u8])>,
    /// The paymaster, with its gas limits and data.
    paymaster: Option<([u8; 20], &'d [u8])>,
    /// The limits for verification, for the call, and before verification.
    gas_limits: [U256; 3],
    max_fee_per_gas: U256,
    max_priority_fee_per_gas: U256,
}

impl<'d> UserOperation<'d> {
    /// Parses a message of the type [`TYPE`].
    pub(in crate::chains::evm) fn parse(
        entry_point: [u8; 20],
        message: &'d Struct,
    ) -> Result<Self, DecodeError> {
        let bytes = |name| message.bytes(name).ok_or(MessageRefusal::Malformed);
        let number = |name| message.amount(name).ok_or(MessageRefusal::Malformed);
        // These fields pack two 128-bit numbers into one word.
        let halves = |name| {
            let (high, low) = bytes(name)?.split_at_checked(16).ok_or(MessageRefusal::Malformed)?;
            let both = U256::try_from_be_slice(high).zip(U256::try_from_be_slice(low));
            both.ok_or(MessageRefusal::Malformed)
        };

        let (verification_gas, call_gas) = halves("accountGasLimits")?;
        let (max_priority_fee_per_gas, max_fee_per_gas) = halves("gasFees")?;
        let pre_verification_gas = U256::from_be_bytes(number("preVerificationGas")?.to_be_bytes());
        let sender = message.account("sender").ok_or(MessageRefusal::Malformed)?;
        let data = bytes("callData")?;

        Ok(Self {
            call: Call { from: entry_point, to: sender, value: Amount::ZERO, data },
            nonce: number("nonce")?,
            initializer: initializer(bytes("initCode")?)?,
            paymaster: paymaster(bytes("paymasterAndData")?)?,
            gas_limits: [verification_gas, call_gas, pre_verification_gas],
            max_fee_per_gas,
            max_priority_fee_per_gas,
        })
    }

    /// Returns whether `callData` is for a function that is not decoded.
    pub(in crate::chains::evm) fn is_opaque(&self) -> bool {
        !self.call.data.is_empty() && !execute::is_execution(self.call.data)
    }

    /// Reads the operation. Returns the fee that counts against the wallet's `max_fee`, and the lines
    /// about gas, which a shortened summary must not omit.
    pub(in crate::chains::evm) fn read(
        &self,
        reader: &mut CallReader<'_>,
    ) -> Result<(Amount, Vec<String>), DecodeError> {
        let entry_point = Address::Ethereum(self.call.from);
        let account = self.account();
        reader.line(format!(
            "signs user operation {} of the smart account {account}, which anybody can submit to {entry_point}:",
            self.nonce
        ));

        let cost = self.max_cost()?;
        let fee = match named_account(reader, self.call.to) {
            Some(named) if named.entry_point != entry_point => {
                let expected = named.entry_point.to_string();
                let got = entry_point.to_string();
                return Err(AccountError::EntryPoint { expected, got }.into());
            }
            Some(_) => {
                self.read_named(reader)?;
                cost
            }
            None => {
                self.read_unnamed(reader, cost)?;
                Amount::ZERO
            }
        };

        if let Some((_, data)) = self.paymaster {
            describe_bytes(reader, "paymaster data", data);
        }
        Ok((fee, self.gas_lines(reader, cost)))
    }

    const fn account(&self) -> Address {
        Address::Ethereum(self.call.to)
    }

    fn read_named(&self, reader: &mut CallReader<'_>) -> Result<(), DecodeError> {
        let sender = self.call.to;
        // Version 1 of the summary would hide the account's calls.
        reader.caveats.requires_v2 = true;
        reader.caveats.accounts.insert(self.account(), "the smart account");

        match self.initializer {
            None => {}
            Some((delegate, [])) => reader.line(format!(
                "initCode names {}: the account's EIP-7702 delegate, or a factory that is called without data",
                Address::Ethereum(delegate)
            )),
            // Typed data does not distinguish a factory from an EIP-7702 delegate, whose calldata
            // runs on the account itself. Only a rule that names the function can allow either.
            Some((factory, data)) => {
                reader.line("initCode creates or initialises the account:".to_owned());
                let call = Call { from: sender, to: factory, value: Amount::ZERO, data };
                reader.within(&call, |reader| reader.unknown(&call))?;
            }
        }

        if self.call.data.is_empty() {
            // It still uses a nonce and pays for gas, so it needs a rule. Record it as a zero
            // payment from the account to itself.
            return reader.read(&Call { from: sender, ..self.call });
        }
        reader.within(&self.call, |reader| execute::read(reader, &self.call))
    }

    /// Nobody has vouched for the account's code, so only a rule that names the type can allow the
    /// operation. Its calls are read in addition, so that limits and block lists see them.
    fn read_unnamed(&self, reader: &mut CallReader<'_>, cost: Amount) -> Result<(), DecodeError> {
        let account = self.account();
        let signer = Call { from: reader.wallet, ..self.call };
        let transfer = signer.transfer(Kind::TypedData, Asset::Native, self.call.from, cost);
        let line = "the policy does not name this account, so the effect is not known here; its gas counts as spent";
        let index = reader.push(transfer, vec![line.to_owned()])?;
        let wording = Wording::new(format!(
            "a user operation of {account}, an account that the policy does not name, with up to {{amount}} for gas"
        ));
        reader.caveats.wordings.insert(index, wording.counted_as("as gas of an unnamed account"));

        if self.is_opaque() {
            return Ok(());
        }
        if let Some((factory, data)) = self.initializer {
            reader.line(format!("initCode names {}", Address::Ethereum(factory)));
            describe_bytes(reader, "initCode data", data);
        }
        if self.call.data.is_empty() {
            return Ok(());
        }

        reader.line("a standard account makes these calls:".to_owned());
        reader.within(&self.call, |reader| {
            reader.classify(Decoding::BuiltIn, None);
            execute::read(reader, &self.call)
        })
    }

    /// Returns the most that the entry point can charge the account: its required prefund.
    fn max_cost(&self) -> Result<Amount, AccountError> {
        let gas = self.gas_limits.into_iter().try_fold(U256::ZERO, U256::checked_add);
        let cost = gas.and_then(|gas| gas.checked_mul(self.max_fee_per_gas));
        let cost = cost.ok_or(AccountError::GasOverflow)?;
        Ok(if self.paymaster.is_some() { Amount::ZERO } else { amount(&cost) })
    }

    fn gas_lines(&self, reader: &CallReader<'_>, cost: Amount) -> Vec<String> {
        let [verification, call, before] = self.gas_limits;
        let gas = format!(
            "gas: {call} for the calls, {verification} for verification, {before} before it, at up to {} each, {} of it to the bundler",
            reader.unit().gas_price(amount(&self.max_fee_per_gas)),
            reader.unit().gas_price(amount(&self.max_priority_fee_per_gas))
        );
        let fee = match self.paymaster {
            None => format!("fee at most {} paid by {}", reader.coins(cost), self.account()),
            Some((paymaster, _)) => format!(
                "fee paid by the paymaster {}, which may charge the account in tokens, within an allowance that the account grants it",
                Address::Ethereum(paymaster)
            ),
        };
        vec![gas, fee]
    }
}

fn describe_bytes(reader: &mut CallReader<'_>, label: &str, bytes: &[u8]) {
    for (line, part) in bytes.chunks(BYTES_PER_LINE).enumerate() {
        let from = line.saturating_mul(BYTES_PER_LINE);
        reader.detail(format!("{label} from byte {from}: {}", hex::encode(part)));
    }
}

type AddressAndData<'d> = Option<([u8; 20], &'d [u8])>;

/// Splits `initCode` into an address and its calldata, which is empty or has a whole selector.
/// Refuses the EIP-7702 marker, which the entry point would replace before hashing.
fn initializer(init_code: &[u8]) -> Result<AddressAndData<'_>, AccountError> {
    let padding = init_code.strip_prefix(&EIP7702_MARKER);
    if padding.is_some_and(|padding| padding.iter().take(18).all(|byte| *byte == 0)) {
        return Err(AccountError::Eip7702Marker);
    }
    match init_code.split_first_chunk() {
        Some((address, data)) if !matches!(data.len(), 1..4) => Ok(Some((*address, data))),
        None if init_code.is_empty() => Ok(None),
        _ => Err(AccountError::InitCode),
    }
}

/// Refuses the zero address, because an entry point may then charge the account itself.
fn paymaster(field: &[u8]) -> Result<AddressAndData<'_>, AccountError> {
    match field.split_first_chunk() {
        Some((address, data)) if *address != ZERO_ADDRESS && data.len() >= PAYMASTER_GAS_LIMITS => {
            Ok(Some((*address, data)))
        }
        None if field.is_empty() => Ok(None),
        _ => Err(AccountError::Paymaster),
    }
}

/// Refuses a bundle with an operation of a smart account of the policy. A rule for `handleOps`
/// would otherwise allow that account's payments without counting them.
pub(super) fn check_bundle(reader: &CallReader<'_>, call: &Call<'_>) -> Result<(), AccountError> {
    use DynSolType::{Address as Account, Bytes, FixedBytes, Tuple};

    let (function, is_aggregated) = match call.selector() {
        Some(HANDLE_OPS) => ("handleOps", false),
        Some(HANDLE_AGGREGATED_OPS) => ("handleAggregatedOps", true),
        _ => return Ok(()),
    };
    let Some(policy) = reader.context.policy else {
        return Ok(());
    };

    let on_chain = |address| (Chain::Ethereum(reader.chain_id), Address::Ethereum(address));
    if policy.smart_accounts.range(on_chain([0; 20])..=on_chain([0xff; 20])).next().is_none() {
        return Ok(());
    }

    let limits = FixedBytes(32);
    let fees = FixedBytes(32);
    let operation = vec![Account, UINT256, Bytes, Bytes, limits, UINT256, fees, Bytes, Bytes];
    let mut bundle = array_of(Tuple(operation));
    if is_aggregated {
        bundle = array_of(Tuple(vec![bundle, Account, Bytes]));
    }
    let arguments = decode(function, &[bundle, Account], call.arguments())?;

    // An operation starts with its sender, and an aggregated group with its operations.
    let mut leading: Vec<&DynSolValue> = arguments.iter().take(1).flat_map(first_members).collect();
    if is_aggregated {
        leading = leading.into_iter().flat_map(first_members).collect();
    }
    let mut senders = leading.into_iter().filter_map(DynSolValue::as_address);
    match senders.find_map(|sender| named_account(reader, sender.into_array())) {
        Some(named) => Err(AccountError::Bundle { function, account: named.address.to_string() }),
        None => Ok(()),
    }
}

/// Returns the first member of each tuple in an array.
fn first_members(array: &DynSolValue) -> impl Iterator<Item = &DynSolValue> {
    array.as_array().unwrap_or_default().iter().filter_map(|tuple| tuple.as_tuple()?.first())
}
