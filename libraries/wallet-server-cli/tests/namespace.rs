//! Wallets keep their names when their provider moves, and no other provider gets those names.

use quorate_core::id::Purpose;
use serde_json::{Value, json};

use crate::device::Device;
use crate::http::get;
use crate::program::{CONFIG, Installation};
use crate::services::{Services, public_jwk, signed_token};

/// Replaces, adds or, for `null`, removes a key of `[login]`.
fn set(installation: &Installation, key: &str, value: &Value) {
    let text = installation.read(CONFIG);
    if let Some(line) = text.lines().find(|line| line.starts_with(key)) {
        installation.edit(&format!("{line}\n"), "");
    }
    if !value.is_null() {
        installation.edit("[login]", &format!("[login]\n{key} = {value}"));
    }
}

fn wallet_name(installation: &Installation) -> String {
    let account = installation.succeeds("show --subject alice");
    account["wallets"][1]["name"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_wallet_signs_after_a_confirmed_move() {
    let installation = Installation::new().await;
    let server = installation.run();
    let (mut device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    server.stop().await;

    let moved = Services::start().await;
    set(&installation, "issuer", &json!(moved.url));
    assert!(installation.fails("check", 3).contains("set login.moved_to"));
    set(&installation, "moved_to", &json!(moved.url));
    let server = installation.run();

    assert_eq!(get(&format!("{}/v1/account", server.url), &device.token).await.status, 401);
    device.token = moved.token("alice");
    device.pay(&server, "1", 1).await.unwrap();
    assert_eq!(wallet_name(&installation), device.name);

    // A confirmation holds for one issuer.
    set(&installation, "issuer", &json!("https://other.example"));
    assert!(installation.fails("check", 3).contains("set login.moved_to"));
}

#[tokio::test]
async fn the_namespace_defaults_only_to_a_single_issuer() {
    let installation = Installation::new().await;
    let name = wallet_name(&installation);

    set(&installation, "namespace", &Value::Null);
    assert_eq!(wallet_name(&installation), name);
    set(&installation, "issuer", &json!("https://other.example"));
    assert_ne!(wallet_name(&installation), name);
    set(&installation, "issuer", &json!(["https://other.example", installation.services.url]));
    assert!(installation.fails("check", 3).contains("login.namespace is missing"));
}

#[tokio::test]
async fn only_the_first_issuer_supplies_keys() {
    let installation = Installation::new().await;
    let other = Services::start().await;
    other.state().keys = vec![public_jwk(2)];
    set(&installation, "issuer", &json!([installation.services.url, other.url]));
    let server = installation.run();
    let account = format!("{}/v1/account", server.url);

    let alias = get(&account, &signed_token(1, &other.claims("alice"))).await;
    assert_eq!(alias.json()["wallets"][1], wallet_name(&installation));
    assert_eq!(get(&account, &signed_token(2, &other.claims("alice"))).await.status, 401);
    assert!(other.state().calls.is_empty());
}

#[tokio::test]
async fn two_tenants_of_one_host_are_refused() {
    let installation = Installation::new().await;
    let issuer = "https://login.example/a";
    set(&installation, "namespace", &json!(issuer));

    set(&installation, "issuer", &json!([issuer, "login.example/a", "https://login.example/a/"]));
    installation.succeeds("check");
    set(&installation, "issuer", &json!([issuer, "https://login.example/b"]));
    assert!(installation.fails("check", 3).contains("two tenants"));
}

#[tokio::test]
async fn a_list_of_issuers_refuses_the_key_set_of_another_provider() {
    let installation = Installation::new().await;
    let (own, other) = ("https://login.example", "https://login.example.test");
    set(&installation, "namespace", &json!(own));
    set(&installation, "issuer", &json!([own, other]));

    set(&installation, "jwks_url", &json!(format!("{own}/keys")));
    installation.succeeds("check");
    set(&installation, "jwks_url", &json!(format!("{other}/keys")));
    assert!(installation.fails("check", 3).contains("another provider's keys"));

    // The check of `iss` then refuses the other provider's tokens.
    set(&installation, "issuer", &json!(own));
    installation.succeeds("check");
}
