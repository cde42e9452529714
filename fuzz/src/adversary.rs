//! Runs a multi-party session under a fuzzer script. The network reorders, repeats, delays and
//! forges messages, and one participant is malicious.

use quorate_core::envelope::{Envelope, Header, Kind, Recipient};
use quorate_core::id::{NodeId, SessionId};
use quorate_core::session::Session;
use quorate_core::testing::{Committee, Flight, Stage};
use quorate_core::{Abort, Error, Fault, Strength, dkg, evidence, reshare};

use crate::script::Script;
use crate::{batch, last_round};

/// A session whose IDs are known to its participants.
pub trait IdentifiedSession: Session {
    /// The session seed, used until round 1 is complete.
    fn session_seed(&self) -> SessionId;
    /// The session ID, once round 1 is complete.
    fn session_id(&self) -> Option<SessionId>;
}

impl IdentifiedSession for dkg::KeyGeneration {
    fn session_seed(&self) -> SessionId {
        Self::session_seed(self)
    }

    fn session_id(&self) -> Option<SessionId> {
        Self::session_id(self)
    }
}

impl IdentifiedSession for reshare::Resharing {
    fn session_seed(&self) -> SessionId {
        Self::session_seed(self)
    }

    fn session_id(&self) -> Option<SessionId> {
        Self::session_id(self)
    }
}

/// Faults injected so far that may prevent honest participants from finishing.
#[derive(Clone, Copy, Debug, Default)]
pub struct InjectedFaults {
    /// The adversary sent a message that violates the protocol.
    pub lied: bool,
    /// A message was lost or came too late.
    pub lost: bool,
}

/// The participants of a session.
#[derive(Clone, Copy, Debug)]
pub struct Participants<'a> {
    /// Identity keys of all nodes.
    pub committee: &'a Committee,
    /// Indices of the honest participants.
    pub honest: &'a [u16],
    /// Index of the adversary.
    pub adversary: u16,
}

impl Participants<'_> {
    /// The honest participants.
    pub fn honest(&self) -> impl Iterator<Item = NodeId> {
        self.honest.iter().map(|number| self.committee.node(*number))
    }

    /// The adversary's node.
    #[must_use]
    pub fn adversary(&self) -> NodeId {
        self.committee.node(self.adversary)
    }

    pub(crate) fn anybody(&self, script: &mut Script<'_>) -> NodeId {
        let at = script.below(self.honest.len().saturating_add(1));
        let number = self.honest.get(at).copied().unwrap_or(self.adversary);
        self.committee.node(number)
    }

    /// Executes one decision of the script.
    ///
    /// # Panics
    /// If an unsigned message is accepted.
    pub fn step<S: IdentifiedSession>(
        &self,
        run: &mut Stage<S>,
        script: &mut Script<'_>,
        decision: u8,
        faults: &mut InjectedFaults,
    ) {
        let at = script.below(run.network.len());
        match decision % 10 {
            0 | 1 => {
                if let Some(flight) = run.network.remove(at) {
                    let _ = run.deliver(flight);
                }
            }
            // A whole round, so that short scripts reach the late messages.
            2 => {
                for flight in std::mem::take(&mut run.network) {
                    let _ = run.deliver(flight);
                }
            }
            3 => {
                if let Some(flight) = run.network.get(at).cloned() {
                    let _ = run.deliver(flight);
                }
            }
            4 => faults.lost |= run.network.remove(at).is_some(),
            5 => {
                // A message modified in transit must have no effect.
                if let Some(mut flight) = run.network.get(at).cloned() {
                    let genuine = flight.bytes.clone();
                    script.change(&mut flight.bytes);
                    if flight.bytes != genuine {
                        refused(run, flight);
                    }
                }
            }
            6 => {
                let [from, to] = [self.anybody(script), self.anybody(script)];
                let bytes = script.bytes().to_vec();
                refused(run, Flight { from, to, bytes });
            }
            7 => {
                faults.lost = true;
                let later = u64::from(script.byte()).saturating_mul(8);
                run.now_ms = run.now_ms.saturating_add(later);
            }
            8 => self.lie(run, script, at, faults),
            _ => self.invent(run, script, faults),
        }
    }

    /// The adversary signs a modified message, for one receiver or for all.
    fn lie<S: IdentifiedSession>(
        &self,
        run: &mut Stage<S>,
        script: &mut Script<'_>,
        at: usize,
        faults: &mut InjectedFaults,
    ) {
        let own = run
            .network
            .iter()
            .enumerate()
            .cycle()
            .skip(at)
            .take(run.network.len())
            .find(|(_, flight)| flight.from == self.adversary());
        let Some((at, genuine)) = own.map(|(at, flight)| (at, flight.bytes.clone())) else {
            return;
        };

        let to_all = script.byte().is_multiple_of(2);
        let envelope = Envelope::open(&self.committee.roster, &genuine).expect("a signed message");
        let (mut header, mut body) = (*envelope.header(), envelope.body().to_vec());
        // The adversary also forwards others' messages, which it cannot re-sign.
        if header.from != self.adversary() {
            return;
        }

        let variant = script.byte();
        if variant.is_multiple_of(8) {
            header.round = script.byte();
        }
        // Shares and signatures are at the end of a body, whose length the script does not know.
        if variant & 0x20 == 0 {
            script.change(&mut body);
        } else {
            body.reverse();
            script.change(&mut body);
            body.reverse();
        }

        let identity = self.committee.identity(self.adversary);
        let switches_form = variant >= 0xC0 && batch::KINDS.contains(&header.kind);
        let bytes = if batch::is_batched(&genuine) == switches_form {
            Envelope::seal(identity, &header, &body)
        } else {
            batch::seal(identity, &header, &body, &[])
        };

        faults.lied |= bytes != genuine;
        for (number, flight) in run.network.iter_mut().enumerate() {
            if number == at || to_all && flight.bytes == genuine {
                flight.bytes.clone_from(&bytes);
            }
        }
    }

    /// The adversary signs an arbitrary message, for an existing or unknown session.
    fn invent<S: IdentifiedSession>(
        &self,
        run: &mut Stage<S>,
        script: &mut Script<'_>,
        faults: &mut InjectedFaults,
    ) {
        let at = script.below(self.honest.len());
        let number = self.honest.get(at).copied().unwrap_or(self.adversary);
        let to = self.committee.node(number);
        let kind = Kind::ALL[script.below(Kind::ALL.len())];
        let session = run.sessions.get(&to).and_then(|session| match script.byte() % 3 {
            0 => Some(session.session_seed()),
            1 => session.session_id(),
            _ => None,
        });

        let header = Header {
            kind,
            session: session.unwrap_or(SessionId::from_bytes([script.byte(); 32])),
            round: script.byte() % 4,
            from: self.adversary(),
            to: if script.byte().is_multiple_of(8) {
                Recipient::One(to)
            } else {
                Recipient::Everyone
            },
        };

        faults.lied = true;
        let identity = self.committee.identity(self.adversary);
        let bytes = Envelope::seal(identity, &header, script.bytes());
        let from = self.adversary();
        let _ = run.deliver(Flight { from, to, bytes });
    }

    /// Checks the outcome at each honest participant, and returns the outputs of those that
    /// finished.
    ///
    /// # Panics
    /// If an honest participant is blamed, does not terminate, or aborts although no fault was
    /// injected.
    pub fn check_outcome<'r, S: IdentifiedSession>(
        &self,
        run: &'r Stage<S>,
        faults: InjectedFaults,
    ) -> Vec<(NodeId, &'r S::Output)> {
        let mut outputs = Vec::new();
        for member in self.honest() {
            let session = run.sessions.get(&member);
            let waits = session.and_then(|session| session.deadline_ms());
            assert_eq!(waits, None, "a session is still running after its timeout");
            match run.results.get(&member).expect("every session has ended") {
                Ok(output) => outputs.push((member, output)),
                Err(Error::Aborted(abort)) => {
                    let is_overdue_setup = faults.lost && names_only_a_pair(abort);
                    assert!(faults.lied || is_overdue_setup, "{abort:?} without misbehaviour");
                    self.assert_blames_only_adversary(abort);
                }
                Err(Error::TimedOut { missing }) => {
                    assert!(
                        faults.lied || faults.lost,
                        "timed out waiting for {missing:?} although nothing was lost"
                    );
                }
                Err(error) => panic!("{error:?}"),
            }
        }

        if !outputs.is_empty() {
            last_round::count();
        }
        outputs
    }

    fn assert_blames_only_adversary(&self, abort: &Abort) {
        // Only the two nodes of a pair see its messages, so a failed setup need not have a culprit.
        let of_a_pair = matches!(
            abort.fault,
            Fault::PairSetupFailed { .. }
                | Fault::StalePair { .. }
                | Fault::PairsDiffer { .. }
                | Fault::PairFailureReported { .. }
        );
        assert!(of_a_pair || !abort.culprits.is_empty(), "{abort:?} accuses nobody");
        for (culprit, strength) in &abort.culprits {
            assert_eq!(*culprit, self.adversary(), "{abort:?}");
            if *strength == Strength::Transferable {
                let evidence = abort.evidence.as_ref();
                let evidence = evidence.expect("a transferable fault has evidence");
                let verdict = evidence::verify(&self.committee.roster, &evidence.encode());
                assert_eq!(verdict, Ok((self.adversary(), abort.fault.clone())));
            }
        }
    }
}

/// A pair setup that is incomplete at the deadline is named, without blame.
fn names_only_a_pair(abort: &Abort) -> bool {
    abort.culprits.is_empty()
        && matches!(abort.fault, Fault::PairSetupFailed { .. } | Fault::PairFailureReported { .. })
}

/// Delivers a message without a valid signature and checks that it is rejected.
fn refused<S: IdentifiedSession>(run: &mut Stage<S>, flight: Flight) {
    let ended = run.results.contains_key(&flight.to);
    let deadline_ms = run.sessions.get(&flight.to).and_then(Session::deadline_ms);
    let is_overdue = deadline_ms.is_some_and(|deadline_ms| run.now_ms >= deadline_ms);
    match run.deliver(flight) {
        Err(Error::Rejected(_)) => {}
        Err(_) if ended => {}
        // The receiver's round may have just timed out.
        Err(Error::TimedOut { .. }) => {}
        Err(Error::Aborted(abort)) if is_overdue && names_only_a_pair(&abort) => {}
        Err(error) => panic!("{error:?}"),
        Ok(()) => panic!("an unsigned message was accepted"),
    }
}
