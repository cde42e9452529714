//! Migration of another library's shares into a key with the same public key and chain code.
//!
//! The private key is never in one place. Each holder announces the point of its weighted share.
//! If the points sum to the public key, each deals that term to the new committee, with a proof of
//! knowledge. With [one holder](MigrationSpec::whole_key), this imports a whole private key.
//!
//! # Security
//! Old shares stay valid until they are erased, and earlier leaks persist. Erase them only after
//! [`Party::sync`] and a test signature.

mod old_share;
mod spec;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::old_share::KeyTerm;
pub use self::old_share::OldShare;
pub use self::spec::{ChildKeys, MigrationSpec};
use super::link::Agreement;
use super::records::VERSION;
use super::{Party, PartyError, RecordStore, rng};
use crate::ceremony::plan::Plan;
use crate::ceremony::{Ceremony, LocalInputs};
use crate::codec::Writer;
use crate::dkg::KeyGeneration;
use crate::dkg::plan::NewKey;
use crate::dkg::session::Member;
use crate::id::{Attempt, NodeId, RequestId};
use crate::import::{self, Dealer};
use crate::keys::PublicKeyPackage;
use crate::secret::SecretBytes;
use crate::session::{Inbound, Outbound, Ready, Recipient, Write, WriteKind};
use crate::{Error, Transport};

/// A refused migration. The call has dealt nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MigrationError {
    /// This store has begun to migrate the key with other parameters. The field names the record.
    #[error("record {0} binds this key to another migration; repeat that one, then reshare")]
    AlreadyMigrated(String),
    /// The chain code does not derive the known child.
    #[error("the chain code does not derive the known child; check both, and use a nonempty path")]
    ChildMismatch,
    /// The Shamir coordinates do not fit the holders.
    #[error("invalid coordinates; pass one distinct nonzero scalar per holder, including this one")]
    InvalidCoordinates,
    /// The public key is not a point of the purpose's curve.
    #[error("invalid public key; pass 32 bytes for Ed25519, or 33 compressed bytes for secp256k1")]
    InvalidPublicKey,
    /// The old share is zero, or not below the group order.
    #[error("the old share is not a nonzero scalar; check its byte order")]
    InvalidShare,
    /// The holders' terms do not sum to the public key. No culprit is known.
    #[error("the old shares do not give the public key; check shares, coordinates and threshold")]
    KeyMismatch,
    /// The call does not fit this node's role in the [`MigrationSpec`].
    #[error("wrong call for this node; members call migrate, and exactly the holders pass a share")]
    WrongRole,
}

/// # Migration from another library
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Makes a key from another library's shares: see [`migration`](self). All new members call
    /// this, with their old share if they are holders. Other holders call [`Self::deal_old_share`].
    /// If the migration is done already, returns the active sharing.
    ///
    /// # Errors
    /// [`PartyError::Migration`]; [`PartyError::NameTaken`] if the name belongs to another key.
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::party::migration::{MigrationSpec, OldShare};
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, spec: MigrationSpec, old_share: OldShare) -> Result<(), Box<dyn std::error::Error>> {
    /// party.migrate("wallet", &spec, Some(&old_share)).await?;
    /// party.sync("wallet").await?;
    /// # Ok(()) }
    /// ```
    pub async fn migrate(
        &mut self,
        name: &str,
        spec: &MigrationSpec,
        old_share: Option<&OldShare>,
    ) -> Result<PublicKeyPackage, PartyError> {
        spec.roster.get(&self.me).ok_or(MigrationError::WrongRole)?;
        let (mut key, deadline_ms) = self.begin(name).await?;
        let operation = spec.operation(name, deadline_ms);

        loop {
            if let Some(key) = &key {
                if !spec.describes(key) {
                    return Err(PartyError::NameTaken(name.to_owned()));
                }
                return Ok(self.finish(key.lineage.active().clone()));
            }

            let term = spec.term(&self.me, old_share)?;
            if spec.purpose.needs_pairs() {
                self.poison.check_peers(spec.roster.nodes())?;
            }
            if let Some(agreement) = self.agree(&operation, &mut key).await? {
                let (plan, inputs) = self.plan_migration(name, spec, term, &agreement).await?;
                let (ceremony, step) = Ceremony::start(Member, plan, inputs)?;
                let started = (KeyGeneration(ceremony), step);
                let public = self.run_generation(name, started, &agreement).await?;
                return Ok(self.finish(public));
            }
        }
    }

    /// Takes part in a [migration](Self::migrate) as a holder that gets no new share. Returns once
    /// all members have voted. Repeat it only if they have to: once they have the key, it times out.
    ///
    /// # Errors
    /// As [`Self::migrate`].
    pub async fn deal_old_share(
        &mut self,
        name: &str,
        spec: &MigrationSpec,
        old_share: &OldShare,
    ) -> Result<(), PartyError> {
        if spec.roster.get(&self.me).is_some() {
            return Err(MigrationError::WrongRole.into());
        }

        let term = spec.term(&self.me, Some(old_share))?;
        let (mut key, deadline_ms) = self.begin(name).await?;
        let agreement = match key {
            None => self.agree(&spec.operation(name, deadline_ms), &mut key).await?,
            Some(_) => None,
        };
        let agreement = agreement.ok_or_else(|| PartyError::NameTaken(name.to_owned()))?;

        let (plan, inputs) = self.plan_migration(name, spec, term, &agreement).await?;
        let (mut session, mut step) = Dealer::enter(plan, inputs)?;
        // A repeated session would deal the same polynomial again.
        let id = session.session_seed().as_bytes().to_vec();
        self.records.spend(&Write::new(WriteKind::Replay, id.into())).await?;

        while let Ready::Now(effects) = step.split() {
            self.link.deliver(&agreement, effects.send).await?;
            if effects.output.is_some() {
                self.finish(());
                return self.link.flush().await;
            }
            step = self.link.advance(&agreement, &mut session).await?;
        }
        Err(Error::Unreachable("a dealer without a share asked for a write").into())
    }

    /// Whether this store got the key by a migration.
    pub(super) async fn is_migrated(
        &mut self,
        name: &str,
        key: &PublicKeyPackage,
    ) -> Result<bool, PartyError> {
        let stored = self.records.store.get(&record_key(&key.public_key())).await?;
        Ok(stored.is_some_and(|stored| stored.starts_with(&record_value(name, &[]))))
    }

    /// Checks the holders' points, and binds the key to this migration.
    async fn plan_migration(
        &mut self,
        name: &str,
        spec: &MigrationSpec,
        term: Option<KeyTerm>,
        agreement: &Agreement,
    ) -> Result<(Plan, LocalInputs), PartyError> {
        let (constant, own) = term.map(|term| (term.secret, term.point)).unzip();
        let points = self.exchange_points(spec, own, agreement).await?;
        spec.check_sum(&points)?;

        self.bind_key(name, spec).await?;

        let key = NewKey {
            roster: spec.roster.clone(),
            purpose: spec.purpose,
            threshold: spec.threshold,
            request_id: RequestId::from_bytes(*agreement.session.as_bytes()),
            attempt: Attempt(0),
        };
        let terms = spec.holders.values().copied().zip(points.into_values()).collect();

        let inputs = LocalInputs {
            me: self.me,
            identity: Arc::clone(&self.identity),
            constant,
            pairs: BTreeMap::new(),
            fresh: SecretBytes::random(&mut rng()),
            now_ms: self.link.now_ms(),
            timeout_ms: self.timeout_ms,
            batched: false,
        };
        Ok((import::migration::plan(key, &spec.public_key, spec.chain_code, terms)?, inputs))
    }

    /// Refuses a second committee, which would keep the key through every refresh of the first.
    async fn bind_key(&mut self, name: &str, spec: &MigrationSpec) -> Result<(), PartyError> {
        let record = record_key(&spec.public_key);
        let with_committee = record_value(name, &spec.target());
        // A whole key outlives every refresh anyway, so its import binds only the name.
        let value = match spec.holders.len() {
            1 => record_value(name, &[]),
            _ => with_committee.clone(),
        };

        // No binding is ever replaced: so far, a holder has shown only a public point.
        let store = &mut self.records.store;
        match store.get(&record).await? {
            Some(stored) if *stored == value || *stored == with_committee => Ok(()),
            None if store.create(&record, &value).await? => Ok(()),
            _ => Err(MigrationError::AlreadyMigrated(record).into()),
        }
    }

    /// Returns one unchecked point for each holder. The ceremony's session id covers them all, so
    /// they need no echo.
    async fn exchange_points(
        &mut self,
        spec: &MigrationSpec,
        own: Option<Vec<u8>>,
        agreement: &Agreement,
    ) -> Result<BTreeMap<NodeId, Vec<u8>>, PartyError> {
        let mut points = BTreeMap::new();
        if let Some(bytes) = own {
            points.insert(self.me, bytes.clone());
            self.link.deliver(agreement, vec![Outbound { to: Recipient::Everyone, bytes }]).await?;
        }
        let mut missing = agreement.peers();
        let deadline_ms = self.deadline_ms();
        missing.retain(|peer| spec.holders.contains_key(peer));
        while !missing.is_empty() {
            let input = self.link.receive(agreement, &missing, &missing, deadline_ms).await?;
            let Some(Inbound { from, bytes }) = input else {
                return Err(Error::TimedOut { missing }.into());
            };
            missing.remove(&from);
            points.insert(from, bytes);
        }
        Ok(points)
    }
}

/// Omits the parity byte of a secp256k1 key, because a key and its negation are one secret.
fn record_key(public_key: &[u8]) -> String {
    let bytes = public_key.last_chunk::<32>().into_iter().flatten();
    format!("migration.{}", bytes.map(|byte| format!("{byte:02x}")).collect::<String>())
}

fn record_value(name: &str, target: &[u8]) -> Vec<u8> {
    let mut out = Writer::default();
    out.u8(VERSION).var(name.as_bytes()).bytes(target);
    out.finish()
}
