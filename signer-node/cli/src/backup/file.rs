//! The backup file: annotated text in one canonical form, signed by the node that created it.
//!
//! The fields are readable text for whoever finds the file years later. The parser renders the file
//! again and rejects any input that differs. The node's identity key signs everything above the
//! signature.
//!
//! A file holds one node's share of one key, and that node's own identity and exchange keys,
//! encrypted once for each *recipient*: a public recovery key. Each encrypted share has a proof, so
//! anyone can check it against the key's public data, the *package*, without decrypting it.

use std::fmt::Write as _;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_core::{
    backup::{Backup, NodeKeys, open_node_keys, seal_node_keys},
    id::PartyIndex,
    identity::{ExchangeKey, IdentityKey, IdentityPublic},
    keys::{KeyShare, PublicKeyPackage},
};
use quorate_io::text;
use quorate_policy::{cluster::ClusterFile, time};
use quorate_signer_node::backup::{Held, Secrets};
use rand_core::UnwrapErr;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::Problem;

const HEADING: &str = "# One share of a threshold key of Quorate, encrypted to the recovery keys below. Nothing here is secret.\n\
    # Check it without opening it:  quorate backup verify FILE\n\
    # Bring the node back with it:  quorate backup restore FILE --recovery-key KEY --config node.toml\n\
    # Destroy it when the key has a newer epoch: old shares, put together, are still the key.\n";

/// The maximum file size in bytes, enough for a key with 32 members and many recipients.
pub const MAX_FILE: usize = 4 << 20;
const COLUMNS: usize = 100;

/// A backup file in canonical form. Its content is not verified yet: see [`BackupFile::verify`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupFile {
    schema: u8,
    cluster: String,
    node: u16,
    identity: String,
    exchange: String,
    key: String,
    key_id: String,
    scheme: String,
    public_key: String,
    epoch: u32,
    attempt: u32,
    sharing: String,
    index: u16,
    threshold: u16,
    members: usize,
    made: String,
    package: String,
    history: String,
    #[serde(default)]
    recipient: Vec<Recipient>,
    signature: Signature,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Signature {
    by_node: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Recipient {
    recovery_key: String,
    node_keys: String,
    share: String,
}

/// A backup file that passed [`BackupFile::verify`] or [`BackupFile::verify_contents`].
#[derive(Debug)]
pub struct Verified<'a> {
    file: &'a BackupFile,
    node_keys: NodeKeys,
    package: PublicKeyPackage,
    index: PartyIndex,
    recipients: Vec<VerifiedRecipient>,
}

/// The ciphertexts for one recovery key, after the proof of the share has been verified.
#[derive(Debug)]
struct VerifiedRecipient {
    recovery_key: [u8; 32],
    node_keys: Vec<u8>,
    share: Backup,
}

/// The node that writes a backup, with its own secret keys.
#[derive(Clone, Copy)]
pub(super) struct BackupAuthor<'a> {
    pub(super) cluster: &'a str,
    pub(super) node: u16,
    pub(super) identity: &'a IdentityKey,
    pub(super) exchange: &'a ExchangeKey,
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
        let author = BackupAuthor {
            cluster,
            node,
            identity: &secrets.identity,
            exchange: &secrets.exchange,
        };
        Self::encrypt(author, &held.name, &held.history, &held.share, recipients, made)
    }

    /// Like [`Self::make`], for secrets that a running node lends.
    pub(super) fn encrypt(
        author: BackupAuthor<'_>,
        name: &str,
        history: &[u8],
        share: &KeyShare,
        recipients: &[[u8; 32]],
        made: String,
    ) -> Result<Self, Problem> {
        let BackupAuthor { cluster, node, identity, exchange } = author;
        let package = share.public();

        let mut rng = UnwrapErr(getrandom::SysRng);
        let mut recipient = Vec::new();
        for recovery in recipients {
            let failed = |why| Problem::Unproven { recovery: hex::encode(recovery), why };
            let keys = seal_node_keys(identity, exchange, recovery, &mut rng).map_err(failed)?;
            let ciphertext =
                quorate_core::backup::create(share, recovery, &mut rng).map_err(failed)?.encode();
            recipient.push(Recipient {
                recovery_key: hex::encode(recovery),
                node_keys: encode_base64(&keys),
                share: encode_base64(&ciphertext),
            });
        }

        let mut file = Self {
            schema: 1,
            cluster: cluster.to_owned(),
            node,
            identity: hex::encode(identity.public().as_bytes()),
            exchange: hex::encode(exchange.public()),
            key: name.to_owned(),
            key_id: package.key_id().to_string(),
            scheme: package.purpose().as_str().to_owned(),
            public_key: hex::encode(package.public_key()),
            epoch: package.epoch().0,
            attempt: package.attempt().0,
            sharing: hex::encode(package.sharing().as_bytes()),
            index: share.index().get(),
            threshold: package.params().threshold(),
            members: package.members().len(),
            made,
            package: encode_base64(&package.encode()),
            history: encode_base64(history),
            recipient,
            signature: Signature { by_node: String::new() },
        };

        let signature = identity.sign(&digest(&file.body()));
        file.signature.by_node = hex::encode(signature);
        Ok(file)
    }

    /// Parses a file.
    ///
    /// # Errors
    /// [`Problem::Malformed`] unless the input is exactly what [`Self::render`] would write.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        if bytes.len() > MAX_FILE {
            return Err(Problem::Malformed("the file is too large".to_owned()));
        }

        let text = std::str::from_utf8(bytes)
            .map_err(|_| Problem::Malformed("the file is not UTF-8 text".to_owned()))?;
        let file: Self =
            toml::from_str(text).map_err(|error| Problem::Malformed(error.message().to_owned()))?;
        if file.schema != 1 {
            return Err(Problem::Malformed(format!("unsupported schema {}", file.schema)));
        }

        if file.render() == text {
            Ok(file)
        } else {
            Err(Problem::Malformed(
                "the text differs from the form that `quorate backup create` writes".to_owned(),
            ))
        }
    }

    /// Like [`Self::parse`], but undoes the changes of encoding and white space that editors and
    /// mail programs make.
    ///
    /// # Errors
    /// [`Problem::Malformed`].
    pub fn parse_saved(bytes: &[u8]) -> Result<Self, Problem> {
        let Some(text) = text::decode(bytes) else { return Self::parse(bytes) };
        let text: String = text.trim().lines().flat_map(|line| [line.trim_end(), "\n"]).collect();
        Self::parse(text.as_bytes())
    }

    /// Renders the file.
    #[must_use]
    pub fn render(&self) -> String {
        format!("{}\n[signature]\nby_node = \"{}\"\n", self.body(), self.signature.by_node)
    }

    /// The signed text: everything before the signature.
    fn body(&self) -> String {
        let mut text = String::from(HEADING);
        // Writing to a string cannot fail.
        let _infallible = self.write_body(&mut text);
        text
    }

    fn write_body(&self, to: &mut String) -> std::fmt::Result {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        writeln!(to, "schema = {}", self.schema)?;
        writeln!(to, "cluster = {}", quoted(&self.cluster))?;
        writeln!(to, "node = {}", self.node)?;
        writeln!(to, "identity = {}", quoted(&self.identity))?;
        writeln!(to, "exchange = {}", quoted(&self.exchange))?;
        writeln!(to, "key = {}", quoted(&self.key))?;
        writeln!(to, "key_id = {}", quoted(&self.key_id))?;
        writeln!(to, "scheme = {}", quoted(&self.scheme))?;
        writeln!(to, "public_key = {}", quoted(&self.public_key))?;
        writeln!(to, "epoch = {}", self.epoch)?;
        writeln!(to, "attempt = {}", self.attempt)?;
        writeln!(to, "sharing = {}", quoted(&self.sharing))?;
        writeln!(to, "index = {}", self.index)?;
        writeln!(to, "threshold = {}", self.threshold)?;
        writeln!(to, "members = {}", self.members)?;
        writeln!(to, "made = {}", quoted(&self.made))?;

        block(to, "package", &self.package)?;
        block(to, "history", &self.history)?;
        for recipient in &self.recipient {
            let key = quoted(&recipient.recovery_key);
            writeln!(to, "\n[[recipient]]\nrecovery_key = {key}")?;
            block(to, "node_keys", &recipient.node_keys)?;
            block(to, "share", &recipient.share)?;
        }
        Ok(())
    }

    /// The key's name.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The key's id, in hexadecimal.
    #[must_use]
    pub fn key_id(&self) -> &str {
        &self.key_id
    }

    /// A sort key that is larger for a later backup of the same key: epoch, attempt and creation
    /// time.
    #[must_use]
    pub fn age(&self) -> (u32, u32, u64) {
        let made_ms = time::parse_utc(&self.made).unwrap_or(0);
        (self.epoch, self.attempt, made_ms)
    }

    /// The index of the node that created the backup.
    #[must_use]
    pub const fn node(&self) -> u16 {
        self.node
    }

    /// The node that created the backup, as the file states it: its cluster id and identity key.
    #[cfg(not(quorate_node_only))]
    #[must_use]
    pub fn author(&self) -> Option<(&str, IdentityPublic)> {
        Some((&self.cluster, self.node_keys().ok()?.identity))
    }

    /// The creation time, as UTC text.
    #[must_use]
    pub fn made(&self) -> &str {
        &self.made
    }

    /// The public recovery keys that can decrypt it, in hexadecimal.
    pub fn recovery_keys(&self) -> impl Iterator<Item = &str> {
        self.recipient.iter().map(|recipient| recipient.recovery_key.as_str())
    }

    /// Returns whether this node signed the file for exactly this key history and these recovery
    /// keys. The costly proofs are skipped: the node verified them before it wrote the file.
    pub(super) fn is_intact_backup_of(
        &self,
        identity: &IdentityPublic,
        history: &[u8],
        recipients: &[[u8; 32]],
    ) -> bool {
        let signature: Option<[u8; 64]> = decode_hex(&self.signature.by_node);
        signature.is_some_and(|signature| identity.verify(&digest(&self.body()), &signature))
            && self.history == encode_base64(history)
            && self.recovery_keys().eq(recipients.iter().map(hex::encode))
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
        if self.cluster != cluster.cluster_id.as_str() {
            return Err(Problem::ForeignCluster(self.cluster.clone()));
        }

        let NodeKeys { identity, exchange } = self.node_keys()?;
        let is_node = cluster.node(self.node).is_some_and(|entry| {
            entry.identity == *identity.as_bytes() && entry.exchange == exchange
        });
        if !is_node {
            return Err(Problem::ForeignNode(self.node));
        }
        self.verify_contents()
    }

    fn node_keys(&self) -> Result<NodeKeys, Problem> {
        let identity =
            decode_hex(&self.identity).and_then(|bytes| IdentityPublic::from_bytes(&bytes).ok());
        Ok(NodeKeys {
            identity: identity.ok_or_else(|| malformed("identity"))?,
            exchange: decode_hex(&self.exchange).ok_or_else(|| malformed("exchange"))?,
        })
    }

    /// Like [`Self::verify`], under the node keys that the file itself states. This detects damage,
    /// but does not show which cluster made the file.
    ///
    /// # Errors
    /// The [`Problem`] of the first check that fails.
    pub fn verify_contents(&self) -> Result<Verified<'_>, Problem> {
        let node_keys = self.node_keys()?;
        let identity = &node_keys.identity;
        let signature: [u8; 64] =
            decode_hex(&self.signature.by_node).ok_or_else(|| malformed("signature"))?;
        if !identity.verify(&digest(&self.body()), &signature) {
            return Err(Problem::Changed(self.node));
        }

        let package = decode_base64(&self.package).ok_or_else(|| malformed("package"))?;
        let package = PublicKeyPackage::decode(&package).map_err(|_| malformed("package"))?;
        let index = PartyIndex::new(self.index).map_err(|_| malformed("index"))?;
        self.check_fields(&package, index, identity)?;

        let recipients = self
            .recipient
            .iter()
            .map(|recipient| recipient.verify(&package, index))
            .collect::<Result<Vec<_>, _>>()?;
        if recipients.is_empty() {
            return Err(malformed("list of recovery keys"));
        }
        Ok(Verified { file: self, node_keys, package, index, recipients })
    }

    /// Checks the file's readable fields against its public key package.
    fn check_fields(
        &self,
        package: &PublicKeyPackage,
        index: PartyIndex,
        identity: &IdentityPublic,
    ) -> Result<(), Problem> {
        let fields = [
            ("key_id", self.key_id == package.key_id().to_string()),
            ("scheme", self.scheme == package.purpose().as_str()),
            ("public_key", self.public_key == hex::encode(package.public_key())),
            ("epoch", self.epoch == package.epoch().0),
            ("attempt", self.attempt == package.attempt().0),
            ("sharing", self.sharing == hex::encode(package.sharing().as_bytes())),
            ("index", package.node(index) == Some(identity.node_id())),
            ("threshold", self.threshold == package.params().threshold()),
            ("members", self.members == package.members().len()),
        ];
        match fields.into_iter().find(|(_, is_consistent)| !is_consistent) {
            Some((field, _)) => Err(Problem::Contradiction(field)),
            None => Ok(()),
        }
    }
}

impl Recipient {
    fn verify(
        &self,
        package: &PublicKeyPackage,
        index: PartyIndex,
    ) -> Result<VerifiedRecipient, Problem> {
        let unproven = |why| Problem::Unproven { recovery: self.recovery_key.clone(), why };
        let recovery = decode_hex(&self.recovery_key).ok_or_else(|| malformed("recovery_key"))?;
        let keys = decode_base64(&self.node_keys).ok_or_else(|| malformed("node_keys"))?;
        let share = decode_base64(&self.share).ok_or_else(|| malformed("share"))?;
        let backup = Backup::decode(&share).map_err(|error| unproven(error.into()))?;
        backup.verify(package, index, &recovery).map_err(unproven)?;
        Ok(VerifiedRecipient { recovery_key: recovery, node_keys: keys, share: backup })
    }
}

impl Verified<'_> {
    /// The public key package that the share belongs to.
    #[must_use]
    pub const fn package(&self) -> &PublicKeyPackage {
        &self.package
    }

    /// Decrypts the node's identity and exchange keys, and the share with its key's history.
    ///
    /// # Errors
    /// [`Problem::NotFor`], [`Problem::Unopened`].
    pub fn open(&self, key: &ExchangeKey) -> Result<(IdentityKey, ExchangeKey, Held), Problem> {
        let public = key.public();
        let recipient = self.recipients.iter().find(|recipient| recipient.recovery_key == public);
        let recipient = recipient.ok_or_else(|| Problem::NotFor(hex::encode(public)))?;

        let (identity, exchange) = open_node_keys(&recipient.node_keys, &self.node_keys, key)
            .map_err(Problem::Unopened)?;
        let share: KeyShare =
            recipient.share.restore(&self.package, self.index, key).map_err(Problem::Unopened)?;
        let history = decode_base64(&self.file.history).ok_or_else(|| malformed("history"))?;
        let held = Held { name: self.file.key.clone(), history, share };
        Ok((identity, exchange, held))
    }
}

/// The digest that the node signs. Its tag separates it from all protocol messages.
fn digest(body: &str) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(b"quorate/backup-file/v1\n");
    hash.update(body.as_bytes());
    hash.finalize().into()
}

fn malformed(what: &str) -> Problem {
    Problem::Malformed(format!("invalid {what}"))
}

fn decode_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok().map(|()| bytes)
}

/// Encodes as base64 in lines that fit a printed page.
fn encode_base64(bytes: &[u8]) -> String {
    let text = STANDARD.encode(bytes);
    let mut lines = String::with_capacity(text.len().saturating_add(text.len() / COLUMNS));
    for (at, c) in text.chars().enumerate() {
        if at > 0 && at % COLUMNS == 0 {
            lines.push('\n');
        }
        lines.push(c);
    }
    lines.push('\n');
    lines
}

fn decode_base64(lines: &str) -> Option<Vec<u8>> {
    let text: String = lines.chars().filter(|c| *c != '\n').collect();
    STANDARD.decode(text).ok()
}

fn block(to: &mut String, name: &str, lines: &str) -> std::fmt::Result {
    writeln!(to, "{name} = \"\"\"\n{lines}\"\"\"")
}
