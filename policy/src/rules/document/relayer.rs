//! Relayers, observers, top-up machines and the rules that demand strict acknowledgements.
//!
//! Relayers and observers are not [`Voter`](super::Voter)s: a relayer can initiate only attempts,
//! and an observer nothing.
//!
//! An *attempt* is a transaction that pays transfers. An *observer* confirms from the chain that a
//! *round* of earlier attempts cannot pay. A *retry* asks approvers to allow the next round without
//! that proof. A *top-up machine* may only send coins to its wallet's deposit addresses. *Strict
//! acknowledgements* raise the number of nodes that must record an attempt before it is signed.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::{BTreeMap, BTreeSet};

use super::authority::read_quorum;
use super::check::{Parts, Placed};
use super::defence::read_key;
use super::ledger::parse_is_strict;
use super::{Document, Requirement, Rule, by_name, read_all};
use crate::base::credential::CredentialKey;
use crate::base::id::{MachineId, RuleId, WalletId};
use crate::base::problem::Problems;
use crate::base::time::Period;
use crate::base::toml_reader::{Table, Value};
use crate::base::wallet_selector::wallet_id;

/// The most relayers, and the most observers, in a document.
const MAX_SERVICES: usize = 64;

/// A service that builds and broadcasts the transactions of approved transfers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relayer {
    /// The name.
    pub id: MachineId,
    /// Its Ed25519 public key.
    pub key: [u8; 32],
    /// The wallets that it serves. A wallet has at most one relayer.
    pub wallets: BTreeSet<WalletId>,
    /// The approvals that a retry needs. If empty, no retry is allowed.
    pub retry_approvals: Vec<Requirement>,
    /// The number of observers who can end a round. If absent, they cannot.
    pub observers: Option<u32>,
    /// The limit on attempts that pay nobody. If absent, none is allowed.
    pub cancellations: Option<CancellationLimit>,
}

/// The most cancellations of one wallet in a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CancellationLimit {
    /// The number of cancellations.
    pub count: u32,
    /// The length of the window.
    pub window: Period,
}

/// A service that follows chains through its own nodes and signs observations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Observer {
    pub(crate) id: MachineId,
    pub(crate) key: [u8; 32],
}

/// The keys of a document that govern transfers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TransferSettings {
    pub(crate) relayers: BTreeMap<MachineId, Relayer>,
    pub(crate) observers: BTreeMap<MachineId, Observer>,
    /// The machines with `top_ups_only = true`.
    pub(crate) top_up_machines: BTreeSet<MachineId>,
}

impl Document {
    pub(crate) const fn transfer_settings(&self) -> &TransferSettings {
        &self.transfer_settings
    }

    /// Returns whether the document has a rule of this name with `acknowledgements = "strict"`. A
    /// restriction that shares the name of such a rule counts as strict too.
    pub(crate) fn is_strict(&self, id: &RuleId) -> bool {
        self.rules.iter().any(|rule| rule.is_strict && rule.id == *id)
    }

    fn unless_suspended(&self, key: [u8; 32]) -> Option<[u8; 32]> {
        (!self.is_suspended(&CredentialKey::Ed25519(key))).then_some(key)
    }
}

/// Returns the relayers in the order of their names, suspended or not.
pub fn relayers(document: &Document) -> impl Iterator<Item = &Relayer> {
    document.transfer_settings.relayers.values()
}

/// Returns the relayer of a wallet, given its id or a selector.
#[must_use]
pub fn relayer_of<'d>(document: &'d Document, wallet: &str) -> Option<&'d Relayer> {
    let wallet = WalletId::parse(wallet_id(wallet)).ok()?;
    relayers(document).find(|relayer| relayer.wallets.contains(&wallet))
}

/// Returns the key of a relayer, unless it is suspended.
#[must_use]
pub fn relayer_key(document: &Document, id: &str) -> Option<[u8; 32]> {
    let relayer = document.transfer_settings.relayers.get(&MachineId::parse(id).ok()?)?;
    document.unless_suspended(relayer.key)
}

/// Returns the key of an observer, unless it is suspended.
#[must_use]
pub fn observer_key(document: &Document, id: &str) -> Option<[u8; 32]> {
    let observer = document.transfer_settings.observers.get(&MachineId::parse(id).ok()?)?;
    document.unless_suspended(observer.key)
}

/// Returns whether an initiator is a machine that can only send gas to deposit addresses.
#[must_use]
pub fn is_top_up_machine(document: &Document, id: &str) -> bool {
    let machines = &document.transfer_settings.top_up_machines;
    MachineId::parse(id).is_ok_and(|id| machines.contains(&id))
}

impl TransferSettings {
    /// Returns the name and key of each relayer and observer.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&str, [u8; 32])> {
        let relayers = self.relayers.values().map(|relayer| (relayer.id.as_str(), relayer.key));
        relayers.chain(self.observers.values().map(|observer| (observer.id.as_str(), observer.key)))
    }
}

/// The parsed tables, before validation.
#[derive(Debug)]
pub(super) struct TransferTables {
    relayers: Vec<Placed<Relayer>>,
    observers: Vec<Placed<Observer>>,
    /// Each rule that has `acknowledgements`, and whether they are strict.
    acknowledgements: Vec<Placed<(RuleId, bool)>>,
    /// Each machine that has `top_ups_only`, and its value.
    top_ups_only: Vec<Placed<(MachineId, bool)>>,
}

impl TransferTables {
    pub(super) fn read(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Self {
        let relayers = read_all(table, "relayer", problems, read_relayer);
        let observers = read_all(table, "observer", problems, read_observer);
        let acknowledgements = read_all(table, "rule", problems, read_acknowledgements);
        let top_ups_only = read_all(table, "machine", problems, read_top_ups_only);
        for (key, count) in [("relayer", relayers.len()), ("observer", observers.len())] {
            if count > MAX_SERVICES {
                problems.add(0, key, format!("at most {MAX_SERVICES} {key}s are allowed"));
            }
        }
        Self { relayers, observers, acknowledgements, top_ups_only }
    }

    /// Returns the name, key and source position of each relayer and observer.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&str, [u8; 32], usize, &str)> {
        let relayers = (self.relayers.iter()).map(|placed| {
            (placed.value.id.as_str(), placed.value.key, placed.offset, placed.path.as_str())
        });
        let observers = (self.observers.iter()).map(|placed| {
            (placed.value.id.as_str(), placed.value.key, placed.offset, placed.path.as_str())
        });
        relayers.chain(observers)
    }

    /// Marks the rules that have `acknowledgements = "strict"`.
    pub(super) fn mark_strict(&self, rules: &mut [Rule]) {
        let written: BTreeMap<_, _> =
            self.acknowledgements.iter().map(|placed| placed.value.clone()).collect();
        for rule in rules {
            rule.is_strict = written.get(&rule.id) == Some(&true);
        }
    }

    pub(super) fn into_settings(self) -> TransferSettings {
        TransferSettings {
            relayers: by_name(self.relayers, |relayer| relayer.id.clone()),
            observers: by_name(self.observers, |observer| observer.id.clone()),
            top_up_machines: flagged(self.top_ups_only),
        }
    }
}

fn flagged<T: Ord>(flags: Vec<Placed<(T, bool)>>) -> BTreeSet<T> {
    flags
        .into_iter()
        .filter_map(|Placed { value: (id, is_set), .. }| is_set.then_some(id))
        .collect()
}

/// Checks each relayer's wallets, approvers and number of observers.
pub(super) fn check_relayers(parts: &Parts, problems: &mut Problems<'_>) {
    let chains: BTreeMap<_, _> =
        parts.wallets.iter().map(|wallet| (&wallet.value.id, wallet.value.chain)).collect();
    let human: BTreeSet<_> = parts.people.iter().flat_map(|person| &person.value.groups).collect();
    let observers = parts.transfers.observers.len();

    let mut served = BTreeMap::new();
    for Placed { value, offset, path } in &parts.transfers.relayers {
        let mut report = |key: &str, message: String| {
            problems.add(*offset, &format!("{path}.{key}"), message);
        };
        for wallet in &value.wallets {
            let message = match (chains.get(wallet), served.insert(wallet, &value.id)) {
                (None, _) => format!("there is no wallet {wallet}"),
                (_, Some(other)) => {
                    format!("wallet {wallet} already has relayer {other}; a wallet has at most one")
                }
                (Some(chain), _) if chain.implementation().transfers().is_none() => {
                    format!("transfers are not supported on {chain}; remove wallet {wallet}")
                }
                _ => continue,
            };
            report("wallets", message);
        }

        for requirement in
            value.retry_approvals.iter().filter(|asked| !human.contains(&asked.group))
        {
            let message = format!(
                "no person is in group {}; only people can approve a retry",
                requirement.group
            );
            report("retry_approvals", message);
        }
        if let Some(needed) = value.observers
            && usize::try_from(needed).is_ok_and(|needed| needed > observers)
        {
            let message = format!(
                "{needed} observers are required and the policy has {observers}; add [[observer]] tables"
            );
            report("observers", message);
        }
    }
}

fn read_relayer(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Relayer> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, MachineId::parse));
    let key = read_key(&mut table, problems);
    let wallets = table.required("wallets", problems, |v, p| v.one_or_more(p, WalletId::parse));
    let retry_approvals = table.optional("retry_approvals", problems, read_quorum);
    let observers = table.optional("observers", problems, read_count);
    let cancellations = table.optional("cancellations", problems, read_cancellations);
    table.finish(problems);
    Some(Relayer {
        id: id?,
        key: key?,
        wallets: wallets?,
        retry_approvals: retry_approvals?.unwrap_or_default(),
        observers: observers?,
        cancellations: cancellations?,
    })
}

fn read_count(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<u32> {
    match value.number(problems)? {
        0 => value.fault("the number must be at least 1", problems),
        count => Some(count),
    }
}

fn read_cancellations(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<CancellationLimit> {
    let mut table = value.table(problems)?;
    let count = table.required("count", problems, read_count);
    let window = table.required("window", problems, |v, p| match v.parsed(p, Period::parse)? {
        Period::ZERO => v.fault("window must be longer than zero", p),
        window => Some(window),
    });
    table.finish(problems);
    Some(CancellationLimit { count: count?, window: window? })
}

fn read_observer(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Observer> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, MachineId::parse));
    let key = read_key(&mut table, problems);
    table.finish(problems);
    Some(Observer { id: id?, key: key? })
}

/// Reads the key of a rule that has it. The rule's own reader reports all other problems.
fn read_acknowledgements(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<(RuleId, bool)> {
    if !value.is_table() {
        return None;
    }
    let mut rule = value.table(problems)?;
    let is_strict = rule.take("acknowledgements")?.parsed(problems, parse_is_strict)?;
    Some((rule.take("id")?.parsed(problems, RuleId::parse)?, is_strict))
}

/// Reads the key of a machine that has it. The machine's own reader reports all other problems.
fn read_top_ups_only(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<(MachineId, bool)> {
    if !value.is_table() {
        return None;
    }
    let mut machine = value.table(problems)?;
    let is_set = machine.take("top_ups_only")?.boolean(problems)?;
    Some((machine.take("id")?.parsed(problems, MachineId::parse)?, is_set))
}
