//! The two online rounds of an ECDSA signature: a pool entry is spent on an approved request, once.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::Error;
use quorate_core::id::{NodeId, PairId, SessionId};
use quorate_policy::evaluate::Approved;
use quorate_proto::convert::array;
use quorate_proto::v1::{
    EcdsaExplain, EcdsaExplanation, EcdsaFinish, EcdsaOpen, EcdsaRound1, EcdsaRound2, FailureCode,
};
use rand_core::UnwrapErr;
use tonic::codegen::Bytes;

use super::Engine;
use super::image::Asked;
use super::keys::Key;
use super::pools::Waiting;
use super::record::Grounds;
use super::sign::Evidence;
use super::snapshot::spent_before;
use crate::failure::Refusal;
use crate::release::{Spend, ecdsa_request, opening_digest, spend};
use crate::store::Pending;

/// An entry that is burnt and debited, on its way to the disk.
struct Burnt {
    spend: Spend,
    pending: Pending,
    approved: Box<Approved>,
    grounds: Grounds,
    signers: Vec<NodeId>,
    key: Arc<Key>,
    pairs: BTreeMap<NodeId, PairId>,
    asked: Asked,
    /// How often all nonces had been dropped by then.
    losses: u64,
}

impl Engine {
    pub(super) async fn ecdsa_open(&self, call: &EcdsaOpen) -> Result<EcdsaRound1, Refusal> {
        let name = SessionId::from_bytes(array("entry", &call.entry).map_err(Refusal::malformed)?);
        self.check_log().await?;
        let burnt = self.burn(call, name)?;
        let entry = self.attest_share(
            "ecdsa",
            (&burnt.approved, burnt.grounds),
            (call.task, call.attempt),
            &burnt.signers,
        );
        let (receipt, attested) = tokio::join!(burnt.pending.durable(), Self::attested(entry));
        self.announce_pools();
        let receipt = receipt?;
        self.state().spent.remove(name.as_bytes());
        attested?;
        self.confirmed(burnt.asked).await?;
        self.still_allowed(&burnt.approved, &burnt.key, burnt.losses)?;
        let intent = *burnt.approved.digest();
        let since_ms = self.boot_ms()?;
        let guard = self.pairs();
        if !guard.are_live(&burnt.pairs) {
            return Err(Refusal::stale("a pair has changed; the entry is spent"));
        }
        let (opened, envelope) = burnt.spend.release(&receipt)?;
        let waiting = Waiting {
            opened,
            approved: burnt.approved,
            key: burnt.key,
            pairs: burnt.pairs,
            since_ms,
            losses: burnt.losses,
        };
        self.pools().wait(name, waiting);
        drop(guard);
        tracing::info!(
            request = %hex::encode(intent), entry = %name, task = call.task, attempt = call.attempt, "entry opened"
        );
        Ok(EcdsaRound1 { entry: call.entry.clone(), envelope: envelope.into() })
    }

    fn burn(&self, call: &EcdsaOpen, name: SessionId) -> Result<Burnt, Refusal> {
        let signers = self.signer_set(&call.signers)?;
        let evidence = Evidence {
            signed_intent: &call.signed_intent,
            approvals: &call.approvals,
            receipts: &call.receipts,
            epoch: call.epoch,
            sharing: call.sharing.as_ref(),
            replaced: &call.replaced,
            turn: call.turn,
        };
        let mut state = self.state();
        if state.spent.contains(name.as_bytes()) {
            return Err(spent_before());
        }
        let (key, judged) = self.judge_call(&mut state, &evidence, &call.vouchers)?;
        let share = &key.share;
        let request = ecdsa_request(&judged.approved, call.task, share, &signers)?;
        let intent = *judged.approved.digest();
        let nodes = signers.iter().copied();
        self.check_noted(&state, judged.now, &intent, &call.receipts, nodes)?;
        self.check_space()?;
        let pairs = self.pairs();
        let mut pools = self.pools();
        let entry = pools.look(&name).ok_or_else(|| self.no_entry(&name))?;
        if *entry.signers() != signers {
            return Err(Refusal::malformed("the entry is for other signers"));
        }
        let names = entry.pairs().collect();
        if !pairs.are_live(&names) {
            return Err(Refusal::stale("a pair has changed since the entry was made"));
        }
        // From here on the entry is spent, whatever happens.
        let entry =
            pools.take(&name).ok_or_else(|| Refusal::stale("this node has no such entry"))?;
        state.spent.insert(*name.as_bytes());
        drop(pools);
        drop(pairs);
        let who = &self.0.who;
        let spend = spend(&who.identity, (&judged.approved, call.task), entry, share)?;
        let digest = opening_digest(&name, &request);
        let burn = vec![spend.burn()];
        let losses = state.image.losses();
        let asked = self.ask(&mut state, &[&digest])?;
        let grounds = judged.grounds;
        let (approved, pending) = self.book(&mut state, judged, Some(digest), None, burn);
        Ok(Burnt {
            grounds,
            signers: signers.into_iter().collect(),
            asked,
            losses,
            spend,
            pending,
            approved,
            key,
            pairs: names,
        })
    }

    pub(super) async fn ecdsa_finish(&self, call: &EcdsaFinish) -> Result<EcdsaRound2, Refusal> {
        let name = SessionId::from_bytes(array("entry", &call.entry).map_err(Refusal::malformed)?);
        let openings: Vec<Vec<u8>> = call.round1.iter().map(|bytes| bytes.to_vec()).collect();
        let waiting = self.take_waiting(&name, &openings).await?;
        let who = &self.0.who;
        let response = waiting.opened.respond_accountably(&who.roster, &who.identity, &openings);
        let (envelope, responded) = match response {
            Ok(answered) => answered,
            Err(error) => {
                return Err(self
                    .judge_failure(&error, *name.as_bytes(), &waiting.pairs, Vec::new())
                    .await);
            }
        };
        let guard = self.pairs();
        if !guard.are_live(&waiting.pairs) {
            return Err(Refusal::stale("a pair has changed; the entry is spent"));
        }
        tracing::info!(request = %hex::encode(waiting.approved.digest()), entry = %name, "entry answered");
        let answer = EcdsaRound2 { entry: call.entry.clone(), envelope: envelope.into() };
        self.pools().answered(name, responded, waiting.pairs, waiting.since_ms);
        drop(guard);
        Ok(answer)
    }

    /// Explains this node's answer of a signature that does not verify, once. What it reveals are group elements of a session that is
    /// spent; it needs the answers of all signers, which show that the signature fails over this node's own.
    pub(super) fn ecdsa_explain(&self, call: &EcdsaExplain) -> Result<EcdsaExplanation, Refusal> {
        let name = SessionId::from_bytes(array("entry", &call.entry).map_err(Refusal::malformed)?);
        let plain =
            |list: &[Bytes]| -> Vec<Vec<u8>> { list.iter().map(|bytes| bytes.to_vec()).collect() };
        let (openings, responses) = (plain(&call.round1), plain(&call.round2));
        let now_ms = self.read_clocks(&mut self.state())?.boot_ms;
        let (responded, pairs) = {
            let mut pools = self.pools();
            let held = pools.take_answered(&name).ok_or_else(|| {
                Refusal::stale("this node has nothing to explain about that entry")
            })?;
            if !pools.may_explain(now_ms) {
                let hint = "find out who spoils signatures; it goes on within the hour";
                return Err(Refusal::unavailable("too many explanations", hint));
            }
            held
        };
        let who = &self.0.who;
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let explained = responded.explain(&who.roster, &who.identity, &openings, &responses, rng);
        let envelope = explained.map_err(|error| self.no_explanation(&error))?;
        let guard = self.pairs();
        if !guard.are_live(&pairs) {
            return Err(Refusal::stale("a pair has changed; the entry is spent"));
        }
        tracing::warn!(entry = %name, "alert: a signature did not verify; this node has explained its part");
        let reason = format!("the signature of entry {name} did not verify");
        self.note_evidence("explained", None, &reason);
        let answer = EcdsaExplanation { entry: call.entry.clone(), envelope: envelope.into() };
        drop(guard);
        Ok(answer)
    }

    fn no_explanation(&self, error: &Error) -> Refusal {
        let culprits = self.indices(&error.culprits());
        let hint = "show both rounds of all signers, as they were given";
        Refusal::new(FailureCode::Denied, error.to_string(), hint).with_culprits(culprits)
    }

    /// Takes what waits for its second round, if it may still be answered. It is gone afterwards either way.
    async fn take_waiting(
        &self,
        name: &SessionId,
        openings: &[Vec<u8>],
    ) -> Result<Waiting, Refusal> {
        let waiting = self
            .pools()
            .take_opened(name)
            .ok_or_else(|| Refusal::stale("no signature waits for its second round there"))?;
        // Two responses to different openings give as much away as two for different requests.
        let mut about = vec![name.as_bytes().as_slice()];
        about.extend(openings.iter().map(Vec::as_slice));
        let asked = self.ask(&mut self.state(), &about)?;
        self.confirmed(asked).await?;
        self.still_allowed(&waiting.approved, &waiting.key, waiting.losses)?;
        if self.state().intents.withdrawn(waiting.approved.digest()) {
            return Err(Refusal::denied("the request was withdrawn"));
        }
        Ok(waiting)
    }
}
