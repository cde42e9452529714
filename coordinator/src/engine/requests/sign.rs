//! From a reservation to a signature: who drives it, how the request is divided anew where nodes have less room than was thought, and when
//! it is tried again.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::Instant,
};

use prost::bytes::Bytes;
use quorate_policy::{evaluate::Code, meter::Meter};
use quorate_proto::v1::{self, Failure, FailureCode};

use super::{
    Requests,
    decide::Go,
    release::{no_verdict, too_few_nodes},
};
use crate::{
    clock,
    engine::deadlines::Wake,
    error::from_store,
    intake::{Intake, Stage},
    signing::{Found, Job, Lacking, NoSignature, Signed},
    state::{Event, State},
    store::{Decision, Move, Record, RequestId},
};

/// How often a request is divided anew at once; after that it waits a little.
const DIVISIONS: usize = 4;

/// What one try came to.
pub(super) enum Tried {
    /// It has ended, one way or the other.
    Ended,
    /// It is to be tried again later.
    Again(Failure),
    /// Another coordinator is at work on it.
    Elsewhere,
}

/// On what nodes are to decide, beside the request itself.
struct Grounds {
    approvals: Vec<Bytes>,
    receipts: Vec<Bytes>,
    replaced: Bytes,
}

/// Why a run gave no signature.
enum Short {
    /// Nodes had less room than was thought: another division may do.
    OfRoom(Failure),
    /// For other reasons.
    Otherwise(NoSignature),
}

/// What limits over time say, if nothing else stands in the way.
fn no_room(reasons: &[v1::Reason]) -> Option<Failure> {
    let first = reasons.first()?;
    let is_limit = |reason: &v1::Reason| reason.code == Code::Limit.as_str();
    reasons.iter().all(is_limit).then(|| {
        let messages = reasons.iter().map(|reason| reason.message.clone());
        Failure::new(FailureCode::Limit, first.message.clone())
            .hint(first.remedy.clone())
            .reasons(messages)
    })
}

impl Requests {
    /// Has a task work on a request's signature, unless one does. `go` comes from the step that reserved it.
    pub(super) fn drive(self: &Arc<Self>, id: RequestId, go: Option<Go>) {
        {
            let mut live = self.live();
            let Some(live) = live.get_mut(&id) else {
                return;
            };
            if live.driven || self.stopping.is_cancelled() {
                return;
            }
            live.driven = true;
        }
        let requests = Arc::clone(self);
        self.tasks.spawn(async move {
            let tried = Box::pin(requests.try_once(id, go)).await;
            requests.after_try(id, tried);
            requests.rested.notify_waiters();
        });
    }

    fn after_try(&self, id: RequestId, tried: Tried) {
        let mut table = self.live();
        let Some(live) = table.get_mut(&id) else {
            return;
        };
        live.driven = false;
        let failure = match tried {
            Tried::Again(failure) => failure,
            Tried::Elsewhere => {
                drop(table);
                return self.look_again(id);
            }
            Tried::Ended => return,
        };
        let config = &self.config.signing;
        let doubled =
            config.retry_first_ms.saturating_mul(1_u64.checked_shl(live.tries).unwrap_or(u64::MAX));
        let pause_ms = doubled.min(config.retry_max_ms);
        live.tries = live.tries.saturating_add(1).min(63);
        // Shown to whoever asks; the store keeps only how it ends.
        live.status.send_modify(|status| status.failure = Some(failure));
        drop(table);
        self.deadlines.add(clock::now_ms().saturating_add(pause_ms), Wake::Request(id));
    }

    async fn try_once(self: &Arc<Self>, id: RequestId, go: Option<Go>) -> Tried {
        let Some(mut record) = self.peek(id) else {
            return Tried::Ended;
        };
        if let Err(failure) = clock::believed() {
            return self.later(&record, failure).await;
        }
        let intake = match self.reread(&record) {
            Ok((intake, _)) => intake,
            Err(failure) => return self.later(&record, failure).await,
        };
        let mut avoid = BTreeSet::new();
        let go = match go {
            Some(go) => go,
            None => match self.divide(&record, &intake, &avoid).await {
                Ok(go) => go,
                Err(tried) => return tried,
            },
        };
        if record.state == State::Reserved {
            record = match self.begin_signing(&record, &intake).await {
                Ok(record) => record,
                Err(tried) => return tried,
            };
        }
        record = self.have_noted(&record, &intake.key).await;
        let grounds = match self.grounds(&record, go.approved.replaced()).await {
            Ok(grounds) => grounds,
            Err(failure) => return self.later(&record, failure).await,
        };
        let turn = match self.store.turn(id).await {
            Ok(turn) => turn,
            Err(error) => return self.not_moved(id, error).await,
        };
        let mut job = Job {
            id,
            key: Arc::clone(&intake.key),
            signed_intent: record.status.signed_intent.clone(),
            approvals: grounds.approvals,
            receipts: grounds.receipts,
            replaced: grounds.replaced,
            approved: go.approved,
            plan: go.plan,
            vouchers: BTreeMap::new(),
            turn,
            leads: self.store.leads(),
        };
        let mut last = None;
        for _ in 0..DIVISIONS {
            match self.sign_as_planned(&mut job, &mut avoid).await {
                Ok(signed) => return self.release(&record, &job, signed).await,
                Err(Short::Otherwise(NoSignature::Again(failure))) => {
                    return self.later(&record, failure).await;
                }
                Err(Short::Otherwise(NoSignature::Never(failure))) => {
                    return self.give_up(&record, failure).await;
                }
                Err(Short::OfRoom(failure)) => last = Some(failure),
            }
            match self.divide(&record, &intake, &avoid).await {
                Ok(go) => (job.approved, job.plan) = (go.approved, go.plan),
                Err(tried) => return tried,
            }
        }
        let failure = last.unwrap_or_else(|| no_verdict(Vec::new()));
        self.later(&record, failure).await
    }

    /// What nodes are shown of people and times: what belongs to the request, and to the earlier one whose approvals hold for it.
    async fn grounds(
        &self,
        record: &Record,
        replaced: Option<&[u8; 32]>,
    ) -> Result<Grounds, Failure> {
        let mut grounds = Grounds {
            approvals: record.approvals.clone(),
            receipts: record.receipts.values().cloned().collect(),
            replaced: Bytes::new(),
        };
        if let Some(replaced) = replaced {
            let earlier = self.record(RequestId::from_bytes(*replaced)).await?;
            grounds.approvals.extend(earlier.approvals.iter().cloned());
            grounds.receipts.extend(earlier.receipts.values().cloned());
            grounds.replaced = earlier.status.signed_intent.clone();
        }
        Ok(grounds)
    }

    /// Nodes are about to be asked: from now on the request may be signed.
    async fn begin_signing(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
    ) -> Result<Arc<Record>, Tried> {
        if !self.signing.has_quorum(&intake.key) {
            return Err(self.later(record, too_few_nodes()).await);
        }
        let step = Move::plain(Event::Sign, clock::now_ms());
        match self.store.advance(record.id, step).await {
            Ok(moved) => Ok(self.put(moved)),
            Err(error) => Err(self.not_moved(record.id, error).await),
        }
    }

    /// One run: vouchers where the plan needs them, then the signature.
    async fn sign_as_planned(
        self: &Arc<Self>,
        job: &mut Job,
        avoid: &mut BTreeSet<u16>,
    ) -> Result<Signed, Short> {
        let begun = Instant::now();
        job.vouchers = match self.signing.vouch(job).await {
            Ok(vouchers) => vouchers,
            Err(lacking) => return Err(self.without_vouchers(job, avoid, lacking).await),
        };
        let vouched_us = job.plan.vouched.then(|| clock::micros_since(begun));
        let outcome = self.signing.sign(job).await;
        self.counts.run(job.key.package.purpose(), begun, &outcome);
        let found = outcome.found;
        self.follow_signers(job, &found).await;
        let alarmed = !found.alarms.is_empty();
        self.accuse(job.id, found.culprits).await;
        self.raise_alarm(job.id, &found.alarms).await;
        self.report_unexplained(job.id, found.unexplained).await;
        match outcome.result {
            Ok(mut signed) => {
                self.tasks.spawn(self.learn(job, found.full));
                let vouched = vouched_us.map(|us| ("vouchers".to_owned(), us));
                signed.timings_us.extend(vouched);
                Ok(signed)
            }
            Err(reason) if found.full.is_empty() || alarmed => Err(Short::Otherwise(reason)),
            Err(NoSignature::Again(failure) | NoSignature::Never(failure)) => {
                self.learn(job, found.full).await;
                Err(Short::OfRoom(failure))
            }
        }
    }

    async fn without_vouchers(
        self: &Arc<Self>,
        job: &Job,
        avoid: &mut BTreeSet<u16>,
        lacking: Lacking,
    ) -> Short {
        avoid.extend(lacking.others);
        self.unbook(job.id, &lacking.refused).await;
        self.learn(job, lacking.full).await;
        let message = "not all nodes vouched for their part of it";
        let failure = Failure::new(FailureCode::Unavailable, message);
        let failure = failure.hint("it is tried again until the request expires");
        Short::OfRoom(failure.reasons(lacking.reasons))
    }

    /// Books what signers have booked by signing: who refused did not, and others may have stepped in.
    async fn follow_signers(&self, job: &Job, found: &Found) {
        // With vouchers everything was booked before.
        if job.plan.vouched || job.plan.divisions.is_empty() {
            return;
        }
        self.unbook(job.id, &found.refused).await;
        let keepers = self.governance.keepers();
        let keepers = keepers.at(clock::now_ms());
        let planned = job.plan.divisions.iter();
        let planned: BTreeSet<u16> =
            planned.flat_map(|division| division.parts.keys().copied()).collect();
        let others = found.asked.difference(&found.refused).copied();
        let others: Vec<u16> = others
            .filter(|node| !planned.contains(node))
            .filter(|node| keepers.is_some_and(|keepers| keepers.contains(node)))
            .collect();
        if others.is_empty() {
            return;
        }
        let threshold = job.key.package.params().threshold();
        let plan = job.plan.of_others(&others, threshold);
        if let Err(error) = self.store.book(job.id, plan, clock::now_ms()).await {
            tracing::warn!(request = %job.id, %error, "what other signers booked was not stored");
        }
    }

    async fn unbook(&self, id: RequestId, nodes: &BTreeSet<u16>) {
        if nodes.is_empty() {
            return;
        }
        let nodes = nodes.iter().copied().collect();
        if let Err(error) = self.store.unbook(id, nodes).await {
            tracing::warn!(request = %id, %error, "that nodes booked nothing was not stored");
        }
    }

    /// Nodes had no room: asks everybody what is booked on the meters of a request.
    fn learn(
        self: &Arc<Self>,
        job: &Job,
        full: BTreeSet<u16>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let requests = Arc::clone(self);
        let wallet = job.approved.intent().wallet.clone();
        let metered = job.approved.metered().iter();
        let meters: Vec<Meter> = metered.map(|asked| asked.meter.clone()).collect();
        async move {
            if full.is_empty() {
                return;
            }
            let silent = requests.ask_rooms(&meters).await;
            let silent = full.intersection(&silent).copied().collect();
            requests.signing.note_crowded(&wallet, &silent);
        }
    }

    /// Has a reserved request judged again and divided on what nodes have booked by now. Nodes in `avoid` are not asked to vouch.
    async fn divide(
        self: &Arc<Self>,
        record: &Record,
        intake: &Intake,
        avoid: &BTreeSet<u16>,
    ) -> Result<Go, Tried> {
        let policy = match self.governance.policy_at(clock::now_ms()) {
            Ok(policy) => policy,
            Err(failure) => return Err(self.later(record, failure).await),
        };
        let mut asked = false;
        loop {
            let mut nodes = self.nodes(intake);
            nodes.mute.extend(avoid);
            let everybody = nodes.all_up(clock::now_ms());
            let judge = self.judge(&policy, intake, Stage::Waiting, nodes);
            let divided = match self.store.divide(record.id, judge, clock::now_ms()).await {
                Ok(divided) => divided,
                Err(error) => return Err(self.not_moved(record.id, error).await),
            };
            let plan = divided.plan;
            let reasons = match (divided.judgement.decision, divided.judgement.token) {
                (Decision::Approve(..), Some(approved)) => return Ok(Go { approved, plan }),
                (Decision::Approve(..), None) => Vec::new(),
                (Decision::Wait(reasons, _), _) => reasons,
                (Decision::Deny(reasons), _) => {
                    return Err(self.give_up(record, no_verdict(reasons)).await);
                }
            };
            let Some(failure) = no_room(&reasons) else {
                return Err(self.later(record, no_verdict(reasons)).await);
            };
            if !asked {
                // What was thought of their bookings may be outdated, and this could be the end of the request.
                self.ask_rooms(&self.policy_meters()).await;
                asked = true;
                continue;
            }
            let judge = self.judge(&policy, intake, Stage::Waiting, everybody);
            let judged = self.store.weigh(record.id, judge, clock::now_ms()).await;
            return Err(match judged.map(|judgement| judgement.decision) {
                // The nodes that are away have the room.
                Ok(Decision::Approve(..)) => self.later(record, failure).await,
                Ok(Decision::Wait(..) | Decision::Deny(_)) => self.give_up(record, failure).await,
                Err(error) => Tried::Again(from_store(error)),
            });
        }
    }
}
