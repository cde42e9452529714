//! The checks of the coordinator's pages, without I/O or a clock.

use std::time::Duration;

use quorate_proto::{
    books::{BooksPage, PageHash},
    v1::{PagesQuery, SignedPage, SignedPages},
};

use super::{
    BooksError, RowBatch,
    cursor::{BooksCursor, PagePosition, advance, is_book_id},
};

/// The state of one pass over the books.
///
/// A pass ends whatever the coordinator answers: each answer extends the signed chain, uses up one
/// of the cursor's positions, or is the last, and a pass is rewound at most once.
#[derive(Debug)]
pub(super) struct PageVerifier {
    cluster_id: String,
    watcher_keys: Vec<[u8; 32]>,
    pub(super) accepts_own_payments: bool,
    /// It changes only when a batch is delivered.
    cursor: Option<BooksCursor>,
    /// The number of the cursor's positions that the coordinator does not know.
    unknown_positions: usize,
    was_rewound: bool,
    has_ended: bool,
}

impl PageVerifier {
    pub(super) fn new(
        cluster_id: &str,
        watcher_keys: &[[u8; 32]],
        cursor: Option<&str>,
    ) -> Result<Self, BooksError> {
        if watcher_keys.is_empty() {
            return Err(BooksError::NoWatcherKey);
        }
        let cursor = cursor.map(|text| BooksCursor::parse(text).ok_or(BooksError::BadCursor));
        Ok(Self {
            cluster_id: cluster_id.to_owned(),
            watcher_keys: watcher_keys.to_vec(),
            accepts_own_payments: false,
            cursor: cursor.transpose()?,
            unknown_positions: 0,
            was_rewound: false,
            has_ended: false,
        })
    }

    /// Returns the next query, or `None` after the last answer.
    pub(super) fn query(&self) -> Option<PagesQuery> {
        let after = self.positions().first().map(|page| page.hash.to_bytes().to_vec());
        (!self.has_ended).then(|| PagesQuery { after: after.unwrap_or_default().into(), limit: 0 })
    }

    /// Verifies the answer to [`Self::query`], which is `None` for `unknown`. An error changes
    /// nothing.
    pub(super) fn accept(
        &mut self,
        answer: Option<&SignedPages>,
    ) -> Result<Option<RowBatch>, BooksError> {
        self.check_floor(answer)?;
        let Some(answer) = answer else {
            // An `unknown` that the reader cannot act on amounts to withholding pages.
            self.has_ended = self.was_rewound || self.positions().is_empty();
            self.unknown_positions = self.unknown_positions.saturating_add(1);
            return Ok(None);
        };

        let mut positions = self.positions().to_vec();
        let mut book = self.cursor.as_ref().map(|cursor| cursor.book.clone());
        let (mut rows, mut newest) = (Vec::new(), None);
        let mut has_more = answer.has_more;
        for (hash, mut page) in self.authenticate(&answer.pages)? {
            let book = book.get_or_insert_with(|| page.book.clone());
            self.check_succession(&page, positions.first(), book)?;
            if page.credits_own_payment() && !self.accepts_own_payments {
                if newest.is_none() {
                    let BooksPage { number, has_all_own_payments, .. } = page;
                    return Err(BooksError::OwnPayment { number, has_all_own_payments });
                }
                // The pages before it are delivered first.
                has_more = true;
                break;
            }

            let is_floor = page.rows.iter().any(|it| it.is_creditable() && it.block_hash.is_some());
            advance(&mut positions, PagePosition { number: page.number, hash, is_floor });
            rows.append(&mut page.rows);
            newest = Some(page);
        }

        self.has_ended = newest.is_none() || !has_more;
        Ok(newest.map(|BooksPage { book, issued_ms, chains, .. }| {
            let is_rewound = std::mem::take(&mut self.unknown_positions) > 0;
            self.was_rewound |= is_rewound;
            let cursor = self.cursor.insert(BooksCursor { book, issued_ms, positions });
            RowBatch { rows, chains, cursor: cursor.to_string(), is_rewound }
        }))
    }

    /// Checks that the last page read is within `max_age` of `now_ms`.
    pub(super) fn check_age(&self, now_ms: u64, max_age: Duration) -> Result<(), BooksError> {
        match self.cursor.as_ref().map(|cursor| cursor.issued_ms) {
            Some(issued_ms) if Duration::from_millis(now_ms.abs_diff(issued_ms)) <= max_age => {
                Ok(())
            }
            Some(issued_ms) if issued_ms > now_ms => Err(BooksError::FuturePage { issued_ms }),
            issued_ms => Err(BooksError::Stale { issued_ms }),
        }
    }

    /// Returns the positions that the coordinator may know, newest first.
    fn positions(&self) -> &[PagePosition] {
        let cursor = self.cursor.as_ref();
        cursor.and_then(|cursor| cursor.positions.get(self.unknown_positions..)).unwrap_or_default()
    }

    /// Fails once the reader has gone back beyond its floor. The answer then only shows whether the
    /// coordinator has another book.
    fn check_floor(&self, answer: Option<&SignedPages>) -> Result<(), BooksError> {
        if let Some(cursor) = self.cursor.as_ref().filter(|_| self.positions().is_empty())
            && let Some(floor) = cursor.positions.last().filter(|page| page.is_floor)
        {
            let pages = self.authenticate(answer.map_or(&[], |it| &it.pages))?;
            if let Some((_, first)) = pages.first() {
                self.check_succession(first, None, &cursor.book)?;
            }
            return Err(BooksError::MissingPage { number: floor.number });
        }
        Ok(())
    }

    /// Decodes pages that the watcher wrote. It starts with the last, so that it parses only bytes
    /// that a signature or the hash in an authentic page covers.
    fn authenticate(
        &self,
        signed: &[SignedPage],
    ) -> Result<Vec<(PageHash, BooksPage)>, BooksError> {
        let (mut pages, mut covered) = (Vec::new(), None);
        for SignedPage { page, signature } in signed.iter().rev() {
            let hash = PageHash::of(page);
            let is_signed =
                || self.watcher_keys.iter().any(|key| hash.is_signed_by(signature, key));
            if covered != Some(hash) && !is_signed() {
                return Err(BooksError::BadSignature);
            }
            let page = BooksPage::decode(page).ok().filter(|page| is_book_id(&page.book));
            let page = page.ok_or(BooksError::UnknownFormat)?;
            covered = page.previous;
            pages.push((hash, page));
        }
        pages.reverse();
        Ok(pages)
    }

    fn check_succession(
        &self,
        page: &BooksPage,
        before: Option<&PagePosition>,
        book: &str,
    ) -> Result<(), BooksError> {
        if page.cluster_id != self.cluster_id {
            return Err(BooksError::OtherCluster);
        }
        let number = before.map_or(Some(0), |before| before.number.checked_add(1));
        if Some(page.number) != number || page.previous != before.map(|before| before.hash) {
            return Err(BooksError::SkippedPage { number: page.number });
        }
        if page.book != book {
            return Err(BooksError::OtherBook { book: page.book.clone() });
        }
        Ok(())
    }
}
