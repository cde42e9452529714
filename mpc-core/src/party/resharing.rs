//! Refresh and reshare.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use super::handshake::Operation;
use super::link::Agreement;
use super::records::KeyRecord;
use super::{Party, PartyError, RecordStore, ReshareSpec, known, rng};
use crate::id::{Attempt, Epoch, SharingId};
use crate::keys::PublicKeyPackage;
use crate::lineage::Sharing;
use crate::reshare::{Certificate, Request, Resharing, Setup};
use crate::session::{Ready, Write, WriteKind};
use crate::{Error, Transport};

/// Attempts are finite and each can be signed once, so a peer must not skip to the last one.
const ATTEMPT_MARGIN: u32 = 1024;

/// # Refresh and reshare
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Gives every member a new share of the same key, and erases the old one. All members call
    /// this with the epoch after the active one. If the key has reached `epoch` already, returns
    /// its active sharing. To renew shares while a member is offline, [reshare](Self::reshare)
    /// without it.
    ///
    /// # Errors
    /// [`PartyError::EpochMismatch`] if `epoch` would skip one.
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::id::Epoch;
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>) -> Result<(), Box<dyn std::error::Error>> {
    /// party.refresh("wallet", Epoch(1)).await?;
    /// party.sync("wallet").await?;
    /// # Ok(()) }
    /// ```
    pub async fn refresh(
        &mut self,
        name: &str,
        epoch: Epoch,
    ) -> Result<PublicKeyPackage, PartyError> {
        let (mut key, deadline_ms) = self.begin(name).await?;
        loop {
            let roster = self.committee(name, key.as_ref()).await?;
            let Some(active) = key.as_ref().map(|key| key.lineage.active()) else {
                // Only the certificate of the key generation can help here.
                let operation = Operation::new(name, "refresh", &[], roster.nodes(), deadline_ms);
                if self.agree(&operation, &mut key).await?.is_some() {
                    return known(name, None);
                }
                continue;
            };
            if active.epoch() >= epoch {
                return Ok(self.finish(active.clone()));
            }
            let dealers: Vec<_> = roster.members().map(|member| member.identity).collect();
            let threshold = active.params().threshold();
            let spec = ReshareSpec::new(active.key_id(), epoch, dealers, roster, threshold)?;
            self.try_reshare(name, &spec, &mut key, deadline_ms).await?;
        }
    }

    /// Moves a key to another committee or threshold. All dealers and all new members call this.
    /// A joining member gets the key's history from the dealers. A dealer that leaves erases its
    /// share; any other former member does so in its next [`Self::sync`]. If the reshare is done
    /// already, returns the active sharing.
    ///
    /// # Errors
    /// [`PartyError::EpochMismatch`] if the epoch would skip one, or has another committee.
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::id::{Epoch, KeyId};
    /// use quorate_core::party::ReshareSpec;
    /// # use quorate_core::{identity::IdentityPublic, roster::Roster};
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, key_id: KeyId, dealers: [IdentityPublic; 2], new_roster: Roster) -> Result<(), Box<dyn std::error::Error>> {
    /// let spec = ReshareSpec::new(key_id, Epoch(1), dealers, new_roster, 2)?;
    /// party.reshare("wallet", &spec).await?;
    /// # Ok(()) }
    /// ```
    pub async fn reshare(
        &mut self,
        name: &str,
        spec: &ReshareSpec,
    ) -> Result<PublicKeyPackage, PartyError> {
        let (mut key, deadline_ms) = self.begin(name).await?;
        self.link.reset_answers();
        loop {
            if let Some(key) = &key
                && spec.is_done(key)?
            {
                if key.roster().get(&self.me).is_some() && !key.lineage.holds_active() {
                    return Err(PartyError::NoShare(key.lineage.sharing()));
                }
                return Ok(self.finish(key.lineage.active().clone()));
            }
            self.try_reshare(name, spec, &mut key, deadline_ms).await?;
        }
    }

    /// Erases the shares that [`Lineage::retained`](crate::lineage::Lineage::retained) lists, and
    /// returns their sharings. They are left when another attempt supersedes one without this node,
    /// and still count towards their threshold. Call this once the active committee has signed.
    ///
    /// # Errors
    /// As [`Self::lineage`].
    pub async fn erase_retained(&mut self, name: &str) -> Result<Vec<Sharing>, PartyError> {
        let mut key = known(name, self.begin(name).await?.0)?;
        let retained = key.lineage.retained();
        for sharing in &retained {
            key.lineage.lose(sharing);
        }
        self.save_key(name, &key).await?;
        Ok(self.finish(retained))
    }

    /// Advances `key`, by the reshare or by certificates that arrive during its handshake.
    async fn try_reshare(
        &mut self,
        name: &str,
        spec: &ReshareSpec,
        key: &mut Option<KeyRecord>,
        deadline_ms: u64,
    ) -> Result<(), PartyError> {
        let mut attempt = Attempt(0);
        if let Some(key) = key {
            if key.lineage.active().purpose().needs_pairs() && spec.roster.get(&self.me).is_some() {
                self.poison.check_peers(spec.roster.nodes())?;
            }
            attempt = spec.next_attempt(key, &self.me);
        }

        let operation = spec.operation(name, attempt, deadline_ms);
        let Some(agreement) = self.agree(&operation, key).await? else {
            return Ok(());
        };

        self.check_attempts(name, attempt, &agreement)?;

        let key = known(name, key.as_mut())?;
        if key.lineage.sharing().epoch.0.checked_add(1) != Some(spec.epoch.0) {
            return Err(spec.epoch_mismatch(key));
        }
        let request = spec.request(key, agreement.attempt, *agreement.session.as_bytes())?;
        key.lineage.admit(&request, &self.me)?;
        self.run_reshare(name, key, &request, &agreement).await
    }

    /// Refuses a peer whose attempt is far ahead of this node's, and allows more the next time.
    fn check_attempts(
        &self,
        name: &str,
        attempt: Attempt,
        agreement: &Agreement,
    ) -> Result<(), PartyError> {
        // The margin resets on success. If it only grew, a peer could reach the last attempt in
        // few retries.
        let mut margins = self.attempt_margins.lock().unwrap_or_else(PoisonError::into_inner);
        let margin = margins.remove(name).unwrap_or(ATTEMPT_MARGIN);
        let limit = attempt.0.saturating_add(margin);
        let mut hellos = agreement.hellos.iter();
        if let Some((peer, _)) = hellos.find(|(_, hello)| hello.attempt.0 > limit) {
            margins.insert(name.to_owned(), margin.saturating_add(ATTEMPT_MARGIN));
            return Err(PartyError::AttemptTooHigh(*peer));
        }
        Ok(())
    }

    async fn run_reshare(
        &mut self,
        name: &str,
        key: &mut KeyRecord,
        request: &Request,
        agreement: &Agreement,
    ) -> Result<(), PartyError> {
        let mut setup =
            Setup { request: request.clone(), me: self.me, share: None, pairs: BTreeMap::new() };
        if request.is_dealer(&self.me) {
            setup.share = Some(Arc::new(self.records.active_share(name, key).await?.share));
        }

        let identity = Arc::clone(&self.identity);
        let now_ms = self.link.now_ms();
        let (mut session, mut step) =
            Resharing::start(setup, identity, &mut rng(), now_ms, self.timeout_ms)?;

        loop {
            let effects = match step.split() {
                Ready::Now(effects) => effects,
                Ready::AfterWrite(write, held) => {
                    self.commit_reshare(name, key, request, &write).await?;
                    held.release(write.stored())?
                }
            };

            self.link.deliver(agreement, effects.send).await?;
            if effects.output.is_some() {
                return self.link.flush().await;
            }
            step = self.link.advance(agreement, &mut session).await?;
        }
    }

    async fn commit_reshare(
        &mut self,
        name: &str,
        key: &mut KeyRecord,
        request: &Request,
        write: &Write,
    ) -> Result<(), PartyError> {
        match write.kind() {
            WriteKind::Replay | WriteKind::Entry => return self.records.spend(write).await,
            WriteKind::Share => {
                let sharing = Sharing {
                    epoch: request.epoch(),
                    attempt: request.attempt(),
                    id: SharingId::from_bytes(write.subject()),
                };
                let is_member = request.is_member(&self.me);
                key.lineage.prepare(sharing, request, &self.me, is_member)?;
                if is_member {
                    self.records.save_share(name, sharing.epoch, write).await?;
                }
            }
            WriteKind::Certificate => {
                let certificate = Certificate::decode(write.bytes()).map_err(Error::from)?;
                key.lineage.learn(certificate, &self.me)?;
            }
        }

        // Written last, so that a crash leaves at most a surplus share (specification, 14.3).
        key.is_stored = true;
        self.save_key(name, key).await
    }
}
