use quorate_policy::{
    chain::Chain,
    solana::{
        TokenProgram, assemble, associated_token_account,
        attempt::{SolanaOptions, solana_reclaim},
        build::NONCE_ACCOUNT_LAMPORTS,
        marker::{MARKER_LAMPORTS, Marker},
    },
};
use serde_json::Value;

use super::*;
use crate::{
    balances::{BalanceReader, BlockRef},
    changes::describe,
    fixtures,
    rpc::scripted,
    settings::ChainSettings,
};

const OWN: Address = Address::Solana([1; 32]);
const CHILD: Address = Address::Solana([2; 32]);
const OTHER: Address = Address::Solana([3; 32]);
const SPARE: Address = Address::Solana([4; 32]);
const MINT: Address = Address::Solana([5; 32]);
const TOKEN: Asset = Asset::SplMint([5; 32]);

/// An account with its lamports before and after a transaction.
type Lamports = (Address, u64, u64);
/// The index and owner of a token account, and its balance before and after if it exists.
type Tokens = (usize, Address, Option<u64>, Option<u64>);

fn associated(owner: Address) -> Address {
    associated_token_account(&owner, &MINT, TokenProgram::Token2022).unwrap()
}

fn marker() -> (Marker, Address) {
    let marker = Marker::of(&fixtures::transfer());
    let address = marker.address(OWN).unwrap();
    (marker, address)
}

fn endpoint(
    script: impl Fn(&str, &Value) -> Value + Send + Sync + 'static,
) -> (Endpoint, ChainSettings) {
    let (settings, endpoints) =
        scripted::chain("solana:localnet", &[1_000], move |_, method, params| {
            let answer = script(method, params);
            let field = if answer.get("code").is_some() { "error" } else { "result" };
            scripted::reply(200, json!({field: answer}).to_string())
        });
    (endpoints.iter().next().unwrap().clone(), settings)
}

/// Reads a block whose transaction the first account signs, for a fee of 5 lamports.
async fn read(
    lamports: &[Lamports],
    tokens: &[Tokens],
    times: [Option<u64>; 2],
) -> Result<Block, RpcError> {
    // Only the marker's seed matters in the message.
    let options = SolanaOptions { blockhash: [7; 32], unit_limit: 1_000, unit_price: 0 };
    let wire = assemble(&solana_reclaim(OWN, &[marker().0], options).unwrap(), &[9; 64]);
    read_entries(&[entry(lamports, tokens)], wire, times).await
}

fn entry(lamports: &[Lamports], tokens: &[Tokens]) -> Value {
    let key =
        |(index, it): (usize, &Lamports)| json!({"pubkey": it.0.to_string(), "signer": index == 0});
    let token_balances = |amount: fn(&Tokens) -> Option<u64>| -> Value {
        let balance = |it: &Tokens| {
            let amount = json!({"amount": amount(it)?.to_string()});
            let (mint, owner) = (MINT.to_string(), it.1.to_string());
            Some(
                json!({"accountIndex": it.0, "mint": mint, "owner": owner, "uiTokenAmount": amount}),
            )
        };
        tokens.iter().filter_map(balance).collect()
    };
    let meta = json!({
        "fee": 5,
        "preBalances": Vec::from_iter(lamports.iter().map(|it| it.1)),
        "postBalances": Vec::from_iter(lamports.iter().map(|it| it.2)),
        "preTokenBalances": token_balances(|it| it.2),
        "postTokenBalances": token_balances(|it| it.3),
    });
    let keys = Vec::from_iter(lamports.iter().enumerate().map(key));
    let transaction =
        json!({"signatures": [bs58::encode([9; 64]).into_string()], "accountKeys": keys});
    json!({"transaction": transaction, "meta": meta, "version": "legacy"})
}

/// Reads a block at an endpoint that gives these bytes for every transaction.
async fn read_entries(
    entries: &[Value],
    wire: Vec<u8>,
    times: [Option<u64>; 2],
) -> Result<Block, RpcError> {
    read_with(entries, json!({"transaction": [BASE64.encode(&wire), "base64"]}), times).await
}

/// Reads a block at an endpoint that gives this answer to `getTransaction`.
async fn read_with(
    entries: &[Value],
    answer: Value,
    times: [Option<u64>; 2],
) -> Result<Block, RpcError> {
    let block = json!({
        "blockhash": MINT.to_string(), "previousBlockhash": MINT.to_string(), "parentSlot": 8,
        "blockTime": times[0], "transactions": entries,
    });
    let (endpoint, _) = endpoint(move |method, params| match method {
        "getBlock" => {
            assert_eq!(params[1]["maxSupportedTransactionVersion"], 255);
            block.clone()
        }
        "getBlockTime" => json!(times[1]),
        _ => answer.clone(),
    });
    let directory =
        fixtures::directory_of("solana:localnet", &[(OWN, "hot"), (CHILD, "hot/1")], &[TOKEN]);
    SolanaBlocks::new(endpoint).block(9, &directory).await
}

async fn changes(lamports: &[Lamports], tokens: &[Tokens]) -> String {
    let names = [
        (OWN, "own"),
        (CHILD, "child"),
        (OTHER, "other"),
        (SPARE, "spare"),
        (marker().1, "marker"),
        (associated(OTHER), "account"),
    ];
    describe(&read(lamports, tokens, [Some(1), None]).await.unwrap(), &names).join(", ")
}

#[tokio::test(start_paused = true)]
async fn a_deposit_keeps_its_released_id_and_needs_its_blocks_time() {
    let deposit = [(OTHER, 100, 25), (OWN, 0, 70)];
    assert_eq!(changes(&deposit, &[]).await, "own 70 Transfer other #0");
    let block = read(&deposit, &[], [None, Some(3)]).await.unwrap();
    // From Python's `json`, `hashlib` and solders.
    let id = "0de4f12c9664ff9c2781c406f653ded2619afb3e9e1d20469b10c0c42a4479d1";
    assert_eq!(hex::encode(block.movements[0].id(Chain::SolanaLocalnet)), id);
    assert_eq!(block.time_ms, 3_000);
    let error = read(&deposit, &[], [None, None]).await.unwrap_err();
    assert!(error.to_string().contains("block 9 has no time"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn lamports_are_divided_into_fee_rent_and_transfers() {
    const START: u64 = 9_000_000;
    let sysvar = (address("SysvarRecentB1ockHashes11111111111111111111").unwrap(), 1, 1);
    let (locked, nonce) = ((marker().1, 0, MARKER_LAMPORTS), (SPARE, 0, NONCE_ACCOUNT_LAMPORTS));
    let rent = (address("SysvarRent111111111111111111111111111111111").unwrap(), 1, 1);
    // The rent of 80 bytes at the 5,080 lamports a byte of SIMD-0437.
    let cheaper = (SPARE, 0, 1_056_640);
    let own = |spent: u64| (OWN, START, START.checked_sub(spent).unwrap());
    for (lamports, expected) in [
        (vec![own(5)], ""),
        (
            vec![own(890_955), locked, (CHILD, 0, 70)],
            ", own -890880 Rent marker, own -70 Transfer child, child 70 Transfer own #1",
        ),
        (vec![own(890_885), (OTHER, 0, MARKER_LAMPORTS)], ", own -890880 Transfer other"),
        (vec![(OWN, 5, 890_880), (marker().1, MARKER_LAMPORTS, 0)], ", own 890880 Rent marker"),
        (vec![own(1_447_685), nonce, sysvar], ", own -1447680 Rent spare"),
        (vec![own(1_447_685), nonce], ", own -1447680 Transfer spare"),
        (vec![own(1_056_645), cheaper, sysvar, rent], ", own -1056640 Rent spare"),
        (vec![own(1_056_645), cheaper, sysvar], ", own -1056640 Transfer spare"),
        (
            vec![own(1_447_686), (SPARE, 0, 1_447_681), sysvar, rent],
            ", own -1447681 Transfer spare",
        ),
        (vec![own(15), (OTHER, 9, 0), (SPARE, 0, 12), (MINT, 0, 7)], ", own -10 Transfer"),
    ] {
        assert_eq!(changes(&lamports, &[]).await, format!("own -5 Fee{expected}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_payment_has_rent_and_a_withheld_fee_apart() {
    let lamports = [(OWN, 100, 65), (associated(OWN), 30, 30), (associated(OTHER), 0, 30)];
    assert_eq!(
        changes(&lamports, &[(1, OWN, Some(100), Some(0)), (2, OTHER, None, Some(99))]).await,
        "own -5 Fee, own -30 Rent account, own -99 token Transfer other, own -1 token Transfer"
    );
    let lamports = [(OWN, 5, 30), (SPARE, 30, 0)];
    assert_eq!(
        changes(&lamports, &[(1, OWN, Some(0), None)]).await,
        "own -5 Fee, own 30 Rent spare"
    );
}

#[tokio::test(start_paused = true)]
async fn tokens_outside_the_associated_account_are_unspendable() {
    let lamports =
        [(OTHER, 5, 0), (associated(OTHER), 1, 1), (associated(OWN), 1, 1), (SPARE, 1, 1)];
    for (after, expected) in [
        ([2, 18, 10], "own 8 token Transfer other #0"),
        ([2, 10, 18], "own 8 token Unspendable other #0"),
        ([2, 15, 13], "own 3 token Unspendable other #0, own 5 token Transfer other"),
        ([10, 14, 6], "own -4 token Unspendable, own 4 token Transfer"),
        ([13, 7, 10], "own -3 token Transfer other"),
    ] {
        let accounts = (1..).zip([OTHER, OWN, OWN]).zip(after);
        let tokens =
            Vec::from_iter(accounts.map(|((index, owner), it)| (index, owner, Some(10), Some(it))));
        assert_eq!(changes(&lamports, &tokens).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_malformed_transaction_is_not_credited_and_costs_no_other() {
    let lamports = [(OTHER, 100, 25), (OWN, 0, 70), (associated(OWN), 1, 1)];
    let sound = entry(&[(OTHER, 100, 92), (CHILD, 0, 3)], &[]);
    for path in [
        "/transaction/signatures/0",
        "/transaction/accountKeys/0/pubkey",
        "/transaction/accountKeys/0/signer",
        "/meta/fee",
        "/meta/preBalances/1",
        "/meta/preTokenBalances",
        "/meta/preTokenBalances/0/mint",
        "/meta/preTokenBalances/0/owner",
        "/meta/preTokenBalances/0/uiTokenAmount/amount",
    ] {
        for value in [Value::Null, json!(1e30), json!("9".repeat(100))] {
            let mut odd = entry(&lamports, &[(2, OWN, Some(900), Some(901))]);
            *odd.pointer_mut(path).unwrap() = value;
            let block = read_entries(&[odd, sound.clone()], vec![], [Some(1); 2]).await.unwrap();
            assert_eq!(describe(&block, &[(CHILD, "child")]), ["child 3 Transfer ? #0"], "{path}");
            let [unreadable] = &block.unreadable[..] else { panic!("{path}: {block:?}") };
            assert_eq!((unreadable.position, &unreadable.addresses), (0, &[OWN].into()));
            assert_eq!(unreadable.id.is_some(), !path.contains("signatures"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outflow_is_reported_whatever_is_unreadable() {
    use MovementKind::{Opaque, Transaction};
    let (known, unknown) = ([&[1][..], &[9; 100]].concat(), vec![0x82; 100]);
    for (path, value, wire, expected) in [
        ("/version", json!(2), &unknown, (Transaction, false, 0)),
        ("/version", json!(0), &unknown, (Opaque, false, 1)),
        ("/meta", json!({}), &known, (Transaction, true, 1)),
        ("/meta", json!({}), &unknown, (Opaque, false, 1)),
    ] {
        let mut theft = entry(&[(OWN, 100, 25), (OTHER, 0, 70)], &[]);
        *theft.pointer_mut(path).unwrap() = value;
        let block = read_entries(&[theft], wire.clone(), [Some(1); 2]).await.unwrap();
        let [outflow] = &block.movements[..] else { panic!("{path}: {block:?}") };
        assert_eq!((outflow.kind, outflow.exact.is_some(), block.unreadable.len()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_signed_transaction_is_a_fault_of_the_endpoint() {
    let read = async |version: Value, answer: &Value| {
        let mut theft = entry(&[(OWN, 100, 25), (OTHER, 0, 70)], &[]);
        theft["version"] = version;
        let block = read_with(&[theft], answer.clone(), [Some(1); 2]).await;
        block.ok().map(|block| block.movements[0].kind)
    };
    let error = |code: i64| json!({"code": code, "message": "failed"});
    for answer in [Value::Null, json!(7), error(-32011), error(-32602), error(-32603)] {
        assert_eq!(read(json!("legacy"), &answer).await, None, "{answer}");
        assert_eq!(read(json!(2), &answer).await, Some(MovementKind::Transaction), "{answer}");
    }
    assert_eq!(read(json!(1), &error(-32015)).await, Some(MovementKind::Opaque));
}

#[tokio::test(start_paused = true)]
async fn missing_balances_are_a_fault_of_the_endpoint_if_they_may_matter() {
    let token_program = address(TOKEN_PROGRAMS[0].0).unwrap();
    for (account, version, is_read) in [
        (OWN, json!("legacy"), false),
        (token_program, json!("legacy"), false),
        (SPARE, json!(0), false),
        (SPARE, json!("legacy"), true),
        (OWN, json!(2), true),
    ] {
        let mut odd = entry(&[(OTHER, 100, 95), (account, 1, 1)], &[]);
        (odd["meta"], odd["version"]) = (Value::Null, version);
        let block = read_entries(&[odd], vec![], [Some(1); 2]).await;
        assert_eq!(block.is_ok(), is_read, "{account}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_block_without_any_readable_transaction_is_refused() {
    let mut entries = vec![json!({"meta": {}}); 100];
    let error = read_entries(&entries, vec![], [Some(1); 2]).await.unwrap_err();
    assert!(error.to_string().contains("no transaction of block 9 is readable"), "{error}");
    entries.push(entry(&[(OTHER, 100, 95)], &[]));
    assert_eq!(read_entries(&entries, vec![], [Some(1); 2]).await.unwrap().unreadable.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_reading_is_final_and_has_no_amount_for_an_unknown_mint() {
    let (endpoint, settings) = endpoint(|_, params| {
        assert_eq!(params[1]["commitment"], FINALIZED);
        let account = |name: &Value| {
            let data = match address(name.as_str().unwrap()).unwrap() {
                OWN | MINT => Vec::new(),
                it if it == associated(OWN) => {
                    [&[5; 32][..], &[1; 32], &8_u64.to_le_bytes()].concat()
                }
                _ => return Value::Null,
            };
            json!({"lamports": 7, "owner": TOKEN_PROGRAMS[1].0, "data": [BASE64.encode(data), "base64"]})
        };
        json!({"context": {"slot": 20}, "value": Value::from_iter(params[0].as_array().unwrap().iter().map(account))})
    });
    let (reader, at) =
        (BalanceReader::new(endpoint.clone(), &settings), BlockRef { height: 1, hash: None });
    let pairs =
        [(OWN, Asset::SplMint([6; 32])), (OWN, Asset::Native), (OWN, TOKEN), (CHILD, TOKEN)];
    let reading = reader.read(&pairs, &at).await.unwrap();
    assert_eq!(reading.amounts, [None, Some(7.into()), Some(8.into()), Some(Amount::ZERO)]);
    assert_eq!((reading.heights, endpoint.stats().calls), (20..=20, 2));
    reader.read(&pairs[1..], &at).await.unwrap();
    assert_eq!(endpoint.stats().calls, 3);
}
