//! A minimal ERC-20 token for local chains, assembled here so that no compiler is needed.
//!
//! It has `transfer`, `transferFrom`, `approve`, `allowance`, `balanceOf`, six `decimals`, and a
//! `mint` that anybody may call. An account's balance is in the storage slot with the account's
//! address, and an allowance in the slot with the hash of its owner and spender.

use alloy_primitives::keccak256;

const ADD: u8 = 0x01;
const SUB: u8 = 0x03;
const LT: u8 = 0x10;
const EQ: u8 = 0x14;
const SHR: u8 = 0x1c;
const KECCAK256: u8 = 0x20;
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
const PUSH2: u8 = 0x61;
const PUSH4: u8 = 0x63;
const PUSH32: u8 = 0x7f;
const DUP1: u8 = 0x80;
const DUP2: u8 = 0x81;
const DUP3: u8 = 0x82;
const SWAP1: u8 = 0x90;
const LOG3: u8 = 0xa3;
const RETURN: u8 = 0xf3;
const REVERT: u8 = 0xfd;
const INVALID: u8 = 0xfe;

// The offsets of the blocks, which are padded to these positions.
const FAIL: u16 = 0x80;
const RETURN_WORD: u16 = 0x90;
const DECIMALS: u16 = 0xa0;
const BALANCE_OF: u16 = 0xb0;
const TRANSFER: u16 = 0xc0;
const MINT: u16 = 0xd0;
const ALLOWANCE: u16 = 0xe0;
const TRANSFER_FROM: u16 = 0x100;
const APPROVE: u16 = 0x140;
const DEBIT: u16 = 0x1a0;
const CREDIT: u16 = 0x1c0;

const fn push(offset: u16) -> [u8; 3] {
    let [high, low] = offset.to_be_bytes();
    [PUSH2, high, low]
}

/// Returns the runtime code.
pub(super) fn code() -> Vec<u8> {
    let [first, second, third] = &[4, 36, 68].map(|offset| [PUSH1, offset, CALLDATALOAD]);
    let jump = |offset| [push(offset).as_slice(), &[JUMP]].concat();

    let mut code = vec![PUSH0, CALLDATALOAD, PUSH1, 224, SHR];
    for (signature, block) in [
        ("transfer(address,uint256)", TRANSFER),
        ("balanceOf(address)", BALANCE_OF),
        ("decimals()", DECIMALS),
        ("mint(address,uint256)", MINT),
        ("allowance(address,address)", ALLOWANCE),
        ("approve(address,uint256)", APPROVE),
        ("transferFrom(address,address,uint256)", TRANSFER_FROM),
    ] {
        let [a, b, c, d, ..] = keccak256(signature).0;
        code.extend([[DUP1, PUSH4, a, b, c, d, EQ].as_slice(), &push(block), &[JUMPI]].concat());
    }
    code.extend(jump(FAIL));

    let mut block = |offset: u16, parts: &[&[u8]]| {
        code.resize(offset.into(), INVALID);
        code.push(JUMPDEST);
        code.extend(parts.concat());
    };
    // Replaces the spender and the owner above it by the slot of their allowance.
    let slot: &[u8] = &[PUSH0, MSTORE, PUSH1, 32, MSTORE, PUSH1, 64, PUSH0, KECCAK256];
    // Emits an event for an amount, a recipient and a sender on the stack, and returns true.
    let emit = |event: &str| {
        let store: &[u8] = &[DUP3, PUSH0, MSTORE, PUSH32];
        let log = [PUSH1, 32, PUSH0, LOG3, PUSH1, 1];
        [store, keccak256(event).as_slice(), &log, &jump(RETURN_WORD)].concat()
    };

    block(FAIL, &[&[PUSH0, PUSH0, REVERT]]);
    block(RETURN_WORD, &[&[PUSH0, MSTORE, PUSH1, 32, PUSH0, RETURN]]);
    block(DECIMALS, &[&[PUSH1, 6], &jump(RETURN_WORD)]);
    block(BALANCE_OF, &[first, &[SLOAD], &jump(RETURN_WORD)]);
    block(TRANSFER, &[second, first, &[CALLER], &jump(DEBIT)]);
    block(MINT, &[second, first, &[PUSH0], &jump(CREDIT)]);
    block(ALLOWANCE, &[second, first, slot, &[SLOAD], &jump(RETURN_WORD)]);

    let check = [third.as_slice(), &[DUP2, SLOAD, LT], &push(FAIL), &[JUMPI]].concat();
    let spend = [third.as_slice(), &[DUP2, SLOAD, SUB, SWAP1, SSTORE]].concat();
    block(
        TRANSFER_FROM,
        &[&[CALLER], first, slot, &check, &spend, third, second, first, &jump(DEBIT)],
    );

    let approval = emit("Approval(address,address,uint256)");
    block(
        APPROVE,
        &[second, first, &[CALLER], slot, &[SSTORE], second, first, &[CALLER], &approval],
    );

    // These two have the amount, the recipient and the sender on the stack.
    let debit = [DUP3, DUP2, SLOAD, SUB, DUP2, SSTORE];
    block(DEBIT, &[&[DUP3, DUP2, SLOAD, LT], &push(FAIL), &[JUMPI], &debit, &jump(CREDIT)]);
    block(
        CREDIT,
        &[&[DUP3, DUP3, SLOAD, ADD, DUP3, SSTORE], &emit("Transfer(address,address,uint256)")],
    );
    code
}
