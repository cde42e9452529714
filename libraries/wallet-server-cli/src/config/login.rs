//! The table `[login]`.
//!
//! A namespace belongs to one provider, because two providers can give one `sub` to different users.

use std::path::PathBuf;

use jsonwebtoken::{Algorithm, AlgorithmFamily};
use quorate_host::settings::Tables;
use quorate_host::settings::value::{Text, list, optional};
use quorate_http::proxy::Proxy;
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::issuer::IssuerSettings;
use crate::login::LoginSettings;
use crate::token::TokenRules;

const DEFAULT_ALGORITHMS: [Algorithm; 3] = [Algorithm::RS256, Algorithm::ES256, Algorithm::EdDSA];

#[derive(Deserialize)]
struct LoginTable {
    #[serde(deserialize_with = "one_or_more")]
    issuer: Vec<String>,
    #[serde(deserialize_with = "one_or_more")]
    audience: Vec<String>,
    #[serde(default, deserialize_with = "algorithms")]
    algorithms: Vec<Algorithm>,
    #[serde(default, deserialize_with = "optional")]
    namespace: Option<String>,
    #[serde(default, deserialize_with = "optional")]
    moved_to: Option<String>,
    #[serde(default, deserialize_with = "optional")]
    name_claim: Option<String>,
    #[serde(default, deserialize_with = "optional")]
    jwks_url: Option<String>,
    ca: Option<PathBuf>,
}

pub(super) fn read(tables: &mut Tables<'_>) -> Option<LoginSettings> {
    let proxy = Proxy::read(tables, "login");
    let login: LoginTable = tables.read("login")?;
    let namespace = check_namespace(tables, &login);
    let issuers = login.issuer;
    let issuer = IssuerSettings {
        jwks_url: login.jwks_url,
        ca: tables.optional_path(login.ca),
        proxy,
        name: issuers.first()?.clone(),
    };

    if issuers.iter().any(|name| name.contains(is_space)) {
        tables.complain("login", "issuer", "login.issuer has a space; remove it");
    } else if issuers.iter().any(|one| issuers.iter().any(|other| are_tenants(one, other))) {
        let message = "login.issuer has two paths on one host, which may be two tenants; keep one";
        tables.complain("login", "issuer", message);
    } else if issuers.len() > 1 && !has_own_keys(&issuer) {
        let message = "login.jwks_url is not under the first of several issuers, so it may \
                have another provider's keys; remove it, or keep one issuer";
        tables.complain("login", "jwks_url", message);
    } else if let Err(error) = issuer.target(&issuer.first_url()) {
        let key = if issuer.jwks_url.is_some() { "jwks_url" } else { "issuer" };
        tables.complain("login", key, format!("login.{key}: {error}"));
    }

    let rules = TokenRules {
        issuers,
        audiences: login.audience,
        algorithms: if login.algorithms.is_empty() {
            DEFAULT_ALGORITHMS.into()
        } else {
            login.algorithms
        },
        namespace: namespace?,
        name_claim: login.name_claim,
    };
    Some(LoginSettings { issuer, rules })
}

/// Only the operator can tell a provider that has moved from another one, so each new source
/// of keys needs a confirmation.
fn check_namespace(tables: &mut Tables<'_>, login: &LoginTable) -> Option<String> {
    let LoginTable { issuer: issuers, namespace, moved_to, .. } = login;
    let issuer = issuers.first()?;

    let message = match namespace {
        None if issuers.len() == 1 && moved_to.is_none() => return Some(issuer.clone()),
        None => "login.namespace is missing; set it to the issuer of the existing wallets",
        Some(name) if name.contains(is_space) => "login.namespace has a space; remove it",
        Some(name) if moved_to.as_ref().unwrap_or(name) == issuer => return Some(name.clone()),
        Some(_) => &format!(
            "login.namespace belongs to another issuer; if the same provider has moved and \
                every user keeps their `sub`, set login.moved_to = {issuer:?}. For another \
                provider, set login.namespace to that value and omit login.moved_to: every \
                account then gets new, empty wallets, unless login.name_claim names them"
        ),
    };
    tables.complain("login", "namespace", message);
    None
}

fn algorithms<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Algorithm>, D::Error> {
    let expected =
        "asymmetric algorithms (RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA)";
    let is_asymmetric = |algorithm: &Algorithm| algorithm.family() != AlgorithmFamily::Hmac;
    list(input, expected, |name| name.parse().ok().filter(is_asymmetric))
}

fn one_or_more<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Texts {
        One(Text),
        More(Vec<Text>),
    }

    match Texts::deserialize(input) {
        Ok(Texts::One(text)) => Ok(vec![text.0]),
        Ok(Texts::More(texts)) if !texts.is_empty() => {
            Ok(texts.into_iter().map(|text| text.0).collect())
        }
        _ => Err(D::Error::custom("must be a non-empty string, or a list of them")),
    }
}

fn is_space(character: char) -> bool {
    character.is_control() || character.is_whitespace()
}

/// Only the first issuer is checked against the namespace, so no other may supply the keys.
fn has_own_keys(issuer: &IssuerSettings) -> bool {
    issuer.first_url().starts_with(&format!("{}/", issuer.name.trim_end_matches('/')))
}

/// Tenants of one host can share signing keys, and then only `iss` separates their users.
fn are_tenants(one: &str, other: &str) -> bool {
    let [(host, path), (other_host, other_path)] = [one, other].map(|issuer| {
        let address = issuer.split_once("://").map_or(issuer, |(_, address)| address);
        address.split_once('/').unwrap_or((address, ""))
    });
    host == other_host && path.trim_end_matches('/') != other_path.trim_end_matches('/')
}
