//! Replacements, raised limits, and the charges of batches that only the hook can approve.

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address, U256};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::party::channel::{Decline, Item, Scheme};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::device::{Device, decline};
use crate::program::{Installation, Server};
use crate::replicas;
use crate::review::limits;

const TOKEN: Address = Address::repeat_byte(0x11);
const UNLISTED: Address = Address::repeat_byte(0x33);
const COUNTER: &str = "ethereum:11155111/native/1d";
const FEE: u64 = 10;

/// Sets limits of 1,000 wei, with a ceiling of 5,000, and of 1 USD. The hook approves everything.
async fn installation(hook_settings: &str) -> Installation {
    let installation = Installation::new().await;
    let url = &installation.services.url;
    installation.configure(&format!(
        "[hook]\nurl = '{url}/hook'\n{hook_settings}
        [[limit]]\nchain = 'ethereum:11155111'\nasset = 'native'\namount = '1000'\nceiling = '5000'\nwindow = '1d'
        [[limit]]\nchain = 'ethereum:11155111'\nasset = 'erc20:{TOKEN}'\namount = '1 USD'\nwindow = '1d'
        [[asset]]\nchain = 'ethereum:11155111'\nasset = 'erc20:{TOKEN}'\nname = 'USD'\ndecimals = 2"
    ));
    raise(&installation, &Value::Null);
    installation
}

fn raise(installation: &Installation, limits: &Value) {
    installation.services.state().hook_answer = json!({"approve": true, "limits": limits});
}

/// Builds a payment whose value and fee add up to `total`.
fn payment(nonce: u64, total: u64) -> TxEip1559 {
    TxEip1559 {
        chain_id: 11_155_111,
        nonce,
        gas_limit: FEE,
        max_fee_per_gas: 1,
        to: Address::repeat_byte(7).into(),
        value: U256::from(total - FEE),
        ..TxEip1559::default()
    }
}

fn unknown_call(nonce: u64, total: u64) -> TxEip1559 {
    TxEip1559 { input: [1, 2, 3, 4].into(), ..payment(nonce, total) }
}

fn approval(nonce: u64, token: Address, amount: U256, suffix: &[u8]) -> TxEip1559 {
    let spender = Address::repeat_byte(7).into_word();
    let input =
        [&[0x09, 0x5e, 0xa7, 0xb3], spender.as_slice(), &amount.to_be_bytes::<32>(), suffix];
    TxEip1559 { to: token.into(), input: input.concat().into(), ..payment(nonce, FEE) }
}

async fn sign(device: &Device, server: &Server, transaction: TxEip1559) -> Result<(), Decline> {
    let preimage = transaction.encoded_for_signing();
    let key = hex::encode(Sha256::digest(&preimage));
    let item = Item::new(Scheme::EcdsaKeccak256, DerivationPath::new([]).unwrap(), preimage);
    let result = device.sign(server, &key, item).await;
    if result.is_ok() { Ok(()) } else { Err(decline(result)) }
}

#[track_caller]
fn exceeded(result: Result<(), Decline>) -> String {
    let Err(Decline::LimitExceeded(text)) = result else { panic!("{result:?}") };
    text
}

#[tokio::test]
#[ignore = "slow: two servers on PostgreSQL"]
async fn replicas_charge_a_nonce_once_and_raise_a_limit_for_one_request() {
    let Some(database) = quorate_testkit::postgres::database() else { return };
    let installation = installation("undecoded = 'hook'").await;
    installation.write_secret("database.url", &database);
    installation.write_secret("vault.url", &quorate_testkit::postgres::database().unwrap());
    installation
        .configure("[database]\nurl_file = 'database.url'\n[vault]\nurl_file = 'vault.url'");
    let first = &replicas::start(&installation, "a").await;
    let second = &replicas::start(&installation, "b").await;
    let (device, _) = &Device::with_wallet(&installation, first, Purpose::Ecdsa).await;

    exceeded(sign(device, first, unknown_call(0, 1001)).await);
    sign(device, first, unknown_call(0, 600)).await.unwrap();
    sign(device, second, payment(0, 700)).await.unwrap();
    sign(device, first, approval(0, TOKEN, U256::from(60), &[])).await.unwrap();
    exceeded(sign(device, second, payment(1, 301)).await);
    let remaining = limits(first, device).await;
    assert_eq!([&remaining[0]["remaining"], &remaining[1]["remaining"]], ["300", "40"]);

    raise(&installation, &json!({COUNTER: "3000"}));
    exceeded(sign(device, first, payment(1, 2301)).await);
    sign(device, first, payment(1, 2300)).await.unwrap();

    // Without a raise, a repeat is signed, and a replacement only within the usual limit.
    raise(&installation, &Value::Null);
    sign(device, second, payment(1, 2300)).await.unwrap();
    exceeded(sign(device, second, payment(1, 301)).await);
    sign(device, second, payment(1, 300)).await.unwrap();
    exceeded(sign(device, second, payment(2, FEE)).await);

    raise(&installation, &json!({COUNTER: "9000"}));
    exceeded(sign(device, second, payment(1, 4301)).await);
    sign(device, second, payment(1, 4300)).await.unwrap();

    raise(&installation, &json!({COUNTER: 9000}));
    assert_matches!(sign(device, first, payment(1, FEE)).await, Err(Decline::Application(_)));

    let call = installation.services.received("batch.review", 1).await[0].json();
    let raisable = json!([{
        "counter": COUNTER, "chain": "ethereum:11155111", "asset": "native", "window": "1d",
        "amount": "1000", "ceiling": "5000",
    }]);
    assert_eq!(call["data"]["limits"], raisable);
}

#[tokio::test]
async fn a_new_window_grants_no_second_allowance() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    device.pay(&server, "1", 600_000).await.unwrap();
    server.stop().await;

    installation.edit("window = \"1d\"", "window = \"25h\"");
    for _restart in 0..2 {
        let server = installation.run();
        let refused = decline(device.pay(&server, "2", 600_000).await);
        assert_matches!(refused, Decline::LimitExceeded(text) if text.contains("/native/1d "));

        let replaced = &limits(&server, &device).await[2];
        assert_eq!([&replaced["window"], &replaced["remaining"]], ["1d", "395000"]);
    }
    device.pay(&installation.run(), "3", 300_000).await.unwrap();
}

#[tokio::test]
async fn a_limit_without_a_ceiling_is_never_raised() {
    let installation = installation("").await;
    let server = installation.run();
    let (device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;

    raise(&installation, &json!({"solana:devnet/native/1d": "9000000"}));
    assert_matches!(decline(device.pay(&server, "1", 2_000_000).await), Decline::LimitExceeded(_));
    raise(&installation, &json!("a field with another meaning"));
    device.pay(&server, "1", 1).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: ECDSA wallets"]
async fn the_hook_is_asked_only_about_the_kinds_that_its_settings_name() {
    let kinds = [
        ("undecoded", unknown_call(0, FEE)),
        ("call_suffixes", approval(0, TOKEN, U256::ONE, &[1])),
        ("unlisted_assets", approval(0, UNLISTED, U256::ONE, &[])),
    ];
    for (setting, _) in &kinds {
        let installation = installation(&format!("{setting} = 'hook'")).await;
        let server = &installation.run();
        let (device, _) = &Device::with_wallet(&installation, server, Purpose::Ecdsa).await;

        for (kind, transaction) in &kinds {
            let result = sign(device, server, transaction.clone()).await;
            assert_eq!(result.is_ok(), kind == setting, "{kind} with {setting}: {result:?}");
        }
        assert_eq!(installation.services.calls_to("/hook"), 1);
        assert_eq!(limits(server, device).await[0]["remaining"], "990");
    }
}

#[tokio::test]
#[ignore = "slow: an ECDSA wallet"]
async fn a_refusal_names_the_asset_and_its_limit_and_whether_waiting_helps() {
    let installation = installation("").await;
    let server = &installation.run();
    let (device, _) = &Device::with_wallet(&installation, server, Purpose::Ecdsa).await;
    let approve = |nonce, amount| sign(device, server, approval(nonce, TOKEN, amount, &[]));

    approve(0, U256::ONE).await.unwrap();
    assert!(exceeded(approve(1, U256::from(100)).await).ends_with("/1d (1 USD per 1d)"));
    assert!(exceeded(approve(1, U256::from(101)).await).contains("waiting will not help"));

    let reason = "an unlimited amount exceeds the limit of 1 USD per 1d on ethereum:11155111; name an amount within it";
    assert_eq!(approve(1, U256::MAX).await, Err(Decline::Application(reason.to_owned())));
}
