//! What nodes tell each other about limits, through a coordinator that is not believed: what they have booked, and what they will not
//! sign.

use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::evaluate::{Approved, MAX_SKEW_MS};
use quorate_policy::intent::SignedIntent;
use quorate_policy::part::Part;
use quorate_policy::time::format_utc;
use quorate_proto::link::{self, Voucher};
use quorate_proto::v1::{FailureCode, Kept};
use tonic::codegen::Bytes;

use super::LimitState;
use super::ledger::row::{LedgerRow, Vouched};
use super::ledger::{LONGEST_MS, RefundStatus};
use crate::clock::Now;
use crate::engine::state::effects::{Effects, PeerTimes};
use crate::engine::state::keyring::known_key::place_of;
use crate::engine::state::keyring::record::SharingPosition;
use crate::failure::Refusal;

/// How long a voucher counts, by the clock of whoever reads it, in milliseconds.
const VOUCHER_MS: u64 = 300_000;

/// The most vouchers or waivers of one call: more than one from each node there can be.
pub(crate) const MAX_PROOFS: usize = 64;

/// The result of a request for a refund.
#[must_use]
pub(crate) enum Refund {
    /// Nothing changes; the answer says until when the reservation counts.
    Unchanged(Kept),
    /// The reservation is removed.
    Granted(Effects),
}

impl LimitState {
    /// What is booked for a request now, signed.
    pub(crate) fn voucher(&self, now: Now, approved: &Approved, place: SharingPosition) -> Voucher {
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
        voucher.signature = local.identity.sign(&digest);
        voucher
    }

    /// Reads what other nodes have booked for a request. One bad voucher refuses the call: whoever shows it can leave it out.
    pub(crate) fn open_vouchers(
        &self,
        now: Now,
        signed: &SignedIntent,
        public: &PublicKeyPackage,
        vouchers: &[Bytes],
        peer_times: &mut PeerTimes,
    ) -> Result<Vec<Voucher>, Refusal> {
        if vouchers.len() > MAX_PROOFS {
            return Err(Refusal::malformed("too many vouchers"));
        }
        let digest = signed.digest();
        let open = |bytes: &Bytes| {
            let voucher = Voucher::decode(bytes)
                .ok_or_else(|| Refusal::malformed("a voucher that does not decode"))?;
            let number = self.check_voucher(now, &voucher, peer_times)?;
            let about = voucher.intent == digest
                && voucher.key_id == *public.key_id().as_bytes()
                && voucher.sharing == place_of(public);
            if about {
                Ok(voucher)
            } else {
                Err(Refusal::new(
                    FailureCode::Stale,
                    format!("the voucher of node {number} is for another request or sharing"),
                    "ask the node to vouch for this one",
                ))
            }
        };
        vouchers.iter().map(open).collect()
    }

    /// Whether a voucher is by another node that keeps the limits, and fresh. The number of the node.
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
            .ok_or_else(|| Refusal::malformed("a voucher that no other node has signed"))?;
        peer_times.push((node, voucher.given_ms));
        let keepers = self.holders.at(now.witnessed_ms);
        if !keepers.is_some_and(|keepers| keepers.contains(&number)) {
            return Err(Refusal::new(
                FailureCode::Denied,
                format!("node {number} has vouched and keeps no limits"),
                "ask the nodes that the policy names",
            ));
        }
        let age_ms = now.wall_ms.saturating_sub(voucher.given_ms);
        let ahead_ms = voucher.given_ms.saturating_sub(now.wall_ms);
        if age_ms > VOUCHER_MS || ahead_ms > MAX_SKEW_MS {
            return Err(Refusal::new(
                FailureCode::Stale,
                format!(
                    "the voucher of node {number} was given at {}, and here it is {}",
                    format_utc(voucher.given_ms),
                    format_utc(now.wall_ms)
                ),
                "ask the node again; if this goes on, set the clocks of both nodes right",
            ));
        }
        // Before this node came back it may have counted on the same bookings for a share that it has forgotten.
        if voucher.given_ms <= self.unknown_until_ms(now) {
            return Err(Refusal::new(
                FailureCode::Stale,
                format!("the voucher of node {number} is from before this node came back"),
                "ask the node again in a few minutes",
            ));
        }
        Ok(number)
    }

    /// Removes a reservation if every possible signer has committed not to sign the request.
    pub(crate) fn refund(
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
                    until_ms: now.on_wall(booked_ms.saturating_add(LONGEST_MS)),
                }));
            }
            RefundStatus::Vouched(vouched) => vouched,
        };
        self.check_waivers(&intent, &vouched, waivers)?;
        let row = LedgerRow::GivenBack { intent, number: self.ledger.next_number(&intent) };
        self.ledger.record(&row);
        Ok(Refund::Granted(vec![row.append()].into()))
    }

    /// Whether every member of the sharing that this node vouched for has waived the request.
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
                .ok_or_else(|| Refusal::malformed("a waiver that does not decode"))?;
            let digest = waiver.digest(local.cluster.cluster_id.as_str());
            let member = local.roster.get(&NodeId::from_bytes(waiver.node_id));
            if !member.is_some_and(|member| member.identity.verify(&digest, &waiver.signature)) {
                return Err(Refusal::malformed("a waiver that its node has not signed"));
            }
            let about = waiver.intent == *intent
                && waiver.key_id == vouched.key
                && waiver.sharing == vouched.place;
            if !about {
                return Err(Refusal::new(
                    FailureCode::Stale,
                    "a waiver is for another request or sharing",
                    "ask the node to waive this one",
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
            format!("{} members have not waived the request", missing.len()),
            "ask them; what is booked stays until then",
        )
        .with_culprits(self.local.indices(&missing)))
    }
}
