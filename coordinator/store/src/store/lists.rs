//! Paginated lists of requests.

use quorate_proto::v1;

use crate::state::State;

/// Filter and bounds for one page of requests, newest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// Only requests in this state.
    pub state: Option<State>,
    /// Only requests of this wallet.
    pub wallet: Option<String>,
    /// Only requests submitted at or after this time, Unix milliseconds.
    pub from_ms: u64,
    /// Only requests submitted before this time, Unix milliseconds.
    pub until_ms: u64,
    /// Only requests after this cursor.
    pub after: Option<ListCursor>,
    /// Maximum number of requests.
    pub limit: u32,
    /// Maximum total size in bytes. The first request is included whatever its size, so that paging
    /// always advances.
    pub bytes: usize,
}

impl Default for Query {
    /// Everything, on one page.
    fn default() -> Self {
        Self {
            state: None,
            wallet: None,
            from_ms: 0,
            until_ms: u64::MAX,
            after: None,
            limit: u32::MAX,
            bytes: usize::MAX,
        }
    }
}

/// A cursor into the list of all requests. It stays valid as requests are added and removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListCursor {
    /// Submission time of the request, Unix milliseconds.
    pub created_ms: u64,
    /// Its row number, which orders requests with the same time.
    pub number: u64,
}

impl ListCursor {
    /// Encodes the cursor for callers, in 16 bytes.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        let both = (u128::from(self.created_ms) << 64) | u128::from(self.number);
        both.to_be_bytes()
    }

    /// Decodes the output of [`ListCursor::to_bytes`]; `None` for any other length.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (created_ms, number) = bytes.split_first_chunk::<8>()?;
        Some(Self {
            created_ms: u64::from_be_bytes(*created_ms),
            number: u64::from_be_bytes(number.try_into().ok()?),
        })
    }
}

/// One page of a list.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Page {
    /// The statuses of the requests.
    pub requests: Vec<v1::RequestStatus>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<ListCursor>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_exactly_sixteen_bytes() {
        let place = ListCursor { created_ms: 1, number: 258 };
        let bytes = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 2];
        assert_eq!(place.to_bytes(), bytes);
        assert_eq!(ListCursor::from_bytes(&bytes), Some(place));
        assert_eq!(ListCursor::from_bytes(&bytes[1..]), None);
        assert_eq!(ListCursor::from_bytes(&[0; 17]), None);
    }
}
