//! Adds a sweeper, with its rules for moves to main addresses and to vaults.

use quorate_policy::{
    chain::{Address, Kind},
    document::{Document, Effect, Wallet},
    id::MachineId,
};

use super::{
    NamedKey, NewServices,
    rules::{FeeBudget, Movable, has_rule, is_bitcoin},
};
use crate::{
    Draft, EditError, ErrorKind, grants, listed,
    render::{NewTable, strings},
};

pub(super) fn add(
    draft: &Draft,
    sweeper: &NamedKey,
    choices: &NewServices,
) -> Result<Draft, EditError> {
    let id = &sweeper.id;
    check_initiators_named(&draft.document, id)?;
    let mut edited = sweeper.add_as_machine(draft, sweeper.table())?;
    let document = &edited.document;

    let mut wallets = Vec::from_iter(choices.selected(document));
    wallets.retain(|wallet| wallet.children.is_some() || !wallet.vaults.is_empty());
    if wallets.is_empty() {
        return Err(EditError::conflict("no wallet has deposit addresses to sweep")
            .hint("add one with `quorate wallet add --deposit-addresses`"));
    }

    let mut rules = Vec::new();
    if !wallets.iter().all(|wallet| is_bitcoin(wallet)) {
        rules.extend(deny_staking(document, id));
    }
    for wallet in wallets.iter().filter(|wallet| wallet.children.is_some()) {
        rules.extend(sweep_rules(document, id, wallet, choices, &mut edited.notes)?);
    }
    for wallet in wallets {
        if let Some(&vault) = wallet.vaults.first() {
            let notes = &mut edited.notes;
            rules.extend(vault_rules(document, id, wallet, vault, choices.daily_count, notes)?);
        }
    }
    edited.append("rule", &rules)
}

/// Refuses a policy with an allow rule that any machine can use.
fn check_initiators_named(document: &Document, sweeper: &MachineId) -> Result<(), EditError> {
    let open = document
        .rules()
        .iter()
        .filter(|rule| rule.effect == Effect::Allow && rule.matches.initiators.is_none());
    let open = Vec::from_iter(open.map(|rule| &rule.id));
    if open.is_empty() {
        return Ok(());
    }

    let message =
        format!("rules without an initiator would let sweeper {sweeper} pay: {}", listed(open));
    Err(EditError::conflict(message)
        .hint("name their initiators with `quorate policy edit`, then run this again"))
}

/// Renders the rule that keeps a sweeper to plain transfers, unless the policy has it.
///
/// In a rule, `transfer` includes these kinds, and their recipient can be the main address.
fn deny_staking(document: &Document, sweeper: &MachineId) -> Option<NewTable> {
    let id = format!("{sweeper}-no-staking");
    if document.rules().iter().any(|rule| rule.effect == Effect::Deny && rule.id.as_str() == id) {
        return None;
    }

    let matches = NewTable::default()
        .with("kind", strings([Kind::OwnAccount, Kind::Stake]))
        .with_string("initiator", sweeper);
    Some(NewTable::of("id", id).with_string("effect", "deny").with("match", matches))
}

/// Renders the missing rules by which a sweeper moves a wallet's assets to its main address.
fn sweep_rules(
    document: &Document,
    sweeper: &MachineId,
    wallet: &Wallet,
    choices: &NewServices,
    notes: &mut Vec<String>,
) -> Result<Vec<NewTable>, EditError> {
    let mut missing = Movable::all(document, wallet);
    missing.retain(|movable| !has_rule(document, wallet, sweeper, movable.asset));
    if missing.is_empty() {
        return Ok(Vec::new());
    }

    let budget = FeeBudget::of(document, wallet, sweeper, choices.daily_count)?;
    notes.push(budget.note("fees"));
    let Some(main_address) = choices.main_addresses.get(&wallet.id) else {
        let message = format!("the main address of wallet {} is unknown", wallet.id);
        return Err(EditError::new(ErrorKind::MissingMainAddress(wallet.id.clone()), message));
    };
    Ok(missing.iter().map(|movable| budget.rule(movable, &strings([main_address]), "")).collect())
}

/// Renders the missing rules by which a sweeper moves a wallet's assets to a vault. It has one vault
/// for each asset. Limits count only the fee of such a move, so these rules allow nothing else.
pub(crate) fn vault_rules(
    document: &Document,
    sweeper: &MachineId,
    wallet: &Wallet,
    vault: Address,
    daily_count: Option<u32>,
    notes: &mut Vec<String>,
) -> Result<Vec<NewTable>, EditError> {
    let mut missing = Movable::all(document, wallet);
    for (rule, _) in grants::vault_moves(document, wallet, sweeper) {
        missing.retain(|movable| !grants::moves(rule, wallet, movable.asset));
    }
    if missing.is_empty() {
        return Ok(Vec::new());
    }

    let budget = FeeBudget::of(document, wallet, sweeper, daily_count)?;
    notes.push(format!(
        "sweeper {sweeper} may move any amount of wallet {} to vault {vault}, and does so above a `ceiling` in its configuration",
        wallet.id
    ));
    Ok(missing.iter().map(|movable| budget.rule(movable, &strings([vault]), "-vault")).collect())
}
