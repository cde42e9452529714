//! Creation code that returns balances in place of a contract's code. An `eth_call` without a
//! recipient runs it, so nothing has to be deployed.
//!
//! The code has no jumps, and no instruction newer than Byzantium. Its output is a flag and two heights,
//! then a word and a flag for each query:
//!
//! | bytes | meaning |
//! |---|---|
//! | 1 | 1 if every token had its full gas. Code must not start with `0xEF` (EIP-3541) |
//! | 32 | the result of `NUMBER` |
//! | 32 | the height that `ArbSys` reports, or else 0. On Arbitrum's chains, `NUMBER` is that of the parent chain |
//! | 32 | the balance |
//! | 1 | for a token, 1 if its call succeeded and returned a word |

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::{SolCall as _, sol};
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset},
};

use crate::evm::transaction::balanceOfCall;

sol! {
    function arbBlockNumber();
}

const MUL: u8 = 0x02;
const GT: u8 = 0x11;
const AND: u8 = 0x16;
const BALANCE: u8 = 0x31;
const RETURNDATASIZE: u8 = 0x3d;
const NUMBER: u8 = 0x43;
const MLOAD: u8 = 0x51;
const MSTORE: u8 = 0x52;
const MSTORE8: u8 = 0x53;
const GAS: u8 = 0x5a;
/// `PUSH1` to `PUSH32` are consecutive.
const PUSH1: u8 = 0x60;
const RETURN: u8 = 0xf3;
const STATICCALL: u8 = 0xfa;

/// The gas of one `balanceOf`. A token that fails can use all of it.
const TOKEN_GAS: usize = 500_000;
/// If this much is left at the end, no call was cut short by the rule of EIP-150, which keeps back
/// a 64th.
const FINAL_GAS: usize = TOKEN_GAS + TOKEN_GAS / 32;

/// The address of Arbitrum's precompile `ArbSys`, and the gas for its call.
const ARB_SYS: usize = 0x64;
const ARB_SYS_GAS: usize = 20_000;

const WORD: usize = 32;
const ENTRY: usize = WORD + 1;
// Memory starts with two words, which end in the selector and the owner. The output follows.
const CALL_START: usize = WORD - balanceOfCall::SELECTOR.len();
const CALL_LENGTH: usize = 2 * WORD - CALL_START;
const OUTPUT_START: usize = 2 * WORD;
const NUMBER_START: usize = OUTPUT_START + 1;
const ROLLUP_HEIGHT_START: usize = NUMBER_START + WORD;

/// An owner, and a token or else the coin.
#[derive(Clone, Copy)]
pub(super) struct BalanceQuery {
    pub(super) owner: Address,
    pub(super) token: Option<Address>,
}

impl BalanceQuery {
    /// Returns `None` for an address or asset of another family.
    pub(super) fn of(pair: (ChainAddress, Asset)) -> Option<Self> {
        let (ChainAddress::Ethereum(owner), asset) = pair else { return None };
        let token = match asset {
            Asset::Native => None,
            Asset::Erc20(token) => Some(token.into()),
            _ => return None,
        };
        Some(Self { owner: owner.into(), token })
    }
}

/// The result of running a batch.
pub(super) enum BatchOutput {
    /// The height of the block in whose state it ran, and the balances.
    Amounts(u64, Vec<Option<Amount>>),
    /// It exceeds a limit on gas or size.
    TooLarge,
    /// The endpoint did not run it.
    Refused,
}

#[derive(Default)]
struct Assembler(Vec<u8>);

impl Assembler {
    fn op(&mut self, opcode: u8) -> &mut Self {
        self.0.push(opcode);
        self
    }

    /// Pushes a big-endian value of 1 to 32 bytes.
    fn push(&mut self, value: &[u8]) -> &mut Self {
        let further_bytes = u8::try_from(value.len().saturating_sub(1)).unwrap_or(0);
        self.op(PUSH1.saturating_add(further_bytes)).0.extend(value);
        self
    }

    fn number(&mut self, number: usize) -> &mut Self {
        let bytes = number.to_be_bytes();
        let start = bytes.iter().position(|byte| *byte != 0);
        self.push(start.and_then(|start| bytes.get(start..)).unwrap_or(&[0]))
    }
}

/// Returns the code of a batch. An instruction's first operand is pushed last.
pub(super) fn code(queries: &[BalanceQuery]) -> Bytes {
    let mut code = Assembler::default();
    code.op(NUMBER).number(NUMBER_START).op(MSTORE);
    code.push(&arbBlockNumberCall::SELECTOR).number(0).op(MSTORE);
    code.number(WORD).number(ROLLUP_HEIGHT_START).number(WORD - CALL_START).number(CALL_START);
    code.number(ARB_SYS).number(ARB_SYS_GAS).op(STATICCALL);
    // The output of a failed call is no height.
    code.number(ROLLUP_HEIGHT_START).op(MLOAD).op(MUL).number(ROLLUP_HEIGHT_START).op(MSTORE);

    code.push(&balanceOfCall::SELECTOR).number(0).op(MSTORE);
    let mut entry = ROLLUP_HEIGHT_START + WORD;
    for BalanceQuery { owner, token } in queries {
        code.push(owner.as_slice());
        if let Some(token) = token {
            code.number(WORD).op(MSTORE);
            code.number(WORD).number(entry).number(CALL_LENGTH).number(CALL_START);
            code.push(token.as_slice()).number(TOKEN_GAS).op(STATICCALL);
            // A call to an address without code succeeds too, but returns nothing.
            code.number(WORD - 1).op(RETURNDATASIZE).op(GT).op(AND);
            code.number(entry.saturating_add(WORD)).op(MSTORE8);
        } else {
            code.op(BALANCE).number(entry).op(MSTORE);
        }
        entry = entry.saturating_add(ENTRY);
    }

    code.number(FINAL_GAS).op(GAS).op(GT).number(OUTPUT_START).op(MSTORE8);
    code.number(entry.saturating_sub(OUTPUT_START)).number(OUTPUT_START).op(RETURN);
    code.0.into()
}

/// Splits an output into its first flag, its height and its entries.
fn split(output: &[u8]) -> Option<(u8, u64, &[u8])> {
    let (had_gas, rest) = output.split_first()?;
    let (number, rest) = rest.split_first_chunk::<WORD>()?;
    let (rollup_height, entries) = rest.split_first_chunk::<WORD>()?;
    let height = if *rollup_height == [0; WORD] { number } else { rollup_height };
    Some((*had_gas, U256::from_be_bytes(*height).try_into().ok()?, entries))
}

pub(super) fn decode(queries: &[BalanceQuery], output: &[u8]) -> BatchOutput {
    let Some((had_gas, height, entries)) = split(output) else { return BatchOutput::Refused };
    let amount = |(query, [word @ .., has_answered]): (&BalanceQuery, &[u8; ENTRY])| {
        (query.token.is_none() || *has_answered == 1).then(|| Amount::from_be_bytes(*word))
    };
    match (had_gas, entries.as_chunks()) {
        (1, (entries, [])) if entries.len() == queries.len() => {
            BatchOutput::Amounts(height, queries.iter().zip(entries).map(amount).collect())
        }
        (0, (entries, [])) if entries.len() == queries.len() => BatchOutput::TooLarge,
        _ => BatchOutput::Refused,
    }
}
