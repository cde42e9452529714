//! The device's side of an exchange: catching up, commands and ceremonies.

use super::ceremony::{EscrowPlan, KeySource, RecoveryTerms, WalletCeremony, WalletEnds};
use super::escrow::Escrow;
use super::exchange::Exchange;
use super::message::{
    BackupDeposit, Command, CommitProof, DeviceHello, Envelopes, ServerHello, WalletStatus,
};
use super::negotiation::{has_marker, marked_nonce};
use super::record::invalid_backup;
use super::rules::ensure;
use super::seal::Contact;
use super::wire::Wire;
use super::{ExitKit, Wallet, WalletCard, WalletError};
use crate::dkg::DkgCertificate;
use crate::id::Epoch;
use crate::identity::IdentityPublic;
use crate::party::{Party, PartyError, RecordStore, rng};
use crate::reshare::Certificate;
use crate::{Transport, backup};

/// An exchange after its hellos.
pub(super) struct WalletConnection {
    exchange: Exchange,
    ends: WalletEnds,
    pub(super) server_time_ms: u64,
    pub(super) status: Option<WalletStatus>,
    /// This device's record, which may be stale.
    pub(super) local: Option<Wallet>,
}

impl WalletConnection {
    pub(super) fn status(&self) -> Result<&WalletStatus, WalletError> {
        self.status.as_ref().ok_or(WalletError::NotFound)
    }

    /// Returns the wallet if this device holds a share of the server's active sharing.
    pub(super) fn current(&self) -> Result<Wallet, WalletError> {
        let status = self.status()?;
        ensure(status.device == self.ends.device.identity, WalletError::WrongDevice)?;
        let local = self.local.clone().filter(|local| local.public.sharing() == status.sharing);
        local.ok_or(WalletError::StaleShare)
    }

    /// Returns the wallet if the creation or request with the digest `origin` is complete.
    pub(super) fn completed(&self, origin: &[u8; 32]) -> Option<Wallet> {
        self.current().ok().filter(|wallet| wallet.origin == *origin)
    }
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Starts an exchange, and completes a ceremony that only the server has committed.
    pub(super) async fn open_exchange(
        &mut self,
        name: &str,
        server: IdentityPublic,
    ) -> Result<WalletConnection, PartyError> {
        let device = Contact::of(&self.identity);
        ensure(device.identity != server, WalletError::WrongDevice)?;
        let mut local = self.records.wallet(name).await?;
        if let Some(wallet) = &local {
            ensure(wallet.server() == server, WalletError::NameTaken)?;
            self.records.erase_superseded(wallet, self.me).await?;
        }

        let sharing = local.as_ref().map(|wallet| wallet.public.sharing());
        let hello = DeviceHello { name: name.to_owned(), device, sharing };
        let mut exchange = Exchange::new(marked_nonce(), server, &server);
        let reply: ServerHello = self.call_server(&mut exchange, hello.to_wire()).await?;

        if let Some(WalletStatus { sharing, proof: Some(proof), .. }) = &reply.status
            && let Some(candidate) = self.records.candidate_wallet(name, *sharing).await?
            && candidate.server() == server
            && local.as_ref().is_none_or(|active| is_successor(&candidate, active))
        {
            local = Some(self.activate_wallet(candidate, proof.clone()).await?);
        }

        let server = Contact { identity: server, exchange: reply.exchange };
        let peer_skips_pairs = has_marker(&reply.nonce);
        let ends = WalletEnds { name: hello.name, device: hello.device, server, peer_skips_pairs };
        Ok(WalletConnection {
            exchange,
            ends,
            server_time_ms: reply.now_ms,
            status: reply.status,
            local,
        })
    }

    /// Runs a command that starts no ceremony.
    pub(super) async fn send_command<R: Wire>(
        &mut self,
        connection: &mut WalletConnection,
        command: Command,
    ) -> Result<R, PartyError> {
        self.call_server(&mut connection.exchange, (command, Envelopes::new()).to_wire()).await
    }

    /// Ends an exchange without a ceremony, so that the server does not wait. Returns `result`,
    /// which a lost close does not affect.
    pub(super) async fn close_exchange<R>(
        &mut self,
        connection: &mut WalletConnection,
        result: Result<R, WalletError>,
    ) -> Result<R, PartyError> {
        drop(self.send_command::<()>(connection, Command::Close).await);
        Ok(result?)
    }

    /// Runs a ceremony, which ends the exchange.
    pub(super) async fn run_ceremony(
        &mut self,
        connection: &mut WalletConnection,
        command: Command,
        source: KeySource,
        terms: &RecoveryTerms,
        makes_copy: bool,
    ) -> Result<Wallet, PartyError> {
        let WalletConnection { exchange, ends, .. } = connection;
        let (mut ceremony, first) =
            WalletCeremony::start(&self.identity, ends, source, exchange.request_id())?;
        if let Some(replay) = &first.replay {
            self.records.spend(replay).await?;
        }
        let mut request = (command, first.envelopes).to_wire();
        let (share, vote) = loop {
            let turn = ceremony.answer(self.call_server(exchange, request).await?)?;
            match turn.share {
                Some(share) => break (share, turn.envelopes),
                None => request = (turn.envelopes, None::<BackupDeposit>).to_wire(),
            }
        };
        // Wipes a restored share.
        drop(ceremony);

        let (escrow, is_new) = match &terms.escrow {
            EscrowPlan::Keep(escrow) => (Escrow::clone(escrow), false),
            EscrowPlan::Replace(guardians) => {
                let card = WalletCard::new(&ends.name, ends.server.identity, share.public());
                (Escrow::new(&card, guardians, &share), true)
            }
        };
        let backup = backup::create(&share, &escrow.recovery_key(), &mut rng());
        let candidate = terms.candidate(ends, share.public(), &escrow)?;
        let deposit = BackupDeposit {
            backup: backup.map_err(invalid_backup)?,
            escrow: is_new.then_some(escrow),
            copy: if makes_copy { Some(self.make_copy(&candidate, &share).await?) } else { None },
        };

        self.records.save_wallet_share(&candidate, &share).await?;
        let proof = self.call_server(exchange, (vote, Some(deposit)).to_wire()).await?;
        self.activate_wallet(candidate, proof).await
    }

    async fn activate_wallet(
        &mut self,
        mut wallet: Wallet,
        proof: CommitProof,
    ) -> Result<Wallet, PartyError> {
        ensure(is_certified(&wallet, &proof.certificate.0), WalletError::InvalidFrame)?;
        // The wallet replaces an ordinary key of its name, so it must be that key's next sharing.
        let key = self.records.key(&wallet.name).await?;
        let is_free = key.is_none_or(|key| {
            let certificate = Certificate::stored(&proof.certificate.0);
            certificate.is_ok_and(|certificate| certificate.verify(key.lineage.active()).is_ok())
        });
        ensure(is_free, WalletError::NameTaken)?;
        if let Some(exit_key) = &wallet.exit_key {
            let share = self.records.wallet_share(&wallet).await?;
            let server_half = proof.exit_backup.ok_or(WalletError::InvalidBackup)?;
            let kit = ExitKit::new(&share, server_half, exit_key)?;
            self.records.save_exit_kit(&wallet.name, &kit).await?;
        }
        wallet.certificate = proof.certificate;
        self.records.save_wallet(&wallet).await?;
        self.records.erase_superseded(&wallet, self.me).await?;
        Ok(wallet)
    }
}

pub(super) fn is_successor(candidate: &Wallet, active: &Wallet) -> bool {
    candidate.card() == active.card() && candidate.public.epoch() > active.public.epoch()
}

fn is_certified(wallet: &Wallet, certificate: &[u8]) -> bool {
    if wallet.public.epoch() == Epoch(0) {
        let certificate = DkgCertificate::decode(&wallet.roster, certificate);
        certificate.is_ok_and(|certificate| certificate.key_id() == wallet.public.key_id())
    } else {
        Certificate::decode(certificate).is_ok_and(|it| it.verify_new(&wallet.public))
    }
}
