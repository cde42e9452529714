//! The variant of [`evaluate`](super::evaluate) for other crates of this workspace.
//!
//! It also approves *attempts*, the relayer's transactions for transfers, and makes the checks that
//! depend on earlier policy versions. An *opaque* wallet signs bytes that no decoder reads.

use super::attempt::FirstSeen;
use super::conditions::Evaluation;
use super::reason::{Code, Reason};
use super::{Approved, Decision, Denied, Facts, Verdict, decide, limits};
use crate::base::time::format_utc;
use crate::base::wallet_selector::wallet_id;
use crate::chains::intent::SignedIntent;
use crate::chains::payload::PayloadKind;
use crate::chains::transaction::WalletKeys;
use crate::rules::deposit::resolve_sender;
use crate::rules::document::undecoded::mixed_key;
use crate::rules::installed::Installed;
use crate::rules::statement::SignedStatement;
use crate::rules::transfers::initiator::embedded_intents;
use crate::rules::transfers::rounds::Obligations;

/// Like [`evaluate`](super::evaluate), but also approves attempts. Before it signs one, the caller
/// must check its [`obligations`] and store its [`bindings`](crate::transfers::rounds::bindings).
#[must_use]
pub fn evaluate_with(
    installed: &Installed,
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
    first_seen: &FirstSeen,
) -> Verdict {
    let document = installed.document();
    let hash = installed.hash();
    if !installed.is_activated && facts.now_ms < installed.effective_ms() {
        let message = format!("policy version {} is not in force yet", document.version());
        let remedy = format!("in force from {}", format_utc(installed.effective_ms()));
        let reason = Reason::new(Code::PolicyNotInForce, message).remedy(remedy);
        return Verdict::Denied(Denied { reasons: vec![reason] });
    }

    let evaluation = Evaluation::new(document, hash, keys, approvals, facts, first_seen);
    let mut decision = decide(&evaluation, intent);
    let checked =
        check_sender(installed, intent).and_then(|()| check_undecoded(installed, keys, intent));
    if let Err(reason) = checked {
        match &mut decision {
            Decision::Denied(reasons) => reasons.push(reason),
            _ => decision = Decision::Denied(vec![reason]),
        }
    }

    match decision {
        Decision::Denied(reasons) => Verdict::Denied(Denied { reasons }),
        Decision::Needs(needs) => Verdict::Needs(needs),
        Decision::Pass(pass) => Verdict::Approved(Box::new(Approved {
            signed: intent.clone(),
            digest: intent.digest(),
            policy: *hash,
            counted: limits::counted(installed.document(), &pass.outline.debits, &pass.demands),
            pass: *pass,
        })),
    }
}

/// Evaluates a *draft*: a transfer that its initiator has yet to authorise with a passkey. Its
/// signature is not checked, so the verdict is never [`Verdict::Approved`].
#[must_use]
#[cfg(not(quorate_node_only))]
pub fn evaluate_draft(
    installed: &Installed,
    keys: &dyn WalletKeys,
    draft: &SignedIntent,
    facts: &Facts<'_>,
) -> Verdict {
    let document = installed.document();
    let first_seen = FirstSeen::new();
    let evaluation = Evaluation::new(document, installed.hash(), keys, &[], facts, &first_seen);
    let request = check_sender(installed, draft).map_err(|reason| vec![reason]).and_then(|()| {
        super::request::Request::check_draft(document, keys, draft.intent(), facts.now_ms)
    });

    let reasons = match request.map(|request| super::decide_request(&evaluation, draft, request)) {
        Ok(Decision::Needs(needs)) => return Verdict::Needs(needs),
        Ok(Decision::Denied(reasons)) | Err(reasons) => reasons,
        Ok(Decision::Pass(_)) => vec![Reason::new(Code::Undecodable, "a draft must be a transfer")],
    };
    Verdict::Denied(Denied { reasons })
}

/// Denies an opaque message if its signature could count as anything else, or if a restriction of
/// its wallet cannot be checked.
fn check_undecoded(
    installed: &Installed,
    keys: &dyn WalletKeys,
    signed: &SignedIntent,
) -> Result<(), Reason> {
    let document = installed.document();
    let wallet = resolve_sender(document, signed.intent()).ok().map(|sender| sender.wallet);
    let Some(wallet) = wallet.filter(|wallet| !wallet.chain.decodes_effects()) else {
        return Ok(());
    };

    // The key must never have served a decoded wallet. This is checked again here, because an
    // operator can accept a version on the host without the checks of a successor.
    if installed.keys.is_mixed(wallet) {
        return Err(Reason::new(Code::KeyMismatch, mixed_key(wallet)));
    }

    // The key must not be anybody's credential. Statements and intents are signed as hashes, which
    // look like any other 32 bytes.
    let public_key = keys.public_key_at(&wallet.path).and_then(|key| key.try_into().ok());
    if public_key.is_some_and(|key| document.enrols(key)) {
        let message = format!("the policy enrols the key of opaque wallet {}", wallet.id);
        let remedy = "give that person or service a key of its own";
        return Err(Reason::new(Code::KeyMismatch, message).remedy(remedy));
    }

    let Some(restriction) = document.uncheckable_restriction(&wallet.id) else { return Ok(()) };
    let message = format!("a restriction of wallet {} needs an amount or a recipient", wallet.id);
    Err(Reason::new(Code::DeniedByRule, message).rule(&restriction.id).remedy("lift it"))
}

/// Denies a transfer, with its attempts and retries, if another policy version pays it from another
/// address.
fn check_sender(installed: &Installed, signed: &SignedIntent) -> Result<(), Reason> {
    let wallet = wallet_id(&signed.intent().wallet);
    let Some(period) = installed.senders.period(wallet) else {
        return Ok(());
    };

    let embedded = embedded_intents(signed.intent());
    let intents = embedded.iter().chain([signed]).map(SignedIntent::intent);
    let mut transfers =
        intents.filter(|intent| PayloadKind::of(&intent.raw_tx) == Some(PayloadKind::Transfer));
    let Some(transfer) = transfers.find(|transfer| !period.contains(&transfer.created_ms)) else {
        return Ok(());
    };

    let (side, bound_ms) = if transfer.created_ms < period.start {
        ("before", period.start)
    } else {
        ("from", period.end)
    };
    let message = format!(
        "a policy version changes the path of wallet {wallet}, so transfers created {side} {} have another sending address",
        format_utc(bound_ms)
    );
    let remedy = "check on the chain whether that address has paid this transfer";
    Err(Reason::new(Code::KeyMismatch, message).remedy(remedy))
}

/// Returns the checks that remain for an attempt that pays transfers, or `None` for any other
/// request.
#[must_use]
pub const fn obligations(approved: &Approved) -> Option<&Obligations> {
    approved.pass.obligations.as_ref()
}
