//! The expected results of responding, combining and blame (specification, 7.2 and 7.3).

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::ecdsa::blame::Verdict;
use quorate_core::envelope::{Envelope, Kind, Recipient};
use quorate_core::id::NodeId;
use quorate_core::roster::Roster;
use quorate_core::transcript::{self, Tag};
use quorate_core::{Abort, Error, Fault, Misuse, Rejection};

use super::{Change, Transcript, offset};
use crate::forge;
use crate::oracle::{Refusal, assert_result};

/// One message of every signer, with its changed fields.
type Round = BTreeMap<NodeId, (Envelope, Vec<Change>)>;

/// The echo of a complete round of openings (specification, 3.1).
///
/// # Panics
/// If there is no opening, or one is not authentic.
#[must_use]
pub fn openings_echo(roster: &Roster, openings: &[Vec<u8>]) -> [u8; 32] {
    let open = |bytes: &Vec<u8>| Envelope::open(roster, bytes).expect("an authentic opening");
    let item = |it: Envelope| [&it.header().from.as_bytes()[..], it.digest()].concat();
    let items: BTreeSet<Vec<u8>> = openings.iter().map(open).map(item).collect();
    let session = open(&openings[0]).header().session;
    transcript::hash(Tag::ECHO).field(session).u8(3).list(&items).digest()
}

impl Transcript {
    /// The refusals with which signer `me` must answer these openings.
    #[must_use]
    pub fn opening_defects(&self, me: NodeId, openings: &[Vec<u8>]) -> Vec<Refusal> {
        let round = match self.read_round(Kind::EcdsaOpen, openings) {
            Ok(round) => round,
            Err(defects) => return defects,
        };
        if !round[&me].1.is_empty() {
            return vec![Misuse::InvalidSigners("this signer's own message was changed").into()];
        }
        let defects = round.iter().flat_map(|(node, (_, changes))| {
            changes.iter().filter_map(|change| opening_defect(me, *node, change))
        });
        defects.collect()
    }

    /// The refusals with which the combiner must answer these messages.
    #[must_use]
    pub fn response_defects(&self, openings: &[Vec<u8>], responses: &[Vec<u8>]) -> Vec<Refusal> {
        // A valid signature authenticates its inputs, so only a failure depends on their envelopes.
        let signed = [openings, responses]
            .map(|list| Vec::from_iter(list.iter().map(|bytes| self.with_valid_signature(bytes))));
        if self.authentic_response_defects(&signed[0], &signed[1]).is_empty() {
            return Vec::new();
        }
        self.authentic_response_defects(openings, responses)
    }

    fn authentic_response_defects(
        &self,
        openings: &[Vec<u8>],
        responses: &[Vec<u8>],
    ) -> Vec<Refusal> {
        let opened = self.read_round(Kind::EcdsaOpen, openings);
        let (opened, responded) = match (opened, self.read_round(Kind::EcdsaRespond, responses)) {
            (Ok(opened), Ok(responded)) => (opened, responded),
            (Err(first), Err(second)) => return [first, second].concat(),
            (Err(defects), _) | (_, Err(defects)) => return defects,
        };

        let echo = openings_echo(self.roster(), openings);
        let at = offset(Kind::EcdsaRespond, &self.trial.set, "echo");
        if responded.values().any(|(response, _)| !response.body()[at..].starts_with(&echo)) {
            return vec![views_differ(Kind::EcdsaOpen)];
        }

        let mut defects = Vec::new();
        for (node, (_, changes)) in &responded {
            let changes = changes.iter().filter(|change| change.name != "echo");
            defects.extend(changes.map(|change| response_defect(*node, change)));
        }
        // Every signer has answered these openings, so a change can only be to a mask.
        if opened.values().any(|(_, changes)| !changes.is_empty()) {
            defects.push(Abort::unattributed(Fault::InvalidSignature).into());
        }
        defects
    }

    /// Checks the verdict on a signature that the adversary has spoilt. It must name as unexplained
    /// exactly the signers without an explanation of these responses, and otherwise blame the
    /// adversary.
    ///
    /// # Panics
    /// If the check fails.
    pub fn assert_verdict(&self, explanations: &[Vec<u8>], result: &Result<Verdict, Error>) {
        let roster = self.roster();
        let opened = explanations.iter().map(|bytes| Envelope::open(roster, bytes));
        let explanations = match opened.collect::<Result<Vec<_>, _>>() {
            Ok(explanations) => explanations,
            Err(rejection) => return assert_result(roster, result, &[rejection.into()]),
        };

        let mut first = BTreeMap::new();
        for explanation in explanations.iter().filter(|it| self.is_about_these_responses(it)) {
            first.entry(explanation.header().from).or_insert(explanation);
        }
        let verdict = result.as_ref().expect("a verdict");
        let unexplained = self.trial.set.iter().filter(|node| !first.contains_key(node));
        assert!(unexplained.eq(&verdict.unexplained), "{verdict:?}");

        match (first.get(&self.trial.adversary()), verdict.guilty.as_slice()) {
            (None, []) => {}
            (Some(explanation), [abort]) => {
                let expected = self.explanation_defects(explanation);
                assert_result(roster, &Err::<(), _>(abort.clone().into()), &expected);
            }
            _ => panic!("{verdict:?}"),
        }
    }

    fn is_about_these_responses(&self, explanation: &Envelope) -> bool {
        let header = explanation.header();
        self.genuine(explanation).is_some_and(|genuine| {
            let echo = explanation.body().get(..32);
            header.kind == Kind::EcdsaExplain
                && *header == genuine.header
                && echo.is_none_or(|echo| genuine.body.starts_with(echo))
        })
    }

    fn explanation_defects(&self, explanation: &Envelope) -> Vec<Refusal> {
        let from = explanation.header().from;
        let malformed = Refusal::Malformed(from, Kind::EcdsaExplain);
        let Some(changes) = self.changes(explanation) else {
            return vec![malformed];
        };
        if changes.is_empty() {
            return vec![Refusal::Proven(from, Fault::InvalidSignatureShare)];
        }

        let defect = |change: &Change| match change.name {
            "facts" => Abort::local(from, Fault::ExplanationMismatch).into(),
            _ if !change.decodes => malformed.clone(),
            _ => {
                // The signer's own factor has the number 0, and its peers' follow.
                let peers = self.trial.set.iter().filter(|node| **node != from);
                let number = (1..).zip(peers).find(|(_, peer)| Some(**peer) == change.peer);
                let number = number.map_or(0, |(number, _)| number);
                Refusal::Proven(from, Fault::InvalidProof { proof: "blame", number })
            }
        };
        changes.iter().map(defect).collect()
    }

    /// Requires exactly one authentic broadcast from every signer.
    fn read_round(&self, kind: Kind, messages: &[Vec<u8>]) -> Result<Round, Vec<Refusal>> {
        let mut round = Round::new();
        for bytes in messages {
            let envelope = Envelope::open(self.roster(), bytes).or_else(refuse)?;
            let changes = self.read_broadcast(kind, &envelope)?;
            let from = envelope.header().from;
            if let Some((first, _)) = round.get(&from) {
                if first.body() == envelope.body() {
                    return refuse(Rejection::Replayed);
                }
                return refuse(Refusal::Proven(from, Fault::Equivocated { message: kind }));
            }
            round.insert(from, (envelope, changes));
        }

        if round.len() < self.trial.set.len() {
            return refuse(Misuse::InvalidSigners("exactly one message per signer is required"));
        }
        Ok(round)
    }

    /// Requires the header and the length of a signer's opening or response.
    fn read_broadcast(&self, kind: Kind, message: &Envelope) -> Result<Vec<Change>, Vec<Refusal>> {
        let header = message.header();
        let node = header.from;
        if header.kind != kind {
            return refuse(Rejection::Unexpected { kind: header.kind });
        }
        if !self.trial.set.contains(&node) {
            return refuse(Rejection::UnknownSender);
        }
        let round = if kind == Kind::EcdsaOpen { 3 } else { 4 };
        if header.round != round || header.to != Recipient::Everyone {
            return refuse(Rejection::WrongRecipient);
        }
        if header.session != self.header_of(Kind::EcdsaOpen).session {
            return refuse(Abort::unattributed(Fault::RequestMismatch { node }));
        }
        self.changes(message).ok_or_else(|| vec![Refusal::Malformed(node, kind)])
    }

    /// Repairs a signer's envelope of which only the signature is damaged.
    fn with_valid_signature(&self, bytes: &[u8]) -> Vec<u8> {
        if let Ok(Some((header, body))) = forge::parse(bytes)
            && self.trial.set.contains(&header.from)
        {
            let identity = self.trial.signers.committee.identity_of(&header.from);
            let signed = Envelope::seal(identity, &header, body);
            if signed.len() == bytes.len() && bytes.starts_with(&signed[..signed.len() - 64]) {
                return signed;
            }
        }
        bytes.to_vec()
    }
}

/// The refusal of signer `me` for a changed field of the opening of `node`. There is none for a
/// product with another signer, which `me` cannot check, or for a mask `psi`, which only blame can.
fn opening_defect(me: NodeId, node: NodeId, change: &Change) -> Option<Refusal> {
    let product = |value| Abort::local(node, Fault::ProductCheck { value }).into();
    match change.name {
        "hreq" => Some(Abort::unattributed(Fault::RequestMismatch { node }).into()),
        "echo" => Some(views_differ(Kind::EcdsaCommit)),
        "R" | "rho" | "Z" => Some(Refusal::Proven(node, Fault::CommitmentMismatch)),
        _ if change.peer != Some(me) => None,
        _ if !change.decodes => Some(Refusal::Malformed(node, Kind::EcdsaOpen)),
        "gk" | "Gk" => Some(product("gk")),
        "gx" | "Gx" => Some(product("gx")),
        _ => None,
    }
}

fn response_defect(node: NodeId, change: &Change) -> Refusal {
    match change.name {
        "echo" => views_differ(Kind::EcdsaOpen),
        "R" => Abort::local(node, Fault::NonceMismatch).into(),
        _ if change.decodes => Abort::unattributed(Fault::InvalidSignature).into(),
        _ => Refusal::Malformed(node, Kind::EcdsaRespond),
    }
}

fn refuse<T>(refusal: impl Into<Refusal>) -> Result<T, Vec<Refusal>> {
    Err(vec![refusal.into()])
}

pub(super) fn views_differ(message: Kind) -> Refusal {
    Abort::unattributed(Fault::ViewsDiffer { message }).into()
}
