//! Signs, verifies and encodes checkpoints of an audit log.
//!
//! A *checkpoint* states a log's name (its *origin*), its number of entries and their Merkle root.
//! The log's owner signs it. Other parties add *cosignatures*, which state that the log has only
//! grown since they last saw it. The text is a signed note, as specified by
//! c2sp.org/tlog-checkpoint, c2sp.org/signed-note and c2sp.org/tlog-cosignature.

use std::fmt;
use std::str::FromStr;

use crate::keys::{COSIGNATURE, ED25519};
use crate::merkle::{self, Hash};
use crate::{Invalid, LogKey, MAX_MESSAGE, Origin, PublicKey, text};

const MAX_SIGNATURES: usize = 64;

/// The size and root hash of a log, with unverified signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    origin: Origin,
    size: u64,
    root: Hash,
    lines: Vec<SignatureLine>,
}

/// One signature of a note.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SignatureLine {
    name: String,
    /// The key id: a hash prefix of the key's name, signature type and bytes.
    id: [u8; 4],
    signature: Vec<u8>,
}

impl SignatureLine {
    fn parse(line: &str) -> Option<Self> {
        let (name, bytes) = line.strip_prefix("\u{2014} ")?.split_once(' ')?;
        let bytes: Vec<u8> = text::from_base64(bytes)?;
        let (id, signature) = bytes.split_first_chunk()?;

        let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || c == '+';
        if name.is_empty() || name.contains(is_forbidden) {
            return None;
        }
        Some(Self { name: name.to_owned(), id: *id, signature: signature.to_vec() })
    }
}

impl Checkpoint {
    pub(crate) fn sign(key: &LogKey, origin: Origin, size: u64, root: Hash) -> Self {
        let name = origin.to_string();
        let mut checkpoint = Self { origin, size, root, lines: Vec::new() };
        checkpoint.lines.push(SignatureLine {
            id: key.public().id(&name, ED25519),
            signature: key.sign(&checkpoint.body()).to_vec(),
            name,
        });
        checkpoint
    }

    /// The log's origin.
    #[must_use]
    pub const fn origin(&self) -> &Origin {
        &self.origin
    }

    /// The number of entries it covers.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The Merkle root of those entries.
    #[must_use]
    pub const fn root(&self) -> &[u8; 32] {
        &self.root
    }

    pub(crate) const fn tree(&self) -> (u64, &Hash) {
        (self.size, &self.root)
    }

    /// Returns the text that the log's owner signs.
    pub(crate) fn body(&self) -> String {
        let root = text::base64(self.root);
        format!("{}\n{}\n{root}\n", self.origin, self.size)
    }

    fn line(&self, key: &PublicKey, name: &str, signature_type: u8) -> Option<&SignatureLine> {
        let id = key.id(name, signature_type);
        let mut lines = self.lines.iter();
        lines.find(|line| line.name == name && line.id == id)
    }

    /// Verifies the log's own signature and returns the checkpoint with only that signature.
    ///
    /// # Errors
    /// `key` does not belong to the origin's party, or its signature is missing or invalid.
    pub fn signed_by(&self, key: &PublicKey) -> Result<Self, Invalid> {
        let name = self.origin.to_string();
        let line = self.line(key, &name, ED25519).filter(|line| {
            key.name == self.origin.name && key.verifies(&self.body(), &line.signature)
        });
        Ok(Self {
            lines: vec![line.ok_or(Invalid::Signature(name))?.clone()],
            origin: self.origin.clone(),
            ..*self
        })
    }

    fn cosigned_message(&self, at_s: u64) -> String {
        format!("cosignature/v1\ntime {at_s}\n{}", self.body())
    }

    pub(crate) fn cosign(&mut self, key: &LogKey, at_s: u64) {
        let name = key.public().name.to_string();
        let signature = key.sign(&self.cosigned_message(at_s));
        self.lines.push(SignatureLine {
            id: key.public().id(&name, COSIGNATURE),
            signature: [at_s.to_be_bytes().as_slice(), &signature].concat(),
            name,
        });
    }

    /// The time and signature of `key`'s cosignature, unchecked.
    pub(crate) fn cosignature(&self, key: &PublicKey) -> Option<(u64, &[u8])> {
        let line = self.line(key, &key.name.to_string(), COSIGNATURE)?;
        let (time, signature) = line.signature.split_first_chunk()?;
        Some((u64::from_be_bytes(*time), signature))
    }

    /// Verifies `key`'s cosignature and returns its time.
    pub(crate) fn cosigned_by(&self, key: &PublicKey) -> Result<u64, Invalid> {
        let valid = self.cosignature(key).filter(|&(at_s, signature)| {
            i64::try_from(at_s).is_ok() && key.verifies(&self.cosigned_message(at_s), signature)
        });
        let (at_s, _) = valid.ok_or_else(|| Invalid::Signature(key.name.to_string()))?;
        Ok(at_s)
    }

    /// Copies `key`'s cosignature from another copy of the checkpoint, replacing any with the same
    /// name.
    pub(crate) fn adopt(&mut self, other: &Self, key: &PublicKey) {
        let name = key.name.to_string();
        self.lines.retain(|line| line.name != name);
        let line = other.line(key, &name, COSIGNATURE);
        self.lines.extend(line.cloned());
    }

    fn parse(note: &str) -> Option<Self> {
        let mut lines = note.strip_suffix('\n')?.split('\n');
        let origin = lines.next()?.parse().ok()?;
        let size = text::number(lines.next()?)?;
        let root = text::from_base64(lines.next()?)?;
        if !lines.next()?.is_empty() {
            return None;
        }

        let lines: Vec<SignatureLine> = lines.map(SignatureLine::parse).collect::<Option<_>>()?;
        // An empty log has only one possible root.
        let is_possible_root = size > 0 || root == merkle::root(&[]);
        if !is_possible_root || !(1..=MAX_SIGNATURES).contains(&lines.len()) {
            return None;
        }
        Some(Self { origin, size, root, lines })
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.body())?;
        self.lines.iter().try_for_each(|line| {
            let bytes = [line.id.as_slice(), &line.signature].concat();
            writeln!(f, "\u{2014} {} {}", line.name, text::base64(bytes))
        })
    }
}

impl FromStr for Checkpoint {
    type Err = Invalid;

    fn from_str(note: &str) -> Result<Self, Invalid> {
        let parsed = if note.len() <= MAX_MESSAGE { Self::parse(note) } else { None };
        parsed.ok_or(Invalid::Malformed("a checkpoint"))
    }
}

text::serde_as_text!(Checkpoint);
