//! The device's side of rehearsals, recoveries and changes of guardians.

use quorate_core::party::RecordStore as _;
use quorate_core::party::wallet::{
    self, Approval, GuardianPart, Rehearsal, Wallet, WalletCard, WalletError,
};

use crate::error::{DeviceError, ErrorCode, Result};
use crate::values::{self, Guardians, RecoveryRequest, WalletInfo, from_text, to_text};
use crate::{device::Device, host::Host};

/// The card of a wallet that guardians have confirmed, or that this device recovers or imports.
pub(crate) const RECOVERABLE: &str = "device.recoverable";
/// The wallet's guardians, then the open rehearsal. Guardians may take days to answer it.
const REHEARSAL: &str = "device.rehearsal";
/// The same for the last confirmed rehearsal, so that its confirmation can be repeated.
const CONFIRMED_REHEARSAL: &str = "device.confirmed-rehearsal";
/// Present from a recovery that was cancelled after its release until the next change of guardians.
pub(crate) const CANCELLED_RELEASE: &str = "device.cancelled-release";

fn parse_request(text: &str) -> Result<wallet::RecoveryRequest> {
    from_text("request", text, wallet::RecoveryRequest::decode)
}

impl<H: Host> Device<H> {
    pub(crate) async fn is_recoverable(&self, wallet: &Wallet) -> Result<bool> {
        let card = self.store.clone().get(RECOVERABLE).await?;
        Ok(card.is_some_and(|it| *it == wallet.card().encode()))
    }

    pub(crate) async fn should_change_guardians(&self) -> Result<bool> {
        Ok(self.store.clone().get(CANCELLED_RELEASE).await?.is_some())
    }

    pub(crate) async fn record_cancelled_release(&mut self) -> Result<()> {
        Ok(self.store.put(CANCELLED_RELEASE, &[]).await?)
    }

    /// Even the same guardians get new parts in a change.
    pub(crate) async fn forget_rehearsals(&mut self) -> Result<()> {
        self.store.erase(CONFIRMED_REHEARSAL).await?;
        Ok(self.store.erase(REHEARSAL).await?)
    }

    /// Ignores a rehearsal of former guardians.
    async fn stored_rehearsal(
        &mut self,
        key: &str,
        guardians: &wallet::Guardians,
    ) -> Result<Option<Rehearsal>> {
        let record = self.store.get(key).await?;
        Ok(record.and_then(|it| Rehearsal::decode(it.strip_prefix(&*guardians.encode())?).ok()))
    }

    pub(crate) async fn rehearse(&mut self) -> Result<String> {
        let guardians = self.wallet().await?.guardians()?;
        if let Some(open) = self.stored_rehearsal(REHEARSAL, &guardians).await? {
            return Ok(to_text(&open.encode()));
        }
        let rehearsal = self.party().await?.rehearse_recovery(&self.name).await?.encode();
        self.store.put(REHEARSAL, &[&guardians.encode()[..], &rehearsal].concat()).await?;
        Ok(to_text(&rehearsal))
    }

    pub(crate) async fn confirm_rehearsal(
        &mut self,
        answers: &[String],
        required: u16,
    ) -> Result<Vec<String>> {
        let wallet = self.wallet().await?;
        let guardians = wallet.guardians()?;
        let open = self.stored_rehearsal(REHEARSAL, &guardians).await?;
        let last = self.stored_rehearsal(CONFIRMED_REHEARSAL, &guardians).await?;
        let rehearsal = open.or(last).ok_or_else(|| {
            DeviceError::new(ErrorCode::StaleRequest, "no rehearsal is open; start one")
        })?;
        let confirmed = rehearsal.confirmed_by(&values::answers(answers, Approval::decode)?);
        if confirmed.len() < guardians.threshold().max(required).into() {
            return Err(WalletError::TooFewGuardians.into());
        }
        self.store.put(RECOVERABLE, &wallet.card().encode()).await?;
        let record = [guardians.encode(), rehearsal.encode()].concat();
        self.store.put(CONFIRMED_REHEARSAL, &record).await?;
        self.store.erase(REHEARSAL).await?;
        Ok(confirmed.into_iter().map(wallet::Guardian::did).collect())
    }

    pub(crate) async fn request_recovery(
        &mut self,
        card: &str,
        next: &Guardians,
    ) -> Result<RecoveryRequest> {
        let card = from_text("card", card, WalletCard::decode)?;
        if (card.name(), card.server()) != (&self.name, self.server) {
            return Err(WalletError::WrongWallet.into());
        }
        let request = self.party().await?.request_recovery(&card, &next.parse()?).await?;
        // Written now, because any later exchange can complete an interrupted restore.
        if self.stored_wallet().await?.is_none() {
            self.store.put(RECOVERABLE, &card.encode()).await?;
        }
        Ok(RecoveryRequest { request: to_text(&request.encode()), code: request.code() })
    }

    pub(crate) async fn start_recovery(&self, request: &str, approvals: &[String]) -> Result<u64> {
        let (request, approvals) =
            (parse_request(request)?, values::answers(approvals, Approval::decode)?);
        Ok(values::unix_ms(self.party().await?.start_recovery(&request, &approvals).await?))
    }

    pub(crate) async fn veto_recovery(&self) -> Result<()> {
        Ok(self.party().await?.veto_recovery(&self.name).await?)
    }

    pub(crate) async fn release_backup(&self, request: &str) -> Result<String> {
        Ok(to_text(&self.party().await?.release_backup(&parse_request(request)?).await?.encode()))
    }

    pub(crate) async fn restore(&self, request: &str, parts: &[String]) -> Result<WalletInfo> {
        let parts = values::answers(parts, GuardianPart::decode)?;
        self.describe(self.party().await?.restore(&parse_request(request)?, &parts).await?).await
    }

    pub(crate) async fn change_guardians(&mut self, request: &str) -> Result<WalletInfo> {
        let request = parse_request(request)?;
        self.disconnect();
        self.forget_rehearsals().await?;

        let epoch = self.stored_wallet().await?.map(|it| it.public().epoch());
        let wallet = self.party().await?.with_copy_note(&[]).change_guardians(&request).await?;
        // The repeat of a finished change replaces no recovery key.
        if epoch != Some(wallet.public().epoch()) {
            self.store.erase(CANCELLED_RELEASE).await?;
        }
        self.describe(wallet).await
    }
}
