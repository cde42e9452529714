//! A reader's position, as the text that all three clients share.

use std::fmt;

use quorate_proto::books::PageHash;

/// A page is a checkpoint if its number is a multiple of this, or if it is the floor.
const CHECKPOINT_INTERVAL: u64 = 256;
/// The last page read, and two checkpoints.
const MAX_POSITIONS: usize = 3;

/// A page that the reader has verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct PagePosition {
    pub(super) number: u64,
    pub(super) hash: PageHash,
    /// Whether it has a deposit from a contract, so that the reader must not go back beyond it. The
    /// id of such a deposit depends on its block. Only a watcher that has this page notices if the
    /// chain moves the deposit.
    pub(super) is_floor: bool,
}

impl PagePosition {
    fn parse(text: &str) -> Option<Self> {
        let (number, hash) = text.split_once('-')?;
        Some(Self { number: number.parse().ok()?, hash: PageHash::parse(hash)?, is_floor: false })
    }

    const fn is_checkpoint(self) -> bool {
        self.is_floor || self.number.is_multiple_of(CHECKPOINT_INTERVAL)
    }
}

/// The last page read, and the checkpoints to which the reader can go back after a fork.
#[derive(Debug)]
pub(super) struct BooksCursor {
    pub(super) book: String,
    pub(super) issued_ms: u64,
    /// Newest first. Only the last can be a floor.
    pub(super) positions: Vec<PagePosition>,
}

impl BooksCursor {
    /// Reads exactly the text that [`fmt::Display`] writes.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('.');
        let has_floor = fields.next()? == "2";
        let book = fields.next().filter(|book| is_book_id(book))?.to_owned();
        let issued_ms = fields.next()?.parse().ok()?;
        let positions = fields.take(MAX_POSITIONS).map(PagePosition::parse);
        let mut cursor = Self { book, issued_ms, positions: positions.collect::<Option<_>>()? };
        cursor.positions.last_mut()?.is_floor = has_floor;
        let is_ordered = cursor.positions.is_sorted_by(|later, earlier| {
            earlier.is_checkpoint() && earlier.number < later.number
        });
        (is_ordered && cursor.to_string() == text).then_some(cursor)
    }
}

impl fmt::Display for BooksCursor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let form = if self.positions.iter().any(|page| page.is_floor) { 2 } else { 1 };
        write!(out, "{form}.{}.{}", self.book, self.issued_ms)?;
        self.positions.iter().try_for_each(|page| write!(out, ".{}-{}", page.number, page.hash))
    }
}

/// Makes `page` the last page read.
pub(super) fn advance(positions: &mut Vec<PagePosition>, page: PagePosition) {
    positions.retain(|earlier| earlier.is_checkpoint() && !page.is_floor);
    positions.insert(0, page);
    let floor = positions.pop_if(|oldest| oldest.is_floor);
    positions.truncate(MAX_POSITIONS.saturating_sub(floor.iter().len()));
    positions.extend(floor);
}

pub(super) fn is_book_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}
