//! The policy document: a TOML file, signed byte for byte, that defines who may move which funds.
//!
//! # Semantics
//! * Nothing is allowed unless a rule allows it. A matching `deny` rule always wins.
//! * Every transfer of a transaction needs a matching `allow` rule. The limits, approvals, delays,
//!   hours and expiries of *all* matching rules apply together, so the strictest of each kind decides.
//! * Limits count all outgoing funds, whichever rule allowed them, including the maximum fee.
//! * Windows slide in 60 steps; the step that contains the window's start counts in full (see
//!   [`crate::ledger`]).
//! * Amounts are strings: an integer in base units, or a number and a symbol such as `"50 SOL"`.
//!   Durations carry a unit. Timestamps are RFC 3339.
//!
//! # Strictness
//! An unknown key, a duplicate name, an undefined reference or a public key with two holders
//! invalidates the whole document. All problems are reported at once, each with its line and path.
//!
//! # Hash
//! A document's hash covers its exact bytes; there is no second encoding. Each version contains the
//! hash of its predecessor.

pub mod address_book;
pub mod address_list;
pub(crate) mod amount_format;
pub(crate) mod asset;
mod authority;
pub mod budget;
mod chain_name;
pub mod change_bound;
mod check;
pub mod children;
mod defence;
pub(super) mod gate_answer;
mod group;
pub mod hours;
#[cfg(feature = "passkey")]
#[cfg(not(quorate_node_only))]
pub mod incomplete;
mod ledger;
pub(crate) mod legacy;
pub(crate) mod notation;
mod parse;
mod people;
pub mod prices;
pub mod relayer;
pub mod restriction;
mod retired;
mod rule;
mod rule_types;
pub(crate) mod schema;
#[cfg(not(quorate_node_only))]
pub(crate) mod sections;
pub(crate) mod signers;
pub(crate) mod smart_account;
#[cfg(feature = "passkey")]
#[cfg(not(quorate_node_only))]
pub(crate) mod stand_in;
mod suspension;
pub(crate) mod target;
mod typed;
pub(crate) mod undecoded;
pub mod units;
mod wallet;
pub(crate) mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::address_book::index::AddressIndex;
use self::address_list::{AddressList, ListId};
pub use self::authority::{Authority, Clause};
pub use self::defence::{Gate, Guardian, MAX_GUARDIANS};
pub use self::group::GroupOptions;
use self::ledger::Ledger;
pub(crate) use self::parse::parse_toml;
use self::parse::{by_name, read, read_all};
pub use self::people::{Machine, Person};
use self::restriction::InForce;
pub use self::rule::{Effect, Limit, Requirement, Scope};
pub(crate) use self::rule_types::DelayStart;
pub use self::rule_types::{CallKey, Destinations, Match, Rule};
pub use self::schema::CURRENT_SCHEMA;
pub use self::typed::Allowed;
pub use self::wallet::{AddressEntry, Wallet};
use crate::base::credential::CredentialKey;
use crate::base::id::{
    ClusterId, CredentialId, GroupId, MachineId, PersonId, PolicyId, PrincipalId, WalletId,
};
use crate::base::passkey::Passkey;
pub use crate::base::problem::{DocumentError, MAX_PROBLEMS, Problem, syntax_message};
pub use crate::base::record_id::PolicyHash;
use crate::base::record_id::RecordId;
use crate::base::time::Period;
pub use crate::chains::context::entries::AssetEntry;
use crate::chains::context::entries::SmartAccounts;
use crate::rules::statement::MACHINE_CREDENTIAL;

/// The maximum document size, in bytes.
pub const MAX_DOCUMENT: usize = 1024 * 1024;

/// The maximum number of rules in a document: two for each of 500 wallets, and some for tokens and
/// services. Classifying a change can compare every old rule with every new one.
pub const MAX_RULES: usize = 1280;

/// A parsed and validated policy document. [`crate::governance`] checks its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    schema: u8,
    policy_id: PolicyId,
    version: u64,
    prev_hash: Option<PolicyHash>,
    cluster_id: ClusterId,
    not_before_ms: u64,
    authority: Authority,
    people: BTreeMap<PersonId, Person>,
    machines: BTreeMap<MachineId, Machine>,
    groups: BTreeMap<GroupId, GroupOptions>,
    /// Whether the text has schema 2 or later, or a key that came with that schema. The
    /// classification of stored versions depends on it.
    has_schema_2_syntax: bool,
    retired_nodes: BTreeSet<u16>,
    /// Shared between copies, of which a comparison makes many.
    wallets: Arc<BTreeMap<WalletId, Wallet>>,
    addresses: Vec<AddressEntry>,
    assets: Vec<AssetEntry>,
    rules: Vec<Rule>,
    budgets: Vec<budget::Budget>,
    prices: prices::Prices,
    address_lists: BTreeMap<ListId, AddressList>,
    /// The entries of the address lists. They are not part of the text.
    address_index: Arc<AddressIndex>,
    smart_accounts: SmartAccounts,
    /// The quota holders, among which rolling limits are divided, and the retention of idempotency
    /// keys.
    ledger: Ledger,
    reinstates: BTreeSet<RecordId>,
    lifts: BTreeSet<RecordId>,
    guardians: BTreeMap<MachineId, Guardian>,
    gate: Option<Gate>,
    transfer_settings: relayer::TransferSettings,
    /// The restrictions that apply in addition to the rules. They are not part of the text.
    restrictions: Arc<InForce>,
    /// The suspended keys, as [`CredentialKey::material`]. They are not part of the text.
    suspended: BTreeSet<String>,
}

/// A principal who can sign statements: a person, or a machine with its single key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voter<'d> {
    /// A machine.
    Machine(&'d Machine),
    /// A person.
    Person(&'d Person),
}

impl<'d> Voter<'d> {
    /// The name.
    #[must_use]
    pub fn id(&self) -> PrincipalId {
        match self {
            Self::Machine(machine) => machine.id.clone().into(),
            Self::Person(person) => person.id.clone().into(),
        }
    }

    /// The groups the voter belongs to.
    #[must_use]
    pub const fn groups(&self) -> &'d BTreeSet<GroupId> {
        match self {
            Self::Machine(machine) => &machine.groups,
            Self::Person(person) => &person.groups,
        }
    }

    /// Returns whether the voter is a person.
    #[must_use]
    pub const fn is_person(&self) -> bool {
        matches!(self, Self::Person(_))
    }
}

impl Document {
    /// Parses and validates a document.
    ///
    /// # Errors
    /// Every problem with its line and path; see the module documentation.
    pub fn parse(bytes: &[u8]) -> Result<Self, DocumentError> {
        parse_toml(bytes, MAX_DOCUMENT, read)
    }

    /// The id of the policy, shared by all its versions.
    #[must_use]
    pub const fn policy_id(&self) -> &PolicyId {
        &self.policy_id
    }

    /// The version number, from 1.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The hash of the previous version; `None` only in version 1.
    #[must_use]
    pub const fn prev_hash(&self) -> Option<&PolicyHash> {
        self.prev_hash.as_ref()
    }

    /// The cluster that the document applies to.
    #[must_use]
    pub const fn cluster_id(&self) -> &ClusterId {
        &self.cluster_id
    }

    /// The earliest activation time, in Unix milliseconds.
    #[must_use]
    pub const fn not_before_ms(&self) -> u64 {
        self.not_before_ms
    }

    /// The governance rules: who may change the policy, freeze and unfreeze.
    #[must_use]
    pub const fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The people by name.
    #[must_use]
    pub const fn people(&self) -> &BTreeMap<PersonId, Person> {
        &self.people
    }

    /// The machines by name.
    #[must_use]
    pub const fn machines(&self) -> &BTreeMap<MachineId, Machine> {
        &self.machines
    }

    /// The wallets by name.
    #[must_use]
    pub fn wallets(&self) -> &BTreeMap<WalletId, Wallet> {
        &self.wallets
    }

    /// The allow-list, in the order of the text.
    #[must_use]
    pub fn addresses(&self) -> &[AddressEntry] {
        &self.addresses
    }

    /// The names and decimals of assets, in the order of the text.
    #[must_use]
    pub fn assets(&self) -> &[AssetEntry] {
        &self.assets
    }

    /// The rules in document order. Their order does not affect evaluation.
    #[must_use]
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// The indices of the quota holders for windowed limits; `None` means all nodes of the cluster.
    #[must_use]
    pub const fn quota_holders(&self) -> Option<&BTreeSet<u16>> {
        self.ledger.quota_holders.as_ref()
    }

    /// The retention period of idempotency keys. A key stays bound to its request for this long,
    /// whatever the outcome.
    #[must_use]
    pub const fn names(&self) -> Period {
        self.ledger.key_retention
    }

    /// The person or machine of that name.
    #[must_use]
    pub fn voter(&self, name: &str) -> Option<Voter<'_>> {
        let person = PersonId::parse(name).ok().and_then(|id| self.people.get(&id));
        let machine = || MachineId::parse(name).ok().and_then(|id| self.machines.get(&id));
        person.map(Voter::Person).or_else(|| machine().map(Voter::Machine))
    }

    /// The records of the suspensions that this document ends.
    #[must_use]
    pub const fn reinstates(&self) -> &BTreeSet<RecordId> {
        &self.reinstates
    }

    /// The records of the restrictions that this document ends.
    #[must_use]
    pub const fn lifts(&self) -> &BTreeSet<RecordId> {
        &self.lifts
    }

    /// Replaces the set of suspended keys; see [`CredentialKey::material`].
    pub(crate) fn suspend(&mut self, keys: BTreeSet<String>) {
        self.suspended = keys;
    }

    /// Returns whether the key is suspended.
    pub(crate) fn is_suspended(&self, key: &CredentialKey) -> bool {
        !self.suspended.is_empty() && self.suspended.contains(&key.material())
    }

    /// Returns whether a person has an unsuspended credential that could count in a group.
    pub(crate) fn can_sign(&self, person: &PersonId, group: &GroupId) -> bool {
        let options = self.group_options(group);
        let person = self.people.get(person);
        person.is_some_and(|person| {
            let mut keys = person.credentials.values();
            keys.any(|key| !self.is_suspended(key) && options.may_count(key))
        })
    }

    /// Looks up a voter and the key of one of its credentials, unless the key is suspended. A
    /// machine has one credential, [`MACHINE_CREDENTIAL`].
    #[must_use]
    pub fn credential(&self, name: &str, credential: &str) -> Option<(Voter<'_>, CredentialKey)> {
        let found = self.enrolled(name, credential);
        found.filter(|(_, key)| !self.is_suspended(key))
    }

    /// Like [`Self::credential`], but includes suspended keys.
    #[must_use]
    pub fn enrolled(&self, name: &str, credential: &str) -> Option<(Voter<'_>, CredentialKey)> {
        let voter = self.voter(name)?;
        let key = match voter {
            Voter::Person(person) => person
                .credentials
                .iter()
                .find(|(id, _)| id.as_str() == credential)
                .map(|(_, key)| key.clone()),
            Voter::Machine(machine) => {
                (credential == MACHINE_CREDENTIAL).then_some(CredentialKey::Ed25519(machine.key))
            }
        };
        key.map(|key| (voter, key))
    }

    /// Returns a person's unsuspended passkeys.
    #[must_use]
    pub fn passkeys(&self, person: &str) -> Vec<(&CredentialId, Passkey)> {
        let Some(Voter::Person(person)) = self.voter(person) else {
            return Vec::new();
        };
        let usable = person.credentials.iter().filter(|(_, key)| !self.is_suspended(key));
        usable.filter_map(|(id, key)| Some((id, key.passkey()?))).collect()
    }

    /// The Ed25519 keys with which that person or machine may sign a request.
    #[must_use]
    pub fn initiator_keys(&self, name: &str) -> Vec<[u8; 32]> {
        match self.voter(name) {
            None => Vec::new(),
            Some(Voter::Machine(machine)) => {
                let key = CredentialKey::Ed25519(machine.key);
                let keys = (!self.is_suspended(&key)).then_some(machine.key);
                keys.into_iter().collect()
            }
            Some(Voter::Person(person)) => person
                .credentials
                .values()
                .filter(|key| !self.is_suspended(key))
                .filter_map(|key| match key {
                    CredentialKey::Ed25519(bytes) => Some(*bytes),
                    CredentialKey::Passkey(_) | CredentialKey::Ssh(_) => None,
                })
                .collect(),
        }
    }

    /// Returns the members who count in a group: its people, plus its machines if the group has no
    /// people or the machine has `may_count_as_human`.
    #[must_use]
    pub fn members(&self, group: &GroupId) -> BTreeSet<PrincipalId> {
        let people = self.people.values().filter(|person| person.groups.contains(group));
        let mut members: BTreeSet<PrincipalId> =
            people.map(|person| person.id.clone().into()).collect();
        let only_machines = members.is_empty();
        for machine in self.machines.values().filter(|machine| machine.groups.contains(group)) {
            if only_machines || machine.may_count_as_human {
                members.insert(machine.id.clone().into());
            }
        }
        members
    }

    /// The people of a group, without machines.
    #[must_use]
    pub fn people_of(&self, group: &GroupId) -> BTreeSet<PersonId> {
        let people = self.people.values().filter(|person| person.groups.contains(group));
        people.map(|person| person.id.clone()).collect()
    }
}
