//! Consistency checks across a document: no duplicate names, no undefined names, and no governance
//! quorum that cannot be met, which would lock the document permanently.

use core::slice;
use std::collections::{BTreeMap, BTreeSet};

use super::address_list::{AddressList, check_lists};
use super::authority::Authority;
use super::children::check_children;
use super::defence::{Defence, check_gate};
use super::group::GroupTable;
use super::people::{Machine, Person};
use super::relayer::{TransferTables, check_relayers};
use super::target::check_definitions;
use super::undecoded::check_undecoded;
use super::wallet::{AddressEntry, Wallet};
use super::{Requirement, Rule};
use crate::base::credential::CredentialKey;
use crate::base::id::{GroupId, PrincipalId, WalletId};
use crate::base::problem::Problems;
use crate::chains::context::entries::AssetEntry;

/// A part of the document with its position in the source.
#[derive(Debug)]
pub(super) struct Placed<T> {
    pub(super) value: T,
    pub(super) offset: usize,
    pub(super) path: String,
}

/// All the parts, before they become a document.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) authority: Option<Placed<Authority>>,
    pub(super) people: Vec<Placed<Person>>,
    pub(super) machines: Vec<Placed<Machine>>,
    pub(super) groups: Vec<Placed<GroupTable>>,
    pub(super) wallets: Vec<Placed<Wallet>>,
    pub(super) addresses: Vec<Placed<AddressEntry>>,
    pub(super) assets: Vec<Placed<AssetEntry>>,
    pub(super) rules: Vec<Placed<Rule>>,
    pub(super) address_lists: Vec<Placed<AddressList>>,
    /// The guardians and the risk gate.
    pub(super) defence: Defence,
    /// The relayers, the observers and the other settings of transfers.
    pub(super) transfers: TransferTables,
}

/// Reports a problem if `key` was seen before.
fn unique<K: Ord>(
    problems: &mut Problems<'_>,
    seen: &mut BTreeMap<K, String>,
    key: K,
    offset: usize,
    path: &str,
    message: impl FnOnce(&str) -> String,
) {
    if let Some(first) = seen.get(&key) {
        problems.add(offset, path, message(first));
    } else {
        seen.insert(key, path.to_owned());
    }
}

/// Runs every check.
pub(super) fn check(parts: &Parts, problems: &mut Problems<'_>) {
    check_principals(parts, problems);
    check_wallets(parts, problems);
    check_children(parts, problems);
    check_addresses(parts, problems);
    check_assets(parts, problems);
    check_rules(parts, problems);
    check_undecoded(parts, problems);
    check_definitions(parts, problems);
    check_lists(parts, problems);
    check_gate(parts, problems);
    check_relayers(parts, problems);
    check_groups(parts, problems);
    check_group_options(parts, problems);
    if let Some(authority) = &parts.authority {
        check_authority(authority, parts, problems);
    }
}

fn check_principals(parts: &Parts, problems: &mut Problems<'_>) {
    let mut names = BTreeMap::new();
    let mut keys = BTreeMap::new();
    for person in &parts.people {
        let Placed { value, offset, path } = person;
        unique(
            problems,
            &mut names,
            value.id.to_string(),
            *offset,
            &format!("{path}.id"),
            |first| format!("the name {} is already taken by {first}", value.id),
        );
        for (id, key) in &value.credentials {
            unique(
                problems,
                &mut keys,
                key.material(),
                *offset,
                &format!("{path}.credential"),
                |first| {
                    format!(
                        "the key of credential {id} is already used by {first}: each key must be unique"
                    )
                },
            );
        }
    }

    let machines = parts.machines.iter().map(|placed| {
        let machine = &placed.value;
        (machine.id.as_str(), machine.key, placed.offset, placed.path.as_str())
    });
    let services = machines.chain(parts.defence.keys()).chain(parts.transfers.keys());
    for (id, key, offset, path) in services {
        unique(problems, &mut names, id.to_owned(), offset, &format!("{path}.id"), |first| {
            format!("the name {id} is already taken by {first}")
        });
        unique(
            problems,
            &mut keys,
            CredentialKey::Ed25519(key).material(),
            offset,
            &format!("{path}.key"),
            |first| format!("the key is already used by {first}: each key must be unique"),
        );
    }
}

fn check_wallets(parts: &Parts, problems: &mut Problems<'_>) {
    let mut names = BTreeMap::new();
    let mut by_key: BTreeMap<[u8; 32], Vec<&Placed<Wallet>>> = BTreeMap::new();
    for placed in &parts.wallets {
        let Placed { value, offset, path } = placed;
        unique(problems, &mut names, &value.id, *offset, &format!("{path}.id"), |first| {
            format!("wallet {} is already defined by {first}", value.id)
        });
        let before = by_key.entry(value.key_id).or_default();
        let twin = before.iter().find(|other| overlap(&other.value, value));
        if let Some(first) = twin {
            let message = format!(
                "the key and path overlap with those of {}: one transaction would be valid for both wallets, each with separate limits",
                first.path
            );
            problems.add(*offset, &format!("{path}.key_id"), message);
        }
        before.push(placed);
    }
}

/// Returns whether one transaction could be valid for two wallets of the same key. Some families
/// give a wallet all keys below its path.
fn overlap(wallet: &Wallet, other: &Wallet) -> bool {
    let paths = if wallet.chain.implementation().info().owns_child_keys {
        wallet.path.starts_with(&other.path) || other.path.starts_with(&wallet.path)
    } else {
        wallet.path == other.path
    };
    paths && wallet.chain.shares_transactions_with(other.chain)
}

fn check_addresses(parts: &Parts, problems: &mut Problems<'_>) {
    let mut targets = BTreeMap::new();
    let mut labels = BTreeMap::new();
    for Placed { value, offset, path } in &parts.addresses {
        unique(
            problems,
            &mut targets,
            (value.chain, value.to),
            *offset,
            &format!("{path}.to"),
            |first| format!("the address is already listed by {first}"),
        );
        unique(
            problems,
            &mut labels,
            (value.chain, &value.label),
            *offset,
            &format!("{path}.label"),
            |first| format!("the label is already used by {first}"),
        );
    }
}

fn check_assets(parts: &Parts, problems: &mut Problems<'_>) {
    let mut assets = BTreeMap::new();
    let mut names = BTreeMap::new();
    for Placed { value, offset, path } in &parts.assets {
        unique(
            problems,
            &mut assets,
            (value.chain, value.asset),
            *offset,
            &format!("{path}.asset"),
            |first| format!("the asset is already named by {first}"),
        );
        unique(
            problems,
            &mut names,
            (value.chain, value.name.to_ascii_lowercase()),
            *offset,
            &format!("{path}.name"),
            |first| format!("the name is already used by {first}"),
        );
    }
}

fn check_rules(parts: &Parts, problems: &mut Problems<'_>) {
    let wallets: BTreeSet<&WalletId> =
        parts.wallets.iter().map(|wallet| &wallet.value.id).collect();
    let people = parts.people.iter().map(|person| PrincipalId::from(person.value.id.clone()));
    let machines = parts.machines.iter().map(|machine| PrincipalId::from(machine.value.id.clone()));
    let principals: BTreeSet<PrincipalId> = people.chain(machines).collect();
    let groups = named_groups(parts);

    let mut names = BTreeMap::new();
    for Placed { value, offset, path } in &parts.rules {
        unique(problems, &mut names, &value.id, *offset, &format!("{path}.id"), |first| {
            format!("rule {} is already defined by {first}", value.id)
        });

        for wallet in value.matches.wallets.iter().flatten().filter(|id| !wallets.contains(id)) {
            problems.add(
                *offset,
                &format!("{path}.match.wallet"),
                format!("there is no wallet {wallet}"),
            );
        }
        for initiator in
            value.matches.initiators.iter().flatten().filter(|id| !principals.contains(id))
        {
            let message = format!("there is no person or machine {initiator}");
            problems.add(*offset, &format!("{path}.match.initiator"), message);
        }
        for group in value.approver_groups().filter(|group| !groups.contains(group)) {
            let message = format!("nobody is in group {group}");
            problems.add(*offset, &format!("{path}.require"), message);
        }
    }
}

pub(super) fn named_groups(parts: &Parts) -> BTreeSet<&GroupId> {
    let people = parts.people.iter().flat_map(|person| &person.value.groups);
    let machines = parts.machines.iter().flat_map(|machine| &machine.value.groups);
    people.chain(machines).collect()
}

/// A group holds either people or machines, unless each of its machines may count as a human.
fn check_groups(parts: &Parts, problems: &mut Problems<'_>) {
    let human: BTreeSet<&GroupId> =
        parts.people.iter().flat_map(|person| &person.value.groups).collect();
    for Placed { value, offset, path } in &parts.machines {
        let mixed: Vec<&GroupId> =
            value.groups.iter().filter(|group| human.contains(group)).collect();
        if value.may_count_as_human {
            continue;
        }
        for group in mixed {
            let message = format!(
                "group {group} contains people: a machine may join it only with may_count_as_human = true"
            );
            problems.add(*offset, &format!("{path}.groups"), message);
        }
    }
}

/// Checks that each `[[group]]` table is unique and has members. Options under a misspelt name
/// would protect nothing.
fn check_group_options(parts: &Parts, problems: &mut Problems<'_>) {
    let groups = named_groups(parts);
    let mut names = BTreeMap::new();
    for Placed { value: GroupTable { id, .. }, offset, path } in &parts.groups {
        let path = format!("{path}.id");
        unique(problems, &mut names, id, *offset, &path, |first| {
            format!("group {id} is already defined by {first}")
        });
        if !groups.contains(id) {
            problems.add(*offset, &path, format!("nobody is in group {id}"));
        }
    }
}

/// Checks that every governance quorum can be met, and that each group that may freeze has members.
fn check_authority(authority: &Placed<Authority>, parts: &Parts, problems: &mut Problems<'_>) {
    let Placed { value, offset, path } = authority;
    let quorums: [(&str, &[Requirement]); 5] = [
        ("loosen", &value.loosen.quorum),
        ("tighten", &value.tighten.quorum),
        ("unfreeze", &value.unfreeze.quorum),
        ("reshare", value.reshare.as_deref().unwrap_or_default()),
        ("export", value.export.as_deref().unwrap_or_default()),
    ];
    for (name, quorum) in quorums {
        for requirement in quorum {
            let table = parts.groups.iter().find(|table| table.value.id == requirement.group);
            let options = table.map(|table| table.value.options).unwrap_or_default();
            let people = parts.people.iter().map(|person| &person.value);
            let (able, unable): (Vec<&Person>, Vec<&Person>) = people
                .filter(|person| person.groups.contains(&requirement.group))
                .partition(|person| person.credentials.values().any(|key| options.may_count(key)));
            let members = able.len();
            if u32::try_from(members).unwrap_or(u32::MAX) < requirement.min {
                let which =
                    if unable.is_empty() { "" } else { " with credentials that the group accepts" };
                let message = format!(
                    "{} people of group {} are required but it has {members}{which}: the quorum can never be met",
                    requirement.min, requirement.group
                );
                problems.add(*offset, &format!("{path}.{name}.quorum"), message);
            }
        }
    }

    let groups = named_groups(parts);
    for group in value.freeze.iter().filter(|group| !groups.contains(group)) {
        problems.add(
            *offset,
            &format!("{path}.freeze.any_of"),
            format!("nobody is in group {group}"),
        );
    }
}

/// Checks that each quorum that needs a signature which is not a passkey's can get one.
///
/// Two people must be able to give it for a loosening, if the quorum has two. Enrolling a key is a
/// loosening, so the loss of the only key would lock the policy for good.
pub(super) fn check_quorums_have_keys(parts: &Parts, problems: &mut Problems<'_>) {
    let mut check = |quorum: &[Requirement], wanted: usize, offset: usize, path: String| {
        let people = parts.people.iter().map(|person| &person.value);
        let (with_key, without_key): (Vec<&Person>, Vec<&Person>) = people
            .filter(|person| quorum.iter().any(|it| person.groups.contains(&it.group)))
            .partition(|person| person.credentials.values().any(|key| key.passkey().is_none()));

        let lacking = wanted.saturating_sub(with_key.len()).min(without_key.len());
        if lacking > 0 {
            let names: Vec<&str> = without_key.iter().map(|person| person.id.as_str()).collect();
            let message = format!(
                "too few people of this quorum have a credential that is not a passkey; enrol an SSH or Ed25519 key for {lacking} more of {}",
                names.join(", ")
            );
            problems.add(offset, &path, message);
        }
    };

    if let Some(Placed { value, offset, path }) = &parts.authority {
        // The `tighten` quorum authorises refreshes, which are key operations.
        let quorums: [(&str, &[Requirement], usize); 5] = [
            ("loosen", &value.loosen.quorum, 2),
            ("tighten", &value.tighten.quorum, 1),
            ("unfreeze", &value.unfreeze.quorum, 1),
            ("reshare", value.reshare.as_deref().unwrap_or_default(), 1),
            ("export", value.export.as_deref().unwrap_or_default(), 1),
        ];
        for (name, quorum, wanted) in quorums {
            check(quorum, wanted, *offset, format!("{path}.{name}.quorum"));
        }
    }
    for Placed { value, offset, path } in &parts.address_lists {
        check(slice::from_ref(&value.add), 1, *offset, format!("{path}.add"));
    }
}
