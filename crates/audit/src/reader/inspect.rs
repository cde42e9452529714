//! Follows and verifies a log, for the tools of operators and auditors.

use super::{Query, Reader, read_checkpoint};
use crate::index::{self, Rows};
use crate::tiles::WIDTH;
use crate::{Error, Record};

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
        let (rows, mut start, mut left) = (Rows::open(&self.dir), self.size(), count);
        for bundle in self.bundles(query.from).rev() {
            if left == 0 {
                break;
            }
            for record in self.matches_in(bundle, query, &rows)?.iter().rev().take(left) {
                (start, left) = (record.index, left.saturating_sub(1));
            }
        }
        Ok(start)
    }

    /// Verifies every tile and entry of the checkpoint, and the side index, with one bundle in
    /// memory at a time.
    ///
    /// # Errors
    /// [`Error::Damaged`] with the first invalid file and entry.
    pub fn verify(&self) -> Result<(), Error> {
        let rows = Rows::open(&self.dir);
        for n in self.bundles(0) {
            let bundle = self.tiles.bundle(n)?;
            let entries = bundle.entries().zip(n.saturating_mul(WIDTH)..u64::MAX);
            for ((bytes, index), row) in entries.zip(rows.of(n)?) {
                if row != index::UNKNOWN && row != index::row(&Record::new(index, bytes).entry) {
                    return Err(Error::Damaged {
                        path: rows.path,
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
