//! Reads a `[[rule]]` table, and defines the conditions that a rule can impose.
//!
//! A reader records each problem in `problems` and then returns `None`. It reads every key before it
//! applies `?`, so that one pass reports all problems.

use std::collections::{BTreeMap, BTreeSet};

use super::address_list::read_reference;
use super::group::{GroupMembers, initiator_group, read_initiators};
use super::hours::read::read_hours;
use super::notation::{AmountContext, only, read_amount};
use super::target::{RuleTarget, add_transfers};
use super::typed::{parse_type, read_fields};
use super::units::Units;
use super::{CallKey, DelayStart, Destinations, Match, Rule};
use crate::base::amount::Amount;
use crate::base::id::{GroupId, RuleId, WalletId};
use crate::base::problem::Problems;
use crate::base::time::Period;
use crate::base::toml_reader::{Table, Value};
use crate::chains::family_of_address;
use crate::chains::types::{Address, Asset, Kind, Selector, SpellingError};

/// The effect of a matching rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Allows transfers that satisfy its limits, approvals and delay.
    Allow,
    /// Denies, regardless of other rules.
    Deny,
}

/// A spending limit. It counts all outflow in its scope, whichever rule allowed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The outflow that is summed.
    pub scope: Scope,
    /// The length of the window; absent exactly for [`Scope::Tx`].
    pub window: Option<Period>,
    /// The asset; always present if `max` is.
    pub asset: Option<Asset>,
    /// The highest total in base units.
    pub max: Option<Amount>,
    /// The highest number of transactions.
    pub count: Option<u32>,
}

/// The outflow that a limit sums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Everything of the asset, from every wallet on the chain.
    Asset,
    /// Everything that goes to one destination, from every wallet on the chain.
    Destination,
    /// The transaction alone.
    Tx,
    /// Everything that leaves one wallet.
    Wallet,
}

/// The number of distinct members of a group who must approve. The initiator never counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirement {
    /// The group.
    pub group: GroupId,
    /// The number of approvals; at least one.
    pub min: u32,
}

/// The `require` key of a rule or of a budget's `above`.
#[derive(Default)]
struct RequiredApprovals {
    require: Vec<Requirement>,
    alternatives: BTreeMap<GroupId, Requirement>,
}

impl Scope {
    /// The name in the document.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Asset => "asset",
            Self::Destination => "destination",
            Self::Tx => "tx",
            Self::Wallet => "wallet",
        }
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        [Self::Asset, Self::Destination, Self::Tx, Self::Wallet]
            .into_iter()
            .find(|scope| scope.as_str() == text)
            .ok_or("scope must be one of \"tx\", \"wallet\", \"destination\", \"asset\"")
    }
}

pub(super) fn read_rule(
    value: &Value<'_, '_>,
    context: &AmountContext,
    members: &GroupMembers,
    has_safe_meanings: bool,
    problems: &mut Problems<'_>,
) -> Option<Rule> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, RuleId::parse));
    let effect = table.required("effect", problems, |v, p| {
        v.parsed(p, |text| match text {
            "allow" => Ok(Effect::Allow),
            "deny" => Ok(Effect::Deny),
            _ => Err("effect must be \"allow\" or \"deny\""),
        })
    });

    let mut matches =
        table.required("match", problems, |v, p| read_rule_match(v, context, members, p));
    let written_match = table.take("match");
    let units = matches
        .as_ref()
        .map_or_else(|| context.on([]), |(criteria, _)| context.of(criteria.wallets.as_ref()));
    let transfers =
        table.optional("transfers", problems, |v, p| add_transfers(v, matches.as_mut()?, p));

    let denies = effect == Some(Effect::Deny);
    for key in ["limits", "require", "delay", "delay_from", "expires", "hours", "acknowledgements"]
    {
        if denies && let Some(found) = table.take(key) {
            found.fault::<()>(
                "a deny rule always denies; this key belongs to allow rules",
                problems,
            );
        }
    }

    let limits = table
        .optional("limits", problems, |v, p| v.list(p, |v, p| read_limit(v, units.as_ref(), p)));
    let require = table.optional("require", problems, read_approvals);
    let delay = table.optional("delay", problems, |v, p| v.parsed(p, Period::parse));
    let delay_from = table.optional("delay_from", problems, |v, p| {
        if has_safe_meanings {
            return v.fault("a delay always runs from the approvals; remove delay_from", p);
        }
        p.note_schema_3_key("delay_from");
        v.parsed(p, DelayStart::parse)
    });
    let expires = table.optional("expires", problems, |v, p| v.parsed(p, Period::parse));
    let hours = table.optional("hours", problems, |v, p| {
        if !has_safe_meanings {
            return v.fault("hours need schema 4; run `quorate policy upgrade` first", p);
        }
        read_hours(v, p)
    });
    // `relayer::read_acknowledgements` reads this key, from which `is_strict` is set afterwards.
    if let Some(found) = table.take("acknowledgements")
        && has_safe_meanings
    {
        found.fault::<()>(
            "every transfer is strict, unless [ledger] has acknowledgements = \"majority\"; remove this key from the rule",
            problems,
        );
    }
    table.finish(problems);

    let (matches, target) = transfers.and(matches)?;
    let RequiredApprovals { require, alternatives } = require?.unwrap_or_default();
    let delay = delay?.unwrap_or_default();
    let delay_from = delay_from?;
    let delays_approvals = !require.is_empty() && delay != Period::ZERO;
    let default_start = if has_safe_meanings && delays_approvals {
        DelayStart::Approval
    } else {
        DelayStart::Submission
    };
    let rule = Rule {
        id: id?,
        effect: effect?,
        matches,
        initiator_group: written_match.and_then(|value| initiator_group(&value, problems)),
        target,
        limits: limits?.unwrap_or_default(),
        require,
        alternatives,
        delay,
        delay_from: delay_from.unwrap_or(default_start),
        expires: expires?,
        hours: hours?,
        is_strict: false,
    };

    if denies && rule.matches.to == Destinations::Allowlist {
        return value.fault(
            "a deny rule cannot name the allow-list; name addresses or leave `to` out",
            problems,
        );
    }
    if denies && rule.matches.to.is_list() {
        return value.fault(
            "a deny rule cannot name an address list; use a block list for many addresses",
            problems,
        );
    }
    if denies && let Some(signature) = &rule.target.signature {
        let selector = signature.selector();
        let message =
            format!("a deny rule cannot define a function; write selector = \"{selector}\"");
        return value.fault(message, problems);
    }
    if denies && !rule.matches.fields.is_empty() {
        return value.fault(
            "a deny rule cannot name fields; restrict field values in an allow rule instead",
            problems,
        );
    }

    if rule.expires.is_some_and(|expires| expires <= rule.delay) {
        return value
            .fault("expires must be longer than delay, or nothing can ever be signed", problems);
    }
    if delay_from.is_some() && !delays_approvals {
        let message = "delay_from needs both require and delay; add them, or remove delay_from";
        return value.fault(message, problems);
    }
    Some(rule)
}

/// Reads a budget's `above` as a rule with the budget's id, if that is valid. Its delay runs from
/// the approvals, or from submission if it requires none.
pub(super) fn read_above(
    value: &Value<'_, '_>,
    id: Option<&RuleId>,
    has_safe_meanings: bool,
    problems: &mut Problems<'_>,
) -> Option<Rule> {
    let mut table = value.table(problems)?;
    let approvals = table.optional("require", problems, read_approvals);
    let delay = table.optional("delay", problems, |v, p| v.parsed(p, Period::parse));
    table.finish(problems);

    let RequiredApprovals { require, alternatives } = approvals?.unwrap_or_default();
    let delay = delay?.unwrap_or_default();
    if require.is_empty() && delay == Period::ZERO {
        let message = "above requires nobody and has no delay; add require or delay, or remove above for a hard cap";
        return value.fault(message, problems);
    }
    if require.is_empty() && !has_safe_meanings {
        let message = "a delay without require needs schema 4; run `quorate policy upgrade` first";
        return value.fault(message, problems);
    }

    let delay_from = if require.is_empty() { DelayStart::Submission } else { DelayStart::Approval };
    Some(Rule { alternatives, delay, delay_from, ..Rule::requiring(id?.clone(), require) })
}

fn read_rule_match(
    value: &Value<'_, '_>,
    context: &AmountContext,
    members: &GroupMembers,
    problems: &mut Problems<'_>,
) -> Option<(Match, RuleTarget)> {
    let mut table = value.table(problems)?;
    let target = RuleTarget::read(&mut table, problems);
    let (matches, target) = read_match_keys(table, context, Some(members), problems).zip(target)?;
    Some((check_match(value, matches, &target, problems)?, target))
}

/// Reads the match of a restriction, which cannot have a [`RuleTarget`].
pub(super) fn read_match(
    value: &Value<'_, '_>,
    context: &AmountContext,
    problems: &mut Problems<'_>,
) -> Option<Match> {
    let matches = read_match_keys(value.table(problems)?, context, None, problems)?;
    check_match(value, matches, &RuleTarget::default(), problems)
}

fn read_match_keys(
    mut table: Table<'_, '_>,
    context: &AmountContext,
    members: Option<&GroupMembers>,
    problems: &mut Problems<'_>,
) -> Option<Match> {
    let wallets = table.optional("wallet", problems, |v, p| v.one_or_more(p, WalletId::parse));
    let kinds = table.optional("kind", problems, |v, p| v.one_or_more(p, Kind::parse));
    let to = table.optional("to", problems, read_destinations);
    let initiators = table.optional("initiator", problems, |v, p| read_initiators(v, members, p));
    let contracts = table.optional("contract", problems, |v, p| v.one_or_more(p, parse_contract));
    let selectors = table.optional("selector", problems, |v, p| {
        let contracts = contracts.as_ref().and_then(Option::as_ref);
        v.one_or_more(p, |text| parse_selector(text, contracts))
    });
    let types = table.optional("type", problems, |v, p| v.one_or_more(p, parse_type));
    let assets = table.optional("asset", problems, |v, p| v.one_or_more(p, Asset::read));

    let units =
        wallets.as_ref().map_or_else(|| context.on([]), |wallets| context.of(wallets.as_ref()));
    let asset = only(assets.as_ref().and_then(Option::as_ref));
    let amount = |v: &Value<'_, '_>, p: &mut Problems<'_>| read_amount(v, units.as_ref(), asset, p);
    let fields = table.optional("fields", problems, |v, p| read_fields(v, amount, p));
    let amount_over = table.optional("amount_over", problems, amount);
    table.finish(problems);

    let types = types?;
    // A rule that names a type and no kind but `typed_data` matches that type whatever it decodes
    // to.
    let only_typed = |kinds: &BTreeSet<Kind>| kinds.iter().eq([&Kind::TypedData]);
    let named = kinds?.filter(|kinds| types.is_none() || !only_typed(kinds));
    Some(Match {
        wallets: wallets?,
        kinds: named.map(Kind::meant_by),
        to: to?.unwrap_or_default(),
        initiators: initiators?,
        contracts: CallKey::from_written(contracts?),
        selectors: CallKey::from_written(selectors?),
        types,
        fields: fields?.unwrap_or_default(),
        assets: assets?,
        amount_over: amount_over?,
    })
}

/// Checks the keys of a match against each other.
fn check_match(
    value: &Value<'_, '_>,
    mut matches: Match,
    target: &RuleTarget,
    problems: &mut Problems<'_>,
) -> Option<Match> {
    if let Err(why) = target.complete(&mut matches) {
        return value.fault(why, problems);
    }

    let has_no_functions = |contract: &Address| {
        family_of_address(contract).contracts().is_some_and(|hook| hook.has_no_selectors(contract))
    };
    if let Some(signature) = &target.signature {
        if is_token_function(signature.selector(), matches.contracts.named()) {
            return value.fault(TOKEN_FUNCTION, problems);
        }
    } else if matches.types.is_some() {
        if !matches.contracts.is_specified() || matches.selectors.is_specified() {
            return value.fault(
                "type requires contract and excludes selector: typed data is identified by its primary type and verifying contract",
                problems,
            );
        }
    } else if !matches.fields.is_empty() {
        return value.fault("fields needs contract, and either function or type", problems);
    } else if !matches.selectors.is_specified()
        && matches.contracts.named().is_some_and(|all| all.iter().all(has_no_functions))
    {
        // A contract without functions needs no selector. Such rules came with schema 2.
        problems.note_schema_2_syntax();
    } else if matches.contracts.is_specified() != matches.selectors.is_specified() {
        return value
            .fault("contract and selector must be set together to identify a function", problems);
    }

    let one_asset = matches.assets.as_ref().is_some_and(|assets| assets.len() == 1);
    if matches.amount_over.is_some() && !one_asset {
        return value.fault(
            "amount_over needs exactly one asset in the same match: amounts of different assets cannot be compared",
            problems,
        );
    }
    Some(matches)
}

pub(super) fn read_destinations(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Destinations> {
    if value.is_table() {
        return read_reference(value, problems).map(Destinations::List);
    }
    let named = |text: &str| match text {
        "allowlist" => Some(Destinations::Allowlist),
        "any" => Some(Destinations::Any),
        _ => None,
    };
    if value.is_text()
        && let Some(named) = named(value.text(problems)?)
    {
        return Some(named);
    }
    value
        .one_or_more(problems, |text| {
            Address::read(text).map_err(|error| match error {
                SpellingError::Unknown(_) => {
                    "to must be \"allowlist\", \"any\" or addresses in canonical form".to_owned()
                }
                misspelt => misspelt.to_string(),
            })
        })
        .map(Destinations::Addresses)
}

/// Parses a contract address.
fn parse_contract(text: &str) -> Result<Address, String> {
    let has_contracts = |address| family_of_address(&address).contracts().is_some();
    match Address::read(text) {
        Ok(address) if has_contracts(address) => Ok(address),
        Err(misspelt @ (SpellingError::Case(right) | SpellingError::Checksum(right)))
            if has_contracts(right) =>
        {
            Err(misspelt.to_string())
        }
        _ => Err("contract must be an ethereum address with EIP-55 checksum case".to_owned()),
    }
}

/// The problem of a rule that names a token function.
const TOKEN_FUNCTION: &str = "calls of this function are decoded and never match a selector; match them by the kind erc20_transfer or erc20_approve";

/// Returns whether a selector is that of a token function, for any of these contracts.
fn is_token_function(selector: Selector, contracts: Option<&BTreeSet<Address>>) -> bool {
    contracts.into_iter().flatten().any(|contract| {
        let hook = family_of_address(contract).contracts();
        hook.is_some_and(|hook| hook.is_decoded(contract, selector))
    })
}

/// Parses a selector, rejecting those of token functions.
fn parse_selector(
    text: &str,
    contracts: Option<&BTreeSet<Address>>,
) -> Result<Selector, &'static str> {
    match Selector::parse(text) {
        Ok(selector) if is_token_function(selector, contracts) => Err(TOKEN_FUNCTION),
        Ok(selector) => Ok(selector),
        Err(_) => Err("selector must be 0x and eight lower-case hexadecimal digits"),
    }
}

pub(super) fn read_limit(
    value: &Value<'_, '_>,
    units: Option<&Units<'_>>,
    problems: &mut Problems<'_>,
) -> Option<Limit> {
    let mut table = value.table(problems)?;
    let scope = table.required("scope", problems, |v, p| v.parsed(p, Scope::parse));
    let window = table.optional("window", problems, |v, p| {
        let window = v.parsed(p, Period::parse)?;
        if window == Period::ZERO {
            v.fault("window must be longer than zero", p)
        } else {
            Some(window)
        }
    });
    let asset = table.optional("asset", problems, |v, p| v.parsed(p, Asset::read));
    let max = table.optional("max", problems, |v, p| read_amount(v, units, asset.flatten(), p));
    let count = table.optional("count", problems, Value::number);
    table.finish(problems);

    let limit = Limit { scope: scope?, window: window?, asset: asset?, max: max?, count: count? };
    let fault = match (limit.scope, &limit) {
        (_, Limit { max: None, count: None, .. }) => "limit needs max or count",
        (_, Limit { max: Some(_), asset: None, .. }) => "max needs the asset it is counted in",
        (Scope::Tx, Limit { window: Some(_), .. }) => "scope \"tx\" has no window",
        (Scope::Tx, Limit { count: Some(_), .. }) => "scope \"tx\" has no count",
        (Scope::Asset, Limit { asset: None, .. }) => "scope \"asset\" needs the asset",
        (Scope::Asset | Scope::Destination | Scope::Wallet, Limit { window: None, .. }) => {
            "this scope needs a window"
        }
        _ => return Some(limit),
    };
    value.fault(fault, problems)
}

/// Reads requirements that may each have an alternative.
fn read_approvals(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<RequiredApprovals> {
    let mut approvals = RequiredApprovals::default();
    for (requirement, alternative) in value.list(problems, read_with_alternative)? {
        if let Some(alternative) = alternative {
            approvals.alternatives.insert(requirement.group.clone(), alternative);
        }
        approvals.require.push(requirement);
    }
    check_distinct(value, &approvals.require, problems)?;
    Some(approvals)
}

fn read_with_alternative(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<(Requirement, Option<Requirement>)> {
    let mut table = value.table(problems)?;
    let alternative = table.optional("or", problems, |v, p| {
        p.note_schema_3_key("or");
        read_requirement(v, p)
    });
    let requirement = read_requirement_keys(table, problems)?;

    let alternative = alternative?;
    if alternative.as_ref().is_some_and(|other| other.group == requirement.group) {
        let message = "`or` names the same group; name another, or keep only the lower min";
        return value.fault(message, problems);
    }
    Some((requirement, alternative))
}

/// Reads requirements without alternatives, as governance, retries and the risk gate have them.
pub(super) fn read_requirements(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Vec<Requirement>> {
    let all = value.list(problems, read_requirement)?;
    check_distinct(value, &all, problems)?;
    Some(all)
}

fn check_distinct(
    value: &Value<'_, '_>,
    all: &[Requirement],
    problems: &mut Problems<'_>,
) -> Option<()> {
    let groups: BTreeSet<&GroupId> = all.iter().map(|requirement| &requirement.group).collect();
    if groups.len() != all.len() {
        return value
            .fault("a group is listed twice; keep only the entry with the higher min", problems);
    }
    Some(())
}

pub(super) fn read_requirement(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Requirement> {
    read_requirement_keys(value.table(problems)?, problems)
}

fn read_requirement_keys(
    mut table: Table<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Requirement> {
    let group = table.required("group", problems, |v, p| v.parsed(p, GroupId::parse));
    let min = table.required("min", problems, |v, p| {
        let min = v.number(p)?;
        if min == 0 { v.fault("min must be at least 1", p) } else { Some(min) }
    });
    table.optional("exclude", problems, |v, p| {
        v.parsed(p, |text| match text {
            "initiator" => Ok(()),
            _ => Err("exclude can only be \"initiator\", which is also the default"),
        })
    });
    table.finish(problems);
    Some(Requirement { group: group?, min: min? })
}
