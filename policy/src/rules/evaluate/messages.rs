//! Matches rules against signed messages, and explains those that no rule allows.
//!
//! A message is a plain text or *typed data* (EIP-712). Typed data has a primary type, fields, and
//! a *domain* that may name the application and the contract that verifies the signature. A signed
//! message can move funds, so one with an unknown effect needs a rule that names it.

use std::collections::{BTreeMap, BTreeSet};

use super::reason::{Code, Reason};
use super::request::Request;
use crate::base::text::shown;
use crate::chains::message::{Field, Typed};
use crate::chains::transaction::Transfer;
use crate::chains::types::Kind;
use crate::rules::document::{Allowed, CallKey, Effect, Match, Rule};

/// Returns whether an allow rule that names a type of typed data, and these domains if any, matches
/// this message. A message without a verifying contract or a chain id `needs_domain`: the rule must
/// name it.
pub(super) fn is_named(matches: &Match, domains: Option<&BTreeSet<String>>, typed: &Typed) -> bool {
    (domains.is_some() || !typed.needs_domain) && is_denied(matches, domains, typed)
}

/// Like [`is_named`] for a deny rule, which matches whether or not it names the domain.
pub(super) fn is_denied(
    matches: &Match,
    domains: Option<&BTreeSet<String>>,
    typed: &Typed,
) -> bool {
    // Any contract can choose any domain name, so the name never stands in for a contract.
    let has_contract = match &typed.contract {
        Some(contract) => matches.contracts.names(contract),
        None => matches.contracts == CallKey::MustBeAbsent,
    };

    // `is_call` marks a contract call with the same effect as signing the data. A field that the
    // call lacks could have any value, so only those that it has are checked.
    let allows_field =
        |field: &Field| matches.fields.get(&field.path).is_none_or(|allowed| allowed.has(field));
    let has_fields = || {
        if typed.is_call {
            typed.fields.iter().all(allows_field)
        } else {
            violated_field(&matches.fields, &typed.fields).is_none()
        }
    };

    has_contract
        && matches.types.as_ref().is_some_and(|types| types.contains(&typed.name))
        && domains.is_none_or(|all| typed.domain.as_ref().is_some_and(|name| all.contains(name)))
        && has_fields()
}

/// Returns the path of the first constrained field that is absent or not allowed. In a list, every
/// element must be allowed.
pub(super) fn violated_field<'c>(
    constraints: &'c BTreeMap<String, Allowed>,
    fields: &[Field],
) -> Option<&'c str> {
    let is_violated = |(path, allowed): &(&String, &Allowed)| {
        let mut at_path = fields.iter().filter(|field| field.path == **path).peekable();
        at_path.peek().is_none() || !at_path.all(|field| allowed.has(field))
    };
    constraints.iter().find(is_violated).map(|(path, _)| path.as_str())
}

/// Returns whether a rule without a type matches transfers of this kind. A message with an unknown
/// effect is allowed only by a rule that names it explicitly.
pub(super) fn covers_kind(rule: &Rule, kind: Kind) -> bool {
    rule.effect == Effect::Deny
        || match kind {
            Kind::Message => rule.matches.kinds.is_some(),
            Kind::TypedData => false,
            _ => true,
        }
}

/// Explains that no rule allows a message, and suggests one that would.
pub(super) fn no_rule(transfer: &Transfer, request: &Request<'_>) -> Option<Reason> {
    match (transfer.kind, &request.remarks.typed) {
        (kind, _) if !request.wallet.chain.decodes_effects() => {
            Some(suggest_rule(request, "an opaque message", &format!("kind = \"{kind}\"")))
        }
        (Kind::Message, _) => Some(suggest_rule(request, "a text", "kind = \"message\"")),
        (Kind::TypedData, Some(typed)) => Some(suggest_typed_rule(request, typed)),
        _ => None,
    }
}

/// Denies typed data that needs a rule with its domain if none of the matching allow rules has one.
/// Ordinary rules also match the transfers of such data, so that their conditions apply.
pub(super) fn missing_domain<'r>(
    request: &Request<'_>,
    mut allowing: impl Iterator<Item = &'r Rule>,
) -> Option<Reason> {
    let typed = request.remarks.typed.as_ref().filter(|typed| typed.needs_domain)?;
    // A rule with a type matches such data only if it names the domain.
    let is_named = allowing.any(|rule| rule.matches.types.is_some());
    (!is_named).then(|| suggest_typed_rule(request, typed))
}

fn suggest_typed_rule(request: &Request<'_>, typed: &Typed) -> Reason {
    let mut what = format!("typed data {}", typed.name);
    let mut keys = String::new();
    if typed.needs_domain
        && let Some(domain) = &typed.domain
    {
        let domain = shown(&domain.replace('\\', "\\\\").replace('"', "\\\""));
        what.push_str(&format!(" of domain \"{domain}\""));
        keys.push_str(&format!("domain = \"{domain}\", "));
    }
    if let Some(contract) = typed.contract {
        what.push_str(&format!(" for {contract}"));
        keys.push_str(&format!("contract = \"{contract}\", "));
    }
    suggest_rule(request, &what, &format!("{keys}type = \"{}\"", typed.name))
}

fn suggest_rule(request: &Request<'_>, what: &str, keys: &str) -> Reason {
    let wallet = &request.wallet.id;
    let initiator = &request.initiator;
    let message = format!("no rule lets {initiator} have wallet {wallet} sign {what}");
    let remedy =
        format!("to allow it, add a rule with match = {{ wallet = \"{wallet}\", {keys} }}");
    Reason::new(Code::NoRule, message).remedy(remedy)
}
