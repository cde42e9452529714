//! The backup file: annotated text with one form only, signed by the node that made it.
//!
//! Facts stand in words for whoever finds the file in ten years; a program reads the file back, writes it again and
//! refuses anything that is not the same text. The signature is over everything above it, by the node's identity key.

use quorate_core::{
    identity::{ExchangeKey, IdentityKey},
    keys::PublicKeyPackage,
};
use quorate_node_cli::backup::file as shared;
use quorate_policy::cluster::ClusterFile;
use quorate_signer_node::backup::{Held, Secrets};
use serde::Deserialize;

use super::Problem;

/// Longest file that is read, in bytes: a key of 32 members for many recipients.
pub const MAX_FILE: usize = shared::MAX_FILE;

/// A backup file that reads back as it was written. Nothing in it is proved yet: see [`BackupFile::verify`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct BackupFile {
    pub(super) shared: shared::BackupFile,
}

/// What a verified file is about.
#[derive(Debug)]
pub struct Verified<'a> {
    shared: shared::Verified<'a>,
}

impl BackupFile {
    /// Encrypts a share of a node to recovery keys and signs the file.
    ///
    /// # Errors
    /// [`Problem::Unproven`] for a recovery key that is not one.
    pub fn make(
        cluster: &str,
        node: u16,
        secrets: &Secrets,
        held: &Held,
        recipients: &[[u8; 32]],
        made: String,
    ) -> Result<Self, Problem> {
        let file = shared::BackupFile::make(cluster, node, secrets, held, recipients, made);
        file.map(|shared| Self { shared }).map_err(Problem::from_shared)
    }

    /// Reads a file.
    ///
    /// # Errors
    /// [`Problem::Malformed`] for anything that is not, byte for byte, what [`Self::render`] would write.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        shared::BackupFile::parse(bytes).map(|shared| Self { shared }).map_err(Problem::from_shared)
    }

    /// The text of the file.
    #[must_use]
    pub fn render(&self) -> String {
        self.shared.render()
    }

    /// The key's name.
    #[must_use]
    pub fn key(&self) -> &str {
        self.shared.key()
    }

    /// The key's id, hexadecimal.
    #[must_use]
    pub fn key_id(&self) -> &str {
        self.shared.key_id()
    }

    /// What is larger for a later backup of the same key: epoch, attempt, and when it was made.
    #[must_use]
    pub fn age(&self) -> (u32, u32, u64) {
        self.shared.age()
    }

    /// The node that made it.
    #[must_use]
    pub const fn node(&self) -> u16 {
        self.shared.node()
    }

    /// When it was made, in words.
    #[must_use]
    pub fn made(&self) -> &str {
        self.shared.made()
    }

    /// The recovery keys that open it, hexadecimal.
    pub fn recovery_keys(&self) -> impl Iterator<Item = &str> {
        self.shared.recovery_keys()
    }

    /// Checks everything that can be checked without opening the file: that this node of this cluster wrote it, that what
    /// it says agrees with itself, and that every recovery key it names opens the share of the public key package.
    ///
    /// Whether that package is the one of the key that is meant, [`super::compare`] says.
    ///
    /// # Errors
    /// [`Problem`].
    pub fn verify(&self, cluster: &ClusterFile) -> Result<Verified<'_>, Problem> {
        self.shared.verify(cluster).map(|shared| Verified { shared }).map_err(Problem::from_shared)
    }
}

impl Verified<'_> {
    /// The public key package that the share is of.
    #[must_use]
    pub const fn package(&self) -> &PublicKeyPackage {
        self.shared.package()
    }

    /// Opens the file: the node's own keys, and the share with the history of its key.
    ///
    /// # Errors
    /// [`Problem::NotFor`], [`Problem::Unopened`].
    pub fn open(&self, key: &ExchangeKey) -> Result<(IdentityKey, ExchangeKey, Held), Problem> {
        self.shared.open(key).map_err(Problem::from_shared)
    }
}
