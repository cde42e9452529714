//! Lists of requests, page by page.

use quorate_proto::v1;

use crate::state::State;

/// Which requests a page shows, newest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// Only those that stand here.
    pub state: Option<State>,
    /// Only those of this wallet.
    pub wallet: Option<String>,
    /// Only those submitted at this moment or later, Unix milliseconds.
    pub from_ms: u64,
    /// Only those submitted before this moment, Unix milliseconds.
    pub until_ms: u64,
    /// Only those that follow this place.
    pub after: Option<Place>,
    /// At most so many.
    pub limit: u32,
    /// At most so many bytes together. The first one is shown whatever its size, so that every page leads on.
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

/// A place in the list of all requests. It stays the same while requests come and go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// When the request there was submitted, Unix milliseconds.
    pub created_ms: u64,
    /// Its number in the store: one moment may have several.
    pub number: u64,
}

impl Place {
    /// As callers keep it: 16 bytes.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        let both = (u128::from(self.created_ms) << 64) | u128::from(self.number);
        both.to_be_bytes()
    }

    /// Reads what [`Place::to_bytes`] made; `None` for anything of another length.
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
    /// The requests as callers are shown them.
    pub requests: Vec<v1::RequestStatus>,
    /// Where the next page goes on; absent on the last one.
    pub next: Option<Place>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_sixteen_bytes_and_nothing_else_is_one() {
        let place = Place { created_ms: 1, number: 258 };
        let bytes = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 2];
        assert_eq!(place.to_bytes(), bytes);
        assert_eq!(Place::from_bytes(&bytes), Some(place));
        assert_eq!(Place::from_bytes(&bytes[1..]), None);
        assert_eq!(Place::from_bytes(&[0; 17]), None);
    }
}
