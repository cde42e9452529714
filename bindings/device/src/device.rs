//! Creating a wallet, and signing with it.
//!
//! Neither a public key nor a signature leaves a device until its wallet is known to be
//! recoverable, because either would give an address that somebody could fund.

use std::rc::Rc;

use quorate_core::id::Epoch;
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::party::channel::{ChannelError, CloseReason};
use quorate_core::party::remote::{RemoteTransport, ServerRefusal, is_valid_name};
use quorate_core::party::wallet::{RecoverySetup, Wallet, WalletError};
use quorate_core::party::{NodeKeys, Party, PartyError};

use crate::channel::{ChannelCall, ChannelResult, OwnedChannel};
use crate::copy::CopySecretBytes;
use crate::error::{DeviceError, ErrorCode, Result};
use crate::values::{self, Guardians, Item, KeyType, PendingRecovery, Signature, WalletInfo};
use crate::{host::Host, store::SnapshotStore};

pub(crate) type DeviceParty<H> = Party<SnapshotStore<H>, RemoteTransport<H>>;

/// One handle to one wallet.
pub(crate) struct Device<H> {
    pub(crate) name: String,
    pub(crate) server: IdentityPublic,
    pub(crate) store: SnapshotStore<H>,
    /// Whether the server has failed a check. The store records that too, unless its disk is full.
    pub(crate) is_blocked: bool,
    pub(crate) copy_secret: Option<CopySecretBytes>,
    /// The epoch of the stale share that the copy secret could not replace.
    pub(crate) shut_out_at: Option<Epoch>,
    host: H,
    channel: Option<OwnedChannel>,
}

impl<H: Host> Device<H> {
    pub(crate) fn new(host: H, name: String, server_key: &str) -> Result<Self> {
        if !is_valid_name(&name) {
            return Err(PartyError::InvalidName.into());
        }
        let server = IdentityPublic::from_bytes(&values::hex_key("server key", server_key)?)
            .map_err(|_| DeviceError::invalid("invalid server key; pass the server's identity"))?;
        Ok(Self {
            name,
            server,
            store: SnapshotStore::new(host.clone()),
            is_blocked: false,
            copy_secret: None,
            shut_out_at: None,
            host,
            channel: None,
        })
    }

    /// Runs any of the other methods on the current snapshot.
    pub(crate) async fn run<T>(
        &mut self,
        operation: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.store.reload().await?;
        let result = operation(self).await;
        self.store.unload();
        result
    }

    pub(crate) async fn party(&self) -> Result<DeviceParty<H>> {
        self.party_of(NodeKeys::load_or_generate(&mut self.store.clone()).await?.identity).await
    }

    pub(crate) async fn party_of(&self, identity: IdentityKey) -> Result<DeviceParty<H>> {
        let transport =
            RemoteTransport::new(self.host.clone(), &identity, self.server, &self.name)?;
        self.with_copy_settings(Party::open(identity, self.store.clone(), transport).await?).await
    }

    pub(crate) async fn stored_wallet(&self) -> Result<Option<Wallet>> {
        // A party would store an identity, and so bind the store to this handle's secret.
        if self.store.is_empty()? {
            return Ok(None);
        }
        match self.party().await?.wallet(&self.name).await {
            Ok(wallet) if wallet.server() == self.server => Ok(Some(wallet)),
            Ok(_) => Err(WalletError::WrongWallet.into()),
            Err(PartyError::Wallet(WalletError::NotFound)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn wallet(&self) -> Result<Wallet> {
        Ok(self.stored_wallet().await?.ok_or(WalletError::NotFound)?)
    }

    pub(crate) async fn recoverable_wallet(&self) -> Result<Wallet> {
        let wallet = self.wallet().await?;
        if !self.is_recoverable(&wallet).await? {
            let reason = "the guardians have not confirmed the wallet; complete a rehearsal first";
            return Err(DeviceError::new(ErrorCode::NotRecoverable, reason));
        }
        Ok(wallet)
    }

    pub(crate) async fn describe(&self, wallet: Wallet) -> Result<WalletInfo> {
        Ok(WalletInfo {
            key_type: wallet.public().purpose().into(),
            epoch: wallet.public().epoch().0,
            card: values::to_text(&wallet.card().encode()),
            guardians: wallet.guardians()?.into(),
            is_recoverable: self.is_recoverable(&wallet).await?,
            should_change_guardians: self.should_change_guardians().await?,
            has_copy: self.party().await?.has_copy(&self.name).await?,
            has_new_guardians: self.has_new_guardians().await?,
        })
    }

    pub(crate) async fn info(&self) -> Result<Option<WalletInfo>> {
        let Some(wallet) = self.stored_wallet().await? else { return Ok(None) };
        self.describe(wallet).await.map(Some)
    }

    pub(crate) async fn create(
        &self,
        key_type: KeyType,
        guardians: &Guardians,
        exit_key: Option<&str>,
    ) -> Result<WalletInfo> {
        let mut setup = RecoverySetup::new(guardians.parse()?);
        if let Some(key) = exit_key {
            setup = setup.with_exit_key(values::hex_key("exit key", key)?);
        }
        let mut party = self.party().await?;
        let wallet = party.generate_wallet(&self.name, key_type.into(), &self.server, &setup);
        self.describe(wallet.await?).await
    }

    pub(crate) async fn sync(&mut self) -> Result<Option<PendingRecovery>> {
        self.wallet().await?;
        let wallet = Box::pin(self.synced_wallet()).await?;
        if is_release_cancelled(&wallet) {
            // With nothing pending, the server has answered the sync only because of a login.
            // Boxed, because a JVM thread's stack cannot hold this future inside that of `sign`.
            Box::pin(self.refresh()).await?;
        }

        Ok(wallet.pending_recovery().map(|it| PendingRecovery {
            ready_at_ms: values::unix_ms(it.ready_at_ms()),
            replaces_device: it.replaces_device(),
        }))
    }

    pub(crate) async fn refresh(&mut self) -> Result<WalletInfo> {
        self.prepare_refresh().await?;
        let wallet = Box::pin(self.party().await?.refresh_wallet_now(&self.name)).await?;
        self.describe(wallet).await
    }

    /// Imports another device's refresh, and records a cancelled release.
    pub(crate) async fn prepare_refresh(&mut self) -> Result<()> {
        self.disconnect();
        let wallet = Box::pin(self.synced_wallet()).await?;
        // Written first, because the server forgets the release with the refresh.
        if is_release_cancelled(&wallet) {
            self.record_cancelled_release().await?;
        }
        Ok(())
    }

    pub(crate) async fn public_key(&self, path: &str) -> Result<Vec<u8>> {
        let child = self.recoverable_wallet().await?.public().derive(&values::path(path)?);
        Ok(child.map_err(DeviceError::invalid)?.public_key)
    }

    pub(crate) async fn taproot_output_key(
        &self,
        path: &str,
        merkle_root: Option<&[u8]>,
    ) -> Result<Vec<u8>> {
        let root = merkle_root.map(|it| values::array("Merkle root", it)).transpose()?;
        let wallet = self.recoverable_wallet().await?;
        let key = wallet.public().taproot_output_key(&values::path(path)?, root);
        Ok(key.map_err(DeviceError::invalid)?.to_vec())
    }

    pub(crate) async fn exit_kit(&self) -> Result<Option<String>> {
        self.recoverable_wallet().await?;
        let kit = self.party().await?.exit_kit(&self.name).await?;
        Ok(kit.map(|it| values::to_text(&it.encode())))
    }

    pub(crate) async fn unblock(&mut self) -> Result<()> {
        self.is_blocked = false;
        Ok(self.party().await?.unblock_channels(&self.name).await?)
    }

    pub(crate) fn disconnect(&mut self) {
        self.channel = None;
    }

    #[cfg(target_arch = "wasm32")]
    pub(crate) async fn prepare(&mut self, count: usize) -> Result<()> {
        self.call(ChannelCall::Prepare(count)).await.map(drop)
    }

    pub(crate) async fn sign(
        &mut self,
        idempotency_key: String,
        items: Vec<Item>,
        context: Vec<u8>,
    ) -> Result<Vec<Signature>> {
        let items = items.into_iter().map(Item::parse).collect::<Result<_>>()?;
        self.call(ChannelCall::Sign { idempotency_key, items, context }).await
    }

    /// Repeats a call if its channel has expired or its sharing has changed. A failed check is
    /// never repeated, because each one gives the server a guess at a secret.
    async fn call(&mut self, call: ChannelCall) -> Result<Vec<Signature>> {
        let call = Rc::new(call);
        let mut result = self.attempt(&call).await?;

        // A server's open channels become unavailable with any change of the wallet, such as a veto.
        if let Some(CloseReason::Expired | CloseReason::Unavailable) =
            result.as_ref().err().and_then(close_reason)
        {
            result = self.attempt(&call).await?;
        }

        // If that change was another device's refresh, only the new channel shows it.
        if result.as_ref().err().and_then(close_reason) == Some(CloseReason::StaleSharing) {
            self.sync().await?;
            result = self.attempt(&call).await?;
        }

        // After a cancelled release, the server pauses signing until the refresh that a sync makes.
        if result.as_ref().err().and_then(close_reason) == Some(CloseReason::Paused)
            && self.sync().await?.is_none()
        {
            result = self.attempt(&call).await?;
        }

        // Any proxy can send this status. If the wallet has moved, the server signs that in a sync.
        if result.as_ref().err().and_then(ServerRefusal::cause_of)
            == Some(ServerRefusal::WrongDevice)
        {
            self.sync().await?;
        }

        Ok(result?.into_iter().map(Signature::from).collect())
    }

    async fn attempt(&mut self, call: &Rc<ChannelCall>) -> Result<ChannelResult> {
        if self.is_blocked {
            return Ok(Err(ChannelError::Stopped(CloseReason::Blocked).into()));
        }
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None => {
                self.recoverable_wallet().await?;
                OwnedChannel::new(self.party().await?, self.name.clone(), self.server.node_id())
            }
        };
        let (result, channel) = channel.call(Rc::clone(call)).await;
        self.channel = channel;
        self.is_blocked = matches!(result, Err(PartyError::Channel(ChannelError::CheckFailed(_))));
        Ok(result)
    }
}

/// Whether a recovery was cancelled after it had fetched the backup of the current share.
fn is_release_cancelled(wallet: &Wallet) -> bool {
    wallet.is_backup_released() && wallet.pending_recovery().is_none()
}

fn close_reason(error: &PartyError) -> Option<CloseReason> {
    match error {
        PartyError::Channel(ChannelError::Refused(reason) | ChannelError::Stopped(reason)) => {
            Some(*reason)
        }
        _ => {
            (ServerRefusal::cause_of(error)? == ServerRefusal::Gone).then_some(CloseReason::Expired)
        }
    }
}
