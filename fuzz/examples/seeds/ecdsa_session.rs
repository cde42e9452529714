//! Seeds of the `ecdsa_session` target: one lie for each field and header of each message.
//!
//! A script has one decision for each message, and the bytes of a change follow its decision.

use quorate_core::envelope::Kind::{
    self, EcdsaCommit, EcdsaExplain, EcdsaExtend, EcdsaMultiply, EcdsaOpen, EcdsaRespond,
};
use quorate_fuzz::ecdsa_oracle::offset;
use quorate_fuzz::signers::Trial;

use crate::{Seeds, named};

const LIE: u8 = 4;
const SECOND_VERSION: u8 = 6;

pub fn seeds() -> Seeds {
    let two = Scripts(Trial::of(false));
    let three = Scripts(Trial::of(true));
    let mut out = named([
        ("two", vec![0]),
        ("three", vec![1]),
        // Half of all nonces give a high `s`.
        ("second-nonce", vec![0x10]),
        ("third-nonce", vec![0x20]),
        ("fourth-nonce", vec![0x30]),
        ("batched", vec![14]),
        ("batched-by-one-of-three", vec![5]),
        ("batched-lie", [&[14], &two.flip(EcdsaCommit, "com")[1..]].concat()),
        ("repeated", [&[1][..], &[2; 18]].concat()),
        ("reflected", vec![0, 7, 1, 1]),
        ("on-another-channel", two.at(EcdsaCommit, &[7, 0, 1])),
        ("own-opening-replaced", two.replace_own_opening()),
        ("of-three-appended-multiplication", three.at(EcdsaMultiply, &[LIE, 0, 3, 1, 0])),
        ("of-three-false-response-R", three.flip(EcdsaRespond, "R")),
        ("of-three-broadcast-false-psi", three.broadcast_false_mask()),
    ]);

    let messages = [
        ("commitment", EcdsaCommit, "n com", "cz", ""),
        ("extension", EcdsaExtend, "pid U xt hV", "a", ""),
        ("multiplication", EcdsaMultiply, "echo Q", "", "Q"),
        ("opening", EcdsaOpen, "hreq echo R rho gk gx Gk Gx", "Z gk", "gk"),
        ("response", EcdsaRespond, "u w echo R", "w", "w"),
        ("explanation", EcdsaExplain, "echo facts image response", "commitments", "response"),
    ];
    for (message, kind, of_two, of_three, scalars) in messages {
        for field in of_two.split_whitespace() {
            out.insert(format!("false-{message}-{field}"), two.flip(kind, field));
        }
        for field in of_three.split_whitespace() {
            out.insert(format!("of-three-false-{message}-{field}"), three.flip(kind, field));
        }
        for field in scalars.split_whitespace() {
            let lie = [&[LIE, 6][..], &two.position(kind, field, 0), &[0xFF]].concat();
            out.insert(format!("oversized-{message}-{field}"), two.at(kind, &lie));
        }

        let other_kind = Kind::ALL.iter().position(|kind| *kind == Kind::FrostShare);
        let other_kind = u8::try_from(other_kind.expect("a kind")).expect("a small number");
        let changes: [(&str, &[u8]); 9] = [
            ("lost", &[1]),
            ("unsigned", &[3, 0, 0, 141, 1]),
            ("appended", &[LIE, 0, 3, 1, 0]),
            ("other-round", &[LIE, 1, 9]),
            ("other-session", &[LIE, 2, 9]),
            ("other-recipient", &[LIE, 3, 0]),
            ("other-kind", &[LIE, 4, other_kind]),
            ("outsider", &[LIE, 5]),
            ("second", &[SECOND_VERSION, 0, 0, 0, 40, 1]),
        ];
        // The messages of a round share their header checks.
        let has_own_header_checks = matches!(kind, EcdsaExtend | EcdsaOpen);
        for (change, decision) in changes {
            if has_own_header_checks
                || !matches!(change, "other-round" | "other-recipient" | "other-kind" | "outsider")
            {
                out.insert(format!("{change}-{message}"), two.at(kind, decision));
            }
        }
    }
    out
}

/// Writes the scripts for the signers of one trial.
struct Scripts(&'static Trial);

impl Scripts {
    /// A script with this decision about the adversary's message of this kind for an honest party.
    fn at(&self, kind: Kind, decision: &[u8]) -> Vec<u8> {
        let count = self.0.set.len();
        let own = self.0.set.range(..self.0.adversary()).count();
        // The adversary starts last, and is the first to have all of round 1.
        let commitment = 2 * (count - 1) * (count - 1);
        let openings = self.preprocessing_messages() + 1;
        let before = match kind {
            EcdsaCommit => commitment,
            EcdsaExtend => commitment + count - 1,
            EcdsaMultiply => 2 * count * (count - 1),
            // The fields of the first peer are the ones that `offset` finds.
            EcdsaOpen => openings + usize::from(own == 0) * count + own,
            EcdsaRespond => openings + count * count + count + own,
            _ => {
                // There is no blame without a false response.
                let response = self.flip(EcdsaRespond, "w");
                return [&response[..], &vec![0; count - 1], decision].concat();
            }
        };
        [&[u8::from(count == 3)][..], &vec![0; before], decision].concat()
    }

    fn preprocessing_messages(&self) -> usize {
        3 * self.0.set.len() * (self.0.set.len() - 1)
    }

    fn position(&self, kind: Kind, field: &str, byte: usize) -> [u8; 2] {
        let position = offset(kind, &self.0.set, field) + byte;
        u16::try_from(position).expect("a field near the start").to_be_bytes()
    }

    /// A lie that flips the lowest bit of a field's first byte, which negates a point.
    fn flip_lie(&self, kind: Kind, field: &str) -> Vec<u8> {
        [&[LIE, 0, 0][..], &self.position(kind, field, 0), &[1]].concat()
    }

    fn flip(&self, kind: Kind, field: &str) -> Vec<u8> {
        self.at(kind, &self.flip_lie(kind, field))
    }

    /// The adversary's own session is shown a false opening in its name.
    fn replace_own_opening(&self) -> Vec<u8> {
        let own = self.0.set.range(..self.0.adversary()).count();
        let before = self.preprocessing_messages() + 1 + own * self.0.set.len() + own;
        [&vec![0; 1 + before][..], &self.flip_lie(EcdsaOpen, "rho")].concat()
    }

    /// The one lie in an opening that every signer answers.
    fn broadcast_false_mask(&self) -> Vec<u8> {
        [&[1][..], &vec![0; self.preprocessing_messages()], &self.flip_lie(EcdsaOpen, "psi")]
            .concat()
    }
}
