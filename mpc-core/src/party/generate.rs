//! Key generation.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::handshake::Operation;
use super::link::Agreement;
use super::records::{KeyRecord, Secrets};
use super::{Party, PartyError, RecordStore, rng};
use crate::dkg::{DkgOutput, KeyGeneration, Setup};
use crate::id::{Attempt, Epoch, Params, Purpose, RequestId, SharingId};
use crate::keys::PublicKeyPackage;
use crate::lineage::Lineage;
use crate::roster::Roster;
use crate::session::{Ready, Step, WriteKind};
use crate::{Error, Transport};

/// # Key generation
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Generates a key that any `threshold` members of `roster` can sign with. All members call
    /// this. If the key exists already, returns its active sharing.
    ///
    /// # Errors
    /// [`PartyError::NameTaken`] if the key was generated with other arguments, or migrated.
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::id::Purpose;
    /// use quorate_core::roster::{Member, Roster};
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, members: [Member; 3]) -> Result<(), Box<dyn std::error::Error>> {
    /// // Each member is the result of one node's `NodeKeys::member`.
    /// let roster = Roster::new(members)?;
    /// party.generate("wallet", Purpose::Ecdsa, &roster, 2).await?;
    /// let public_key = party.sync("wallet").await?.public_key();
    /// # Ok(()) }
    /// ```
    pub async fn generate(
        &mut self,
        name: &str,
        purpose: Purpose,
        roster: &Roster,
        threshold: u16,
    ) -> Result<PublicKeyPackage, PartyError> {
        let params = Params::new(threshold, u16::try_from(roster.len()).unwrap_or(u16::MAX))?;
        let (mut key, deadline_ms) = self.begin(name).await?;
        let arguments = roster.params_hash(purpose, threshold);
        let operation = Operation::new(name, "generate", &arguments, roster.nodes(), deadline_ms);

        loop {
            if let Some(key) = &key {
                let base = key.lineage.base();
                if (&key.first_roster, base.purpose(), base.params()) != (roster, purpose, params)
                    || self.is_migrated(name, base).await?
                {
                    return Err(PartyError::NameTaken(name.to_owned()));
                }
                return Ok(self.finish(key.lineage.active().clone()));
            }

            if purpose.needs_pairs() {
                self.poison.check_peers(roster.nodes())?;
            }
            if let Some(agreement) = self.agree(&operation, &mut key).await? {
                let setup = Setup {
                    roster: roster.clone(),
                    me: self.me,
                    purpose,
                    params,
                    request_id: RequestId::from_bytes(*agreement.session.as_bytes()),
                    attempt: Attempt(0),
                    pairs: BTreeMap::new(),
                };
                let identity = Arc::clone(&self.identity);
                let now_ms = self.link.now_ms();
                let started =
                    KeyGeneration::start(setup, identity, &mut rng(), now_ms, self.timeout_ms)?;
                let public = self.run_generation(name, started, &agreement).await?;
                return Ok(self.finish(public));
            }
        }
    }

    pub(super) async fn run_generation(
        &mut self,
        name: &str,
        (mut session, mut step): (KeyGeneration, Step<DkgOutput>),
        agreement: &Agreement,
    ) -> Result<PublicKeyPackage, PartyError> {
        loop {
            let effects = match step.split() {
                Ready::Now(effects) => effects,
                Ready::AfterWrite(write, held) => {
                    match write.kind() {
                        WriteKind::Replay | WriteKind::Entry => self.records.spend(&write).await?,
                        WriteKind::Share => self.records.save_share(name, Epoch(0), &write).await?,
                        WriteKind::Certificate => {
                            let sharing = SharingId::from_bytes(write.subject());
                            let key = self.activate_key(name, sharing, write.bytes()).await?;
                            key.ok_or(Error::Unreachable("the store lost a pending share"))?;
                        }
                    }
                    held.release(write.stored())?
                }
            };

            self.link.deliver(agreement, effects.send).await?;
            if let Some(output) = effects.output {
                self.link.flush().await?;
                return Ok(output.share.public().clone());
            }
            step = self.link.advance(agreement, &mut session).await?;
        }
    }

    /// Stores the key record, if `certificate` completes this node's pending share of `sharing`.
    pub(super) async fn activate_key(
        &mut self,
        name: &str,
        sharing: SharingId,
        certificate: &[u8],
    ) -> Result<Option<KeyRecord>, PartyError> {
        let Some(pending) = self.records.pending(name, sharing).await? else {
            return Ok(None);
        };
        let first_roster = pending.roster().clone();
        let Some(secrets) = Secrets::certified(pending, certificate) else {
            return Ok(None);
        };
        let key = KeyRecord {
            first_roster,
            first_certificate: certificate.to_vec(),
            lineage: Lineage::new(secrets.share.public().clone(), true).requiring_proofs(),
            is_stored: true,
        };
        self.save_key(name, &key).await?;
        Ok(Some(key))
    }
}
