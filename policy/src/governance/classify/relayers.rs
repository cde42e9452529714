//! Compares the relayers, observers and top-up machines of two documents.
//!
//! Each change that may allow something new adds one sentence to `loosened`. A version that adds
//! none is a tightening.
//!
//! A transfer may be tried again only after its earlier *round* of transactions has ended unpaid.
//! *Observers* confirm that from the chain, or approvers declare it with a *retry*, so easing
//! either risks a second payment. A *top-up machine* may only fund deposit addresses. The *quota
//! holders* are the nodes among which each rolling limit is divided. `Document::quota_holders` returns
//! them.

use super::failed;
use super::rules::is_window_kept;
use crate::rules::document::Document;
use crate::rules::document::relayer::{Relayer, relayers};
use crate::rules::transfers::initiation::new_initiators;
use crate::rules::transfers::terms::default_fee_cap;

pub(super) fn compare_relayers(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    let before = old.transfer_settings();
    let after = new.transfer_settings();
    for (id, _) in
        after.observers.iter().filter(|(id, observer)| before.observers.get(id) != Some(observer))
    {
        loosened.push(format!("observer {id} is new or has a different key"));
    }

    for relayer in relayers(new) {
        let id = &relayer.id;
        let Some(earlier) = before.relayers.get(id).filter(|earlier| earlier.key == relayer.key)
        else {
            loosened.push(format!("relayer {id} is new or has a different key"));
            continue;
        };
        loosened.extend(gains(earlier, relayer).map(|gain| format!("relayer {id}: {gain}")));
        for wallet in &relayer.wallets {
            let cap = |document: &Document| document.wallets().get(wallet).map(default_fee_cap);
            if !earlier.wallets.contains(wallet) {
                loosened.push(format!("relayer {id} gains wallet {wallet}"));
            } else if cap(new) > cap(old) {
                loosened.push(format!("the default fee cap of wallet {wallet} is raised"));
            }
        }
    }

    if !after.relayers.is_empty() {
        for person in new_initiators(old, new) {
            loosened.push(format!("{} can initiate transfers with a passkey", person.id));
        }
    }

    let unlimited = before.top_up_machines.difference(&after.top_up_machines);
    for id in unlimited.filter(|id| new.machines().contains_key(*id)) {
        loosened.push(format!("machine {id} is no longer limited to top-ups"));
    }

    // This holds without a relayer too, because it weakens the closing of earlier transfers.
    if old.has_strict_transfers() && new.accepts_majority() {
        loosened.push("transfers no longer need strict acknowledgements".to_owned());
    }

    // With a relayer, any change of the quota holders loosens, even an addition: two majorities of
    // four share two nodes, and of five one.
    if old.quota_holders() != new.quota_holders() && !after.relayers.is_empty() {
        loosened.push("the quota holders, who acknowledge each transfer, change".to_owned());
    } else if old.quota_holders() != new.quota_holders() && old.schema().max(new.schema()) >= 3 {
        // Nodes that are shown different lists each divide the whole of a limit.
        loosened.push("the quota holders, who divide each rolling limit, change".to_owned());
    }
}

/// Lists the ways in which a relayer's options allow more than before.
fn gains(before: &Relayer, after: &Relayer) -> impl Iterator<Item = &'static str> {
    let asks_as_many = before.retry_approvals.iter().all(|old| {
        after.retry_approvals.iter().any(|new| new.group == old.group && new.min >= old.min)
    });

    // An empty or absent option disables its feature, which is the strictest setting.
    let keeps_retries =
        after.retry_approvals.is_empty() || (!before.retry_approvals.is_empty() && asks_as_many);
    let keeps_observers =
        after.observers.is_none_or(|new| before.observers.is_some_and(|old| new >= old));
    let keeps_cancellations = after.cancellations.is_none_or(|new| {
        before
            .cancellations
            .is_some_and(|old| new.count <= old.count && is_window_kept(new.window, old.window))
    });

    failed([
        (keeps_retries, "retries are newly allowed or need fewer approvals"),
        (keeps_observers, "observers can newly end a round, or fewer of them are needed"),
        (keeps_cancellations, "more cancellations are allowed"),
    ])
}
