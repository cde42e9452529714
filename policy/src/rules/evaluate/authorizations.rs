//! Bounds transfer authorisations (ERC-3009).
//!
//! An authorisation uses no account nonce, and shows nowhere on the chain until its holder submits
//! it. A thief could therefore collect each day's limit unseen, and cash it all after a freeze.
//! Permits are not bounded: they need a rule for allowances, which never expire either.

use super::reason::{Code, Reason};
use super::request::Request;
use super::rules::Matched;
use crate::base::time::format_utc;

/// Denies an authorisation unless a rule that names its type allows it. The other matching rules
/// still add their conditions.
pub(super) fn check_named(request: &Request<'_>, matched: &Matched<'_>) -> Option<Reason> {
    let typed = request.remarks.typed.as_ref()?;
    // `messages::missing_domain` demands such a rule, and more, of data that needs its domain.
    if typed.authorization_end_ms.is_none() || typed.needs_domain {
        return None;
    }
    let mut allowing = matched.allow().iter().filter(|found| !found.transfers.is_empty());
    if allowing.any(|found| found.rule.matches.types.is_some()) {
        return None;
    }

    let message = "no rule allows this transfer authorisation, which its holder can submit later";
    let remedy = format!(
        "send a transaction instead, or add a rule with the token as its contract, type = \"{}\", and its own recipients, initiators and limits",
        typed.name
    );
    Some(Reason::new(Code::NoRule, message).remedy(remedy))
}

/// Denies an authorisation that stays valid after its request has expired at `expires_ms`.
pub(super) fn check_end(request: &Request<'_>, expires_ms: u64) -> Option<Reason> {
    let end_ms = request.remarks.typed.as_ref()?.authorization_end_ms?;
    if end_ms <= expires_ms {
        return None;
    }

    let message = format!(
        "the transfer authorisation stays valid after its request expires at {}",
        format_utc(expires_ms)
    );
    let remedy = format!("set validBefore to at most {}", expires_ms / 1000);
    Some(Reason::new(Code::KindNotAllowed, message).remedy(remedy))
}
