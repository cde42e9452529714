//! Decodes the call of a function that the policy defines into its transfers.
//!
//! A *transfer* here is one effect that rules match and limits count. A definition is a function
//! signature with *templates*. Each template says where a transfer's recipient, asset and amount
//! come from, often by the *path* of an argument. If those arguments are arrays, each *row* of
//! their elements is one transfer. A row of a template with `data` is an embedded call instead,
//! which the caller decodes in turn.
//!
//! A *headline* (`Wording`) describes one transfer to approvers in a line.

use alloy_dyn_abi::DynSolValue;

use super::AbiError;
use super::arguments::{Argument, Column, Row, amount_of, flatten, text_of, zip_columns};
use crate::base::amount::Amount;
use crate::chains::calls::definition::{
    AmountSource, AssetSource, FunctionDefinition, RecipientSource, TransferTemplate,
};
use crate::chains::calls::embedded::CallArguments;
use crate::chains::calls::signature::Signature;
use crate::chains::calls::{CallFrame, CallTrace, Decoding, FrameId};
use crate::chains::context::DecodeContext;
use crate::chains::message::Field;
use crate::chains::token_address;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{Caveats, Transfer};
use crate::chains::types::{Address, Asset, Kind, Selector};

/// The maximum number of transfers of one call.
const MAX_TRANSFERS: usize = 4096;

/// The values by which a token argument means the native coin: zero, and the address of ERC-7528.
const NATIVE_PLACEHOLDERS: [[u8; 20]; 2] = [[0; 20], [0xee; 20]];

/// A call, and the conventions of its chain.
pub(crate) struct CallSite<'a> {
    /// The address that signs.
    pub(crate) wallet: Address,
    /// The account that makes the call: the wallet, or a smart account.
    pub(crate) caller: Address,
    /// Whether the call is inside an embedded call. Its real caller may then be an account behind
    /// `caller`, such as the Safe of a module.
    pub(crate) is_embedded: bool,
    pub(crate) contract: Address,
    pub(crate) value: Amount,
    /// The calldata, with the selector.
    pub(crate) data: &'a [u8],
    /// Converts the 20 bytes of an ABI address to the chain's address type.
    pub(crate) address: fn([u8; 20]) -> Address,
    /// Returns the asset of a token contract.
    pub(crate) token: &'a dyn Fn(Address) -> Asset,
}

/// Error of decoding the call of a function that the policy defines.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DefinedCallError {
    /// The arguments are not canonically encoded.
    #[error(
        "invalid arguments of {function}: {cause}; encode the call with a standard ABI encoder"
    )]
    Encoding {
        /// The name of the function.
        function: String,
        /// The cause.
        cause: AbiError,
    },
    /// A `bytes32` recipient does not hold a 20-byte address.
    #[error(
        "dirty address word in {argument} of {function}: a recipient must be a 20-byte address after 12 zero bytes"
    )]
    NotAnAddress {
        /// The name of the function.
        function: String,
        /// The path of the argument.
        argument: String,
    },
    /// The call makes too many transfers.
    #[error("the call of {function} makes more than {MAX_TRANSFERS} transfers; split the batch")]
    TooManyTransfers {
        /// The name of the function.
        function: String,
    },
    /// Parallel arrays have different lengths.
    #[error(
        "the arrays of {function} have unequal lengths, {one} and {other}; give each transfer a recipient and an amount"
    )]
    UnequalLengths {
        /// The name of the function.
        function: String,
        /// The length of one array.
        one: usize,
        /// The length of another.
        other: usize,
    },
}

/// A call that a defined function makes.
pub(crate) struct EmbeddedCall {
    /// `None` if the contract runs one of its own functions for its caller, as in a multicall.
    pub(crate) to: Option<[u8; 20]>,
    pub(crate) value: Amount,
    pub(crate) data: Vec<u8>,
    /// Zero for a plain call.
    pub(crate) operation: Amount,
}

/// The effect of a call according to the policy's definition.
pub(crate) struct DefinedCall {
    /// At least one transfer. Together they count all coins that are attached to the call.
    pub(crate) transfers: Vec<Transfer>,
    /// The heading, then the arguments that `transfer_lines` does not show.
    pub(crate) lines: Vec<String>,
    /// One line for each transfer.
    pub(crate) transfer_lines: Vec<String>,
    /// The calls that it makes, in addition to `transfers`.
    pub(crate) embedded: Vec<EmbeddedCall>,
    /// As in [`CallTrace`].
    undecoded_argument: Option<String>,
    /// The indices of the transfers that limits do not count.
    exempt: Vec<usize>,
    /// The headline of each transfer.
    wordings: Vec<Wording>,
    frame: CallFrame,
}

impl DefinedCall {
    /// Adds the call to a trace. `first` is the index of its first transfer in the transaction.
    pub(crate) fn record(
        &self,
        trace: &mut CallTrace,
        parent: Option<FrameId>,
        first: usize,
    ) -> FrameId {
        let frame = trace.push(CallFrame { parent, ..self.frame.clone() });
        (first..).take(self.transfers.len()).for_each(|index| trace.attribute(index, frame));
        self.exempt.iter().for_each(|index| trace.exempt(first.saturating_add(*index)));
        if let Some(argument) = &self.undecoded_argument {
            trace.undecoded_argument.get_or_insert_with(|| argument.clone());
        }
        frame
    }

    /// Adds the headlines of its transfers. `first` is as in [`Self::record`].
    pub(crate) fn annotate(&self, caveats: &mut Caveats, first: usize) {
        // Version 1 of the approvers' summary cannot show these transfers.
        caveats.requires_v2 = true;
        caveats.wordings.extend((first..).zip(self.wordings.iter().cloned()));
    }

    fn push(&mut self, transfer: Transfer, line: String, wording: Wording) {
        self.transfers.push(transfer);
        self.transfer_lines.push(line);
        self.wordings.push(wording);
    }
}

/// Decodes a call if a rule of the wallet defines its function.
pub(crate) fn decode_defined(
    context: &DecodeContext<'_>,
    site: &CallSite<'_>,
) -> Result<Option<DefinedCall>, DefinedCallError> {
    let (Some(policy), Some((selector, data))) = (context.policy, site.data.split_first_chunk())
    else {
        return Ok(None);
    };
    let definition = policy.queries.function(policy.id, &site.contract, Selector(*selector));
    definition.map(|definition| decode(definition, site, data)).transpose()
}

fn decode(
    definition: FunctionDefinition<'_>,
    site: &CallSite<'_>,
    data: &[u8],
) -> Result<DefinedCall, DefinedCallError> {
    let FunctionDefinition { signature, transfers: templates } = definition;
    let function = signature.name();
    let selector = Some(signature.selector());
    let values = super::decode(&signature.types(), data)
        .map_err(|cause| DefinedCallError::Encoding { function: function.to_owned(), cause })?;

    let CallSite { caller, contract, value, .. } = *site;
    let arguments = flatten(signature.parameters(), &values, site.address);
    let mut call = DefinedCall {
        transfers: Vec::new(),
        lines: vec![format!(
            "call {function} of {contract} from {caller} with {value} base units of the native coin, as the policy defines it"
        )],
        transfer_lines: Vec::new(),
        embedded: Vec::new(),
        undecoded_argument: undecoded_argument(definition, &arguments)
            .map(|path| format!("argument {path} of {function} of {contract}")),
        exempt: Vec::new(),
        wordings: Vec::new(),
        frame: CallFrame {
            parent: None,
            caller,
            contract,
            selector,
            function: Some(function.to_owned()),
            decoding: Decoding::Unknown,
        },
    };

    let mut unassigned = value;
    // The paths whose values all appear in the lines of transfers.
    let mut shown = Vec::new();
    // The paths of the calldata that is shown as decoded calls.
    let mut decoded = Vec::new();
    // One byte string can go with many targets. It must not multiply the size of a request.
    let mut unused_bytes = data.len();
    let too_many = || DefinedCallError::TooManyTransfers { function: function.to_owned() };
    for template in templates {
        let rows = rows(template, signature, &values)?;
        if call.transfers.len().saturating_add(rows.len()) > MAX_TRANSFERS {
            return Err(too_many());
        }
        if let Some(path) = &template.data {
            for row in &rows {
                let embedded = embedded_call(function, template, row, site)?;
                unused_bytes =
                    unused_bytes.checked_sub(embedded.data.len()).ok_or_else(too_many)?;
                call.embedded.push(embedded);
            }
            if !rows.is_empty() {
                decoded.push(path);
            }
            continue;
        }

        // With arrays of arrays, an outer value has no transfer if its inner array is empty.
        let is_flat = rows.first().is_some_and(|row| row.indices.matches('[').count() == 1);
        if is_flat {
            shown.extend(paths(template).into_iter().flatten());
        }
        for row in &rows {
            let from_value = add_transfer(&mut call, function, template, row, site)?;
            unassigned = unassigned.saturating_sub(from_value);
        }
    }

    // Coins that no transfer accounts for stay with the contract. Every call gets at least one
    // transfer, because rules are checked only against transfers.
    if !unassigned.is_zero() || call.transfers.is_empty() {
        let kind = Kind::ContractCall;
        let asset = Asset::Native;
        let amount = unassigned;
        // The embedded calls are its whole effect, so budgets must not take it for an unknown call.
        if amount.is_zero() && !call.embedded.is_empty() {
            call.exempt.push(call.transfers.len());
        }
        call.push(
            Transfer { kind, asset, from: caller, to: contract, amount, instruction: 0, selector },
            format!("{function} leaves {amount} base units of the native coin with {contract}"),
            Wording::new(format!("call of {function} with {{amount}} to {{to}}")),
        );
    }

    let is_shown = |argument: &&Argument| {
        let path = &argument.field.path;
        (argument.is_in_array() && shown.contains(&path.as_str())) || decoded.contains(&path)
    };
    call.lines
        .extend(arguments.iter().filter(|argument| !is_shown(argument)).flat_map(Argument::lines));
    let fields: Vec<Field> = arguments.into_iter().map(|argument| argument.field).collect();
    call.frame.decoding = Decoding::Defined(fields);
    Ok(call)
}

/// Returns the path of the first argument that may hold a call, or select a delegate call, and that
/// the definition does not decode.
fn undecoded_argument<'a>(
    definition: FunctionDefinition<'_>,
    arguments: &'a [Argument],
) -> Option<&'a str> {
    let CallArguments { calldata, operations, is_executor } = CallArguments::undecoded(definition);
    let is_call = |Field { path, text, .. }: &&Field| {
        // Calldata starts with a selector. Encoded values, as hooks take them, mostly start with
        // zeros.
        let selector = text.strip_prefix("0x").and_then(|digits| digits.get(..8));
        let has_selector = selector.is_some_and(|digits| digits != "00000000");
        (calldata.contains(path) && (is_executor || has_selector))
            || (operations.contains(path) && !matches!(text.as_str(), "0" | "false"))
    };
    arguments.iter().map(|argument| &argument.field).find(is_call).map(|field| field.path.as_str())
}

/// Returns the paths of a template's recipient, token, amount, network, calldata and operation.
fn paths(template: &TransferTemplate) -> [Option<&str>; 6] {
    let TransferTemplate { to, asset, amount, network, data, operation, .. } = template;
    [
        if let RecipientSource::Argument(path) = to { Some(path.as_str()) } else { None },
        if let AssetSource::Argument(path) = asset { Some(path.as_str()) } else { None },
        if let AmountSource::Argument(path) = amount { Some(path.as_str()) } else { None },
        network.as_deref(),
        data.as_deref(),
        operation.as_deref(),
    ]
}

/// Returns the values at a template's [`paths`], one row for each transfer.
fn rows<'v>(
    template: &TransferTemplate,
    signature: &Signature,
    values: &'v [DynSolValue],
) -> Result<Vec<Row<'v, 6>>, DefinedCallError> {
    let select = |path| Column::select(signature.parameters(), values, path);
    let columns = paths(template).map(|path| path.map_or(Column::Absent, select));
    let mut rows = Vec::new();
    zip_columns(columns.each_ref(), String::new(), &mut rows).map_err(|(one, other)| {
        DefinedCallError::UnequalLengths { function: signature.name().to_owned(), one, other }
    })?;
    Ok(rows)
}

/// Returns the call in one row of a template with `data`.
fn embedded_call(
    function: &str,
    template: &TransferTemplate,
    row: &Row<'_, 6>,
    site: &CallSite<'_>,
) -> Result<EmbeddedCall, DefinedCallError> {
    let [to, _, amount, _, data, operation] = row.values;
    let to = match &template.to {
        RecipientSource::Argument(path) => Some(account_at(function, path, row, to)?),
        // The policy was checked to name the contract.
        _ => None,
    };
    Ok(EmbeddedCall {
        to,
        value: amount_in(template, amount, site),
        data: data.and_then(DynSolValue::as_bytes).unwrap_or_default().to_vec(),
        operation: operation.and_then(amount_of).unwrap_or(Amount::ZERO),
    })
}

/// Adds the transfer of one row. Returns the part of the attached value that it accounts for.
fn add_transfer(
    call: &mut DefinedCall,
    function: &str,
    template: &TransferTemplate,
    row: &Row<'_, 6>,
    site: &CallSite<'_>,
) -> Result<Amount, DefinedCallError> {
    let [to, token, amount, network, ..] = row.values;
    let to = match &template.to {
        RecipientSource::Argument(path) => (site.address)(account_at(function, path, row, to)?),
        RecipientSource::Caller => site.caller,
        RecipientSource::Constant(address) => *address,
        RecipientSource::Contract => site.contract,
    };
    let token = match &template.asset {
        AssetSource::Argument(path) => Some(account_at(function, path, row, token)?)
            .filter(|token| !NATIVE_PLACEHOLDERS.contains(token))
            .map(site.address),
        AssetSource::Constant(asset) => token_address(*asset),
        AssetSource::Contract => Some(site.contract),
    };
    let amount = amount_in(template, amount, site);

    // Only a transfer without a token uses up the attached value. A token contract that is the
    // chain's coin pays from the balance, in addition to the attached value.
    let from_value = if token.is_none() && !site.value.is_zero() { amount } else { Amount::ZERO };
    // A transfer to the caller on another network is its own only if the caller is the wallet. Only
    // the wallet's key controls the same address on another network; a smart account may not exist
    // there.
    let is_own = to == site.caller && (network.is_none() || site.caller == site.wallet);
    let is_exempt = template.exempt_self && is_own && !site.is_embedded && from_value.is_zero();
    if is_exempt {
        call.exempt.push(call.transfers.len());
    }

    let asset = token.map_or(Asset::Native, site.token);
    let moves_token = |kind: &Kind| kind.class() == Kind::Erc20Transfer && kind.moves(&asset);
    let kind = Kind::all().find(moves_token).unwrap_or(Kind::Transfer);
    let unit = token.map_or_else(|| "the native coin".to_owned(), |token| format!("token {token}"));
    let network = template.network.as_ref().zip(network).map(|(path, value)| {
        let name = path.rsplit('.').next().unwrap_or(path);
        format!(" on {name} {}", text_of(value, site.address))
    });
    let network = network.unwrap_or_default();

    let sources: Vec<&str> = paths(template).into_iter().flatten().collect();
    let sources = match row.indices.as_str() {
        "" => String::new(),
        indices => format!(" (element {indices} of {})", sources.join(", ")),
    };
    let counted = if is_exempt { "; not counted by limits" } else { "" };

    call.push(
        Transfer { kind, asset, from: site.caller, to, amount, instruction: 0, selector: None },
        format!("transfer {amount} base units of {unit} to {to}{network}{sources}{counted}"),
        Wording::new(format!("{{amount}} by {function}{network} to {{to}}")),
    );
    Ok(from_value)
}

/// Returns the amount of a row. `value` is the argument that the template names, if any.
fn amount_in(
    template: &TransferTemplate,
    value: Option<&DynSolValue>,
    site: &CallSite<'_>,
) -> Amount {
    match &template.amount {
        // The policy was checked to name an unsigned integer.
        AmountSource::Argument(_) => value.and_then(amount_of).unwrap_or(Amount::MAX),
        AmountSource::Constant(amount) => *amount,
        AmountSource::Value => site.value,
    }
}

/// Returns the address in a row's `address` or `bytes32` value.
fn account_at(
    function: &str,
    path: &str,
    row: &Row<'_, 6>,
    value: Option<&DynSolValue>,
) -> Result<[u8; 20], DefinedCallError> {
    let account = || value?.as_word()?.0.strip_prefix(&[0; 12])?.try_into().ok();
    account().ok_or_else(|| DefinedCallError::NotAnAddress {
        function: function.to_owned(),
        argument: format!("{path}{}", row.indices),
    })
}
