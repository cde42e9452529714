//! Reports which parties would have to collude to pay a transfer twice.

use super::{Advice, Level, Nodes};
use crate::base::credential::CredentialKey;
use crate::rules::document::relayer::{Relayer, relayer_of, relayers};
use crate::rules::document::{Document, Effect, Person, Rule};
use crate::rules::transfers::rounds::acknowledgement_quorum;

/// Returns the findings about a document's relayers. With `nodes`, they include the number of
/// acknowledgements that an attempt needs.
#[must_use]
pub fn lint_transfers(document: &Document, nodes: Option<Nodes>) -> Vec<Advice> {
    let is_served = |rule: &&Rule| {
        let mut wallets = document.wallets_matching(&rule.matches);
        wallets.any(|wallet| relayer_of(document, wallet.id.as_str()).is_some())
    };
    let allows = document.rules().iter().filter(|rule| rule.effect == Effect::Allow);
    let (served, others): (Vec<&Rule>, Vec<&Rule>) = allows.partition(is_served);
    let mut found = Vec::new();
    let (strict, majority): (Vec<&Rule>, Vec<&Rule>) =
        served.into_iter().partition(|rule| rule.is_strict || document.has_strict_transfers());
    for (rules, is_strict) in [(majority, false), (strict, true)] {
        if !rules.is_empty() {
            found.push(acknowledgements(document, &rules, is_strict, nodes));
        }
    }
    for rule in others.into_iter().filter(|rule| rule.is_strict) {
        let message = "strict acknowledgements have no effect: none of its wallets has a relayer";
        let advice = Advice::new(Level::Warning, message.to_owned(), &[]);
        found.push(Advice { rule: Some(rule.id.clone()), ..advice });
    }
    found.extend(relayers(document).flat_map(|relayer| options(document, relayer)));
    found
}

fn acknowledgements(
    document: &Document,
    rules: &[&Rule],
    is_strict: bool,
    nodes: Option<Nodes>,
) -> Advice {
    let names: Vec<&str> = rules.iter().map(|rule| rule.id.as_str()).collect();
    let noun = if names.len() == 1 { "rule" } else { "rules" };
    let mode = if is_strict { "strict" } else { "majority" };
    let message =
        format!("transfers under {noun} {} use {mode} acknowledgements", names.join(", "));
    let detail = if is_strict {
        "paying one twice takes as many hostile nodes as signing without the policy"
    } else if document.accepts_majority() {
        "the relayer, the coordinator and one node together may be able to pay one twice, or after it is void; remove acknowledgements from [ledger] to prevent that"
    } else {
        "the relayer, the coordinator and one node together may be able to pay one twice, or after it is void; `quorate policy upgrade` prevents that"
    };

    let mut advice = Advice::new(Level::Note, message, &[detail]);
    if let Some(Nodes { threshold, parties }) = nodes {
        let holders = document.quota_holders().map_or_else(|| parties.into(), |named| named.len());
        let quorum = acknowledgement_quorum(holders, threshold, is_strict);
        advice.details.push(format!("{quorum} of {holders} quota holders must be online"));
        if quorum > holders {
            advice.level = Level::Warning;
            advice.details.push("no transfer can be signed; name more [ledger] nodes".to_owned());
        } else if is_strict && quorum == holders {
            advice.details.push("no node is spare: transfers wait while one is away".to_owned());
        }
    }
    advice
}

fn options(document: &Document, relayer: &Relayer) -> Vec<Advice> {
    let id = &relayer.id;
    let mut found = Vec::new();
    let can_approvers_end = document.has_safe_meanings() && !relayer.retry_approvals.is_empty();
    if relayer.retry_approvals.is_empty() && relayer.observers.is_none() {
        let message = format!("relayer {id} has neither retry_approvals nor observers");
        let detail = "a transfer whose transaction reverts cannot be retried";
        found.push(Advice::new(Level::Note, message, &[detail]));
    }
    if relayer.observers.is_none() {
        let message = format!("relayer {id} has no observers");
        let effect = if can_approvers_end {
            "a signed transfer that is never paid stays unknown until approvers end or retry it"
        } else {
            "a signed transfer that is never paid stays unknown instead of becoming failed, so it cannot safely be refunded"
        };
        let details = [effect, "observers settle such a transfer without people"];
        found.push(Advice::new(Level::Note, message, &details));
    }
    if can_approvers_end && !has_key_approver(document, relayer) {
        let message = format!("relayer {id}: those who approve a retry have only passkeys");
        let detail = "a retry or an ending needs one approval by a key; enrol one for one of them";
        found.push(Advice::new(Level::Warning, message, &[detail]));
    }

    for requirement in &relayer.retry_approvals {
        let size = document.members(&requirement.group).len();
        if usize::try_from(requirement.min).is_ok_and(|min| min > size) {
            let message = format!(
                "relayer {id}: {} of group {} must approve a retry and it has {size}",
                requirement.min, requirement.group
            );
            found.push(Advice::new(Level::Warning, message, &[]));
        }
    }

    if relayer.observers == Some(1) {
        let message = format!("relayer {id} trusts a single observer");
        let detail = "that observer and the relayer together can pay a transfer twice";
        found.push(Advice::new(Level::Warning, message, &[detail]));
    }
    if relayer.cancellations.is_none() {
        let message = format!("relayer {id} has no cancellations");
        let detail = "it cannot fill nonce gaps, cancel expired transfers or reclaim markers";
        found.push(Advice::new(Level::Note, message, &[detail]));
    }
    found
}

/// Returns whether somebody who may approve a retry has a credential other than a passkey.
fn has_key_approver(document: &Document, relayer: &Relayer) -> bool {
    let may_approve = |person: &&Person| {
        relayer.retry_approvals.iter().any(|required| person.groups.contains(&required.group))
    };
    let approvers = document.people().values().filter(may_approve);
    let mut keys = approvers.flat_map(|person| person.credentials.values());
    keys.any(|key| !matches!(key, CredentialKey::Passkey(_)))
}
