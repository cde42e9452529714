//! The oracle of threshold ECDSA (specification, 7).
//!
//! It compares each message that a party receives with the *genuine* one, which the sender's own
//! session made, field by field. Each changed field is a *defect* with one expected refusal. The
//! oracle knows no secret and repeats none of the protocol's arithmetic.

mod fields;
mod online;
mod sessions;

use std::collections::BTreeMap;

use quorate_core::ecdsa::{EcdsaSignature, SigningRequest};
use quorate_core::envelope::{Envelope, Header, Kind, Recipient};
use quorate_core::id::NodeId;
use quorate_core::roster::Roster;
use secp256k1::ecdsa::Signature;
use secp256k1::{Message, PublicKey};

pub use self::fields::offset;
pub(crate) use self::fields::{Change, EXTENSION, MULTIPLICATION, compare};
pub use self::online::openings_echo;
pub use self::sessions::SessionOracle;
use crate::signers::Trial;
use crate::{batch, forge};

/// The genuine messages of one signature.
#[derive(Debug)]
pub struct Transcript {
    trial: &'static Trial,
    sent: BTreeMap<(Kind, NodeId, Recipient), Genuine>,
}

#[derive(Debug)]
struct Genuine {
    header: Header,
    body: Vec<u8>,
    is_batched: bool,
}

impl Transcript {
    /// An empty transcript for the signers of `trial`.
    #[must_use]
    pub const fn new(trial: &'static Trial) -> Self {
        Self { trial, sent: BTreeMap::new() }
    }

    /// Records a genuine message, which may be an unsigned draft.
    ///
    /// # Panics
    /// If the bytes are not an envelope.
    pub fn record(&mut self, bytes: &[u8]) {
        let (header, body) = forge::parse(bytes).ok().flatten().expect("an envelope");
        let genuine = Genuine { header, body: body.to_vec(), is_batched: batch::is_batched(bytes) };
        self.sent.insert((header.kind, header.from, header.to), genuine);
    }

    const fn roster(&self) -> &'static Roster {
        &self.trial.signers.committee.roster
    }

    /// The header of any genuine message of this kind.
    fn header_of(&self, kind: Kind) -> Header {
        let mut headers = self.sent.values().map(|genuine| genuine.header);
        headers.find(|header| header.kind == kind).expect("a message of this kind was sent")
    }

    fn genuine(&self, received: &Envelope) -> Option<&Genuine> {
        let header = received.header();
        self.sent.get(&(header.kind, header.from, header.to))
    }

    /// The fields in which a message differs from the genuine one; `None` if its length is wrong.
    fn changes(&self, received: &Envelope) -> Option<Vec<Change>> {
        let header = received.header();
        let layout = fields::layout(header.kind, &self.trial.set, header.from);
        let genuine = self.genuine(received).map_or(&[][..], |genuine| &genuine.body);
        compare(&layout, genuine, received.body())
    }
}

/// Checks a signature with libsecp256k1, which also requires a low `s`.
///
/// # Panics
/// If it does not verify.
pub fn assert_signature_verifies(request: &SigningRequest, signature: &EcdsaSignature) {
    let key = PublicKey::from_slice(&request.public_key()).expect("a public key");
    let signature = Signature::from_compact(&signature.to_bytes()).expect("two scalars");
    let message = Message::from_digest(*request.digest());
    assert_eq!(signature.verify(message, &key), Ok(()));
}
