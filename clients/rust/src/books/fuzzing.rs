//! The cursor and the verifier of pages, for [`crate::fuzzing`].
#![doc(hidden)]

use quorate_proto::{
    books::PageHash,
    v1::{PagesQuery, SignedPages},
};

use super::{BooksError, RowBatch, cursor::BooksCursor, verifier};

/// The last page that a cursor has read.
#[derive(Debug)]
pub struct CursorHead {
    pub book: String,
    pub number: u64,
    pub hash: PageHash,
}

impl CursorHead {
    #[must_use]
    pub fn parse(cursor: &str) -> Option<Self> {
        let BooksCursor { book, positions, .. } = BooksCursor::parse(cursor)?;
        positions.first().map(|page| Self { book, number: page.number, hash: page.hash })
    }
}

/// The state of one pass over the books.
#[derive(Debug)]
pub struct PageVerifier(verifier::PageVerifier);

impl PageVerifier {
    pub fn new(
        cluster_id: &str,
        watcher_keys: &[[u8; 32]],
        cursor: Option<&str>,
    ) -> Result<Self, BooksError> {
        let mut verifier = verifier::PageVerifier::new(cluster_id, watcher_keys, cursor)?;
        verifier.accepts_own_payments = true;
        Ok(Self(verifier))
    }

    #[must_use]
    pub fn query(&self) -> Option<PagesQuery> {
        self.0.query()
    }

    pub fn accept(&mut self, answer: Option<&SignedPages>) -> Result<Option<RowBatch>, BooksError> {
        self.0.accept(answer)
    }
}
