//! Announcements: the node remembers when it first saw an intent, durably, and signs that it did.

use quorate_audit::Kind;
use quorate_policy::document::{Document, Wallet};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_proto::convert::array;
use quorate_proto::link::Receipt;
use quorate_proto::v1::{Announce, FailureCode, Receipt as ReceiptFrame, Withdraw};
use tonic::codegen::Bytes;

use super::intents::{Record, Seen};
use super::{Engine, State, names};
use crate::clock::Now;
use crate::failure::Refusal;
use crate::store::{Change, Table};

impl Engine {
    /// The row that goes with the first share for an intent that nobody announced here: its name is taken and its time runs from
    /// `first_seen_ms`, as if it had been announced. `None` for an announced one.
    ///
    /// # Errors
    /// `Conflict` if another intent has the name: who relays requests cannot have both signed by announcing neither.
    pub(super) fn unannounced(
        &self,
        state: &mut State,
        now: Now,
        signed: &SignedIntent,
        first_seen_ms: u64,
    ) -> Result<Option<Seen>, Refusal> {
        let digest = signed.digest();
        state.intents.expire(now.certain_ms);
        if state.intents.get(&digest).is_some() {
            return Ok(None);
        }
        Ok(Some(Seen {
            intent: digest,
            first_seen_ms,
            witnessed_ms: now.witnessed(first_seen_ms),
            expires_ms: signed.intent().expires_ms,
            name: self.new_name(state, now, signed)?,
        }))
    }

    /// The name of a request that is not known here, unless another one has it, or this one may have been known here before.
    fn new_name(
        &self,
        state: &State,
        now: Now,
        signed: &SignedIntent,
    ) -> Result<[u8; 32], Refusal> {
        let intent = signed.intent();
        if now.forgotten.may_have(intent.created_ms, intent.expires_ms) {
            let message = "the request had ended by this node's clock, which was put back since, and may have been withdrawn";
            let hint = "other nodes may still sign it; check this node's clock";
            return Err(Refusal::new(FailureCode::Denied, message, hint));
        }
        self.free_name(state, signed)
    }

    pub(super) async fn announce(&self, call: &Announce) -> Result<ReceiptFrame, Refusal> {
        if !call.parts.is_empty() {
            return self.vouch(call).await;
        }
        let signed = SignedIntent::decode(&call.signed_intent).map_err(Refusal::malformed)?;
        let (seen, pending) = {
            let mut state = self.state();
            self.admit(&mut state, &signed)?
        };
        // Also for an intent that was there before: its row may still be on its way to the disk.
        if let Err(error) = pending.durable().await {
            // Not on disk: the next announcement must write it.
            self.state().intents.forget(&seen.intent);
            return Err(error.into());
        }
        Ok(ReceiptFrame { signed_receipt: self.receipt(&seen), ..ReceiptFrame::default() })
    }

    /// Whether an intent is for this cluster, and by an initiator of the active policy.
    pub(super) fn check_origin(
        &self,
        state: &State,
        now: Now,
        signed: &SignedIntent,
    ) -> Result<(), Refusal> {
        let intent = signed.intent();
        if intent.cluster_id != self.0.who.cluster.cluster_id.as_str() {
            return Err(Refusal::denied("the intent is for another cluster"));
        }
        let active = state.policies.active(&now)?;
        let keys = active.document().initiator_keys(&intent.initiator);
        if keys.iter().any(|key| signed.verify(key).is_ok()) {
            return Ok(());
        }
        let message = "the intent is not signed by an initiator of the active policy";
        Err(Refusal::new(
            FailureCode::NotAuthorised,
            message,
            "sign it with a key that the policy names",
        ))
    }

    fn admit(
        &self,
        state: &mut State,
        signed: &SignedIntent,
    ) -> Result<(Seen, crate::store::Pending), Refusal> {
        let (intent, digest) = (signed.intent(), signed.digest());
        let now = self.now(state)?;
        if intent.expires_ms <= now.wall_ms {
            return Err(Refusal::denied("the intent has expired"));
        }
        self.check_origin(state, now, signed)?;
        let active = state.policies.active(&now)?;
        wallet_of(active.document(), intent)?;
        state.intents.expire(now.certain_ms);
        if let Some(seen) = state.intents.get(&digest) {
            return Ok((seen.clone(), self.commit(state, Vec::new())));
        }
        let name = self.new_name(state, now, signed)?;
        if u64::try_from(state.intents.len()).unwrap_or(u64::MAX) >= self.0.limits.live_intents {
            return Err(Refusal::unavailable(
                "too many live intents",
                "wait until some expire, or raise limits.live_intents",
            ));
        }
        self.check_space()?;
        let seen = Seen {
            intent: digest,
            first_seen_ms: now.wall_ms,
            witnessed_ms: now.witnessed_ms,
            expires_ms: intent.expires_ms,
            name,
        };
        let record = Record::Announced(seen.clone());
        let may_be_signed = state.ledger.may_be_signed(&digest);
        let rows = vec![append(&record), names::bind(&seen, may_be_signed)];
        let pending = self.commit(state, rows);
        state.intents.record(record);
        self.note_announced(signed);
        Ok((seen, pending))
    }

    pub(super) async fn withdraw(&self, call: &Withdraw) -> Result<(), Refusal> {
        let digest = array("intent digest", &call.intent_digest).map_err(Refusal::malformed)?;
        let pending = {
            let mut state = self.state();
            if state.ledger.may_be_signed(&digest) {
                let message = "a share for this request may have left; it cannot be withdrawn";
                return Err(Refusal::new(
                    FailureCode::Conflict,
                    message,
                    "wait for the request to expire",
                ));
            }
            if state.intents.get(&digest).is_none() || state.intents.withdrawn(&digest) {
                return Ok(());
            }
            let record = Record::Withdrawn(digest);
            let pending = self.commit(&state, vec![append(&record)]);
            state.intents.record(record);
            pending
        };
        pending.durable().await?;
        self.note_request(Kind::REQUEST, "withdrawn", digest);
        Ok(())
    }

    /// This node's word of when it first saw a request, and whether nobody else can have its name as far as the node knows.
    pub(super) fn receipt(&self, seen: &Seen) -> Bytes {
        let who = &self.0.who;
        let cluster = who.cluster.cluster_id.as_str();
        let mut receipt = Receipt {
            intent: seen.intent,
            node_id: *who.node.as_bytes(),
            first_seen_ms: seen.first_seen_ms,
            signature: [0; 64],
        };
        let knows_names = {
            let mut state = self.state();
            let now = self.now(&mut state);
            now.is_ok_and(|now| self.knows_names(&state, now))
        };
        if knows_names {
            receipt.signature = who.identity.sign(&receipt.signed_digest(cluster));
            receipt.encode().into()
        } else {
            receipt.signature = who.identity.sign(&receipt.time_digest(cluster));
            receipt.encode_time().into()
        }
    }

    /// Refuses early while the disk still has room for what is already under way.
    pub(super) fn check_space(&self) -> Result<(), Refusal> {
        if self.0.store.free_bytes() >= self.0.limits.free_bytes {
            return Ok(());
        }
        Err(Refusal::unavailable(
            "the store's file system is nearly full",
            "free space on this node",
        ))
    }
}

/// The wallet of the policy that an intent is for.
pub(super) fn wallet_of<'d>(
    document: &'d Document,
    intent: &Intent,
) -> Result<&'d Wallet, Refusal> {
    let named = document.wallets().values().find(|wallet| {
        wallet.id.as_str() == intent.wallet
            && wallet.key_id == intent.key_id
            && wallet.chain.to_string() == intent.chain
    });
    named.ok_or_else(|| Refusal::unknown("a wallet of that name with that key on that chain"))
}

pub(super) fn append(record: &Record) -> Change {
    Change::Append { table: Table::Intents, key: record.key(), body: record.encode() }
}
