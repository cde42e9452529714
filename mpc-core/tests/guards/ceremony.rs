//! One key generation member's buffering, originals and deadlines, message by message.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::codec::{DecodeError, Problem};
use quorate_core::envelope::Kind::{DkgOriginals, DkgRound1, DkgRound2, DkgRound3};
use quorate_core::envelope::{Envelope, Header, Kind, MAX_BODY, Recipient};
use quorate_core::evidence::{self, EvidenceError};
use quorate_core::id::{NodeId, Purpose, SessionId};
use quorate_core::session::{Inbound, Session};
use quorate_core::testing::{Committee, Flight, Simulator, TIMEOUT_MS};
use quorate_core::transcript::{self, Tag};
use quorate_core::{Error, Rejection};

use super::{abort, accusation, elsewhere, header};

const EARLY_BYTES: usize = 1 << 18;
const ROUND2: u8 = 3;
const ROUND3: u8 = 4;
const ECHO: u8 = 5;

type Messages = BTreeMap<(u16, Kind), Vec<u8>>;

/// Member 1 at the start of a session, and every party's messages of an honest run.
struct Member {
    run: Simulator,
    honest: Messages,
}

impl Member {
    fn new() -> Self {
        let [mut rehearsal, run] = [(); 2].map(|()| Simulator::start(Purpose::Ed25519, 2, 3, 1));
        let mut member = Self { run, honest: Messages::new() };
        rehearsal.run_with(|_, flight| {
            member.run.network.push_back(flight.clone());
            vec![flight]
        });
        member.honest = member.sent();
        member
    }

    /// The messages sent since the last call, by author and kind.
    fn sent(&mut self) -> Messages {
        let flights = std::mem::take(&mut self.run.network);
        let committee = &self.run.committee;
        let entry = |Flight { bytes, .. }| {
            let header = header(committee, &bytes);
            let author = committee.roster.index(&header.from).unwrap();
            ((author.get(), header.kind), bytes)
        };
        flights.into_iter().map(entry).collect()
    }

    fn originals(&mut self) -> Option<Vec<u8>> {
        self.sent().remove(&(1, DkgOriginals))
    }

    fn deliver_from(&mut self, channel: u16, bytes: Vec<u8>) -> Result<(), Error> {
        let [from, to] = [channel, 1].map(|number| self.run.committee.node(number));
        self.run.deliver(Flight { from, to, bytes })
    }

    fn receive_honest(&mut self, authors: &[u16], kind: Kind) {
        for author in authors {
            self.deliver_from(*author, self.honest[&(*author, kind)].clone()).unwrap();
        }
    }

    fn session(&mut self) -> &mut impl Session {
        let me = self.run.committee.node(1);
        self.run.sessions.get_mut(&me).unwrap()
    }

    /// A message of member 3 from another session, `length` bytes long.
    fn stray(&self, kind: Kind, length: usize) -> Vec<u8> {
        let bytes = elsewhere(&self.run.committee, &self.honest[&(3, kind)]);
        self.run.committee.reseal(&bytes, |_, body| {
            body.resize(body.len() + length - bytes.len(), 0);
        })
    }

    fn ask_for_round_2(&mut self) {
        let shown = self.run.committee.reseal(&self.honest[&(2, DkgRound2)], |header, _| {
            header.kind = DkgOriginals;
        });
        self.deliver_from(2, shown).unwrap();
    }

    fn cheated_by_3() -> Self {
        let mut member = Self::new();
        member.receive_honest(&[2, 3], DkgRound1);
        member.sent();
        let empty =
            member.run.committee.reseal(&member.honest[&(3, DkgRound2)], |_, body| body.clear());
        member.deliver_from(3, empty).unwrap();
        member
    }
}

fn refusal(claim: u8, messages: &[&Vec<u8>]) -> EvidenceError {
    let run = Member::cheated_by_3().run;
    let genuine = abort(&run.results[&run.committee.node(1)]);
    evidence::verify(&run.committee.roster, &accusation(claim, genuine, messages)).unwrap_err()
}

#[test]
fn a_non_participant_cannot_forward_messages() {
    let mut member = Member::new();
    let from = NodeId::from_bytes([1; 32]);
    let bytes = member.honest[&(3, DkgRound1)].clone();
    let refused = member.session().handle(Inbound { from, bytes }, 0).err();
    assert_eq!(refused, Some(Rejection::WrongSender.into()));
}

#[test]
fn two_early_messages_of_bounded_size_may_be_forwarded() {
    for (before, length, is_kept) in
        [(1, 1000, true), (2, EARLY_BYTES, false), (2, EARLY_BYTES + 1, true)]
    {
        let mut member = Member::new();
        for _ in 0..before {
            member.deliver_from(2, member.stray(DkgRound2, length)).unwrap();
        }
        member.deliver_from(2, member.honest[&(3, DkgRound2)].clone()).unwrap();
        member.receive_honest(&[2, 3], DkgRound1);
        let three = member.run.committee.node(3);
        assert_eq!(member.session().waiting_for().contains(&three), !is_kept);
    }
}

#[test]
fn the_early_message_buffer_has_an_exact_byte_limit() {
    let mut member = Member::new();
    let mut deliver_from = |length| member.deliver_from(3, member.stray(DkgRound2, length));
    assert_eq!(deliver_from(EARLY_BYTES + 1), Err(Rejection::BufferFull.into()));
    assert_eq!(deliver_from(EARLY_BYTES), Ok(()));
}

#[test]
fn only_an_unforwarded_round_2_of_another_session_triggers_originals() {
    for (channel, kind, shows) in
        [(3, DkgRound2, true), (2, DkgRound2, false), (3, DkgRound3, false)]
    {
        let mut early = Member::new();
        early.deliver_from(channel, early.stray(kind, 1000)).unwrap();
        early.receive_honest(&[2, 3], DkgRound1);
        assert_eq!(early.originals().is_some(), shows, "{kind} by {channel}");

        let mut late = Member::new();
        late.receive_honest(&[2, 3], DkgRound1);
        let refused = late.deliver_from(channel, late.stray(kind, 1000));
        assert_eq!(refused, Err(Rejection::WrongSession.into()));
        assert_eq!(late.originals().is_some(), shows, "{kind} by {channel}");
    }
}

/// Originals of an incomplete round would not match the later echo, and would get an honest member
/// blamed.
#[test]
fn originals_of_an_incomplete_round_are_not_published() {
    let mut member = Member::new();
    member.receive_honest(&[2, 3], DkgRound1);
    member.ask_for_round_2();
    assert_eq!(member.originals(), None);
}

#[test]
fn honest_originals_back_the_echo_of_either_round() {
    let mut member = Member::new();
    let said = member.honest.clone();
    let backed = EvidenceError::NotProven("the echo is backed by the originals");
    member.receive_honest(&[2, 3], DkgRound1);
    member.deliver_from(3, member.stray(DkgRound2, 1000)).unwrap_err();
    let shown = member.originals().unwrap();
    assert_eq!(refusal(ECHO, &[&said[&(1, DkgRound2)], &shown]), backed);

    member.receive_honest(&[2, 3], DkgRound2);
    member.ask_for_round_2();
    let shown = member.originals().unwrap();
    let first = [1, 2, 3].map(|author| &said[&(author, DkgRound1)]);
    let messages = [&first[..], &[&said[&(1, DkgRound3)], &shown]].concat();
    assert_eq!(refusal(ECHO, &messages), backed);
}

#[test]
fn a_vote_is_verified_against_its_authors_view_of_round_1() {
    let Member { run, mut honest } = Member::new();
    let committee = &run.committee;
    let other = committee.reseal(&honest[&(1, DkgRound2)], |_, body| body[0] ^= 1);
    honest.insert((1, DkgRound2), other);
    let [first, second] =
        [DkgRound1, DkgRound2].map(|kind| [1, 2, 3].map(|author| &honest[&(author, kind)]));
    let items = BTreeSet::from(second.map(|bytes| {
        let envelope = Envelope::open(&committee.roster, bytes).unwrap();
        [*envelope.header().from.as_bytes(), *envelope.digest()].concat()
    }));
    let vote = committee.reseal(&honest[&(1, DkgRound3)], |header, body| {
        let echo = transcript::hash(Tag::ECHO).field(header.session).u8(2);
        body[1..33].copy_from_slice(&echo.list(&items).digest());
    });
    assert_eq!(
        refusal(ROUND3, &[&first[..], &second, &[&vote]].concat()),
        EvidenceError::NotProven("the accused had seen another round 1")
    );
}

#[test]
fn evidence_is_refused_if_its_round_1_is_not_that_of_the_accused() {
    let Member { run, honest } = Member::new();
    let committee = &run.committee;
    let said = |author, kind| &honest[&(author, kind)];
    let with_round_1 = |claim, third: &Vec<u8>, later: &[&Vec<u8>]| {
        refusal(claim, &[&[said(1, DkgRound1), said(2, DkgRound1), third], later].concat())
    };
    let changed = |at: usize| committee.reseal(said(3, DkgRound1), |_, body| body[at] ^= 1);
    let (other_nonce, other_commitment) = (changed(0), changed(64));

    let reveal = [said(1, DkgRound2)];
    assert_eq!(
        with_round_1(ROUND2, &elsewhere(committee, said(3, DkgRound1)), &reveal),
        EvidenceError::NotProven("a message belongs to another round or session than the claim")
    );
    assert_eq!(
        with_round_1(ROUND2, &other_commitment, &reveal),
        EvidenceError::NotProven("the accused had seen another round 1")
    );

    let originals = committee.reseal(said(1, DkgRound2), |header, _| header.kind = DkgOriginals);
    assert_eq!(
        with_round_1(ECHO, &other_nonce, &[said(1, DkgRound3), &originals]),
        EvidenceError::NotProven("round 1 does not lead to this session")
    );
    let misplaced = committee.reseal(said(1, DkgRound3), |header, _| header.round = 2);
    assert_eq!(
        with_round_1(ECHO, said(3, DkgRound1), &[&misplaced, &originals]),
        EvidenceError::NotProven("a message belongs to another round or session than the claim")
    );
}

/// A longer envelope would not fit into evidence. Only a long Merkle path can exceed the limit.
#[test]
fn a_batched_envelope_has_the_size_limit_of_a_single_one() {
    let committee = Committee::new(2, 1);
    let session = SessionId::from_bytes([1; 32]);
    let from = committee.node(1);
    let to = Recipient::Everyone;
    let header = Header { kind: Kind::ReshareRound1, session, round: 1, from, to };
    let mut bytes = Envelope::seal(committee.identity(1), &header, &vec![0; MAX_BODY]);

    // Replace the signature by a seal of depth 8.
    bytes[0] |= 0x80;
    bytes.truncate(bytes.len() - 64);
    bytes.push(8);
    bytes.extend([0; 8 * 32 + 64]);
    let too_long = Rejection::Malformed(DecodeError::new("envelope", Problem::Length));
    assert_eq!(Envelope::open(&committee.roster, &bytes), Err(too_long));
}

#[test]
fn only_messages_of_the_accused_are_forwarded() {
    let sent: Vec<_> = Member::cheated_by_3().sent().into_keys().collect();
    assert_eq!(sent, [(3, DkgRound1), (3, DkgRound2)]);
}

#[test]
fn every_round_has_the_whole_timeout() {
    let mut member = Member::new();
    let from = member.run.committee.node(3);
    for (kind, now_ms) in [(DkgRound1, TIMEOUT_MS - 1), (DkgRound2, TIMEOUT_MS + 1)] {
        member.receive_honest(&[2], kind);
        let bytes = member.honest[&(3, kind)].clone();
        assert!(member.session().handle(Inbound { from, bytes }, now_ms).is_ok());
        assert_eq!(member.session().deadline_ms(), Some(now_ms + TIMEOUT_MS));
    }
}

#[test]
fn the_last_to_vote_finishes_without_another_message() {
    let mut member = Member::new();
    for kind in [DkgRound1, DkgRound3, DkgRound2] {
        member.receive_honest(&[2, 3], kind);
    }
    assert_eq!(member.run.output(1).certificate.parts().len(), 3);
}
