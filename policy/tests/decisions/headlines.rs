//! Test vectors for the headlines of `quorate/reading/v1`; more are in `readings.rs`. Builds
//! compare this text and approvers sign it, so new wording needs a new format version, not new
//! expectations here.

use alloy_primitives::keccak256;
use bitcoin::ScriptBuf;
use quorate_policy::chain::{Address, Asset, Kind};
use quorate_policy::intent::Intent;
use quorate_policy::reading::TransactionSummary;
use quorate_policy::solana::build::{self, Account, Instruction, TokenTransfer};
use quorate_policy::transaction::{Scheme, decode};
use serde_json::{Value, json};

use crate::chains::psbt::{self, Output, unknown_party};
use crate::decisions::chains::{DESK, OTHER, TOKEN, at, call, coins, ethereum, number, word};
use crate::decisions::readings::{asset, decoded, fitting, on_solana, token};
use crate::decisions::support::*;

const UNLISTED: &str = "not on the allow-list for this asset";
const DATA: &str = "with data that a recipient may act on";

fn on_ethereum(intent: &Intent) -> Vec<String> {
    let document = parse(&ethereum(&token("USDC", 6)));
    TransactionSummary::new(&document, intent, &decoded(intent, &keys())).headlines().to_vec()
}

/// Typed data of the vectors, with one field replaced.
fn typed(name: &str, field: &str, value: Value) -> Vec<String> {
    let mut vectors: Value = serde_json::from_str(include_str!("../data/messages.json")).unwrap();
    let mut data = vectors["typed"][name]["data"].take();
    data["domain"]["chainId"] = json!(1);
    data["message"][field] = value;
    on_ethereum(&Intent {
        raw_tx: data.to_string().into_bytes(),
        ..coins(DESK, 1).intent().clone()
    })
}

/// A Safe's batch of these functions of one contract, each for the desk and the number 0.
fn safe_batch(contract: [u8; 20], functions: [&str; 2]) -> Vec<String> {
    let calls = functions.map(|name| {
        let hash = keccak256(format!("{name}(address,uint256)"));
        [&[0][..], &contract, &number(0), &number(68), &hash[..4], &word(DESK), &number(0)].concat()
    });
    let mut packed = calls.concat();
    let head = [number(32), number(packed.len() as u64)].concat();
    packed.resize(packed.len().next_multiple_of(32), 0);
    let data = [&keccak256("multiSend(bytes)")[..4], &head, &packed].concat();
    typed("safe_batch", "data", json!(format!("0x{}", hex::encode(data))))
}

fn me() -> Address {
    Address::from_bytes(wallet_key())
}

fn solana(instructions: &[Instruction]) -> Vec<String> {
    let entry = asset("solana:devnet", Asset::SplMint([9; 32]), "USDC", 9);
    let intent = intent_of(message(&[], instructions, 1), "svc:payout");
    on_solana(&entry, &intent).headlines().to_vec()
}

#[test]
fn an_allowance_increase_is_not_shown_as_a_total_or_revocation() {
    let desk = format!("to desk ({})", at(DESK));
    for name in ["increaseAllowance", "increaseApproval"] {
        for whole in [0, 100] {
            let words = [word(DESK), number(whole * 1_000_000)];
            let signed = call(TOKEN, &format!("{name}(address,uint256)"), &words, 0);
            assert_eq!(
                on_ethereum(signed.intent()),
                [format!("an allowance, raised by {whole} USDC, {desk}")]
            );
        }
        assert_eq!(
            safe_batch(TOKEN, ["approve", name]),
            [
                "2 movements, in all 0 USDC; 1 as an allowance; 1 as a further allowance"
                    .to_owned(),
                format!("an allowance of 0 USDC {desk}"),
                format!("an allowance, raised by 0 USDC, {desk}"),
            ]
        );
    }
    let nothing = json!({"token": at(TOKEN).to_string(), "amount": 0});
    assert_eq!(
        typed("permit2_transfer", "permitted", nothing),
        [format!("a further, one-time allowance of 0 USDC {desk}")]
    );
}

#[test]
fn the_number_of_an_unnamed_token_may_be_an_item() {
    let (other, desk) = (at(OTHER), at(DESK));
    let words = [word([1; 20]), word(DESK), number(0)];
    let signed = call(OTHER, "transferFrom(address,address,uint256)", &words, 0);
    assert_eq!(
        on_ethereum(signed.intent()),
        [format!(
            "0 base units of erc20:{other} to {desk}, {UNLISTED}; if this unnamed token is a collection, the number names one of its items"
        )]
    );
    assert_eq!(
        safe_batch(OTHER, ["approve"; 2])[0],
        format!(
            "2 movements, in all 0 base units of erc20:{other}; 2 as an allowance; 2 of an unnamed token, whose numbers may name items; 2 not on the allow-list"
        )
    );
}

#[test]
fn data_for_a_recipient_is_in_the_first_headline() {
    let output = |script, satoshi| Output { script, satoshi, hint: None };
    for (payments, before) in [(1, UNLISTED), (2, "2 not on the allow-list")] {
        let mut case = psbt::Case::new(Scheme::Bip340);
        case.inputs[0].satoshi = 20_000;
        case.outputs = (0..payments).map(|seed| output(unknown_party(seed), 9_000)).collect();
        case.outputs.push(output(ScriptBuf::new_op_return(b"hi"), 0));
        let read = decode(psbt::CHAIN, &case.maps(2).write(), &case.keys, &case.base).unwrap();
        let lines = fitting(psbt::CHAIN, &read);
        assert!(lines.headlines()[0].ends_with(&format!("{before}; {DATA}")), "{lines:?}");
    }
    let nothing = Instruction::transfer(me(), me(), 0);
    assert_eq!(
        solana(&[nothing, Instruction::memo("for 17")]),
        [format!("no payment: {} sends to itself; {DATA}", me())]
    );
}

#[test]
fn decimals_that_the_transaction_contradicts_are_not_used() {
    let (to, mint) = (place(1), place(9));
    let pay = |mint, decimals| {
        let accounts = TokenTransfer { from: place(8), mint, to, authority: me(), decimals };
        Instruction::token_transfer(&accounts, 25_000_000_000)
    };
    assert_eq!(
        solana(&[pay(mint, 6)]),
        [format!(
            "25,000,000,000 base units of spl:{mint} to {to}, {UNLISTED}; the transaction gives this token other decimals than the policy"
        )]
    );
    assert_eq!(
        solana(&[pay(mint, 6), pay(mint, 6)])[0],
        format!(
            "2 movements, in all 50,000,000,000 base units of spl:{mint}; 2 with other decimals than the policy's; 2 not on the allow-list"
        )
    );
    let other = place(10);
    assert_eq!(
        solana(&[pay(mint, 9), pay(other, 6)])[0],
        format!(
            "2 movements, in all 25 USDC and 25,000,000,000 base units of spl:{other}; 1 of an unnamed token; 2 not on the allow-list"
        )
    );
}

#[test]
fn unknown_balances_of_existing_accounts_are_not_totalled_as_zero() {
    let (first, second, vote) = (place(1), place(2), place(3));
    let delegate = |stake| Instruction {
        program: Address::parse("Stake11111111111111111111111111111111111111").unwrap(),
        accounts: [stake, vote, me()]
            .map(|address| Account { address, writable: address == stake })
            .to_vec(),
        data: vec![2, 0, 0, 0],
    };
    assert_eq!(
        solana(&[delegate(first), delegate(second)]),
        [
            "2 movements, in all amounts not stated here; 2 as stake; 2 not on the allow-list"
                .to_owned(),
            format!("all the stake in {first} delegated to {vote}, {UNLISTED}"),
            format!("all the stake in {second} delegated to {vote}, {UNLISTED}"),
        ]
    );
    let [create, initialize] = Instruction::create_nonce_account(me(), "a", SOL).unwrap();
    let new = build::nonce_account(me(), "a").unwrap();
    assert_eq!(
        solana(&[create, initialize, Instruction::withdraw_nonce(first, me(), me(), SOL)]),
        [
            "2 movements, in all 1 SOL and amounts not stated here; 2 within the wallet".to_owned(),
            format!("1 SOL into the wallet's own account {new}"),
            format!("a withdrawal to the wallet from its own account {first}"),
        ]
    );
    assert_eq!(
        solana(&[Instruction::advance_nonce(first, me())]),
        [format!("a change to the wallet's own account {first}")]
    );
}

#[test]
fn new_stake_has_its_amount() {
    let signed = pay(place(1), SOL);
    let mut transaction = decoded(signed.intent(), &root(wallet_key()));
    transaction.transfers[0].kind = Kind::Stake;
    let lines = TransactionSummary::new(&parse(&document("")), signed.intent(), &transaction);
    assert_eq!(
        lines.headlines(),
        [format!("1 SOL of stake delegated to {}, {UNLISTED}", place(1))]
    );
}
