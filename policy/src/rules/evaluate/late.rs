//! Fills in the blockhash of a transaction that was approved without one.
//!
//! A Solana transaction names a recent blockhash, which expires sooner than people can approve. The
//! initiator may therefore leave it *open*, and supply it later in a signed statement.

use super::Facts;
use super::reason::{Code, Reason};
use super::request::Request;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::credential::CredentialKey;
use crate::chains::hooks::Bound;
use crate::chains::intent::SignedIntent;
use crate::rules::document::Document;
use crate::rules::statement::{LateBlockhash, SignedStatement, Statement};

/// The bytes that a request finally signs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Payload {
    /// Exactly the transaction of its intent.
    Unchanged,
    /// The intent's message with the blockhash that its initiator supplied.
    Completed(Vec<u8>),
    /// The blockhash is still missing.
    Open,
}

/// Finds the request's blockhash and replaces its signing task by one over the completed message.
/// Only the first blockhash counts; signers must ensure that they accept no second one.
pub(super) fn complete(
    document: &Document,
    request: &mut Request<'_>,
    signed: &SignedIntent,
    statements: &[SignedStatement],
    facts: &Facts<'_>,
    denials: &mut Vec<Reason>,
) -> Payload {
    if !request.remarks.is_open {
        return Payload::Unchanged;
    }
    let Some(hook) = request.wallet.chain.implementation().late_binding() else {
        return Payload::Open;
    };

    let supplied =
        statements.iter().find_map(|statement| late_blockhash(document, signed, statement));
    let Some(late) = supplied else {
        return Payload::Open;
    };

    if late.common.check_time(facts.now_ms, MAX_SKEW_MS).is_err() {
        let message = format!(
            "its blockhash {} is too old to be signed: it has expired on the chain",
            bs58::encode(late.blockhash).into_string()
        );
        denials.push(
            Reason::new(Code::Expired, message)
                .remedy("check the chain: the payment may have been signed with that blockhash"),
        );
        return Payload::Open;
    }

    match hook.bind(&signed.intent().raw_tx, &late.blockhash) {
        Ok(message) => {
            let bound = Bound { raw: &message, path: &request.path };
            request.transaction.tasks = vec![hook.task(bound)];
            Payload::Completed(message)
        }
        Err(refusal) => {
            denials.push(Reason::new(Code::Undecodable, refusal.to_string()));
            Payload::Open
        }
    }
}

/// Returns the statement's blockhash if it is for this request and signed by one of the initiator's
/// keys.
#[must_use]
pub fn late_blockhash<'s>(
    document: &Document,
    signed: &SignedIntent,
    statement: &'s SignedStatement,
) -> Option<&'s LateBlockhash> {
    let Statement::LateBlockhash(late) = statement.statement() else {
        return None;
    };

    let intent = signed.intent();
    let is_for_request = late.request == signed.digest()
        && late.common.cluster == intent.cluster_id
        && late.common.person == intent.initiator;
    let keys = document.initiator_keys(&intent.initiator);
    let is_signed = |key: [u8; 32]| statement.verify(&CredentialKey::Ed25519(key)).is_ok();
    (is_for_request && keys.into_iter().any(is_signed)).then_some(late)
}

/// Returns the reason for a request that lacks only its blockhash.
pub(super) fn missing() -> Reason {
    Reason::new(
        Code::BlockhashMissing,
        "all other conditions are met; the initiator must supply a recent blockhash",
    )
    .remedy("`quorate request submit --wait` and `quorate request status --wait` do it with --blockhash-from, `quorate request blockhash` by hand")
}
