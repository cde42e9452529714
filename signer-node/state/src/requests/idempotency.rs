//! Idempotency keys. A key identifies one request for the policy's retention period, regardless of
//! the coordinator's state.
//!
//! A node records a key before it answers an announcement or releases a share, and refuses every
//! other request with that key. A share is released only if more than half of the quota holders are
//! known to have recorded the key, so two requests with one key would have an honest node in
//! common. A node that joined after the policy, or has lost its store, does not know earlier keys.
//! Its acknowledgement does not count until it has copied them from more than half of the previous
//! quota holders.
//!
//! The *quota holders* are the nodes that enforce the rolling limits. An *acknowledgement* is a
//! node's signed statement that it has recorded a request. The keys are stored in these rows:
//!
//! ```text
//! names        initiator and key, hashed 32   ->  request 32 | u8 1 if this node may have released a share
//!              "copied"                       ->  u64be witnessed ms up to which earlier keys were copied
//! ```

use std::collections::BTreeSet;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::id::NodeId;
use quorate_policy::intent::SignedIntent;
use quorate_policy::transfers::rounds::acknowledgement_quorum;
use quorate_proto::cause::Cause;
use quorate_proto::link::FirstSeenAcknowledgement;
use quorate_proto::v1::FailureCode;

use super::Requests;
use super::intents::{SeenApproval, SeenIntent};
use crate::codec::{Malformed, Reader, Writer};
use crate::governance::Governance;
use crate::id::{IdempotencyKey, RequestDigest};
use crate::identity::IdentitySigner;
use crate::limits::LimitState;
use crate::refusal::NodeRefusal;
use crate::rows::{Change, Table};
use crate::time::{NowExt as _, WallTime, WitnessedTime};

/// The key of the row that marks all earlier idempotency keys as copied.
pub(super) const COPIED: &[u8] = b"copied";

/// The request that a key is bound to if nodes disagree about it. It matches no real request.
pub(super) const NO_REQUEST: RequestDigest = RequestDigest::from_bytes([0; 32]);

/// The acknowledgements that a request needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quorum {
    /// Each set of quota holders in force since this witnessed time must reach the quorum, so that
    /// a change of the set gives no second quorum.
    pub(crate) since: WitnessedTime,
    /// One more than the number of dishonest nodes.
    pub(crate) threshold: u16,
    /// Set if any two quorums must share an honest node; otherwise a majority suffices.
    pub(crate) is_strict: bool,
}

pub(crate) fn encode_binding(request: &RequestDigest, may_be_signed: bool) -> Vec<u8> {
    Writer::new().fixed(request.as_bytes()).u8(may_be_signed.into()).finish()
}

/// Returns the request in a key's row, and whether this node may have released a share for it.
pub(crate) fn decode_binding(body: &[u8]) -> Result<(RequestDigest, bool), Malformed> {
    let mut reader = Reader::new("name", body);
    let request = RequestDigest::from_bytes(reader.array()?);
    let signed = reader.u8()?;
    reader.finish()?;
    Ok((request, signed == 1))
}

/// Builds the row that binds an idempotency key to a request.
pub(super) fn bind_key(seen: &SeenIntent, may_be_signed: bool) -> Change {
    Change::Put {
        table: Table::Names,
        key: seen.key.as_bytes().to_vec(),
        body: encode_binding(&seen.intent, may_be_signed),
    }
}

/// Signs the first-seen acknowledgement of a request. Unless `is_key_unique` is set, it has a form
/// that states only the time, and does not count in `Requests::acknowledging_nodes`.
pub fn sign_acknowledgement(
    signer: &dyn IdentitySigner,
    seen: &SeenIntent,
    is_key_unique: bool,
) -> Bytes {
    acknowledge(signer, *seen.intent.as_bytes(), seen.first_seen, is_key_unique)
}

/// Signs the first-seen acknowledgement of an approval, which states only the time.
pub fn sign_approval_acknowledgement(signer: &dyn IdentitySigner, seen: &SeenApproval) -> Bytes {
    acknowledge(signer, seen.key, seen.first_seen, false)
}

fn acknowledge(
    signer: &dyn IdentitySigner,
    subject: [u8; 32],
    first_seen: WallTime,
    is_key_unique: bool,
) -> Bytes {
    let local = signer.local();
    let cluster = local.cluster.cluster_id.as_str();
    let mut acknowledgement = FirstSeenAcknowledgement {
        intent: subject,
        node_id: *local.node.as_bytes(),
        first_seen_ms: first_seen.as_ms(),
        signature: [0; 64],
    };

    if is_key_unique {
        acknowledgement.signature = signer.sign(&acknowledgement.signed_digest(cluster));
        acknowledgement.encode().into()
    } else {
        acknowledgement.signature = signer.sign(&acknowledgement.time_digest(cluster));
        acknowledgement.encode_time().into()
    }
}

/// Builds the refusal for a key that is bound to the request `other`.
fn key_in_use(other: &RequestDigest, may_be_signed: bool) -> NodeRefusal {
    let left = if may_be_signed {
        "a share of this node for it may have left"
    } else {
        "no share of this node has left for it"
    };
    let message = if *other == NO_REQUEST {
        format!("nodes have recorded this idempotency key for different requests; {left}")
    } else {
        format!("this idempotency key was used for another intent: request {other}; {left}")
    };

    let hint = quorate_proto::convert::KEY_TAKEN_HINT;
    let holder = if *other == NO_REQUEST { None } else { Some(*other.as_bytes()) };
    NodeRefusal::new(FailureCode::Conflict, message, hint).with_cause(Cause::KeyTaken { holder })
}

impl Requests {
    /// Returns the request's idempotency key, unless another request has it.
    pub(crate) fn unused_key(
        &self,
        limits: &LimitState,
        signed: &SignedIntent,
    ) -> Result<IdempotencyKey, NodeRefusal> {
        let key = IdempotencyKey::of(signed);
        let digest = RequestDigest::of(signed);
        self.check_incoming(&key, &digest)?;

        // Live requests are in memory, and their rows may not be durable yet.
        let binding = match self.intents.conflict(&key, &digest) {
            Some(other) => Some((other, self.may_be_signed(limits, other.into()))),
            None => match self.disk.lookup(Table::Names, key.as_bytes())? {
                Some(body) => Some(decode_binding(&body).map_err(NodeRefusal::internal)?),
                None => None,
            },
        };

        let Some((other, may_be_signed)) = binding.filter(|(other, _)| *other != digest) else {
            return Ok(key);
        };
        // A reverted store may have the binding, and lack a share that was released later.
        Err(key_in_use(&other, may_be_signed || limits.ledger().lost_at().is_some()))
    }

    /// Builds the row that binds the idempotency key of a request, which need not be live.
    /// Other requests with that key are refused only once the row is durable.
    pub(crate) fn key_row(signed: &SignedIntent, may_be_signed: bool) -> Change {
        let key = IdempotencyKey::of(signed).as_bytes().to_vec();
        let body = encode_binding(&RequestDigest::of(signed), may_be_signed);
        Change::Put { table: Table::Names, key, body }
    }

    /// Checks that the key of a known request has not been blocked since its announcement, which
    /// happens when a peer's copy binds the key to another request.
    pub(super) fn check_key_not_blocked(&self, seen: &SeenIntent) -> Result<(), NodeRefusal> {
        self.check_incoming(&seen.key, &seen.intent)?;
        let body = self.disk.lookup(Table::Names, seen.key.as_bytes())?;
        match body.map(|body| decode_binding(&body)).transpose().map_err(NodeRefusal::internal)? {
            Some((other, may_be_signed)) if other != seen.intent => {
                Err(key_in_use(&other, may_be_signed))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the key is durably bound to this request, and no incoming page disputes it.
    pub(crate) fn is_key_bound_to(&self, seen: &SeenIntent) -> bool {
        self.is_bound(&seen.key, &seen.intent)
    }

    /// Like [`Self::is_key_bound_to`], for a request that need not be live.
    pub(crate) fn has_key(&self, signed: &SignedIntent) -> bool {
        self.is_bound(&IdempotencyKey::of(signed), &RequestDigest::of(signed))
    }

    fn is_bound(&self, key: &IdempotencyKey, digest: &RequestDigest) -> bool {
        let body = self.disk.lookup(Table::Names, key.as_bytes()).ok().flatten();
        let bound = body.and_then(|body| decode_binding(&body).ok());
        bound.is_some_and(|(request, _)| request == *digest)
            && self.check_incoming(key, digest).is_ok()
    }

    /// Checks that the page being copied does not bind the key to another request.
    fn check_incoming(
        &self,
        key: &IdempotencyKey,
        digest: &RequestDigest,
    ) -> Result<(), NodeRefusal> {
        let other = self.incoming.get(key).filter(|other| *other != digest);
        other.map_or(Ok(()), |other| Err(key_in_use(other, true)))
    }

    /// Returns the time up to which this node has copied earlier keys from its peers, if it has.
    fn copied_until(&self) -> Option<WitnessedTime> {
        let row = self.disk.lookup(Table::Names, COPIED).ok().flatten()?;
        Some(WitnessedTime::from_ms(u64::from_be_bytes(row.try_into().ok()?)))
    }

    /// Returns whether this node knows every idempotency key that is still remembered.
    pub(crate) fn knows_all_keys(
        &self,
        governance: &Governance,
        limits: &LimitState,
        now: Now,
    ) -> bool {
        // Requests may be signed without a node that is not a quota holder.
        let informed_since = limits.informed_since(now);
        informed_since.is_some_and(|since| self.knows_keys_before(governance, since, now))
    }

    /// Returns whether this node knows the idempotency keys from before it became a quota holder or
    /// was restored.
    pub(crate) fn knows_keys_before(
        &self,
        governance: &Governance,
        informed_since: WitnessedTime,
        now: Now,
    ) -> bool {
        // No key predates this node's knowledge, or all that do have expired or were copied.
        informed_since == WitnessedTime::ZERO
            || now.witnessed_time() - informed_since >= governance.key_retention(now)
            || self.copied_until().is_some_and(|copied_until| copied_until >= informed_since)
    }

    /// Returns the nodes that have signed one of these acknowledgements for a request.
    pub fn acknowledgers(
        &self,
        digest: &RequestDigest,
        acknowledgements: &[Bytes],
    ) -> BTreeSet<u16> {
        let local = &self.local;
        let cluster = local.cluster.cluster_id.as_str();
        let signers = acknowledgements.iter().filter_map(|bytes| {
            let acknowledgement = FirstSeenAcknowledgement::decode(bytes)
                .filter(|acknowledgement| acknowledgement.intent == *digest.as_bytes())?;
            let member = local.roster.get(&NodeId::from_bytes(acknowledgement.node_id))?;

            let signed = FirstSeenAcknowledgement::digest(
                cluster,
                &acknowledgement.intent,
                &acknowledgement.node_id,
                acknowledgement.first_seen_ms,
            );
            let is_signed = member.identity.verify(&signed, &acknowledgement.signature);
            is_signed.then(|| member.index.get())
        });
        signers.collect()
    }

    /// Returns the nodes that are known to have recorded the idempotency key of a request, and the
    /// bindings of an attempt. Signers count, because each records them before it releases a share.
    pub(crate) fn acknowledging_nodes(
        &self,
        governance: &Governance,
        limits: &LimitState,
        now: Now,
        acknowledgers: &BTreeSet<u16>,
        signers: &[NodeId],
    ) -> BTreeSet<u16> {
        let local = &self.local;
        let number = |node: &NodeId| local.roster.index(node).map(|index| index.get());
        let mut known = acknowledgers.clone();
        known.extend(signers.iter().filter_map(number));
        if !self.knows_all_keys(governance, limits, now) {
            known.remove(&local.index.get());
        }
        known.difference(&governance.book().retired_nodes(&now.into())).copied().collect()
    }
}

impl Quorum {
    /// Checks that these nodes reach the quorum.
    ///
    /// # Errors
    /// `NotYet`.
    pub(crate) fn check(
        self,
        limits: &LimitState,
        now: Now,
        nodes: &BTreeSet<u16>,
    ) -> Result<(), NodeRefusal> {
        for holders in limits.holder_sets(self.since, now.witnessed_time()) {
            let count = nodes.intersection(holders).count();
            let all = holders.len();
            let needed = acknowledgement_quorum(all, self.threshold, self.is_strict);
            if count < needed {
                let message = format!(
                    "{count} of {all} quota holders are known to have recorded the request's idempotency key; {needed} must"
                );
                let hint = "announce it to more of them and present their acknowledgements";
                return Err(NodeRefusal::new(FailureCode::NotYet, message, hint));
            }
        }
        Ok(())
    }
}
