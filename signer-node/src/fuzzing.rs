//! The decoders of stored bytes, for fuzz targets. They only decode, and none of these bytes is
//! secret.

use quorate_core::id::NodeId;
use quorate_node_state::limits::ledger::row::LedgerRow;
use quorate_node_state::recode;

use crate::clock::ClockCheckpoint;
use crate::engine::decoders;
use crate::store;

/// Decodes bytes and re-encodes them; `None` if they do not decode.
pub type Recode = fn(&[u8]) -> Option<Vec<u8>>;

/// Every record type, by name. Any input that decodes must re-encode to the same bytes.
pub const RECORDS: [(&str, Recode); 13] = [
    ("ceremony", decoders::ceremony),
    ("check", decoders::check),
    ("clock mark", |bytes| ClockCheckpoint::decode(bytes).ok().map(|mark| mark.encode())),
    ("head", store::recode_head),
    ("intent", recode::intent),
    ("ledger row", |bytes| LedgerRow::decode(bytes).ok().map(|row| row.encode())),
    ("order", recode::order),
    ("pair", decoders::pair),
    ("peer message", decoders::peer_message),
    ("policy", recode::policy),
    ("run message", decoders::run_message),
    ("sharing", recode::sharing),
    ("totals", recode::totals),
];

/// The peer messages whose decoders drop or clamp fields. A second recoding must change nothing.
pub const NORMALISED: [(&str, Recode); 2] =
    [("restore attestation", recode::restore_attestation), ("versions", decoders::versions)];

/// Decodes a key's history from a backup of node `me`, and re-encodes it without the side-branch
/// certificates, which are unverified.
#[must_use]
pub fn history(bytes: &[u8], me: &NodeId) -> Option<Vec<u8>> {
    decoders::history(bytes, me)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::RECORDS;

    #[test]
    fn a_changed_row_is_refused_or_kept_as_it_is() {
        let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/corpus/store_record");
        let mut read = 0;
        for sample in fs::read_dir(samples).expect("the samples of the fuzz target") {
            let bytes = fs::read(sample.expect("a file").path()).expect("a sample");
            // The middle of a long sample is policy text, which is slow to parse and has a fuzz
            // target of its own.
            let is_tried = |place: &usize| {
                *place < 1_024 || bytes.len() - place <= 512 || place.is_multiple_of(32)
            };
            for place in (0..bytes.len()).filter(is_tried) {
                let unchanged = (place == 0).then_some(0);
                for change in unchanged.into_iter().chain([1, 2, 3, 0x80, 0xff]) {
                    let mut changed = bytes.clone();
                    changed[place] ^= change;
                    for (name, recode) in RECORDS {
                        if let Some(again) = recode(&changed) {
                            assert_eq!(again, changed, "{name}, byte {place}");
                            read += 1;
                        }
                    }
                }
            }
        }
        assert!(read > 1_000, "{read} rows were read");
    }
}
