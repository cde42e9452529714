//! One ECDSA signature, from preprocessing to blame, with honest signers and a malicious one, over
//! a network that drops, repeats, misdirects and modifies. Every result must be the one that the
//! oracle predicts: for a lie, the exact fault and culprit, and no further message. A signature
//! must verify with libsecp256k1.
#![no_main]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use libfuzzer_sys::fuzz_target;
use quorate_core::ecdsa::blame::blame;
use quorate_core::ecdsa::{PoolEntry, Preprocessing, Responded, combine};
use quorate_core::envelope::{Kind, Recipient, sign_drafts};
use quorate_core::id::{NodeId, PoolId, SessionId};
use quorate_core::testing::{Flight, Stage, TIMEOUT_MS, rng};
use quorate_core::{Abort, Fault, Misuse};
use quorate_fuzz::ecdsa_oracle::{
    SessionOracle, Transcript, assert_signature_verifies, offset, openings_echo,
};
use quorate_fuzz::oracle::{Monitored, assert_result};
use quorate_fuzz::script::Script;
use quorate_fuzz::signers::Trial;
use quorate_fuzz::{batch, last_round};

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    let choice = script.byte();
    let trial = Trial::of(choice % 2 == 1);
    let mut adversary = Adversary { trial, script };

    let mut run = start(trial, choice);
    run.run_with(|flight| adversary.carry(flight));
    run.expire();
    let entries = run.results.into_iter().map(|(node, entry)| Some((node, entry.ok()?)));
    if let Some(entries) = entries.collect() {
        sign(trial, &mut adversary, entries);
    }
});

/// Starts preprocessing. Bit `n` of `choice` makes member `n` batch its signatures, and the upper
/// four bits select the randomness.
fn start(trial: &'static Trial, choice: u8) -> Stage<Monitored<Preprocessing, SessionOracle>> {
    let oracle = Rc::new(RefCell::new(SessionOracle::preprocessing(trial)));
    let committee = &trial.signers.committee;
    let rng = &mut rng(u64::from(choice >> 4));
    let mut run = Stage::new(trial.set.iter().copied());
    for member in (1..=3).filter(|member| trial.set.contains(&committee.node(*member))) {
        let node = committee.node(member);
        let identity = committee.identity(member);
        let setup = trial.signers.setup(&trial.set, node, PoolId::from_bytes([1; 32]));
        let is_batched = choice >> member & 1 == 1;
        let start = if is_batched { Preprocessing::start_batched } else { Preprocessing::start };
        let (session, step) =
            start(setup, Arc::clone(identity), rng, 0, TIMEOUT_MS).expect("a setup");
        Monitored::enter(&mut run, &oracle, node, session, step);

        let own = run.network.iter_mut().filter(|flight| flight.from == node);
        sign_drafts(identity, own.map(|flight| &mut flight.bytes));
    }
    run
}

/// Member 3 and the network, as the input directs them.
struct Adversary<'a> {
    trial: &'static Trial,
    script: Script<'a>,
}

impl Adversary<'_> {
    /// Returns the messages that are delivered in place of a preprocessing message.
    fn carry(&mut self, flight: Flight) -> Vec<Flight> {
        let decision = self.script.byte() % 8;
        if decision == 7 {
            let from = self.member();
            let to = Some(self.member()).filter(|to| self.trial.set.contains(to));
            return vec![Flight { from, to: to.unwrap_or(flight.to), ..flight.clone() }, flight];
        }
        let mut versions = self.versions(decision, flight.from, &flight.bytes);
        if decision == 3 {
            versions.push(flight.bytes.clone());
        }
        // A message in another node's name arrives on that node's channel.
        let sender = |bytes: &[u8]| self.trial.author(bytes).unwrap_or(flight.from);
        let deliver = |bytes: Vec<u8>| Flight { from: sender(&bytes), to: flight.to, bytes };
        versions.into_iter().map(deliver).collect()
    }

    /// Returns the messages that a party is shown in place of one from every signer.
    fn show(&mut self, round: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let mut shown = Vec::new();
        for (node, bytes) in self.trial.set.iter().zip(round) {
            let decision = self.script.byte() % 8;
            shown.extend(self.versions(decision, *node, bytes));
        }
        shown
    }

    /// Drops, repeats or damages a message, or lies if it is the adversary's own.
    fn versions(&mut self, decision: u8, from: NodeId, bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut genuine = bytes.to_vec();
        let is_own = from == self.trial.adversary();
        match decision {
            1 => Vec::new(),
            2 => vec![genuine; 2],
            3 => {
                self.script.change(&mut genuine);
                vec![genuine]
            }
            4 if is_own => vec![self.lie(bytes)],
            5 if is_own => vec![self.lie(bytes), genuine],
            6 if is_own => vec![genuine, self.lie(bytes)],
            _ => vec![genuine],
        }
    }

    fn member(&mut self) -> NodeId {
        self.trial.signers.committee.node(u16::from(self.script.byte() % 3) + 1)
    }

    /// Changes a message and signs it again.
    fn lie(&mut self, genuine: &[u8]) -> Vec<u8> {
        let trial = self.trial;
        let committee = &trial.signers.committee;
        batch::reseal(committee, genuine, |header, body| match self.script.byte() % 16 {
            1 => header.round = self.script.byte(),
            2 => header.session = SessionId::from_bytes([self.script.byte(); 32]),
            3 => header.to = Recipient::One(self.member()),
            4 => header.kind = Kind::ALL[self.script.below(Kind::ALL.len())],
            // With two signers, member 1 is an accomplice outside the signer set.
            5 if trial.set.len() == 2 => header.from = committee.node(1),
            // No change of one byte makes a scalar too large.
            6 => {
                let start = self.script.position(body.len());
                let value = self.script.byte();
                body[start..].iter_mut().take(32).for_each(|byte| *byte = value);
            }
            7 => (0..2).for_each(|_| self.script.change(body)),
            _ => self.script.change(body),
        })
    }
}

fn sign(
    trial: &'static Trial,
    adversary: &mut Adversary<'_>,
    entries: BTreeMap<NodeId, PoolEntry>,
) {
    let entry = entries[&trial.victim()].name();
    assert!(entries.values().all(|other| other.name() == entry), "one session has two IDs");
    let mut transcript = Transcript::new(trial);
    let Some(signed) = respond(trial, adversary, &mut transcript, entries) else { return };
    last_round::count();

    let committee = &trial.signers.committee;
    let request = &trial.request;
    let roster = &committee.roster;
    let openings = adversary.show(&signed.openings);
    let responses = adversary.show(&signed.responses);
    let combined = combine(roster, request, &entry, &openings, &responses);
    assert_result(roster, &combined, &transcript.response_defects(&openings, &responses));

    // A signer explains its response only if the responses combine to an invalid signature.
    let refusal = match combined {
        Ok(signature) => {
            assert_signature_verifies(request, &signature);
            Some(Misuse::NoFault.into())
        }
        Err(error) if error == Abort::unattributed(Fault::InvalidSignature).into() => None,
        Err(error) => Some(error),
    };
    let mut explanations = Vec::new();
    for (node, state) in signed.states {
        let is_honest = node != trial.adversary();
        let explain = if is_honest { Responded::explain } else { Responded::explain_unchecked };
        let identity = committee.identity_of(&node);
        let explained = explain(state, roster, identity, &openings, &responses, &mut rng(9));
        assert_eq!(explained.as_ref().err(), refusal.as_ref());
        explanations.extend(explained);
    }

    if refusal.is_none() {
        explanations.iter().for_each(|bytes| transcript.record(bytes));
        let explanations = adversary.show(&explanations);
        let verdict = blame(roster, request, &entry, &openings, &responses, &explanations);
        transcript.assert_verdict(&explanations, &verdict);
    }
}

/// The two online rounds, as they were broadcast, and the signers' states after them.
struct OnlineRounds {
    openings: Vec<Vec<u8>>,
    responses: Vec<Vec<u8>>,
    states: Vec<(NodeId, Responded)>,
}

/// Runs the online rounds. Returns `None` if a signer refuses to respond.
fn respond(
    trial: &Trial,
    adversary: &mut Adversary<'_>,
    transcript: &mut Transcript,
    entries: BTreeMap<NodeId, PoolEntry>,
) -> Option<OnlineRounds> {
    let committee = &trial.signers.committee;
    let rng = &mut rng(1);
    let open =
        |(node, entry)| trial.signers.open(&node, entry, &trial.request, rng).expect("its entry");
    let (opened, genuine): (Vec<_>, Vec<_>) = entries.into_iter().map(open).unzip();
    genuine.iter().for_each(|bytes| transcript.record(bytes));

    // The adversary may broadcast a false opening, and then claim in its echo that it has seen it.
    let own = trial.set.iter().position(|node| *node == trial.adversary()).expect("a signer");
    let mut openings = genuine.clone();
    if adversary.script.byte() % 8 == 4 {
        openings[own] = adversary.lie(&genuine[own]);
    }

    let mut responses = Vec::new();
    let mut states = Vec::new();
    for (node, state) in trial.set.iter().zip(opened) {
        let shown = adversary.show(if *node == trial.adversary() { &genuine } else { &openings });
        let identity = committee.identity_of(node);
        let result = state.respond_accountably(&committee.roster, identity, &shown);
        assert_result(&committee.roster, &result, &transcript.opening_defects(*node, &shown));
        if let Ok((response, state)) = result {
            transcript.record(&response);
            responses.push(response);
            states.push((*node, state));
        }
    }
    if responses.len() < trial.set.len() {
        return None;
    }

    let echo = openings_echo(&committee.roster, &openings);
    let start = offset(Kind::EcdsaRespond, &trial.set, "echo");
    responses[own] =
        committee.reseal(&responses[own], |_, body| body[start..][..32].copy_from_slice(&echo));
    Some(OnlineRounds { openings, responses, states })
}
