//! Reservation proofs: issues this node's proofs and verifies those of others.

use quorate_core::id::NodeId;
use quorate_core::lineage::Sharing;
use quorate_policy::amount::Amount;
use quorate_policy::evaluate::MAX_SKEW_MS;
use quorate_proto::link::Voucher;

use super::ledger::{self, Role};
use super::sign::{PolicyQuery, Refusal};
use super::{AfterSync, Context, Node};
use crate::simulator::bug::Bug;
use crate::simulator::memo;
use crate::simulator::quota::LimitQuery;
use crate::simulator::treasury::{CLUSTER, LIMIT, meter};
use crate::simulator::wire::{Body, ReserveCall, SignCall};

/// Lifetime of a reservation proof, by the verifier's clock.
const VOUCHER_MS: u64 = 300_000;

impl Node {
    /// Reports the remaining quota for a request.
    pub(super) fn on_quota_query(&mut self, digest: [u8; 32], context: &mut Context<'_>) {
        let (meter, now_ms) = (meter(), self.clock(context));
        let asked = LimitQuery { request: &digest, version: &digest, meter: &meter, now_ms };
        let keeper = &self.memory().ledger.keeper;
        let share = keeper.share(Amount::from_u64(LIMIT), &asked);
        let room = keeper.room(&asked, share);
        context.tell(Body::Room { digest, room });
    }

    pub(super) fn on_vouch(&mut self, call: &ReserveCall, context: &mut Context<'_>) {
        match self.vouch(call, context) {
            Ok(()) => {}
            // Report the remaining quota, so that the coordinator can use other nodes.
            Err(refusal) if refusal.lacks_quota => {
                self.on_quota_query(call.intent.digest(), context);
            }
            Err(refusal) => context.say(format!("reservation refused: {}", refusal.why)),
        }
    }

    fn vouch(&mut self, call: &ReserveCall, context: &mut Context<'_>) -> Result<(), Refusal> {
        let now_ms = self.clock(context);
        let public = memo::package(&call.package).ok_or("invalid public key package")?;
        let key_id = public.key_id();
        let own = self.memory().keys.get(&key_id);
        if own.is_some_and(|key| *key.lineage.active() != public) {
            return Err("stale".into());
        }
        let (approved, entry) = self.judge(
            &PolicyQuery {
                intent: &call.intent,
                approvals: &call.approvals,
                public: &public,
                role: Role::Voucher(call.part),
            },
            context,
        )?;
        let digest = *approved.digest();
        let parts = entry.parts.iter();
        let mut parts: Vec<_> = parts.map(|(meter, part)| (meter.digest(), *part)).collect();
        parts.sort_unstable_by_key(|(name, _)| *name);
        let sharing = Sharing::of(&public);
        let mut voucher = Voucher {
            intent: digest,
            node_id: *self.id.as_bytes(),
            key_id: *key_id.as_bytes(),
            sharing: (sharing.epoch.0, sharing.attempt.0),
            given_ms: now_ms,
            parts,
            signature: [0; 64],
        };
        voucher.signature = self.identity.sign(&voucher.digest(CLUSTER));
        let change = ledger::vouched(&digest, &entry);
        self.memory().ledger.record(digest, entry);
        let body = Body::Voucher { digest, voucher: voucher.encode() };
        if self.bug == Bug::ProvesBeforeSync {
            context.tell(body);
            self.submit(vec![change], None, AfterSync::Nothing);
        } else {
            self.submit(vec![change], None, AfterSync::Tell(Box::new(body)));
        }
        Ok(())
    }

    /// Verifies the reservation proofs in a call. One invalid proof fails the call, since the
    /// caller can omit it.
    pub(super) fn open_vouchers(
        &self,
        call: &SignCall,
        now_ms: u64,
    ) -> Result<Vec<Voucher>, &'static str> {
        // Before its restore, this node may have relied on the same reservations for a signature
        // share that it has forgotten.
        let returned_ms = match self.lost_ms {
            0 => 0,
            lost_ms => lost_ms + MAX_SKEW_MS,
        };
        let open = |bytes: &Vec<u8>| {
            let voucher = Voucher::decode(bytes)?;
            let place = self.cluster.place(&NodeId::from_bytes(voucher.node_id))?;
            let identity = self.cluster.identities[place].public();
            let sharing = (call.sharing.epoch.0, call.sharing.attempt.0);
            let counts = place != self.place
                && identity.verify(&voucher.digest(CLUSTER), &voucher.signature)
                && voucher.intent == call.intent.digest()
                && voucher.key_id == *call.key.as_bytes()
                && voucher.sharing == sharing
                && now_ms <= voucher.given_ms + VOUCHER_MS
                && voucher.given_ms <= now_ms + MAX_SKEW_MS
                && voucher.given_ms > returned_ms;
            counts.then_some(voucher)
        };
        let opened = call.vouchers.iter().map(open).collect::<Option<_>>();
        opened.ok_or("invalid reservation proof")
    }
}
