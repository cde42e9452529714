//! Cosigning rounds: each log's latest checkpoint is sent to every other party, and their
//! cosignatures are sent back.
//!
//! The coordinator only relays signed texts. The state kept here is a cache that saves calls; a
//! witness that holds a different checkpoint reports it.
//!
//! A *party* is a node or the coordinator; each has a log and is a witness of the others. An
//! *offer* is a log's checkpoint with the proof that it extends the one that a witness holds.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_audit::{Checkpoint, Cosignature, Offer, Party};
use quorate_proto::v1::{self, WitnessAnswer, WitnessCall, WitnessRefusal, WitnessVerdict};

use super::Audit;
use crate::tasks::join_all;

/// The coordinator's party number. Nodes are numbered from 1.
pub(super) const COORDINATOR: u16 = 0;
/// Interval between periodic rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// Minimum interval between the starts of on-demand rounds, so that fetching a signing receipt for
/// every payment does not cause a round for each.
const MIN_ROUND_SPACING: Duration = Duration::from_millis(250);
/// A party that takes longer to answer one call is left out of the round.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum passes per round. A pass is repeated when a witness holds an unexpected checkpoint,
/// which happens because other coordinators run rounds too.
const PASSES: usize = 3;

/// A witness's last reported state for one log.
#[derive(Default)]
struct WitnessState {
    /// The checkpoint that the witness holds; empty for none.
    held: String,
    cosignature: Option<Cosignature>,
    refusal: WitnessRefusal,
    /// The root of the checkpoint for which the exchange with this witness is complete.
    settled: Option<[u8; 32]>,
}

struct LogState {
    checkpoint: Checkpoint,
    witnesses: BTreeMap<u16, WitnessState>,
}

#[derive(Default)]
pub(super) struct Rounds {
    /// Locked during a round. Holds the start time of the last round that had all logs published
    /// first.
    last_full_round: tokio::sync::Mutex<Option<Instant>>,
    logs: Mutex<BTreeMap<u16, LogState>>,
}

/// An offer for a witness.
struct Offered {
    /// The party number of the log's owner.
    log: u16,
    offer: Offer,
}

fn party(number: u16) -> Party {
    match number {
        COORDINATOR => Party::Coordinator,
        node => Party::Node(node),
    }
}

impl Rounds {
    /// Records a party's latest checkpoint, and returns whether it is valid. One of another party's
    /// log is not: a node must not impersonate anyone, least of all a coordinator, whose key is not
    /// in the cluster file.
    fn record_checkpoint(&self, number: u16, text: &str) -> bool {
        let checkpoint = match text.parse::<Checkpoint>() {
            Ok(checkpoint) if checkpoint.origin().party() == party(number) => checkpoint,
            _ => return false,
        };

        let mut logs = self.logs.lock();
        let witnesses = match logs.remove(&number) {
            Some(known) if known.checkpoint.origin() == checkpoint.origin() => known.witnesses,
            _ => BTreeMap::new(),
        };
        logs.insert(number, LogState { checkpoint, witnesses });
        true
    }

    /// Returns the witnesses that have not seen a log's latest checkpoint, each with the one it
    /// holds.
    fn due(&self, log: u16, present: &[u16]) -> Vec<(u16, String)> {
        let logs = self.logs.lock();
        let Some(known) = logs.get(&log) else {
            return Vec::new();
        };
        let others = present.iter().filter(|witness| **witness != log);
        let due = others.filter_map(|witness| match known.witnesses.get(witness) {
            Some(state) if state.settled.as_ref() == Some(known.checkpoint.root()) => None,
            Some(state) => Some((*witness, state.held.clone())),
            None => Some((*witness, String::new())),
        });
        due.collect()
    }

    /// Parses an offer, which must be for the log of the party that made it.
    fn offer(&self, log: u16, text: &str) -> Option<Offer> {
        let offer: Offer = text.parse().ok()?;
        let is_own = self.logs.lock().get(&log)?.checkpoint.origin() == offer.checkpoint().origin();
        is_own.then_some(offer)
    }

    fn update_witness(&self, log: u16, witness: u16, change: impl FnOnce(&mut WitnessState)) {
        if let Some(known) = self.logs.lock().get_mut(&log) {
            change(known.witnesses.entry(witness).or_default());
        }
    }

    /// Records a witness's verdict. Returns the cosignature to pass to the log, if any.
    fn record_verdict(
        &self,
        witness: u16,
        Offered { log, offer }: &Offered,
        verdict: &WitnessVerdict,
    ) -> Option<Cosignature> {
        let checkpoint = offer.checkpoint();
        let refusal = verdict.refusal();
        let cosignature = verdict.cosignature.parse::<Cosignature>().ok();
        let cosignature = cosignature.filter(|cosignature| {
            cosignature.witness() == party(witness)
                && cosignature.checkpoint().root() == checkpoint.root()
        });
        // A coordinator's cosignature is not passed on, because nobody could authenticate it.
        let passed_on = if witness == COORDINATOR { None } else { cosignature.clone() };

        self.update_witness(*log, witness, |state| {
            state.refusal = refusal;
            match refusal {
                WitnessRefusal::Stale => {
                    let held = verdict.held.parse::<Checkpoint>();
                    state.held = held.map(|held| held.to_string()).unwrap_or_default();
                }
                WitnessRefusal::Fork | WitnessRefusal::Shrunk => {
                    state.settled = Some(*checkpoint.root());
                }
                _ if cosignature.is_some() => {
                    state.held = checkpoint.to_string();
                    state.settled =
                        if witness == COORDINATOR { Some(*checkpoint.root()) } else { None };
                    state.cosignature = cosignature;
                }
                _ => state.refusal = WitnessRefusal::Other,
            }
        });
        passed_on
    }

    fn list(&self) -> Vec<v1::LogInfo> {
        let witness = |(node, state): (&u16, &WitnessState)| {
            let cosignature = state.cosignature.as_ref();
            v1::LogWitness {
                node: (*node).into(),
                size: cosignature.map_or(0, |cosignature| cosignature.checkpoint().size()),
                cosignature: cosignature.map(ToString::to_string).unwrap_or_default(),
                refusal: state.refusal.into(),
            }
        };
        let log = |(node, known): (&u16, &LogState)| {
            let nodes = known.witnesses.iter().filter(|(by, _)| **by != COORDINATOR);
            v1::LogInfo {
                node: (*node).into(),
                origin: known.checkpoint.origin().to_string(),
                size: known.checkpoint.size(),
                checkpoint: known.checkpoint.to_string(),
                witnesses: nodes.map(witness).collect(),
            }
        };
        self.logs.lock().iter().map(log).collect()
    }
}

impl Audit {
    /// Returns the state of all logs after the last round.
    pub(crate) fn logs(&self) -> Vec<v1::LogInfo> {
        self.rounds.list()
    }

    pub(super) async fn cosign_periodically(&self) {
        loop {
            tokio::time::sleep(ROUND_INTERVAL).await;
            let _one_at_a_time = self.rounds.last_full_round.lock().await;
            self.round(WitnessCall::default()).await;
        }
    }

    /// Collects cosignatures for everything appended so far. Concurrent callers share a round.
    pub(super) async fn cosign_now(&self) {
        let asked = Instant::now();
        let mut last_start = self.rounds.last_full_round.lock().await;
        if last_start.is_some_and(|begun| begun > asked) {
            return;
        }

        if let Some(begun) = *last_start {
            tokio::time::sleep(MIN_ROUND_SPACING.saturating_sub(begun.elapsed())).await;
        }
        let begun = Instant::now();
        self.round(WitnessCall { publish: true, ..WitnessCall::default() }).await;
        *last_start = Some(begun);
    }

    /// Returns the party numbers of this coordinator and of every node that is not retired.
    pub(super) fn parties(&self) -> impl Iterator<Item = u16> {
        let nodes = self.links.members().map(|index| index.get());
        core::iter::once(COORDINATOR).chain(nodes)
    }

    /// Makes the calls concurrently and returns the answers that arrive in time.
    async fn ask_parties(&self, calls: Vec<(u16, WitnessCall)>) -> BTreeMap<u16, WitnessAnswer> {
        let mut asked = Vec::new();
        for (number, call) in calls {
            asked.push(tokio::time::timeout(CALL_TIMEOUT, self.ask_party(number, call)));
        }
        let answers = join_all(asked).await.into_iter();
        answers.flatten().flatten().collect()
    }

    pub(super) async fn ask_party(
        &self,
        number: u16,
        call: WitnessCall,
    ) -> Option<(u16, WitnessAnswer)> {
        let answer = if number == COORDINATOR {
            self.recorder.answer(call).await
        } else {
            let link = self.links.get(number)?;
            self.witnesses.ask(&link, call).await
        };
        Some((number, answer?))
    }

    /// Runs a round, which begins with this call for every party's checkpoint.
    async fn round(&self, first_call: WitnessCall) {
        let calls = self.parties().map(|number| (number, first_call.clone()));
        let mut present = Vec::new();
        for (number, answer) in self.ask_parties(calls.collect()).await {
            if self.rounds.record_checkpoint(number, &answer.checkpoint) {
                present.push(number);
            }
        }

        for _ in 0..PASSES {
            let offers = self.gather_offers(&mut present).await;
            if !self.exchange_cosignatures(offers, &mut present).await {
                return;
            }
        }
    }

    /// Like [`Self::ask_parties`], and drops parties that do not answer from `present` for this
    /// round.
    async fn ask_present(
        &self,
        mut calls: Vec<(u16, WitnessCall)>,
        present: &mut Vec<u16>,
    ) -> BTreeMap<u16, WitnessAnswer> {
        calls.retain(|(number, _)| present.contains(number));
        let asked: Vec<u16> = calls.iter().map(|(number, _)| *number).collect();
        let answers = self.ask_parties(calls).await;
        present.retain(|number| !asked.contains(number) || answers.contains_key(number));
        answers
    }

    /// Collects the outstanding offers, by witness.
    async fn gather_offers(&self, present: &mut Vec<u16>) -> BTreeMap<u16, Vec<Offered>> {
        let rounds = &self.rounds;
        let mut calls = Vec::new();
        let mut due = BTreeMap::new();
        for log in present.iter() {
            let (witnesses, held): (Vec<u16>, _) = rounds.due(*log, present).into_iter().unzip();
            if !witnesses.is_empty() {
                let call = WitnessCall { held, ..WitnessCall::default() };
                calls.push((*log, call));
                due.insert(*log, witnesses);
            }
        }

        let mut offers: BTreeMap<u16, Vec<Offered>> = BTreeMap::new();
        for (log, answer) in self.ask_present(calls, present).await {
            // The log may have grown in the meantime.
            rounds.record_checkpoint(log, &answer.checkpoint);
            let witnesses = due.remove(&log).unwrap_or_default();
            for (witness, text) in witnesses.into_iter().zip(&answer.offers) {
                match rounds.offer(log, text) {
                    Some(offer) => offers.entry(witness).or_default().push(Offered { log, offer }),
                    // The checkpoint that the witness reported may be the cause, so it is asked
                    // again.
                    None => rounds.update_witness(log, witness, |state| state.held.clear()),
                }
            }
        }
        offers
    }

    /// Sends offers to their witnesses and cosignatures back to the logs. Returns whether a witness
    /// needs an offer from a different checkpoint.
    async fn exchange_cosignatures(
        &self,
        mut offers: BTreeMap<u16, Vec<Offered>>,
        present: &mut Vec<u16>,
    ) -> bool {
        let rounds = &self.rounds;
        let calls = offers.iter().map(|(witness, offers)| {
            let call = WitnessCall {
                offers: offers.iter().map(|offered| offered.offer.to_string()).collect(),
                ..WitnessCall::default()
            };
            (*witness, call)
        });
        let calls = calls.collect();

        let mut given: BTreeMap<u16, Vec<(u16, Cosignature)>> = BTreeMap::new();
        let mut is_stale = false;
        for (witness, answer) in self.ask_present(calls, present).await {
            let offers = offers.remove(&witness).unwrap_or_default();
            for (offered, verdict) in offers.iter().zip(&answer.verdicts) {
                is_stale |= verdict.refusal() == WitnessRefusal::Stale;
                if let Some(cosignature) = rounds.record_verdict(witness, offered, verdict) {
                    given.entry(offered.log).or_default().push((witness, cosignature));
                }
            }
        }

        let calls = given.iter().map(|(log, given)| {
            let call = WitnessCall {
                cosignatures: given
                    .iter()
                    .map(|(_, cosignature)| cosignature.to_string())
                    .collect(),
                ..WitnessCall::default()
            };
            (*log, call)
        });
        let calls = calls.collect();
        for log in self.ask_present(calls, present).await.into_keys() {
            for (witness, cosignature) in given.remove(&log).unwrap_or_default() {
                let root = *cosignature.checkpoint().root();
                rounds.update_witness(log, witness, |state| state.settled = Some(root));
            }
        }
        is_stale
    }
}
