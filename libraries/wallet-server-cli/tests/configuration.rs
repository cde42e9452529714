//! The configuration file, and the settings that no other test covers.

use std::assert_matches;
use std::sync::Arc;

use quorate_core::id::Purpose;
use quorate_core::identity::ExchangeKey;
use quorate_core::party::PartyError;
use quorate_core::party::wallet::{CopySecret, RecoverySetup, WalletError};
use quorate_wallet_client::HttpClient;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;

use crate::device::{Device, guardians};
use crate::http::get;
use crate::program::{CONFIG, Installation};

#[tokio::test]
async fn wrong_settings_are_refused_by_name() {
    let installation = Installation::new().await;
    let valid = installation.read(CONFIG);

    for (from, to, expected) in [
        ("allow_copies", "allow_copy", "wallet-server.toml:3: unknown key allow_copy"),
        ("[events]", "[event]", "unknown table [event]"),
        ("[events]", "[events", "wallet-server.toml:10: "),
        ("window", "period", "unknown field `period`"),
        ("\"1d\"", "\"a day\"", "limit[0].window"),
        ("[[asset]]", "[[assets]]", "unknown key assets"),
        ("[login]", "[login]\nalgorithms = [\"HS256\"]", "login.algorithms must list asymmetric"),
        ("[login]", "[login]\nalgorithms = [\"none\"]", "login.algorithms must list asymmetric"),
        ("issuer = \"http://127.0.0.1", "issuer = \"http://login.example", "login.issuer: http://"),
        ("url = \"http://127.0.0.1", "url = \"http://backend.example", "events.url: http://"),
        ("\"wallet\"", "[]", "login.audience must be a non-empty string"),
        ("\"wallet\"", "[\"a\", \"\"]", "login.audience must be a non-empty string"),
        ("\"wallet\"", "[\"a\", 1]", "login.audience must be a non-empty string"),
        ("namespace = \"", "namespace = \"\\u0000", "login.namespace has a space"),
        ("namespace", "moved_to", "login.namespace is missing"),
        ("app.example", "app.example/", "origins must list origins"),
        ("https://app.example", "*", "origins must list origins"),
        ("[login]", "[hook]\nundecoded = \"hook\"\n[login]", "hook.url is missing"),
        ("[login]", "[tls]\ncert = \"a\"\n[login]", "tls.key is missing"),
        ("[login]", "[vault]\npath = \"a\"\nurl_file = \"b\"\n[login]", "either path"),
    ] {
        installation.write_secret(CONFIG, &valid);
        installation.edit(from, to);
        let message = installation.fails("check", 3);
        assert!(message.contains(expected), "{to}: {message}");
    }

    installation.write_secret(CONFIG, &format!("\u{feff}{}", valid.replace('\n', "\r\n")));
    assert_eq!(installation.succeeds("check"), installation.keys);
}

#[tokio::test]
async fn init_writes_nothing_for_a_wrong_flag() {
    let installation = Installation::new().await;
    let line = format!("{} --config new/server.toml", installation.init_line());

    installation.fails(&line.replace("1000000,1d", "0,5,1d"), 3);
    installation.fails(&line.replace("solana:devnet", "solano:devnet"), 3);
    assert!(!installation.path("new").exists());
    assert_ne!(installation.succeeds(&line)["server_key"], installation.keys["server_key"]);
}

#[tokio::test]
async fn the_references_example_is_valid() {
    let page = include_str!("../../../docs/reference/wallet-server.md");
    let example = page.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    let installation = Installation::new().await;

    installation.write_secret(CONFIG, example);
    installation.succeeds("list");
}

#[tokio::test]
async fn a_device_creates_its_wallet_over_tls() {
    let installation = Installation::new().await;
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    installation.write_secret("tls.crt", &certified.cert.pem());
    installation.write_secret("tls.key", &certified.signing_key.serialize_pem());
    installation.configure("[tls]\ncert = \"tls.crt\"\nkey = \"tls.key\"");
    let server = installation.run();

    let mut roots = RootCertStore::empty();
    roots.add(certified.cert.der().clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let tls = Arc::new(tls.unwrap().with_root_certificates(roots).with_no_client_auth());
    let http = HttpClient::with_tls(&format!("{}/v1/wallets", server.url), tls).unwrap();

    let account = installation.succeeds("show --subject alice");
    let name = account["wallets"][1]["name"].as_str().unwrap();
    let device = Device::new(name, &installation.services.token("alice"));
    let http = http.with_bearer_token(&device.token).unwrap();
    let (mut party, setup) =
        (device.party_over(&server, http).await, RecoverySetup::new(guardians()));
    Box::pin(party.generate_wallet(name, Purpose::Ed25519, &server.key, &setup)).await.unwrap();
    assert!(server.url.starts_with("https://"));
}

#[tokio::test]
#[ignore = "slow: two servers and a refresh"]
async fn a_copy_is_served_only_if_the_operator_allows_it() {
    let installation = Installation::new().await;
    installation.edit("allow_copies = false", "allow_copies = true");
    let server = installation.run();
    let (phone, wallet) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let laptop = Device::new(&phone.name, &phone.token);
    let party = async |device: &Device, server| {
        let secret = CopySecret::from_bytes([4; 32].into());
        Box::new(device.party(server).await.with_copy_secret(secret))
    };

    Box::pin(party(&phone, &server).await.enable_copy(&phone.name)).await.unwrap();
    let copy = Box::pin(party(&laptop, &server).await.fetch_copy(&phone.name, &server.key)).await;
    assert_eq!(copy.unwrap().card(), wallet.card());
    installation.services.received("wallet.copy_fetched", 1).await;

    installation.edit("allow_copies = true\n", "");
    let strict = installation.run();
    let copy = Box::pin(party(&laptop, &strict).await.fetch_copy(&phone.name, &strict.key)).await;
    assert_matches!(copy, Err(PartyError::Wallet(WalletError::CopyRefused)));
}

#[tokio::test]
#[ignore = "slow: three attempts at a creation"]
async fn an_exit_key_needs_the_hooks_confirmation() {
    let installation = Installation::new().await;
    let services = &installation.services;
    installation.configure(&format!("[hook]\nurl = \"{}/hook\"\nexit_keys = true", services.url));
    let server = installation.run();
    let account = get(&format!("{}/v1/account", server.url), &services.token("alice")).await.json();
    let device = Device::new(account["wallets"][1].as_str().unwrap(), &services.token("alice"));

    let exit_key = ExchangeKey::generate(&mut quorate_core::os_rng()).public();
    let setup = RecoverySetup::new(guardians()).with_exit_key(exit_key);
    let mut party = device.party(&server).await;
    for answer in [json!(null), json!("12"), json!(hex::encode(exit_key))] {
        let is_confirmed = answer == hex::encode(exit_key);
        services.state().hook_answer = json!({"exit_key": answer});
        let created = party.generate_wallet(&device.name, Purpose::Ed25519, &server.key, &setup);
        assert_eq!(Box::pin(created).await.is_ok(), is_confirmed);
    }
    assert!(party.exit_kit(&device.name).await.unwrap().is_some());
}
