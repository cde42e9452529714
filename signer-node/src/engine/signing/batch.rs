//! Answers signing calls in batches, which share one commit of the store, one of the audit log and
//! one identity signature. A single call is a batch of one.
//!
//! A batch passes through these phases as a whole:
//!
//! 1. Each request is evaluated, in order and against the debits of those before it.
//! 2. The rows and audit entries of all are written, and awaited.
//! 3. ECDSA's second rounds are checked, one at a time.
//! 4. The shares are computed.
//! 5. All requests are checked again under one lock. Only one identity signature lies between this
//!    and the release, so no share leaves on a check that was made before a wait or long work.

use std::sync::Arc;

use futures_util::future::join_all;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::v1::coordinator_frame::Body as Call;
use quorate_proto::v1::node_frame::Body as Answer;
use quorate_proto::v1::{EcdsaFinish, EcdsaOpen, Sign};

use super::ecdsa::{EcdsaSigner, HeldOpening, HeldResponse, RoundAnswer, SecondRound};
use super::frost::{ComputedShare, FrostSigner, HeldShare};
use super::request::{DurableShares, PendingShares, Verdict};
use crate::engine::active_share::EnvelopeForm;
use crate::engine::audit::AuditLog;
use crate::engine::pools::Pools;
use crate::engine::shared::SharedState;

/// Consecutive calls of a batch that belong together, in one of the phases. Each type parameter is
/// the data that the variant of that name holds in that phase.
enum CallGroup<Frost, Open, Finish> {
    /// FROST shares of one request.
    Frost(Frost),
    /// ECDSA's first rounds of one request.
    Open(Open),
    /// One second round of ECDSA, or a call of any kind that was refused on arrival. Both give
    /// exactly one result and debit nothing.
    Finish(Result<Finish, NodeRefusal>),
}

/// The call that presents a request, and the calls for its other signatures.
type RequestCalls<C> = (Box<C>, Vec<C>);

/// A group as it arrives.
type Received = CallGroup<RequestCalls<Sign>, RequestCalls<EcdsaOpen>, EcdsaFinish>;
/// A group after phase 1: its nonces are spent and its rows are queued.
type Decided = CallGroup<PendingShares<HeldShare>, PendingShares<HeldOpening>, EcdsaFinish>;
/// A group after phase 2: its rows are durable. `Finish` is `SecondRound` before phase 3, and
/// `HeldResponse` after it.
type Settled<Finish> = CallGroup<DurableShares<HeldShare>, DurableShares<HeldOpening>, Finish>;

/// The answer to a call, before the batch is signed.
enum DraftAnswer {
    Share(ComputedShare),
    Round(RoundAnswer),
}

/// The result of a call, with the verdict on which its release depends.
type Computed = Result<(DraftAnswer, Verdict), NodeRefusal>;

/// Signs with both schemes.
pub(crate) struct BatchSigner {
    audit: Arc<AuditLog>,
    pools: Arc<Pools>,
    frost: Arc<FrostSigner>,
    ecdsa: Arc<EcdsaSigner>,
    state: Arc<SharedState>,
}

impl BatchSigner {
    pub(crate) fn new(
        audit: &Arc<AuditLog>,
        pools: &Arc<Pools>,
        frost: &Arc<FrostSigner>,
        ecdsa: &Arc<EcdsaSigner>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            audit: Arc::clone(audit),
            pools: Arc::clone(pools),
            frost: Arc::clone(frost),
            ecdsa: Arc::clone(ecdsa),
            state: Arc::clone(state),
        })
    }

    /// Returns one result for each call, in order. A call that is already refused stays so.
    pub(crate) async fn answer(
        &self,
        calls: Vec<Result<Call, NodeRefusal>>,
    ) -> Vec<Result<Answer, NodeRefusal>> {
        let decided = self.decide(group(calls)).await;
        let settled = join_all(decided.into_iter().map(|group| self.settle(group))).await;
        self.pools.announce();

        // Phase 3: one at a time, so that a failed check disables its pair setup before the next.
        let mut checked = Vec::with_capacity(settled.len());
        for group in settled {
            checked.push(match group {
                CallGroup::Frost(shares) => CallGroup::Frost(shares),
                CallGroup::Open(openings) => CallGroup::Open(openings),
                CallGroup::Finish(Ok(round)) => CallGroup::Finish(self.ecdsa.respond(round).await),
                CallGroup::Finish(Err(refusal)) => CallGroup::Finish(Err(refusal)),
            });
        }

        self.release(self.compute(checked))
    }

    /// Phase 1: evaluates and debits each request, then starts one commit for all.
    async fn decide(&self, groups: Vec<Received>) -> Vec<Decided> {
        // A second round spends no nonce and debits nothing, so it does not depend on the disk.
        let needs_disk = !groups.iter().all(|group| matches!(group, CallGroup::Finish(_)));
        let writable = if needs_disk { self.audit.ensure_writable().await } else { Ok(()) };
        let space = if needs_disk { self.state.check_space() } else { Ok(()) };

        let decide = |group: Received| match group {
            CallGroup::Frost((first, others)) => {
                let shares =
                    writable.clone().and_then(|()| self.frost.decide(&first, &others, &space));
                CallGroup::Frost(or_refused(shares, &others))
            }
            CallGroup::Open((first, others)) => {
                let openings =
                    writable.clone().and_then(|()| self.ecdsa.decide(&first, &others, &space));
                CallGroup::Open(or_refused(openings, &others))
            }
            CallGroup::Finish(call) => CallGroup::Finish(call),
        };
        let decided: Vec<Decided> = groups.into_iter().map(decide).collect();

        if needs_disk {
            self.state.store().flush();
        }
        decided
    }

    /// Phase 2: waits for the store, the audit log and the peers' confirmations that this node is
    /// not a clone resumed from a VM snapshot.
    async fn settle(&self, group: Decided) -> Settled<SecondRound> {
        match group {
            CallGroup::Frost(shares) => CallGroup::Frost(shares.settle(&self.state).await),
            CallGroup::Open(openings) => CallGroup::Open(openings.settle(&self.state).await),
            CallGroup::Finish(Ok(call)) => CallGroup::Finish(self.ecdsa.take_opened(call).await),
            CallGroup::Finish(Err(refusal)) => CallGroup::Finish(Err(refusal)),
        }
    }

    /// Phase 4: computes one answer for each call.
    fn compute(&self, groups: Vec<Settled<HeldResponse>>) -> Vec<Computed> {
        let shares = groups.iter().map(|group| match group {
            CallGroup::Frost(shares) => shares.count(),
            CallGroup::Open(_) | CallGroup::Finish(_) => 0,
        });
        // The form says whether the FROST shares get one identity signature each, or one for all.
        let form = EnvelopeForm::for_count(shares.sum());

        let share = |(share, verdict)| (DraftAnswer::Share(share), verdict);
        let round = |(round, verdict)| (DraftAnswer::Round(round), verdict);
        let mut computed = Vec::new();
        for group in groups {
            match group {
                CallGroup::Frost(shares) => {
                    let shares = self.frost.compute(shares, form).into_iter();
                    computed.extend(shares.map(|result| result.map(share)));
                }
                CallGroup::Open(openings) => {
                    computed.extend(
                        self.ecdsa.open(openings).into_iter().map(|result| result.map(round)),
                    );
                }
                CallGroup::Finish(held) => {
                    computed.push(held.and_then(|held| self.ecdsa.finish(held)).map(round));
                }
            }
        }

        self.frost.add_commitments(shares_of(&mut computed));
        computed
    }

    /// Phase 5: returns the answers that are still allowed. A freeze or another policy may have
    /// arrived since phase 1.
    fn release(&self, mut computed: Vec<Computed>) -> Vec<Result<Answer, NodeRefusal>> {
        let mut state = self.state.lock();
        for result in &mut computed {
            let Ok((draft, verdict)) = result else { continue };
            let allowed = verdict.recheck(&mut state).and_then(|()| match draft {
                DraftAnswer::Share(_) => Ok(()),
                DraftAnswer::Round(round) => self.ecdsa.check_pairs(round),
            });
            if let Err(refusal) = allowed {
                *result = Err(refusal);
            }
        }
        drop(state);

        self.frost.sign_envelopes(shares_of(&mut computed));
        let count = computed.iter().flatten().count();
        if count > 0 {
            tracing::info!(count, "signature shares released");
        }

        let answer = |(draft, _)| match draft {
            DraftAnswer::Share(share) => Answer::Share(share.into()),
            DraftAnswer::Round(round) => *round.answer,
        };
        computed.into_iter().map(|result| result.map(answer)).collect()
    }
}

fn shares_of(computed: &mut [Computed]) -> Vec<&mut ComputedShare> {
    let shares = computed.iter_mut().flatten().filter_map(|(draft, _)| match draft {
        DraftAnswer::Share(share) => Some(share),
        DraftAnswer::Round(_) => None,
    });
    shares.collect()
}

/// Groups the calls by request. A call without an intent continues the request before it.
fn group(calls: Vec<Result<Call, NodeRefusal>>) -> Vec<Received> {
    let mut groups: Vec<Received> = Vec::with_capacity(calls.len());
    for call in calls {
        let group = match (call, groups.last_mut()) {
            (Ok(Call::Sign(call)), Some(CallGroup::Frost((_, others))))
                if call.signed_intent.is_empty() =>
            {
                others.push(call);
                continue;
            }
            (Ok(Call::EcdsaOpen(call)), Some(CallGroup::Open((_, others))))
                if call.signed_intent.is_empty() =>
            {
                others.push(call);
                continue;
            }
            (Ok(Call::Sign(call)), _) => CallGroup::Frost((Box::new(call), Vec::new())),
            (Ok(Call::EcdsaOpen(call)), _) => CallGroup::Open((Box::new(call), Vec::new())),
            (Ok(Call::EcdsaFinish(call)), _) => CallGroup::Finish(Ok(call)),
            (Ok(_), _) => {
                CallGroup::Finish(Err(NodeRefusal::malformed("it is not a signing call")))
            }
            (Err(refusal), _) => CallGroup::Finish(Err(refusal)),
        };
        groups.push(group);
    }
    groups
}

/// Gives the refusal of a request to its first call and the `others`.
fn or_refused<T, C>(
    shares: Result<PendingShares<T>, NodeRefusal>,
    others: &[C],
) -> PendingShares<T> {
    shares
        .unwrap_or_else(|refusal| PendingShares::refused(others.len().saturating_add(1), &refusal))
}
