//! Creates the store of a new node.
//!
//! A new store holds two secrets: the *identity key*, with which the node signs and authenticates,
//! and the *exchange key*, to which other parties encrypt.

use std::path::Path;

use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_policy::document::PolicyHash;
use quorate_policy::id::ClusterId;
use rand_core::UnwrapErr;
use zeroize::Zeroizing;

use crate::config::Unlock;
use crate::seal::{Effort, Kind, Label, Owner, SealError, Secret, Vault};
use crate::store::{Change, Contents, Store, StoreError};

/// The public keys of a new node, as `cluster.toml` names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublicIdentity {
    /// Ed25519 identity key, 32 bytes.
    pub identity: [u8; 32],
    /// Exchange key, an encoded ristretto255 point, 32 bytes.
    pub exchange: [u8; 32],
}

/// Error of creating a store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    /// The secret that unlocks the store is missing or unusable.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The file could not be written, or already exists.
    #[error(transparent)]
    Store(#[from] StoreError),
}

const IDENTITY: Label = Label::new(Kind::Identity, [0; 32], 0, 0);
const EXCHANGE: Label = Label::new(Kind::Exchange, [0; 32], 0, 0);

/// Creates a store with a fresh identity. The secret keys exist nowhere else.
///
/// # Errors
/// [`InitError`]; an existing file is never touched.
pub fn create_store(
    path: &Path,
    unlock: &Unlock,
    cluster: &ClusterId,
) -> Result<PublicIdentity, InitError> {
    create(path, unlock, cluster, Vec::new())
}

/// Like [`create_store`], for a node that joins a cluster which may already have spent funds. The
/// node acts only once its peers or its operator vouch for a history that contains the policy
/// version `anchor`, and has no quota under a rolling limit until one window has passed.
///
/// # Errors
/// As [`create_store`].
pub fn create_joining_store(
    path: &Path,
    unlock: &Unlock,
    cluster: &ClusterId,
    anchor: Option<PolicyHash>,
) -> Result<PublicIdentity, InitError> {
    // Zeros stand for no anchor. `Late` says that earlier spending is unknown, and `u64::MAX`
    // stands for the time of the node's first start.
    let anchor = anchor.map(|hash| *hash.as_bytes()).unwrap_or_default();
    let rows = [SharingRecord::Late { before_ms: u64::MAX }, SharingRecord::CatchingUp { anchor }];
    create(path, unlock, cluster, rows.iter().map(append_sharing_record).collect())
}

fn create(
    path: &Path,
    unlock: &Unlock,
    cluster: &ClusterId,
    mut changes: Vec<Change>,
) -> Result<PublicIdentity, InitError> {
    let secret = Secret::read(unlock)?;
    let mut rng = UnwrapErr(getrandom::SysRng);
    let identity = IdentityKey::generate(&mut rng);
    let exchange = ExchangeKey::generate(&mut rng);

    let owner = Owner::new(cluster.as_str(), *identity.public().node_id().as_bytes());
    let (vault, wrapped) = Vault::create(&secret, owner, Effort::default())?;
    changes.extend(seal_node(&vault, &identity, &exchange)?);
    Store::create(path, &vault, &wrapped, &changes)?;
    Ok(PublicIdentity { identity: *identity.public().as_bytes(), exchange: exchange.public() })
}

/// Seals a node's identity and exchange keys.
pub(crate) fn seal_node(
    vault: &Vault,
    identity: &IdentityKey,
    exchange: &ExchangeKey,
) -> Result<Vec<Change>, SealError> {
    let seal = |label: Label, secret: &[u8]| {
        let record = vault.seal(&label, secret)?;
        Ok(Change::Seal { label, record })
    };
    Ok(vec![
        seal(IDENTITY, identity.dangerous_to_seed().as_slice())?,
        seal(EXCHANGE, exchange.dangerous_to_bytes().as_slice())?,
    ])
}

/// Opens the seed of the identity key of a store.
pub(crate) fn open_identity(
    contents: &Contents,
    vault: &Vault,
) -> Result<Zeroizing<[u8; 32]>, StoreError> {
    open(contents, vault, &IDENTITY)
}

/// Opens the exchange key of a store.
pub(crate) fn open_exchange(contents: &Contents, vault: &Vault) -> Result<ExchangeKey, StoreError> {
    let bytes = open(contents, vault, &EXCHANGE)?;
    ExchangeKey::dangerous_from_bytes(&bytes)
        .map_err(|_| StoreError::Seal(SealError::Malformed(EXCHANGE.to_string())))
}

fn open(
    contents: &Contents,
    vault: &Vault,
    label: &Label,
) -> Result<Zeroizing<[u8; 32]>, StoreError> {
    let missing = || StoreError::Damaged {
        table: "sealed",
        row: 0,
        what: format!("the record {label} is missing"),
    };
    let record = contents.sealed(label).ok_or_else(missing)?;
    let bytes = vault.open(label, record)?;

    let mut secret = Zeroizing::new([0; 32]);
    if bytes.len() != secret.len() {
        return Err(StoreError::Seal(SealError::Malformed(label.to_string())));
    }
    secret.copy_from_slice(&bytes);
    Ok(secret)
}
