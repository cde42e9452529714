//! The three-round dealing protocol that produces a certified sharing (specification, 4.1).
//!
//! Key generation, import and reshare all use it. Each supplies a [`Plan`], which assigns dealers
//! and receivers, and a [`Front`], which encodes the result for storage. This module does not know
//! which of the three it runs.

pub(crate) mod certificate;
mod coins;
mod collect;
mod complaint;
mod finish;
pub(crate) mod front;
pub(crate) mod judge;
mod machine;
mod originals;
pub(crate) mod pairing;
pub(crate) mod plan;
#[cfg(test)]
mod rigged;
mod round1;
mod round2;
mod round3;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zeroize::Zeroizing;

use self::front::Front;
use self::machine::{Machine, Milestone, Party, Turn};
use self::pairing::PairStatus;
use self::plan::Plan;
use crate::group::{Ed25519, Secp256k1};
use crate::id::{NodeId, SessionId, Suite};
use crate::identity::IdentityKey;
use crate::keys::PublicKeyPackage;
use crate::secret::SecretBytes;
use crate::session::{Effects, Inbound, Step, Write, WriteKind};
use crate::{Error, Misuse};

/// A participant's local inputs.
pub(crate) struct Start {
    pub(crate) me: NodeId,
    pub(crate) identity: Arc<IdentityKey>,
    /// The encoded constant term, for a dealer of an existing key.
    pub(crate) constant: Option<SecretBytes<32>>,
    pub(crate) pairs: BTreeMap<NodeId, PairStatus>,
    /// All the randomness of the session.
    pub(crate) fresh: SecretBytes<32>,
    pub(crate) now_ms: u64,
    pub(crate) timeout_ms: u64,
    /// Whether round messages are emitted as unsigned drafts, to be batch-signed with those of
    /// other sessions.
    pub(crate) batched: bool,
}

/// One participant's session.
#[derive(Debug)]
pub(crate) struct Ceremony<F> {
    front: F,
    machine: Curve,
}

#[derive(Debug)]
enum Curve {
    Ed25519(Box<Machine<Ed25519>>),
    Secp256k1(Box<Machine<Secp256k1>>),
}

/// Applies an expression to the state machine of either curve.
macro_rules! on_curve {
    ($curve:expr, $machine:ident => $action:expr) => {
        match $curve {
            Curve::Ed25519($machine) => $action,
            Curve::Secp256k1($machine) => $action,
        }
    };
}

impl Curve {
    fn start(plan: Plan, start: Start) -> Result<(Self, Turn), Error> {
        if start.identity.public().node_id() != start.me {
            return Err(Misuse::IdentityMismatch.into());
        }
        let party = Party {
            me: start.me,
            seat: *plan.seats.get(&start.me).ok_or(Misuse::NotAMember)?,
            identity: start.identity,
            timeout_ms: start.timeout_ms,
            batched: start.batched,
        };
        let (constant, fresh, now_ms) = (start.constant.as_ref(), &start.fresh, start.now_ms);
        match plan.purpose.suite() {
            Suite::Ed25519 => Machine::start(plan, party, constant, start.pairs, fresh, now_ms)
                .map(|(machine, turn)| (Self::Ed25519(Box::new(machine)), turn)),
            Suite::Secp256k1 => Machine::start(plan, party, constant, start.pairs, fresh, now_ms)
                .map(|(machine, turn)| (Self::Secp256k1(Box::new(machine)), turn)),
        }
    }
}

impl<F: Front> Ceremony<F> {
    pub(crate) fn start(
        front: F,
        plan: Plan,
        start: Start,
    ) -> Result<(Self, Step<F::Output>), Error> {
        let (machine, turn) = Curve::start(plan, start)?;
        let ceremony = Self { front, machine };
        let step = ceremony.step(turn)?;
        Ok((ceremony, step))
    }

    pub(crate) const fn first_name(&self) -> SessionId {
        on_curve!(&self.machine, machine => machine.plan.ssid0)
    }

    pub(crate) const fn name(&self) -> Option<SessionId> {
        on_curve!(&self.machine, machine => machine.session)
    }

    pub(crate) fn candidate(&self) -> Option<&PublicKeyPackage> {
        on_curve!(&self.machine, machine => machine.candidate())
    }

    pub(crate) fn note_sent(&mut self, bytes: &[u8]) {
        on_curve!(&mut self.machine, machine => machine.note_sent(bytes));
    }

    pub(crate) fn handle(
        &mut self,
        input: &Inbound,
        now_ms: u64,
    ) -> Result<Step<F::Output>, Error> {
        let turn = on_curve!(&mut self.machine, machine => machine.handle(input, now_ms))?;
        self.step(turn)
    }

    pub(crate) fn tick(&mut self, now_ms: u64) -> Result<Step<F::Output>, Error> {
        let turn = on_curve!(&mut self.machine, machine => machine.tick(now_ms))?;
        self.step(turn)
    }

    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        on_curve!(&self.machine, machine => machine.deadline_ms())
    }

    pub(crate) fn waiting_for(&self) -> BTreeSet<NodeId> {
        on_curve!(&self.machine, machine => machine.waiting_for())
    }

    /// Converts a transition into a step whose messages are held until its milestone is durable.
    fn step(&self, Turn { send, milestone }: Turn) -> Result<Step<F::Output>, Error> {
        let mut effects = Effects { send, output: None };
        let write = match milestone {
            None => return Ok(Step::now(effects)),
            Some(Milestone::Joined) => {
                let name = self.first_name().as_bytes().to_vec();
                Write::new(WriteKind::Replay, Zeroizing::new(name))
            }
            Some(Milestone::Signed) => {
                let uncertified = on_curve!(&self.machine, machine => machine.uncertified())?;
                let sharing = uncertified.candidate.transcript;
                Write::new(WriteKind::Share, self.front.record(&uncertified)?).about(sharing)
            }
            Some(Milestone::Certified(certified)) => {
                let sharing = certified.candidate.transcript;
                let (certificate, output) = self.front.finish(*certified)?;
                effects.output = Some(output);
                Write::new(WriteKind::Certificate, Zeroizing::new(certificate)).about(sharing)
            }
        };
        Ok(Step::after(write, effects))
    }
}
