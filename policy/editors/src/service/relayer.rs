//! Adds a relayer and its top-up machine, and sets the number of its observers.

use std::collections::BTreeSet;

use quorate_policy::{
    document::{
        Document,
        children::children_of,
        relayer::{Relayer, is_top_up_machine, observer_key, relayer_of, relayers},
    },
    id::{MachineId, WalletId},
};

use super::{
    NamedKey, NewServices, Role, Service,
    rules::{FeeBudget, Movable, has_rule, is_bitcoin},
};
use crate::{
    Draft, EditError,
    conditions::{DAY, requirement_table},
    listed,
    render::{NewTable, array, string, strings},
};

/// The daily number of attempts that pay nobody, such as those that fill a nonce gap.
const DAILY_CANCELLATIONS: u32 = 100;

/// Gives the relayer the selected wallets on its chains that have none.
pub(super) fn add(
    draft: &Draft,
    service: &Service,
    choices: &NewServices,
) -> Result<Draft, EditError> {
    let document = &draft.document;
    let relayer = &service.identity;
    let unserved = choices.selected(document).filter(|wallet| {
        service.chains.contains(&wallet.chain) && relayer_of(document, wallet.id.as_str()).is_none()
    });
    let unserved = Vec::from_iter(unserved.map(|wallet| &wallet.id));

    let known = relayers(document).find(|known| known.id == relayer.id).map(|known| known.key);
    let edited = if relayer.is_listed(known)? {
        add_wallets(draft, &relayer.id, &unserved)?
    } else if unserved.is_empty() {
        let message = format!("no wallet on {} lacks a relayer", listed(&service.chains));
        return Err(EditError::conflict(message).hint(
            "add the wallet first; `quorate wallet add --draft FILE` and the same --draft here make one change",
        ));
    } else {
        add_entry(draft, relayer, &unserved)?
    };

    match &service.top_up {
        Some(machine) => add_top_ups(&edited, &relayer.id, machine, choices),
        None => Ok(edited),
    }
}

fn add_wallets(
    draft: &Draft,
    relayer: &MachineId,
    wallets: &[&WalletId],
) -> Result<Draft, EditError> {
    let mut edited = draft.clone();
    // One edit for each, because the first may turn a string into an array.
    for wallet in wallets {
        edited = edited.edit(|editor| {
            editor.add_value(editor.entry("relayer", relayer).key("wallets"), string(wallet))
        })?;
    }
    if !wallets.is_empty() {
        edited.notes.push(format!("restart relayer {relayer} once this change is in force"));
    }
    Ok(edited)
}

fn add_entry(draft: &Draft, relayer: &NamedKey, wallets: &[&WalletId]) -> Result<Draft, EditError> {
    // A retry can pay twice, so it takes the quorum that could also loosen the policy.
    let loosening = draft.document.authority().loosen.quorum.iter();
    let retry_approvals = loosening.map(|needed| requirement_table(&needed.group, needed.min));
    let cancellations =
        NewTable::default().with("count", DAILY_CANCELLATIONS).with_string("window", DAY);
    let table = relayer
        .table()
        .with("wallets", strings(wallets))
        .with("retry_approvals", array(retry_approvals))
        .with("cancellations", cancellations);

    let mut edited = draft.append("relayer", &[table])?;
    edited.notes.push(format!(
        "a stolen key of {} can spend a wallet's max_fee on each of {DAILY_CANCELLATIONS} cancellations in {DAY}, even when the wallet's limits are spent",
        relayer.id
    ));
    Ok(edited)
}

/// Lets the machine send gas to the deposit addresses of the relayer's wallets.
fn add_top_ups(
    draft: &Draft,
    relayer: &MachineId,
    machine: &NamedKey,
    choices: &NewServices,
) -> Result<Draft, EditError> {
    let mut edited = machine.add_as_machine(draft, machine.table().with("top_ups_only", true))?;
    let document = &edited.document;
    let id = &machine.id;
    if !is_top_up_machine(document, id.as_str()) {
        let message = format!("machine {id} can initiate any request, and a relayer holds its key");
        return Err(EditError::conflict(message)
            .hint("set its top_ups_only = true with `quorate policy edit`"));
    }

    let mut rules = Vec::new();
    for wallet in choices.selected(document) {
        let coin = Movable::coin(wallet);
        let needs_rule = relayer_of(document, wallet.id.as_str())
            .is_some_and(|serving| serving.id == *relayer)
            && children_of(document, &wallet.id).is_some()
            && !is_bitcoin(wallet)
            && !has_rule(document, wallet, id, coin.asset);
        if needs_rule {
            let budget = FeeBudget::of(document, wallet, id, choices.daily_count)?;
            edited.notes.push(budget.note("fees and gas"));
            // The wallet's own deposit addresses match the allow-list without an entry.
            rules.push(budget.rule(&coin, &string("allowlist"), ""));
        }
    }
    edited.append("rule", &rules)
}

/// Sets `observers` of each relayer that serves a chain of the observers among the services.
pub(super) fn require_observers(
    before: &Document,
    draft: &Draft,
    choices: &NewServices,
) -> Result<Draft, EditError> {
    let observers =
        Vec::from_iter(choices.services.iter().filter(|service| service.role == Role::Observer));
    if observers.is_empty() {
        return Ok(draft.clone());
    }
    let has_new = observers
        .iter()
        .any(|observer| observer_key(before, observer.identity.id.as_str()).is_none());
    let chains = BTreeSet::from_iter(observers.iter().flat_map(|observer| &observer.chains));

    let document = &draft.document;
    let observed = Vec::from_iter(relayers(document).filter(|relayer| {
        let mut wallets = choices.selected(document);
        wallets.any(|wallet| chains.contains(&wallet.chain) && relayer.wallets.contains(&wallet.id))
    }));
    if observed.is_empty() {
        let message = format!("no wallet on {} has a relayer to observe", listed(chains));
        return Err(EditError::conflict(message).hint("add the relayer's fragment first"));
    }

    let mut notes = Vec::new();
    let mut edited = draft.edit(|editor| {
        let total = editor.root().key("observer").entries().count();
        // A new observer must not let a minority of them end a round.
        let majority = u32::try_from(total / 2).unwrap_or(u32::MAX).saturating_add(1);
        for Relayer { id, observers: current, .. } in observed {
            let required = match (choices.observers, *current) {
                (Some(chosen), _) => chosen,
                (None, Some(current)) if !has_new || current > majority => current,
                (None, _) => majority,
            };
            editor.set(editor.entry("relayer", id), "observers", &required.to_string())?;
            notes.push(format!(
                "any {required} of the {total} observers can end a round of relayer {id} without approvers, so that many must follow each of its chains, and are trusted not to cause a second payment"
            ));
        }
        Ok(())
    })?;
    edited.notes.extend(notes);
    Ok(edited)
}

/// Adds a note if `id` is a relayer whose rounds no observers can end.
pub(super) fn note_missing_observers(draft: &mut Draft, id: &MachineId) {
    if relayers(&draft.document).any(|relayer| relayer.id == *id && relayer.observers.is_none()) {
        draft.notes.push(format!(
            "relayer {id} has no observers, so a signed transfer that is never paid stays unknown, and must not be refunded, until approvers end its round with `quorate transfer end`. Observers end such a round without people, and `quorate relayer init --role observer` creates one. On Solana, approvers can only retry"
        ));
    }
}
