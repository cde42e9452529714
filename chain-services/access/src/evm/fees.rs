//! Gas prices of first attempts and of replacements. All values are in wei per gas.

/// The prices of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fees {
    /// The maximum fee, or the gas price of a legacy transaction.
    pub(super) max: u128,
    /// The priority fee; `None` for a legacy transaction.
    pub(super) tip: Option<u128>,
}

/// The current prices of a chain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Market {
    /// `None` on a chain without EIP-1559, where `tip` is the gas price.
    pub(super) base_fee: Option<u128>,
    pub(super) tip: u128,
}

/// Returns the lowest fee that is over 10% higher.
pub(super) const fn raised(fee: u128) -> u128 {
    fee.saturating_add((fee / 10).saturating_add(1))
}

impl Fees {
    /// Returns the priority fee as mempools compare it: a legacy price counts as both fees.
    pub(super) fn priority(self) -> u128 {
        self.tip.unwrap_or(self.max)
    }

    /// Returns the higher of each fee.
    pub(super) fn highest(self, other: Self) -> Self {
        Self { max: self.max.max(other.max), tip: Some(self.priority().max(other.priority())) }
    }
}

impl Market {
    /// Returns the lowest maximum fee with which a transaction is likely to be mined now.
    pub(super) fn price(self) -> u128 {
        self.base_fee.unwrap_or(0).saturating_add(self.tip)
    }

    /// Raises the tip to `floor`, as far as `cap` allows.
    pub(super) fn with_floor(self, floor: u128, cap: u128) -> Self {
        let floor = floor.min(cap.saturating_sub(self.base_fee.unwrap_or(0)));
        Self { tip: self.tip.max(floor), ..self }
    }

    pub(super) fn is_underpriced(self, fees: Fees) -> bool {
        fees.max < self.price() || fees.priority() < self.tip
    }

    /// Returns the fees of an attempt, or `None` if `cap` is too low for the market or for
    /// replacing a signed attempt. Mempools replace one only if both fees rise by at least 10%.
    pub(super) fn offer(self, replaced: Option<Fees>, cap: u128) -> Option<Fees> {
        let (least_max, least_tip) =
            replaced.map_or((0, 0), |old| (raised(old.max), raised(old.priority())));
        let tip = self.tip.max(least_tip);
        // Twice the base fee outlasts six full blocks, which raise it by an eighth each.
        let wanted = self.base_fee.unwrap_or(0).saturating_mul(2).saturating_add(tip);
        let max = wanted.max(least_max).min(cap);
        let fees = Fees { max, tip: self.base_fee.map(|_| tip) };
        (max >= self.price().max(least_max).max(tip)).then_some(fees)
    }
}
