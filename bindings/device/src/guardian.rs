//! A guardian's side of a recovery. It needs neither storage nor a server.

use quorate_core::Zeroizing;
use quorate_core::party::wallet::{self, RecoveryRelease, RecoveryRequest, Rehearsal, WalletCard};

use crate::error::{DeviceError, ErrorCode, Result};
use crate::values::{Guardian, Guardians, array, from_text, to_text};

/// A guardian's secret key, or a recovery key that the user keeps off the device.
///
/// In every method, `card` is the guardian's own copy, and `code` comes directly from its owner.
#[cfg_attr(not(target_arch = "wasm32"), derive(uniffi::Object))]
pub struct GuardianKey(wallet::GuardianKey);

/// A rehearsal's encoding starts `version | card | challenge 32 | guardians`.
fn is_rehearsal_of(rehearsal: &Rehearsal, card: &WalletCard, set: &wallet::Guardians) -> bool {
    let rehearsal = rehearsal.encode();
    let rest = rehearsal.strip_prefix(&*card.encode()).and_then(|it| it.get(32..));
    rest.zip(set.encode().get(1..)).is_some_and(|(rest, set)| rest.starts_with(set))
}

/// People write a code in groups.
fn ungrouped(code: &str) -> String {
    code.replace(|it: char| it.is_whitespace() || it == '-', "")
}

#[cfg_attr(not(target_arch = "wasm32"), uniffi::export)]
impl GuardianKey {
    /// Creates the key from 32 random bytes.
    #[cfg_attr(not(target_arch = "wasm32"), uniffi::constructor)]
    pub fn new(seed: Vec<u8>) -> Result<Self> {
        let seed = Zeroizing::new(array("seed", &Zeroizing::new(seed))?);
        Ok(Self(wallet::GuardianKey::from_seed(seed)))
    }

    /// Returns the public keys.
    pub fn guardian(&self) -> Guardian {
        (&self.0.guardian()).into()
    }

    /// Confirms that this guardian has the card and the true list of guardians, and can decrypt
    /// its part.
    pub fn rehearse(&self, card: &str, rehearsal: &str, guardians: &Guardians) -> Result<String> {
        let card = from_text("card", card, WalletCard::decode)?;
        let rehearsal = from_text("rehearsal", rehearsal, Rehearsal::decode)?;
        if !is_rehearsal_of(&rehearsal, &card, &guardians.parse()?) {
            let reason =
                "the rehearsal has another card or other guardians; ask the wallet's owner";
            return Err(DeviceError::new(ErrorCode::WrongWallet, reason));
        }
        Ok(to_text(&self.0.rehearse(&card, &rehearsal)?.encode()))
    }

    /// Approves a request, so that its delay can start. Whoever chooses the wallet's `next`
    /// guardians can recover it later, so the request must name exactly these.
    pub fn approve(
        &self,
        card: &str,
        request: &str,
        code: &str,
        next: &Guardians,
    ) -> Result<String> {
        let card = from_text("card", card, WalletCard::decode)?;
        let request = from_text("request", request, RecoveryRequest::decode)?;
        if *request.guardians() != next.parse()? {
            let reason =
                "the request names other guardians; ask the wallet's owner who they should be";
            return Err(DeviceError::new(ErrorCode::WrongWallet, reason));
        }
        Ok(to_text(&self.0.approve(&card, &request, &ungrouped(code))?.encode()))
    }

    /// Encrypts this guardian's part to the new device, after the delay.
    pub fn release(&self, card: &str, release: &str, code: &str) -> Result<String> {
        let card = from_text("card", card, WalletCard::decode)?;
        let release = from_text("release", release, RecoveryRelease::decode)?;
        Ok(to_text(&self.0.release(&card, &release, &ungrouped(code))?.encode()))
    }
}
