//! The blockhash of a Solana message that left it open.

use super::reason::{Code, Reason};
use super::request::Request;
use super::{Facts, MAX_SKEW_MS};
use crate::chains::hooks::Bound;
use crate::credential::CredentialKey;
use crate::document::Document;
use crate::intent::SignedIntent;
use crate::statement::{LateBlockhash, SignedStatement, Statement};

/// What a request signs in the end.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Bytes {
    /// Exactly the transaction of its intent.
    AsAsked,
    /// The message of its intent with the blockhash that its initiator has put in.
    With(Vec<u8>),
    /// Not known yet.
    Open,
}

/// Looks for the blockhash of a request, and has its signature made over the message that holds it. The first one counts, whatever else is
/// shown: whoever signs sees to it that there is no second.
pub(super) fn complete(
    document: &Document,
    request: &mut Request<'_>,
    signed: &SignedIntent,
    statements: &[SignedStatement],
    facts: &Facts<'_>,
    denials: &mut Vec<Reason>,
) -> Bytes {
    if !request.remarks.is_open {
        return Bytes::AsAsked;
    }
    let Some(hook) = request.wallet.chain.implementation().late_binding() else {
        return Bytes::Open;
    };
    let mut said = statements.iter();
    let said = said.find_map(|statement| late_blockhash(document, signed, statement));
    let Some(late) = said else {
        return Bytes::Open;
    };
    if late.common.check_time(facts.now_ms, MAX_SKEW_MS).is_err() {
        let message = format!(
            "its blockhash {} is too old to be signed: the chain has forgotten it",
            bs58::encode(late.blockhash).into_string()
        );
        denials.push(
            Reason::new(Code::Expired, message)
                .remedy("check the chain: the payment may have been signed with that blockhash"),
        );
        return Bytes::Open;
    }
    match hook.bind(&signed.intent().raw_tx, &late.blockhash) {
        Ok(message) => {
            let bound = Bound { raw: &message, path: &request.wallet.path };
            request.transaction.tasks = vec![hook.task(bound)];
            Bytes::With(message)
        }
        Err(refusal) => {
            denials.push(Reason::new(Code::Undecodable, refusal.to_string()));
            Bytes::Open
        }
    }
}

/// What a statement says if it is the blockhash of this request, signed by a key with which its initiator may ask.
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
    let about = late.request == signed.digest()
        && late.common.cluster == intent.cluster_id
        && late.common.person == intent.initiator;
    let keys = document.initiator_keys(&intent.initiator);
    let is_signed = |key: [u8; 32]| statement.verify(&CredentialKey::Ed25519(key)).is_ok();
    (about && keys.into_iter().any(is_signed)).then_some(late)
}

/// What a request says that waits for nothing else.
pub(super) fn missing() -> Reason {
    Reason::new(
        Code::BlockhashMissing,
        "everything else holds; the initiator has to put in a recent blockhash",
    )
    .remedy("`quorate request submit --wait` and `quorate request status --wait` do it with --blockhash-from, `quorate request blockhash` by hand")
}
