//! Malicious members: their outgoing messages are modified and signed again.

use std::collections::BTreeMap;

use quorate_core::envelope::{Envelope, Recipient};
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::link::ReservationProof;

use crate::simulator::cluster::Cluster;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::treasury::CLUSTER;
use crate::simulator::wire::{Address, Body, RunName};

/// The behaviour of a malicious node in one protocol run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    /// It follows the protocol.
    Honest,
    /// It sends nothing from this round on.
    Silent(u8),
    /// It corrupts its message of this round, identically for all recipients.
    Wrong(u8),
    /// It sends different messages to different recipients in this round.
    Equivocate(u8),
}

/// The misbehaviour of one node.
#[derive(Debug, Default)]
pub(crate) struct Misbehaviour {
    plans: BTreeMap<RunName, Plan>,
    changed: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Misbehaviour {
    /// Returns the message to send instead of `body`, if any.
    pub(crate) fn tamper(
        &mut self,
        cluster: &Cluster,
        place: usize,
        to: Address,
        body: Body,
        dice: &mut SeededRng,
    ) -> Option<Body> {
        match body {
            Body::Peer { run, envelope } => {
                let plan = *self.plans.entry(run).or_insert_with(|| Plan::draw(dice));
                let round = round_of(&envelope);
                let envelope = match plan {
                    Plan::Silent(from) if round >= from => return None,
                    Plan::Wrong(at) if round == at => self
                        .changed
                        .entry(envelope.clone())
                        .or_insert_with(|| change(cluster, place, &envelope, dice))
                        .clone(),
                    Plan::Equivocate(at) if round == at && to < Address::Node(place) => {
                        change(cluster, place, &envelope, dice)
                    }
                    _ => envelope,
                };
                Some(Body::Peer { run, envelope })
            }
            Body::Share { digest, attempt, envelope } => match dice.below(3) {
                0 => None,
                1 => Some(Body::Share {
                    digest,
                    attempt,
                    envelope: change(cluster, place, &envelope, dice),
                }),
                _ => Some(Body::Share { digest, attempt, envelope }),
            },
            Body::Proof { digest, proof } => {
                Some(Body::Proof { digest, proof: inflate(cluster, place, &proof) })
            }
            Body::Part { .. } if dice.chance(300) => None,
            body => Some(body),
        }
    }
}

impl Plan {
    fn draw(dice: &mut SeededRng) -> Self {
        let round = dice.between(1, 3) as u8;
        match dice.below(8) {
            0 => Self::Silent(round),
            1 | 2 => Self::Wrong(round),
            3 | 4 => Self::Equivocate(round),
            _ => Self::Honest,
        }
    }
}

/// Inflates a reservation proof to claim more than was reserved.
fn inflate(cluster: &Cluster, place: usize, bytes: &[u8]) -> Vec<u8> {
    let Some(mut proof) = ReservationProof::decode(bytes) else {
        return bytes.to_vec();
    };
    for (_, part) in &mut proof.parts {
        *part = QuotaShare::ENDLESS;
    }
    proof.signature = cluster.identities[place].sign(&proof.digest(CLUSTER));
    proof.encode()
}

/// Returns the round in the header of an envelope.
fn round_of(bytes: &[u8]) -> u8 {
    let kind = usize::from(bytes[1]);
    bytes[2 + kind + 32]
}

/// Flips a bit of the body, usually near the end where the shares are, and signs again.
fn change(cluster: &Cluster, place: usize, bytes: &[u8], dice: &mut SeededRng) -> Vec<u8> {
    let all: Vec<usize> = (0..cluster.nodes.len()).collect();
    let Ok(envelope) = Envelope::open(&cluster.roster(&all), bytes) else {
        return bytes.to_vec();
    };
    let (header, mut body) = (*envelope.header(), envelope.body().to_vec());
    let last = body.len().min(96);
    let at =
        if dice.chance(700) { body.len() - 1 - dice.place(last) } else { dice.place(body.len()) };
    body[at] ^= 1 << dice.below(8);
    assert!(header.to == Recipient::Everyone || dice.chance(1000));
    Envelope::seal(&cluster.identities[place], &header, &body)
}
