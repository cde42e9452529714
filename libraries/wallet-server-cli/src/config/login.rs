//! The table `[login]`.
//!
//! A namespace belongs to one provider, because two providers can give one `sub` to different users.

use jsonwebtoken::{Algorithm, AlgorithmFamily};
use quorate_http::proxy::Proxy;

use super::Tables;
use crate::issuer::IssuerSettings;
use crate::login::LoginSettings;
use crate::token::TokenRules;

const DEFAULT_ALGORITHMS: [Algorithm; 3] = [Algorithm::RS256, Algorithm::ES256, Algorithm::EdDSA];

impl Tables<'_> {
    pub(super) fn login(&mut self) -> Option<LoginSettings> {
        let issuers = self.one_or_more("login", "issuer").unwrap_or_default();
        let audiences = self.one_or_more("login", "audience");
        let algorithms = self.algorithms();
        let namespace = self.namespace(&issuers);
        let name_claim = self.optional("login", "name_claim");
        let issuer = IssuerSettings {
            jwks_url: self.optional("login", "jwks_url"),
            ca: self.path("login", "ca"),
            proxy: Proxy::read(&mut self.reader, "login", self.base),
            name: issuers.first()?.clone(),
        };

        if issuers.iter().any(|name| name.contains(is_space)) {
            self.reader.complain("login", "issuer", "login.issuer has a space; remove it");
        } else if issuers.iter().any(|one| issuers.iter().any(|other| are_tenants(one, other))) {
            let message =
                "login.issuer has two paths on one host, which may be two tenants; keep one";
            self.reader.complain("login", "issuer", message);
        } else if issuers.len() > 1 && !has_own_keys(&issuer) {
            let message = "login.jwks_url is not under the first of several issuers, so it may \
                have another provider's keys; remove it, or keep one issuer";
            self.reader.complain("login", "jwks_url", message);
        } else if let Err(error) = issuer.target(&issuer.first_url()) {
            let key = if issuer.jwks_url.is_some() { "jwks_url" } else { "issuer" };
            self.reader.complain("login", key, format!("login.{key}: {error}"));
        }

        let rules = TokenRules {
            issuers,
            audiences: audiences?,
            algorithms: algorithms?,
            namespace: namespace?,
            name_claim,
        };
        Some(LoginSettings { issuer, rules })
    }

    /// Only the operator can tell a provider that has moved from another one, so each new source
    /// of keys needs a confirmation.
    fn namespace(&mut self, issuers: &[String]) -> Option<String> {
        let namespace = self.optional("login", "namespace");
        let moved_to = self.optional("login", "moved_to");
        let issuer = issuers.first()?;

        let message = match namespace {
            None if issuers.len() == 1 && moved_to.is_none() => return Some(issuer.clone()),
            None => "login.namespace is missing; set it to the issuer of the existing wallets",
            Some(name) if name.contains(is_space) => "login.namespace has a space; remove it",
            Some(name) if moved_to.as_ref().unwrap_or(&name) == issuer => return Some(name),
            Some(_) => &format!(
                "login.namespace belongs to another issuer; if the same provider has moved and \
                every user keeps their `sub`, set login.moved_to = {issuer:?}. For another \
                provider, set login.namespace to that value and omit login.moved_to: every \
                account then gets new, empty wallets, unless login.name_claim names them"
            ),
        };
        self.reader.complain("login", "namespace", message);
        None
    }

    fn algorithms(&mut self) -> Option<Vec<Algorithm>> {
        let names = self.reader.texts("login", "algorithms")?;
        if names.is_empty() {
            return Some(DEFAULT_ALGORITHMS.into());
        }

        let is_asymmetric = |algorithm: &Algorithm| algorithm.family() != AlgorithmFamily::Hmac;
        let algorithms: Option<_> =
            names.iter().map(|name| name.parse().ok().filter(is_asymmetric)).collect();
        if algorithms.is_none() {
            let message = "login.algorithms must be asymmetric: RS256, RS384, RS512, PS256, PS384, \
                PS512, ES256, ES384 or EdDSA";
            self.reader.complain("login", "algorithms", message);
        }
        algorithms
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
