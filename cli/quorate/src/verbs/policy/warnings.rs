//! The warnings of `policy edit` and `policy sign`: facts that signers should confirm with other
//! people.

use std::collections::BTreeSet;

use quorate_client::restrictions::Listed;
use quorate_policy::{
    cluster::ClusterFile,
    compare::{NewKey, TinyAmount, cautions, first_governors::governor_mismatches},
    document::{Document, change_bound::max_change_index_of},
    governance::{check_budget_ids, check_current_schema, check_tightening},
    id::{CredentialId, PrincipalId},
    installed::senders::check_senders_kept,
    records::RecordId,
};
use quorate_proto::v1::{ClusterInfo, Suspended};

use super::{
    ask_briefly, change::acknowledgements::no_spare_warning, check, founders, labels, networks,
    restriction::describe, wallet_keys,
};
use crate::context::Context;

const QUOTA_HOLDERS: &str = "more than one quota holder (keeper) changes: if the coordinator withholds this document from some nodes, the old and the new holders can each spend the quota that they do not share; change one at a time";

const MAJORITY: &str = "a majority of nodes suffices to acknowledge a transfer: the relayer, the coordinator and one node together may be able to pay one twice, or after it is void; `quorate policy acknowledgements strict` prevents that";

/// The highest `max_change_index` that needs no warning.
const LARGE_CHANGE_BOUND: u32 = 99_999;

const UNCHECKED_GOVERNORS: &str =
    "cannot check the first governors' keys; pass the agreed cluster file with --cluster FILE";

/// Returns the warnings, one sentence each.
pub(super) async fn of(context: &Context, old: Option<&Document>, new: &Document) -> Vec<String> {
    let cluster = check::cluster(context, new);
    let mut cautions = cautions(old, new, cluster.as_ref());
    if cluster.is_some() && new.prev_hash().is_none() {
        founders::remove_known(context, &mut cautions.new_keys);
    }

    let mut all = Vec::from_iter(cautions.new_keys.iter().map(new_key));
    if let Some(old) = old {
        all.extend(check_tightening(old, new).err().map(|error| error.to_string()));
        all.extend(new.check_schema_kept(old).err().map(|error| error.to_string()));
        all.extend(check_senders_kept(old, new).err().map(|error| error.to_string()));
    }
    all.extend(large_change_bounds(old, new));
    all.extend(cautions.tiny_amounts.iter().map(tiny_amount));
    all.append(&mut cautions.zone_mismatches);
    for id in &cautions.fresh_budgets {
        all.push(format!("budget {id} starts at zero: earlier payments do not count against it"));
    }

    if !cautions.reinstated.is_empty() {
        let suspended = suspensions(context).await;
        all.extend(cautions.reinstated.iter().map(|record| reinstated(record, &suspended)));
    }
    let mut lifts = Vec::from_iter(new.lifts());
    lifts.retain(|record| old.is_none_or(|old| !old.lifts().contains(*record)));
    if !lifts.is_empty() {
        let listed = restrictions(context).await.unwrap_or_default();
        all.extend(lifts.iter().map(|record| lifted(record, &listed)));
    }

    all.extend(labels::lookalikes(old, new));
    if cautions.several_keepers_change {
        all.push(QUOTA_HOLDERS.to_owned());
    }
    if cautions.accepts_majority {
        all.push(MAJORITY.to_owned());
    }
    if let Some(cluster) = &cluster {
        all.extend(last_spare_lost(old, new, cluster));
    }

    if new.prev_hash().is_none() {
        if old.is_none() {
            all.extend(absent_nodes(cluster_info(context).await));
        }
        if let Some(cluster) = &cluster {
            all.extend(governor_mismatches(new, cluster).iter().map(ToString::to_string));
            all.extend(weak_loosening(new, cluster.genesis.min));
        } else if old.is_none() {
            all.push(UNCHECKED_GOVERNORS.to_owned());
        }
    }

    let (of_keys, of_networks) = tokio::join!(
        wallet_keys::warnings(context, old, new),
        networks::warnings(context, old, new)
    );
    all.extend(of_keys);
    all.extend(of_networks);
    all
}

/// Returns the reasons for which the coordinator refuses a version, unless it is already proposed.
pub(super) fn refusals(old: Option<&Document>, new: &Document) -> Vec<String> {
    let schema = check_current_schema(old, new).err();
    let budgets = old.and_then(|old| check_budget_ids(old, new).err());
    let problems = schema.into_iter().chain(budgets).flat_map(|error| error.problems);
    problems.map(|problem| problem.message).collect()
}

/// Warns if transfers newly need every quota holder.
fn last_spare_lost(
    old: Option<&Document>,
    new: &Document,
    cluster: &ClusterFile,
) -> Option<String> {
    let command = match old {
        None => "quorate policy acknowledgements majority --draft policy.toml",
        Some(old) if old.has_safe_meanings() => "quorate policy acknowledgements majority",
        Some(_) => "quorate policy upgrade --acknowledgements majority",
    };
    let warning = |document: &Document| {
        if !document.has_strict_transfers() {
            return None;
        }
        let holders = document.quota_holders().map_or(cluster.nodes.len(), BTreeSet::len);
        no_spare_warning(holders, cluster.threshold, command)
    };
    if old.and_then(warning).is_some() { None } else { warning(new) }
}

/// Warns if fewer people may suffice to loosen a first policy than must sign it.
fn weak_loosening(document: &Document, genesis_min: u32) -> Option<String> {
    let loosen = &document.authority().loosen;
    let minimums = || loosen.quorum.iter().map(|requirement| requirement.min);

    // A person counts in each of their groups. So the quorum takes at least its largest minimum, and
    // at least the sum of its minimums divided by the most groups that one person is in.
    let groups_per_person = document.people().values().map(|person| {
        let own = loosen.quorum.iter().filter(|needed| person.groups.contains(&needed.group));
        own.map(|_| 1).sum::<u32>()
    });
    let most_groups = groups_per_person.fold(1, u32::max);
    let total = minimums().fold(0, u32::saturating_add);
    let fewest = minimums().fold(total.div_ceil(most_groups), u32::max);
    if fewest >= genesis_min {
        return None;
    }

    Some(format!(
        "{genesis_min} governors must sign this policy, but as few as {fewest} may then loosen all of it, after a delay of {}; raise governance.loosen, or confirm it with the other governors",
        loosen.delay
    ))
}

/// Warns of each large bound that is new or raised, because no later version undoes its cost.
fn large_change_bounds(old: Option<&Document>, new: &Document) -> Vec<String> {
    let mut warnings = Vec::new();
    for wallet in new.wallets().keys() {
        let Some(bound) = max_change_index_of(new, wallet) else { continue };
        let before = old.and_then(|old| max_change_index_of(old, wallet));
        if bound > LARGE_CHANGE_BOUND && before < Some(bound) {
            warnings.push(format!(
                "watchers will keep three change branches of wallet {wallet} up to index {bound}, even if max_change_index is lowered again; check that it needs so many"
            ));
        }
    }
    warnings
}

/// Warns the signers of a first policy about nodes that may never have started. A store is dated at
/// its first start, and one that is newer than the first signature counts as having missed
/// spending.
fn absent_nodes(info: Option<ClusterInfo>) -> Option<String> {
    let problem = match info {
        None => "cannot check that all nodes have started".to_owned(),
        Some(info) => {
            let absent = info.nodes.iter().filter(|node| !node.connected);
            let absent: Vec<String> = absent.map(|node| format!("node {}", node.index)).collect();
            if absent.is_empty() {
                return None;
            }
            format!("not connected: {}", absent.join(", "))
        }
    };
    Some(format!(
        "{problem}; start every node before anyone signs the first policy, or it has no quota under a rolling limit for a whole window"
    ))
}

fn tiny_amount(TinyAmount { rule, amount, whole, .. }: &TinyAmount) -> String {
    format!(
        "rule {rule} gets the very small amount {amount}; if {whole} was meant, write it with its unit"
    )
}

fn new_key(key: &NewKey) -> String {
    format!("ask the holder of {} for its check code: {}", key.name, key.check_code)
}

pub(super) async fn cluster_info(context: &Context) -> Option<ClusterInfo> {
    ask_briefly(async { context.connect("client").await.ok()?.cluster_info().await.ok() }).await
}

async fn restrictions(context: &Context) -> Option<Vec<Listed>> {
    ask_briefly(async { context.connect("client").await.ok()?.restrictions().await.ok() }).await
}

async fn suspensions(context: &Context) -> Vec<Suspended> {
    let info = cluster_info(context).await.unwrap_or_default();
    // Only the nodes also list the suspensions of keys that the policy no longer has.
    let statuses = info.nodes.into_iter().filter_map(|node| node.status);
    info.suspended.into_iter().chain(statuses.flat_map(|status| status.suspended)).collect()
}

/// Describes a lifted restriction. A record id is the hash of its text, so the coordinator cannot
/// pass one restriction off as another.
fn lifted(record: &RecordId, listed: &[Listed]) -> String {
    match listed.iter().find(|active| active.restriction.record == *record) {
        Some(active) => format!("it lifts this restriction: {}", describe(active)),
        None => format!(
            "it lifts an unknown restriction; find out which before you sign: record {record}"
        ),
    }
}

/// Describes a reinstated credential. Not everyone can read the records, so the names are as the
/// coordinator reports them.
fn reinstated(record: &RecordId, suspended: &[Suspended]) -> String {
    let named = || {
        let suspension =
            suspended.iter().find(|suspension| *suspension.record == *record.as_bytes())?;
        let holder = PrincipalId::parse(&suspension.person).ok()?;
        let by = PrincipalId::parse(&suspension.by).ok()?;
        let credential = CredentialId::parse(&suspension.credential).ok()?;
        Some(format!(
            "a suspended key becomes valid again: {holder}/{credential}, according to the coordinator; ask {by}, who suspended it, about record {record}"
        ))
    };
    named().unwrap_or_else(|| {
        format!("a suspended key of unknown owner becomes valid again; find out whose before you sign: record {record}")
    })
}
