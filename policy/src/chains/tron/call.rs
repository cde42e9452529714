//! Contract calls: TRC-20 functions, the functions that the policy defines, and unknown calls.
//!
//! Tron's contracts use the EVM's ABI, so its decoders are reused. `Effects` collects the transfers
//! that rules match and the lines that approvers read. A *frame* records the call that makes a
//! transfer, and `mention` has bytes searched for block-listed addresses.

use super::address::{PREFIX, from_account};
use super::decoder::{Effects, trx};
use super::error::TronError;
use super::{TRC20_APPROVE, TRC20_TRANSFER};
use crate::base::amount::Amount;
use crate::chains::calls::{CallFrame, Decoding};
use crate::chains::context::DecodeContext;
use crate::chains::evm::EvmRefusal;
use crate::chains::evm::abi::{CallSite, decode_defined};
use crate::chains::evm::calls::render::{self, allowance_text};
use crate::chains::evm::calls::summary::Role;
use crate::chains::evm::calls::token::{self, TokenCall};
use crate::chains::token_at;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Kind, Selector};

/// The address that the EVM decoder gets in place of the called contract, because EVM addresses
/// such as Permit2's mean nothing on Tron.
const ANY_CONTRACT: [u8; 20] = [0; 20];
/// The position of the prefix `0x41` in an address word that has it.
const PREFIX_POSITION: usize = 11;

/// The token functions whose first two arguments are addresses; in the others only the first is.
const TWO_ADDRESSES: [&str; 2] = ["permit", "transferFrom"];

/// Returns whether calls with this selector are decoded as TRC-20 calls.
pub(super) fn is_token_function(selector: [u8; 4]) -> bool {
    token::is_understood(ANY_CONTRACT, selector)
}

/// Records the effects of a call.
pub(super) fn read(
    effects: &mut Effects,
    context: &DecodeContext<'_>,
    contract: Address,
    value: Amount,
    data: &[u8],
) -> Result<(), TronError> {
    let own = effects.wallet;
    let token = |address| token_at(address).unwrap_or(Asset::Native);
    let selector = data.first_chunk().copied().map(Selector);
    let or_item = if token::may_be_erc721(data) { " (or that item, if it is TRC-721)" } else { "" };

    let (function, transfer, line) = match read_token_call(data)? {
        TokenCall::None => {
            let line = format!("transfer {} from {own} to contract {contract}", trx(value));
            (None, effects.transfer(Kind::Transfer, Asset::Native, contract, value), line)
        }
        TokenCall::Approve { function, spender, amount, .. } => {
            let spender = from_account(spender);
            let line = format!(
                "{function}: {spender} may take {} of token {contract}{or_item} from {own} at any time; counted as spent",
                allowance_text(amount)
            );
            if token::raises_allowance(data) {
                effects.caveats.raises.insert(effects.transfers.len());
            }
            (
                Some(function),
                effects.transfer(TRC20_APPROVE, token(contract), spender, amount),
                line,
            )
        }
        TokenCall::Transfer { function, from, to, amount } => {
            effects.remarks.is_plain_transfer = from.is_none();
            if let Some(owner) = from {
                // A block list may have the owner's key as an EVM address.
                effects.remarks.calls.mention("the owner of the tokens", &owner);
            }
            let from = from.map_or(own, from_account);
            let to = from_account(to);
            let line = format!(
                "transfer {amount} base units of token {contract}{or_item} from {from} to {to}"
            );
            let transfer = effects.transfer(TRC20_TRANSFER, token(contract), to, amount);
            (Some(function), Transfer { from, ..transfer }, line)
        }
        TokenCall::Unknown { .. } => {
            let site = CallSite {
                wallet: own,
                caller: own,
                is_embedded: false,
                contract,
                value,
                data,
                address: from_account,
                token: &token,
            };
            return read_other_call(effects, context, &site);
        }
    };

    if let Some(function) = function
        && !value.is_zero()
    {
        return Err(TronError::ValueWithToken { function });
    }
    record_frame(effects, contract, selector, function, Decoding::Token);
    effects.push(transfer, line);
    Ok(())
}

/// Reads a TRC-20 call as ERC-20. Wallets write an address argument with or without its prefix, and
/// contracts ignore the prefix.
fn read_token_call(data: &[u8]) -> Result<TokenCall, TronError> {
    // Decoding the selector alone fails with an error that names the token function.
    let addresses = match TokenCall::read(ANY_CONTRACT, data.get(..4).unwrap_or(data)) {
        Err(EvmRefusal::Arguments { function }) if TWO_ADDRESSES.contains(&function) => 2,
        _ => 1,
    };

    let mut data = data.to_vec();
    let (words, _) = data.get_mut(4..).unwrap_or_default().as_chunks_mut::<32>();
    for word in words.iter_mut().take(addresses) {
        if let Some(byte @ &mut PREFIX) = word.get_mut(PREFIX_POSITION) {
            *byte = 0;
        }
    }

    TokenCall::read(ANY_CONTRACT, &data).map_err(|refusal| match refusal {
        EvmRefusal::Arguments { function } => TronError::Arguments { function },
        _ => TronError::ShortCallData { len: data.len() },
    })
}

/// Records a call as the policy defines it, or else as unknown.
fn read_other_call(
    effects: &mut Effects,
    context: &DecodeContext<'_>,
    site: &CallSite<'_>,
) -> Result<(), TronError> {
    // Search the raw arguments even for a defined function: its decoded arguments are only Tron
    // addresses, and a block list may have their keys as EVM addresses.
    let arguments = site.data.get(4..).unwrap_or_default();
    effects.remarks.calls.mention(format!("the calldata of {}", site.contract), arguments);
    let Some(call) = decode_defined(context, site)? else {
        record_unknown(effects, site.contract, site.value, site.data);
        return Ok(());
    };

    let first = effects.transfers.len();
    call.record(&mut effects.remarks.calls, None, first);
    call.annotate(&mut effects.caveats, first);
    for (index, line) in call.lines.into_iter().enumerate() {
        effects.line(if index == 0 { Role::Context } else { Role::Detail }, line);
    }
    for (transfer, line) in call.transfers.into_iter().zip(call.transfer_lines) {
        effects.push(transfer, line);
    }
    Ok(())
}

fn record_unknown(effects: &mut Effects, contract: Address, value: Amount, data: &[u8]) {
    let selector = data.first_chunk().copied().map(Selector);
    record_frame(effects, contract, selector, None, Decoding::Unknown);
    let line = format!(
        "call {contract} with {} from {} and {} bytes of data, whose effect is unknown",
        trx(value),
        effects.wallet,
        data.len()
    );
    let transfer = effects.transfer(Kind::ContractCall, Asset::Native, contract, value);
    effects.push(Transfer { selector, ..transfer }, line);
    render::data(data).for_each(|line| effects.line(Role::Detail, line));
}

/// Records the call that makes the next transfer.
fn record_frame(
    effects: &mut Effects,
    contract: Address,
    selector: Option<Selector>,
    function: Option<&str>,
    decoding: Decoding,
) {
    let caller = effects.wallet;
    let function = function.map(str::to_owned);
    let calls = &mut effects.remarks.calls;
    let frame =
        calls.push(CallFrame { parent: None, caller, contract, selector, function, decoding });
    calls.attribute(effects.transfers.len(), frame);
}
