//! `quorate relayer add`: adds the services of policy fragments, and the rules that they need.
//!
//! No service can pay anybody: a relayer, an observer and a watcher are not initiators, a top-up
//! machine reaches only deposit addresses, and a sweeper only main addresses and vaults. The wallet's own
//! limits bound their fees. Whatever the policy already has is kept, so repeating the command
//! extends a service to new wallets and tokens.

use std::collections::BTreeSet;

use quorate_founding::enrollment::{PolicyFragment, ServiceKey, ServiceRole};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Kind, implementation},
    document::{
        Document, Effect, Limit, Rule, Scope, Wallet,
        children::children_of,
        relayer::{Relayer, is_top_up_machine, observer_key, relayer_of, relayers},
        units::Units,
    },
    id::{MachineId, WalletId},
};

use super::{
    Draft, asset,
    editor::{NewTable, array, string, strings},
    grants, listed,
    spending::{self, DAY},
};
use crate::{
    args::{change::ChangeArgs, relayer::RelayerAddArgs},
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::policy::{founders, vaults::main_address},
};

/// The daily number of attempts that pay nobody, such as those that fill a nonce gap.
const DAILY_CANCELLATIONS: u32 = 100;
/// The base units that a sweep or top-up may need beyond its fees: on Bitcoin for the small payment
/// that carries a sweep, and on Solana for the rent of new accounts.
const MARGINS: [(&str, u64); 2] = [("bitcoin", 10_000), ("solana", 10_000_000)];

pub(in crate::verbs) async fn add(context: &Context, args: &RelayerAddArgs) -> Result<Reply, Fail> {
    let fragments = args.fragments.iter().map(|path| PolicyFragment::read(path));
    let fragments: Vec<PolicyFragment> = fragments.collect::<Result<_, _>>()?;
    if args.observers.is_some() && fragments.iter().all(|it| it.role != ServiceRole::Observer) {
        return Err(Fail::new(Exit::Usage, "--observers needs an observer's fragment")
            .hint("pass the fragment of a new or present observer too"));
    }

    let draft = Draft::open(context, &args.change).await?;
    args.wallets.iter().try_for_each(|id| draft.wallet(id).map(drop))?;
    let (mut edited, mut notes) = (draft.edit(|_| Ok(()))?, Vec::new());
    for (fragment, path) in fragments.iter().zip(&args.fragments) {
        let (found, expected) = (&fragment.cluster_id, draft.document.cluster_id());
        if found != expected {
            let message = format!("{} is for cluster {found}, not for {expected}", path.display());
            return Err(Fail::invalid(message).hint("check the file and the selected profile"));
        }
        if fragment.role != ServiceRole::Sweeper {
            edited = remove_backend_entry(edited, &fragment.service)?;
        }
        edited = match fragment.role {
            ServiceRole::Relayer => add_relayer(&edited, fragment, args, &mut notes)?,
            ServiceRole::Observer => add_observer(edited, &fragment.service)?,
            ServiceRole::Watcher => add_guardian(edited, &fragment.service)?,
            ServiceRole::Sweeper => {
                add_sweeper(context, edited, &fragment.service, args, &mut notes).await?
            }
        };
    }

    // Last, so that it counts all observers and finds all relayers, in any order of the fragments.
    let edited = require_observers(&draft.document, edited, &fragments, args, &mut notes)?;
    for fragment in &fragments {
        notes.extend(missing_observers_note(&edited.document, &fragment.service.id));
    }
    draft.finish(context, &args.change, edited, notes).await
}

/// Removes the machine that `setup assemble` drafts for a service that must not pay, whose plain
/// request is a backend's.
fn remove_backend_entry(draft: Draft, service: &ServiceKey) -> Result<Draft, Fail> {
    let id = &service.id;
    if draft.document.machines().get(id).is_none_or(|machine| machine.key != service.key) {
        return Ok(draft);
    }
    if grants::makes_payments(&draft.document, id) {
        let message =
            format!("the policy lets {id} pay, which a relayer, observer or watcher must not");
        return Err(Fail::new(Exit::Conflict, message)
            .hint("remove it from the initiators of all rules, then run this again"));
    }
    draft.edit(|editor| editor.remove(editor.root().key("machine"), id.as_str()))
}

/// Gives a new wallet of the first policy the founding file's first relayer for its chain.
pub(super) fn add_founding_relayer(
    context: &Context,
    draft: Draft,
    wallet: &WalletId,
    notes: &mut Vec<String>,
) -> Result<Draft, Fail> {
    let file = if draft.is_first() { founders::accepted(context)? } else { None };
    let Some(file) = file else {
        return Ok(draft);
    };

    let chain = draft.wallet(wallet)?.chain;
    let mut fragments = file.founders().flat_map(|host| &host.fragments);
    let relayer = fragments
        .find(|fragment| fragment.role == ServiceRole::Relayer && fragment.chains.contains(&chain));
    let Some(relayer) = relayer else {
        notes.push(format!("no founder relays on {chain}; `quorate relayer add` adds a relayer"));
        return Ok(draft);
    };

    let args = RelayerAddArgs {
        fragments: Vec::new(),
        wallets: vec![wallet.clone()],
        daily_count: None,
        observers: None,
        change: ChangeArgs::default(),
    };
    let edited = add_relayer(&draft, relayer, &args, notes)?;
    notes.extend(missing_observers_note(&edited.document, &relayer.service.id));
    Ok(edited)
}

/// Returns the wallets of `--wallet`, or else all.
fn selected<'d>(document: &'d Document, args: &RelayerAddArgs) -> impl Iterator<Item = &'d Wallet> {
    let wallets = document.wallets().values();
    wallets.filter(|wallet| args.wallets.is_empty() || args.wallets.contains(&wallet.id))
}

fn family(wallet: &Wallet) -> &'static str {
    implementation(wallet.chain.family()).info().prefix
}

fn entry(service: &ServiceKey) -> NewTable {
    NewTable::default()
        .with("id", string(&service.id))
        .with("key", string(hex::encode(service.key)))
}

pub(super) fn append(draft: Draft, array: &str, tables: &[NewTable]) -> Result<Draft, Fail> {
    if tables.is_empty() {
        return Ok(draft);
    }
    draft.edit(|editor| editor.add_tables(editor.root(), array, tables))
}

/// Returns whether the policy has the service, given the key that it has under that name.
fn is_listed(service: &ServiceKey, key: Option<[u8; 32]>) -> Result<bool, Fail> {
    if key.is_some_and(|key| key != service.key) {
        let message = format!("the policy has {} with another key", service.id);
        return Err(Fail::new(Exit::Conflict, message).hint(
            "set the service up with another --name, or replace its key with `quorate policy edit`",
        ));
    }
    Ok(key.is_some())
}

fn add_guardian(draft: Draft, watcher: &ServiceKey) -> Result<Draft, Fail> {
    let known = draft.document.guardian(watcher.id.as_str()).map(|guardian| guardian.key);
    if is_listed(watcher, known)? {
        Ok(draft)
    } else {
        append(draft, "guardian", &[entry(watcher)])
    }
}

fn add_observer(draft: Draft, observer: &ServiceKey) -> Result<Draft, Fail> {
    let known = observer_key(&draft.document, observer.id.as_str());
    if is_listed(observer, known)? {
        Ok(draft)
    } else {
        append(draft, "observer", &[entry(observer)])
    }
}

/// Sets `observers` of each relayer that serves a chain of the observers among `fragments`.
fn require_observers(
    before: &Document,
    draft: Draft,
    fragments: &[PolicyFragment],
    args: &RelayerAddArgs,
    notes: &mut Vec<String>,
) -> Result<Draft, Fail> {
    let observers = Vec::from_iter(fragments.iter().filter(|it| it.role == ServiceRole::Observer));
    if observers.is_empty() {
        return Ok(draft);
    }
    let has_new = observers.iter().any(|it| observer_key(before, it.service.id.as_str()).is_none());
    let chains = BTreeSet::from_iter(observers.iter().flat_map(|it| &it.chains));

    let document = &draft.document;
    let is_observed = |relayer: &&Relayer| {
        let mut wallets = selected(document, args);
        wallets.any(|wallet| chains.contains(&wallet.chain) && relayer.wallets.contains(&wallet.id))
    };
    let observed = Vec::from_iter(relayers(document).filter(is_observed));
    if observed.is_empty() {
        let message = format!("no wallet on {} has a relayer to observe", listed(chains));
        return Err(Fail::new(Exit::Conflict, message).hint("add the relayer's fragment first"));
    }

    draft.edit(|editor| {
        let total = editor.root().key("observer").entries().count();
        // A new observer must not let a minority of them end a round.
        let majority = u32::try_from(total / 2).unwrap_or(u32::MAX).saturating_add(1);
        for Relayer { id, observers: current, .. } in observed {
            let required = match (args.observers, *current) {
                (Some(chosen), _) => chosen,
                (None, Some(current)) if !has_new || current > majority => current,
                (None, _) => majority,
            };
            let table = editor.root().key("relayer").find(id.as_str());
            editor.set(table, "observers", &required.to_string())?;
            notes.push(format!(
                "any {required} of the {total} observers can end a round of relayer {id} without approvers, so that many must follow each of its chains, and are trusted not to cause a second payment"
            ));
        }
        Ok(())
    })
}

/// Returns a note if `id` is a relayer whose rounds no observers can end.
fn missing_observers_note(document: &Document, id: &MachineId) -> Option<String> {
    relayers(document).find(|relayer| relayer.id == *id && relayer.observers.is_none())?;
    Some(format!(
        "relayer {id} has no observers, so a signed transfer that is never paid stays unknown, and must not be refunded, until approvers end its round with `quorate transfer end`. Observers end such a round without people, and `quorate relayer init --role observer` creates one. On Solana, approvers can only retry"
    ))
}

fn add_machine(draft: Draft, machine: &ServiceKey, table: NewTable) -> Result<Draft, Fail> {
    let known = draft.document.machines().get(&machine.id).map(|machine| machine.key);
    if is_listed(machine, known)? { Ok(draft) } else { append(draft, "machine", &[table]) }
}

fn add_relayer(
    draft: &Draft,
    fragment: &PolicyFragment,
    args: &RelayerAddArgs,
    notes: &mut Vec<String>,
) -> Result<Draft, Fail> {
    let (document, relayer) = (&draft.document, &fragment.service);
    let id = relayer.id.as_str();
    let known = relayers(document).find(|known| known.id == relayer.id).map(|known| known.key);
    let unserved = selected(document, args).filter(|wallet| {
        fragment.chains.contains(&wallet.chain)
            && relayer_of(document, wallet.id.as_str()).is_none()
    });
    let unserved = Vec::from_iter(unserved.map(|wallet| &wallet.id));
    let edited = if is_listed(relayer, known)? {
        if !unserved.is_empty() {
            notes.push(format!("restart relayer {id} once this change is in force"));
        }
        // One edit for each, because the first may turn a string into an array.
        unserved.iter().try_fold(draft.edit(|_| Ok(()))?, |edited, wallet| {
            edited.edit(|editor| {
                editor
                    .add_value(editor.root().key("relayer").find(id).key("wallets"), string(wallet))
            })
        })?
    } else if unserved.is_empty() {
        let message = format!("no wallet on {} lacks a relayer", listed(&fragment.chains));
        return Err(Fail::new(Exit::Conflict, message).hint(
            "add the wallet first; `quorate wallet add --draft FILE` and the same --draft here make one change",
        ));
    } else {
        notes.push(format!(
            "a stolen key of {id} can spend a wallet's max_fee on each of {DAILY_CANCELLATIONS} cancellations in {DAY}, even when the wallet's limits are spent"
        ));
        // A retry can pay twice, so it takes the quorum that could also loosen the policy.
        let retry_approvals = document.authority().loosen.quorum.iter().map(|one| {
            NewTable::default().with("group", string(&one.group)).with("min", one.min).inline()
        });
        let cancellations =
            NewTable::default().with("count", DAILY_CANCELLATIONS).with("window", string(DAY));
        let table = entry(relayer)
            .with("wallets", strings(unserved))
            .with("retry_approvals", array(retry_approvals))
            .with("cancellations", cancellations.inline());
        draft.edit(|editor| editor.add_tables(editor.root(), "relayer", &[table]))?
    };

    match &fragment.top_up {
        Some(machine) => add_top_ups(edited, (&relayer.id, machine), args, notes),
        None => Ok(edited),
    }
}

fn add_top_ups(
    draft: Draft,
    (relayer, machine): (&MachineId, &ServiceKey),
    args: &RelayerAddArgs,
    notes: &mut Vec<String>,
) -> Result<Draft, Fail> {
    let draft = add_machine(draft, machine, entry(machine).with("top_ups_only", true))?;
    let (document, id) = (&draft.document, &machine.id);
    if !is_top_up_machine(document, id.as_str()) {
        let message = format!("machine {id} can initiate any request, and a relayer holds its key");
        return Err(Fail::new(Exit::Conflict, message)
            .hint("set its top_ups_only = true with `quorate policy edit`"));
    }

    let needs_rule = |wallet: &&Wallet| {
        relayer_of(document, wallet.id.as_str()).is_some_and(|own| own.id == *relayer)
            && children_of(document, &wallet.id).is_some()
            && family(wallet) != "bitcoin"
            && !has_rule(document, wallet, id, Asset::Native)
    };

    let mut rules = Vec::new();
    for wallet in selected(document, args).filter(needs_rule) {
        let budget = FeeBudget::of(document, wallet, args.daily_count)?;
        notes.push(budget.note(id, "fees and gas"));
        // The wallet's own deposit addresses match the allow-list without an entry.
        let payment = (Kind::Transfer, Asset::Native, string("allowlist"));
        rules.push(rule(&budget, id, format!("{}-{id}", wallet.id), payment));
    }
    append(draft, "rule", &rules)
}

async fn add_sweeper(
    context: &Context,
    draft: Draft,
    sweeper: &ServiceKey,
    args: &RelayerAddArgs,
    notes: &mut Vec<String>,
) -> Result<Draft, Fail> {
    let id = &sweeper.id;
    let open = draft.document.rules().iter();
    let open =
        open.filter(|rule| rule.effect == Effect::Allow && rule.matches.initiators.is_none());
    let open = Vec::from_iter(open.map(|rule| &rule.id));
    if !open.is_empty() {
        let message =
            format!("rules without an initiator would let sweeper {id} pay: {}", listed(open));
        return Err(Fail::new(Exit::Conflict, message)
            .hint("name their initiators with `quorate policy edit`, then run this again"));
    }

    let draft = add_machine(draft, sweeper, entry(sweeper))?;
    let document = &draft.document;
    let has_work = |wallet: &&Wallet| wallet.children.is_some() || !wallet.vaults.is_empty();
    let wallets = Vec::from_iter(selected(document, args).filter(has_work));
    if wallets.is_empty() {
        return Err(Fail::new(Exit::Conflict, "no wallet has deposit addresses to sweep")
            .hint("add one with `quorate wallet add --deposit-addresses`"));
    }

    let mut rules = Vec::new();
    if wallets.iter().any(|wallet| family(wallet) != "bitcoin") {
        rules.extend(deny_staking(document, id));
    }
    for wallet in wallets.iter().filter(|wallet| wallet.children.is_some()) {
        let mut payments = sweepable(document, wallet);
        payments.retain(|(_, asset, _)| !has_rule(document, wallet, id, *asset));
        if payments.is_empty() {
            continue;
        }
        let budget = FeeBudget::of(document, wallet, args.daily_count)?;
        notes.push(budget.note(id, "fees"));
        let main = strings([main_address(context, wallet).await?]);
        rules.extend(payments.into_iter().map(|(kind, asset, prefix)| {
            rule(&budget, id, format!("{prefix}-{id}"), (kind, asset, main.clone()))
        }));
    }
    for wallet in wallets {
        if let Some(vault) = wallet.vaults.first() {
            rules.extend(vault_rules(document, id, (wallet, *vault), args.daily_count, notes)?);
        }
    }
    append(draft, "rule", &rules)
}

/// Renders the rules by which a sweeper moves a wallet's assets to a vault. It has one vault for
/// each asset. Limits count only the fee of such a move, so these rules allow nothing else.
pub(super) fn vault_rules(
    document: &Document,
    sweeper: &MachineId,
    (wallet, vault): (&Wallet, Address),
    daily_count: Option<u32>,
    notes: &mut Vec<String>,
) -> Result<Vec<NewTable>, Fail> {
    let mut payments = sweepable(document, wallet);
    payments.retain(|(_, asset, _)| {
        let mut moves = grants::vault_moves(document, wallet, sweeper);
        !moves.any(|(rule, _)| grants::moves(rule, wallet, *asset))
    });
    if payments.is_empty() {
        return Ok(Vec::new());
    }

    let budget = FeeBudget::of(document, wallet, daily_count)?;
    notes.push(format!(
        "sweeper {sweeper} may move any amount of wallet {} to vault {vault}, and does so above a `ceiling` in its configuration",
        wallet.id
    ));
    let render = |(kind, asset, prefix)| {
        rule(&budget, sweeper, format!("{prefix}-{sweeper}-vault"), (kind, asset, strings([vault])))
    };
    Ok(payments.into_iter().map(render).collect())
}

/// Renders the rule that keeps a sweeper to plain transfers, unless the policy has it.
///
/// In a rule, `transfer` includes these kinds, and their recipient can be the main address.
fn deny_staking(document: &Document, sweeper: &MachineId) -> Option<NewTable> {
    let id = format!("{sweeper}-no-staking");
    let is_present = |rule: &Rule| rule.effect == Effect::Deny && rule.id.as_str() == id;
    let matches = NewTable::default()
        .with("kind", strings([Kind::OwnAccount, Kind::Stake]))
        .with("initiator", string(sweeper));
    (!document.rules().iter().any(is_present)).then(|| {
        NewTable::default()
            .with("id", string(&id))
            .with("effect", string("deny"))
            .with("match", matches.inline())
    })
}

/// Returns the coin and the named tokens that a wallet can transfer, each with the kind of its
/// transfers and the start of its rule's id.
fn sweepable(document: &Document, wallet: &Wallet) -> Vec<(Kind, Asset, String)> {
    let tokens = document.assets().iter().filter(|it| it.chain == wallet.chain).filter_map(|it| {
        Some((asset::transfer_kind(it.asset)?, it.asset, asset::rule_prefix(wallet, &it.name)))
    });
    let all = [(Kind::Transfer, Asset::Native, wallet.id.to_string())].into_iter().chain(tokens);
    all.filter(|(kind, ..)| wallet.kinds.contains(kind)).collect()
}

fn has_rule(document: &Document, wallet: &Wallet, machine: &MachineId, asset: Asset) -> bool {
    grants::rules_of(document, wallet).any(|rule| {
        grants::names(rule, machine)
            && grants::moves(rule, wallet, asset)
            && grants::vault_of(rule, wallet).is_none()
    })
}

/// Returns the most that one sweep or top-up needs of the coin. Limits count only the fee of a
/// sweep, and a top-up sends one fee and pays another.
pub(super) fn transaction_allowance(wallet: &Wallet) -> Amount {
    let margin = MARGINS.iter().find(|(of, _)| *of == family(wallet)).map_or(0, |it| it.1);
    wallet.max_fee.saturating_add(wallet.max_fee).saturating_add(margin.into())
}

/// The rolling limits on the coins that a service spends from one wallet.
///
/// A service stops when the wallet's payments stop. Rolling limits count the spending under every
/// rule, so withdrawals would use up a lower limit; the amounts are those of a rule for payments.
struct FeeBudget<'d> {
    wallet: &'d Wallet,
    units: Units<'d>,
    amounts: Vec<Limit>,
    daily_count: Option<u32>,
}

impl<'d> FeeBudget<'d> {
    /// Takes the limits of the rule that lets the wallet spend the most. Fails if nothing would
    /// bound the fees.
    fn of(
        document: &'d Document,
        wallet: &'d Wallet,
        daily_count: Option<u32>,
    ) -> Result<Self, Fail> {
        let amounts = |rule: &Rule| {
            let mut limits = rule.limits.clone();
            limits.retain(grants::counts_fees);
            for limit in &mut limits {
                limit.count = None;
            }
            limits
        };

        let amounts = grants::rules_of(document, wallet)
            .filter(|rule| !grants::is_for_top_ups(document, rule))
            .map(|rule| (!grants::is_for_sweeps(document, rule, wallet), amounts(rule)))
            .filter(|(_, limits)| !limits.is_empty())
            .max_by_key(|(pays, limits)| (*pays, limits.iter().filter_map(|it| it.max).min()))
            .map_or_else(Vec::new, |(_, limits)| limits);

        // A count would deny every Bitcoin batch that contains a sweep.
        let daily_count = daily_count.filter(|_| family(wallet) != "bitcoin");
        if amounts.is_empty() && daily_count.is_none() {
            let message = format!(
                "wallet {} has no rolling limit on its coin, so nothing would bound a service's fees",
                wallet.id
            );
            return Err(Fail::new(Exit::Conflict, message).hint(
                "add one with `quorate wallet limit set`, or select other wallets with --wallet",
            ));
        }

        Ok(Self { wallet, units: Units::of_chain(document, wallet.chain), amounts, daily_count })
    }

    fn tables(&self) -> impl Iterator<Item = NewTable> {
        let count = self.daily_count.map(|count| {
            NewTable::default()
                .with("scope", string(Scope::Wallet.as_str()))
                .with("window", string(DAY))
                .with("count", count)
        });
        self.amounts.iter().map(|limit| spending::copy_limit(&self.units, limit)).chain(count)
    }

    /// States what a thief of the machine's key can spend on `purpose`.
    fn note(&self, machine: &MachineId, purpose: &str) -> String {
        let daily = self.daily_count.map(|count| {
            let each = transaction_allowance(self.wallet);
            format!("{count} times {} in {DAY}", self.units.format(Asset::Native, each))
        });
        let amounts = self.amounts.iter().filter_map(|limit| {
            Some(format!("{} in {}", self.units.format(Asset::Native, limit.max?), limit.window?))
        });
        format!(
            "a stolen key of {machine} can spend at most {} of wallet {} on {purpose}, which counts towards the limits for withdrawals",
            Vec::from_iter(amounts.chain(daily)).join(" and at most "),
            self.wallet.id
        )
    }
}

/// Renders a rule for transfers within a wallet.
fn rule(
    budget: &FeeBudget<'_>,
    machine: &MachineId,
    id: String,
    (kind, asset, to): (Kind, Asset, String),
) -> NewTable {
    let wallet = budget.wallet;
    let max = if asset == Asset::Native {
        spending::coin_amount(&budget.units, transaction_allowance(wallet))
    } else {
        string(Amount::ZERO)
    };
    let each = NewTable::default()
        .with("scope", string(Scope::Tx.as_str()))
        .with("asset", string(asset))
        .with("max", max);

    let matches = NewTable::default()
        .with("wallet", string(&wallet.id))
        .with("kind", string(kind))
        .with("to", to)
        .with("initiator", string(machine))
        .with("asset", string(asset));

    NewTable::default()
        .with("id", string(id))
        .with("effect", string("allow"))
        .with("match", matches.inline())
        .with(
            "limits",
            array([each].into_iter().chain(budget.tables()).map(|limit| limit.inline())),
        )
}
