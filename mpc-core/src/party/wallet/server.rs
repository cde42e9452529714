//! The server's side of every wallet method.

use std::io;

use super::ceremony::{KeySource, RecoveryTerms, WalletEnds, with_device};
use super::commit::CeremonyPlan;
use super::exchange::{Exchange, SignedFrame, parse};
use super::message::{
    Command, DeviceHello, EncryptedCopy, ReleasedBackup, ServerHello, WalletStatus,
};
use super::negotiation::{has_marker, marked_nonce};
use super::rules::ensure;
use super::seal::Contact;
use super::wire::Wire as _;
use super::{
    Approval, PendingRecovery, RecoveryRelease, RecoveryRequest, RecoverySetup, Wallet,
    WalletError, WalletEvent,
};
use crate::Transport;
use crate::id::{NodeId, Purpose};
use crate::party::{Party, PartyError, RecordStore};

const DEFAULT_DELAY_MS: u64 = 48 * 3_600_000;
/// The most exchanges that a device may begin during one call of the server.
const MAX_EXCHANGES: usize = 4;

/// The backend's decisions for one call of [`Party::serve_wallet`].
pub trait WalletPolicy {
    /// Whether the peer has logged in to the wallet's account. Without a login, the wallet's device
    /// can still sync and veto, because an attacker may have taken over the account.
    fn is_logged_in(&self) -> bool;

    /// The time between the notification and the earliest end of a recovery. Default: 48 hours.
    fn delay_ms(&self) -> u64 {
        DEFAULT_DELAY_MS
    }

    /// The exit key of a new wallet, as the user confirmed it without the device. Its holder can
    /// get the whole private key. Default: none, so exit kits are refused.
    fn exit_key(&self) -> Option<[u8; 32]> {
        None
    }

    /// Tells the user of a recovery, or durably queues that message. The recovery starts only if
    /// this succeeds. It may be called more than once.
    fn notify(&mut self, recovery: &PendingRecovery) -> impl Future<Output = io::Result<()>>;

    /// Whether the logged-in peer may fetch the wallet's copy, or store its first one. Refuse if the
    /// wallet's device is revoked. Default: no.
    fn allows_copy(&mut self, _wallet: &Wallet) -> impl Future<Output = bool> {
        async { false }
    }

    /// Reports a stored change, with the wallet's new state, before the device learns of it. It
    /// must not block. A crash or a store error between the write and this call loses the event.
    fn on_event(&mut self, _event: WalletEvent, _wallet: &Wallet) {}
}

/// The server's next step after an accepted command.
enum CommandOutcome {
    Close,
    Reply(Vec<u8>),
    Ceremony(Box<CeremonyPlan>),
}

/// # Wallets: the server
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Answers one wallet method of `peer`, which may be a new device, for the wallet `name`. A
    /// logged-in peer may create that wallet, or convert their 2-of-2 key of that name. The
    /// transport's clock must be Unix time.
    ///
    /// # Errors
    /// [`PartyError::Wallet`] for a refusal, which the device receives too.
    pub async fn serve_wallet(
        &mut self,
        name: &str,
        peer: NodeId,
        policy: &mut impl WalletPolicy,
    ) -> Result<(), PartyError> {
        let deadline_ms = self.deadline_ms();
        let mut first = self.poll_wallet_frame(peer, deadline_ms).await?;
        while first.number != 0 {
            first = self.poll_wallet_frame(peer, deadline_ms).await?;
        }

        for _ in 0..MAX_EXCHANGES {
            let hello: DeviceHello = parse(&first.body.0)?;
            let device = hello.device.identity;
            ensure(device.node_id() == peer, WalletError::InvalidFrame)?;

            let mut exchange = Exchange::new(first.exchange, device, &self.identity.public());
            let result = self.serve_exchange(name, &mut exchange, &first, hello, policy).await;
            if let Err(error) = &result
                && exchange.is_reply_due()
            {
                let refusal = match error {
                    PartyError::Wallet(refusal) => *refusal,
                    _ => WalletError::ServerFailed,
                };
                // The cause of the refusal matters more than a failure to send it.
                drop(self.send_wallet_frame(&mut exchange, vec![refusal.refusal_code()]).await);
            }

            match exchange.successor {
                Some(successor) => first = successor,
                None => return result.and(self.link.flush().await),
            }
        }
        Err(PartyError::PeerLeft(peer))
    }

    /// Vetoes on the user's behalf, at the server. This also voids all approvals given so far, so
    /// call it after a rollback of the store too. If the backup was released, the wallet signs
    /// only after the device's refresh or another recovery.
    ///
    /// # Errors
    /// [`WalletError::WrongDevice`] on a device.
    pub async fn cancel_recovery(&mut self, name: &str) -> Result<(), PartyError> {
        let mut wallet = self.wallet(name).await?;
        ensure(wallet.server() == self.identity.public(), WalletError::WrongDevice)?;
        wallet.recovery.set_pending(None, self.link.now_ms());
        self.records.save_wallet(&wallet).await
    }

    async fn serve_exchange(
        &mut self,
        name: &str,
        exchange: &mut Exchange,
        first: &SignedFrame,
        hello: DeviceHello,
        policy: &mut impl WalletPolicy,
    ) -> Result<(), PartyError> {
        exchange.verify(first)?;
        ensure(hello.name == name, WalletError::InvalidFrame)?;

        let server = Contact::of(&self.identity);
        let now_ms = self.link.now_ms();
        let status = self.wallet_status(&hello, policy.is_logged_in(), now_ms).await?;
        let reply =
            ServerHello { nonce: marked_nonce(), exchange: server.exchange, now_ms, status };
        self.reply_to_device(exchange, &reply.to_wire()).await?;

        let peer_skips_pairs = has_marker(&first.exchange);
        let ends = WalletEnds { name: hello.name, device: hello.device, server, peer_skips_pairs };
        loop {
            let request_id = exchange.request_id();
            let (command, envelopes) = parse(&self.receive_wallet_frame(exchange).await?)?;
            match self.run_command(&ends, command, policy).await? {
                CommandOutcome::Close => return self.reply_to_device(exchange, &[]).await,
                CommandOutcome::Reply(content) => self.reply_to_device(exchange, &content).await?,
                CommandOutcome::Ceremony(plan) => {
                    return self
                        .serve_ceremony(exchange, &ends, plan, request_id, envelopes, policy)
                        .await;
                }
            }
        }
    }

    async fn wallet_status(
        &mut self,
        hello: &DeviceHello,
        is_logged_in: bool,
        now_ms: u64,
    ) -> Result<Option<WalletStatus>, PartyError> {
        let wallet = self.records.wallet(&hello.name).await?;
        let is_device = wallet.as_ref().is_some_and(|wallet| wallet.device == hello.device);
        ensure(is_logged_in || is_device, WalletError::LoginRequired)?;
        let Some(wallet) = wallet else {
            return Ok(None);
        };
        ensure(wallet.server() == self.identity.public(), WalletError::WrongWallet)?;
        self.records.erase_superseded(&wallet, self.me).await?;
        let card = wallet.card();
        let device = wallet.device();
        let sharing = wallet.public.sharing();
        let proof = match is_device && hello.sharing != Some(sharing) {
            true => Some(self.commit_proof(&wallet).await?),
            false => None,
        };
        let recovery = wallet.recovery.for_device(&self.identity, &card, now_ms);
        Ok(Some(WalletStatus { card, device, sharing, recovery, proof }))
    }

    async fn run_command(
        &mut self,
        ends: &WalletEnds,
        command: Command,
        policy: &mut impl WalletPolicy,
    ) -> Result<CommandOutcome, PartyError> {
        let needs_login = !matches!(command, Command::Close | Command::Veto);
        ensure(policy.is_logged_in() || !needs_login, WalletError::LoginRequired)?;

        let name = &ends.name;
        let sender = &ends.device;
        let now_ms = self.link.now_ms();
        let previous = self.records.wallet(name).await?;
        let (terms, source) = match (command, previous.clone()) {
            (Command::Close, _) => return Ok(CommandOutcome::Close),
            (Command::Generate(purpose, setup), None) => {
                ensure(self.records.key(name).await?.is_none(), WalletError::NameTaken)?;
                (creation_terms(ends, Some(purpose), &setup, policy)?, KeySource::New(purpose))
            }
            (Command::Convert(sharing, setup), None) => {
                let (share, peer) = self.convertible_share(name).await?;
                let is_same = (share.public().sharing(), peer) == (sharing, sender.identity);
                ensure(is_same, WalletError::NotConvertible)?;
                (creation_terms(ends, None, &setup, policy)?, KeySource::Held(share, peer))
            }
            (Command::Generate(..) | Command::Convert(..), Some(_)) => {
                return Err(WalletError::NameTaken.into());
            }
            (_, None) => return Err(WalletError::NotFound.into()),
            (Command::Refresh, Some(wallet)) => {
                wallet.check_refresh(sender)?;
                let share = self.records.wallet_share(&wallet).await?;
                (RecoveryTerms::of_refresh(&wallet)?, KeySource::Held(share, wallet.device()))
            }
            (Command::Finish(digest) | Command::Replace(digest), Some(wallet)) => {
                let request = wallet.recovery.check_finish(sender, &digest, now_ms)?;
                let share =
                    with_device(&self.records.wallet_share(&wallet).await?, request.device())?;
                (RecoveryTerms::of_request(request), KeySource::Held(share, request.device()))
            }
            (Command::Start(request, approvals), Some(wallet)) => {
                ensure(request.device == *sender, WalletError::WrongDevice)?;
                let ready_at_ms = self.start_delay(wallet, *request, &approvals, policy).await?;
                return Ok(CommandOutcome::Reply(ready_at_ms.to_wire()));
            }
            (Command::Veto, Some(wallet)) => {
                self.veto(wallet, sender, policy).await?;
                return Ok(CommandOutcome::Reply(Vec::new()));
            }
            (Command::Release(digest), Some(wallet)) => {
                return self.release(wallet, sender, &digest, policy).await;
            }
            (Command::Rehearse, Some(wallet)) => {
                wallet.check_device(sender)?;
                // The backup stays here: an old copy of the device's disk has the identity too.
                wallet.verify_backup(&self.records.wallet_backup(&wallet).await?)?;
                return Ok(CommandOutcome::Reply(wallet.escrow.0));
            }
            (Command::FetchCopy, Some(wallet)) => {
                ensure(policy.allows_copy(&wallet).await, WalletError::CopyRefused)?;
                let copy = self.records.wallet_copy(&wallet).await?.ok_or(WalletError::NoCopy)?;
                policy.on_event(WalletEvent::CopyFetched, &wallet);
                return Ok(CommandOutcome::Reply(EncryptedCopy(copy).to_wire()));
            }
        };

        Ok(CommandOutcome::Ceremony(Box::new(CeremonyPlan { source, terms, previous })))
    }

    async fn veto(
        &mut self,
        mut wallet: Wallet,
        sender: &Contact,
        policy: &mut impl WalletPolicy,
    ) -> Result<(), PartyError> {
        wallet.check_device(sender)?;
        let was_pending = wallet.pending_recovery().is_some();
        wallet.recovery.veto(self.link.now_ms())?;

        match was_pending {
            true => self.commit_wallet(&wallet, WalletEvent::Vetoed, policy).await,
            // The write still voids approvals, and fails a concurrent start.
            false => self.records.save_wallet(&wallet).await,
        }
    }

    async fn release(
        &mut self,
        mut wallet: Wallet,
        sender: &Contact,
        digest: &[u8; 32],
        policy: &mut impl WalletPolicy,
    ) -> Result<CommandOutcome, PartyError> {
        let request = wallet.recovery.release(sender, digest, self.link.now_ms())?;
        let release = RecoveryRelease::new(&self.identity, request, wallet.escrow()?.split_key);
        let backup = self.records.wallet_backup(&wallet).await?;
        self.commit_wallet(&wallet, WalletEvent::BackupReleased, policy).await?;

        let reply = ReleasedBackup { release, public: wallet.public, backup };
        Ok(CommandOutcome::Reply(reply.to_wire()))
    }

    /// Returns the ready time.
    async fn start_delay(
        &mut self,
        mut wallet: Wallet,
        request: RecoveryRequest,
        approvals: &[Approval],
        policy: &mut impl WalletPolicy,
    ) -> Result<u64, PartyError> {
        if let Some(pending) = wallet.pending_recovery().filter(|it| it.request == request) {
            return Ok(pending.ready_at_ms);
        }

        let guardians = wallet.guardians()?;
        let delay_ms = policy.delay_ms();
        let now_ms = self.link.now_ms();
        let mut pending =
            wallet.check_start(&self.identity, &guardians, request, approvals, now_ms, delay_ms)?;
        policy.notify(&pending).await?;

        // A slow notification must not shorten the time for a veto.
        let ready_at_ms = pending.ready_at_ms.max(self.link.now_ms().saturating_add(delay_ms));
        pending.ready_at_ms = ready_at_ms;
        wallet.recovery.set_pending(Some(pending), self.link.now_ms());
        self.commit_wallet(&wallet, WalletEvent::RecoveryStarted, policy).await?;
        Ok(ready_at_ms)
    }
}

fn creation_terms(
    ends: &WalletEnds,
    purpose: Option<Purpose>,
    setup: &RecoverySetup,
    policy: &impl WalletPolicy,
) -> Result<RecoveryTerms, WalletError> {
    let is_confirmed = setup.exit_key.is_none() || setup.exit_key == policy.exit_key();
    ensure(is_confirmed, WalletError::ExitKeyUnconfirmed)?;
    RecoveryTerms::of_creation(purpose, setup, [ends.device.identity, ends.server.identity])
}
