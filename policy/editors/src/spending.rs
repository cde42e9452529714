//! The rules that `wallet add` and `wallet asset add` write: one with the daily limit, and one with the
//! approvals for large payments.

use std::collections::{BTreeMap, btree_map::Entry};

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{
        Document, Limit, Requirement, Rule, Scope,
        units::{Units, written::WrittenAmount},
    },
    id::{GroupId, WalletId},
    rule_keys::rule_keys,
    time::Period,
};

use super::{
    Draft,
    editor::{NewTable, array, string},
    grants, listed, quorums,
};
use crate::{
    args::change::SpendingArgs,
    fail::{Exit, Fail},
};

pub(super) const DAY: Period = Period::from_ms(24 * 3_600_000);
pub(super) const DEFAULT_APPROVALS: u32 = 2;
const DEFAULT_DELAY: Period = Period::from_ms(30 * 60_000);

/// Converts an amount to base units. A plain number is refused if the asset has a unit, because
/// "50" is far more likely to mean 50 coins than 50 base units.
pub(super) fn resolve(
    units: &Units<'_>,
    flag: &str,
    written: &WrittenAmount,
    asset: Asset,
) -> Result<Amount, Fail> {
    if let (None, Ok((symbol, _))) = (written.symbol(), units.unit(asset)) {
        return Err(Fail::invalid(format_args!("{flag} {written} has no unit"))
            .hint(format_args!("write the amount with its unit, as in \"50 {symbol}\"")));
    }
    let resolved = units.resolve(written, Some(asset));
    resolved
        .map(|(_, amount)| amount)
        .map_err(|error| Fail::invalid(format_args!("{flag}: {error}")))
}

/// Returns the group of `--group`, or else the policy's only group.
pub(super) fn group<'a>(
    document: &'a Document,
    args: &'a SpendingArgs,
) -> Result<&'a GroupId, Fail> {
    let groups = quorums::groups(document);
    let only = groups.first().copied().filter(|_| groups.len() == 1);
    args.group.as_ref().or(only).ok_or_else(|| {
        Fail::new(Exit::Usage, "the policy has several groups, so --group is required")
            .hint(format_args!("its groups are: {}", listed(&groups)))
    })
}

/// States the risk of rules that pay any address.
pub(super) fn any_recipient_note(wallet: &WalletId, args: &SpendingArgs) -> String {
    format!(
        "wallet {wallet} pays any address: a stolen initiator key can take {} a day without approval, in payments of up to {}",
        args.daily_limit, args.approve_above
    )
}

/// Renders a limit on an amount; without a window it limits each transaction.
pub(super) fn limit_table(window: Option<Period>, asset: Asset, max: &str) -> NewTable {
    let scope = if window.is_some() { Scope::Wallet } else { Scope::Tx };
    NewTable::default()
        .with("scope", string(scope.as_str()))
        .with_optional("window", window.map(string))
        .with("asset", string(asset))
        .with("max", string(max))
}

/// Renders an amount of the coin with its unit, or in base units if that would not read back.
pub(super) fn coin_amount(units: &Units<'_>, amount: Amount) -> String {
    let written = WrittenAmount::parse(&units.format(Asset::Native, amount)).ok();
    let is_exact = |it: &WrittenAmount| units.resolve(it, None) == Ok((Asset::Native, amount));
    written.filter(is_exact).map_or_else(|| string(amount), string)
}

/// Copies a limit on the coin or on the number of requests.
pub(super) fn copy_limit(units: &Units<'_>, limit: &Limit) -> NewTable {
    NewTable::default()
        .with("scope", string(limit.scope.as_str()))
        .with_optional("window", limit.window.map(string))
        .with_optional("asset", limit.asset.map(string))
        .with_optional("max", limit.max.map(|max| coin_amount(units, max)))
        .with_optional("count", limit.count.map(|count| count.to_string()))
}

/// The approvals that one group must give, and the requirement that may replace them.
#[derive(Debug)]
struct Approvals {
    min: u32,
    alternative: Option<Requirement>,
}

impl Approvals {
    /// Makes this at least as strict as `other`. An alternative stays only if both name its group.
    fn combine(&mut self, other: Self) {
        self.min = self.min.max(other.min);
        let both = self.alternative.take().zip(other.alternative);
        let both = both.filter(|(own, other)| own.group == other.group);
        self.alternative =
            both.map(|(own, other)| Requirement { min: own.min.max(other.min), ..own });
    }
}

/// The approvals and times of a rule.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    require: BTreeMap<GroupId, Approvals>,
    delay: Period,
    expires: Option<Period>,
}

impl Conditions {
    /// Combines the conditions of a document's rules: the strictest of each kind applies.
    pub(super) fn of<'d>(document: &Document, rules: impl IntoIterator<Item = &'d Rule>) -> Self {
        let mut all = Self::default();
        for rule in rules {
            all.delay = all.delay.max(rule.delay);
            all.expires = all.expires.into_iter().chain(rule.expires).min();

            for keys in rule_keys(document).filter(|keys| *keys.id == rule.id) {
                for (first, alternative) in keys.approvals {
                    all.require(first, alternative);
                }
            }
        }
        all
    }

    fn require(&mut self, first: &Requirement, alternative: Option<&Requirement>) {
        let approvals = Approvals { min: first.min, alternative: alternative.cloned() };
        match self.require.entry(first.group.clone()) {
            Entry::Occupied(known) => known.into_mut().combine(approvals),
            Entry::Vacant(free) => {
                free.insert(approvals);
            }
        }
    }

    /// Applies the flags to the conditions for large payments, and fills in defaults.
    pub(super) fn with_flags(
        mut self,
        document: &Document,
        args: &SpendingArgs,
    ) -> Result<Self, Fail> {
        let is_new = self.require.is_empty();
        let default_delay = if is_new { self.delay.max(DEFAULT_DELAY) } else { self.delay };
        self.delay = args.delay.unwrap_or(default_delay);

        if is_new || args.group.is_some() || args.approvals.is_some() {
            let inherited = self.require.first_key_value().filter(|_| self.require.len() == 1);
            let group = match (&args.group, inherited) {
                (None, Some((group, _))) => group,
                _ => group(document, args)?,
            };
            let min = args.approvals.or_else(|| self.require.get(group).map(|known| known.min));
            let approvals = Approvals { min: min.unwrap_or(DEFAULT_APPROVALS), alternative: None };
            self.require = BTreeMap::from([(group.clone(), approvals)]);
        }
        if self.expires.is_none_or(|expires| expires <= self.delay) {
            self.expires = Some(DAY.max(Period::from_ms(self.delay.as_ms().saturating_mul(2))));
        }
        Ok(self)
    }

    pub(super) fn add_to(&self, rule: NewTable) -> NewTable {
        let table = |group: &GroupId, min: u32| {
            NewTable::default().with("group", string(group)).with("min", min)
        };
        let require = self.require.iter().map(|(group, Approvals { min, alternative })| {
            let alternative = alternative.as_ref().map(|it| table(&it.group, it.min).inline());
            table(group, *min).with_optional("or", alternative).inline()
        });

        let has_delay = self.delay != Period::ZERO;
        rule.with_optional("require", (!self.require.is_empty()).then(|| array(require)))
            .with_optional("delay", has_delay.then(|| string(self.delay)))
            .with_optional("expires", self.expires.map(string))
    }
}

/// The payments of one asset from one wallet.
#[derive(Debug)]
pub(super) struct Payments<'a> {
    /// The start of the rules' ids.
    pub(super) prefix: String,
    pub(super) asset: Asset,
    /// The keys of `match`, apart from `asset`.
    pub(super) matches: NewTable,
    /// Rules for the coin, whose conditions and limits apply to all these payments too.
    pub(super) like: Vec<&'a Rule>,
    /// The conditions for large payments, unless flags replace them.
    pub(super) large: Conditions,
}

impl Payments<'_> {
    /// Returns the two rules, the one with the limit first.
    pub(super) fn rules(
        self,
        document: &Document,
        units: &Units<'_>,
        args: &SpendingArgs,
    ) -> Result<[NewTable; 2], Fail> {
        let Self { prefix, asset, matches, like, large } = self;
        let limit = resolve(units, "--daily-limit", &args.daily_limit, asset)?;
        if resolve(units, "--approve-above", &args.approve_above, asset)? > limit {
            let message =
                "--approve-above exceeds --daily-limit, so no payment would need approval";
            return Err(Fail::invalid(message).hint("check that the two amounts are not swapped"));
        }

        // Token transfers pay fees and rent in the coin, so the coin's limits must apply to them.
        let copied = like.iter().flat_map(|rule| &rule.limits);
        let copied = copied.filter(|it| it.asset.is_none_or(|of| of == Asset::Native));
        let daily = limit_table(Some(DAY), asset, &args.daily_limit.to_string());
        let limits = [daily].into_iter().chain(copied.map(|limit| copy_limit(units, limit)));

        let matches = matches.with("asset", string(asset));
        let rule = |suffix: &str, matches: &NewTable| {
            NewTable::default()
                .with("id", string(format_args!("{prefix}-{suffix}")))
                .with("effect", string("allow"))
                .with("match", matches.inline())
        };
        let payouts = rule("payouts", &matches).with("limits", array(limits.map(|it| it.inline())));
        let above = rule("large", &matches.with("amount_over", string(&args.approve_above)));
        Ok([
            Conditions::of(document, like).add_to(payouts),
            large.with_flags(document, args)?.add_to(above),
        ])
    }
}

/// Checks that the edit allows no more than its new rules do, and that their quorums can be met.
pub(super) fn check(
    (before, after): (&Draft, &Draft),
    wallet: &WalletId,
    args: &SpendingArgs,
) -> Result<(), Fail> {
    if !args.widen_existing_rules {
        grants::check_not_widened(&before.document, &after.document, after.wallet(wallet)?)?;
    }
    quorums::check_added(&before.document, &after.document)
}
