//! The rows of FROST, for Ed25519 and Taproot.
//!
//! `round 1`, `round 2` and `aggregate` are the work of one party: round 2 contains everything that
//! a signer has to compute from the list of commitments, aggregation everything that a coordinator
//! has to. `whole` is the work of `threshold` signers and one coordinator together, with values
//! handed over as they are; `whole, over bytes` also encodes what is sent and decodes and validates
//! it at every receiver.
//!
//! `keygen`, `refresh` (new shares for the same parties) and `reshare` (for two parties more, with
//! a threshold one higher) are the work of all parties. Ours signs, encrypts and echoes every
//! message and ends with a certificate, which the others leave to the caller; in the `certified`
//! rows they are given that too. The crates of the Zcash Foundation can refresh but not reshare,
//! givre neither.

mod channel;
mod givre;
mod ours;
mod source;
mod zcash;

use std::time::Duration;

use crate::table::{Cost, Library, Table};

/// The message to sign.
const MESSAGE: &[u8] = b"Thirty-two bytes, as a digest is";

/// One implementation with the shares of one key. Each method runs an operation once and returns
/// its duration.
pub(crate) trait Peer {
    /// One signer's first round.
    fn round1(&mut self) -> Duration;
    /// One signer's second round.
    fn round2(&mut self) -> Duration;
    /// The coordinator's aggregation.
    fn aggregate(&mut self) -> Duration;
    /// A whole signature.
    fn whole(&mut self) -> Duration;
    /// A whole signature, with everything that is sent encoded and decoded.
    fn over_bytes(&mut self) -> Duration;
    /// A whole key generation, of all parties, where the crate has one.
    fn keygen(&mut self) -> Option<Duration>;
    /// Key generation over encoded messages: signed, encrypted, echoed and certified.
    fn certified_keygen(&mut self) -> Option<Duration>;
    /// A refresh by all parties, if the crate supports it.
    fn refresh(&mut self) -> Option<Duration>;
    /// A refresh over encoded messages: signed, encrypted, echoed and certified.
    fn certified_refresh(&mut self) -> Option<Duration>;
    /// A reshare to two more parties with a threshold one higher, if the crate supports it.
    fn reshare(&mut self) -> Option<Duration>;
}

/// Runs one step of a contestant; `None` if it does not support the step.
type Step = fn(&mut dyn Peer) -> Option<Duration>;

const STEPS: [(&str, Step); 10] = [
    ("keygen", |peer| peer.keygen()),
    ("keygen, certified", |peer| peer.certified_keygen()),
    ("refresh", |peer| peer.refresh()),
    ("refresh, certified", |peer| peer.certified_refresh()),
    ("reshare", |peer| peer.reshare()),
    ("round 1", |peer| Some(peer.round1())),
    ("round 2", |peer| Some(peer.round2())),
    ("aggregate", |peer| Some(peer.aggregate())),
    ("whole", |peer| Some(peer.whole())),
    ("whole, over bytes", |peer| Some(peer.over_bytes())),
];

/// Threshold and parties.
const SIZES: [(u16, u16); 3] = [(2, 3), (3, 5), (5, 9)];

type Make = fn(u16, u16) -> Vec<Library<dyn Peer>>;

const SUITES: [(&str, Make); 2] = [
    ("ed25519", |threshold, parties| {
        vec![
            ("quorate", Box::new(ours::Ours::ed25519(threshold, parties))),
            ("givre", Box::new(givre::Givre::new(threshold, parties))),
            ("frost-ed25519", Box::new(zcash::ed25519::Zcash::new(threshold, parties))),
        ]
    }),
    ("taproot", |threshold, parties| {
        vec![
            ("quorate", Box::new(ours::Ours::taproot(threshold, parties))),
            ("frost-secp256k1-tr", Box::new(zcash::taproot::Zcash::new(threshold, parties))),
        ]
    }),
];

pub(crate) fn compare(table: &Table) {
    let steps = STEPS.map(|(name, step)| {
        let cost = |time| Cost { time, bytes: None };
        (name, move |peer: &mut (dyn Peer + 'static)| step(peer).map(cost))
    });
    for (suite, make) in SUITES {
        for (threshold, parties) in SIZES {
            let prefix = format!("{suite} {threshold} of {parties}");
            table.print_rows(&prefix, &steps, || make(threshold, parties));
        }
    }
}
