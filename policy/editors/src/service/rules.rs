//! The rules of top-up machines and sweepers, and the limits that bound their fees.

use quorate_policy::{
    amount::Amount,
    chain::{Asset, Kind, implementation},
    document::{Document, Limit, Rule, Wallet, units::Units},
    id::MachineId,
};

use crate::{
    EditError, asset,
    conditions::DAY,
    grants,
    render::{NewTable, array},
    spending,
};

fn family(wallet: &Wallet) -> &'static str {
    implementation(wallet.chain.family()).info().prefix
}

pub(super) fn is_bitcoin(wallet: &Wallet) -> bool {
    family(wallet) == "bitcoin"
}

/// Returns the most that one sweep or top-up needs of the coin. Limits count only the fee of a
/// sweep, and a top-up sends one fee and pays another.
pub(crate) fn transaction_allowance(wallet: &Wallet) -> Amount {
    let margin: u64 = match family(wallet) {
        // The small payment that carries a sweep.
        "bitcoin" => 10_000,
        // The rent of new accounts.
        "solana" => 10_000_000,
        _ => 0,
    };
    wallet.max_fee.saturating_add(wallet.max_fee).saturating_add(margin.into())
}

/// Returns whether the machine may already move the asset, other than to a vault.
pub(super) fn has_rule(
    document: &Document,
    wallet: &Wallet,
    machine: &MachineId,
    asset: Asset,
) -> bool {
    grants::rules_of_machine(document, wallet, machine)
        .any(|rule| grants::moves(rule, wallet, asset) && grants::vault_of(rule, wallet).is_none())
}

/// An asset that a service moves.
pub(super) struct Movable {
    pub(super) asset: Asset,
    kind: Kind,
    /// The start of its rule's id.
    prefix: String,
}

impl Movable {
    pub(super) fn coin(wallet: &Wallet) -> Self {
        Self { asset: Asset::Native, kind: Kind::Transfer, prefix: wallet.id.to_string() }
    }

    /// Returns the coin and the named tokens that a wallet can transfer.
    pub(super) fn all(document: &Document, wallet: &Wallet) -> Vec<Self> {
        let mut all = vec![Self::coin(wallet)];
        for token in document.assets().iter().filter(|token| token.chain == wallet.chain) {
            if let Some(kind) = asset::transfer_kind(token.asset) {
                let prefix = asset::rule_prefix(wallet, &token.name);
                all.push(Self { asset: token.asset, kind, prefix });
            }
        }
        all.retain(|movable| wallet.kinds.contains(&movable.kind));
        all
    }
}

/// The rolling limits on the coins that a machine spends from one wallet.
///
/// A service stops when the wallet's payments stop. Rolling limits count the spending under every
/// rule, so withdrawals would use up a lower limit; the amounts are those of a rule for payments.
pub(super) struct FeeBudget<'d> {
    wallet: &'d Wallet,
    machine: &'d MachineId,
    units: Units<'d>,
    amounts: Vec<Limit>,
    daily_count: Option<u32>,
}

impl<'d> FeeBudget<'d> {
    /// Takes the limits of the rule that lets the wallet spend the most, and prefers rules for
    /// payments. Fails if nothing would bound the fees.
    pub(super) fn of(
        document: &'d Document,
        wallet: &'d Wallet,
        machine: &'d MachineId,
        daily_count: Option<u32>,
    ) -> Result<Self, EditError> {
        let widest = grants::rules_of(document, wallet)
            .filter(|rule| !grants::is_for_top_ups(document, rule) && rule.fee_bound().is_some())
            .max_by_key(|rule| {
                let is_for_payments = !grants::is_for_sweeps(document, rule, wallet);
                (is_for_payments, rule.fee_bound())
            });
        let amounts = widest.map(Rule::fee_limits).unwrap_or_default();

        // A count would deny every Bitcoin batch that contains a sweep.
        let daily_count = if is_bitcoin(wallet) { None } else { daily_count };
        if amounts.is_empty() && daily_count.is_none() {
            let message = format!(
                "wallet {} has no rolling limit on its coin, so nothing would bound a service's fees",
                wallet.id
            );
            return Err(EditError::conflict(message).hint(
                "add one with `quorate wallet limit set`, or select other wallets with --wallet",
            ));
        }

        let units = Units::of_chain(document, wallet.chain);
        Ok(Self { wallet, machine, units, amounts, daily_count })
    }

    /// States what a thief of the machine's key can spend on `purpose`.
    pub(super) fn note(&self, purpose: &str) -> String {
        let coins = |amount| self.units.format(Asset::Native, amount);
        let mut bounds = Vec::new();
        for limit in &self.amounts {
            if let (Some(max), Some(window)) = (limit.max, limit.window) {
                bounds.push(format!("{} in {window}", coins(max)));
            }
        }
        if let Some(count) = self.daily_count {
            let each = coins(transaction_allowance(self.wallet));
            bounds.push(format!("{count} times {each} in {DAY}"));
        }

        format!(
            "a stolen key of {} can spend at most {} of wallet {} on {purpose}, which counts towards the limits for withdrawals",
            self.machine,
            bounds.join(" and at most "),
            self.wallet.id
        )
    }

    /// Renders a rule for transfers within the wallet. `to` is TOML, and `suffix` ends the rule's id.
    pub(super) fn rule(&self, movable: &Movable, to: &str, suffix: &str) -> NewTable {
        let Movable { asset, kind, prefix } = movable;
        let max_each = match asset {
            Asset::Native => spending::coin_amount(&self.units, transaction_allowance(self.wallet)),
            _ => Amount::ZERO.to_string(),
        };
        let mut limits = vec![spending::amount_limit(None, *asset, &max_each)];
        limits.extend(self.amounts.iter().map(|limit| spending::copy_limit(&self.units, limit)));
        if let Some(count) = self.daily_count {
            limits.push(spending::daily_count_limit(count));
        }

        let matches = NewTable::of("wallet", &self.wallet.id)
            .with_string("kind", kind)
            .with("to", to)
            .with_string("initiator", self.machine)
            .with_string("asset", asset);
        NewTable::allow_rule(format_args!("{prefix}-{}{suffix}", self.machine), &matches)
            .with("limits", array(limits))
    }
}
