//! Statements that retire or export a key.
//!
//! Each approver signs a separate statement: a text with the operation's fields, a header that
//! names the signer, and a description derived from the fields. A *sharing* is one generation of a
//! key's shares.

use super::text::{TextReader, TextWriter, parse_hex};
use super::{StatementError, StatementHeader};
use crate::base::codec::is_identifier;
use crate::base::digest::{self, Tag};

/// The maximum length of a key operation's reason, in bytes.
pub const MAX_REASON: usize = 256;

/// A reference to a key and the sharing that is active at signing time. A reshare therefore
/// invalidates the statement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRef {
    /// The key, 32 bytes.
    pub key: [u8; 32],
    /// The key's name.
    pub name: String,
    /// `ecdsa`, `ecdsa-raw`, `bip340` or `ed25519`.
    pub scheme: String,
    /// The number of times that its shares have been replaced.
    pub epoch: u32,
    /// The attempt number within the epoch.
    pub attempt: u32,
    /// The sharing's 32-byte id.
    pub sharing: [u8; 32],
}

impl KeyRef {
    /// `<key> name <name> scheme <scheme> epoch <n> attempt <n> sharing <sharing>`
    pub(super) fn render(&self) -> String {
        format!(
            "{} name {} scheme {} epoch {} attempt {} sharing {}",
            hex::encode(self.key),
            self.name,
            self.scheme,
            self.epoch,
            self.attempt,
            hex::encode(self.sharing)
        )
    }

    /// Parses the words that [`render`](Self::render) writes. Canonical form is checked later, by
    /// rendering the statement again.
    pub(super) fn read<'a>(
        words: &mut impl Iterator<Item = &'a str>,
    ) -> Result<Self, StatementError> {
        let key = parse_hex("key", words.next().unwrap_or_default())?;
        let mut field = |word: &str| match words.next() {
            Some(found) if found == word => words.next().unwrap_or_default(),
            _ => "",
        };
        let name = field("name");
        let scheme = field("scheme");
        let epoch = field("epoch");
        let attempt = field("attempt");
        let sharing = field("sharing");

        if !is_identifier(name) || !is_identifier(scheme) {
            return Err(StatementError::BadValue { key: "key" });
        }

        Ok(Self {
            key,
            name: name.to_owned(),
            scheme: scheme.to_owned(),
            epoch: number("key", epoch)?,
            attempt: number("key", attempt)?,
            sharing: parse_hex("key", sharing)?,
        })
    }

    /// Formats the key for display: name, scheme and the first digits of its id.
    pub(super) fn display_name(&self) -> String {
        let id: String = hex::encode(self.key).chars().take(16).collect();
        format!("{} ({}, {id}...)", self.name, self.scheme)
    }
}

/// Parses a decimal number. A sign or leading zero is caught later, by rendering the statement
/// again.
pub(super) fn number<T: core::str::FromStr>(
    key: &'static str,
    text: &str,
) -> Result<T, StatementError> {
    text.parse().map_err(|_| StatementError::BadValue { key })
}

fn read_key(reader: &mut TextReader<'_>) -> Result<KeyRef, StatementError> {
    let mut words = reader.value("key")?.split(' ');
    let key = KeyRef::read(&mut words)?;
    match words.next() {
        None => Ok(key),
        Some(_) => Err(StatementError::BadValue { key: "key" }),
    }
}

fn read_reason(reader: &mut TextReader<'_>) -> Result<String, StatementError> {
    let reason = reader.value("reason")?;
    if reason.len() > MAX_REASON {
        return Err(StatementError::BadValue { key: "reason" });
    }
    Ok(reason.to_owned())
}

/// A key operation that permanently disables signing with a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retirement {
    /// The operation's random 32-byte id, the same in every signer's statement.
    pub request: [u8; 32],
    /// The key.
    pub key: KeyRef,
    /// The reason: 1 to [`MAX_REASON`] bytes of printable ASCII.
    pub reason: String,
}

impl Retirement {
    /// Describes the operation in words. The lines are signed, so their wording must not change.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        vec![
            format!("take key {} out of use for good", self.key.display_name()),
            "no node signs with it again; its shares stay where they are".to_owned(),
            "move what it holds to another key first".to_owned(),
        ]
    }

    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer
            .line("request", &hex::encode(self.request))
            .line("key", &self.key.render())
            .line("reason", &self.reason)
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, StatementError> {
        Ok(Self {
            request: parse_hex("request", reader.value("request")?)?,
            key: read_key(reader)?,
            reason: read_reason(reader)?,
        })
    }
}

/// A key operation in which every node sends its share of a key to one recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyExport {
    /// The operation's random 32-byte id, the same in every signer's statement.
    pub request: [u8; 32],
    /// The key.
    pub key: KeyRef,
    /// The recipient's ristretto255 exchange key, 32 bytes.
    pub recipient: [u8; 32],
    /// The reason: 1 to [`MAX_REASON`] bytes of printable ASCII.
    pub reason: String,
}

impl KeyExport {
    /// Describes the operation in words. The lines are signed, so their wording must not change.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        vec![
            format!(
                "give the whole secret of key {} to the holder of {}",
                self.key.display_name(),
                hex::encode(self.recipient)
            ),
            "who has it signs alone, outside of every policy, for ever".to_owned(),
            "every node that gives its share signs with the key no more".to_owned(),
        ]
    }

    /// Returns the hash that identifies this export in a cluster. Each exported share is bound to
    /// it.
    #[must_use]
    pub fn digest(&self, cluster: &str) -> [u8; 32] {
        let key = self.key.render();
        let fields: [&[u8]; 5] = [
            cluster.as_bytes(),
            &self.request,
            key.as_bytes(),
            &self.recipient,
            self.reason.as_bytes(),
        ];
        digest::hash(Tag::EXPORT, &fields)
    }

    /// Returns the hash that two of a node's operators sign, with keys listed in its configuration,
    /// before it exports its share. It covers the node id `node`, so a consent is valid for one
    /// node only.
    #[must_use]
    pub fn consent_digest(&self, cluster: &str, node: &[u8; 32]) -> [u8; 32] {
        digest::hash(Tag::EXPORT_CONSENT, &[&self.digest(cluster), node])
    }

    pub(super) fn write(&self, writer: TextWriter) -> TextWriter {
        writer
            .line("request", &hex::encode(self.request))
            .line("key", &self.key.render())
            .line("recipient", &hex::encode(self.recipient))
            .line("reason", &self.reason)
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, StatementError> {
        Ok(Self {
            request: parse_hex("request", reader.value("request")?)?,
            key: read_key(reader)?,
            recipient: parse_hex("recipient", reader.value("recipient")?)?,
            reason: read_reason(reader)?,
        })
    }
}

/// The statement with which one person authorises a [`Retirement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retire {
    /// The cluster, signer and validity period.
    pub common: StatementHeader,
    /// The operation.
    pub matter: Retirement,
}

impl Retire {
    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let matter = Retirement::read(reader)?;
        let common = StatementHeader::read(cluster, reader)?;
        reader.expect_description(&matter.lines())?;
        Ok(Self { common, matter })
    }
}

/// The statement with which one person authorises an [`KeyExport`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    /// The cluster, signer and validity period.
    pub common: StatementHeader,
    /// The operation.
    pub matter: KeyExport,
}

impl Export {
    pub(super) fn read(
        cluster: String,
        reader: &mut TextReader<'_>,
    ) -> Result<Self, StatementError> {
        let matter = KeyExport::read(reader)?;
        let common = StatementHeader::read(cluster, reader)?;
        reader.expect_description(&matter.lines())?;
        Ok(Self { common, matter })
    }
}
