//! The governance records that the search delivers, signed with real keys.

use quorate_policy::chain::{Address, Asset};
use quorate_policy::document::PolicyHash;
use quorate_policy::document::address_book::entry::{AddressListEntry, Recipient};
use quorate_policy::document::address_book::record::{Addition, Header, Removal};
use quorate_policy::records::addresses::AddressRecord;
use quorate_policy::records::{GovernanceRecord, Moment, RecordId};
use quorate_policy::statement::{NamedUnfreeze, SignedStatement, Statement, Suspend};
use quorate_testkit::edit::EditText as _;

use crate::decisions::address_book;
use crate::decisions::restrictions::restriction;
use crate::decisions::support::{self, HOUR, MINUTE, NOW, common, consent, document_of, sign};

/// One step of time. Every wait lasts one tick, and a statement signed at tick 0 expires before
/// tick 2.
pub(super) const TICK_MS: u64 = 40 * MINUTE;
/// When all nodes accepted the first policy.
pub(super) const FOUNDED_MS: u64 = NOW - 5 * HOUR;
/// The date of back-dated statements, which have expired at tick 0.
const BACK_DATED_MS: u64 = NOW - 3 * HOUR;

pub(super) const MACHINE: &str = "svc:payout";

const GOVERNANCE: &str = r#"[governance]
tighten = { quorum = [{ group = "security", min = 1 }] }
loosen = { quorum = [{ group = "security", min = 2 }], delay = "40m" }
freeze = { any_of = ["security", "bots"] }
unfreeze = { quorum = [{ group = "security", min = 2 }], delay = "40m" }
"#;

pub(super) const fn moment(tick: u8) -> Moment {
    Moment::of_wall(NOW + tick as u64 * TICK_MS)
}

pub(super) fn credential(name: &str) -> &'static str {
    if name == MACHINE { "key" } else { "laptop" }
}

/// The contents of a policy version that vary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) version: u64,
    pub(super) parent: Option<RecordId>,
    pub(super) max_fee: u64,
    pub(super) has_grace: bool,
    /// Whether nodes 4 and 5 are retired.
    pub(super) retires_nodes: bool,
    pub(super) reinstates: Option<RecordId>,
    /// The delay of the address list, if there is one.
    pub(super) list_delay_minutes: Option<u64>,
}

impl Terms {
    /// Whether these terms continue `before` and allow nothing new.
    pub(super) fn tightens(&self, before: &Item) -> bool {
        let old = before.terms();
        self.parent == Some(before.id)
            && self.max_fee <= old.max_fee
            && self.has_grace == old.has_grace
            && self.reinstates.is_none()
            && self.list_delay_minutes >= old.list_delay_minutes
    }

    fn text(&self) -> String {
        let names = ["erin", "frank", "grace"].into_iter();
        let people: String = names
            .filter(|name| self.has_grace || *name != "grace")
            .map(|name| support::person(name, "\"security\"", &["laptop"]))
            .collect();
        let reinstate = self.reinstates.map(|id| format!("reinstate = [\"{id}\"]\n"));
        let parent = self.parent.map(|id| PolicyHash::from_bytes(*id.as_bytes()));
        let list = self.list_delay_minutes.map(|minutes| {
            format!(
                "[[address_list]]\nid = \"vendors\"\nchains = \"ethereum:1\"\nassets = \"native\"\nadd = {{ group = \"security\", min = 2 }}\ndelay = \"{minutes}m\"\n"
            )
        });
        let parts = [
            if self.retires_nodes { "retired_nodes = [4, 5]\n" } else { "" },
            &reinstate.unwrap_or_default(),
            GOVERNANCE,
            &people,
            &support::machine(MACHINE, "\"bots\""),
            &support::wallet().edit("100000", &self.max_fee.to_string()),
            &list.unwrap_or_default(),
            if self.retires_nodes { "[ledger]\nnodes = [1, 2, 3]\n" } else { "" },
        ];
        document_of(self.version, parent.as_ref(), &parts)
    }
}

/// The meaning of a record, as the invariants see it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Version(Terms),
    Freeze,
    /// Names the freeze that it lifts.
    Unfreeze(RecordId),
    /// The old statement that names no freeze.
    UnfreezeByDate,
    Suspend(&'static str),
    Restrict,
    /// Adds the one recipient of all scenarios, and may name a removal that it overrides.
    Add(Option<RecordId>),
    /// Removes the recipient.
    Remove,
    RemoveAddition(RecordId),
}

fn list_header(issued_ms: u64) -> Header {
    Header {
        cluster_id: "c-01".parse().unwrap(),
        policy_id: "treasury".parse().unwrap(),
        list: "vendors".parse().unwrap(),
        issued_ms,
    }
}

fn recipient() -> Recipient {
    let chain = quorate_policy::chain::Chain::parse("ethereum:1").unwrap();
    Recipient::new(chain, Address::Ethereum([1; 20]), None).unwrap()
}

/// A record of a scenario.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) name: String,
    pub(super) id: RecordId,
    pub(super) record: GovernanceRecord,
    pub(super) action: Action,
    pub(super) signers: &'static [&'static str],
    /// Whether node operators also submit it with `--despite-suspension`.
    pub(super) is_recovery: bool,
    /// A version's parent without its consents, as a hostile peer can show it.
    pub(super) unsigned_parent: Option<GovernanceRecord>,
}

impl Item {
    fn new(action: Action, signers: &'static [&'static str], record: GovernanceRecord) -> Self {
        let what = match action {
            Action::Version(terms) => format!("version {} (fee {})", terms.version, terms.max_fee),
            Action::Unfreeze(_) => "Unfreeze".to_owned(),
            other => format!("{other:?}"),
        };
        Self {
            name: format!("{what} by {signers:?}"),
            id: record.id(),
            record,
            action,
            signers,
            is_recovery: false,
            unsigned_parent: None,
        }
    }

    fn order(
        action: Action,
        signers: &'static [&'static str],
        statement: impl Fn(&str) -> SignedStatement,
    ) -> Self {
        let statements = signers.iter().map(|name| statement(name)).collect();
        Self::new(action, signers, GovernanceRecord::action(statements).unwrap())
    }

    fn version(terms: Terms, signers: &'static [&'static str], issued_ms: u64) -> Self {
        let signed = support::signed_document(&terms.text(), signers, issued_ms);
        Self::new(Action::Version(terms), signers, GovernanceRecord::Policy(signed))
    }

    pub(super) fn terms(&self) -> Terms {
        let Action::Version(terms) = self.action else {
            panic!("{} is not a policy version", self.name)
        };
        terms
    }

    pub(super) fn first() -> Self {
        let terms = Terms {
            version: 1,
            parent: None,
            max_fee: 5_000,
            has_grace: true,
            retires_nodes: false,
            reinstates: None,
            list_delay_minutes: None,
        };
        Self::version(terms, &["erin", "frank"], FOUNDED_MS)
    }

    /// This version with a change to its text that [`Terms`] cannot express.
    pub(super) fn edited(&self, from: &str, to: &str) -> Self {
        let signed =
            support::signed_document(&self.terms().text().edit(from, to), self.signers, NOW);
        Self::new(self.action, self.signers, GovernanceRecord::Policy(signed))
    }

    /// Another first version, which the founders' keys can sign at any time.
    pub(super) fn forged_first() -> Self {
        Self::version(Terms { max_fee: 900_000, ..Self::first().terms() }, &["erin", "grace"], NOW)
    }

    pub(super) fn first_with_list() -> Self {
        let terms = Terms { list_delay_minutes: Some(40), ..Self::first().terms() };
        Self::version(terms, &["erin", "frank"], FOUNDED_MS)
    }

    /// An addition under this version. Its text is back-dated by more than its wait.
    pub(super) fn add(&self, by: &'static [&'static str], restores: Option<RecordId>) -> Self {
        let record = AddressRecord::Addition(Addition {
            header: list_header(BACK_DATED_MS),
            policy: PolicyHash::from_bytes(*self.id.as_bytes()),
            restores: restores.into_iter().collect(),
            entries: vec![
                AddressListEntry::new(recipient(), [Asset::Native].into(), "vendor").unwrap(),
            ],
        });
        Self::new(
            Action::Add(restores),
            by,
            GovernanceRecord::Policy(address_book::signed(&record, by, NOW)),
        )
    }

    /// A removal whose signature has expired at tick 0.
    fn removal(action: Action, by: &'static [&'static str], addition: Option<RecordId>) -> Self {
        let record = AddressRecord::Removal(Removal {
            header: list_header(BACK_DATED_MS),
            additions: addition.into_iter().collect(),
            recipients: addition.is_none().then(recipient).into_iter().collect(),
        });
        Self::new(
            action,
            by,
            GovernanceRecord::Policy(address_book::signed(&record, by, BACK_DATED_MS)),
        )
    }

    pub(super) fn remove(by: &'static [&'static str]) -> Self {
        Self::removal(Action::Remove, by, None)
    }

    pub(super) fn remove_addition(&self, by: &'static [&'static str]) -> Self {
        Self::removal(Action::RemoveAddition(self.id), by, Some(self.id))
    }

    /// Whether this is a removal that covers the entry of an addition.
    pub(super) fn covers(&self, addition: &Self) -> bool {
        match (self.action, addition.action) {
            (Action::Remove, Action::Add(restores)) => restores != Some(self.id),
            (Action::RemoveAddition(named), _) => named == addition.id,
            _ => false,
        }
    }

    /// The next version after this one.
    pub(super) fn next(
        &self,
        signers: &'static [&'static str],
        issued_ms: u64,
        change: impl FnOnce(&mut Terms),
    ) -> Self {
        let mut terms = Terms {
            version: self.terms().version + 1,
            parent: Some(self.id),
            reinstates: None,
            ..self.terms()
        };
        change(&mut terms);
        Self {
            unsigned_parent: Some(Self::version(self.terms(), &[], issued_ms).record),
            ..Self::version(terms, signers, issued_ms)
        }
    }

    /// A loosening whose consents are older than its wait. An expired statement by an unknown
    /// party lies beside them.
    pub(super) fn back_dated_loosening(&self) -> Self {
        let issued_ms = NOW - 50 * MINUTE;
        let mut item = self.next(&["erin", "frank"], issued_ms, |next| next.max_fee = 9_000);
        if let GovernanceRecord::Policy(signed) = &mut item.record {
            let text = String::from_utf8(signed.document.clone()).unwrap();
            let stray = consent(&text, "nobody", issued_ms - 55 * MINUTE);
            signed.signatures.push(stray);
        }
        item
    }

    pub(super) fn freeze(by: &'static [&'static str], issued_ms: u64) -> Self {
        Self::order(Action::Freeze, by, |name| support::freeze(name, credential(name), issued_ms))
    }

    pub(super) fn back_dated_freeze(by: &'static [&'static str]) -> Self {
        Self::freeze(by, BACK_DATED_MS)
    }

    pub(super) fn unfreeze(&self, by: &'static [&'static str]) -> Self {
        Self::order(Action::Unfreeze(self.id), by, |name| {
            sign(&Statement::Lift(NamedUnfreeze {
                common: common(name, "laptop", NOW),
                freezes: vec![self.id],
            }))
        })
    }

    pub(super) fn unfreeze_by_date(by: &'static [&'static str], issued_ms: u64) -> Self {
        Self::order(Action::UnfreezeByDate, by, |name| support::unfreeze(name, issued_ms))
    }

    pub(super) fn suspend(holder: &'static str, by: &'static [&'static str]) -> Self {
        Self::suspend_at(holder, by, NOW)
    }

    pub(super) fn back_dated_suspend(holder: &'static str, by: &'static [&'static str]) -> Self {
        Self::suspend_at(holder, by, BACK_DATED_MS)
    }

    pub(super) fn suspend_at(
        holder: &'static str,
        by: &'static [&'static str],
        issued_ms: u64,
    ) -> Self {
        Self::order(Action::Suspend(holder), by, |name| {
            sign(&Statement::Suspend(Suspend {
                common: common(name, credential(name), issued_ms),
                holder: holder.to_owned(),
                suspended: credential(holder).to_owned(),
            }))
        })
    }

    pub(super) fn restrict(by: &'static [&'static str]) -> Self {
        let signed = restriction("deny = {}", by[0]);
        Self::new(Action::Restrict, by, GovernanceRecord::Policy(signed))
    }

    pub(super) const fn recovery(mut self) -> Self {
        self.is_recovery = true;
        self
    }
}
