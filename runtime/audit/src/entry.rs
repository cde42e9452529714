//! Audit log entries and their encoding.
//!
//! An entry is one JSON object. Encoding never fails: a part that is too large or too deeply nested
//! is truncated, and the field `cut` records the length and hash of the original.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::{Invalid, text};

/// The maximum size of an entry in bytes. The log's files store the length in 16 bits.
pub const MAX_ENTRY: usize = u16::MAX as usize;
/// The version of the format.
const VERSION: u32 = 1;
/// The byte budget for the details of a truncated entry, including their truncation notes. The rest
/// is for kind and actor.
const DETAILS_BUDGET: usize = 56_000;
/// The number of characters kept of a truncated value. Each can take six bytes in JSON.
const TRUNCATED_CHARS: usize = 512;
/// The maximum nesting depth, because JSON parsers reject deep nesting.
const MAX_DEPTH: usize = 32;

/// The kind of an entry. The set is open: later versions may write kinds that this one can only
/// display.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Kind(Cow<'static, str>);

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $word:literal;)*) => {
        impl Kind {
            $($(#[$doc])* pub const $name: Self = Self(Cow::Borrowed($word));)*
            /// The kinds that this version knows.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];
        }
    };
}

kinds! {
    /// The service has started.
    START = "start";
    /// The service stopped cleanly.
    STOP = "stop";
    /// A request arrived or changed state.
    REQUEST = "request";
    /// The policy was evaluated.
    VERDICT = "verdict";
    /// An approver approved, rejected or vetoed.
    APPROVAL = "approval";
    /// An amount was reserved against limits.
    BOOKING = "booking";
    /// A node released its signature share.
    SHARE = "share";
    /// A signature was released.
    SIGNATURE = "signature";
    /// A governance action or key operation was submitted or executed.
    ORDER = "order";
    /// A key was generated, refreshed, reshared, imported or exported.
    CEREMONY = "ceremony";
    /// A policy was proposed or took effect.
    POLICY = "policy";
    /// Signing was frozen or unfrozen.
    FREEZE = "freeze";
    /// A user signed in, or tried to.
    SIGN_IN = "sign-in";
    /// A certificate was issued, admitted or revoked.
    CERTIFICATE = "certificate";
    /// A seal of the store was added, removed or lost.
    SEAL = "seal";
    /// A clock fault began or ended.
    CLOCK = "clock";
    /// A store was opened or archived.
    STORE = "store";
    /// A backup was made or restored.
    BACKUP = "backup";
    /// Evidence shows that a party is faulty.
    EVIDENCE = "evidence";
    /// Another party presented a new log or a different key.
    WITNESS = "witness";
    /// The risk gate has answered.
    RISK = "risk";
    /// A block list was loaded, or has matched.
    BLOCK_LIST = "block-list";
    /// An incident was recorded.
    INCIDENT = "incident";
    /// Entries were lost before they reached the disk.
    LOSS = "loss";
    /// The watcher saw a deposit on a chain.
    DEPOSIT = "deposit";
    /// The watcher found an outflow, an account or an RPC endpoint that needs attention.
    ALERT = "alert";
}

impl Kind {
    /// Creates a kind from its name.
    #[must_use]
    pub fn new(word: &str) -> Self {
        Self(Cow::Owned(word.to_owned()))
    }

    /// Its name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// One event in an audit log. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditEntry {
    /// The kind of event.
    pub kind: Kind,
    /// The time in Unix milliseconds, by the writer's clock. Entries are ordered by index, not by
    /// time.
    pub at_ms: u64,
    /// The request that it belongs to.
    pub request: Option<[u8; 32]>,
    /// The party or person that acted.
    pub actor: Option<String>,
    /// All other fields.
    pub details: Map<String, Value>,
    /// The length and SHA-256 of the JSON of each part that was truncated.
    pub cut: Map<String, Value>,
}

#[derive(Serialize, Deserialize)]
struct StoredEntry<'a> {
    v: u32,
    at_ms: u64,
    kind: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    actor: Option<Cow<'a, str>>,
    #[serde(default)]
    details: Cow<'a, Map<String, Value>>,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    cut: Map<String, Value>,
}

impl AuditEntry {
    /// An entry without details.
    #[must_use]
    pub fn new(kind: Kind, at_ms: u64) -> Self {
        Self { kind, at_ms, request: None, actor: None, details: Map::new(), cut: Map::new() }
    }

    /// Sets the request.
    #[must_use]
    pub fn request(mut self, id: [u8; 32]) -> Self {
        self.request = Some(id);
        self
    }

    /// Sets the actor.
    #[must_use]
    pub fn actor(mut self, actor: impl Into<String>) -> Self {
        self.actor = Some(actor.into());
        self
    }

    /// Adds a detail, unless it is `None`.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        let value = value.into();
        if !value.is_null() {
            self.details.insert(key.to_owned(), value);
        }
        self
    }

    /// Returns a detail if it is a string.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<&str> {
        self.details.get(key)?.as_str()
    }

    /// Encodes the entry as one JSON object of at most [`MAX_ENTRY`] bytes. Parts that do not fit
    /// are truncated and listed in `cut`.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let bytes = self.encode();
        if bytes.len() <= MAX_ENTRY && self.details.values().all(|v| is_within_depth(v, MAX_DEPTH))
        {
            bytes
        } else {
            self.shortened().encode()
        }
    }

    fn encode(&self) -> Vec<u8> {
        let stored = StoredEntry {
            v: VERSION,
            at_ms: self.at_ms,
            kind: Cow::Borrowed(self.kind.as_str()),
            request: self.request.map(hex::encode),
            actor: self.actor.as_deref().map(Cow::Borrowed),
            details: Cow::Borrowed(&self.details),
            cut: self.cut.clone(),
        };
        // Serialisation fails only for maps with non-string keys.
        serde_json::to_vec(&stored).unwrap_or_default()
    }

    /// Keeps the smallest details whole, and a prefix of the others while the budget lasts.
    fn shortened(&self) -> Self {
        let mut cut = Map::new();
        let mut shorten_field = |name: &str, whole: &str| {
            let short = truncate(whole);
            if short.len() < whole.len() {
                cut.insert(name.to_owned(), truncation_note(&json!(whole).to_string()));
            }
            short
        };
        let mut entry =
            Self::new(Kind::new(&shorten_field("kind", self.kind.as_str())), self.at_ms);
        entry.actor = self.actor.as_deref().map(|actor| shorten_field("actor", actor));
        entry.request = self.request;

        let size = |key: &str, value: &Value| json!([key, value]).to_string().len();
        let mut details: Vec<_> = self.details.iter().collect();
        details.sort_by_cached_key(|(key, value)| size(key, value));
        let mut budget = DETAILS_BUDGET;
        let mut dropped = Map::new();
        for (key, value) in details {
            if let Some(left) = budget.checked_sub(size(key, value))
                && is_within_depth(value, MAX_DEPTH)
            {
                budget = left;
                entry.details.insert(key.clone(), value.clone());
                continue;
            }

            let whole = value.to_string();
            let short = Value::from(truncate(value.as_str().unwrap_or(&whole)));
            let name = format!("details.{key}");
            let truncation_note = truncation_note(&whole);
            if let Some(left) =
                budget.checked_sub(size(key, &short).saturating_add(size(&name, &truncation_note)))
            {
                budget = left;
                entry.details.insert(key.clone(), short);
                cut.insert(name, truncation_note);
            } else {
                dropped.insert(key.clone(), value.clone());
            }
        }

        if !dropped.is_empty() {
            cut.insert("details".to_owned(), truncation_note(&Value::from(dropped).to_string()));
        }
        entry.cut = cut;
        entry
    }

    /// Parses an entry. Entries of later versions are accepted, and their unknown fields ignored.
    ///
    /// # Errors
    /// The bytes are not a JSON object with a version, time and kind.
    pub fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        const WRONG: Invalid = Invalid::Malformed("an entry");
        if bytes.len() > MAX_ENTRY || !bytes.starts_with(b"{") {
            return Err(WRONG);
        }

        let stored: StoredEntry<'_> = serde_json::from_slice(bytes).map_err(|_| WRONG)?;
        let request = stored.request.map(|id| text::from_hex(&id).ok_or(WRONG));
        Ok(Self {
            kind: Kind(Cow::Owned(stored.kind.into_owned())),
            at_ms: stored.at_ms,
            request: request.transpose()?,
            actor: stored.actor.map(Cow::into_owned),
            details: stored.details.into_owned(),
            cut: stored.cut,
        })
    }
}

fn truncate(text: &str) -> String {
    text.chars().take(TRUNCATED_CHARS).collect()
}

fn truncation_note(whole: &str) -> Value {
    json!({"bytes": whole.len(), "sha256": hex::encode(Sha256::digest(whole))})
}

fn is_within_depth(value: &Value, depth: usize) -> bool {
    let below = |value| depth.checked_sub(1).is_some_and(|d| is_within_depth(value, d));
    match value {
        Value::Array(values) => values.iter().all(below),
        Value::Object(values) => values.values().all(below),
        _ => true,
    }
}

/// An entry with its index in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexedEntry {
    /// The index, from 0.
    pub index: u64,
    /// The parsed entry. One that cannot be parsed has the kind `unreadable`, with its bytes in the
    /// detail `text`.
    pub entry: AuditEntry,
    /// The raw bytes that were hashed.
    pub bytes: Vec<u8>,
}

impl IndexedEntry {
    pub(crate) fn new(index: u64, bytes: &[u8]) -> Self {
        let entry = AuditEntry::parse(bytes).unwrap_or_else(|_| {
            AuditEntry::new(Kind::new("unreadable"), 0).with("text", String::from_utf8_lossy(bytes))
        });
        Self { index, entry, bytes: bytes.to_vec() }
    }
}
