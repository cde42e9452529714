//! Classifies a policy change as a tightening or a loosening, independently of its author's claims.
//!
//! A change is a tightening only if this module can prove, section by section, that the old
//! document allows everything that the new one allows, that nobody loses the ability to block
//! anything, and that nobody gains authority. Anything that cannot be proved is a loosening, even
//! if it is harmless. Each `compare_…` function adds one sentence to `loosened` for each such
//! change. Signers read these sentences, so each names only something that differs. A *machine* is a
//! service with a key in the policy, and the *quota holders* are the nodes among which rolling limits
//! are divided.
//!
//! # Conditions for a tightening
//! * The cluster, policy id, governance table, members of its quorums, and people and their keys
//!   are unchanged. More groups may be allowed to freeze. From schema 4 on, the schema is unchanged.
//! * Machines may be removed, unless they could freeze or reject. Nobody joins a group whose
//!   approval an old rule or budget can require.
//! * A group may have stricter credential options, unless it is part of a governance quorum.
//! * Wallets may be removed, lose kinds or vaults, or get lower fee caps. They may get a
//!   `max_change_index`, or a lower one. Allow-list entries may be removed, lose assets or become
//!   usable later.
//! * Address lists may be deleted, lose chains or assets, or ask more of an addition. Nobody joins
//!   their `add` group or loses the right to remove entries.
//! * Labels, asset names and decimals are unchanged, because approvers rely on them.
//! * The smart accounts and the retired nodes are unchanged.
//! * Guardians are unchanged and no restriction is lifted. A risk gate may be added or made
//!   stricter.
//! * Relayers and observers may be removed. A relayer may lose wallets or get stricter options.
//!   While there is one, the quota holders are unchanged and no default fee cap rises. A machine
//!   that is limited to top-ups stays so. If all transfers were strict, they still are.
//! * No function gets a new definition, or loses its definition while a rule allows its calls.
//! * Each new allow rule is contained in an old one. If it allows a passkey's transfers or stake
//!   merges, that old rule allowed them too.
//! * Each old deny rule is contained in a new one.
//! * Wherever an old allow rule matched, new rules impose its conditions, or nothing is allowed any
//!   more.
//! * Each old budget remains, with its counters, and is at least as strict. No price is new or
//!   lower.
//!
//! # Stability
//! Nodes classify their stored history again at each start. For two documents that a release reads,
//! [`Classification::change`] must therefore never change, not even towards a more precise result.
//! The reasons may. Such a result can ignore nested calls, wrapped coins, passkeys, stake merges,
//! fee allowances and quota holders, so [`check_tightening`] refuses a new version for which that
//! matters.

mod address_lists;
mod allow_list;
mod approvals;
mod budgets;
#[cfg(feature = "ethereum")]
mod decoding;
mod defence;
mod definitions;
mod matches;
mod relayers;
mod rules;
mod tightening;
pub(crate) mod wrapped;

use std::collections::{BTreeMap, BTreeSet};

use self::address_lists::compare_address_lists;
use self::allow_list::compare_addresses;
use self::budgets::{compare_budgets, compare_prices};
use self::defence::compare_defence;
use self::matches::Nesting;
#[cfg(not(quorate_node_only))]
pub(crate) use self::matches::rule_contains;
use self::relayers::compare_relayers;
use self::rules::compare_rules;
pub use self::tightening::{UnsafeTightening, check_tightening};
use crate::base::id::{GroupId, MachineId};
use crate::chains::context::entries::AssetEntry;
use crate::chains::types::Address;
use crate::rules::document::relayer::relayers;
use crate::rules::document::{Destinations, Document, Effect, Gate, Requirement, Rule, Wallet};
use crate::rules::installed::Change;

/// The kind of a change, with the reasons if it is a loosening.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Classification {
    /// The kind of change.
    pub change: Change,
    /// The reasons why it is a loosening, one sentence each; empty for a tightening.
    pub loosened: Vec<String>,
}

/// Classifies the change between two versions of one policy. Ignores `version`, `prev_hash` and
/// `not_before`.
#[must_use]
pub fn classify(old: &Document, new: &Document) -> Classification {
    let mut loosened = Vec::new();
    compare_identity(old, new, &mut loosened);
    compare_authority(old, new, &mut loosened);
    compare_people(old, new, &mut loosened);
    compare_machines(old, new, &mut loosened);
    compare_groups(old, new, &mut loosened);
    compare_group_options(old, new, &mut loosened);
    compare_wallets(old, new, &mut loosened);
    compare_addresses(old, new, &mut loosened);
    compare_address_lists(old, new, &mut loosened);
    compare_smart_accounts(old, new, &mut loosened);
    compare_assets(old, new, &mut loosened);
    // Rules have the meaning of the oldest build that reads both documents; see Stability above.
    let semantics = old.oldest_semantics().max(new.oldest_semantics());
    compare_rules(old, new, Nesting::between(old, new), semantics, &mut loosened);
    compare_budgets(old, new, &mut loosened);
    compare_prices(old, new, &mut loosened);
    compare_defence(old, new, &mut loosened);
    compare_relayers(old, new, &mut loosened);
    loosened.dedup();

    let change = if loosened.is_empty() { Change::Tighten } else { Change::Loosen };
    Classification { change, loosened }
}

fn compare_identity(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    if old.cluster_id() != new.cluster_id() || old.policy_id() != new.policy_id() {
        loosened.push("the cluster or the policy id differs".to_owned());
    }
    // These schemas change who can govern or sign, which the smaller `tighten` quorum must not decide.
    if old.schema() != new.schema() && (old.has_safe_meanings() || new.has_safe_meanings()) {
        loosened.push(format!("the schema changes from {} to {}", old.schema(), new.schema()));
    }
}

fn compare_authority(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    let before = old.authority();
    let after = new.authority();
    let clauses = [
        ("loosening", &before.loosen, &after.loosen),
        ("tightening", &before.tighten, &after.tighten),
        ("unfreezing", &before.unfreeze, &after.unfreeze),
    ];
    for (action, before, after) in clauses {
        if before.quorum != after.quorum {
            loosened.push(format!("the quorum for {action} changes"));
        } else if !same_people(old, &before.quorum, new) {
            loosened.push(format!("the people who sign for {action} change"));
        }
        if before.delay != after.delay {
            loosened.push(format!("the delay for {action} changes"));
        }
    }

    // Disabling export is always a tightening.
    let export = after.export.as_ref().map(|_| ("exporting", &before.export, &after.export));
    for (action, before, after) in
        [("resharing", &before.reshare, &after.reshare)].into_iter().chain(export)
    {
        if before != after {
            loosened.push(format!("the quorum for {action} changes"));
        } else if !same_people(old, before.as_deref().unwrap_or_default(), new) {
            loosened.push(format!("the people who sign for {action} change"));
        }
    }

    for node in new.retired_nodes().symmetric_difference(old.retired_nodes()) {
        loosened.push(if new.retired_nodes().contains(node) {
            format!("node {node} is retired, which cannot be undone")
        } else {
            format!("node {node} is no longer listed as retired")
        });
    }
    if new.names() < old.names() {
        loosened.push("idempotency keys are retained for a shorter time".to_owned());
    }
    if !new.reinstates().is_subset(old.reinstates()) {
        loosened.push("a suspended credential is reinstated".to_owned());
    }

    if !before.freeze.is_subset(&after.freeze) {
        loosened.push("a group may no longer freeze".to_owned());
    }
    for group in &before.freeze {
        if !listed_members(old, group).is_subset(&listed_members(new, group)) {
            loosened.push(format!("somebody leaves group {group}, which may freeze"));
        }
    }
}

fn same_people(old: &Document, quorum: &[Requirement], new: &Document) -> bool {
    quorum
        .iter()
        .all(|requirement| old.people_of(&requirement.group) == new.people_of(&requirement.group))
}

/// Returns every person and machine that lists the group, whether or not it counts there.
fn listed_members(document: &Document, group: &GroupId) -> BTreeSet<String> {
    let people = document.people().values().filter(|person| person.groups.contains(group));
    let machines = document.machines().values().filter(|machine| machine.groups.contains(group));
    people
        .map(|person| person.id.to_string())
        .chain(machines.map(|machine| machine.id.to_string()))
        .collect()
}

fn compare_people(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for person in new.people().values() {
        match old.people().get(&person.id) {
            None => loosened.push(format!("person {} is new", person.id)),
            Some(before) if before.credentials != person.credentials => {
                loosened.push(format!("the credentials of {} change", person.id));
            }
            Some(_) => {}
        }
    }
    for person in old.people().keys().filter(|id| !new.people().contains_key(id)) {
        loosened.push(format!("person {person} is removed and can no longer reject payments"));
    }
}

fn compare_machines(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for machine in new.machines().values() {
        match old.machines().get(&machine.id) {
            None => loosened.push(format!("machine {} is new", machine.id)),
            Some(before) if before.key != machine.key => {
                loosened.push(format!("the key of machine {} changes", machine.id));
            }
            Some(before) if before.may_count_as_human != machine.may_count_as_human => {
                loosened.push(format!("whether machine {} counts as a person changes", machine.id));
            }
            Some(_) => {}
        }
    }

    // A machine can reject only through a required group, so leaving one is a loosening.
    let required = required_groups(old);
    let asked = |machine: &&MachineId| {
        let groups = old.machines().get(*machine).map(|machine| &machine.groups);
        let kept = new.machines().get(*machine).map(|machine| &machine.groups);
        groups
            .into_iter()
            .flatten()
            .any(|group| required.contains(group) && !kept.is_some_and(|kept| kept.contains(group)))
    };
    for machine in old.machines().keys().filter(asked) {
        loosened.push(format!(
            "machine {machine} leaves a group that a rule requires and can no longer reject"
        ));
    }
}

/// Returns the groups whose approval a rule, a budget, the risk gate or a transfer's retry can
/// require, also as an alternative.
fn required_groups(document: &Document) -> BTreeSet<&GroupId> {
    let above = document.budgets().iter().filter_map(|budget| budget.above.as_ref());
    let rules = document.rules().iter().chain(above);

    let asked = document.gate().into_iter().flat_map(Gate::ask);
    let retries = relayers(document).flat_map(|relayer| &relayer.retry_approvals);
    let others = asked.chain(retries).map(|requirement| &requirement.group);
    rules.flat_map(Rule::approver_groups).chain(others).collect()
}

fn compare_groups(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for group in required_groups(old) {
        if !new.members(group).is_subset(&old.members(group)) {
            loosened.push(format!("group {group} gains a member"));
        }
    }
}

fn compare_group_options(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    let groups: BTreeSet<_> = old.groups_with_options().chain(new.groups_with_options()).collect();
    for group in groups {
        let before = old.group_options(group);
        let after = new.group_options(group);
        if after.passkeys && !before.passkeys {
            loosened.push(format!("passkeys count in group {group}"));
        }
        if after.synced_passkeys && !before.synced_passkeys {
            loosened.push(format!("synced passkeys count in group {group}"));
        }
        if before.user_verification && !after.user_verification {
            loosened.push(format!("group {group} no longer requires user verification"));
        }
        // Even stricter options loosen if the group governs. Otherwise the smaller `tighten` quorum
        // could lock out the other governors.
        if before != after && old.authority().quorum_groups().any(|governing| governing == group) {
            loosened.push(format!("the credential options of governance group {group} change"));
        }
    }
}

/// A rule that pays only vaults confines a transaction's change. That ends if it outlives one of them.
fn unconfined_change(new: &Document, before: &Wallet, wallet: &Wallet) -> Option<String> {
    let is_named = |vault: &&Address| {
        let allowing = new.rules().iter().filter(|rule| {
            rule.effect == Effect::Allow
                && rule.matches.wallets.as_ref().is_none_or(|all| all.contains(&wallet.id))
        });
        let mut recipients = allowing.map(|rule| &rule.matches.to);
        recipients.any(|to| matches!(to, Destinations::Addresses(all) if all.contains(vault)))
    };
    wallet.max_change_index?;
    let vault = before.vaults.difference(&wallet.vaults).find(is_named)?;
    Some(format!("wallet {} loses the vault {vault}, which a rule still pays", wallet.id))
}

fn compare_wallets(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for wallet in new.wallets().values() {
        let before = old.wallets().get(&wallet.id);
        match before {
            None => loosened.push(format!("wallet {} is new", wallet.id)),
            Some(before) => {
                let gains = wallet_gains(before, wallet);
                loosened.extend(gains.map(|gain| format!("wallet {}: {gain}", wallet.id)));
            }
        }
        if let Some(range) = &wallet.children
            && !before
                .and_then(|before| before.children.as_ref())
                .is_some_and(|before| before.includes(range))
        {
            loosened.push(format!("wallet {} gains deposit addresses in {range}", wallet.id));
        }
        for vault in &wallet.vaults {
            if before.is_none_or(|before| !before.vaults.contains(vault)) {
                let id = &wallet.id;
                loosened.push(format!("wallet {id} may pay any amount to the new vault {vault}"));
            }
        }
        loosened.extend(before.and_then(|before| unconfined_change(new, before, wallet)));
        if let Some(bound) = before.and_then(|before| before.max_change_index)
            && wallet.max_change_index.is_none_or(|after| after > bound)
        {
            loosened.push(format!("wallet {} may send change above index {bound}", wallet.id));
        }
    }
}

/// Lists the ways in which a wallet is redefined or less restricted.
fn wallet_gains(before: &Wallet, after: &Wallet) -> impl Iterator<Item = &'static str> {
    // The default varies by transaction, so only two stated allowances compare.
    let keeps_allowance = match (before.fee_allowance, after.fee_allowance) {
        (Some(before), Some(after)) => before <= after,
        (before, after) => before == after,
    };
    let keeps_replacement_fee = after.max_replacement_fee <= before.max_replacement_fee;

    failed([
        (before.key_id == after.key_id, "its key changes"),
        (before.chain == after.chain, "its chain changes"),
        (before.path == after.path, "its derivation path changes"),
        (after.kinds.is_subset(&before.kinds), "it may sign more kinds of transaction"),
        (after.max_fee <= before.max_fee, "its maximum fee is raised"),
        (keeps_replacement_fee, "a higher replacement fee needs no new approvals"),
        (before.refresh_every == after.refresh_every, "its refresh interval changes"),
        (keeps_allowance, "less may be counted for unbounded fees"),
    ])
}

/// Returns the sentences of the checks that fail.
fn failed<const N: usize>(checks: [(bool, &'static str); N]) -> impl Iterator<Item = &'static str> {
    checks.into_iter().filter_map(|(is_kept, gain)| (!is_kept).then_some(gain))
}

/// Reports every change of a smart account (ERC-4337). A new account lets ordinary rules allow its
/// calls. Without its entry, a rule for one of its functions allows payments that nothing counts.
fn compare_smart_accounts(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    let before = old.smart_accounts();
    let after = new.smart_accounts();
    for (_, account) in after.iter().filter(|(key, account)| before.get(key) != Some(account)) {
        loosened.push(format!("smart account {} is new or redefined", account.name()));
    }
    for (_, account) in before.iter().filter(|(key, _)| !after.contains_key(key)) {
        let name = account.name();
        loosened.push(format!("smart account {name} is removed, so its calls may go uncounted"));
    }
}

fn compare_assets(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    let [before, after] = [old, new].map(|document| {
        let entries = document.assets().iter();
        let keyed = entries.map(|entry| ((entry.chain, entry.asset), entry));
        keyed.collect::<BTreeMap<_, _>>()
    });
    for (key, entry) in &after {
        let AssetEntry { chain, name, decimals, .. } = entry;
        let Some(earlier) = before.get(key) else {
            loosened.push(format!("the name {name} is given to an asset on {chain}"));
            continue;
        };
        if earlier.name != *name {
            loosened.push(format!("{} on {chain} is renamed to {name}", earlier.name));
        }
        if earlier.decimals != *decimals {
            loosened.push(format!(
                "the decimals of {name} change from {} to {decimals}, which changes every amount written in it",
                earlier.decimals
            ));
        }
    }
    for (_, entry) in before.iter().filter(|(key, _)| !after.contains_key(key)) {
        loosened.push(format!("an asset on {} loses the name {}", entry.chain, entry.name));
    }
}
