//! Follows and verifies a log, for the tools of operators and auditors.

use super::{Query, Reader, read_checkpoint};
use crate::index::{self, Rows};
use crate::tiles::WIDTH;
use crate::{Error, IndexedEntry, disk};

impl Reader {
    /// Advances to the latest checkpoint.
    ///
    /// # Errors
    /// As [`Self::open`]; [`Error::OtherLog`] if the folder no longer continues what has been read.
    pub fn refresh(&mut self) -> Result<(), Error> {
        let checkpoint = read_checkpoint(&self.dir)?;
        if checkpoint.origin() != self.origin() {
            return Err(Error::OtherLog);
        }
        if checkpoint != *self.checkpoint() {
            let later = Self::at(&self.dir, &checkpoint, self.key().clone())?;
            if !later.continues(self.checkpoint())? {
                return Err(Error::OtherLog);
            }
            *self = later;
        }
        Ok(())
    }

    /// Returns the index at which the last `count` matches of `query` start, or the first match if
    /// there are fewer.
    ///
    /// # Errors
    /// A tile or bundle is damaged.
    pub fn start_of_last(&self, query: &Query, count: usize) -> Result<u64, Error> {
        let rows = Rows::open(&self.dir);
        let mut start = self.range.end;
        let mut left = count;
        for bundle in self.bundles(query.from.max(self.range.start)).rev() {
            if left == 0 {
                break;
            }
            for record in self.matches_in(bundle, query, &rows)?.iter().rev().take(left) {
                start = record.index;
                left = left.saturating_sub(1);
            }
        }
        Ok(start)
    }

    /// Returns the time of the folder's first entry if earlier entries have been archived.
    ///
    /// # Errors
    /// Its bundle is damaged.
    pub fn archived_before_ms(&self) -> Result<Option<u64>, Error> {
        if self.range.start == 0 {
            return Ok(None);
        }
        Ok(Some(self.record(self.range.start)?.entry.at_ms))
    }

    /// Checks that an archive holds entries of this log, and uses its hashes from now on, until
    /// [`Self::refresh`]. The caller verifies the archive itself.
    ///
    /// # Errors
    /// The archive belongs to another log or history, or a tile is damaged.
    pub fn attach(&mut self, archive: &Self) -> Result<(), Error> {
        self.check_archive(archive)?;
        self.tiles.archives.push(archive.dir.clone());
        Ok(())
    }

    /// Checks that each bundle in the archive's range has the same hash in both trees.
    pub(crate) fn check_archive(&self, archive: &Self) -> Result<(), Error> {
        let unsuitable = |problem: &str| Error::Unsuitable {
            path: archive.dir.clone(),
            problem: problem.into(),
        };
        if archive.origin() != self.origin() {
            return Err(unsuitable("it belongs to another log"));
        }
        if archive.range.end == archive.size() {
            return Err(unsuitable("it is not an archive"));
        }

        for first in archive.range().step_by(256) {
            let entries = first..first.saturating_add(WIDTH);
            if entries.end > self.size()
                || self.tiles.hash(entries.clone())? != archive.tiles.hash(entries)?
            {
                let archive = archive.dir.display();
                let problem = format!("from entry {first}, it differs from the archive {archive}");
                return Err(Error::damaged(&self.dir.join(disk::CHECKPOINT), problem));
            }
        }
        Ok(())
    }

    /// Verifies every tile and entry that the folder holds, the side index and the request tables,
    /// with one bundle or table in memory at a time. Archived entries are not verified.
    ///
    /// # Errors
    /// [`Error::Damaged`] with the first invalid file and entry.
    pub fn verify(&self) -> Result<(), Error> {
        // Proofs need the upper levels of the tree for archived entries too.
        for n in 0..self.size() / (WIDTH * WIDTH) {
            self.tiles.tile(1, n)?;
        }
        self.verify_bundles(self.bundles(self.range.start))?;
        self.verify_tables()
    }

    pub(crate) fn verify_bundles(&self, bundles: impl Iterator<Item = u64>) -> Result<(), Error> {
        let rows = Rows::open(&self.dir);
        for n in bundles {
            let bundle = self.tiles.bundle(n)?;
            let entries = bundle.entries().zip(n.saturating_mul(WIDTH)..u64::MAX);
            for ((bytes, index), row) in entries.zip(rows.of(n)) {
                if row != index::UNKNOWN
                    && row != index::row(&IndexedEntry::new(index, bytes).entry)
                {
                    return Err(Error::Damaged {
                        path: self.dir.join(disk::INDEX),
                        entry: Some(index),
                        problem: format!(
                            "it hides entry {index} from searches; remove the file, and the next start rebuilds it"
                        ),
                    });
                }
            }
        }
        Ok(())
    }
}
