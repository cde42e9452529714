//! The workload's contracts, assembled here so that no compiler is needed.

use std::collections::BTreeMap;

use alloy_primitives::{U256, hex, keccak256};
use serde_json::json;

use crate::providers::chain::TestChain;

/// A token that gives a hundredth of each transfer to [`TAX_COLLECTOR`].
pub(super) const TAXED: &str = "0x7171717171717171717171717171717171717171";
/// A token whose balances all change, without an event, when anybody calls `rebase`.
pub(super) const REBASING: &str = "0x7272727272727272727272727272727272727272";
/// A token that the policy does not know.
pub(super) const SPAM: &str = "0x7373737373737373737373737373737373737373";
/// The wrapped coin. Like WETH, it logs no `Transfer` for `deposit` and `withdraw`.
pub(super) const WRAPPED: &str = "0x7474747474747474747474747474747474747474";
/// A token whose balances are those of the coin, in gwei. Its `transfer` passes on the call's coins.
pub(super) const MIRROR: &str = "0x7575757575757575757575757575757575757575";
/// It passes on the coins of a [`forward`] call, and then reverts if the call asks for that.
pub(super) const FORWARDER: &str = "0x8080808080808080808080808080808080808080";
/// It passes a call on to [`FORWARDER`], and succeeds whatever the result.
pub(super) const CATCHER: &str = "0x8181818181818181818181818181818181818181";
/// It passes on the coins of a [`forward`] call by `SELFDESTRUCT`.
pub(super) const DESTRUCTOR: &str = "0x8282828282828282828282828282828282828282";
pub(super) const GWEI: u64 = 1_000_000_000;
pub(super) const WRAP: &str = "deposit()";
pub(super) const UNWRAP: &str = "withdraw(uint256)";
pub(super) const FORWARD: &str = "forward(uint256,uint256,bool)";
const TAX_COLLECTOR: &str = "0x9090909090909090909090909090909090909090";

/// Each run of consecutive opcodes, with the value of its first.
const OPCODES: [(u8, &str); 10] = [
    (0x00, "STOP ADD MUL SUB DIV"),
    (0x10, "LT GT SLT SGT EQ ISZERO AND OR XOR NOT BYTE SHL SHR"),
    (0x31, "BALANCE ORIGIN CALLER CALLVALUE CALLDATALOAD CALLDATASIZE CALLDATACOPY"),
    (0x50, "POP MLOAD MSTORE MSTORE8 SLOAD SSTORE JUMP JUMPI PC MSIZE GAS JUMPDEST"),
    (0x7f, "PUSH32 DUP1"),
    (0xa1, "LOG1 LOG2 LOG3"),
    (0xf1, "CALL"),
    (0xf3, "RETURN"),
    (0xfd, "REVERT"),
    (0xff, "SELFDESTRUCT"),
];

/// Puts the code of each contract at its address.
pub(super) async fn install(chain: &TestChain) {
    for (address, code) in all() {
        chain.call("anvil_setCode", json!([address, code])).await;
    }
}

/// Returns the address and runtime code of each contract.
fn all() -> [(&'static str, String); 8] {
    let (to, amount) = ("4 CALLDATALOAD", "36 CALLDATALOAD");
    let tax = format!("100 {amount} DIV");
    let taxed = payment(TAX_COLLECTOR, &tax) + &payment(to, &format!("{tax} {amount} SUB"));
    let recipient = "4 CALLDATALOAD 36 CALLDATALOAD XOR";
    let forwarder = format!(
        "0 0 0 0 CALLVALUE {recipient} GAS CALL POP 68 CALLDATALOAD @fail JUMPI STOP fail: 0 0 REVERT"
    );
    let catcher = format!(
        "CALLDATASIZE 0 0 CALLDATACOPY 0 0 CALLDATASIZE 0 CALLVALUE {FORWARDER} GAS CALL STOP"
    );
    [
        (TAXED, token(&taxed)),
        (REBASING, token(&payment(to, amount))),
        (SPAM, token(&payment(to, amount))),
        (WRAPPED, wrapped(&token(&payment(to, amount)))),
        (MIRROR, mirror()),
        (FORWARDER, forwarder),
        (CATCHER, catcher),
        (DESTRUCTOR, format!("{recipient} SELFDESTRUCT")),
    ]
    .map(|(address, source)| (address, assemble(&source)))
}

/// Returns the code of a contract that passes all coins on to one payee, which its event may name.
pub(super) fn fixed_forwarder(payee: &str, has_event: bool) -> String {
    let topic = keccak256("Forwarded(address)");
    let event = if has_event { format!("{payee} {topic} 0 0 LOG2") } else { String::new() };
    assemble(&format!("0 0 0 0 CALLVALUE {payee} GAS CALL {event} STOP"))
}

/// Returns code that makes [`MIRROR`] log the coins that an account receives, as some chains do.
pub(super) fn mirrored_account() -> String {
    assemble(&format!("CALLVALUE 0 MSTORE 0 0 32 0 0 {MIRROR} GAS CALL STOP"))
}

/// Returns the code of a token that keeps its balances and refuses every transfer.
pub(crate) fn frozen_token() -> String {
    assemble(&token("@fail JUMP"))
}

/// Returns the calldata of a function whose parameters are all words.
pub(super) fn calldata(signature: &str, words: &[U256]) -> String {
    let words = words.iter().map(|word| format!("{word:064x}"));
    selector(signature) + &words.collect::<String>()
}

/// Returns the calldata that passes coins on. A hidden recipient appears in it with inverted bits.
pub(super) fn forward(recipient: &str, is_hidden: bool, reverts: bool) -> String {
    let mask = if is_hidden { U256::MAX } else { U256::ZERO };
    calldata(FORWARD, &[word(recipient) ^ mask, mask, U256::from(reverts)])
}

pub(super) fn word(number: &str) -> U256 {
    number.parse().expect("a number")
}

pub(super) fn selector(signature: &str) -> String {
    hex::encode_prefixed(&keccak256(signature)[..4])
}

/// Pushes the number of base units in a share, which is stored less one.
const SHARE_VALUE: &str = "0 SLOAD 1 ADD";

/// Returns the source of a token with this body of `transfer`. As in the local chain's token, an
/// account's shares are in the slot with its address.
fn token(transfer: &str) -> String {
    let functions = ["transfer(address,uint256)", "balanceOf(address)", "rebase(uint256)"];
    let [transfer_id, balance_id, rebase_id] = functions.map(selector);
    format!(
        "0 CALLDATALOAD 224 SHR DUP1 {transfer_id} EQ @transfer JUMPI
         DUP1 {balance_id} EQ @balance JUMPI DUP1 {rebase_id} EQ @rebase JUMPI
         fail: 0 0 REVERT
         rebase: 1 4 CALLDATALOAD SUB 0 SSTORE STOP
         transfer: {transfer} 1 @return JUMP
         balance: 4 CALLDATALOAD SLOAD {SHARE_VALUE} MUL
         return: 0 MSTORE 32 0 RETURN"
    )
}

/// Adds wrapping and unwrapping to the source of a token.
fn wrapped(token: &str) -> String {
    let [wrap_id, unwrap_id] = [WRAP, UNWRAP].map(selector);
    let [deposit, withdrawal] =
        ["Deposit(address,uint256)", "Withdrawal(address,uint256)"].map(keccak256);
    format!(
        "0 CALLDATALOAD 224 SHR DUP1 {wrap_id} EQ @wrap JUMPI {unwrap_id} EQ @unwrap JUMPI {token}
         wrap: CALLVALUE CALLER SLOAD ADD CALLER SSTORE
         CALLVALUE 0 MSTORE CALLER {deposit} 32 0 LOG2 STOP
         unwrap: 4 CALLDATALOAD CALLER SLOAD SUB CALLER SSTORE
         0 0 0 0 4 CALLDATALOAD CALLER GAS CALL
         4 CALLDATALOAD 0 MSTORE CALLER {withdrawal} 32 0 LOG2 STOP"
    )
}

/// Returns the source of [`MIRROR`]. Any other call is that of a [`mirrored_account`].
fn mirror() -> String {
    let [transfer_id, balance_id] =
        ["transfer(address,uint256)", "balanceOf(address)"].map(selector);
    let log = format!("ORIGIN {} 32 0 LOG3", keccak256("Transfer(address,address,uint256)"));
    format!(
        "0 CALLDATALOAD 224 SHR DUP1 {transfer_id} EQ @transfer JUMPI {balance_id} EQ @balance JUMPI
         {GWEI} 0 CALLDATALOAD DIV 0 MSTORE CALLER {log} STOP
         transfer: 0 0 0 0 CALLVALUE 4 CALLDATALOAD GAS CALL
         {GWEI} CALLVALUE DIV 0 MSTORE 4 CALLDATALOAD {log} 1 @return JUMP
         balance: {GWEI} 4 CALLDATALOAD BALANCE DIV
         return: 0 MSTORE 32 0 RETURN"
    )
}

/// Returns source that moves the caller's tokens and logs it. Both arguments push a value.
fn payment(to: &str, amount: &str) -> String {
    let shares = format!("{SHARE_VALUE} {amount} DIV");
    let topic = keccak256("Transfer(address,address,uint256)");
    format!(
        "{shares} CALLER SLOAD LT @fail JUMPI {shares} CALLER SLOAD SUB CALLER SSTORE
         {shares} {to} SLOAD ADD {to} SSTORE {amount} 0 MSTORE {to} CALLER {topic} 32 0 LOG3 "
    )
}

/// Assembles opcodes, numbers to push, labels (`name:`) and their offsets to push (`@name`).
fn assemble(source: &str) -> String {
    let runs = OPCODES.iter().flat_map(|(first, names)| names.split(' ').zip(*first..=u8::MAX));
    let opcodes = BTreeMap::from_iter(runs);
    let push = |number: U256| [&[opcodes["PUSH32"]], &number.to_be_bytes::<32>()[..]].concat();
    let (mut code, mut labels) = (Vec::new(), BTreeMap::new());
    // The first pass finds the labels.
    for _ in 0..2 {
        code.clear();
        for item in source.split_whitespace() {
            if let Some(label) = item.strip_suffix(':') {
                labels.insert(label, U256::from(code.len()));
                code.push(opcodes["JUMPDEST"]);
            } else if let Some(label) = item.strip_prefix('@') {
                code.extend(push(labels.get(label).copied().unwrap_or_default()));
            } else {
                code.extend(opcodes.get(item).map_or_else(|| push(word(item)), |it| vec![*it]));
            }
        }
    }
    hex::encode_prefixed(code)
}
