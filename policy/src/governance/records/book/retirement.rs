//! The wait before a key's retirement.
//!
//! A retirement is final, and one tightening can remove a key's wallets at once. A key is therefore
//! retired only after no wallet has used it for the delay of a loosening. That leaves others time
//! to suspend stolen credentials. Nor is a key retired while a wallet may pay it as a vault.

use super::RecordSet;
use crate::base::moment::Moment;
use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::family::WalletRef;
use crate::chains::transaction::WalletKeys;
use crate::governance::key_operation::KeyOperationError;
use crate::governance::records::RecordError;
use crate::rules::statement::Retirement;

impl RecordSet {
    /// Checks a newly submitted retirement: neither a pending version nor one that was in force
    /// during the last loosening delay may name the key.
    ///
    /// A stored or replicated retirement is not checked. Other nodes have applied it for good.
    ///
    /// # Errors
    /// [`KeyOperationError::KeyInUse`].
    pub fn check_key_unused(&self, order: &Retirement, now: &Moment) -> Result<(), RecordError> {
        let Some(in_force) = self.in_force(now) else {
            return Ok(());
        };
        let delay = in_force.document().authority().loosen.delay;
        let since_ms = self.chain.reached(now).saturating_sub(delay.as_ms());

        // Newest first, so that the error names the last version that used the key.
        let versions: Vec<_> = self.chain.applied_since(since_ms).collect();
        let mut replaced_ms = None;
        for (id, terms) in versions.into_iter().rev() {
            let version = self.chain.installed(&id)?;
            let mut wallets = version.document().wallets().values();
            if let Some(wallet) = wallets.find(|wallet| wallet.key_id == order.key.key) {
                let wallet = wallet.id.clone();
                let until_ms = replaced_ms.map(|ms: u64| ms.saturating_add(delay.as_ms()));
                return Err(KeyOperationError::KeyInUse { wallet, until_ms }.into());
            }
            if version.document().version() <= in_force.document().version() {
                replaced_ms = Some(terms.applied_ms);
            }
        }
        Ok(())
    }

    /// Checks that no vault of the version in force or of a pending one is an address of the key that
    /// is to be retired: its own, or that of a former wallet. `keys` are those of that key.
    ///
    /// # Errors
    /// [`KeyOperationError::KeyIsVault`].
    pub fn check_key_is_no_vault(
        &self,
        order: &Retirement,
        keys: &dyn WalletKeys,
        now: &Moment,
    ) -> Result<(), KeyOperationError> {
        let context = DecodeContext::without_policy(SummaryVersion::V2);
        for version in self.in_force(now).into_iter().chain(self.pending(now)) {
            let former = version.keys.paths_of_key(&order.key.key).map(Vec::as_slice);
            let paths: Vec<&[u32]> = former.chain([&[][..]]).collect();

            let wallets = version.document().wallets().values();
            for wallet in wallets.filter(|wallet| !wallet.vaults.is_empty()) {
                let at = |path| WalletRef { chain: wallet.chain, keys, path, context }.address();
                let mut addresses = paths.iter().filter_map(|path| at(path).ok());
                if let Some(vault) = addresses.find(|address| wallet.vaults.contains(address)) {
                    let (wallet, vault) = (wallet.id.clone(), Box::new(vault));
                    return Err(KeyOperationError::KeyIsVault { wallet, vault });
                }
            }
        }
        Ok(())
    }
}
