//! A minimal ERC-20 token for local chains, assembled here so that no compiler is needed.
//!
//! It has `transfer`, `balanceOf`, six `decimals`, and a `mint` that anybody may call. An account's
//! balance is in the storage slot with the account's address.

use alloy_primitives::keccak256;

const ADD: u8 = 0x01;
const SUB: u8 = 0x03;
const LT: u8 = 0x10;
const EQ: u8 = 0x14;
const SHR: u8 = 0x1c;
const CALLER: u8 = 0x33;
const CALLDATALOAD: u8 = 0x35;
const MSTORE: u8 = 0x52;
const SLOAD: u8 = 0x54;
const SSTORE: u8 = 0x55;
const JUMP: u8 = 0x56;
const JUMPI: u8 = 0x57;
const JUMPDEST: u8 = 0x5b;
const PUSH0: u8 = 0x5f;
const PUSH1: u8 = 0x60;
const PUSH4: u8 = 0x63;
const PUSH32: u8 = 0x7f;
const DUP1: u8 = 0x80;
const SWAP1: u8 = 0x90;
const LOG3: u8 = 0xa3;
const RETURN: u8 = 0xf3;
const REVERT: u8 = 0xfd;
const INVALID: u8 = 0xfe;

// The offsets of the blocks, which are padded to these positions.
const FAIL: u8 = 0x40;
const RETURN_WORD: u8 = 0x50;
const DECIMALS: u8 = 0x60;
const BALANCE_OF: u8 = 0x70;
const TRANSFER: u8 = 0x80;
const MINT: u8 = 0xa0;
const CREDIT: u8 = 0xb0;

/// Returns the runtime code.
pub(super) fn code() -> Vec<u8> {
    let account: &[u8] = &[PUSH1, 4, CALLDATALOAD];
    let amount: &[u8] = &[PUSH1, 36, CALLDATALOAD];
    let mut code = vec![PUSH0, CALLDATALOAD, PUSH1, 224, SHR];
    for (signature, block) in [
        ("transfer(address,uint256)", TRANSFER),
        ("balanceOf(address)", BALANCE_OF),
        ("decimals()", DECIMALS),
        ("mint(address,uint256)", MINT),
    ] {
        let [a, b, c, d, ..] = keccak256(signature).0;
        code.extend([DUP1, PUSH4, a, b, c, d, EQ, PUSH1, block, JUMPI]);
    }
    code.extend([PUSH1, FAIL, JUMP]);
    let mut block = |offset: u8, parts: &[&[u8]]| {
        code.resize(offset.into(), INVALID);
        code.push(JUMPDEST);
        code.extend(parts.concat());
    };
    block(FAIL, &[&[PUSH0, PUSH0, REVERT]]);
    block(RETURN_WORD, &[&[PUSH0, MSTORE, PUSH1, 32, PUSH0, RETURN]]);
    block(DECIMALS, &[&[PUSH1, 6, PUSH1, RETURN_WORD, JUMP]]);
    block(BALANCE_OF, &[account, &[SLOAD, PUSH1, RETURN_WORD, JUMP]]);
    let check_balance = [amount, &[CALLER, SLOAD, LT, PUSH1, FAIL, JUMPI]].concat();
    let debit = [amount, &[CALLER, SLOAD, SUB, CALLER, SSTORE]].concat();
    block(TRANSFER, &[&check_balance, &debit, &[CALLER, PUSH1, CREDIT, JUMP]]);
    block(MINT, &[&[PUSH0, PUSH1, CREDIT, JUMP]]);
    // The sender is on the stack.
    let credit = [amount, account, &[SLOAD, ADD], account, &[SSTORE]].concat();
    let topic = keccak256("Transfer(address,address,uint256)").0;
    let event = [amount, &[PUSH0, MSTORE], account, &[SWAP1, PUSH32], &topic].concat();
    let emit = [PUSH1, 32, PUSH0, LOG3];
    block(CREDIT, &[&credit, &event, &emit, &[PUSH1, 1, PUSH1, RETURN_WORD, JUMP]]);
    code
}
