//! State transitions at the end of each round.
//!
//! A *ceremony* is a key generation, import or reshare. Its *dealers* commit to secret polynomials
//! in round 1 and send encrypted shares of them to its *receivers* in round 2. In round 3, all vote
//! on the result. An *echo* is a hash of all broadcasts of a round, which the parties compare to
//! detect a sender that sent different versions. A *pair setup* holds the oblivious transfer (OT)
//! seeds with which two nodes multiply secrets for ECDSA. A *seal* is one signature over a batch of
//! messages, with a Merkle path. A *bare* vote relies on its seal and has no inner signatures.
//!
//! `commits`, `reveals` and `votes` hold the messages of rounds 1, 2 and 3. A pair's *generation*
//! increases with each new setup. The *transcript* is the hash that identifies the result.

use core::mem;
use std::collections::{BTreeMap, BTreeSet};

use super::{Machine, Milestone, Phase, forward};
use crate::ceremony::certificate::{self, Certificate, VoteContent};
use crate::ceremony::complaint::Complaint;
use crate::ceremony::finish::FinalizeKey;
use crate::ceremony::frontend::{Candidate, Certified, Uncertified};
use crate::ceremony::pairing::{DirectMessage, Pairing};
use crate::ceremony::plan::MessageType;
use crate::ceremony::round2::{self, Dealt};
use crate::ceremony::round3::{self, Received, SummedShare};
use crate::ceremony::{round1, verifier};
use crate::envelope::{Envelope, Header, Recipient};
use crate::id::{NodeId, SessionId};
use crate::keys::{PublicKeyPackage, PublicPoints};
use crate::session::Outbound;
use crate::sharing::disagreeing_pair;
use crate::{Abort, Error, Fault};

/// Maximum difference between the last pair generations that two nodes report. A node that has lost
/// its store reports 0.
const MAX_GENERATION_GAP: u32 = 1 << 16;

/// Returns whether a new setup may follow these two generations.
///
/// The next generation is the higher one plus 1, so a peer that could report any number could block
/// all further setups by reporting the maximum. A peer that deliberately jumps by the allowed
/// distance must be replaced if the other node later loses its store.
const fn generations_compatible(left: u32, right: u32) -> bool {
    left < u32::MAX && left.abs_diff(right) <= MAX_GENERATION_GAP
}

/// Returns whether both nodes of a pair reuse their setup, or both can create the next one.
const fn offers_agree(offer: &round1::PairOffer, reverse: &round1::PairOffer) -> bool {
    match (&offer.offer, &reverse.offer) {
        (None, None) => true,
        (Some(_), Some(_)) => generations_compatible(offer.generation, reverse.generation),
        _ => false,
    }
}

impl<G: FinalizeKey> Machine<G> {
    pub(super) fn next_deadline(&mut self, now_ms: u64) {
        self.deadline = now_ms.saturating_add(self.party.timeout_ms);
    }

    /// Derives the session id, sends round 2, and processes the messages that arrived early.
    pub(super) fn close_round1(
        &mut self,
        committed: round1::Committed<G>,
        now_ms: u64,
    ) -> Result<(), Error> {
        let first = self.commits.complete(&self.plan)?;
        let session = round1::session_id(&self.plan, &first);
        let (dealt, message) = committed.deal(&self.plan, session, &first)?;
        let echo = first.echo(session, 1);

        self.session = Some(session);
        self.phase = Phase::Dealt(Box::new(dealt));
        self.start_pairing(session, echo)?;
        if self.pairing.as_ref().is_some_and(|pairing| !pairing.is_done()) {
            self.reports.start_timer(now_ms, self.party.timeout_ms);
        }

        self.next_deadline(now_ms);
        let own = self.broadcast(session, 2, &message.encode(&self.plan))?;
        self.reveals.insert(own, |_| Ok(message));

        let forwarded = mem::take(&mut self.forwarded).into_values().flatten();
        let of_session = forwarded.filter(|envelope| envelope.header().session == session);
        let early: Vec<Envelope> = of_session.chain(mem::take(&mut self.early)).collect();
        for envelope in early {
            let header = *envelope.header();
            if header.session == session {
                match self.store_message(envelope) {
                    // A rejected message does not affect the ones buffered after it.
                    Ok(()) | Err(Error::Rejected(_)) => {}
                    Err(error) => return Err(error),
                }
            } else if self.plan.message_type(header.kind) == Some(MessageType::Round2) {
                self.publish_originals(1)?;
            }
        }
        Ok(())
    }

    /// Starts the pair setups by replying to the peers' round 1 offers.
    fn start_pairing(&mut self, session: SessionId, echo: [u8; 32]) -> Result<(), Error> {
        let me = self.party.me;
        let mut nonces = BTreeMap::new();
        let mut offered = BTreeMap::new();
        for (node, signed) in self.commits.iter() {
            nonces.insert(*node, signed.message.nonce);
            let peers = self.plan.roster.nodes().filter(|peer| peer != node);
            let offers = signed.message.receiving.iter();
            for (peer, offer) in peers.zip(offers.flat_map(|receiving| &receiving.pairs)) {
                offered.insert((*node, peer), *offer);
            }
        }

        // All parties see both reuse flags of every pair, so all abort here and none waits for a
        // pair that cannot continue. A party reports a pair of its own if there is one, because it
        // must redo that setup.
        let mut differing = Vec::new();
        for (&(node, peer), offer) in &offered {
            let reverse = offered.get(&(peer, node));
            if !reverse.is_some_and(|reverse| offers_agree(offer, reverse)) {
                differing.push((node, peer));
            }
        }
        let own = differing.iter().find(|(node, _)| *node == me);
        if let Some((node, peer)) = own.or_else(|| differing.first()) {
            return Err(self.stale_pair(*node, *peer));
        }

        let Some(offers) = self.offers.take() else {
            return Ok(());
        };
        let about_me = offered
            .into_iter()
            .filter(|((_, peer), _)| *peer == me)
            .map(|((node, _), offer)| (node, offer));
        let theirs = about_me.collect();
        let (pairing, direct_messages) =
            Pairing::start(&self.plan, me, session, echo, nonces, offers, theirs)?;
        self.pairing = Some(pairing);
        self.send_direct(direct_messages)
    }

    /// Builds the error for two nodes whose pair setups differ. Neither is blamed.
    fn stale_pair(&mut self, left: NodeId, right: NodeId) -> Error {
        let me = self.party.me;
        // One of them may have offered something else to this node alone.
        for node in [left, right] {
            if let Some(offer) = self.commits.get(&node) {
                forward(&mut self.outbox, &offer.envelope);
            }
        }

        let fault = if left == me {
            Fault::StalePair { peer: right }
        } else if right == me {
            Fault::StalePair { peer: left }
        } else {
            let pair = Box::new((left.min(right), left.max(right)));
            Fault::PairsDiffer { pair }
        };
        Abort::unattributed(fault).into()
    }

    /// Signs and queues direct messages.
    pub(super) fn send_direct(&mut self, direct_messages: Vec<DirectMessage>) -> Result<(), Error> {
        let session =
            self.session.ok_or(Error::Unreachable("pair setup before the session id is known"))?;
        for DirectMessage { to, message_type, body } in direct_messages {
            let to = Recipient::One(to);
            let kind = self.plan.kind(message_type);
            let header = Header { kind, session, round: 2, from: self.party.me, to };
            let bytes = Envelope::seal(&self.party.identity, &header, &body);
            self.outbox.push(Outbound { to, bytes });
        }
        Ok(())
    }

    /// Verifies every dealer's opening and this node's shares, then complains or prepares to vote.
    pub(super) fn close_round2(&mut self, dealt: &Dealt<G>, now_ms: u64) -> Result<(), Error> {
        let session =
            self.session.ok_or(Error::Unreachable("round 2 before the session id is known"))?;
        // No share may depend on a round 1 that others saw differently, so echoes come first.
        let echo = self.echo(1)?;
        let differing = self.reveals.iter().filter(|(_, signed)| signed.message.echo != echo);
        let suspects: BTreeSet<NodeId> = differing.map(|(node, _)| *node).collect();
        if !suspects.is_empty() {
            self.start_comparing(1, suspects, now_ms)?;
            return Ok(());
        }

        let first = self.commits.complete(&self.plan)?;
        let second = self.reveals.complete(&self.plan)?;
        let proofs_hold = round2::all_proofs_hold(session, &second, &self.party.me, &dealt.hedge)?;
        for entry in second.iter().filter(|entry| entry.node != self.party.me) {
            let opened = first.of(&entry.node)?;
            let message = entry.message();
            let checked = if proofs_hold {
                message.check_opening(&self.plan, &entry.node, &entry.role, opened)
            } else {
                message.check(&self.plan, session, &entry.node, &entry.role, opened)
            };
            if let Err(fault) = checked {
                let accused = &entry.signed.envelope;
                let evidence = verifier::round2_evidence(&self.plan, &self.commits, accused);
                return Err(Abort::proven(entry.node, fault, evidence).into());
            }
        }

        let receiver = round3::Receiver {
            plan: &self.plan,
            session,
            me: self.party.me,
            first: &first,
            second: &second,
        };
        let outcome = receiver.receive(dealt)?;

        let echo = second.echo(session, 2);
        match outcome {
            Received::Complain(complaint) => self.complain(session, echo, complaint),
            Received::Certify(summed) => {
                self.phase = Phase::Prepared(summed, echo);
                self.next_deadline(now_ms);
                Ok(())
            }
        }
    }

    /// Broadcasts the complaint and aborts the session.
    fn complain(
        &mut self,
        session: SessionId,
        echo: [u8; 32],
        complaint: Box<Complaint>,
    ) -> Result<(), Error> {
        let accused = complaint.accused;
        let message = certificate::Vote { echo, verdict: VoteContent::Complaint(complaint) };
        let own = self.broadcast(session, 3, &message.encode(&self.plan))?;
        let evidence =
            verifier::round3_evidence(&self.plan, &self.commits, Some(&self.reveals), &own);
        Err(Abort::proven(accused, Fault::InvalidShare, evidence).into())
    }

    /// Signs the transcript. The signature is sent once the share is stored.
    pub(super) fn certify(
        &mut self,
        echo: [u8; 32],
        mut summed: SummedShare<G>,
        now_ms: u64,
    ) -> Result<Milestone, Error> {
        let session =
            self.session.ok_or(Error::Unreachable("round 3 before the session id is known"))?;
        let pairs = self.pairing.as_ref().map(Pairing::pair_ids).unwrap_or_default();
        let transcript = summed.sharing.transcript;
        let messages = summed.sharing.messages;
        let role = self.party.role;
        let possession = summed.possession.take();
        let (package, share) = summed.finish(&self.plan, role.receiver)?;

        // Votes are bare exactly if all of round 1 was batch-signed (specification, 9.1.1).
        let certificate = if self.commits.is_batched() {
            Certificate::bare(transcript, pairs)
        } else {
            Certificate::sign(&self.plan, &role, &self.party.identity, transcript, pairs)
        };
        let message = certificate::Vote {
            echo,
            verdict: VoteContent::Certificate(Box::new(Certificate { possession, ..certificate })),
        };

        let own = self.broadcast(session, 3, &message.encode(&self.plan))?;
        let candidate = Box::new(Candidate { package, share, transcript, messages });
        self.votes.insert(own, |_| Ok(message));
        self.phase = Phase::Signed(candidate);
        self.next_deadline(now_ms);
        // Round 3 messages that arrived early are processed after the write.
        self.due = self.votes.iter().count() > 1;
        Ok(Milestone::Signed)
    }

    /// The public record of the sharing that this node has voted for, while it waits for the
    /// others.
    pub(in crate::ceremony) fn candidate(&self) -> Option<&PublicKeyPackage> {
        match &self.phase {
            Phase::Signed(candidate) => Some(&candidate.package),
            _ => None,
        }
    }

    /// The state that must be durable before this node's part of the certificate is sent.
    pub(in crate::ceremony) fn uncertified(&self) -> Result<Uncertified<'_>, Error> {
        match (&self.phase, self.votes.get(&self.party.me)) {
            (Phase::Signed(candidate), Some(own)) => Ok(Uncertified {
                roster: &self.plan.roster,
                candidate,
                part: own.envelope.outgoing(),
                pairs: self.pairing.iter().flat_map(Pairing::records).collect(),
            }),
            _ => Err(Error::Unreachable("storing a share that this node has not signed")),
        }
    }

    /// Verifies the round 3 messages received so far. Returns the parties whose echo differs, if
    /// any.
    pub(super) fn verify_round3(
        &self,
        transcript: &[u8; 32],
        points: &PublicPoints<G>,
    ) -> Result<Option<BTreeSet<NodeId>>, Error> {
        let session =
            self.session.ok_or(Error::Unreachable("round 3 before the session id is known"))?;
        let echo = self.echo(2)?;

        let mut suspects = BTreeSet::new();
        for (node, signed) in self.votes.iter().filter(|(node, _)| !self.accepted.contains(node)) {
            if signed.message.echo != echo {
                suspects.insert(*node);
                continue;
            }

            let verdict = match &signed.message.verdict {
                VoteContent::Certificate(certificate) => {
                    let plan = &self.plan;
                    let is_batched = self.commits.is_batched();
                    let checked = verifier::check_certificate(
                        plan,
                        *node,
                        certificate,
                        transcript,
                        points,
                        is_batched,
                    );
                    checked.err().map(|fault| (*node, fault))
                }
                VoteContent::Complaint(complaint) => {
                    let first = self.commits.complete(&self.plan)?;
                    let second = self.reveals.complete(&self.plan)?;
                    Some(complaint.find_culprit(&self.plan, session, *node, &first, &second)?)
                }
            };

            if let Some((culprit, fault)) = verdict {
                let evidence = verifier::round3_evidence(
                    &self.plan,
                    &self.commits,
                    Some(&self.reveals),
                    &signed.envelope,
                );
                return Err(Abort::proven(culprit, fault, evidence).into());
            }
        }
        Ok((!suspects.is_empty()).then_some(suspects))
    }

    /// Checks that both nodes of every pair list the same pair id.
    fn check_pairs(&mut self) -> Result<(), Error> {
        let roster = &self.plan.roster;
        let named = self
            .certificates()
            .map(|(envelope, certificate)| (envelope.header().from, certificate.pairs()));
        match disagreeing_pair(roster, &named.collect()) {
            None => Ok(()),
            Some((left, right)) => Err(self.stale_pair(left, right)),
        }
    }

    /// The certificates received so far, each with its envelope.
    fn certificates(&self) -> impl Iterator<Item = (&Envelope, &Certificate)> {
        self.votes.iter().filter_map(|(_, signed)| match &signed.message.verdict {
            VoteContent::Certificate(certificate) => Some((&signed.envelope, &**certificate)),
            VoteContent::Complaint(_) => None,
        })
    }

    /// Verifies the new votes, and finishes the session once every participant has voted.
    pub(super) fn check_round3(
        &mut self,
        candidate: Box<Candidate>,
        now_ms: u64,
    ) -> Result<Option<Milestone>, Error> {
        let points = candidate.package.view::<G>();
        let points = points.ok_or(Error::Unreachable("a sharing of another curve"))?;
        if let Some(suspects) = self.verify_round3(&candidate.transcript, points)? {
            self.start_comparing(2, suspects, now_ms)?;
            return Ok(None);
        }

        if !self.votes.is_complete() {
            self.abort_on_failure_report()?;
            self.accepted = self.votes.iter().map(|(node, _)| *node).collect();
            self.phase = Phase::Signed(candidate);
            return Ok(None);
        }

        self.check_pairs()?;
        let parts = self.certificates().map(|(envelope, certificate)| {
            let part = (envelope.as_bytes().to_vec(), certificate.clone());
            (envelope.header().from, part)
        });
        let certified = Certified {
            candidate: *candidate,
            parts: parts.collect(),
            pairs: self.pairing.take().map(Pairing::into_records).unwrap_or_default(),
        };
        self.phase = Phase::Finished;
        Ok(Some(Milestone::Certified(Box::new(certified))))
    }
}
