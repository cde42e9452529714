//! The body of the fuzz target `login_token`, and a test of its seeds.

#[path = "../src/token.rs"]
mod token;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ed25519_dalek::{Signer as _, SigningKey as SecretKey};
use jsonwebtoken::Algorithm;
use quorate_core::party::remote::is_valid_name;
use serde_json::{Map, Value, json};

use self::token::{Account, SigningKey, TokenRules};

/// Exceeds the allowed clock skew and the duration of a run.
const MARGIN_SECONDS: f64 = 600.0;

/// Checks lines with a header, claims and a JWK, and returns whether the signed token is valid.
pub(crate) fn check_token(input: &[u8]) -> bool {
    let mut lines = input.split(|byte| *byte == b'\n');
    let [header, claims, jwk] = std::array::from_fn(|_| lines.next().unwrap_or_default());
    let message = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    let sign = |secret: &SecretKey| {
        let signature = BASE64.encode(secret.sign(message.as_bytes()).to_bytes());
        format!("Bearer {message}.{signature}").into_bytes()
    };

    let provider = SecretKey::from_bytes(&[1; 32]);
    let public = BASE64.encode(provider.verifying_key());
    let key = SigningKey::from_json(json!({"kty": "OKP", "crv": "Ed25519", "x": public})).unwrap();
    let mut rules = TokenRules {
        issuers: vec!["https://login.example".into(), "login.example".into()],
        audiences: vec!["web".into(), "ios".into()],
        algorithms: vec![Algorithm::RS256, Algorithm::ES256, Algorithm::EdDSA],
        namespace: "https://old.example".into(),
        name_claim: None,
    };
    assert!(verify(&rules, input, &key).is_none());
    assert!(verify(&rules, &sign(&SecretKey::from_bytes(&[2; 32])), &key).is_none());

    let signed = sign(&provider);
    if let Ok(jwk) = serde_json::from_slice::<Value>(jwk)
        && let Some(key) = SigningKey::from_json(jwk.clone())
    {
        assert_eq!(key.id.as_deref(), jwk["kid"].as_str());
        // A weak key may verify anything, so only a panic is a failure.
        verify(&rules, &signed, &key);
    }

    let Some(account) = verify(&rules, &signed, &key) else { return false };
    check_claims(&rules, &serde_json::from_slice(claims).unwrap(), &account);

    rules.name_claim = Some("wallets".into());
    if let Some(account) = verify(&rules, &signed, &key) {
        assert!(account.wallets.len() <= 8);
        assert!(account.wallets.iter().all(|name| is_valid_name(name)));
    }
    true
}

fn verify(rules: &TokenRules, authorization: &[u8], key: &SigningKey) -> Option<Account> {
    let (token, header) = rules.read_header(authorization).ok()?;
    rules.verify(token, &header, key).ok()
}

fn check_claims(rules: &TokenRules, claims: &Map<String, Value>, account: &Account) {
    let audiences =
        claims["aud"].as_array().cloned().unwrap_or_else(|| vec![claims["aud"].clone()]);
    assert!(rules.audiences.iter().any(|audience| audiences.contains(&json!(audience))));
    assert!(rules.issuers.iter().any(|issuer| claims["iss"] == *issuer));
    assert!(!claims.contains_key("events"));

    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    assert!(claims["exp"].as_f64().unwrap() > now - MARGIN_SECONDS);
    assert!(claims.get("nbf").and_then(Value::as_f64).unwrap_or(0.0) < now + MARGIN_SECONDS);

    assert_eq!(claims["sub"], account.subject);
    assert!(rules.derived_names(&account.subject).iter().all(|name| account.owns(name)));
}

#[test]
fn only_the_valid_seeds_log_in() {
    let check = |seed: &str| {
        check_token(&std::fs::read(format!("../../fuzz/corpus/login_token/{seed}")).unwrap())
    };
    for seed in ["valid", "alias", "claimed-names"] {
        assert!(check(seed), "{seed}");
    }
    for seed in ["bearer", "expired", "logout", "two-issuers", "p256-key", "rsa-key"] {
        assert!(!check(seed), "{seed}");
    }
}
