//! The console's cursor, for [`crate::fuzzing`].
#![doc(hidden)]

use std::fmt;

use quorate_coordinator_engine::api::books::RowPosition;
use quorate_coordinator_store::store::lists::ListCursor;

use super::timeline;

/// A position in the merged list of requests and rows.
#[derive(Clone, Copy, Debug)]
pub struct ListPosition(timeline::ListPosition);

impl ListPosition {
    pub fn parse(text: &str) -> Option<Self> {
        timeline::ListPosition::parse(text).map(Self)
    }

    #[must_use]
    pub const fn time_ms(self) -> u64 {
        self.0.time_ms
    }

    #[must_use]
    pub const fn among_requests(self) -> ListCursor {
        self.0.among_requests()
    }

    #[must_use]
    pub const fn among_rows(self) -> RowPosition {
        self.0.among_rows()
    }
}

impl From<ListCursor> for ListPosition {
    fn from(place: ListCursor) -> Self {
        Self(place.into())
    }
}

impl fmt::Display for ListPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
