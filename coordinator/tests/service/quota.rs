//! Quota accounting for scripted nodes. Like real nodes, they reserve, prove, report and refund
//! their shares of one limit.

#![expect(clippy::unwrap_in_result, reason = "a test")]

use std::collections::{BTreeMap, BTreeSet};

use quorate_cluster_testkit::cluster::now_ms;
use quorate_core::{identity::IdentityKey, keys::PublicKeyPackage};
use quorate_policy::{
    amount::Amount,
    division::Divisor,
    intent::SignedIntent,
    limit_counter::{CountedQuantity, LimitCounter},
    payload::{Attempt, TransferIntent},
    quota_share::QuotaShare,
    solana::marker::MARKER_LAMPORTS,
    time::Period,
};
use quorate_proto::{
    link::{NonSigningCommitment, ReservationProof},
    non_signing::NonSigningSubject,
    v1::{self, Failure, FailureCode},
};

use super::cluster::FEE;

/// The limit of the test policy, which three nodes share.
pub(crate) const LIMIT: u64 = 20_000_000;

const SCOPE: &str = "wallet/hot/native";

/// One node's reservations on the test policy's only limit counter, by request.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuotaLedger {
    booked: BTreeMap<[u8; 32], QuotaShare>,
    pub(crate) signed: BTreeSet<[u8; 32]>,
    waived: BTreeSet<[u8; 32]>,
    /// The number of reservation proofs requested from it.
    pub(crate) asked: usize,
    /// Whether it has reported its reservations.
    pub(crate) has_told: bool,
    /// The number of approvals in the last request to sign.
    pub(crate) approvals_seen: usize,
}

/// Returns the lamports that a transfer spends, including the fee.
fn asked(signed: &SignedIntent) -> Amount {
    if let Ok(attempt) = Attempt::decode(&signed.intent().raw_tx) {
        let payment = TransferIntent::decode(&attempt.claims[0].transfer.intent().raw_tx);
        // An attempt counts its marker and the wallet's highest fee.
        let costs = Amount::from_u64(MARKER_LAMPORTS + 100_000);
        return payment.expect("decodes").amount.saturating_add(costs);
    }
    // The amount is followed by the empty list of address tables.
    let raw = &signed.intent().raw_tx;
    let end = raw.len() - 1;
    let lamports = u64::from_le_bytes(raw[end - 8..end].try_into().expect("8 bytes"));
    Amount::from_u64(lamports + FEE)
}

fn share_of(part: &v1::Part) -> QuotaShare {
    QuotaShare::from_be_bytes(part.part.as_ref().try_into().expect("32 bytes"))
}

/// Signs a proof of the shares that a call asks for.
pub(crate) fn prove(
    identity: &IdentityKey,
    key: &PublicKeyPackage,
    announce: &v1::Announce,
) -> Vec<u8> {
    let stated = |part: &v1::Part| {
        let v1::Meter { scope, window_ms, requests } = part.meter.clone().expect("a meter");
        let counted = if requests { CountedQuantity::Requests } else { CountedQuantity::Amounts };
        let counter = LimitCounter::named(&scope, Period::from_ms(window_ms), counted);
        (counter.expect("valid").digest(), share_of(part))
    };
    let mut parts = Vec::from_iter(announce.parts.iter().map(stated));
    parts.retain(|(_, share)| !share.is_zero());
    parts.sort_unstable();
    let mut proof = ReservationProof {
        intent: SignedIntent::decode(&announce.signed_intent).expect("decodes").digest(),
        node_id: *identity.public().node_id().as_bytes(),
        key_id: *key.key_id().as_bytes(),
        sharing: (0, 0),
        given_ms: now_ms(),
        parts,
        signature: [0; 64],
    };
    proof.signature = identity.sign(&proof.digest("c-test"));
    proof.encode()
}

fn full() -> Failure {
    Failure::new(FailureCode::Limit, "no room in these books")
}

impl QuotaLedger {
    /// Adds a reservation, as if made through another coordinator.
    pub(crate) fn fill(&mut self, amount: u64) {
        let part = QuotaShare::of(Amount::from_u64(amount), 1);
        self.booked.insert([0xff; 32], part);
    }

    /// Returns the sum of all reservations.
    pub(crate) fn total(&self) -> QuotaShare {
        let all = self.booked.values().copied();
        all.fold(QuotaShare::ZERO, QuotaShare::saturating_add)
    }

    fn book(&mut self, digest: [u8; 32], part: QuotaShare) -> Result<QuotaShare, Failure> {
        if self.waived.contains(&digest) {
            return Err(Failure::new(FailureCode::Denied, "the request was waived"));
        }
        let own = self.booked.get(&digest).copied().unwrap_or_default();
        let part = part.max(own);
        let others = self.total().saturating_sub(own);
        if !part.fits(others, QuotaShare::of(Amount::from_u64(LIMIT), 3)) {
            return Err(full());
        }
        self.booked.insert(digest, part);
        Ok(part)
    }

    /// Reserves a quota share and returns the proof.
    pub(crate) fn reserve_quota(
        &mut self,
        identity: &IdentityKey,
        key: &PublicKeyPackage,
        announce: &v1::Announce,
    ) -> Result<Vec<u8>, Failure> {
        self.asked += 1;
        let signed = SignedIntent::decode(&announce.signed_intent).expect("decodes");
        let is_limit = |part: &&v1::Part| part.meter.as_ref().expect("a meter").scope == SCOPE;
        let wanted = announce.parts.iter().find(is_limit).expect("a share of the limit");
        self.book(signed.digest(), share_of(wanted))?;
        Ok(prove(identity, key, announce))
    }

    /// Reserves a signer's quota share. Both signers hold quota, and a proof comes from the third
    /// node unless every other holder has given one.
    pub(crate) fn sign(&mut self, sign: &v1::Sign) -> Result<(), Failure> {
        let signed = SignedIntent::decode(&sign.signed_intent).expect("decodes");
        let share = |holders| Divisor { holders: 3, threshold: 2 }.share(asked(&signed), holders);
        let proven = sign.vouchers.iter().map(|bytes| {
            let proof = ReservationProof::decode(bytes).expect("decodes");
            proof.parts[0].1
        });
        let needed = match proven.filter(|proven| *proven >= share(2)).count() {
            2 => QuotaShare::ZERO,
            _ if sign.vouchers.is_empty() => share(2),
            _ => share(3),
        };
        self.book(signed.digest(), needed)?;
        self.signed.insert(signed.digest());
        let claims = Attempt::decode(&signed.intent().raw_tx).map(|attempt| attempt.claims);
        self.signed.extend(claims.iter().flatten().map(|claim| claim.transfer.digest()));
        self.approvals_seen = sign.approvals.len();
        Ok(())
    }

    pub(crate) fn quota_usage(&self, query: &v1::QuotaQuery) -> v1::Reservations {
        let sum =
            v1::ReservedAt { at_ms: now_ms(), part: self.total().to_be_bytes().to_vec().into() };
        let counter = v1::CounterReservations { sums: vec![sum] };
        v1::Reservations { meters: vec![counter; query.meters.len()], since_ms: 0 }
    }

    pub(crate) fn waive(
        &mut self,
        identity: &IdentityKey,
        key: &PublicKeyPackage,
        subject: &NonSigningSubject,
    ) -> Result<Vec<u8>, Failure> {
        let id = subject.id();
        if self.signed.contains(&id) {
            let message = "a share for this request may have been released";
            return Err(Failure::new(FailureCode::Conflict, message));
        }
        self.waived.insert(id);
        let mut commitment = NonSigningCommitment {
            intent: id,
            node_id: *identity.public().node_id().as_bytes(),
            key_id: *key.key_id().as_bytes(),
            sharing: (0, 0),
            signature: [0; 64],
        };
        commitment.signature = identity.sign(&commitment.digest("c-test"));
        Ok(commitment.encode())
    }

    pub(crate) fn refund(&mut self, call: &v1::Refund) -> v1::Kept {
        assert_eq!(call.waivers.len(), 3, "all members have waived");
        let digest: [u8; 32] = call.intent_digest.as_ref().try_into().expect("32 bytes");
        self.booked.remove(&digest);
        v1::Kept::default()
    }
}
