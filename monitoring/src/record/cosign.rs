//! One party's side of a round in which the parties cosign each other's audit logs.
//!
//! A *checkpoint* is a log's signed size and Merkle root. The log's owner makes an *offer*: its
//! latest checkpoint, with a proof that it extends the one that a *witness* holds. The witness
//! answers with a cosignature, which the owner stores. Each party has both roles. The coordinator
//! relays these messages and is untrusted; everything that it passes on is signed.
//!
//! An `Origin` identifies one log of one party. A witness refuses an offer as *stale* if its proof
//! does not start at the held checkpoint. A *fork* contradicts that checkpoint, and a *shrink* has
//! fewer entries; both are evidence that the log was rewritten.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_audit::{
    Checkpoint, Cosignature, CosigningRefusal, Kind, Log, Offer, Origin, Party, Witness,
};
use quorate_proto::{
    convert::MAX_PROVED_REQUESTS,
    v1::{LogProofs, WitnessAnswer, WitnessCall, WitnessRefusal, WitnessVerdict},
};

use super::{Health, OpenLog, Recorder, lock, prove};

/// The maximum size of a call or response, in bytes.
pub const MESSAGE_BYTES: usize = 2 << 20;
/// The maximum number of items processed per list. It exceeds the maximum number of parties.
const MAX_ITEMS: usize = 64;

/// The witness's observations, for monitoring.
pub(super) struct WitnessState {
    /// The last cosigned checkpoint of each log. This duplicates the witness's state, whose lock
    /// may be held during disk I/O.
    held: BTreeMap<Origin, Checkpoint>,
    /// The logs against which the witness has evidence. No peer can remove an entry.
    forked: BTreeSet<Origin>,
    /// The number of times that a known party presented a new log.
    new_logs: u64,
    /// Whether a witness holds a checkpoint of this party's own log that the log does not continue.
    behind: bool,
}

impl WitnessState {
    pub(super) fn new(witness: Option<&Witness>) -> Self {
        let held = witness.into_iter().flat_map(Witness::held);
        Self {
            held: held.map(|checkpoint| (checkpoint.origin().clone(), checkpoint)).collect(),
            forked: witness.into_iter().flat_map(Witness::forks).collect(),
            new_logs: 0,
            behind: false,
        }
    }

    pub(super) fn health(&self, folded: u64) -> Health {
        let forks: BTreeSet<Party> = self.forked.iter().map(Origin::party).collect();
        Health {
            forks: forks.into_iter().collect(),
            held: self.held.iter().map(|(origin, held)| (origin.clone(), held.size())).collect(),
            new_logs: self.new_logs,
            behind: self.behind,
            folded,
        }
    }

    fn cosigned(&mut self, checkpoint: &Checkpoint) {
        let origin = checkpoint.origin();
        let party = checkpoint.origin().party();
        if !self.held.contains_key(origin) && self.held.keys().any(|log| log.party() == party) {
            tracing::warn!(%party, %origin, "a party has a new audit log; find out what happened to the previous one");
            self.new_logs = self.new_logs.saturating_add(1);
        }
        if self.held.get(origin).is_none_or(|held| held.size() < checkpoint.size()) {
            self.held.insert(origin.clone(), checkpoint.clone());
        }
    }

    fn forked(&mut self, origin: &Origin) {
        if self.forked.insert(origin.clone()) {
            tracing::error!(%origin, "alert: an audit log does not continue what was cosigned here");
        }
    }
}

impl OpenLog {
    /// Returns whether the log is known to lack entries that one of its own checkpoints covers.
    fn has_lost(&self, signed: &Checkpoint) -> bool {
        let Ok(reader) = self.log.reader() else {
            return false;
        };
        // A power loss can undo the last checkpoint. Its entries are then still in the journal, and
        // are published again as soon as the disk allows it.
        let is_in_journal = reader.size() < signed.size() && signed.size() <= self.entries_at_start;
        !is_in_journal && reader.continues(signed) == Ok(false)
    }
}

impl Recorder {
    /// Returns the last checkpoint that this service has cosigned of another party's log.
    #[must_use]
    pub fn held_checkpoint(&self, party: Party, log_id: [u8; 16]) -> Option<Checkpoint> {
        let state = lock(&self.0.witness_state);
        let is_wanted = |origin: &Origin| origin.party() == party && origin.id() == log_id;
        state.held.values().find(|held| is_wanted(held.origin())).cloned()
    }

    /// Compares this service's log with the checkpoint that a witness holds of it, and so updates
    /// [`Self::is_behind`]. A checkpoint that this log has not signed is ignored. This blocks.
    pub fn compare_checkpoint(&self, held: &str) {
        if let Some(open) = &self.0.open {
            self.offer(open, &open.log.checkpoint(), held);
        }
    }

    /// Returns whether a witness has shown, since this start, a checkpoint of this service's log
    /// that the log does not continue.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        lock(&self.0.witness_state).behind
    }

    /// Handles a witness call. Returns `None` if the log is disabled.
    pub async fn answer(&self, call: WitnessCall) -> Option<WitnessAnswer> {
        if call.publish {
            // The log reports its own failures. Already published entries can still be cosigned and
            // proved.
            let _failing = self.flush().await;
        }

        let permit = if call.request_id.is_empty() && call.shares_of.is_empty() {
            None
        } else {
            Some(Arc::clone(&self.0.searches).acquire_owned().await.ok()?)
        };

        let recorder = self.clone();
        let work = move || {
            // Move the permit into the search, which continues if the caller gives up.
            let _permit = permit;
            Some(recorder.answer_blocking(recorder.0.open.as_ref()?, &call))
        };
        tokio::task::spawn_blocking(work).await.ok()?
    }

    /// Stores the call's cosignatures, cosigns its offers, makes this log's offers, and proves the
    /// entries of the requests that the call names.
    fn answer_blocking(&self, open: &OpenLog, call: &WitnessCall) -> WitnessAnswer {
        for text in call.cosignatures.iter().take(MAX_ITEMS) {
            self.store_cosignature(open, text);
        }
        let offers = call.offers.iter().take(MAX_ITEMS);
        let verdicts = offers.map(|text| self.cosign(open, text)).collect();

        // Read the checkpoint once, so that all witnesses cosign the same one. They usually also
        // hold the same one, so offers are cached.
        let checkpoint = open.log.checkpoint();
        let mut made: BTreeMap<&str, String> = BTreeMap::new();
        let offers = call.held.iter().take(MAX_ITEMS).map(|held| {
            let offer = || self.offer(open, &checkpoint, held).unwrap_or_default();
            made.entry(held).or_insert_with(offer).clone()
        });
        let offers = offers.collect();

        let proofs = self.prove(&open.log, call);
        WitnessAnswer { checkpoint: checkpoint.to_string(), verdicts, offers, proofs }
    }

    fn prove(&self, log: &Log, call: &WitnessCall) -> Option<LogProofs> {
        let budget = usize::try_from(call.proof_bytes).unwrap_or(usize::MAX).min(MESSAGE_BYTES / 2);
        let proofs = if call.shares_of.is_empty() {
            prove::request(log, call.request_id.as_ref().try_into().ok()?, budget)
        } else {
            let ids = call.shares_of.iter().take(MAX_PROVED_REQUESTS);
            let ids: Option<Vec<_>> = ids.map(|id| id.as_ref().try_into().ok()).collect();
            prove::shares(log, &ids?, budget)
        };
        proofs.inspect_err(|error| self.report_failure("no-proof", error)).ok()
    }

    fn store_cosignature(&self, open: &OpenLog, text: &str) {
        let kept = match text.parse::<Cosignature>() {
            Ok(cosignature) => open.log.cosigned(&cosignature, &open.trust),
            Err(invalid) => return self.report_failure("bad-cosignature", &invalid),
        };
        if let Err(error) = kept {
            self.report_failure("bad-cosignature", &error);
        }
    }

    fn cosign(&self, open: &OpenLog, text: &str) -> WitnessVerdict {
        let refused = |refusal: WitnessRefusal| WitnessVerdict {
            refusal: refusal.into(),
            ..WitnessVerdict::default()
        };
        let unusable = |why: &dyn core::fmt::Display| {
            self.report_failure("not-cosigned", why);
            refused(WitnessRefusal::Other)
        };

        let offer = match text.parse::<Offer>() {
            Ok(offer) => offer,
            Err(invalid) => return unusable(&invalid),
        };
        let origin = offer.checkpoint().origin();
        if origin.party() == open.log.origin().party() {
            return unusable(&"a party cannot witness its own log");
        }

        let outcome = open.witness.cosign(&offer, &open.trust, (self.0.now)());
        match outcome {
            Ok(cosignature) => {
                lock(&self.0.witness_state).cosigned(cosignature.checkpoint());
                WitnessVerdict { cosignature: cosignature.to_string(), ..WitnessVerdict::default() }
            }
            Err(CosigningRefusal::Stale { held }) => WitnessVerdict {
                held: held.map(|held| held.to_string()).unwrap_or_default(),
                ..refused(WitnessRefusal::Stale)
            },
            Err(CosigningRefusal::Fork { .. }) => {
                lock(&self.0.witness_state).forked(origin);
                refused(WitnessRefusal::Fork)
            }
            Err(CosigningRefusal::Shrink { .. }) => {
                lock(&self.0.witness_state).forked(origin);
                refused(WitnessRefusal::Shrunk)
            }
            Err(other) => unusable(&format_args!("{}: {other}", origin.party())),
        }
    }

    /// Builds an offer for a witness whose latest checkpoint is `held`, which is empty if it has
    /// none.
    fn offer(&self, open: &OpenLog, checkpoint: &Checkpoint, held: &str) -> Option<String> {
        let held = (!held.is_empty()).then(|| held.parse::<Checkpoint>());
        let held = held
            .transpose()
            .inspect_err(|invalid| self.report_failure("no-offer", invalid))
            .ok()?;

        let offer = open.log.offer(checkpoint, held.as_ref());
        let offer = offer.inspect_err(|error| self.report_failure("no-offer", error)).ok()?;

        // Building the offer verified that this log's key signed `held`.
        if let Some(held) = held
            && open.has_lost(&held)
        {
            self.note_behind(checkpoint, &held);
        }
        Some(offer.to_string())
    }

    /// Reports, once per run, that this log does not continue a checkpoint that it signed.
    fn note_behind(&self, own: &Checkpoint, held: &Checkpoint) {
        if core::mem::replace(&mut lock(&self.0.witness_state).behind, true) {
            return;
        }

        tracing::error!(
            size = own.size(),
            held = held.size(),
            "alert: a witness holds a checkpoint that this audit log does not continue: the folder was reverted, copied or rewritten; \
             see QuorateLogRewritten in docs/runbooks/alerts.md"
        );

        let entry = self
            .entry(Kind::EVIDENCE, "own-log-behind")
            .with("size", own.size())
            .with("held", held.to_string());
        self.note(entry);
    }

    fn report_failure(&self, code: &str, why: &dyn core::fmt::Display) {
        if self.note_if_admitted(self.refused(Kind::WITNESS, why).with("code", code)) {
            tracing::warn!(code, reason = ?why.to_string(), "a step of cosigning failed");
        }
    }
}
