//! Matches rules against signed messages, and explains those that no rule allows.

use super::reason::{Code, Reason};
use super::request::Request;
use crate::chain::Kind;
use crate::document::{Effect, Match, Rule};
use crate::message::Typed;
use crate::transaction::Transfer;

/// Returns whether a rule that names a type of typed data matches this message.
pub(super) fn is_named(matches: &Match, typed: &Typed) -> bool {
    let contracts = matches.contracts.as_ref();
    let types = matches.types.as_ref();
    contracts.is_some_and(|contracts| contracts.contains(&typed.contract))
        && types.is_some_and(|types| types.contains(&typed.name))
        && matches.fields.iter().all(|(path, allowed)| {
            // The field must be present, and in a list every element must be allowed.
            let mut there = typed.fields.iter().filter(|field| field.path == *path);
            there.next().is_some_and(|first| allowed.has(first))
                && there.all(|field| allowed.has(field))
        })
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
    let (wallet, initiator) = (&request.wallet.id, &request.initiator);
    let (what, names) = match (transfer.kind, &request.remarks.typed) {
        (Kind::Message, _) => ("a text".to_owned(), "kind = \"message\"".to_owned()),
        (Kind::TypedData, Some(typed)) => (
            format!("typed data {} for {}", typed.name, typed.contract),
            format!("contract = \"{}\", type = \"{}\"", typed.contract, typed.name),
        ),
        _ => return None,
    };
    let message = format!("no rule lets {initiator} have wallet {wallet} sign {what}");
    let remedy =
        format!("to allow it, add a rule with match = {{ wallet = \"{wallet}\", {names} }}");
    Some(Reason::new(Code::NoRule, message).remedy(remedy))
}
