//! Every section and key of a document, with functions to read it and to change it in isolation. A
//! key that is missing here would be signed without being shown.

use core::mem::swap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::address_list::AddressList;
use super::budget::{Budget, BudgetSplit};
use super::prices::{BUDGET_DECIMALS, BudgetUnit, Price};
use super::relayer::{Observer, Relayer};
use super::words::Value;
use super::{
    AddressEntry, Allowed, DelayStart, Destinations, Document, Effect, Gate, GroupOptions,
    Guardian, Machine, Person, Requirement, Rule, Wallet,
};
use crate::base::amount::{Amount, grouped};
use crate::base::credential::CredentialKey;
use crate::base::id::{CredentialId, GroupId};
use crate::base::path::path_text;
use crate::base::time::{Period, format_utc};
use crate::chains::context::entries::{AssetEntry, SmartAccount};

/// One kind of document entry.
pub(crate) struct Section<T: 'static> {
    pub(crate) name: &'static str,
    /// Returns the entries by unique name.
    pub(crate) entries: fn(&Document) -> BTreeMap<String, T>,
    /// Replaces or removes the entry with a given name.
    pub(crate) put: fn(&mut Document, &str, Option<T>),
    pub(crate) keys: &'static [Key<T>],
}

pub(crate) struct Key<T> {
    pub(crate) name: &'static str,
    pub(crate) read: fn(&T) -> Vec<Value>,
    /// Swaps this key's value between two entries.
    pub(crate) swap: fn(&mut T, &mut T),
}

pub(crate) trait Visitor {
    fn section<T: Clone + PartialEq>(&mut self, section: &Section<T>);
}

/// Visits the sections in their usual document order.
pub(crate) fn visit(visitor: &mut impl Visitor) {
    visitor.section(&DOCUMENT);
    visitor.section(&GOVERNANCE);
    visitor.section(&LEDGER);
    visitor.section(&GROUP);
    visitor.section(&PERSON);
    visitor.section(&CREDENTIAL);
    visitor.section(&MACHINE);
    visitor.section(&GUARDIAN);
    visitor.section(&GATE);
    visitor.section(&RELAYER);
    visitor.section(&OBSERVER);
    visitor.section(&WALLET);
    visitor.section(&SMART_ACCOUNT);
    visitor.section(&TOKEN);
    visitor.section(&ADDRESS);
    visitor.section(&ADDRESS_LIST);
    visitor.section(&RULE);
    visitor.section(&BUDGET);
    visitor.section(&PRICE);
}

/// Declares keys, each with its field, the function that renders it, and optionally the condition
/// under which an entry has it. Fields that are joined by `&` form one key, and the function gets
/// them as a tuple.
macro_rules! keys {
    ($($name:literal $(if $has:path)?: $($($field:ident).+)&+ => $read:expr,)+) => {
        &[$(Key {
            name: $name,
            read: |entry| {
                $(if !$has(entry) {
                    return Vec::new();
                })?
                let fields = ($(&entry.$($field).+),+);
                apply(fields, $read)
            },
            swap: |first, other| {
                $(swap(&mut first.$($field).+, &mut other.$($field).+);)+
            },
        }),+]
    };
}

fn apply<F>(fields: F, read: impl Fn(F) -> Vec<Value>) -> Vec<Value> {
    read(fields)
}

/// A section that occurs exactly once in every document.
const fn single(name: &'static str, keys: &'static [Key<Document>]) -> Section<Document> {
    Section {
        name,
        entries: |document| [(String::new(), document.clone())].into(),
        put: |document, _, changed| {
            if let Some(changed) = changed {
                *document = changed;
            }
        },
        keys,
    }
}

const DOCUMENT: Section<Document> = single(
    "document",
    keys![
        "schema": schema => text,
        "policy_id": policy_id => text,
        "cluster_id": cluster_id => text,
        "not_before": not_before_ms => instant,
        "reinstate": reinstates => texts,
        "lift": lifts => texts,
        "retired_nodes": retired_nodes => texts,
    ],
);

const GOVERNANCE: Section<Document> = single(
    "governance",
    keys![
        "tighten.quorum": authority.tighten.quorum => quorum,
        "tighten.delay": authority.tighten.delay => period,
        "loosen.quorum": authority.loosen.quorum => quorum,
        "loosen.delay": authority.loosen.delay => period,
        "freeze.any_of": authority.freeze => texts,
        "unfreeze.quorum": authority.unfreeze.quorum => quorum,
        "unfreeze.delay": authority.unfreeze.delay => period,
        "reshare.quorum": authority.reshare => |all| quorum(all.iter().flatten()),
        "export.quorum": authority.export => |all| quorum(all.iter().flatten()),
    ],
);

const LEDGER: Section<Document> = single(
    "ledger",
    keys![
        "nodes": ledger.quota_holders => named_or_any,
        "names": ledger.key_retention => period,
        "ledger.acknowledgements": ledger.accepts_majority => |accepts| texts(accepts.then_some("majority")),
    ],
);

const GROUP: Section<GroupOptions> = Section {
    name: "group",
    entries: |document| by_id(&document.groups),
    put: |document, name, entry| put_by_id(&mut document.groups, GroupId::parse(name), entry),
    keys: keys![
        "passkeys": passkeys => flag,
        "synced_passkeys": synced_passkeys => flag,
        "user_verification": user_verification => flag,
    ],
};

const PERSON: Section<Person> = Section {
    name: "person",
    entries: |document| by_id(&document.people),
    put: |document, name, entry| put_by_id(&mut document.people, name.parse(), entry),
    keys: keys!["groups": groups => texts,],
};

const CREDENTIAL: Section<CredentialKey> = Section {
    name: "credential",
    entries: |document| {
        let all = document.people.values().flat_map(|person| {
            let own = person.credentials.iter();
            own.map(|(id, key)| (format!("{}/{id}", person.id), key.clone()))
        });
        all.collect()
    },
    put: |document, name, entry| {
        if let Some((person, id)) = name.split_once('/')
            && let Some(person) =
                document.people.values_mut().find(|candidate| candidate.id.as_str() == person)
        {
            put_by_id(&mut person.credentials, CredentialId::parse(id), entry);
        }
    },
    keys: &[Key { name: "key", read: |key| texts(key.toml_pairs()), swap }],
};

/// A machine with the key that the document keeps separately.
#[derive(Clone, PartialEq)]
struct MachineEntry {
    machine: Machine,
    top_ups_only: bool,
}

const MACHINE: Section<MachineEntry> = Section {
    name: "machine",
    entries: |document| {
        let entry = |machine: &Machine| {
            let top_ups_only = document.transfer_settings.top_up_machines.contains(&machine.id);
            (machine.id.to_string(), MachineEntry { machine: machine.clone(), top_ups_only })
        };
        document.machines.values().map(entry).collect()
    },
    put: |document, name, entry| {
        let limited = &mut document.transfer_settings.top_up_machines;
        limited.retain(|id| id.as_str() != name);
        limited.extend(
            entry.iter().filter(|entry| entry.top_ups_only).map(|entry| entry.machine.id.clone()),
        );
        put_by_id(&mut document.machines, name.parse(), entry.map(|entry| entry.machine));
    },
    keys: keys![
        "groups": machine.groups => texts,
        "key": machine.key => |key| text(&hex::encode(key)),
        "may_count_as_human": machine.may_count_as_human => flag,
        "top_ups_only": top_ups_only => |is_set| if *is_set { flag(is_set) } else { Vec::new() },
    ],
};

const GUARDIAN: Section<Guardian> = Section {
    name: "guardian",
    entries: |document| by_id(&document.guardians),
    put: |document, name, entry| put_by_id(&mut document.guardians, name.parse(), entry),
    keys: keys!["key": key => |key| text(&hex::encode(key)),],
};

const GATE: Section<Gate> = Section {
    name: "gate",
    entries: |document| by_name(document.gate.as_slice(), |gate| gate.id().to_string()),
    put: |document, name, entry| {
        let other = document.gate.take().filter(|gate| gate.id().as_str() != name);
        document.gate = entry.or(other);
    },
    keys: keys![
        "key": key => |key| text(&hex::encode(key)),
        "match.wallet": rule.matches.wallets => named_or_any,
        "ask": rule.require => quorum,
        "timeout": timeout => period,
        "silence": silence => text,
    ],
};

const RELAYER: Section<Relayer> = Section {
    name: "relayer",
    entries: |document| by_id(&document.transfer_settings.relayers),
    put: |document, name, entry| {
        put_by_id(&mut document.transfer_settings.relayers, name.parse(), entry);
    },
    keys: keys![
        "key": key => |key| text(&hex::encode(key)),
        "match.wallet": wallets => texts,
        "retry_approvals": retry_approvals => quorum,
        "observers": observers => texts,
        "cancellations": cancellations => |limit| texts(limit.map(|limit| format!("{} / {}", limit.count, limit.window))),
    ],
};

const OBSERVER: Section<Observer> = Section {
    name: "observer",
    entries: |document| by_id(&document.transfer_settings.observers),
    put: |document, name, entry| {
        put_by_id(&mut document.transfer_settings.observers, name.parse(), entry);
    },
    keys: keys!["key": key => |key| text(&hex::encode(key)),],
};

const WALLET: Section<Wallet> = Section {
    name: "wallet",
    entries: |document| by_id(&document.wallets),
    put: |document, name, entry| {
        put_by_id(Arc::make_mut(&mut document.wallets), name.parse(), entry);
    },
    keys: keys![
        "chain": chain => text,
        "key_id": key_id => |key| text(&hex::encode(key)),
        "path": path => |path| text(&path_text(path)),
        "children": children => texts,
        "max_change_index": max_change_index => texts,
        "vaults": vaults => texts,
        "kinds": kinds => texts,
        "max_fee" if has_fees: max_fee => |fee| vec![Value::Amount(*fee)],
        "max_replacement_fee": max_replacement_fee => |fee| Vec::from_iter(fee.map(Value::Amount)),
        "fee_allowance": fee_allowance => |fee| Vec::from_iter(fee.map(Value::Amount)),
        "refresh_every": refresh_every => |every| Vec::from_iter(every.map(Value::Period)),
    ],
};

fn has_fees(wallet: &Wallet) -> bool {
    wallet.chain.decodes_effects()
}

const SMART_ACCOUNT: Section<SmartAccount> = Section {
    name: "smart_account",
    entries: |document| {
        document.smart_accounts.values().map(|account| (account.name(), *account)).collect()
    },
    put: |document, name, entry| {
        document.smart_accounts.retain(|_, account| account.name() != name);
        document.smart_accounts.extend(entry.map(|account| (account.key(), account)));
    },
    keys: keys!["entry_point": entry_point => text,],
};

const TOKEN: Section<AssetEntry> = Section {
    name: "token",
    entries: |document| by_name(&document.assets, token_name),
    put: |document, name, entry| put_by_name(&mut document.assets, token_name, name, entry),
    keys: keys![
        "name": name => text,
        "decimals": decimals => text,
    ],
};

const ADDRESS: Section<AddressEntry> = Section {
    name: "address",
    entries: |document| by_name(&document.addresses, address_name),
    put: |document, name, entry| put_by_name(&mut document.addresses, address_name, name, entry),
    keys: keys![
        "to": to => text,
        "assets": assets => texts,
        "added": added_ms => instant,
        "usable_after": usable_after_ms => instant,
    ],
};

const ADDRESS_LIST: Section<AddressList> = Section {
    name: "address_list",
    entries: |document| by_id(&document.address_lists),
    put: |document, name, entry| put_by_id(&mut document.address_lists, name.parse(), entry),
    keys: keys![
        "chains": chains => texts,
        "assets": assets => texts,
        "add.quorum": add => |add| quorum([add]),
        "add.delay": delay => period,
        "remove": remove => |all| texts(all.iter().flatten()),
    ],
};

const RULE: Section<Rule> = Section {
    name: "rule",
    entries: |document| by_name(&document.rules, rule_name),
    put: |document, name, mut entry| {
        // A deny rule cannot name a list. One that gets a list from a swapped key matches nobody.
        if let Some(rule) = &mut entry
            && rule.effect == Effect::Deny
            && rule.matches.to.is_list()
        {
            rule.matches.to = Destinations::Addresses(BTreeSet::new());
        }

        put_by_name(&mut document.rules, rule_name, name, entry);
    },
    keys: keys![
        "effect": effect => effect,
        "match.wallet": matches.wallets => named_or_any,
        "match.kind": matches.kinds => named_or_any,
        "match.to": matches.to => destinations,
        "match.initiator": matches.initiators => named_or_any,
        "match.initiator.group": initiator_group => texts,
        "match.asset": matches.assets => named_or_any,
        "match.amount_over": matches.amount_over => |over| Vec::from_iter(over.map(Value::Amount)),
        "match.contract": matches.contracts => |key| texts(key.iter()),
        "match.selector": matches.selectors => |key| texts(key.iter()),
        "match.function": target.signature => texts,
        "match.code_hash": target.code_hashes => |all| texts(all.iter().flatten()),
        "match.domain": target.domains => |all| texts(all.iter().flatten().map(|name| format!("{name:?}"))),
        "match.type": matches.types => |all| texts(all.iter().flatten()),
        "match.fields": matches.fields => |all| texts(all.iter().map(allowed)),
        "transfers": target.transfers => texts,
        "limits": limits => |all| all.iter().cloned().map(Value::Limit).collect(),
        "require": require & alternatives => |(require, alternatives)| approvals(require, alternatives),
        "delay": delay => period,
        "delay_from": delay_from => |start| texts((*start == DelayStart::Approval).then_some(start.as_str())),
        "expires": expires => |after| Vec::from_iter(after.map(Value::Period)),
        "hours": hours => |hours| Vec::from_iter(hours.clone().map(Value::Hours)),
        "acknowledgements": is_strict => |is_strict| texts(is_strict.then_some("strict")),
    ],
};

const BUDGET: Section<Budget> = Section {
    name: "budget",
    entries: |document| by_name(&document.budgets, budget_name),
    put: |document, name, entry| put_by_name(&mut document.budgets, budget_name, name, entry),
    keys: keys![
        "match.wallet": wallets => named_or_any,
        "match.initiator": initiators => named_or_any,
        "match.initiator.group": initiator_group => texts,
        "match.except_to": except_to => |to| to.iter().flat_map(destinations).collect(),
        "per": per => |per| texts(per.map(BudgetSplit::as_str)),
        "unit" if is_in_asset: unit => |unit| texts(unit.as_ref().map(BudgetUnit::symbol)),
        "currency" if is_in_currency: unit => |unit| texts(unit.as_ref().map(BudgetUnit::symbol)),
        "each": each & unit => |(each, unit)| budget_amount(*each, unit.as_ref()),
        "max": max & unit => |(max, unit)| budget_amount(*max, unit.as_ref()),
        "count": count => texts,
        "window": window => |window| Vec::from_iter(window.map(Value::Period)),
        "other_assets": ignores_other_assets => |is_set| if *is_set { flag(is_set) } else { Vec::new() },
        "above": above => |above| above.as_ref().map_or_else(|| vec![Value::HardCap], escalation),
    ],
};

const PRICE: Section<Price> = Section {
    name: "price",
    entries: |document| by_id(&document.prices),
    put: |document, name, entry| put_by_id(&mut document.prices, name.parse(), entry),
    keys: &[Key { name: "ceiling", read: text, swap }],
};

fn budget_name(budget: &Budget) -> String {
    budget.id.to_string()
}

const fn is_in_asset(budget: &Budget) -> bool {
    matches!(budget.unit, Some(BudgetUnit::Asset(_)))
}

const fn is_in_currency(budget: &Budget) -> bool {
    matches!(budget.unit, Some(BudgetUnit::Currency(_)))
}

fn budget_amount(amount: Option<Amount>, unit: Option<&BudgetUnit>) -> Vec<Value> {
    let written = amount.zip(unit);
    texts(
        written.map(|(amount, unit)| {
            format!("{} {}", grouped(amount, BUDGET_DECIMALS), unit.symbol())
        }),
    )
}

/// Returns the requirements, each with its alternative.
fn approvals(require: &[Requirement], alternatives: &BTreeMap<GroupId, Requirement>) -> Vec<Value> {
    let value = |first: &Requirement| match alternatives.get(&first.group) {
        Some(other) => Value::Either(first.clone(), other.clone()),
        None => Value::Quorum(first.clone()),
    };
    require.iter().map(value).collect()
}

/// Returns the approvals and the wait of a budget's `above`.
fn escalation(above: &Rule) -> Vec<Value> {
    if above.require.is_empty() {
        return vec![Value::WithoutApproval(above.delay)];
    }

    let mut values = approvals(&above.require, &above.alternatives);
    values.extend(above.approval_delay().map(Value::AfterApprovals));
    values
}

fn by_id<K: ToString, T: Clone>(all: &BTreeMap<K, T>) -> BTreeMap<String, T> {
    all.iter().map(|(id, entry)| (id.to_string(), entry.clone())).collect()
}

fn put_by_id<K: Ord, T, E>(all: &mut BTreeMap<K, T>, id: Result<K, E>, entry: Option<T>) {
    if let Ok(id) = id {
        all.remove(&id);
        all.extend(entry.map(|entry| (id, entry)));
    }
}

fn by_name<T: Clone>(all: &[T], name_of: fn(&T) -> String) -> BTreeMap<String, T> {
    all.iter().map(|entry| (name_of(entry), entry.clone())).collect()
}

fn put_by_name<T>(all: &mut Vec<T>, name_of: fn(&T) -> String, name: &str, entry: Option<T>) {
    all.retain(|existing| name_of(existing) != name);
    all.extend(entry);
}

fn token_name(entry: &AssetEntry) -> String {
    format!("{} ({})", entry.asset, entry.chain)
}

/// Quotes the label, so that it cannot be mistaken for part of the surrounding sentence.
fn address_name(entry: &AddressEntry) -> String {
    format!("{:?} ({})", entry.label, entry.chain)
}

fn rule_name(rule: &Rule) -> String {
    rule.id.to_string()
}

fn text(value: &impl ToString) -> Vec<Value> {
    vec![Value::Text(value.to_string())]
}

fn texts(all: impl IntoIterator<Item: ToString>) -> Vec<Value> {
    all.into_iter().flat_map(|value| text(&value)).collect()
}

fn named_or_any<T: core::fmt::Display>(all: &Option<BTreeSet<T>>) -> Vec<Value> {
    all.as_ref().map_or_else(|| vec![Value::Any], texts)
}

fn instant(ms: &u64) -> Vec<Value> {
    text(&format_utc(*ms))
}

fn period(period: &Period) -> Vec<Value> {
    Vec::from_iter((*period != Period::ZERO).then_some(Value::Period(*period)))
}

fn flag(flag: &bool) -> Vec<Value> {
    vec![Value::Flag(*flag)]
}

fn quorum<'r>(all: impl IntoIterator<Item = &'r Requirement>) -> Vec<Value> {
    all.into_iter().cloned().map(Value::Quorum).collect()
}

fn effect(effect: &Effect) -> Vec<Value> {
    text(&match effect {
        Effect::Allow => "allow",
        Effect::Deny => "deny",
    })
}

fn destinations(to: &Destinations) -> Vec<Value> {
    match to {
        Destinations::List(list) => vec![Value::List(list.clone())],
        Destinations::Addresses(all) => texts(all),
        Destinations::Allowlist => vec![Value::Allowlist],
        Destinations::Any => vec![Value::Any],
    }
}

/// Escapes the values, because they may contain any character.
fn allowed((path, allowed): (&String, &Allowed)) -> String {
    match allowed {
        Allowed::AtMost(max) => format!("{path} <= {max}"),
        Allowed::OneOf(all) => format!("{path} = {all:?}"),
    }
}

/// Copies without the allow-list entries and asset names that are equal in both. Those affect no
/// classification, and are most of a large document.
pub(crate) fn without_common_entries(old: &Document, new: &Document) -> (Document, Document) {
    fn only_in<T: Clone + PartialEq, K: Ord>(own: &[T], other: &[T], key: fn(&T) -> K) -> Vec<T> {
        let other: BTreeMap<K, &T> = other.iter().map(|entry| (key(entry), entry)).collect();
        let differs = |entry: &&T| other.get(&key(entry)) != Some(entry);
        own.iter().filter(differs).cloned().collect()
    }
    let address = |entry: &AddressEntry| (entry.chain, entry.to);
    let asset = |entry: &AssetEntry| (entry.chain, entry.asset);
    let reduce = |own: &Document, other: &Document| Document {
        addresses: only_in(&own.addresses, &other.addresses, address),
        assets: only_in(&own.assets, &other.assets, asset),
        ..own.clone()
    };
    (reduce(old, new), reduce(new, old))
}

/// Estimates the cost of copying and classifying a document, in entries.
pub(crate) fn size(document: &Document) -> usize {
    const RULE: usize = 8;
    let rules = document.rules.iter().flat_map(|rule| {
        let addresses = match &rule.matches.to {
            Destinations::Addresses(addresses) => addresses.len(),
            Destinations::List(_) | Destinations::Allowlist | Destinations::Any => 0,
        };
        let wallets = rule.matches.wallets.as_ref().map_or(0, BTreeSet::len);
        [RULE, rule.limits.len(), addresses, wallets]
    });
    let others = [
        document.people.len(),
        document.machines.len(),
        document.wallets.len(),
        document.smart_accounts.len(),
        document.assets.len(),
        document.addresses.len(),
        document.budgets.len().saturating_mul(RULE),
        document.prices.len(),
    ];
    rules.chain(others).sum()
}
