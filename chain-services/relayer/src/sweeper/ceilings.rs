//! Keeps a wallet's main address below a ceiling, by moving the excess to a vault.
//!
//! The balance and the open transfers are unverified, so they choose only the amount. The nodes
//! allow the sweeper no other recipient than the vault of its rule.

use std::time::Duration;

use quorate_client::{
    Transfer,
    transfer::{quotes::default_fee_cap, sweeps::written_amount},
};
use quorate_clock::wall_ms;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    id::MachineId,
};
use quorate_policy_editors::grants;

use super::{
    SweepError,
    keys::{NextKey, base_key, is_open, next_key},
    pass::Pass,
    spending::list_all,
    summary::{Summary, SweepKind},
    targets::SweepTarget,
};

/// The part of the ceiling that a move leaves, so that the next deposit does not cause another.
const KEPT_QUARTERS: u64 = 3;
/// The default lifetime of a move.
const LIFETIME: Duration = Duration::from_secs(6 * 60 * 60);
const HOUR_MS: u64 = 3_600_000;

/// Returns the amount to move from a balance, of which open transfers will pay `outgoing`.
fn excess(balance: Amount, outgoing: Amount, ceiling: Amount) -> Option<Amount> {
    let free = balance.saturating_sub(outgoing);
    if free <= ceiling {
        return None;
    }
    Some(free.saturating_sub(ceiling.scaled_floor(KEPT_QUARTERS, 4)?))
}

impl Pass {
    /// Moves funds to the vault if the wallet has more of an asset than the target's threshold.
    pub(super) async fn keep_below(
        &self,
        target: &SweepTarget,
        summary: &mut Summary,
    ) -> Result<(), SweepError> {
        let wallet = target.wallet_id();
        let asset = target.asset;
        let vault = self.vault_of(target)?;

        // Open transfers are read before the balance, so that no payment is left out of both.
        let mut outgoing = Amount::ZERO;
        for status in list_all(&self.client, wallet, "open").await? {
            if is_open(&status) && status.wallet == wallet && status.asset == asset.to_string() {
                let amount = Amount::parse(&status.amount).map_err(SweepError::invalid)?;
                outgoing = outgoing.saturating_add(amount);
            }
        }
        let quote = self.quote(wallet, asset).await?;
        let Some(excess) = excess(quote.balance, outgoing, target.threshold) else { return Ok(()) };

        // It has the default fee cap, because withdrawals queue behind it if it cannot be mined.
        let fee_cap = default_fee_cap(&target.wallet);
        let amount = excess.min(quote.spendable(asset, fee_cap).saturating_sub(outgoing));
        if asset == Asset::Native && amount <= fee_cap {
            return Ok(());
        }

        // Two sweepers that see one balance make one move. A later, equal balance has another hour.
        let now_ms = wall_ms().map_err(SweepError::Clock)?;
        let version = format!("ceiling/{}/{}", quote.balance, now_ms / HOUR_MS);
        let base = base_key(wallet, &asset.to_string(), &version, now_ms);
        let key = match next_key(&self.client, &self.initiator.id, &base, now_ms).await? {
            NextKey::Unused(key) => key,
            NextKey::Skip(reason) => {
                summary.skip_account(reason, wallet.to_owned());
                return Ok(());
            }
        };

        let text = written_amount(&self.policy, target.wallet.chain, asset, amount);
        let mut transfer = Transfer::new(wallet, text, vault.to_string(), key, &self.initiator.id);
        transfer.lifetime = self.lifetime_of(wallet, LIFETIME);
        let sweep = self.submit(target, &transfer, amount, SweepKind::VaultMove(vault)).await?;
        summary.sweeps.push(sweep);
        Ok(())
    }

    /// Returns the vault to which a rule lets this sweeper move the target's asset.
    fn vault_of(&self, target: &SweepTarget) -> Result<Address, SweepError> {
        let id = &self.initiator.id;
        let sweeper = MachineId::parse(id).map_err(SweepError::invalid)?;
        let mut moves = grants::vault_moves(&self.policy, &target.wallet, &sweeper);
        let found = moves.find(|(rule, _)| grants::moves(rule, &target.wallet, target.asset));
        found.map(|(_, vault)| vault).ok_or_else(|| {
            SweepError::Invalid(format!(
                "no rule lets {id} move this asset to a vault; add the sweeper again with `quorate relayer add`"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_leaves_three_quarters_of_the_ceiling_and_what_open_transfers_need() {
        let moved =
            |balance: u64, outgoing: u64| excess(balance.into(), outgoing.into(), 100_u64.into());

        assert_eq!(moved(100, 0), None);
        assert_eq!(moved(101, 0), Some(26_u64.into()));
        assert_eq!(moved(150, 50), None);
        assert_eq!(moved(500, 50), Some(375_u64.into()));
        assert_eq!(moved(10, 50), None);
    }
}
