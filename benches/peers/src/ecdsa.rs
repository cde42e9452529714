//! The rows of threshold ECDSA.
//!
//! A figure is the processor time of all parties, divided by their number. Bytes are what one party
//! sends, counted once per receiver, in each library's own encoding (`postcard` where it has none).
//!
//! * `whole`: a signature from key shares (and pair setups, or auxiliary information) to the
//!   verified result. What a coordinator can do for all is done once; cggmp24 does it at every
//!   party.
//! * `online`: what remains of it when the request is known, with everything prepared that can be.
//! * `dkg, fresh`: a key generation with all that signing needs. For cggmp24 the primes are given:
//!   they take minutes.
//! * `dkg, reuse`: a key generation between parties that have signed together before.
//! * `refresh, kept` and `refresh, fresh`: new shares of the same key for the same parties, with
//!   what pairs of them need for signing reused or regenerated. For dkls23 these are its two
//!   refreshes. cggmp24 announces one but this release has none.
//! * `reshare, kept` and `reshare, fresh`: new shares for two parties more, with a threshold one
//!   higher. No peer has it.
//!
//! Ours signs every message it sends and verifies every message it receives, encodes and decodes
//! it; the others hand values over.

use crate::cggmp::Cggmp;
use crate::dkls::Dkls;
use crate::life::Pairs;
use crate::ours::Ours;
use crate::table::{Cost, Library, Table};

/// One implementation with a key. Each method runs an operation once.
pub(crate) trait Peer {
    fn whole(&mut self) -> Option<Cost>;
    fn online(&mut self) -> Option<Cost>;
    fn fresh_dkg(&mut self) -> Option<Cost>;
    fn reusing_dkg(&mut self) -> Option<Cost>;
    fn refresh(&mut self, pairs: Pairs) -> Option<Cost>;
    fn reshare(&mut self, pairs: Pairs) -> Option<Cost>;
}

type Step = fn(&mut (dyn Peer + 'static)) -> Option<Cost>;

const STEPS: [(&str, Step); 8] = [
    ("whole", |peer| peer.whole()),
    ("online", |peer| peer.online()),
    ("dkg, fresh", |peer| peer.fresh_dkg()),
    ("dkg, reuse", |peer| peer.reusing_dkg()),
    ("refresh, kept", |peer| peer.refresh(Pairs::Kept)),
    ("refresh, fresh", |peer| peer.refresh(Pairs::Fresh)),
    ("reshare, kept", |peer| peer.reshare(Pairs::Kept)),
    ("reshare, fresh", |peer| peer.reshare(Pairs::Fresh)),
];

fn libraries(threshold: u16, parties: u16) -> Vec<Library<dyn Peer>> {
    let mut all: Vec<Library<dyn Peer>> =
        vec![("quorate", Box::new(Ours::new(threshold, parties)))];
    // At larger sizes, one key generation of these libraries takes many minutes.
    if parties <= 9 {
        all.push(("dkls23", Box::new(Dkls::new(threshold, parties))));
    }
    if parties <= 3 {
        all.push(("cggmp24", Box::new(Cggmp::new(threshold, parties))));
    }
    all
}

pub(crate) fn compare(table: &Table) {
    for (threshold, parties) in [(2, 3), (3, 5), (5, 9), (10, 20)] {
        let prefix = format!("ecdsa {threshold} of {parties}");
        table.print_rows(&prefix, &STEPS, || libraries(threshold, parties));
    }
}
