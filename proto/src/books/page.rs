//! Pages, their hashes and their signatures.

use std::{collections::BTreeMap, fmt};

use quorate_policy::report::{is_page_hash_signed_by, page_hash};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::Row;

/// The longest encoded page.
pub const MAX_PAGE_BYTES: usize = 1 << 20;
/// The most pages in one call or answer.
pub const MAX_BATCH_PAGES: usize = 1_000;
/// The most bytes of pages in one call or answer.
pub const MAX_BATCH_BYTES: usize = 2 << 20;

/// The format version. It changes only if an older reader would misread a page, so new fields and
/// kinds of row keep it.
const VERSION: u32 = 1;
/// The version of a page that credits an own payment. A backend with a reader of version 1 credits
/// those by hand, so that reader must refuse the page.
const OWN_PAYMENT_VERSION: u32 = 2;

/// The tagged hash of a page's bytes, which identifies the page and all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PageHash([u8; 32]);

impl PageHash {
    /// Hashes an encoded page.
    #[must_use]
    pub fn of(page: &[u8]) -> Self {
        Self(page_hash(page))
    }

    /// Reads 64 hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).ok().map(|()| Self(bytes))
    }

    /// Returns the bytes that the watcher signs.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 32] {
        self.0
    }

    /// Returns whether this Ed25519 key signed the page.
    #[must_use]
    pub fn is_signed_by(self, signature: &[u8], key: &[u8; 32]) -> bool {
        signature.try_into().is_ok_and(|signature| is_page_hash_signed_by(&self.0, signature, key))
    }
}

impl From<[u8; 32]> for PageHash {
    fn from(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl fmt::Display for PageHash {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&hex::encode(self.0))
    }
}

impl Serialize for PageHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PageHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?)
            .ok_or_else(|| D::Error::custom("a page's hash must be 64 hexadecimal digits"))
    }
}

/// The extent of the books on one chain, with this page and all earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChainProgress {
    /// The chain, such as `ethereum:1`.
    pub chain: String,
    /// The last block before the books. Opening rows stand for everything up to it.
    pub opened_block: u64,
    /// The time of the first block in the books.
    pub opened_ms: u64,
    /// The last block whose transactions are booked.
    pub block: u64,
    /// Its hash.
    pub block_hash: String,
    /// Its time.
    pub block_ms: u64,
    /// Every balance was compared with the chain at this block or a later one. `None` until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reconciled_block: Option<u64>,
    /// The time of that block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reconciled_ms: Option<u64>,
    /// The highest index of a watched deposit address, by wallet id. A wallet may be missing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub watched: BTreeMap<String, u32>,
}

/// The key with which the watcher knows a wallet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyPin {
    /// The wallet's id.
    pub wallet: String,
    /// The public key, the chain code and the key's id, joined and in hexadecimal.
    pub key: String,
}

/// A page of the books.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BooksPage {
    version: u32,
    /// The cluster's id.
    pub cluster_id: String,
    /// The guardian that signs it.
    pub watcher: String,
    /// The book's random id, 32 hexadecimal digits. A new id means a gap in the books.
    pub book: String,
    /// Its position in the book, from 0.
    pub number: u64,
    /// The hash of the page before it; `None` for the first.
    pub previous: Option<PageHash>,
    /// The watcher's time. It rises with every page.
    pub issued_ms: u64,
    /// Whether own payments have been deposits since the book's first page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_all_own_payments: bool,
    /// The progress of each chain that has a final block in the books.
    pub chains: Vec<ChainProgress>,
    /// The keys that are new, or have changed since the page before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<KeyPin>,
    /// Its rows, of which there may be none.
    pub rows: Vec<Row>,
}

/// The reason why bytes are not a page.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PageError {
    /// It is longer than [`MAX_PAGE_BYTES`].
    #[error("the page has more than {MAX_PAGE_BYTES} bytes")]
    TooLarge,
    /// Its format has this version, which this build cannot read.
    #[error("the page has format {0}; upgrade this program")]
    Version(u32),
    /// It is not JSON with a page's fields.
    #[error("the page is malformed at byte {0}")]
    Malformed(usize),
}

impl BooksPage {
    /// Returns the empty first page of a book.
    #[must_use]
    pub const fn first(cluster_id: String, watcher: String, book: String, issued_ms: u64) -> Self {
        Self {
            version: VERSION,
            cluster_id,
            watcher,
            book,
            number: 0,
            previous: None,
            issued_ms,
            has_all_own_payments: false,
            chains: Vec::new(),
            keys: Vec::new(),
            rows: Vec::new(),
        }
    }

    /// Returns the page after this one, whose hash is `hash`. It has the same progress and no rows.
    #[must_use]
    pub fn next(&self, hash: PageHash, now_ms: u64) -> Self {
        let issued_ms = now_ms.max(self.issued_ms.saturating_add(1));
        Self {
            number: self.number.saturating_add(1),
            previous: Some(hash),
            has_all_own_payments: self.has_all_own_payments,
            chains: self.chains.clone(),
            ..Self::first(
                self.cluster_id.clone(),
                self.watcher.clone(),
                self.book.clone(),
                issued_ms,
            )
        }
    }

    /// Adds a row, and raises the page's version if the row needs that.
    pub fn push_row(&mut self, row: Row) {
        if credits_own_payment(&row) {
            self.version = OWN_PAYMENT_VERSION;
        }
        self.rows.push(row);
    }

    /// Returns whether it has a deposit from a watched address.
    #[must_use]
    pub fn credits_own_payment(&self) -> bool {
        self.rows.iter().any(credits_own_payment)
    }

    /// Reads a page, without checking its signature.
    ///
    /// # Errors
    /// [`PageError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PageError> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }

        if bytes.len() > MAX_PAGE_BYTES {
            return Err(PageError::TooLarge);
        }

        let error = match serde_json::from_slice::<Self>(bytes) {
            Ok(page) if is_known(page.version) => return Ok(page),
            Ok(page) => return Err(PageError::Version(page.version)),
            Err(error) => error,
        };
        Err(match serde_json::from_slice(bytes) {
            Ok(Versioned { version }) if !is_known(version) => PageError::Version(version),
            _ => PageError::Malformed(error.column()),
        })
    }

    /// Returns the bytes that are hashed, signed and stored.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}

const fn is_known(version: u32) -> bool {
    matches!(version, VERSION | OWN_PAYMENT_VERSION)
}

fn credits_own_payment(row: &Row) -> bool {
    row.is_creditable() && row.is_own_payment()
}
