//! Counts signatures towards governance quorums.
//!
//! A *quorum* is a list of requirements, each a minimum number of people from one group. A
//! signature's *assurance* is its kind of credential, such as a plain key or a passkey. A group may
//! have an *objection* to a kind, and the signature then does not count in that group.
//!
//! One person can suspend anybody's credential, so two rules balance each other. A suspended
//! credential still counts if its group could not otherwise reach its minimum, so that suspensions
//! cannot block governance. But at least one unsuspended credential must sign, so that stolen keys
//! alone decide nothing.
//!
//! A passkey has no screen, so the coordinator's page chooses what it signs. From schema 4 on, a
//! decision that grants anything therefore needs one signature that is not a passkey's.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::assurance::Assurance;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::credential::CredentialKey;
use crate::base::id::{GroupId, PersonId};
use crate::rules::document::{Document, Requirement, Voter};
use crate::rules::statement::{SignedStatement, Statement, StatementHeader, TimingError};

/// The rules under which signatures are checked, with the time of the check in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignatureCheck {
    /// Every statement must be valid now.
    Fresh(u64),
    /// Statements may have expired.
    AllowExpired(u64),
    /// The rules of earlier releases for stored records, under which suspended keys alone could
    /// form a quorum.
    Legacy(u64),
}

impl SignatureCheck {
    pub(crate) const fn now_ms(self) -> u64 {
        let (Self::Fresh(now_ms) | Self::AllowExpired(now_ms) | Self::Legacy(now_ms)) = self;
        now_ms
    }

    pub(super) fn check_time(self, header: &StatementHeader) -> Result<(), TimingError> {
        let at_ms = match self {
            Self::AllowExpired(now_ms) => now_ms.min(header.expires_ms.saturating_sub(1)),
            Self::Fresh(now_ms) | Self::Legacy(now_ms) => now_ms,
        };
        header.check_time(at_ms, MAX_SKEW_MS)
    }
}

/// The missing item reported when only suspended keys have signed.
pub(super) const UNSUSPENDED_GOVERNOR: &str = "1 governor whose credential is not suspended";

/// The missing item reported when only passkeys have signed.
pub(super) const KEY_SIGNATURE: &str = "1 signature that is not a passkey's";

/// Returns [`KEY_SIGNATURE`] with the people who can give it.
pub(super) fn key_signature_of(holders: &BTreeSet<PersonId>) -> String {
    if holders.is_empty() {
        return format!(
            "{KEY_SIGNATURE}, but all such keys are suspended; see docs/runbooks/governance-disagreement.md"
        );
    }
    let names: Vec<&str> = holders.iter().map(PersonId::as_str).collect();
    format!("{KEY_SIGNATURE} ({})", names.join(", "))
}

/// The signers and the assurance of each signature. A person may sign with several credentials.
type Signers = BTreeMap<PersonId, BTreeSet<Assurance>>;

/// The signers whose statements count, and the statements that do not.
#[derive(Debug, Default)]
pub(crate) struct Consent {
    /// The people who signed with an unsuspended credential.
    pub(super) people: Signers,
    /// The people who signed with a suspended credential. They count only if a group has too few
    /// other members, so that the right to suspend cannot make a quorum unreachable.
    suspended: Signers,
    /// The unsuspended keys with which each person signed, whether or not a group accepts them.
    used_keys: BTreeMap<PersonId, BTreeSet<CredentialKey>>,
    /// The statements that do not count, each as its signer's name and the reason.
    pub(super) ignored: Vec<String>,
    /// The positions in `ignored` that were rejected only because of a suspension.
    only_suspended: BTreeMap<usize, (PersonId, Assurance)>,
    /// Set under [`SignatureCheck::Legacy`].
    is_legacy: bool,
}

impl Consent {
    /// Counts each person who signed a currently valid statement that `check_subject` accepts.
    pub(super) fn count(
        document: &Document,
        signatures: &[SignedStatement],
        signature_check: SignatureCheck,
        check_subject: impl Fn(&Statement) -> Result<(), String>,
    ) -> Self {
        let mut consent = Self {
            is_legacy: matches!(signature_check, SignatureCheck::Legacy(_)),
            ..Self::default()
        };
        for signed in signatures {
            let counted =
                check(signed, document.cluster_id().as_str(), signature_check, &check_subject)
                    .and_then(|()| consent.authenticate(document, signed));
            consent.note(signed, counted);
        }
        consent
    }

    /// Verifies that a person of the policy signed with an unsuspended credential. A valid
    /// signature by a suspended one is an error, but is remembered in case a quorum needs it.
    fn authenticate(
        &mut self,
        document: &Document,
        signed: &SignedStatement,
    ) -> Result<(PersonId, Assurance), String> {
        let credential = signed.credential();
        let (person, key) = match document.enrolled(signed.person(), credential) {
            Some((Voter::Person(person), key)) => (person, key),
            Some((Voter::Machine(_), _)) => return Err("a machine does not count here".to_owned()),
            None if document.guardian(signed.person()).is_some() => {
                return Err("a guardian does not count here".to_owned());
            }
            None => return Err(format!("the policy has no credential {credential} of that name")),
        };
        let assurance = signed.authenticate(&key).map_err(|error| error.to_string())?;

        if document.is_suspended(&key) {
            // The caller appends the error to `ignored`, at this position.
            self.only_suspended.insert(self.ignored.len(), (person.id.clone(), assurance));
            self.suspended.entry(person.id.clone()).or_default().insert(assurance);
            return Err(format!("the credential {credential} is suspended"));
        }

        self.used_keys.entry(person.id.clone()).or_default().insert(key);
        Ok((person.id.clone(), assurance))
    }

    /// Records a statement's signer, or the reason why the statement does not count.
    pub(super) fn note(
        &mut self,
        signed: &SignedStatement,
        counted: Result<(PersonId, Assurance), String>,
    ) {
        match counted {
            Ok((person, assurance)) => {
                self.people.entry(person).or_default().insert(assurance);
            }
            Err(why) => self.ignored.push(format!("{} ({why})", signed.person())),
        }
    }

    /// Lists the signatures that a quorum still needs; empty if it is complete.
    pub(super) fn missing(&self, document: &Document, quorum: &[Requirement]) -> Vec<String> {
        let mut missing = Vec::new();
        for requirement in quorum {
            let signed_count = self.count_towards(document, requirement);
            if signed_count < requirement.min {
                let members = document.people_of(&requirement.group);
                let candidates: Vec<&str> = members
                    .iter()
                    .filter(|id| !counts_in(document, &requirement.group, &self.people, id))
                    .map(PersonId::as_str)
                    .collect();
                let more = requirement.min.saturating_sub(signed_count);
                missing.push(format!(
                    "{more} more of {} ({})",
                    requirement.group,
                    candidates.join(", ")
                ));
            }
        }

        if missing.is_empty() && self.is_only_suspended(document, quorum) {
            missing.push(UNSUSPENDED_GOVERNOR.to_owned());
        }
        missing
    }

    /// Like [`Self::missing`], for a loosening, an unfreeze or a key operation.
    ///
    /// A suspended key never gives the signature that is not a passkey's: with passkeys, a
    /// coordinator could suspend all other keys to revive a stolen one. A key that its group
    /// rejects does give it, or a quorum with only such keys could never change the policy again.
    pub(super) fn missing_with_key(
        &self,
        document: &Document,
        quorum: &[Requirement],
    ) -> Vec<String> {
        let mut missing = self.missing(document, quorum);
        if document.has_safe_meanings() {
            let holders = document.key_holders(quorum);
            if !holders.iter().any(|id| self.has_signed_with_key(id.as_str())) {
                missing.push(key_signature_of(&holders));
            }
        }
        missing
    }

    /// Returns whether a person signed with any unsuspended credential.
    pub(super) fn has_signed(&self, person: &str) -> bool {
        self.keys_of(person).next().is_some()
    }

    /// Returns whether a person signed with an unsuspended credential that is not a passkey.
    pub(super) fn has_signed_with_key(&self, person: &str) -> bool {
        self.keys_of(person).any(|key| key.passkey().is_none())
    }

    fn keys_of(&self, person: &str) -> impl Iterator<Item = &CredentialKey> {
        let own = self.used_keys.iter().filter(move |(id, _)| id.as_str() == person);
        own.flat_map(|(_, keys)| keys)
    }

    /// Returns whether every signature that counts is a passkey's.
    pub(super) fn is_only_passkeys(&self) -> bool {
        self.people.values().flatten().all(|assurance| assurance.is_passkey())
    }

    /// Counts the members of a requirement's group whose signatures count.
    fn count_towards(&self, document: &Document, requirement: &Requirement) -> u32 {
        let group = &requirement.group;
        let members = document.people_of(group);

        // If the policy shows that too few members can sign, every suspended credential is needed.
        // If only their rejected signatures show it, just those members' suspended credentials are.
        let too_few_by_policy = document.has_too_few(requirement);
        let remaining = members
            .iter()
            .filter(|id| document.can_sign(id, group) && !self.was_rejected(document, group, id))
            .count();
        let too_few_remain = u32::try_from(remaining).is_ok_and(|count| count < requirement.min);

        let signers = members.iter().filter(|id| {
            let is_needed =
                too_few_by_policy || (too_few_remain && self.was_rejected(document, group, id));
            counts_in(document, group, &self.people, id)
                || (is_needed && counts_in(document, group, &self.suspended, id))
        });
        u32::try_from(signers.count()).unwrap_or(u32::MAX)
    }

    /// Returns whether a person signed with unsuspended credentials, and the group rejected them
    /// all.
    ///
    /// The document does not reveal every credential that the group will reject, so its owner
    /// proves this by signing with it. A credential that the document already rules out proves
    /// nothing.
    fn was_rejected(&self, document: &Document, group: &GroupId, id: &PersonId) -> bool {
        let options = document.group_options(group);
        let mut keys = self.used_keys.get(id).into_iter().flatten();
        keys.any(|key| self.is_legacy || options.may_count(key))
            && !counts_in(document, group, &self.people, id)
    }

    /// Returns whether suspended keys have signed, but no unsuspended key that counts in this
    /// quorum or in a policy quorum. Without this check, stolen keys of a whole quorum would keep
    /// their power after suspension.
    fn is_only_suspended(&self, document: &Document, quorum: &[Requirement]) -> bool {
        let authority = document.authority();
        let governing = authority.loosen.quorum.iter().chain(&authority.tighten.quorum);
        let has_signed = |requirement: &Requirement| {
            let members = document.people_of(&requirement.group);
            members.iter().any(|id| counts_in(document, &requirement.group, &self.people, id))
        };
        !self.is_legacy
            && !self.suspended.is_empty()
            && !quorum.iter().chain(governing).any(has_signed)
    }

    /// Returns whether a person needed for a policy quorum signed with a suspended credential.
    pub(super) fn has_needed_governor(&self, document: &Document) -> bool {
        let authority = document.authority();
        let mut requirements = authority.loosen.quorum.iter().chain(&authority.tighten.quorum);
        requirements.any(|requirement| {
            self.suspended.keys().any(|id| document.needs(id.as_str(), requirement))
        })
    }

    /// Returns the ignored signatures, except those of suspended credentials that this quorum
    /// counts anyway.
    pub(super) fn ignored_by(self, document: &Document, quorum: &[Requirement]) -> Vec<String> {
        let counts = |(id, assurance): &(PersonId, Assurance)| {
            quorum.iter().any(|requirement| {
                document.needs(id.as_str(), requirement)
                    && document.objection(&requirement.group, *assurance).is_none()
            })
        };
        let lines = self.ignored.into_iter().enumerate();
        lines
            .filter(|(at, _)| !self.only_suspended.get(at).is_some_and(counts))
            .map(|(_, line)| line)
            .collect()
    }

    /// Drops the signatures that all of their signer's groups in this quorum reject, and records
    /// the reason.
    pub(super) fn for_quorum(mut self, document: &Document, quorum: &[Requirement]) -> Self {
        self.people.retain(|id, assurances| {
            let person = document.people().get(id);
            let is_theirs =
                |group: &&GroupId| person.is_some_and(|person| person.groups.contains(*group));
            assurances.retain(|assurance| {
                let groups = quorum.iter().map(|requirement| &requirement.group).filter(is_theirs);
                let objection = document.objection_of_all(groups, *assurance);
                self.ignored.extend(objection.iter().map(|why| format!("{id} ({why})")));
                objection.is_none()
            });
            !assurances.is_empty()
        });
        self
    }
}

/// Returns whether a person is among `signers` with a kind of credential that the group accepts.
fn counts_in(document: &Document, group: &GroupId, signers: &Signers, id: &PersonId) -> bool {
    let mut assurances = signers.get(id).into_iter().flatten();
    assurances.any(|assurance| document.objection(group, *assurance).is_none())
}

/// Checks that a statement is for this cluster, currently valid, and accepted by `check_subject`.
pub(crate) fn check(
    signed: &SignedStatement,
    cluster: &str,
    signature_check: SignatureCheck,
    check_subject: impl Fn(&Statement) -> Result<(), String>,
) -> Result<(), String> {
    let header = signed.statement().common();
    if header.cluster != cluster {
        return Err("the statement is for another cluster".to_owned());
    }
    check_subject(signed.statement())?;
    signature_check.check_time(header).map_err(|error| error.to_string())
}
