//! Decides which callers receive signatures.
//!
//! A signed transaction, permit or login message works for whoever holds it, so only the initiator
//! of a request, the initiators of the transfers that it pays, and operators receive it.
//! The exception is a transaction that only ends an allowance: the watcher and the CLI broadcast
//! one for an initiator that has no certificate, and it can pay nobody.

use quorate_coordinator_store::store::search::Payment;
use quorate_policy::{
    chain::{Chain, Family, implementation},
    document::units::format::unit,
    ethereum::decoder::revocation::is_revocation,
    intent::SignedIntent,
    payload::Attempt,
};
use quorate_proto::v1;
use quorate_tls::identity::RoleKind;

use super::{Api, Caller};

/// Reason code on a released request whose signatures the caller does not receive.
const WITHHELD: &str = "signatures_withheld";

/// The requests whose signatures a caller receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SignatureAccess {
    /// All requests.
    All,
    /// The requests of this initiator.
    Initiator(String),
    /// No request.
    Denied,
}

impl SignatureAccess {
    /// Returns the access of an admitted caller.
    pub(super) fn of(caller: &Caller) -> Self {
        if caller.role == RoleKind::Operator {
            return Self::All;
        }
        caller.name.clone().map_or(Self::Denied, Self::Initiator)
    }

    /// Returns whether the caller receives the signatures of an initiator, which may be unknown.
    pub(crate) fn allows(&self, initiator: Option<&str>) -> bool {
        match self {
            Self::All => true,
            Self::Initiator(name) => initiator == Some(name),
            Self::Denied => false,
        }
    }

    /// Returns whether the caller receives the signatures of the request with this signed intent,
    /// which is empty if the request is unknown.
    pub(super) fn allows_request(&self, signed_intent: &[u8]) -> bool {
        let Ok(signed) = SignedIntent::decode(signed_intent) else {
            return self.allows(None);
        };
        let is_own = |signed: &SignedIntent| self.allows(Some(&signed.intent().initiator));
        is_own(&signed)
            || Attempt::decode(&signed.intent().raw_tx)
                .is_ok_and(|attempt| attempt.claims.iter().any(|claim| is_own(&claim.transfer)))
    }

    /// Removes the signatures from a request unless the caller receives them.
    pub(super) fn redact(&self, api: &Api, status: &mut v1::RequestStatus) {
        let is_signed = !status.signatures.is_empty() || !status.signature.is_empty();
        if *self == Self::All || !is_signed {
            return;
        }
        if self.allows_request(&status.signed_intent) || api.only_revokes(&status.signed_intent) {
            return;
        }

        status.signature.clear();
        status.signatures.clear();
        status.signed_tx.clear();
        status.reasons.push(v1::Reason {
            code: WITHHELD.to_owned(),
            rule: String::new(),
            message:
                "the request is signed; only its initiator and operators receive the signatures"
                    .to_owned(),
            remedy: "use a certificate that is issued to the initiator's name, from `quorate cert issue --client NAME`".to_owned(),
        });
    }

    /// Removes transaction hashes that are signatures, as on Solana, unless the caller receives those.
    pub(super) fn redact_payment(&self, payment: &mut Payment) {
        let is_signature = payment
            .chain
            .is_some_and(|chain| implementation(chain.family()).info().hash_is_signature);
        if is_signature && !self.allows(Some(&payment.initiator)) {
            for version in &mut payment.versions {
                version.transaction_hash = None;
            }
        }
    }
}

impl Api {
    /// Returns whether a signed intent is an EVM transaction that only ends an allowance.
    fn only_revokes(&self, signed_intent: &[u8]) -> bool {
        let (Ok(signed), Ok(policy)) = (SignedIntent::decode(signed_intent), self.active_policy())
        else {
            return false;
        };
        let intent = signed.intent();
        Chain::parse(&intent.chain).is_ok_and(|chain| {
            let is_divisible =
                |asset| unit(policy.document(), chain, asset).is_some_and(|(_, digits)| digits > 0);
            chain.family() == Family::Ethereum && is_revocation(&intent.raw_tx, is_divisible)
        })
    }
}
