//! The fallback record of failed pairs: a small preallocated file beside the store, which can be
//! overwritten in place when the disk is full.
//!
//! A *pair setup* holds the secrets that two nodes reuse for ECDSA. Each failed check can leak a
//! bit of them, so the first *poisons* the setup: it must never be used again, even after a
//! restart.
//!
//! The file holds only failures that could not be written to the pair log. The next start reads it
//! before any contact with a peer, and a failure is cleared once it is in the log.
//!
//! ```text
//! 32 slots of 128 bytes, by the peer's number:
//! peer 32 | u32 generation | u64 at | session 32 | zeros; all zeros if the slot is empty
//! ```

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use quorate_core::id::{MAX_PARTIES, NodeId, PartyIndex};
use quorate_core::roster::Roster;
use quorate_node_state::codec::{Malformed, Reader, Writer};
use quorate_node_state::time::WallTime;

use super::record::PairFailure;
use super::table::{PairTable, poison_in_memory};

/// Slot size. A slot lies within one sector, so it is written atomically.
const SLOT: usize = 128;

const ZEROS: [u8; SLOT] = [0; SLOT];

/// The reason given for a failure that was recorded only in this file.
const WHY: &str = "a check failed while the disk was full";

/// The path of the failure file, which is missing if it could not be created.
#[derive(Clone, Debug)]
pub(crate) struct FailureFile(PathBuf);

impl FailureFile {
    /// Returns the file beside a store, preallocating it if needed.
    pub(crate) fn beside(store: &Path) -> Self {
        let mut path = store.as_os_str().to_owned();
        path.push(".stops");
        let stops = Self(path.into());
        if let Err(error) = stops.lay_out() {
            tracing::error!(%error, path = %stops.0.display(), "alert: failed to preallocate the file that records failed checks when the disk is full");
        }
        stops
    }

    fn lay_out(&self) -> io::Result<()> {
        let mut file = quorate_keystore::open_or_create(&self.0)?;
        let whole = SLOT.saturating_mul(usize::from(MAX_PARTIES));
        let length = usize::try_from(file.metadata()?.len()).unwrap_or(whole);
        if length >= whole {
            return Ok(());
        }
        file.seek(SeekFrom::End(0))?;
        // Write zeros instead of extending the file: a hole would need disk space later.
        file.write_all(&vec![0; whole.saturating_sub(length)])?;
        file.sync_all()?;
        quorate_file_guard::disk::sync_folder_of(&self.0)
    }

    /// Records a failure in the slot of the peer's number.
    pub(crate) fn note(&self, number: PartyIndex, poison: &PairFailure) -> io::Result<()> {
        let mut slot = Writer::new()
            .fixed(poison.peer.as_bytes())
            .u32(poison.generation)
            .u64(poison.detected_at.as_ms())
            .fixed(&poison.session)
            .finish();
        slot.resize(SLOT, 0);
        self.write(number, &slot)
    }

    /// Clears a failure that is now in the pair log.
    pub(crate) fn clear(&self, number: PartyIndex) {
        if let Err(error) = self.write(number, &ZEROS) {
            tracing::warn!(%error, path = %self.0.display(), "failed to clear an entry in the file of failed checks");
        }
    }

    fn write(&self, number: PartyIndex, slot: &[u8]) -> io::Result<()> {
        let mut file = quorate_keystore::open_or_create(&self.0)?;
        let before = usize::from(number.get()).saturating_sub(1);
        let place = u64::try_from(before.saturating_mul(SLOT)).unwrap_or(u64::MAX);
        file.seek(SeekFrom::Start(place))?;
        file.write_all(slot)?;
        file.sync_data()
    }

    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let limit = SLOT.saturating_mul(usize::from(MAX_PARTIES));
        let limit = u64::try_from(limit).unwrap_or(u64::MAX);
        File::open(&self.0)?.take(limit).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Restores the failures recorded only in this file. They apply in memory at once, and the
    /// first tick persists them.
    pub(crate) fn restore(&self, roster: &Roster, pairs: &mut PairTable) {
        let bytes = match self.read() {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => {
                tracing::error!(%error, path = %self.0.display(), "alert: failed to read the file of failed checks");
                return;
            }
        };

        for slot in bytes.chunks(SLOT).filter(|slot| **slot != ZEROS) {
            let Ok(poison) = decode(slot) else {
                tracing::error!(path = %self.0.display(), "alert: malformed entry in the file of failed checks");
                continue;
            };
            let Some(number) = roster.index(&poison.peer) else {
                continue;
            };
            if pairs.knows_failure(&poison) {
                self.clear(number);
                continue;
            }
            tracing::error!(peer = %poison.peer, "a check had failed while the disk was full: the pair is poisoned");
            let changes = poison_in_memory(pairs, &poison, Vec::new());
            pairs.unwritten.push(changes);
        }
    }
}

fn decode(slot: &[u8]) -> Result<PairFailure, Malformed> {
    let mut reader = Reader::new("stop", slot);
    let poison = PairFailure {
        peer: NodeId::from_bytes(reader.array()?),
        generation: reader.u32()?,
        detected_at: WallTime::from_ms(reader.u64()?),
        session: reader.array()?,
        why: WHY.to_owned(),
        stored: false,
    };

    let rest: [u8; SLOT - 32 - 4 - 8 - 32] = reader.array()?;
    reader.finish()?;
    if rest.iter().any(|byte| *byte != 0) {
        return Err(Malformed("stop"));
    }
    Ok(poison)
}

#[cfg(test)]
mod tests {
    use quorate_core::testing::Committee;

    use super::super::record::PairLogRecord;
    use super::*;

    #[test]
    fn a_failure_in_the_failure_file_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let store = dir.path().join("node.db");
        let committee = Committee::new(3, 1);
        let poison = PairFailure {
            peer: committee.node(2),
            generation: 1,
            why: "a check".to_owned(),
            session: [7; 32],
            detected_at: WallTime::from_ms(8),
            stored: false,
        };
        let start = || {
            let mut pairs = PairTable::default();
            FailureFile::beside(&store).restore(&committee.roster, &mut pairs);
            pairs
        };
        let strikes = |pairs: &PairTable| pairs.poison_of(&poison.peer).map(|(_, strikes)| strikes);
        assert_eq!(strikes(&start()), None);
        let number = committee.roster.index(&poison.peer).unwrap();
        FailureFile::beside(&store).note(number, &poison).unwrap();
        for _ in 0..2 {
            let pairs = start();
            assert_eq!((strikes(&pairs), pairs.unwritten.len()), (Some(1), 1));
        }
        // A failure that is also in the log counts once, and is cleared here.
        let mut pairs = PairTable::default();
        pairs.follow(&PairLogRecord::Poisoned(poison.clone()));
        FailureFile::beside(&store).restore(&committee.roster, &mut pairs);
        assert_eq!((strikes(&pairs), pairs.unwritten.len()), (Some(1), 0));
        assert_eq!(strikes(&start()), None);
        // Malformed contents block nothing.
        std::fs::write(store.with_extension("db.stops"), [1; 300]).unwrap();
        assert_eq!(strikes(&start()), None);
    }
}
