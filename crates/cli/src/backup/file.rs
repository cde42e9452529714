//! The backup file: annotated text in one canonical form, signed by the node that created it.
//!
//! The fields are readable text for whoever finds the file years later. The parser renders the file
//! again and rejects any input that differs. The node's identity key signs everything above the
//! signature.

use quorate_core::{
    identity::{ExchangeKey, IdentityKey},
    keys::PublicKeyPackage,
};
use quorate_node_cli::backup::file as shared;
use quorate_policy::cluster::ClusterFile;
use quorate_signer_node::backup::{Held, Secrets};
use serde::Deserialize;

use super::Problem;

/// The maximum file size in bytes, enough for a key with 32 members and many recipients.
pub const MAX_FILE: usize = shared::MAX_FILE;

/// A backup file in canonical form. Its content is not verified yet: see [`BackupFile::verify`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct BackupFile {
    pub(super) shared: shared::BackupFile,
}

/// A backup file that passed [`BackupFile::verify`].
#[derive(Debug)]
pub struct Verified<'a> {
    shared: shared::Verified<'a>,
}

impl BackupFile {
    /// Encrypts a node's share to the recovery keys and signs the file.
    ///
    /// # Errors
    /// [`Problem::Unproven`] if a recovery key is invalid.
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

    /// Parses a file.
    ///
    /// # Errors
    /// [`Problem::Malformed`] unless the input is exactly what [`Self::render`] would write.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        shared::BackupFile::parse(bytes).map(|shared| Self { shared }).map_err(Problem::from_shared)
    }

    /// Renders the file.
    #[must_use]
    pub fn render(&self) -> String {
        self.shared.render()
    }

    /// The key's name.
    #[must_use]
    pub fn key(&self) -> &str {
        self.shared.key()
    }

    /// The key's id, in hexadecimal.
    #[must_use]
    pub fn key_id(&self) -> &str {
        self.shared.key_id()
    }

    /// A sort key that is larger for a later backup of the same key: epoch, attempt and creation
    /// time.
    #[must_use]
    pub fn age(&self) -> (u32, u32, u64) {
        self.shared.age()
    }

    /// The index of the node that created the backup.
    #[must_use]
    pub const fn node(&self) -> u16 {
        self.shared.node()
    }

    /// The creation time, as UTC text.
    #[must_use]
    pub fn made(&self) -> &str {
        self.shared.made()
    }

    /// The public recovery keys that can decrypt it, in hexadecimal.
    pub fn recovery_keys(&self) -> impl Iterator<Item = &str> {
        self.shared.recovery_keys()
    }

    /// Verifies the file without decrypting it: that the named node of this cluster signed it, that
    /// its fields are consistent, and that each listed recovery key decrypts the share of the
    /// public key package.
    ///
    /// Use [`super::compare`] to check that the package is the expected one.
    ///
    /// # Errors
    /// The [`Problem`] of the first check that fails.
    pub fn verify(&self, cluster: &ClusterFile) -> Result<Verified<'_>, Problem> {
        self.shared.verify(cluster).map(|shared| Verified { shared }).map_err(Problem::from_shared)
    }
}

impl Verified<'_> {
    /// The public key package that the share belongs to.
    #[must_use]
    pub const fn package(&self) -> &PublicKeyPackage {
        self.shared.package()
    }

    /// Decrypts the node's identity and exchange keys, and the share with its key's history.
    ///
    /// # Errors
    /// [`Problem::NotFor`], [`Problem::Unopened`].
    pub fn open(&self, key: &ExchangeKey) -> Result<(IdentityKey, ExchangeKey, Held), Problem> {
        self.shared.open(key).map_err(Problem::from_shared)
    }
}
