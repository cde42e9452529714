//! Only a valid token of a wallet's own account gets anything.

use aws_lc_rs::rsa::{KeyPair, KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256};
use aws_lc_rs::{hmac, rand::SystemRandom};
use base64::prelude::{BASE64_URL_SAFE, Engine as _};
use p256::ecdsa::signature::Signer as _;
use quorate_core::id::Purpose;
use quorate_core::party::remote::ServerRefusal;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::device::{Device, refusal};
use crate::http::{get, request};
use crate::program::{Installation, ORIGIN};
use crate::services::{Services, base64url, jwt, public_jwk, signed_token, signer};

const SHARED_SECRET: [u8; 32] = [5; 32];

fn invalid_tokens(services: &Services) -> Vec<(&'static str, String)> {
    let now = jiff::Timestamp::now().as_second();
    let claims = services.claims("alice");
    let with = |name: &str, value: Value| {
        let mut claims = claims.clone();
        claims[name] = value;
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        signed_token(1, &claims)
    };
    let header = |algorithm: &str, id: &str| json!({"alg": algorithm, "kid": id});
    let mac = |secret: [u8; 32]| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &secret);
        move |message: &[u8]| hmac::sign(&key, message).as_ref().to_vec()
    };
    let public = ed25519_dalek::SigningKey::from_bytes(&[1; 32]).verifying_key().to_bytes();
    let own_key = json!({"alg": "EdDSA", "kid": "1", "jwk": public_jwk(9)});

    vec![
        ("empty", String::new()),
        ("not a JWT", "a.b.c".to_owned()),
        ("forged", jwt(&header("EdDSA", "1"), &claims, signer(9))),
        ("with its own key", jwt(&own_key, &claims, signer(9))),
        ("none", jwt(&header("none", "1"), &claims, |_| Vec::new())),
        ("HS256 under the public key", jwt(&header("HS256", "1"), &claims, mac(public))),
        ("HS256 under a listed secret", jwt(&header("HS256", "s"), &claims, mac(SHARED_SECRET))),
        ("another algorithm", jwt(&header("ES256", "1"), &claims, signer(1))),
        ("expired", with("exp", json!(now - 31))),
        ("no expiry", with("exp", Value::Null)),
        ("not yet valid", with("nbf", json!(now + 600))),
        ("another issuer", with("iss", json!("https://login.example"))),
        ("a list of issuers", with("iss", json!([claims["iss"]]))),
        (
            "a logout",
            with("events", json!({"http://schemas.openid.net/event/backchannel-logout": {}})),
        ),
        ("no issuer", with("iss", Value::Null)),
        ("another audience", with("aud", json!("shop"))),
        ("no audience", with("aud", Value::Null)),
        ("no subject", with("sub", Value::Null)),
        ("empty subject", with("sub", json!(""))),
        ("too long", with("padding", json!("a".repeat(8192)))),
    ]
}

#[tokio::test]
async fn invalid_tokens_and_other_accounts_get_nothing() {
    let installation = Installation::new().await;
    let services = &installation.services;
    services.state().keys.push(json!({"kty": "oct", "kid": "s", "k": base64url(SHARED_SECRET)}));
    let server = installation.run();
    let (mut device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let account = format!("{}/v1/account", server.url);
    let limits = format!("{}/v1/limits/{}", server.url, device.name);

    let mut tokens = invalid_tokens(services);
    for (case, token) in &tokens {
        let reply = get(&account, token).await;
        assert_eq!(reply.status, 401, "{case}");
        assert_eq!(reply.json()["error"]["code"], "login-required");
    }
    tokens.push(("another account", services.token("bob")));
    for (case, token) in tokens {
        assert_eq!(get(&limits, &token).await.status, 401, "{case}");
        device.token = token;
        let paid = device.pay(&server, "1", 1).await;
        assert_eq!(refusal(paid), ServerRefusal::LoginRequired, "{case}");
    }

    let unused_name = device.name.replace("ed25519", "bip340");
    let squatter = Device::new(&unused_name, &services.token("bob"));
    assert_eq!(
        refusal(squatter.create(&server, Purpose::Ed25519).await),
        ServerRefusal::LoginRequired
    );
    device.token = services.token("alice");
    device.pay(&server, "1", 1).await.unwrap();
}

#[tokio::test]
async fn rsa_and_p256_tokens_give_the_documented_names() {
    let installation = Installation::new().await;
    let services = &installation.services;
    let rsa = KeyPair::generate(KeySize::Rsa2048).unwrap();
    let PublicKeyComponents::<Vec<u8>> { n, e } = rsa.public_key().into();
    let p256 = p256::ecdsa::SigningKey::from_slice(&[3; 32]).unwrap();
    let point = p256.verifying_key().to_sec1_point(false);
    let [x, y] = [point.x(), point.y()].map(|it| base64url(it.unwrap()));
    services.state().keys = vec![
        json!({"kty": "unknown"}),
        json!({"kty": "RSA", "kid": "padded", "n": BASE64_URL_SAFE.encode(&n), "e": "AQAB"}),
        json!({"kty": "RSA", "kid": "zero", "n": base64url([&[0], &n[..]].concat()), "e": "AAEAAQ"}),
        json!({"kty": "RSA", "kid": "r", "alg": "RS256", "n": base64url(n), "e": base64url(e)}),
        json!({"kty": "EC", "kid": "p", "use": "sig", "crv": "P-256", "x": x, "y": y}),
    ];
    let server = installation.run();

    let mut claims = services.claims("auth0|Zoë");
    claims["aud"] = json!(["shop", "wallet"]);
    let by_rsa = |id: &str| {
        jwt(&json!({"alg": "RS256", "kid": id}), &claims, |message| {
            let mut signature = vec![0; rsa.public_modulus_len()];
            rsa.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature).unwrap();
            signature
        })
    };
    let by_p256 = jwt(&json!({"alg": "ES256", "kid": "p"}), &claims, |message| {
        let signature: p256::ecdsa::Signature = p256.sign(message);
        signature.to_vec()
    });

    let id = hex::encode(&Sha256::digest(format!("{}\0auth0|Zoë", services.url))[..20]);
    let names = ["ecdsa", "ed25519", "bip340"].map(|it| format!("{id}-{it}"));
    for token in [by_rsa("r"), by_rsa("padded"), by_rsa("zero"), by_p256] {
        let account = get(&format!("{}/v1/account", server.url), &token).await;
        assert_eq!(account.json(), json!({"wallets": names}));
    }
}

#[tokio::test]
async fn every_listed_audience_gets_the_same_wallets() {
    let mut installation = Installation::empty().await;
    installation.keys = installation.succeeds(&(installation.init_line() + " --audience ios"));
    let server = installation.run();
    let account = async |audience: &str| {
        let mut claims = installation.services.claims("alice");
        claims["aud"] = json!(audience);
        get(&format!("{}/v1/account", server.url), &signed_token(1, &claims)).await
    };

    assert_eq!(account("ios").await.status, 200);
    assert_eq!(account("ios").await.json(), account("wallet").await.json());
    assert_eq!(account("shop").await.status, 401);
}

#[tokio::test]
async fn each_reason_for_a_refusal_is_logged_once_a_minute_without_the_token() {
    let installation = Installation::new().await;
    installation.configure("log = \"trace\"");
    let server = installation.run();
    let mut tokens = invalid_tokens(&installation.services);
    tokens.push(("quoted by serde", jwt(&json!({"alg": "alice"}), &json!({}), signer(1))));

    let started = std::time::Instant::now();
    for (_, token) in tokens.iter().chain(&tokens) {
        get(&format!("{}/v1/account", server.url), token).await;
    }
    server.stop().await;

    let log = installation.read("log");
    let allowed = usize::try_from(started.elapsed().as_secs() / 60 + 1).unwrap();
    for reason in ["login.audience", "login.issuer", "has expired", "well-formed"] {
        assert!((1..=allowed).contains(&log.matches(reason).count()), "{reason}");
    }
    let mut parts = tokens.iter().flat_map(|(_, token)| token.split('.'));
    assert!(!parts.any(|part| part.len() > 8 && log.contains(part)));
    assert!(!log.contains("alice"));
}

#[tokio::test]
async fn a_key_set_without_a_usable_key_is_logged() {
    let installation = Installation::new().await;
    let services = &installation.services;
    services.state().keys = vec![json!({"kty": "RSA", "n": "AA==", "e": "AQAB"}), json!("key")];
    let server = installation.run();

    let reply = get(&format!("{}/v1/account", server.url), &services.token("alice")).await;
    assert_eq!(reply.status, 401);
    server.stop().await;
    assert!(installation.read("log").contains("the provider has no usable key"));
}

#[tokio::test]
async fn a_configured_claim_names_the_wallets() {
    let installation = Installation::new().await;
    installation.edit("[login]", "[login]\nname_claim = \"wallets\"");
    let server = installation.run();

    for (claim, expected) in [
        (json!("alice"), json!(["alice"])),
        (json!(["a", "b"]), json!(["a", "b"])),
        (json!("../alice"), Value::Null),
        (Value::from(vec!["a"; 9]), Value::Null),
        (Value::Null, Value::Null),
    ] {
        let mut claims = installation.services.claims("alice");
        claims["wallets"] = claim;
        let reply = get(&format!("{}/v1/account", server.url), &signed_token(1, &claims)).await;
        assert_eq!(reply.json()["wallets"], expected, "{claims}");
    }
}

#[tokio::test]
#[ignore = "slow: waits for a fetch of the provider's keys"]
async fn unknown_keys_share_one_fetch_which_follows_a_rotation() {
    let installation = Installation::new().await;
    let (services, server) = (&installation.services, installation.run());
    let (mut device, _) = Device::with_wallet(&installation, &server, Purpose::Ed25519).await;
    let (account, started) = (format!("{}/v1/account", server.url), std::time::Instant::now());
    let (fetches, claims) = (services.calls_to("/keys"), services.claims("alice"));

    services.state().keys = vec![public_jwk(2)];
    let mut unknown = tokio::task::JoinSet::new();
    for number in 10..40 {
        let (account, token) = (account.clone(), signed_token(number, &claims));
        unknown.spawn(async move { get(&account, &token).await.status });
    }
    device.token = signed_token(2, &claims);
    device.pay(&server, "1", 1).await.unwrap();

    assert_eq!(unknown.join_all().await, [401; 30]);
    let allowed = usize::try_from(started.elapsed().as_secs() / 2 + 2).unwrap();
    assert!(services.calls_to("/keys") - fetches <= allowed);
    let withdrawn = jwt(&json!({"alg": "EdDSA"}), &claims, signer(1));
    assert_eq!(get(&account, &withdrawn).await.status, 401);
}

#[tokio::test]
async fn only_listed_origins_get_cors_headers() {
    let installation = Installation::new().await;
    let server = installation.run();
    let url = format!("{}/v1/wallets/alice/any", server.url);

    let preflight = request("OPTIONS", &url, &[("origin", ORIGIN)]).await;
    assert_eq!(preflight.status, 200);
    assert_eq!(preflight.headers["access-control-allow-origin"], ORIGIN);
    assert_eq!(preflight.headers["access-control-allow-headers"], "authorization, content-type");
    let refused = request("POST", &url, &[("origin", ORIGIN)]).await;
    assert_eq!(refused.headers["access-control-allow-origin"], ORIGIN);

    let other = request("OPTIONS", &url, &[("origin", "https://app.example.test")]).await;
    assert!(!other.headers.contains_key("access-control-allow-origin"));
}
