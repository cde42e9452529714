//! Guardians, which may only freeze and restrict, and the risk gate, which screens requests.
//!
//! Neither is a [`Voter`](super::Voter), so a lookup of a person or machine never returns one.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::BTreeSet;

use super::authority::read_quorum;
use super::check::{Parts, Placed, named_groups};
use super::gate_answer::Answer;
use super::{Document, Match, Requirement, Rule, read_all};
use crate::base::credential::CredentialKey;
use crate::base::id::{MachineId, RuleId, WalletId};
use crate::base::problem::Problems;
use crate::base::time::Period;
use crate::base::toml_reader::{Table, Value};
use crate::rules::statement::MACHINE_CREDENTIAL;

/// The maximum number of guardians in a document.
pub const MAX_GUARDIANS: usize = 8;

/// A machine that may freeze and sign [restrictions](super::restriction), and nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Guardian {
    /// The name.
    pub id: MachineId,
    /// Its Ed25519 public key, 32 bytes.
    pub key: [u8; 32],
}

/// A service that screens every request of certain wallets; see [`crate::gate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gate {
    pub(super) key: [u8; 32],
    pub(super) timeout: Period,
    pub(super) silence: Answer,
    /// The gate's name, its wallets, and the approvals required when it answers `ask`.
    pub(super) rule: Rule,
}

impl Gate {
    /// The maximum timeout.
    pub const MAX_TIMEOUT: Period = Period::from_ms(5 * 60 * 1000);

    /// The gate's name. Verdict reasons report it as their rule.
    #[must_use]
    pub const fn id(&self) -> &RuleId {
        &self.rule.id
    }

    /// Its Ed25519 public key, 32 bytes.
    #[must_use]
    pub const fn key(&self) -> &[u8; 32] {
        &self.key
    }

    /// The time that the gate has to answer, from when a request was first seen.
    #[must_use]
    pub const fn timeout(&self) -> Period {
        self.timeout
    }

    /// The answer assumed after a timeout.
    #[must_use]
    pub const fn silence(&self) -> Answer {
        self.silence
    }

    /// The approvals required when the gate answers `ask`.
    #[must_use]
    pub fn ask(&self) -> &[Requirement] {
        &self.rule.require
    }

    /// Returns whether the gate screens a wallet's requests.
    #[must_use]
    pub fn covers(&self, wallet: &WalletId) -> bool {
        let wallets = self.rule.matches.wallets.as_ref();
        wallets.is_none_or(|wallets| wallets.contains(wallet))
    }

    pub(crate) const fn rule(&self) -> &Rule {
        &self.rule
    }
}

impl Document {
    /// The guardians, in the order of their names.
    pub fn guardians(&self) -> impl Iterator<Item = &Guardian> {
        self.guardians.values()
    }

    /// The guardian of that name, suspended or not.
    #[must_use]
    pub fn guardian(&self, name: &str) -> Option<&Guardian> {
        self.guardians.get(&MachineId::parse(name).ok()?)
    }

    /// The key of the guardian of that name, if it is not suspended.
    #[must_use]
    pub fn guardian_key(&self, name: &str) -> Option<[u8; 32]> {
        let key = self.guardian(name)?.key;
        (!self.is_suspended(&CredentialKey::Ed25519(key))).then_some(key)
    }

    /// The risk gate.
    #[must_use]
    pub const fn gate(&self) -> Option<&Gate> {
        self.gate.as_ref()
    }

    /// Name and key of each service that is not a voter: guardians, gate, relayers and observers.
    pub(crate) fn service_keys(&self) -> impl Iterator<Item = (&str, [u8; 32])> {
        let guardians = self.guardians().map(|guardian| (guardian.id.as_str(), guardian.key));
        let gate = self.gate().map(|gate| (gate.id().as_str(), gate.key));
        guardians.chain(gate).chain(self.transfer_settings.keys())
    }

    /// The names of the guardians, gate, relayers and observers whose keys are not suspended.
    pub fn active_defenders(&self) -> impl Iterator<Item = &str> {
        self.service_keys()
            .filter(|(_, key)| !self.is_suspended(&CredentialKey::Ed25519(*key)))
            .map(|(name, _)| name)
    }

    /// Returns the key that suspending this credential would affect: that of a person, a machine, a
    /// guardian, the gate, a relayer or an observer.
    #[must_use]
    pub fn suspendable(&self, holder: &str, credential: &str) -> Option<CredentialKey> {
        let of_voter = self.enrolled(holder, credential).map(|(_, key)| key);
        of_voter.or_else(|| {
            self.service_keys()
                .find(|(name, _)| *name == holder && credential == MACHINE_CREDENTIAL)
                .map(|(_, key)| CredentialKey::Ed25519(key))
        })
    }

    /// Returns whether anybody in the document has the key with this [`CredentialKey::material`].
    pub(crate) fn has_key(&self, material: &str) -> bool {
        let people = self.people().values().flat_map(|person| person.credentials.values().cloned());
        let machines = self.machines().values().map(|machine| machine.key);
        let services = machines.chain(self.service_keys().map(|(_, key)| key));
        people.chain(services.map(CredentialKey::Ed25519)).any(|key| key.material() == material)
    }
}

/// The parsed `[[guardian]]` and `[gate]` tables, before validation.
#[derive(Debug)]
pub(super) struct Defence {
    pub(super) guardians: Vec<Placed<Guardian>>,
    pub(super) gate: Option<Placed<Gate>>,
}

impl Defence {
    pub(super) fn read(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Self {
        let guardians = read_all(table, "guardian", problems, read_guardian);
        if let Some(beyond) = guardians.get(MAX_GUARDIANS) {
            let message = format!("at most {MAX_GUARDIANS} guardians are allowed");
            problems.add(beyond.offset, &beyond.path, message);
        }
        let gate = table.optional("gate", problems, |v, p| {
            Some(Placed { value: read_gate(v, p)?, offset: v.offset, path: v.path.clone() })
        });
        Self { guardians, gate: gate.flatten() }
    }

    /// Returns the name, key and source position of each guardian and the gate.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&str, [u8; 32], usize, &str)> {
        let guardians = self.guardians.iter().map(|placed| {
            let Guardian { id, key } = &placed.value;
            (id.as_str(), *key, placed.offset, placed.path.as_str())
        });
        let gate = self.gate.iter().map(|placed| {
            let gate = &placed.value;
            (gate.id().as_str(), gate.key, placed.offset, placed.path.as_str())
        });
        guardians.chain(gate)
    }
}

/// Checks that the gate's wallets and groups exist and that no rule has its name.
pub(super) fn check_gate(parts: &Parts, problems: &mut Problems<'_>) {
    let Some(Placed { value, offset, .. }) = &parts.defence.gate else {
        return;
    };
    let wallets: BTreeSet<&WalletId> =
        parts.wallets.iter().map(|wallet| &wallet.value.id).collect();
    let named = value.rule.matches.wallets.iter().flatten();
    for wallet in named.filter(|id| !wallets.contains(id)) {
        let message = format!("there is no wallet {wallet}");
        problems.add(*offset, "gate.wallet", message);
    }
    let groups = named_groups(parts);
    for requirement in value.ask().iter().filter(|asked| !groups.contains(&asked.group)) {
        let message = format!("nobody is in group {}", requirement.group);
        problems.add(*offset, "gate.ask", message);
    }
    if let Some(rule) = parts.rules.iter().find(|rule| rule.value.id == *value.id()) {
        let message = format!("the name {} is already taken by {}", value.id(), rule.path);
        problems.add(*offset, "gate.id", message);
    }
}

pub(super) fn read_key(table: &mut Table<'_, '_>, problems: &mut Problems<'_>) -> Option<[u8; 32]> {
    let key = table.required("key", problems, |v, p| {
        v.parsed(p, |text| CredentialKey::parse("ed25519", text))
    });
    match key? {
        CredentialKey::Ed25519(bytes) => Some(bytes),
        CredentialKey::Passkey(_) | CredentialKey::Ssh(_) => None,
    }
}

fn read_guardian(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Guardian> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, MachineId::parse));
    let key = read_key(&mut table, problems);
    table.finish(problems);
    Some(Guardian { id: id?, key: key? })
}

fn read_gate(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Gate> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, RuleId::parse));
    let key = read_key(&mut table, problems);
    let wallets = table.optional("wallet", problems, |v, p| v.one_or_more(p, WalletId::parse));
    let ask = table.required("ask", problems, read_quorum);
    let timeout = table.required("timeout", problems, |v, p| {
        let timeout = v.parsed(p, Period::parse)?;
        if timeout == Period::ZERO || timeout > Gate::MAX_TIMEOUT {
            return v.fault(format!("timeout must be from 1s to {}", Gate::MAX_TIMEOUT), p);
        }
        Some(timeout)
    });
    let silence = table.required("silence", problems, |v, p| {
        v.parsed(p, |text| {
            Answer::parse(text).ok_or("silence must be \"go\", \"ask\" or \"refuse\"")
        })
    });
    table.finish(problems);

    Some(Gate {
        key: key?,
        timeout: timeout?,
        silence: silence?,
        rule: Rule {
            matches: Match { wallets: wallets?, ..Match::default() },
            ..Rule::requiring(id?, ask?)
        },
    })
}
