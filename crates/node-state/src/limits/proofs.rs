//! Reservation proofs and non-signing commitments, which nodes exchange through an untrusted
//! coordinator.

use prost::bytes::Bytes;
use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::evaluate::{Approved, MAX_SKEW_MS};
use quorate_policy::intent::SignedIntent;
use quorate_policy::part::Part;
use quorate_policy::time::format_utc;
use quorate_proto::clock::Now;
use quorate_proto::link::{self, Voucher};
use quorate_proto::v1::{FailureCode, Kept};

use super::LimitState;
use super::ledger::row::{LedgerRow, Vouched};
use super::ledger::{MAX_WINDOW_MS, RefundStatus};
use crate::effects::{Effects, PeerTimes};
use crate::identity::IdentitySigner;
use crate::keyring::known_key::place_of;
use crate::keyring::record::SharingPosition;
use crate::refusal::Refusal;

/// Validity of a reservation proof in milliseconds, by the verifier's clock.
const VOUCHER_MS: u64 = 300_000;

/// Maximum number of proofs or commitments in one call: more than one per possible node.
pub const MAX_PROOFS: usize = 64;

/// The result of a request for a refund.
#[must_use]
pub enum Refund {
    /// Nothing changes; the answer says until when the reservation counts.
    Unchanged(Kept),
    /// The reservation is removed.
    Granted(Effects),
}

impl LimitState {
    /// Signs a proof of the request's current reservation.
    pub fn voucher(
        &self,
        signer: &dyn IdentitySigner,
        now: Now,
        approved: &Approved,
        place: SharingPosition,
    ) -> Voucher {
        let (local, intent) = (&self.local, *approved.digest());
        let meters = approved.metered().iter().map(|metered| &metered.meter);
        let mut parts: Vec<([u8; 32], Part)> = meters
            .map(|meter| (meter.digest(), self.ledger.part(&intent, meter)))
            .filter(|(_, part)| !part.is_zero())
            .collect();
        parts.sort_unstable_by_key(|(name, _)| *name);
        let mut voucher = Voucher {
            intent,
            node_id: *local.node.as_bytes(),
            key_id: approved.intent().key_id,
            sharing: place,
            given_ms: now.wall_ms,
            parts,
            signature: [0; 64],
        };
        let digest = voucher.digest(local.cluster.cluster_id.as_str());
        voucher.signature = signer.sign(&digest);
        voucher
    }

    /// Verifies other nodes' reservation proofs for a request. One invalid proof refuses the call,
    /// since the caller can omit it.
    pub fn open_vouchers(
        &self,
        now: Now,
        signed: &SignedIntent,
        public: &PublicKeyPackage,
        vouchers: &[Bytes],
        peer_times: &mut PeerTimes,
    ) -> Result<Vec<Voucher>, Refusal> {
        if vouchers.len() > MAX_PROOFS {
            return Err(Refusal::malformed("too many reservation proofs"));
        }
        let digest = signed.digest();
        let open = |bytes: &Bytes| {
            let voucher = Voucher::decode(bytes)
                .ok_or_else(|| Refusal::malformed("malformed reservation proof"))?;
            let number = self.check_voucher(now, &voucher, peer_times)?;
            let about = voucher.intent == digest
                && voucher.key_id == *public.key_id().as_bytes()
                && voucher.sharing == place_of(public);
            if about {
                Ok(voucher)
            } else {
                Err(Refusal::new(
                    FailureCode::Stale,
                    format!(
                        "the reservation proof of node {number} is for another request or sharing"
                    ),
                    "ask the node for a proof for this request",
                ))
            }
        };
        vouchers.iter().map(open).collect()
    }

    /// Checks that a reservation proof is fresh and signed by another quota holder. Returns that
    /// node's number.
    fn check_voucher(
        &self,
        now: Now,
        voucher: &Voucher,
        peer_times: &mut PeerTimes,
    ) -> Result<u16, Refusal> {
        let local = &self.local;
        let node = NodeId::from_bytes(voucher.node_id);
        let digest = voucher.digest(local.cluster.cluster_id.as_str());
        let member = local.roster.get(&node).filter(|_| node != local.node);
        let number = member
            .filter(|member| member.identity.verify(&digest, &voucher.signature))
            .map(|member| member.index.get())
            .ok_or_else(|| Refusal::malformed("reservation proof is not signed by another node"))?;
        let keepers = self.holders.at(now.witnessed_ms);
        if !keepers.is_some_and(|keepers| keepers.contains(&number)) {
            return Err(Refusal::new(
                FailureCode::Denied,
                format!("node {number} issued a reservation proof but is not a quota holder"),
                "ask the nodes that the policy names",
            ));
        }
        peer_times.push((node, voucher.given_ms));
        let age_ms = now.wall_ms.saturating_sub(voucher.given_ms);
        let ahead_ms = voucher.given_ms.saturating_sub(now.wall_ms);
        if age_ms > VOUCHER_MS || ahead_ms > MAX_SKEW_MS {
            return Err(Refusal::new(
                FailureCode::Stale,
                format!(
                    "the reservation proof of node {number} was issued at {}, and this node's time is {}",
                    format_utc(voucher.given_ms),
                    format_utc(now.wall_ms)
                ),
                "ask the node again; if this persists, correct the clocks of both nodes",
            ));
        }
        // Before its restore, this node may have relied on the same reservations for a share that
        // it has forgotten.
        if voucher.given_ms <= self.unknown_until_ms(now) {
            return Err(Refusal::new(
                FailureCode::Stale,
                format!("the reservation proof of node {number} predates this node's return"),
                "ask the node again in a few minutes",
            ));
        }
        Ok(number)
    }

    /// Removes a reservation if every possible signer has committed not to sign the request.
    pub fn refund(
        &mut self,
        intent: [u8; 32],
        waivers: &[Bytes],
        now: Now,
    ) -> Result<Refund, Refusal> {
        let vouched = match self.ledger.refund_status(&intent) {
            RefundStatus::Nothing => return Ok(Refund::Unchanged(Kept::default())),
            RefundStatus::Stays => {
                let booked_ms = self.ledger.booked_at(&intent).unwrap_or_default();
                return Ok(Refund::Unchanged(Kept {
                    until_ms: now.on_wall(booked_ms.saturating_add(MAX_WINDOW_MS)),
                }));
            }
            RefundStatus::Vouched(vouched) => vouched,
        };
        self.check_waivers(&intent, &vouched, waivers)?;
        let row = LedgerRow::GivenBack { intent, number: self.ledger.next_number(&intent) };
        self.ledger.record(&row);
        Ok(Refund::Granted(vec![row.append()].into()))
    }

    /// Checks that every member of the sharing named in this node's proof has committed not to sign
    /// the request.
    fn check_waivers(
        &self,
        intent: &[u8; 32],
        vouched: &Vouched,
        waivers: &[Bytes],
    ) -> Result<(), Refusal> {
        let local = &self.local;
        let mut missing = vouched.members.clone();
        for bytes in waivers {
            let waiver = link::Waiver::decode(bytes)
                .ok_or_else(|| Refusal::malformed("malformed non-signing commitment"))?;
            let digest = waiver.digest(local.cluster.cluster_id.as_str());
            let member = local.roster.get(&NodeId::from_bytes(waiver.node_id));
            if !member.is_some_and(|member| member.identity.verify(&digest, &waiver.signature)) {
                return Err(Refusal::malformed("non-signing commitment has an invalid signature"));
            }
            let about = waiver.intent == *intent
                && waiver.key_id == vouched.key
                && waiver.sharing == vouched.place;
            if !about {
                return Err(Refusal::new(
                    FailureCode::Stale,
                    "a non-signing commitment is for another request or sharing",
                    "ask the node for a commitment for this request",
                ));
            }
            missing.remove(&waiver.node_id);
        }
        if missing.is_empty() {
            return Ok(());
        }
        let missing = missing.iter().map(|node| NodeId::from_bytes(*node));
        let missing: Vec<NodeId> = missing.collect();
        Err(Refusal::new(
            FailureCode::NotYet,
            format!("{} members have not committed not to sign the request", missing.len()),
            "ask them; the reservation stays until then",
        )
        .with_culprits(self.local.indices(&missing)))
    }
}
