//! Sweeps on anvil.

use alloy_primitives::keccak256;
use quorate_client::{Transfer, TransferState};
use quorate_founding::sample::INITIATOR;
use serde_json::{Value, json};

use super::{Fixture, WalletSpec, number};
use crate::{
    chain_services::chain_tables,
    providers::chain::{ERC20, EVM_PAYER, LOCAL, TestChain},
    verbs::{ok, quorate},
};

pub(super) const TAXED: &str = "0x7171717171717171717171717171717171717171";
const BLOCKED: &str = "0x2222222222222222222222222222222222222222";
const GWEI: u128 = 1_000_000_000;
pub(super) const ETHER: u128 = GWEI * GWEI;
pub(super) const USDC: u64 = 1_000_000;
const MAX_FEE: u128 = ETHER / 20;

/// Returns the fixture, its chain and the chain's tables; `None` if the test has to be skipped.
pub(super) async fn create(top_up_limit: u64) -> Option<(Fixture, TestChain, String)> {
    create_with(top_up_limit, "").await
}

/// Like [`create`], with more tables in the policy.
async fn create_with(top_up_limit: u64, more_tables: &str) -> Option<(Fixture, TestChain, String)> {
    let tokens = [(&*format!("erc20:{ERC20}"), "USDC"), (&*format!("erc20:{TAXED}"), "TAX")];
    let chain = TestChain::start(LOCAL).await?;
    let (max_fee, tokens) = (&MAX_FEE.to_string(), Some(("erc20_transfer", &tokens[..])));
    let spec = WalletSpec { chain: LOCAL, scheme: "ecdsa", max_fee, tokens, top_up_limit };
    let fixture = Fixture::create_with(&spec, more_tables).await;
    chain.anvil().set_coins(&fixture.main, ETHER).await.expect("anvil");
    let tables = chain_tables(LOCAL, &chain.url(), "replace_after = \"2s\"\ncancel_after = \"2s\"");
    Some((fixture, chain, tables))
}

async fn set_base_fee(chain: &TestChain, gwei: u128) {
    chain.call("anvil_setNextBlockBaseFeePerGas", json!([format!("{:#x}", gwei * GWEI)])).await;
    chain.call("evm_mine", json!([])).await;
}

/// Returns code that logs a transfer of 99% of the amount, and returns 2^100 from every call.
fn taxed_token() -> String {
    let topic = hex::encode(keccak256("Transfer(address,address,uint256)"));
    format!("0x60646024350460243503600052600435337f{topic}60206000a3600160641b60005260206000f3")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for final blocks"]
async fn caps_follow_the_fee_and_a_repeat_finds_the_first_sweep() {
    let Some((mut fixture, chain, tables)) = create(10_u64.pow(16)).await else { return };
    let anvil = chain.anvil();
    chain.call("anvil_setCode", json!([TAXED, taxed_token()])).await;

    // Without a relayer there is no quote.
    anvil.set_coins(&fixture.address(0).await, ETHER).await.expect("anvil");
    let unquoted = fixture.send(0, "0.5 ETH", "unquoted");
    assert_eq!(number(&unquoted["fee_cap"]), MAX_FEE);
    fixture.start_relayer(&tables);
    fixture.is_paid(&unquoted).await;

    let child = fixture.address(1).await;
    anvil.set_coins(&child, ETHER).await.expect("anvil");
    anvil.set_tokens(ERC20, &fixture.address(2).await, 70 * USDC).await.expect("anvil");
    let send_all = || {
        [(1, "all", "coins"), (2, "all usdc", "tokens"), (3, "100 TAX", "taxed")]
            .map(|(child, amount, key)| fixture.send(child, amount, key))
    };
    let first = send_all();
    let cap = number(&first[0]["fee_cap"]);
    // Anvil suggests a tip of 1 gwei, and its base fee falls from 1 gwei.
    assert!((5 * 21_000 * GWEI..=10 * 21_000 * GWEI).contains(&cap), "{cap}");
    assert_eq!(number(&first[0]["amount"]), ETHER - cap);
    assert_eq!(first[1]["amount_text"], "70 USDC");
    assert!(number(&first[2]["fee_cap"]) < MAX_FEE / 10);
    let fee: u128 = fixture.is_paid(&first[0]).await.fee.expect("a fee").parse().expect("wei");
    assert_eq!(chain.coins(&child).await, cap - fee);
    assert_eq!(fixture.is_paid(&first[1]).await.amount_received, None);
    assert_eq!(chain.tokens(&fixture.main).await, 70 * USDC);
    fixture.is_paid(&first[2]).await;
    let top_ups = fixture.transfers_of("gas").await;
    assert_eq!(top_ups.len(), 2);
    assert!(
        top_ups.iter().all(|it| it.fee_cap.parse::<u128>().expect("wei") <= 10 * 21_000 * GWEI)
    );
    assert!(!fixture.relayer_log().contains("transfer blocked"), "{}", fixture.relayer_log());

    anvil.set_coins(&child, 2 * ETHER).await.expect("anvil");
    set_base_fee(&chain, 50).await;
    let again = send_all();
    assert_eq!(
        again.each_ref().map(|it| &it["transfer_id"]),
        first.each_ref().map(|it| &it["transfer_id"])
    );
    assert_eq!(
        [&again[2]["amount_received"], &again[2]["amount_received_text"]],
        ["99000000", "99 TAX"]
    );
    let logged = async || {
        let search = ["audit", "search", "--log", "audit", "--text", "99 TAX", "--json"];
        let found = ok(&quorate(&fixture.cluster.layout().coordinator(), &search));
        found["entries"][0]["details"]["amount_received"] == "99000000"
    };
    fixture.watcher.until("the audit entry", logged).await;

    // Concurrent calls may get different quotes.
    let key = cli::people::read_key(&fixture.cluster.layout().initiator_key()).expect("a key");
    let transfer = Transfer::new("deposits/1", "all", "", "concurrent", INITIATOR);
    let send = || fixture.client.send_transfer(&transfer, &key);
    let (one, two) = tokio::join!(send(), send());
    assert_eq!(one.expect("a sweep").id, two.expect("a sweep").id);

    let stated = ["--wallet", "deposits/0", "--amount", "all", "--idempotency-key", "unquoted"];
    assert_eq!(fixture.run(&stated).status.code(), Some(8));
    let withdrawal = fixture.run(&["--wallet", "deposits", "--amount", "all", "--to", BLOCKED]);
    assert!(String::from_utf8_lossy(&withdrawal.stdout).contains("only a sweep"), "{withdrawal:?}");
    let empty = fixture.run(&["--wallet", "deposits/4", "--amount", "all"]);
    assert!(
        String::from_utf8_lossy(&empty.stdout).contains("nothing is left to send"),
        "{empty:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a relayer"]
async fn a_top_up_outlasts_its_delay() {
    let delayed = "[[rule]]\nid = 'slow-gas'\neffect = 'allow'\ndelay = '48h'\n\
        match = { wallet = 'deposits', kind = 'transfer', to = 'allowlist', initiator = 'gas' }\n";
    let Some((mut fixture, chain, tables)) = create_with(10_u64.pow(16), delayed).await else {
        return;
    };
    fixture.start_relayer(&tables);
    chain.anvil().set_tokens(ERC20, &fixture.address(0).await, USDC).await.expect("anvil");

    let sweep = fixture.send(0, "1 USDC", "delayed");
    fixture.until(&sweep, |it| it.problem.as_deref() == Some("top_up_failed")).await;
    let top_ups = fixture.transfers_of("gas").await;
    assert_eq!(Vec::from_iter(top_ups.iter().map(|it| it.state)), [TransferState::Waiting]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a relayer"]
async fn a_denied_top_up_is_named_as_the_obstacle() {
    let Some((mut fixture, chain, tables)) = create(1).await else { return };
    fixture.start_relayer(&tables);
    chain.anvil().set_tokens(ERC20, &fixture.address(0).await, USDC).await.expect("anvil");
    let sweep = fixture.send(0, "1 USDC", "denied");
    let status = fixture.until(&sweep, |it| it.problem.as_deref() == Some("top_up_failed")).await;
    assert!(
        status.next_step.contains("top-up rule") && !status.next_step.contains("Fund"),
        "{status:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for cancellations"]
async fn an_outpriced_top_up_or_sweep_gives_up_its_nonce() {
    let Some((mut fixture, chain, tables)) = create(10_u64.pow(17)).await else { return };
    fixture.start_relayer(&tables);
    let anvil = chain.anvil();
    anvil.set_coins(&fixture.address(0).await, ETHER).await.expect("anvil");
    anvil.set_tokens(ERC20, &fixture.address(1).await, USDC).await.expect("anvil");
    anvil.set_mining(false).await.expect("anvil");
    let stuck = fixture.send(0, "0.1 ETH", "stuck");
    fixture.until(&stuck, |it| it.state == TransferState::Sent).await;
    let flags =
        ["--idempotency-key", "unfunded", "--fee-cap", &MAX_FEE.to_string(), "--until", "approved"];
    let unfunded =
        ok(&fixture.run(&[&["--wallet", "deposits/1", "--amount", "1 USDC"], &flags[..]].concat()));
    let is_sent =
        async || fixture.transfers_of("gas").await.iter().any(|it| it.state == TransferState::Sent);
    fixture.watcher.until("the top-up is sent", is_sent).await;

    // Every block has a base fee far above both caps.
    let keep_fees_high = async {
        loop {
            set_base_fee(&chain, 40).await;
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        }
    };
    let both_are_paid = async {
        fixture.until(&stuck, |it| it.problem.as_deref() == Some("fee_above_cap")).await;
        // The open sweep still spends this balance.
        assert_eq!(
            fixture.run(&["--wallet", "deposits/0", "--amount", "all"]).status.code(),
            Some(8)
        );
        // The wallet's shared quote may still be from before the rise.
        let next = ["--wallet", "deposits/0", "--amount", "0.5 ETH", "--fee-cap", "0.01 ETH"];
        fixture.is_paid(&ok(&fixture.run(&[&next[..], &["--until", "approved"]].concat()))).await;
        fixture.is_paid(&unfunded).await;
    };
    tokio::select! {
        () = both_are_paid => {}
        never = keep_fees_high => never,
    }
    let top_ups = fixture.transfers_of("gas").await;
    assert_eq!(top_ups.last().and_then(|it| it.problem.as_deref()), Some("cancelled"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for final blocks"]
async fn the_sweeper_follows_the_books() {
    let Some((mut fixture, chain, tables)) = create(10_u64.pow(16)).await else { return };
    let thresholds = ["0.000001 ETH", "10 USDC"];
    let pass = fixture.sweep(&thresholds, &[]);
    assert_eq!(pass["wallets_without_rows"], json!(["deposits"]));
    fixture.block(BLOCKED);
    chain.anvil().set_coins(BLOCKED, 2 * ETHER).await.expect("anvil");
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;
    // Coins; coins and tokens; tokens; too few tokens; coins below the fee; block-listed coins.
    for (child, from, wei, tokens) in [
        (0, EVM_PAYER, ETHER, 0),
        (1, EVM_PAYER, ETHER, 20 * USDC),
        (2, EVM_PAYER, 0, 30 * USDC),
        (3, EVM_PAYER, 0, 10 * USDC),
        (4, EVM_PAYER, 50_000 * GWEI, 0),
        (5, BLOCKED, ETHER, 0),
    ] {
        let to = fixture.address(child).await;
        if tokens > 0 {
            chain.pay(&to, tokens).await;
        }
        if wei > 0 {
            chain
                .call(
                    "eth_sendTransaction",
                    json!([{"from": from, "to": to, "value": format!("{wei:#x}")}]),
                )
                .await;
        }
    }
    let usdc = format!("erc20:{ERC20}");
    fixture.books_show("native", |wei| wei > 3 * ETHER).await;
    fixture.books_show(&usdc, |units| units == u128::from(60 * USDC)).await;
    let planned = fixture.sweep(&thresholds, &["--dry-run"]);
    assert_eq!(planned["skipped"], json!({"marked": 1, "tokens_first": 1, "fee_too_high": 1}));
    assert_eq!(
        planned["skipped_addresses"],
        json!({"marked": ["deposits/5"], "tokens_first": ["deposits/1"], "fee_too_high": ["deposits/4"]})
    );
    let text = fixture.run_as_text(&[&["sweep", "--dry-run", "--over"], &thresholds[..]].concat());
    let text = String::from_utf8_lossy(&text.stdout);
    assert!(text.contains("deposits/4") && text.contains("deposits/5"), "{text}");
    assert!(fixture.transfers_of(INITIATOR).await.is_empty());

    let first = fixture.sweep(&thresholds, &[]);
    let senders = |pass: &Value| {
        let sweeps = pass["sweeps"].as_array().expect("sweeps").iter();
        Vec::from_iter(sweeps.map(|it| it["wallet"].as_str().expect("a wallet").to_owned()))
    };
    assert_eq!(senders(&first), ["deposits/1", "deposits/2", "deposits/0"]);
    assert_eq!(senders(&planned), senders(&first));
    assert_eq!(fixture.sweep(&thresholds, &["--wallet", "deposits"])["sweeps"], json!([]));
    assert_eq!(fixture.are_paid(&first).await[..2], ["deposits/1 20 USDC", "deposits/2 30 USDC"]);
    fixture.books_show(&usdc, |units| units == u128::from(10 * USDC)).await;

    // The coins of the second address follow its tokens. A sweep's remainder stays.
    let second = fixture.sweep(&thresholds, &[]);
    assert!(senders(&second).contains(&"deposits/1".to_owned()), "{second}");
    fixture.are_paid(&second).await;
    fixture.books_show("native", |wei| wei < ETHER + ETHER / 100).await;
    // The third address's unused gas may be worth a sweep in either pass, because the base fee falls
    // with every block.
    let swept = [senders(&second), senders(&fixture.sweep(&thresholds, &[]))].concat();
    assert!(swept == ["deposits/1"] || swept == ["deposits/1", "deposits/2"], "{swept:?}");
    assert_eq!(chain.coins(&fixture.address(5).await).await, ETHER);

    for (flags, code) in [(["--over", "5"], 2), (["--over", "5 DOGE"], 3)] {
        assert_eq!(fixture.run(&[&["sweep"], &flags[..]].concat()).status.code(), Some(code));
    }
    let shown = quorate(fixture.cluster.layout().root(), &["transfer", "balances"]);
    assert!(
        String::from_utf8_lossy(&shown.stdout).contains("60 USDC  of which 10 USDC"),
        "{shown:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for final blocks"]
async fn a_broken_token_holds_up_no_coins_and_stale_books_release_no_new_deposit() {
    let Some((mut fixture, chain, tables)) = create(10_u64.pow(16)).await else { return };
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;
    let to = fixture.address(0).await;
    let deposit = json!([{"from": EVM_PAYER, "to": to, "value": format!("{ETHER:#x}")}]);
    chain.pay(&to, 20 * USDC).await;
    chain.call("eth_sendTransaction", deposit.clone()).await;
    fixture.books_show("native", |wei| wei == ETHER).await;
    fixture.watcher.process.crash().expect("a running watcher");

    // Every call to the token reverts.
    chain.call("anvil_setCode", json!([ERC20, "0x60006000fd"])).await;
    let pass = fixture.run(&["sweep", "--dry-run", "--over", "0.1 ETH", "10 USDC"]);
    let pass: Value = serde_json::from_slice(&pass.stdout).expect("JSON");
    assert_eq!(pass["sweeps"][0]["asset"], "native", "{pass}");

    fixture.is_paid(&fixture.send(0, "all", "manual")).await;
    chain.call("eth_sendTransaction", deposit).await;
    chain.call("evm_mine", json!([])).await;
    let pass = fixture.sweep(&["0.1 ETH"], &[]);
    assert_eq!(pass["skipped"], json!({"already_swept": 1}), "{pass}");
}
