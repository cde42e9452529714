//! Deposits of coins and tokens, tokens outside the associated account, and rent.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_client::{TransferState, books::RowKind};
use quorate_policy::{
    chain::Address,
    solana::{
        TokenProgram, Version, assemble, associated_token_account,
        build::{self, Account, Instruction, TokenTransfer},
    },
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::create_services;
use crate::{
    books::expected::{COIN, ExpectedBooks, ExpectedRow},
    relayed_chains::{
        server::Server,
        solana::{MARKER_LAMPORTS, SOL, TOKENS, wallet},
        transfer,
    },
    world::start_cluster,
};

const USDC: u64 = 1_000_000;
const TOKEN_ACCOUNT_BYTES: u64 = 165;
const TOKEN_ACCOUNT_RENT: u64 = 2_039_280;
const PAYER_SECRET: [u8; 32] = [0x11; 32];

fn parse(address: &str) -> Address {
    Address::parse(address).expect("an address")
}

fn payer() -> Address {
    Address::from_bytes(SigningKey::from_bytes(&PAYER_SECRET).verifying_key().to_bytes())
}

/// Sends a third party's transaction, and returns its signature.
fn pay(node: &Server, instructions: &[Instruction]) -> Value {
    let latest = node.call("getLatestBlockhash", &json!([{"commitment": "confirmed"}]));
    let blockhash = parse(latest["value"]["blockhash"].as_str().expect("text"));
    let blockhash = *blockhash.solana().expect("32 bytes");
    let message =
        build::message(payer(), instructions, blockhash, Version::Legacy).expect("a message");
    let signed =
        assemble(&message, &SigningKey::from_bytes(&PAYER_SECRET).sign(&message).to_bytes());
    node.call("sendTransaction", &json!([BASE64.encode(signed), {}]))
}

fn slot(node: &Server, signature: &Value) -> u64 {
    let statuses = node.call("getSignatureStatuses", &json!([[signature], {}]));
    statuses["value"][0]["slot"].as_u64().expect("a slot")
}

/// Returns a token account that is not the owner's associated one, and the instructions that create
/// it: the system program's `CreateAccountWithSeed` and the token program's `InitializeAccount3`.
fn further_token_account(
    owner: Address,
    mint: Address,
    program: Address,
) -> (Address, [Instruction; 2]) {
    let [base, owner, program_id] =
        [payer(), owner, program].map(|it| *it.solana().expect("32 bytes"));
    let address =
        Address::from_bytes(Sha256::digest([&base[..], b"s", &program_id].concat()).into());
    let [seed_length, rent, size] =
        [1, TOKEN_ACCOUNT_RENT, TOKEN_ACCOUNT_BYTES].map(u64::to_le_bytes);
    let create = Instruction {
        data: [&[3, 0, 0, 0][..], &base, &seed_length, b"s", &rent, &size, &program_id].concat(),
        ..Instruction::transfer(payer(), address, 0)
    };
    let accounts =
        vec![Account { address, writable: true }, Account { address: mint, writable: false }];
    (address, [create, Instruction { program, accounts, data: [&[18][..], &owner].concat() }])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and waits for reconciliation"]
async fn add_up_with_rent_and_hold_tokens_outside_the_associated_account() {
    let Some(node) = Server::solana() else { return };
    let (cluster, _dir) = start_cluster().await;
    let tables = node.tables("");
    let (backend, mut relayer, mut watched) = create_services(&cluster, &wallet(), &tables).await;
    let (main, child) = (backend.address("sol").await, backend.address("sol/7").await);
    let (_, mint, program) = TOKENS[0];
    let mint = Address::from_bytes([mint; 32]);
    let usdc = format!("spl:{mint}");

    for owner in [&main, &payer().to_string()] {
        node.call("testAirdrop", &json!([owner, 10 * SOL]));
        node.call("testSetTokens", &json!([owner, mint.to_string(), program, 100 * USDC, false]));
    }
    let mut expected = ExpectedBooks::default();
    expected.add(ExpectedRow::new(RowKind::Opening, &main, COIN, 10 * SOL));
    expected.add(ExpectedRow::new(RowKind::Opening, &main, &usdc, 100 * USDC));
    // The airdrop's slot must precede the books.
    node.call("testAwaitFinality", &json!([]));
    let tables = node.tables("concurrent_blocks = 16");
    watched.start(&format!("lookahead = 10\n{tables}[books]\ncalls_per_day = 432000\n")).await;
    relayer.start().expect("a process");
    expected.are_reconciled(&watched, 0).await;

    let associated =
        |owner| associated_token_account(&owner, &mint, TokenProgram::Token).expect("an account");
    let tokens_to = |to, amount| {
        let accounts =
            TokenTransfer { from: associated(payer()), mint, to, authority: payer(), decimals: 6 };
        Instruction::token_transfer(&accounts, amount)
    };
    let owner = parse(&child);
    let open = Instruction::open_token_account(payer(), owner, mint, TokenProgram::Token);
    let (further, [create, initialize]) = further_token_account(owner, mint, parse(program));
    let mut signature = Value::Null;
    for (kind, asset, amount, instructions) in [
        (RowKind::Deposit, COIN, 2 * SOL, vec![Instruction::transfer(payer(), owner, 2 * SOL)]),
        (
            RowKind::Deposit,
            &usdc,
            5 * USDC,
            vec![open.expect("an instruction"), tokens_to(associated(owner), 5 * USDC)],
        ),
        (RowKind::Held, &usdc, 3 * USDC, vec![create, initialize, tokens_to(further, 3 * USDC)]),
    ] {
        signature = pay(&node, &instructions);
        expected.add_mined(
            &signature,
            slot(&node, &signature),
            [ExpectedRow::new(kind, &child, asset, amount)],
        );
    }
    watched.event("deposit-held", &signature).await;

    // Each transfer pays the rent of its marker. The last one also creates a token account.
    let stranger = Address::from_bytes([1; 32]).to_string();
    for (kind, wallet, sides, asset, amount, rent) in [
        (RowKind::Sweep, "sol/7", [child.as_str(), &main], usdc.as_str(), 5 * USDC, 0),
        (RowKind::Withdrawal, "sol", [&main, &stranger], COIN, SOL, 0),
        (RowKind::Deposit, "sol", [&main, &child], COIN, SOL / 2, 0),
        (RowKind::Withdrawal, "sol", [&main, &stranger], &usdc, 25 * USDC, TOKEN_ACCOUNT_RENT),
    ] {
        let text = format!("{amount} base units of {asset}");
        let sent = backend.send(&transfer(wallet, &text, sides[1], &amount.to_string())).await;
        let paid = backend.reaches(&sent, TransferState::Final).await;
        let fee: u64 = paid.fee.expect("a fee").parse().expect("lamports");
        let costs = [(RowKind::Fee, fee), (RowKind::Rent, MARKER_LAMPORTS + rent)]
            .map(|(kind, cost)| ExpectedRow::new(kind, sides[0], COIN, -i128::from(cost)));
        let rows = ExpectedRow::pair(kind, sides, asset, amount.into()).into_iter();
        let rows = rows.take(if kind == RowKind::Withdrawal { 1 } else { 2 });
        let hash = paid.transaction_hash.into();
        expected.add_mined(&hash, slot(&node, &hash), rows.chain(costs));
    }

    let last = node.call("getSlot", &json!([{"commitment": "confirmed"}]));
    let books = expected.are_reconciled(&watched, last.as_u64().expect("a slot")).await;
    for (address, held) in [(&main, 0), (&child, 3 * USDC)] {
        assert_eq!(
            json!(books.balance(address, COIN)),
            node.call("testBalance", &json!([address]))
        );
        let spendable = node.call("testTokens", &json!([address, mint.to_string(), program]));
        assert_eq!(json!(books.balance(address, &usdc) - i128::from(held)), spendable);
    }
    assert!(
        watched.events("deposit-confirmed").iter().all(|it| it["transaction_hash"] != signature)
    );
    watched.is_quiet_up_to(&last).await;
}
