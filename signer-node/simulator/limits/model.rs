//! Compares real node states with the Lean model of a cluster, in `evidence/model`. Both get the
//! same calls, and must agree on each answer and on the quota used after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::{Seek as _, Write as _};
use std::process::Command;

use quorate_policy::amount::Amount;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::transfers::rounds::acknowledgement_quorum;
use quorate_proto::link::ReservationProof;
use quorate_testkit::skip;
use tonic::codegen::Bytes;

use super::cluster::Cluster;
use super::policy::{Limit, Payment, Request, UNIT};
use super::{LIMIT, MINUTE_MS, PROOF_MS, WINDOW_MS};
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::show;

const RUNS: u64 = 40;
const REQUESTS: u64 = 8;
const MOVES: usize = 40;

/// A line for the model, and the answer of the real code.
type Exchange = (String, String);

fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(" ")
}

/// Returns a quota share in its smallest units. Only a false proof is too large, and stays huge.
fn units(share: QuotaShare) -> u128 {
    u128::from_be_bytes(*share.to_be_bytes().last_chunk().unwrap())
}

/// A cluster with one key, and the calls that a random coordinator has made to it.
struct RecordedRun {
    dice: SeededRng,
    cluster: Cluster,
    honest: Vec<usize>,
    malicious: Vec<usize>,
    requests: Vec<Request>,
    /// The latest proof for each request and node.
    proofs: BTreeMap<(usize, usize), Bytes>,
    /// The requests and nodes with a non-signing commitment.
    commitments: BTreeSet<(usize, usize)>,
    exchanges: Vec<Exchange>,
}

impl RecordedRun {
    fn new(mut dice: SeededRng) -> Self {
        let (nodes, threshold, cluster_threshold) = *dice.pick(&[
            (3, 2, 2),
            (4, 2, 2),
            (4, 3, 3),
            (4, 2, 3),
            (4, 3, 2),
            (5, 2, 2),
            (5, 3, 3),
        ]);
        let all = Vec::from_iter(0..nodes);
        let holders = dice.between(cluster_threshold.into(), nodes as u64);
        let holders = dice.some(&all, holders as usize);
        let malicious = dice.place(usize::from(threshold));
        let malicious = dice.some(&all, malicious);
        let rules = (cluster_threshold, Limit::new(LIMIT, WINDOW_MS));
        let mut cluster = Cluster::new(&vec![0; nodes], rules, &[(&all, threshold)], dice.fork());
        // The model has one list of holders.
        cluster.start_with_holders(&holders);
        let requests = Vec::from_iter((1..=REQUESTS).map(|number| {
            let amounts = [dice.between(1, LIMIT * 2 / 3), 0];
            let payment = Payment { number, input: number, key: 0, amounts };
            let lifetime = (cluster.now_ms, cluster.now_ms + MOVES as u64 * WINDOW_MS);
            Request::new(payment, &cluster.active(0).public, lifetime)
        }));
        let setting = format!(
            "setting;{nodes} {} {WINDOW_MS} {threshold} {cluster_threshold};{};{};{}",
            LIMIT * UNIT,
            list(holders),
            list(&malicious),
            list(requests.iter().map(|request| request.payment.amounts[0] * UNIT)),
        );
        Self {
            dice,
            cluster,
            honest: all.into_iter().filter(|node| !malicious.contains(node)).collect(),
            malicious,
            requests,
            proofs: BTreeMap::new(),
            commitments: BTreeSet::new(),
            exchanges: vec![(setting, String::new())],
        }
    }

    fn step(&mut self) {
        type Call = fn(&mut RecordedRun, usize, usize);
        let request = self.dice.place(self.requests.len());
        let calls: &[Call] = match self.dice.below(10) {
            0 => &[Self::prove, Self::commit, Self::refund],
            1 => &[Self::prove],
            2..6 => &[Self::prove, Self::sign],
            _ => &[Self::sign],
        };
        for call in calls {
            for node in self.honest.clone() {
                if self.dice.chance(850) {
                    call(self, node, request);
                }
            }
            let waits = [0, 0, 0, MINUTE_MS, PROOF_MS, PROOF_MS + 1, WINDOW_MS / 3];
            self.cluster.wait(*self.dice.pick(&waits));
        }
    }

    fn record(&mut self, call: &str, (node, request): (usize, usize), rest: &str, accepted: bool) {
        let line = format!("{call};{node} {request} {}{rest}", self.cluster.now_ms);
        self.exchanges.push((line, format!("{accepted} {}", units(self.cluster.used(node)))));
    }

    fn prove(&mut self, node: usize, number: usize) {
        let (request, sharing) = (&self.requests[number], self.cluster.active(0));
        let amount = Amount::from_u64(request.payment.amounts[0] * UNIT);
        // The shares of all groups are among these fractions.
        let fraction = QuotaShare::of(amount, *self.dice.pick(&[3, 4, 5, 8, 10, 15]));
        let asked = fraction.times(self.dice.between(1, 4) as u16);
        let proof = self.cluster.reserve(node, request, &sharing, [asked, QuotaShare::ZERO]);
        self.record("prove", (node, number), &format!(";{}", units(asked)), proof.is_some());
        self.proofs.extend(proof.map(|proof| ((number, node), proof)));
    }

    fn sign(&mut self, node: usize, number: usize) {
        let (request, sharing) = (&self.requests[number], self.cluster.active(0));
        let mut signers = self.dice.some(&sharing.members, sharing.members.len());
        signers.sort_by_key(|signer| *signer != node);
        signers.truncate(sharing.threshold().into());
        for &liar in &self.malicious {
            self.proofs.insert((number, liar), self.cluster.false_proof(liar, request));
        }
        let proofs = (0..sharing.members.len()).map(|issuer| self.proofs.get(&(number, issuer)));
        // Only the real node is shown the expired proofs, and must not count them.
        let stated = list(proofs.clone().map(|proof| {
            let proof = proof.and_then(|bytes| ReservationProof::decode(bytes));
            let fresh = proof.filter(|proof| self.cluster.now_ms <= proof.given_ms + PROOF_MS);
            fresh.map_or(0, |proof| units(proof.parts[0].1))
        }));
        let proofs = Vec::from_iter(proofs.flatten().cloned());
        let commitment = self.cluster.commitment(node, &sharing).unwrap();
        let signs = self.cluster.sign((node, &signers), request, (&sharing, &commitment), &proofs);
        self.record("sign", (node, number), &format!(";{};{stated}", list(signers)), signs);
    }

    fn commit(&mut self, node: usize, number: usize) {
        let commits = self.cluster.commit_not_to_sign(node, &self.requests[number]);
        self.commitments.extend(commits.then_some((number, node)));
        self.record("commit", (node, number), "", commits);
    }

    fn refund(&mut self, node: usize, number: usize) {
        // A real node also reports no refund if it has reserved nothing.
        if !self.proofs.contains_key(&(number, node)) {
            return;
        }
        let request = &self.requests[number];
        let honest = self.honest.iter().filter(|node| self.commitments.contains(&(number, **node)));
        let commitment = |node: &usize| self.cluster.non_signing_commitment(*node, request, 0);
        let commitments = Vec::from_iter(honest.chain(&self.malicious).map(commitment));
        let refunds = self.cluster.refund(node, request, &commitments);
        if refunds {
            self.proofs.remove(&(number, node));
        }
        self.record("refund", (node, number), "", refunds);
    }
}

/// Returns the acknowledgement quorum of every possible cluster.
fn quorums() -> impl Iterator<Item = Exchange> {
    let clusters = (2..=32).flat_map(|holders| (2..=32).map(move |threshold| (holders, threshold)));
    clusters.flat_map(|(holders, threshold)| {
        [false, true].map(|is_strict| {
            let line = format!("quorum;{holders} {threshold} {}", u8::from(is_strict));
            (line, acknowledgement_quorum(holders, threshold, is_strict).to_string())
        })
    })
}

#[test]
#[ignore = "slow: thousands of calls to real node states"]
fn real_nodes_answer_as_the_proved_model_does() {
    let Some(driver) = std::env::var_os("QUORATE_CLUSTER_MODEL") else {
        return skip::report("lean", "run `evidence/run proofs cluster-model`");
    };
    let runs = (0..RUNS).flat_map(|seed| {
        let mut run = RecordedRun::new(SeededRng::new(seed));
        (0..MOVES).for_each(|_| run.step());
        run.exchanges
    });
    let exchanges = Vec::from_iter(runs.chain(quorums()));
    let mut input = tempfile::tempfile().unwrap();
    exchanges.iter().for_each(|(line, _)| writeln!(input, "{line}").unwrap());
    input.rewind().unwrap();
    let output = Command::new(driver).stdin(input).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let answers = String::from_utf8(output.stdout).unwrap();
    assert_eq!(answers.lines().count(), exchanges.len());
    let mut start = 0;
    for (at, ((line, real), model)) in exchanges.iter().zip(answers.lines()).enumerate() {
        if line.starts_with("setting") || line.starts_with("quorum") {
            start = at;
        }
        assert_eq!(real, model, "the code and the model differ after {:?}", &exchanges[start..=at]);
    }
    for call in ["prove", "sign", "commit", "refund"] {
        let [accepted, refused] = ["true", "false"].map(|answer| {
            let matches = |it: &&Exchange| it.0.starts_with(call) && it.1.starts_with(answer);
            exchanges.iter().filter(matches).count()
        });
        show(&format!("{call}: {accepted} accepted, {refused} refused"));
        assert!(accepted.min(refused) >= 10, "the runs have too few `{call}` calls of one kind");
    }
}
