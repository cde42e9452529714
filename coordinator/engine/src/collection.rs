//! Changes that collect signatures, and the progress of their quorums.
//!
//! The counts here decide only what is stored and shown. Whether a quorum is complete is decided by
//! the governance rules, at the coordinator and again at every node.

use std::{collections::BTreeSet, sync::Arc};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::proposals::{Consent, Proposal};
use quorate_policy::{
    cluster::ClusterFile,
    credential::CredentialKey,
    document::{Clause, Document, Person, Requirement, address_book::record::Addition},
    governance::{Installed, REACTION_TIME_MS},
    records::{ActiveFreeze, RecordId},
    statement::{MAX_LIFTED, NamedUnfreeze, SignedStatement, Statement, StatementHeader, Unfreeze},
    time::Period,
};
use quorate_proto::v1;

use crate::ending::Topic;

/// The time for which a proposal collects signatures.
pub(crate) const PROPOSAL_LIFETIME_MS: u64 = 7 * 24 * 3_600_000;
/// Maximum names in each list of a [`v1::WaitingItem`].
pub(crate) const MAX_NAMES: usize = 64;
/// Maximum names in the description of one group's missing signatures.
const MAX_NAMES_IN_LINE: usize = 8;

/// The change for which signatures are collected.
#[derive(Clone, Debug)]
pub enum Subject {
    Policy {
        proposal: Proposal,
        version: u64,
        replaces: Option<PendingVersion>,
    },
    Addition {
        proposal: Proposal,
        addition: Arc<Addition>,
    },
    /// The active freezes to lift, sorted.
    Unfreeze(Vec<RecordId>),
}

/// The pending version that a proposed tightening would replace.
#[derive(Clone, Copy, Debug)]
pub struct PendingVersion {
    pub id: [u8; 32],
    pub effective_ms: u64,
}

impl PendingVersion {
    pub(crate) fn of(pending: &Installed) -> Self {
        Self { id: *pending.hash().as_bytes(), effective_ms: pending.effective_ms() }
    }
}

pub(crate) fn policy_topic(proposal: &Proposal) -> Topic {
    match &proposal.invitee {
        Some(person) => Topic::Invitation(person.clone()),
        None if proposal.loosens => Topic::Loosening,
        None => Topic::Tightening,
    }
}

pub(crate) fn describe_addition(id: &[u8; 32], addition: &Addition) -> v1::WaitingItem {
    let list = addition.header.list.to_string();
    let summary = match addition.entries.as_slice() {
        [only] => format!("1 address for list {list} ({})", only.label),
        entries => format!("{} addresses for list {list}", entries.len()),
    };
    v1::WaitingItem {
        kind: "addition".to_owned(),
        id: Bytes::copy_from_slice(id),
        summary,
        loosens: true,
        list,
        entries: u64::try_from(addition.entries.len()).unwrap_or(u64::MAX),
        ..Default::default()
    }
}

pub(crate) fn describe_policy(id: &[u8; 32], version: u64, loosens: bool) -> v1::WaitingItem {
    let summary = match (version, loosens) {
        (1, _) => "the first policy".to_owned(),
        (_, true) => format!("policy version {version}, a loosening"),
        (_, false) => format!("policy version {version}, a tightening"),
    };
    v1::WaitingItem {
        kind: "policy".to_owned(),
        id: Bytes::copy_from_slice(id),
        summary,
        version,
        loosens,
        ..Default::default()
    }
}

pub(crate) fn describe_unfreeze(id: &[u8; 32]) -> v1::WaitingItem {
    v1::WaitingItem {
        kind: "unfreeze".to_owned(),
        id: Bytes::copy_from_slice(id),
        summary: "the unfreeze".to_owned(),
        loosens: true,
        ..Default::default()
    }
}

/// Builds the statement that lifts these freezes.
#[must_use]
pub fn unfreeze_statement(freezes: &[RecordId], common: StatementHeader) -> Statement {
    if (1..=MAX_LIFTED).contains(&freezes.len()) {
        Statement::Lift(NamedUnfreeze { common, freezes: freezes.to_vec() })
    } else {
        Statement::Unfreeze(Unfreeze { common })
    }
}

/// The people who decide on a change.
#[derive(Clone, Debug)]
pub enum Signers {
    /// The governors of the cluster file, who sign the first policy.
    Genesis(Arc<ClusterFile>),
    /// A governance clause of the policy in force.
    Clause(Arc<Installed>, Clause),
    /// The quorum and delay of an address list. Suspended keys never count here.
    List(Arc<Installed>, Clause),
}

/// The signatures of one group of a quorum.
#[derive(Clone, Debug)]
pub struct GroupProgress {
    pub group: String,
    pub min: usize,
    pub have: usize,
    /// The members who have not signed, and have a credential that would count.
    pub candidates: Vec<String>,
}

impl GroupProgress {
    fn new(group: &str, min: u32, members: BTreeSet<String>, signed: &BTreeSet<&str>) -> Self {
        let (have, candidates): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|person| signed.contains(person.as_str()));
        let min = usize::try_from(min).unwrap_or(usize::MAX);
        Self { group: group.to_owned(), min, have: have.len(), candidates }
    }

    /// Describes the signatures that the group lacks, if any.
    fn missing(&self) -> Option<String> {
        let more = self.min.saturating_sub(self.have);
        if more == 0 {
            return None;
        }
        Some(format!("{more} more of {} ({})", self.group, names_in_line(&self.candidates)))
    }
}

/// Joins names, and shortens a long list.
fn names_in_line(people: &[String]) -> String {
    let mut names: Vec<&str> = people.iter().take(MAX_NAMES_IN_LINE).map(String::as_str).collect();
    if people.len() > MAX_NAMES_IN_LINE {
        names.push("...");
    }
    names.join(", ")
}

impl Signers {
    /// Returns whether a person's credential counts towards one requirement of the quorum.
    fn credential_counts(
        &self,
        document: &Document,
        person: &str,
        credential: &str,
        asked: &Requirement,
    ) -> bool {
        let Some((voter, key)) = document.enrolled(person, credential) else {
            return false;
        };

        let key_counts = if document.credential(person, credential).is_none() {
            matches!(self, Self::Clause(..))
                && document.counts_despite_suspension(person, &key, asked)
        } else {
            document.group_options(&asked.group).may_count(&key)
        };
        key_counts && voter.is_person() && voter.groups().contains(&asked.group)
    }

    /// Returns the credentials of a person that count towards one requirement of the quorum.
    fn counting_keys<'a>(
        &'a self,
        document: &'a Document,
        person: &'a Person,
        asked: &'a Requirement,
    ) -> impl Iterator<Item = &'a CredentialKey> {
        let counting = person.credentials.iter().filter(move |(id, _)| {
            self.credential_counts(document, person.id.as_str(), id.as_str(), asked)
        });
        counting.map(|(_, key)| key)
    }

    /// Returns the key with which a statement must be signed, if its credential counts here.
    pub(crate) fn key(&self, signed: &SignedStatement) -> Option<CredentialKey> {
        let person = signed.person();
        let credential = signed.credential();
        match self {
            Self::Genesis(cluster) => {
                let mut governors = cluster.genesis.governors.iter();
                let found = governors.find(|governor| {
                    governor.person.as_str() == person && governor.credential.as_str() == credential
                });
                found.map(|governor| governor.key.clone())
            }
            Self::Clause(policy, clause) | Self::List(policy, clause) => {
                let document = policy.document();
                let counts = |asked| self.credential_counts(document, person, credential, asked);
                if !clause.quorum.iter().any(counts) {
                    return None;
                }
                document.enrolled(person, credential).map(|(_, key)| key)
            }
        }
    }

    #[must_use]
    pub fn is_suspended(&self, signed: &SignedStatement) -> bool {
        let (Self::Clause(policy, _) | Self::List(policy, _)) = self else {
            return false;
        };
        policy.document().credential(signed.person(), signed.credential()).is_none()
    }

    /// Returns whether a group of the quorum rejects a security key that did not ask for its PIN.
    pub(crate) fn require_user_verification(&self) -> bool {
        let (Self::Clause(policy, clause) | Self::List(policy, clause)) = self else {
            return false;
        };
        let mut groups = clause.quorum.iter().map(|asked| &asked.group);
        groups.any(|group| policy.document().group_options(group).user_verification)
    }

    #[must_use]
    pub const fn clause(&self) -> Option<&Clause> {
        match self {
            Self::Genesis(_) => None,
            Self::Clause(_, clause) | Self::List(_, clause) => Some(clause),
        }
    }

    fn progress(&self, statements: &[SignedStatement]) -> Vec<GroupProgress> {
        match self {
            Self::Genesis(cluster) => {
                let members =
                    cluster.genesis.governors.iter().map(|governor| governor.person.to_string());
                let signed = statements.iter().map(SignedStatement::person).collect();
                let min = cluster.genesis.min.max(1);
                vec![GroupProgress::new("the governors", min, members.collect(), &signed)]
            }
            Self::Clause(policy, clause) | Self::List(policy, clause) => {
                let document = policy.document();
                let group = |asked: &Requirement| {
                    let members = document.people().values().filter(|person| {
                        self.counting_keys(document, person, asked).next().is_some()
                    });
                    let members = members.map(|person| person.id.to_string()).collect();
                    let counted = statements.iter().filter(|signed| {
                        self.credential_counts(
                            document,
                            signed.person(),
                            signed.credential(),
                            asked,
                        )
                    });
                    let signed = counted.map(SignedStatement::person).collect();
                    GroupProgress::new(asked.group.as_str(), asked.min, members, &signed)
                };
                clause.quorum.iter().map(group).collect()
            }
        }
    }
}

/// A change with the signatures collected for it.
#[derive(Clone, Debug)]
pub struct Collection {
    pub id: [u8; 32],
    pub subject: Subject,
    pub signers: Signers,
    /// The statements that count, at most one per person.
    pub statements: Vec<SignedStatement>,
    /// Everybody who has signed, even if the signature no longer counts.
    pub(crate) signed_by: BTreeSet<String>,
    /// The freezes that an unfreeze lifts.
    freezes: Vec<ActiveFreeze>,
}

impl Collection {
    /// Builds a collection from its stored consents.
    pub(crate) fn new(
        id: [u8; 32],
        subject: Subject,
        signers: Signers,
        consents: &[Consent],
    ) -> Self {
        // Consents are verified before they are stored. Only an unfreeze outlives the policy that
        // enrolled its keys.
        let is_verified = !matches!(subject, Subject::Unfreeze(_));
        let counts = |signed: &SignedStatement| {
            signers.key(signed).is_some_and(|key| is_verified || signed.verify(&key).is_ok())
        };

        let decoded =
            consents.iter().filter_map(|consent| SignedStatement::decode(&consent.statement).ok());
        let statements = decoded.filter(counts).collect();
        let signed_by = consents.iter().map(|consent| consent.person.clone()).collect();
        Self { id, subject, signers, statements, signed_by, freezes: Vec::new() }
    }

    /// Builds the collection of a version that follows a policy.
    pub(crate) fn of_successor(
        policy: &Arc<Installed>,
        proposal: Proposal,
        replaces: Option<PendingVersion>,
        consents: &[Consent],
    ) -> Self {
        let authority = policy.document().authority();
        let clause = if proposal.loosens { &authority.loosen } else { &authority.tighten };
        let signers = Signers::Clause(Arc::clone(policy), clause.clone());
        let version = policy.document().version().saturating_add(1);
        Self::new(proposal.id, Subject::Policy { proposal, version, replaces }, signers, consents)
    }

    /// Builds the collection that a draft would start with, to tell its author who must sign.
    #[must_use]
    pub fn of_draft(policy: &Arc<Installed>, loosens: bool) -> Self {
        Self::of_successor(policy, Proposal { loosens, ..Proposal::default() }, None, &[])
    }

    pub(crate) fn with_freezes(self, freezes: Vec<ActiveFreeze>) -> Self {
        Self { freezes, ..self }
    }

    /// Returns the policy in force and the clause, if the safe meanings of schema 4 apply to this
    /// change: it is a loosening, an addition or an unfreeze.
    fn safe_clause(&self) -> Option<(&Document, &Clause)> {
        let (Signers::Clause(policy, clause) | Signers::List(policy, clause)) = &self.signers
        else {
            return None;
        };
        let is_tightening = self.proposal().is_some_and(|proposal| !proposal.loosens);
        if is_tightening || !policy.document().has_safe_meanings() {
            return None;
        }
        Some((policy.document(), clause))
    }

    /// Returns the people who can give the signature that is not a passkey's, if the change still
    /// needs it. The list is empty if all their keys are suspended.
    #[must_use]
    pub fn missing_key_signers(&self) -> Option<Vec<String>> {
        let (document, clause) = self.safe_clause()?;
        let holders = document.key_holders(&clause.quorum);
        let is_key_signature = |signed: &SignedStatement| {
            signed.assertion().is_none() && !self.signers.is_suspended(signed)
        };
        if self.statements.iter().any(is_key_signature) {
            return None;
        }
        Some(holders.iter().map(ToString::to_string).collect())
    }

    /// Returns the candidates who have no passkey that counts in this quorum.
    #[must_use]
    pub fn terminal_signers(&self) -> Vec<String> {
        let (Signers::Clause(policy, clause) | Signers::List(policy, clause)) = &self.signers
        else {
            return Vec::new();
        };
        let document = policy.document();
        let has_passkey = |person: &Person| {
            clause.quorum.iter().any(|asked| {
                let mut keys = self.signers.counting_keys(document, person, asked);
                keys.any(|key| key.passkey().is_some())
            })
        };

        let candidates = self.candidates();
        let people = document.people().values();
        people
            .filter(|person| candidates.contains(person.id.as_str()) && !has_passkey(person))
            .map(|person| person.id.to_string())
            .collect()
    }

    /// Returns the people who froze and have not signed this unfreeze, if that lengthens its wait.
    #[must_use]
    pub fn overruled_freezers(&self) -> Vec<String> {
        let Some((document, clause)) = self.safe_clause() else {
            return Vec::new();
        };
        if clause.delay.as_ms() >= REACTION_TIME_MS {
            return Vec::new();
        }

        let is_overruled = |freeze: &&ActiveFreeze| {
            let agrees = |signed: &SignedStatement| {
                !self.signers.is_suspended(signed)
                    && (freeze.by_passkey || signed.assertion().is_none())
            };
            document.guardian(&freeze.by).is_none()
                && !self.statement_of(&freeze.by).is_some_and(agrees)
        };
        let overruled = self.freezes.iter().filter(is_overruled);
        let names: BTreeSet<String> = overruled.map(|freeze| freeze.by.clone()).collect();
        names.into_iter().collect()
    }

    /// Returns the stored proposal; an unfreeze has none.
    #[must_use]
    pub const fn proposal(&self) -> Option<&Proposal> {
        match &self.subject {
            Subject::Policy { proposal, .. } | Subject::Addition { proposal, .. } => Some(proposal),
            Subject::Unfreeze(_) => None,
        }
    }

    /// Returns what a proposal is about; `None` for an unfreeze.
    #[must_use]
    pub fn topic(&self) -> Option<Topic> {
        Some(match &self.subject {
            Subject::Policy { version, replaces: Some(_), .. } => Topic::Withdrawal(*version),
            Subject::Policy { proposal, .. } => policy_topic(proposal),
            Subject::Addition { addition, .. } => Topic::of_addition(addition),
            Subject::Unfreeze(_) => return None,
        })
    }

    /// Returns the pending version that this change would replace.
    #[must_use]
    pub const fn replaces(&self) -> Option<PendingVersion> {
        match self.subject {
            Subject::Policy { replaces, .. } => replaces,
            Subject::Addition { .. } | Subject::Unfreeze(_) => None,
        }
    }

    /// Returns the time by which a proposal needs its quorum.
    #[must_use]
    pub fn deadline_ms(&self) -> Option<u64> {
        let expires_ms = self.proposal()?.expires_ms;
        Some(self.replaces().map_or(expires_ms, |pending| pending.effective_ms.min(expires_ms)))
    }

    /// Returns whether a statement consents to this change.
    #[must_use]
    pub fn is_subject_of(&self, statement: &Statement) -> bool {
        match (&self.subject, statement) {
            (Subject::Unfreeze(freezes), _) => {
                unfreeze_statement(freezes, statement.common().clone()) == *statement
            }
            (_, Statement::Policy(consent)) => consent.policy == self.id,
            _ => false,
        }
    }

    #[must_use]
    pub fn statement_of(&self, person: &str) -> Option<&SignedStatement> {
        self.statements.iter().find(|signed| signed.person() == person)
    }

    #[must_use]
    pub fn progress(&self) -> Vec<GroupProgress> {
        self.signers.progress(&self.statements)
    }

    /// Returns the wait after the last signature, given those so far.
    #[must_use]
    pub fn delay(&self) -> Period {
        if !self.overruled_freezers().is_empty() {
            return Period::from_ms(REACTION_TIME_MS);
        }
        self.signers.clause().map_or(Period::ZERO, |clause| clause.delay)
    }

    /// Returns whether a person may discard this proposal. Discarding must not destroy anyone
    /// else's signature or obstruct a veto.
    #[must_use]
    pub fn may_discard(&self, person: &str, suspended: &[v1::Suspended]) -> bool {
        let Some(proposal) = self.proposal() else { return false };
        if self.replaces().is_some() {
            return false;
        }
        if proposal.author == person {
            return self.signed_by.iter().all(|signer| signer == person);
        }

        // A suspended credential may have opened it. An author `person/credential` is not found
        // here, so whoever has suspended all the others cannot obstruct their reinstatement.
        let (Signers::Clause(policy, clause) | Signers::List(policy, clause)) = &self.signers
        else {
            return false;
        };
        let document = policy.document();
        // A later proposal was opened with a credential that still works.
        let opened_ms = proposal.expires_ms.saturating_sub(PROPOSAL_LIFETIME_MS);
        let is_author_suspended = suspended.iter().any(|suspension| {
            suspension.person == proposal.author && opened_ms <= suspension.since_ms
        });
        let is_signer = document.voter(person).is_some_and(|voter| {
            voter.is_person()
                && clause.quorum.iter().any(|asked| voter.groups().contains(&asked.group))
        });
        is_author_suspended
            && is_signer
            && self.statements.iter().all(|signed| signed.person() == person)
    }

    /// Returns the people whose signature would bring the quorum closer.
    #[must_use]
    pub fn candidates(&self) -> BTreeSet<String> {
        let mut groups = self.progress();
        if groups.iter().any(|group| group.have < group.min) {
            groups.retain(|group| group.have < group.min);
        } else if let Some(holders) = self.missing_key_signers()
            && !holders.is_empty()
        {
            return holders.into_iter().collect();
        }
        groups.into_iter().flat_map(|group| group.candidates).collect()
    }

    /// Describes the change and its signers, without the state of the quorum.
    pub(crate) fn describe(&self) -> v1::WaitingItem {
        let item = match &self.subject {
            Subject::Policy { proposal, version, .. } => {
                describe_policy(&self.id, *version, proposal.loosens)
            }
            Subject::Addition { addition, .. } => describe_addition(&self.id, addition),
            Subject::Unfreeze(_) => describe_unfreeze(&self.id),
        };
        let signed = self.statements.iter().take(MAX_NAMES);
        v1::WaitingItem {
            author: self.proposal().map(|proposal| proposal.author.clone()).unwrap_or_default(),
            signed: signed.map(|statement| statement.person().to_owned()).collect(),
            delay_ms: self.delay().as_ms(),
            ..item
        }
    }

    /// Describes the change with the signatures that it still needs.
    pub(crate) fn describe_missing(&self) -> v1::WaitingItem {
        let mut missing: Vec<_> =
            self.progress().iter().filter_map(GroupProgress::missing).collect();
        // Before the first signature, the item would read as a further signer.
        if let Some(holders) = self.missing_key_signers()
            && !self.statements.is_empty()
        {
            let mut item = "1 signature that is not a passkey's".to_owned();
            if holders.is_empty() {
                item.push_str(
                    ", but all such keys are suspended; see docs/runbooks/governance-disagreement.md",
                );
            } else {
                item.push_str(&format!(" ({})", names_in_line(&holders)));
            }
            missing.push(item);
        }
        if missing.is_empty() {
            // Only suspended keys have signed, or a coordinator stopped before it could install.
            missing.push("1 more signature by a credential that is not suspended".to_owned());
        }

        let mut item = self.describe();
        let freezers = self.overruled_freezers();
        if !freezers.is_empty() {
            let names = names_in_line(&freezers);
            item.summary.push_str(&format!(", which waits an hour unless it is signed by {names}"));
        }
        v1::WaitingItem {
            missing,
            candidates: self.candidates().into_iter().take(MAX_NAMES).collect(),
            expires_ms: self.deadline_ms().unwrap_or(0),
            ..item
        }
    }
}
