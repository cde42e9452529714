//! Checks Solana messages whose blockhash is filled in after approval.
//!
//! **A request may be signed with only one blockhash**, because each blockhash gives a different
//! transaction, and the chain would execute them all. Each node accepts one blockhash per request.
//! That holds for the whole key as long as any two sets of signers share a node that remembers it.

use quorate_core::keys::PublicKeyPackage;
use quorate_policy::chain::{Chain, implementation};
use quorate_policy::evaluate::Approved;
use quorate_policy::payload::transaction_of;
use quorate_proto::v1::FailureCode;

use crate::id::{RequestDigest, key_id_of};
use crate::keyring::Keyring;
use crate::limits::ledger::Ledger;
use crate::refusal::NodeRefusal;
use crate::time::{IntentExt as _, MAX_SKEW, WallTime};

fn refused(message: &str, hint: &str) -> NodeRefusal {
    NodeRefusal::new(FailureCode::Denied, message, hint)
}

/// Checks that this node may sign the message with the supplied blockhash.
///
/// # Errors
/// `Conflict` for a second blockhash; `Denied` if another quorum might have signed one without this
/// node's knowledge.
pub(super) fn check_late_blockhash<S>(
    keyring: &Keyring<S>,
    ledger: &Ledger,
    public: &PublicKeyPackage,
    approved: &Approved,
) -> Result<(), NodeRefusal> {
    let intent = approved.intent();
    let chain = Chain::parse(&intent.chain).ok();
    let binding = chain.and_then(|chain| implementation(chain.family()).late_binding());
    if !binding.is_some_and(|binding| binding.is_open(transaction_of(&intent.raw_tx))) {
        return Ok(());
    }

    if ledger.has_other_transaction(&RequestDigest::of_approved(approved), approved.raw_digest()) {
        return Err(NodeRefusal::new(
            FailureCode::Conflict,
            "this node has accepted another blockhash for the request",
            "a request takes only one blockhash; it may have been signed with the first, so check the chain",
        ));
    }

    let params = public.params();
    if params.threshold().saturating_mul(2) <= params.parties() {
        let message = "two sets of signers of this key need not share a node, so each could take a blockhash of its own";
        return Err(refused(message, "use a durable nonce with this key"));
    }

    // A request from before the last reshare is refused: the holders of older shares may have
    // signed it with another blockhash.
    let reshared_key =
        keyring.get(&key_id_of(intent)).filter(|key| key.lineage.active().epoch().0 > 0);
    let old_shares_until = reshared_key.map(|key| key.active_since + MAX_SKEW);
    if intent.created_at() <= old_shares_until.unwrap_or(WallTime::ZERO) {
        let message = "the key has got new shares since the request was made, or less than five minutes before";
        let hint = "it may have been signed with the earlier shares, so check the chain; open blockhashes work again five minutes after new shares";
        return Err(refused(message, hint));
    }
    Ok(())
}
