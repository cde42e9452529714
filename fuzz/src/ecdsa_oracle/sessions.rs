//! The expected steps of preprocessing (specification, 7.1).

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::envelope::Kind::{self, EcdsaCommit, EcdsaExtend, EcdsaMultiply};
use quorate_core::envelope::{Envelope, Recipient};
use quorate_core::id::NodeId;
use quorate_core::session::{Effects, Inbound, Outbound, Session};
use quorate_core::testing::TIMEOUT_MS;
use quorate_core::{Abort, Error, Fault, Rejection};

use super::online::views_differ;
use super::{Change, Transcript};
use crate::oracle::{Oracle, Refusal, assert_result};
use crate::signers::Trial;
use crate::{batch, forge};

const ROUNDS: [Kind; 3] = [EcdsaCommit, EcdsaExtend, EcdsaMultiply];

/// Predicts every step of the honest signers: its error, or the messages that it sends and whether
/// it finishes. After an abort, every step must repeat the error, so nothing more is sent.
#[derive(Debug)]
pub struct SessionOracle {
    transcript: Transcript,
    signers: BTreeMap<NodeId, Signer>,
}

/// The model of one honest signer.
#[derive(Debug, Default)]
struct Signer {
    /// The first accepted message of each kind and sender.
    received: BTreeMap<(Kind, NodeId), Envelope>,
    /// The messages that it must have sent after round 1, by kind and receiver.
    sent: BTreeSet<(Kind, NodeId)>,
    has_entry: bool,
    /// The error of every further step, once the session has ended.
    end: Option<Error>,
}

/// The reason why a step must fail.
enum Stop {
    /// The message is dropped, and the session continues.
    Rejected(Rejection),
    /// The session ends with one of these.
    Fatal(Vec<Refusal>),
}

impl From<Rejection> for Stop {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

fn stop_on(defects: Vec<Refusal>) -> Result<(), Stop> {
    if defects.is_empty() { Ok(()) } else { Err(Stop::Fatal(defects)) }
}

impl SessionOracle {
    /// The oracle for `Preprocessing` sessions that start at time 0.
    #[must_use]
    pub fn preprocessing(trial: &'static Trial) -> Self {
        let honest = trial.set.iter().filter(|node| **node != trial.adversary());
        let signers = honest.map(|node| (*node, Signer::default())).collect();
        Self { transcript: Transcript::new(trial), signers }
    }
}

impl<S: Session> Oracle<S> for SessionOracle {
    fn on_sent(&mut self, _: NodeId, sent: &[Outbound]) {
        sent.iter().for_each(|message| self.transcript.record(&message.bytes));
    }

    fn on_step(
        &mut self,
        me: NodeId,
        input: Option<&Inbound>,
        now_ms: u64,
        result: &Result<Effects<S::Output>, Error>,
    ) {
        let Some(mut signer) = self.signers.remove(&me) else { return };
        let roster = self.transcript.roster();
        if let Some(error) = &signer.end {
            assert_eq!(result.as_ref().err(), Some(error), "the session had ended");
            self.signers.insert(me, signer);
            return;
        }

        let sent_before = signer.sent.clone();
        let mut step = Prediction { oracle: self, me, signer: &mut signer };
        let predicted = match input {
            Some(input) if now_ms < TIMEOUT_MS => step.handle(input),
            _ => Err(step.time_out()),
        };
        match predicted {
            Err(Stop::Rejected(rejection)) => assert_result(roster, result, &[rejection.into()]),
            Err(Stop::Fatal(defects)) => {
                assert_result(roster, result, &defects);
                signer.end = result.as_ref().err().cloned();
            }
            Ok(is_finished) => {
                let effects = result.as_ref().expect("no defect so far");
                let sent = BTreeSet::from_iter(effects.send.iter().map(kind_and_receiver));
                assert_eq!(sent, &signer.sent - &sent_before);
                assert_eq!(effects.output.is_some(), is_finished);
                signer.end = is_finished.then(|| Rejection::Finished.into());
            }
        }
        self.signers.insert(me, signer);
    }
}

fn kind_and_receiver(message: &Outbound) -> (Kind, NodeId) {
    let (header, _) = forge::parse(&message.bytes).ok().flatten().expect("an envelope");
    let Recipient::One(to) = message.to else { panic!("a message without a receiver") };
    (header.kind, to)
}

/// One step of the model of signer `me`. The oracle holds the models of the others.
struct Prediction<'a> {
    oracle: &'a SessionOracle,
    me: NodeId,
    signer: &'a mut Signer,
}

impl Prediction<'_> {
    fn peers(&self) -> Vec<NodeId> {
        let signers = self.oracle.transcript.trial.set.iter().copied();
        signers.filter(|node| *node != self.me).collect()
    }

    fn has(&self, kind: Kind, peer: NodeId) -> bool {
        self.signer.received.contains_key(&(kind, peer))
    }

    fn has_all(&self, kind: Kind) -> bool {
        self.peers().into_iter().all(|peer| self.has(kind, peer))
    }

    fn changes(&self, kind: Kind, peer: NodeId) -> Vec<Change> {
        let changes = self.oracle.transcript.changes(&self.signer.received[&(kind, peer)]);
        changes.expect("a message of the right length")
    }

    fn time_out(&self) -> Stop {
        let is_missing = |peer: &NodeId| !ROUNDS.iter().all(|kind| self.has(*kind, *peer));
        let missing = self.peers().into_iter().filter(is_missing).collect();
        Stop::Fatal(vec![Error::TimedOut { missing }.into()])
    }

    /// Returns whether the session must finish.
    fn handle(&mut self, input: &Inbound) -> Result<bool, Stop> {
        let envelope = Envelope::open(self.oracle.transcript.roster(), &input.bytes)?;
        let from = envelope.header().from;
        if from != input.from || !self.peers().contains(&from) {
            return Err(Rejection::WrongSender.into());
        }
        self.preprocess(envelope)?;
        Ok(self.signer.has_entry)
    }

    fn preprocess(&mut self, envelope: Envelope) -> Result<(), Stop> {
        self.accept(envelope)?;
        if !self.has_all(EcdsaCommit) {
            return Ok(());
        }

        let mut defects = Vec::new();
        for peer in self.peers() {
            if self.has(EcdsaExtend, peer) && self.signer.sent.insert((EcdsaMultiply, peer)) {
                defects.extend(self.extension_defects(peer));
            }
        }
        stop_on(defects)?;

        if self.has_all(EcdsaExtend) && self.has_all(EcdsaMultiply) {
            stop_on(self.multiplication_defects())?;
            self.signer.has_entry = true;
        }
        Ok(())
    }

    /// The checks that need no other message.
    fn accept(&mut self, envelope: Envelope) -> Result<(), Stop> {
        let transcript = &self.oracle.transcript;
        let header = *envelope.header();
        let kind = header.kind;
        let from = header.from;
        let seed = transcript.header_of(EcdsaCommit).session;
        let (to, round, session) = match kind {
            EcdsaCommit => (Recipient::Everyone, 1, seed),
            EcdsaExtend => (Recipient::One(self.me), 1, seed),
            EcdsaMultiply => (Recipient::One(self.me), 2, header.session),
            _ => return Err(Rejection::Unexpected { kind }.into()),
        };
        if header.to != to {
            return Err(Rejection::WrongRecipient.into());
        }
        if (header.round, header.session) != (round, session) {
            return Err(Rejection::WrongSession.into());
        }

        let form = |envelope: &Envelope| batch::is_batched(envelope.as_bytes());
        match self.signer.received.get(&(kind, from)) {
            Some(first) if kind == EcdsaCommit => {
                if (form(first), first.body()) != (form(&envelope), envelope.body()) {
                    stop_on(vec![Refusal::Proven(from, Fault::Equivocated { message: kind })])?;
                }
            }
            _ if transcript.changes(&envelope).is_none() => {
                stop_on(vec![Refusal::Malformed(from, kind)])?;
            }
            Some(first) if first.body() != envelope.body() => {
                return Err(Rejection::Replayed.into());
            }
            Some(_) => {}
            None => drop(self.signer.received.insert((kind, from), envelope)),
        }
        Ok(())
    }

    /// The defects in a peer's round 1 for which it must get no multiplication.
    fn extension_defects(&self, peer: NodeId) -> Vec<Refusal> {
        let changes = [EcdsaCommit, EcdsaExtend].map(|kind| self.changes(kind, peer)).concat();
        let defect = |change: Change| match change.name {
            // Only the echo of the commitments shows these.
            "com" => None,
            "cz" if change.peer != Some(self.me) => None,
            "pid" => Some(Abort::unattributed(Fault::StalePair { peer }).into()),
            "a" if !change.decodes => Some(Refusal::Malformed(peer, EcdsaExtend)),
            "a" | "cz" => Some(Refusal::Proven(peer, Fault::ZeroShareMismatch)),
            _ => Some(Abort::local(peer, Fault::ExtensionCheck).into()),
        };
        changes.into_iter().filter_map(defect).collect()
    }

    /// The defects for which the signer must get no entry. Different views come first, because they
    /// would make the check of an honest peer's multiplication fail.
    fn multiplication_defects(&self) -> Vec<Refusal> {
        let transcript = &self.oracle.transcript;
        let is_altered = |envelope: &Envelope| {
            let genuine = transcript.genuine(envelope).expect("an accepted message");
            let is_batched = batch::is_batched(envelope.as_bytes());
            match envelope.header().kind {
                EcdsaCommit => genuine.is_batched != is_batched || genuine.body != envelope.body(),
                EcdsaMultiply => {
                    genuine.header != *envelope.header()
                        || genuine.body[..32] != envelope.body()[..32]
                }
                _ => false,
            }
        };
        let of_others = self.oracle.signers.values().flat_map(|other| other.received.values());
        let commitments = of_others.filter(|envelope| envelope.header().kind == EcdsaCommit);
        if self.signer.received.values().chain(commitments).any(is_altered) {
            return vec![views_differ(EcdsaCommit)];
        }

        let defects = |peer| {
            self.changes(EcdsaMultiply, peer).into_iter().map(move |change| match change.decodes {
                true => Abort::local(peer, Fault::MultiplicationCheck).into(),
                false => Refusal::Malformed(peer, EcdsaMultiply),
            })
        };
        self.peers().into_iter().flat_map(defects).collect()
    }
}
