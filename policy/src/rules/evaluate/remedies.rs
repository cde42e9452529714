//! Explains the denial of a transfer that a built-in call makes. Its kind, asset and destination
//! are not evident from the call, so the denial spells out the rule that would allow it.
//!
//! Here a *transfer* is one decoded effect of a transaction: a movement of an asset, or a call. A
//! call is *built in* if the decoder knows its function. `calls.path` lists the calls that lead to
//! a transfer, innermost first.

use super::reason::{Code, Reason};
use super::request::Request;
use crate::chains::calls::Decoding;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Asset, Kind};

/// Explains that no rule allows a validator request, whose amount is only its fee. `None` for any
/// other transfer.
pub(super) fn no_validator_rule(
    request: &Request<'_>,
    index: usize,
    transfer: &Transfer,
) -> Option<Reason> {
    let (_, frame) = request.remarks.calls.path(index).next()?;
    if transfer.kind != Kind::Stake || transfer.to != frame.contract {
        return None;
    }

    let wording = request.transaction.caveats.wordings.get(&index)?;
    let fee = request.format(transfer.asset, transfer.amount);
    let message = format!(
        "no rule allows the {}, from wallet {} by {}",
        wording.render(&fee, &transfer.to.to_string()),
        request.wallet.id,
        request.initiator
    );
    Some(Reason::new(Code::NoRule, message).remedy(suggest_rule(request, transfer)))
}

/// Suggests a rule for a transfer of a built-in call or of the coin's token contract. `None` for
/// any other transfer.
pub(super) fn built_in_remedy(
    request: &Request<'_>,
    index: usize,
    transfer: &Transfer,
) -> Option<String> {
    let path = || request.remarks.calls.path(index).map(|(_, frame)| frame);
    let own = path().next()?;
    if !matches!(own.decoding, Decoding::Token | Decoding::BuiltIn) {
        return None;
    }

    let rule = suggest_rule(request, transfer);
    if own.decoding == Decoding::Token && own.selector.is_some() && transfer.asset == Asset::Native
    {
        return Some(format!("{rule}: this token is the chain's coin and counts as native"));
    }
    path().any(|frame| frame.decoding == Decoding::BuiltIn).then_some(rule)
}

fn suggest_rule(request: &Request<'_>, Transfer { kind, asset, to, .. }: &Transfer) -> String {
    format!(
        "add a rule with match = {{ wallet = \"{}\", kind = \"{kind}\", asset = \"{asset}\", to = [\"{to}\"] }}",
        request.wallet.id
    )
}
