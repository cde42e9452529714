//! Drives one transfer as the store does, without a database.

use std::collections::BTreeMap;

use ed25519_dalek::SigningKey;
use prost::bytes::Bytes;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    intent::{Intent, SignedIntent},
    payload::{
        Claim, Observation, RetryIntent, RoundEnd, RoundKey, SignedObservation, TransferIntent,
    },
};
use quorate_proto::v1;

use crate::{
    state::{Event, State},
    store::{NewRequest, Record, RequestId},
    transfer_machine::{
        CLOSING_GRACE_MS, Closing, ClosingObstacle, ClosingOutcome, LinkedRequest, NewReport,
        ObserverRules, RelearntAttempt, RetryStop, StoreWrite, TransferEvent, TransferRecord,
        TransitionError, UnknownReason,
        admission::{self, NewLink},
        apply, stop_retry,
    },
};

/// An occurrence in the life of a transfer. A step that the store would not admit does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Announce,
    /// An attempt with this conflict key begins signing.
    Attempt(u8),
    Release,
    FailSigning,
    /// A node returns the one attempt of this round, which claims that the earlier ones are waived,
    /// and says whether it may have signed.
    Relearn(u8, bool),
    RelearnUnrepeated,
    Repeat,
    /// A report that round 0 is unpaid, which names this conflict key.
    Unpaid(u8),
    /// A report about round 0, with its outcome and time of issue.
    Report(&'static str, u64),
    /// This observer confirms that round 0, with conflict key 1, is unpaid. Two are enough.
    Observe(&'static str),
    /// The non-signing commitments for this round arrive.
    Unsigned(u8),
    ApproveRetry,
    /// Approvers end this round, and name the conflict key that is its number plus one.
    ApproveEnding(u8),
    /// The latest retry or ending is cancelled.
    CancelRetry,
    ExpireRetry,
    Stop(Event),
    NodesRefuse,
    Close,
    /// The grace period passes without an answer from the nodes.
    Timeout,
    /// The grace period passes, and a node still lacks the evidence for a round.
    RoundOpen,
    KeyTaken,
}

#[derive(Clone)]
pub(super) struct Driver {
    pub(super) transfer: TransferRecord,
    /// The kinds of the logged events.
    pub(super) log: Vec<String>,
    pub(super) writes: usize,
    /// The refusal of the latest step.
    pub(super) refusal: Option<TransitionError>,
    now_ms: u64,
}

fn sign(raw_tx: Vec<u8>) -> SignedIntent {
    let intent = Intent {
        cluster_id: "c-test".into(),
        key_id: [1; 32],
        wallet: "hot".into(),
        chain: "solana:devnet".into(),
        raw_tx,
        initiator: "payout".into(),
        idempotency_key: "a".into(),
        created_ms: 1,
        expires_ms: 1_000_000,
        note: String::new(),
    };
    SignedIntent::sign(intent, &SigningKey::from_bytes(&[3; 32])).unwrap()
}

/// Returns a request that meets every condition of the policy.
fn request(id: RequestId, state: State) -> Record {
    let status = v1::RequestStatus {
        request_id: Bytes::copy_from_slice(id.as_bytes()),
        state: state.wire().into(),
        needs: Some(v1::Needs::default()),
        ..Default::default()
    };
    Record {
        id,
        state,
        initiator: "payout".into(),
        expires_ms: 1_000_000,
        status,
        approvals: Vec::new(),
        receipts: BTreeMap::new(),
    }
}

impl Driver {
    /// Returns a new transfer after these steps.
    pub(super) fn after(steps: &[Step]) -> Self {
        let payment = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(5),
            stated_amount: String::new(),
            recipient: Address::from_bytes([9; 32]),
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };
        let signed = sign(payment.encode());
        let request = request(RequestId::from_bytes(signed.digest()), State::Announced);
        let (state, progress) = admission::initial(&request, "5 SOL");
        let transfer = TransferRecord {
            request,
            state,
            signed,
            payment,
            updated_ms: 0,
            closes_ms: None,
            progress,
            closing: Closing::default(),
            attempts: Vec::new(),
            retries: Vec::new(),
        };
        Self { transfer, log: Vec::new(), writes: 0, refusal: None, now_ms: 1_000 }.then(steps)
    }

    /// Returns a copy after these further steps.
    pub(super) fn then(&self, steps: &[Step]) -> Self {
        let mut next = self.clone();
        steps.iter().for_each(|step| next.step(*step));
        next
    }

    fn step(&mut self, step: Step) {
        self.refusal = None;
        match step {
            Step::Announce => self.apply(TransferEvent::Announced),
            Step::Attempt(conflict_key) => self.submit_attempt(conflict_key),
            Step::Release => self.finish_signing(State::Released),
            Step::FailSigning => self.finish_signing(State::Failed),
            Step::RelearnUnrepeated => self.apply(TransferEvent::RelearntUnrepeated),
            Step::Repeat => self.apply(TransferEvent::Repeated),
            Step::Unpaid(conflict_key) => self.report("unpaid", 1, Some(conflict_key)),
            Step::Relearn(round, may_be_signed) => self.relearn(round, may_be_signed),
            Step::Report(outcome, issued_ms) => self.report(outcome, issued_ms, None),
            Step::Observe(observer) => self.observe(observer),
            Step::Unsigned(round) => {
                self.apply(TransferEvent::RoundUnsigned { round, commitments: &[vec![1].into()] });
            }
            Step::ApproveRetry => {
                let ending = self.ending(self.transfer.round(), 1);
                self.approve(&RetryIntent { is_ending: false, ..ending });
            }
            Step::ApproveEnding(round) => {
                self.approve(&self.ending(round, round.saturating_add(1)));
            }
            Step::CancelRetry => self.end_retry(Event::Cancel),
            Step::ExpireRetry => self.end_retry(Event::Expire),
            Step::Stop(_) if self.transfer.request.state.is_final() => {}
            Step::Stop(cause) => {
                self.apply(TransferEvent::Stopped(cause));
                self.apply(TransferEvent::RequestChanged);
            }
            Step::NodesRefuse => self.apply(TransferEvent::RefusedByNodes),
            Step::Close => {
                let commitments = [(1, vec![1].into()), (2, vec![2].into())].into();
                let outcome = ClosingOutcome::Closed { commitments, is_observed: false };
                self.apply(TransferEvent::ClosingAnswered(outcome));
            }
            Step::Timeout => {
                self.now_ms = self.now_ms.saturating_add(CLOSING_GRACE_MS);
                self.fail_closing(UnknownReason::NodesUnavailable, false);
            }
            Step::RoundOpen => {
                self.now_ms = self.now_ms.saturating_add(CLOSING_GRACE_MS);
                self.fail_closing(UnknownReason::RoundOpen, false);
            }
            Step::KeyTaken => self.fail_closing(UnknownReason::KeyTaken, true),
        }
    }

    fn apply(&mut self, event: TransferEvent<'_>) {
        match apply(self.transfer.clone(), event, self.now_ms) {
            Ok(transition) => {
                self.transfer = transition.transfer;
                self.writes = self.writes.saturating_add(transition.writes.len());
                for write in transition.writes {
                    if let StoreWrite::Log(entry) = write {
                        self.log.push(entry.kind);
                    }
                }
            }
            Err(refusal) => self.refusal = Some(refusal),
        }
    }

    fn new_link(&self, state: State) -> LinkedRequest {
        let number = self.transfer.attempts.iter().chain(&self.transfer.retries).count();
        let id = RequestId::from_bytes([number.try_into().unwrap(); 32]);
        LinkedRequest {
            id,
            round: self.transfer.round(),
            state,
            initiator: "relayer".into(),
            may_be_signed: state == State::Signing,
            transaction_hash: None,
            intent_bytes: 0,
            status: request(id, state).status,
            signed_retry: None,
        }
    }

    fn relearn(&mut self, round: u8, may_be_signed: bool) {
        let (id, ended) = (RequestId::from_bytes([round | 0x80; 32]), RoundEnd::Waived(Vec::new()));
        let request = NewRequest {
            id,
            initiator: "relayer".into(),
            idempotency_key: id.to_string(),
            wallet: "hot".into(),
            signed_intent: Bytes::new(),
            transaction: [0; 32],
            expires_ms: 0,
            lines: Vec::new(),
            policy_hash: Bytes::new(),
            live_bound: usize::MAX,
        };
        let (transfer, ended) = (self.transfer.signed.clone(), vec![ended; round.into()]);
        let claim = Claim { transfer, conflict_key: [1; 32], ended };
        if !self.transfer.may_lack_signature(id, 0) {
            return;
        }

        self.apply(TransferEvent::AttemptRelearnt(&RelearntAttempt {
            request,
            claim,
            may_be_signed,
        }));
        if self.refusal.is_none() && self.transfer.attempts.iter().all(|known| known.id != id) {
            self.transfer.attempts.push(LinkedRequest {
                id,
                round,
                ..self.new_link(State::Failed)
            });
        }
        self.apply(TransferEvent::Relearnt { started_ms: None });
    }

    fn submit_attempt(&mut self, conflict_key: u8) {
        let claim = Claim {
            transfer: self.transfer.signed.clone(),
            conflict_key: [conflict_key; 32],
            ended: self.transfer.round_ends().map(|end| RoundEnd::decode(end).unwrap()).collect(),
        };
        let link = NewLink::Attempt { claim: &claim, bytes: 0 };
        if admission::check(Some(&self.transfer), link).is_ok() {
            self.apply(TransferEvent::AttemptAdmitted(&claim));
            self.transfer.attempts.push(self.new_link(State::Signing));
            self.apply(TransferEvent::RequestChanged);
        }
    }

    fn finish_signing(&mut self, end: State) {
        let mut attempts = self.transfer.attempts.iter_mut();
        let Some(attempt) = attempts.find(|it| it.state == State::Signing) else { return };
        attempt.state = end;
        let event = if end == State::Released {
            attempt.transaction_hash = Some(format!("hash{}", attempt.round));
            TransferEvent::AttemptSigned(attempt.id)
        } else {
            TransferEvent::RequestChanged
        };
        self.apply(event);
    }

    fn report(&mut self, outcome: &str, issued_ms: u64, conflict_key: Option<u8>) {
        let unpaid = conflict_key.map(|key| v1::UnpaidRound {
            conflict_key: vec![key; 32].into(),
            ..Default::default()
        });
        let report = NewReport {
            wallets: ["hot".into()].into(),
            issued_ms,
            unpaid: Vec::from_iter(unpaid),
            ..Default::default()
        };
        let entry = v1::ChainReport {
            outcome: outcome.into(),
            transaction_hash: "hash0".into(),
            problem: if outcome == "blocked" { "no_funds" } else { "" }.into(),
            ..Default::default()
        };
        self.apply(TransferEvent::Reported(&report, &entry));
    }

    fn observe(&mut self, observer: &str) {
        let (observer, transfer) = (observer.into(), self.transfer.signed.digest());
        let observation =
            Observation { observer, transfer, round: 0, conflict_key: [1; 32], block: 7 };
        let signed = SignedObservation { observation, signature: [0; 64] };
        let rules = ObserverRules { is_valid: &|_| true, is_enough: &|all| all.len() >= 2 };
        self.apply(TransferEvent::Observed(&signed, rules));
    }

    pub(super) fn ending(&self, round: u8, conflict_key: u8) -> RetryIntent {
        let key = RoundKey::Transaction { id: [conflict_key; 32], raw: Vec::new() };
        RetryIntent::ending(self.transfer.signed.clone(), round, key)
    }

    fn approve(&mut self, retry: &RetryIntent) {
        if admission::check(Some(&self.transfer), NewLink::Retry(retry)).is_ok() {
            let signed_retry = Some(sign(retry.encode()));
            let link = self.new_link(State::Announced);
            self.transfer.retries.push(LinkedRequest { round: retry.round, signed_retry, ..link });
            self.apply(TransferEvent::RequestChanged);
        }
    }

    fn end_retry(&mut self, cause: Event) {
        let open = self.transfer.retries.last().filter(|retry| retry.state == State::Announced);
        let Some(open) = open.map(|retry| request(retry.id, retry.state)) else { return };
        if matches!(stop_retry(&self.transfer, &open, cause), RetryStop::Unused) {
            let retry = self.transfer.retries.last_mut().unwrap();
            retry.state = State::Announced.after(cause).unwrap();
            retry.status.state = retry.state.wire().into();
            self.apply(TransferEvent::RequestChanged);
        }
    }

    fn fail_closing(&mut self, reason: UnknownReason, is_conclusive: bool) {
        let obstacle = ClosingObstacle { reason, is_conclusive, key_holder: None };
        self.apply(TransferEvent::ClosingAnswered(ClosingOutcome::Open(obstacle)));
    }
}
