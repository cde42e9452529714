//! The names from which the cases of one chain family are generated. There are few of each, so that
//! rules overlap.

use quorate_policy::transaction::WalletKeys;

use super::payload::{self, Payload};
use super::random::Random;

pub(super) const NATIVE: &str = "native";

/// The policy features and payloads that are generated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Features {
    /// Those that the Lean model has, without those of `Budgets`.
    Modelled,
    /// Also budgets, prices, alternatives, delays from approval and groups as initiators.
    Budgets,
    /// Those of `Budgets`, mostly under schema 4, and changes between schemas 3 and 4.
    Schema4,
    /// Those of `Schema4`, with vaults, memos, and more limits and transfer requests.
    Vaults,
    /// Those of `Schema4`, with working hours and budgets whose `above` has a delay alone.
    TimeLocks,
    /// Those of `Modelled`, and typed data, defined functions, creations, the risk gate and
    /// changing fee allowances.
    Extended,
}

impl Features {
    pub(super) const fn has_budgets(self) -> bool {
        matches!(self, Self::Budgets | Self::Schema4 | Self::Vaults | Self::TimeLocks)
    }

    pub(super) const fn has_schema_4(self) -> bool {
        matches!(self, Self::Schema4 | Self::Vaults | Self::TimeLocks)
    }
}

/// A contract function that rules can name.
#[derive(Clone)]
pub(super) struct Function {
    pub(super) contract: String,
    pub(super) selector: String,
}

/// The TOML of a rule's target that the model does not have.
#[derive(Clone, PartialEq)]
pub(super) struct ExtendedTarget {
    pub(super) keys: String,
    /// A constraint that an allow rule may add to `keys`.
    pub(super) fields: Option<String>,
    /// Set if `keys` defines a function, which only an allow rule may do.
    pub(super) transfers: Option<String>,
}

/// One chain family.
pub(super) struct Fixture {
    pub(super) family: &'static str,
    pub(super) chain: &'static str,
    /// Another chain of the family.
    pub(super) other_chain: &'static str,
    /// The symbol of the native coin.
    pub(super) coin: &'static str,
    pub(super) coin_decimals: u32,
    pub(super) kinds: &'static [&'static str],
    /// Whether a wallet's kind `transfer` includes `stake` and `own_account`.
    pub(super) implies_staking: bool,
    /// Amounts, fees and limits are small multiples of this, so that totals often equal a bound.
    pub(super) unit: u64,
    pub(super) assets: Vec<String>,
    /// The addresses that policies name. Transfer requests pay the first.
    pub(super) addresses: Vec<String>,
    pub(super) functions: Vec<Function>,
    pub(super) extended_targets: Vec<ExtendedTarget>,
    pub(super) has_fee_allowance: bool,
    /// Whether a transfer request may have a memo.
    pub(super) has_memos: bool,
    /// The rent that a transfer request of the native coin reserves.
    pub(super) transfer_rent: u64,
    pub(super) keys: Box<dyn WalletKeys>,
    pub(super) payload: fn(&Generator<'_>) -> Payload,
    /// The labels of payloads that must be approved often enough.
    pub(super) labels: &'static [&'static str],
}

impl Fixture {
    pub(super) fn all() -> Vec<Self> {
        vec![
            payload::solana::fixture(),
            payload::evm::fixture(),
            payload::bitcoin::fixture(),
            #[cfg(feature = "tron")]
            payload::tron::fixture(),
        ]
    }
}

/// The source of one case's random choices.
pub(super) struct Generator<'f> {
    pub(super) fixture: &'f Fixture,
    pub(super) features: Features,
    pub(super) random: Random,
}

impl Generator<'_> {
    /// Returns between one and `most` units.
    pub(super) fn amount(&self, most: u64) -> u64 {
        self.fixture.unit * (1 + self.random.below(most))
    }

    pub(super) fn fee(&self) -> u64 {
        self.fixture.unit * if self.random.percent(10) { 3 } else { 2 }
    }

    /// Decides whether to use one of the features of [`Features::Budgets`].
    pub(super) fn uses_budgets(&self, probability: u64) -> bool {
        self.features.has_budgets() && self.random.percent(probability)
    }

    /// Decides whether to use one of the features that [`Features::Schema4`] adds.
    pub(super) fn uses_schema_4(&self, probability: u64) -> bool {
        self.features.has_schema_4() && self.random.percent(probability)
    }

    /// Decides whether to use one of the features that [`Features::Vaults`] adds.
    pub(super) fn uses_vaults(&self, probability: u64) -> bool {
        self.features == Features::Vaults && self.random.percent(probability)
    }

    /// Decides whether to use one of the features that [`Features::TimeLocks`] adds.
    pub(super) fn uses_time_locks(&self, probability: u64) -> bool {
        self.features == Features::TimeLocks && self.random.percent(probability)
    }

    /// Decides whether to use a feature that the model does not have.
    pub(super) fn extends(&self, probability: u64) -> bool {
        self.features == Features::Extended && self.random.percent(probability)
    }
}
