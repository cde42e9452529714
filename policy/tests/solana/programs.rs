//! Nonces, new token accounts, Token-2022, stakes and sponsors, as web3.js and spl-token build
//! them: see `data/solana/README.md`.

use std::assert_matches;

use quorate_policy::chain::Address;
use quorate_policy::solana::build::{self, Instruction, NONCE_ACCOUNT_LAMPORTS, TokenTransfer};
use quorate_policy::solana::{
    MAX_MESSAGE, SolanaRefusal, TokenProgram, Transaction, Version, assemble_for, decode,
};
use serde_json::{Value, json};

use super::{approval_of, bytes, name, wallet};

fn corpus() -> Value {
    serde_json::from_str(include_str!("../data/solana/programs.json")).unwrap()
}

/// Our decoding, in the format of the corpus.
fn reading(transaction: &Transaction) -> Value {
    let transfers = transaction.transfers.iter().map(|it| {
        json!([
            it.kind.as_str(),
            it.asset.to_string(),
            it.from.to_string(),
            it.to.to_string(),
            it.amount.to_string()
        ])
    });
    json!({
        "transfers": transfers.collect::<Vec<_>>(),
        "fee_max": transaction.fee_max.to_string(),
        "fee_payer": transaction.fee_payer.to_string(),
        "rent": transaction.rent.to_string(),
        "nonce_account": transaction.nonce_account.map(|it| it.to_string()),
        "memo": transaction.memo,
    })
}

#[test]
fn a100_library_instructions_decode_as_intended() {
    let corpus = corpus();
    let wallet = wallet(&corpus);
    let cases = corpus["good"].as_array().unwrap();
    assert_eq!(cases.len(), 68);
    for case in cases {
        let message = bytes(&case["message"]);
        let transaction =
            decode(&message, &wallet).unwrap_or_else(|error| panic!("{}: {error}", case["name"]));
        assert_eq!(reading(&transaction), case["expected"], "{}", case["name"]);
        for line in &transaction.rendering {
            assert!(quorate_policy::statement::is_display_line(line), "{line:?}");
        }
        let signature: [u8; 64] = bytes(&case["signature"]).try_into().unwrap();
        let assembled = assemble_for(&message, &wallet, &signature);
        assert_eq!(assembled, Ok(bytes(&case["transaction"])), "{}", case["name"]);
    }
}

#[test]
fn a103_hidden_loss_of_control_is_refused() {
    let corpus = corpus();
    let wallet = wallet(&corpus);
    let cases = corpus["refused"].as_array().unwrap();
    assert_eq!(cases.len(), 32);
    for case in cases {
        let refusal = decode(&bytes(&case["message"]), &wallet).unwrap_err();
        assert_eq!(name(&refusal), case["why"].as_str().unwrap(), "{}: {refusal}", case["name"]);
    }
}

/// The names of the refusals in the corpus.
pub(super) fn refusals() -> Vec<String> {
    let corpus = corpus();
    let cases = corpus["refused"].as_array().unwrap();
    let names = cases.iter().map(|case| case["why"].as_str().unwrap());
    names.map(str::to_owned).collect()
}

/// Every byte of every message set to other values: what still decodes says something else.
#[test]
fn a100_no_changed_byte_keeps_the_meaning() {
    let corpus = corpus();
    let wallet = wallet(&corpus);
    for case in corpus["good"].as_array().unwrap() {
        let message = bytes(&case["message"]);
        let original = decode(&message, &wallet).unwrap();
        for place in 0..message.len() {
            for flip in [1, 0x80] {
                let mut changed = message.clone();
                changed[place] ^= flip;
                if let Ok(transaction) = decode(&changed, &wallet) {
                    assert_ne!(transaction, original, "{}, byte {place}", case["name"]);
                }
            }
        }
    }
}

/// The message of a case, from the builder of this crate.
fn assert_builds(case_name: &str, instructions: &[Instruction]) {
    let corpus = corpus();
    let wallet = wallet(&corpus);
    let cases = corpus["good"].as_array().unwrap();
    let case = cases.iter().find(|case| case["name"] == case_name).unwrap();
    let message = bytes(&case["message"]);
    let theirs = decode(&message, &wallet).unwrap();
    let payer = Address::from_bytes(wallet);
    let built = build::message(payer, instructions, theirs.blockhash, Version::V0).unwrap();
    let ours = decode(&built, &wallet).unwrap();
    // The libraries order accounts of one class as they came, so the bytes may differ where the
    // meaning does not.
    assert_eq!(ours, theirs, "{case_name}");
    assert_eq!(built.len(), message.len(), "{case_name}");
}

#[test]
fn the_builder_makes_what_the_libraries_make() {
    let corpus = corpus();
    let me = Address::from_bytes(wallet(&corpus));
    let expected = |name: &str| {
        let cases = corpus["good"].as_array().unwrap();
        let case = cases.iter().find(|case| case["name"] == name).unwrap();
        decode(&bytes(&case["message"]), me.solana().unwrap()).unwrap()
    };

    let name = "make a nonce account that follows from the wallet, v0";
    let made = expected(name);
    assert_eq!(build::nonce_account(me, "nonce:0"), Some(made.transfers[0].to));
    let create = Instruction::create_nonce_account(me, "nonce:0", NONCE_ACCOUNT_LAMPORTS);
    assert_builds(name, &create.unwrap());
    assert_eq!(build::nonce_account(me, &"n".repeat(33)), None);

    let name = "pay on a nonce, v0";
    let paid = expected(name);
    let nonce = paid.nonce_account.unwrap();
    let advance = Instruction::advance_nonce(nonce, me);
    let pay = Instruction::transfer(me, paid.transfers[0].to, 7);
    assert_builds(name, &[advance, pay]);

    let close = Instruction::withdraw_nonce(nonce, me, me, NONCE_ACCOUNT_LAMPORTS);
    assert_builds("close a nonce account, v0", &[close]);

    let name = "create idempotent for somebody who is paid nothing, v0";
    let owner = expected(name).transfers[0].to;
    let name = "create idempotent, and pay into it, v0";
    let paid = expected(name);
    let mint = Address::from_bytes(match paid.transfers[0].asset {
        quorate_policy::chain::Asset::SplMint(mint) => mint,
        _ => panic!("a token"),
    });
    let token = TokenTransfer {
        from: paid.transfers[0].from,
        mint,
        to: paid.transfers[0].to,
        authority: me,
        decimals: 6,
    };
    let open = Instruction::open_token_account(me, owner, mint, TokenProgram::Token).unwrap();
    assert_builds(name, &[open, Instruction::token_transfer(&token, 2_500_000)]);
}

/// New token accounts and transfers with the longest lines, as many as fit: an approver can still
/// be shown all of it.
#[test]
fn a104_new_accounts_leave_room_for_everything_else() {
    let wallet = Address::from_bytes([1; 32]);
    let [mint, from] = [0xfe, 0xff].map(|byte| Address::from_bytes([byte; 32]));
    let open = |owner: u8| {
        let owner = Address::from_bytes([owner; 32]);
        Instruction::open_token_account(wallet, owner, mint, TokenProgram::Token2022).unwrap()
    };
    let pay = |to: Address| {
        let token = TokenTransfer { from, mint, to, authority: wallet, decimals: 19 };
        Instruction::token_transfer(&token, u64::MAX)
    };
    for transfers in [0, 8, 16, 24, 32] {
        let paid = (0..transfers).map(|_| pay(open(2).accounts[1].address));
        let mut instructions: Vec<Instruction> = paid.collect();
        let mut longest = None;
        for owner in 2..40 {
            instructions.push(open(owner));
            let message = build::message(wallet, &instructions, [0xff; 32], Version::V0);
            let Ok(message) = message else { break };
            assert!(message.len() <= MAX_MESSAGE);
            longest = Some(message);
        }
        let message = longest.unwrap();
        match decode(&message, wallet.solana().unwrap()) {
            Ok(transaction) => approval_of(&message, &transaction.rendering),
            Err(refusal) => assert_matches!(refusal, SolanaRefusal::TooManyTransfers { .. }),
        }
    }
}
