//! Whole files: each row is paid in the asset that it names, or the file is refused.

use quorate_policy::document::Document;

use crate::payouts::{Payout, PayoutOptions, derived_key, read};

pub(super) const ANN: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
pub(super) const BOB: &str = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";
const USDC: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
/// A token that the policy does not name.
const UNNAMED: &str = "0x6b175474e89094c44da98b954eedeac495271d0f";
const MINT: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
const AIRDROP: &str = "token_type,token_address,receiver,amount,id";

fn policy() -> Document {
    let base = include_str!("../../../../fuzz/seeds/tables-policy.toml");
    let policy = format!(
        r#"{base}
[[asset]]
chain = "ethereum:1"
asset = "erc20:{USDC}"
name = "USDC"
decimals = 6
[[asset]]
chain = "solana:mainnet"
asset = "spl:{MINT}"
name = "Dollar"
decimals = 6
[[wallet]]
id = "polygon"
key_id = "3333333333333333333333333333333333333333333333333333333333333333"
chain = "ethereum:137"
max_fee = "10000000000000000"
kinds = ["transfer"]
[[wallet]]
id = "btc"
key_id = "4444444444444444444444444444444444444444444444444444444444444444"
chain = "bitcoin:mainnet"
max_fee = "100000"
kinds = ["transfer"]
[[relayer]]
id = "polygon-relayer"
key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
wallets = ["polygon", "btc"]
retry_approvals = [{{ group = "treasury", min = 2 }}]
"#
    );
    Document::parse(policy.as_bytes()).expect("a valid policy")
}

/// Reads a file with the flags `--asset` and `--ignore-column`.
pub(super) fn payouts(file: &str, flags: &str) -> Result<Vec<Payout>, String> {
    let value = |flag| flags.split(' ').skip_while(|word| *word != flag).nth(1);
    let options = PayoutOptions {
        wallet: Some("eth"),
        batch: Some("may"),
        asset: value("--asset"),
        ignored_columns: &Vec::from_iter(value("--ignore-column").map(str::to_owned)),
        ..PayoutOptions::default()
    };
    let read = read(file.as_bytes(), &policy(), &options);
    read.map(|file| file.payouts).map_err(|error| error.to_string())
}

#[track_caller]
pub(super) fn assert_pays(file: &str, flags: &str, amounts: &[&str]) {
    let payouts = payouts(file, flags).expect(file);
    let stated = Vec::from_iter(payouts.iter().map(|payout| payout.stated_amount.as_str()));
    assert_eq!(stated, amounts, "{file}");
}

#[track_caller]
pub(super) fn assert_refused(file: &str, flags: &str, causes: &[&str]) {
    let error = payouts(file, flags).expect_err(file);
    assert!(causes.iter().all(|cause| error.contains(cause)), "{file}\n{error}");
}

#[test]
fn an_unread_column_with_an_address_or_a_symbol_refuses_the_file() {
    let cells = [
        USDC,
        UNNAMED,
        MINT,
        &USDC.replace('A', "a"),
        &USDC.replace("0x", ""),
        &format!("eth:{USDC}"),
        &format!("https://etherscan.io/token/{USDC}"),
        "0xA0b8…eB48",
        "USDC",
        "'usdc\u{200b}",
        "dollar",
        "usdt_erc20",
        "Tether",
        "PEPE",
        "usdc (erc20)",
    ];
    for cell in cells {
        let file = format!("Contract,to,amount\n,{ANN},0.5\n{cell},{BOB},20");
        assert_refused(&file, "--asset ETH", &["line 3", "--ignore-column Contract"]);
        assert_pays(&file, "--asset ETH --ignore-column contract", &["0.5 ETH", "20 ETH"]);
    }

    for file in [
        format!(",to,amount\n{USDC},{ANN},20"),
        format!("contract,to,Amount (ETH)\n{USDC},{ANN},20"),
        format!("contract,to,amount\n{UNNAMED},{ANN},20 ETH"),
        format!("contract,to,amount,asset\n{UNNAMED},{ANN},20,"),
        format!("contract,to,amount,asset\n{USDC},{ANN},20,ETH"),
        format!("token_address,to,amount,asset\n{UNNAMED},{ANN},20,ETH"),
        format!("payee account,to,amount,asset\n{BOB},{ANN},20,ETH"),
        format!("Net amount,to,amount,asset\n18,{ANN},20,ETH"),
        format!("decimals,to,amount,asset\n18,{ANN},20,ETH"),
        format!("ticker,to,amount\nPEPE,{ANN},20"),
        format!("TokenSymbol,to,amount\nPEPE,{ANN},20"),
        format!("crypto,to,amount\nPEPE,{ANN},20"),
        format!("memoText,to,amount\n7,{ANN},20"),
        format!("networkName,to,amount\nBase,{ANN},20"),
    ] {
        assert_refused(&file, "--asset ETH", &["line ", "--ignore-column"]);
    }

    let file = format!("receiver,address,amount\n{ANN},{UNNAMED},20");
    assert_refused(&file, "--asset ETH", &["line 2", "different addresses"]);
    let file = format!("receiver,address,amount\nexample.eth,{USDC},20");
    assert_refused(&file, "--asset ETH", &["line 2", "the token USDC"]);
}

#[test]
fn other_unread_columns_are_skipped() {
    let hash = format!("0x{}", "ab".repeat(32));
    for cell in ["C-2026-17", "Sol Garcia", "sol@example.com", "Salary in ETH", &hash] {
        assert_pays(&format!("extra,to,amount\n{cell},{ANN},2"), "--asset ETH", &["2 ETH"]);
    }

    let results = format!("recipient,amount,vouched_by,fee\n{ANN},2 USDC,nodes,0.001 ETH");
    assert_pays(&results, "", &["2 USDC"]);
    let file = format!("to,amount,asset,token_address\n{ANN},2,ETH,0x{}", "Ee".repeat(20));
    assert_pays(&file, "", &["2 ETH"]);
    let file = format!("to,amount,asset,ticker,chainId,contract\n{ANN},2,USDC,usdc,1,{USDC}");
    assert_pays(&file, "", &["2 USDC"]);
}

#[test]
fn ether_is_not_paid_in_the_coin_of_another_chain() {
    let file = |asset: &str| format!("wallet,to,amount,asset\npolygon,{ANN},20,{asset}");
    assert_refused(&file("ETH"), "", &["line 2", "ETH"]);
    for asset in ["pol", "native"] {
        assert_pays(&file(asset), "", &["20 POL"]);
    }
}

#[test]
fn a_column_that_is_read_cannot_be_ignored() {
    let file = format!("to,amount,asset\n{ANN},2,USDC");
    assert_refused(&file, "--asset ETH --ignore-column asset", &["cannot skip"]);
}

#[test]
fn every_spelling_of_a_token_has_the_same_idempotency_key() {
    let asset = format!("erc20:{USDC}");
    let key = derived_key("may", &["ethereum:1", &asset, ANN, ""]);
    let lower = USDC.to_lowercase();
    for cell in ["usdc", USDC, &lower, &asset, &asset.to_lowercase(), &format!("eth:{USDC}")] {
        for recipient in [ANN, &format!("eth:{ANN}")] {
            let file = format!("to,amount,token\n{recipient},2.5,{cell}");
            let payout = payouts(&file, "--asset ETH").expect(&file).remove(0);
            assert_eq!(payout.payment.amount, "2500000", "{file}");
            assert_eq!(payout.idempotency_key, key, "{file}");
        }
    }
}

#[test]
fn a_token_address_must_be_named_by_the_policy_and_agree_with_the_row() {
    for (amount, cell, cause) in [
        ("2", UNNAMED, "does not name token"),
        ("2", MINT, "invalid token"),
        ("2", format!("base:{USDC}").as_str(), "invalid token"),
        ("2 ETH", USDC, "names both"),
    ] {
        let file = format!("to,amount,asset\n{ANN},{amount},{cell}");
        assert_refused(&file, "--asset ETH", &["line 2", cause]);
    }
}

/// The format is described in the README and the help of github.com/bh2smith/safe-airdrop.
#[test]
fn files_of_csv_airdrop_are_read() {
    let file = format!("{AIRDROP}\nerc20,{USDC},{ANN},1.125,\nnative,,eth:{BOB},2,\n");
    for flags in ["", "--asset ETH", "--asset USDC"] {
        assert_pays(&file, flags, &["1.125 USDC", "2 ETH"]);
    }

    let file = format!("token_address,receiver,value\n{USDC},{ANN},1\n,{BOB},0.0002");
    assert_pays(&file, "", &["1 USDC", "0.0002 ETH"]);
    assert_refused(&file, "--asset USDC", &["line 3", "names both"]);

    for (row, cause) in [
        (format!("nft,{UNNAMED},{ANN},,42"), "NFT"),
        (format!("ERC1155,{USDC},{ANN},3,"), "NFT"),
        (format!(",{USDC},{ANN},1,42"), "NFT"),
        (format!("erc20,,{ANN},20,"), "no token address"),
        (format!("native,{USDC},{ANN},20,"), "names both"),
        (format!("erc20,{UNNAMED},{ANN},20,"), "does not name token"),
        (format!("native,,{ANN},\"1,250\","), "ambiguous"),
    ] {
        assert_refused(&format!("{AIRDROP}\n{row}"), "--asset ETH", &["line 2", cause]);
    }
}

#[test]
fn a_payment_link_must_agree_with_its_row() {
    let file = |amount| format!("to,amount\nethereum:{ANN}@1?value=2e18,{amount}");
    assert_pays(&file("2 ETH"), "", &["2 ETH"]);
    for amount in ["3 ETH", "2 USDC"] {
        assert_refused(&file(amount), "", &["line 2"]);
    }
    assert_refused(&format!("to,amount\nethereum:{ANN}@10,2 ETH"), "", &["line 2"]);
}
