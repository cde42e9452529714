//! Findings about credentials: single points of failure, and options that protect less than they
//! seem to.

use core::fmt;
use std::collections::BTreeSet;

use super::{Level, Warning, write_remark};
use crate::base::credential::CredentialKey;
use crate::base::id::{GroupId, RuleId};
use crate::base::passkey::is_within;
use crate::rules::document::{Document, Person, Requirement};

/// A finding with its own level. Every [`Warning`] converts into one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advice {
    /// The severity.
    pub level: Level,
    /// The rule, if it is about one.
    pub rule: Option<RuleId>,
    /// The finding, in one sentence.
    pub message: String,
    /// Its consequences, a short sentence each.
    pub details: Vec<String>,
}

impl Advice {
    /// Creates a finding that is about no rule.
    #[must_use]
    pub fn new(level: Level, message: String, details: &[&str]) -> Self {
        let details = details.iter().copied().map(str::to_owned).collect();
        Self { level, rule: None, message, details }
    }

    /// The first sentence, with the rule that it is about.
    #[must_use]
    pub fn headline(&self) -> String {
        super::headline(self.rule.as_ref(), &self.message)
    }
}

impl From<Warning> for Advice {
    fn from(warning: Warning) -> Self {
        Self {
            level: warning.lint.level(),
            rule: warning.rule,
            message: warning.message,
            details: warning.details,
        }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_remark(f, &self.headline(), &self.details)
    }
}

/// Returns every finding about the credentials of a document's people.
#[must_use]
pub fn credentials(document: &Document) -> Vec<Advice> {
    let keys = document.people().values().flat_map(|person| person.credentials.values());
    let passkeys = keys.filter_map(CredentialKey::passkey);
    let domains: BTreeSet<String> = passkeys.map(|passkey| passkey.rp_id().to_owned()).collect();
    let mut found = Vec::from_iter(single_credential(document));
    found.extend(domains.iter().filter_map(|domain| single_domain(document, domain)));
    for group in document.groups_with_options() {
        found.extend(never_counted(document, group));
        found.extend(plain_keys(document, group));
    }
    found
}

/// Lists the people who satisfy a predicate, or returns `None` if there are none.
fn names(document: &Document, is_meant: impl Fn(&Person) -> bool) -> Option<String> {
    let people = document.people().values().filter(|person| is_meant(person));
    let names: Vec<&str> = people.map(|person| person.id.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn single_credential(document: &Document) -> Option<Advice> {
    // People who have left stay in the document without groups and need no spare credential.
    let names =
        names(document, |person| person.credentials.len() == 1 && !person.groups.is_empty())?;
    // `--strict` asks for spare credentials only in a policy with passkeys or options of groups.
    let mut keys = document.people().values().flat_map(|person| person.credentials.values());
    let has_passkey = keys.any(|key| matches!(key, CredentialKey::Passkey(_)));
    let has_options = document.groups_with_options().next().is_some();
    let level = if has_passkey || has_options { Level::Warning } else { Level::Note };
    Some(Advice::new(
        level,
        format!("only one credential is enrolled for {names}"),
        &[
            "replacing a lost one loosens the policy and is subject to the loosening delay",
            "enrol a second one",
        ],
    ))
}

fn single_domain(document: &Document, domain: &str) -> Option<Advice> {
    let is_there = |key: &CredentialKey| {
        key.passkey().is_some_and(|passkey| is_within(passkey.rp_id(), domain))
    };
    let depends = |person: &Person| person.credentials.values().all(is_there);
    let names = names(document, depends)?;
    let locks = document.authority().loosen.quorum.iter().any(|requirement| {
        let people = document.people().values();
        let others =
            people.filter(|person| person.groups.contains(&requirement.group) && !depends(person));
        u32::try_from(others.count()).is_ok_and(|others| others < requirement.min)
    });
    let (level, loss) = if locks {
        (Level::Warning, "if that domain is lost, too few are left to enrol other credentials")
    } else {
        (Level::Note, "if that domain is lost, they cannot sign until others are enrolled")
    };
    Some(Advice::new(
        level,
        format!("all credentials of {names} are passkeys of {domain}"),
        &[loss, "enrol an SSH key, or a passkey of another domain"],
    ))
}

/// Returns whether passkeys alone can meet a requirement.
pub(super) fn is_met_by_passkeys(document: &Document, asked: &Requirement) -> bool {
    let options = document.group_options(&asked.group);
    let counts = |key: &CredentialKey| key.passkey().is_some() && options.may_count(key);
    let able = document.people().values().filter(|person| {
        person.groups.contains(&asked.group) && person.credentials.values().any(counts)
    });
    u32::try_from(able.count()).unwrap_or(u32::MAX) >= asked.min
}

fn never_counted(document: &Document, group: &GroupId) -> Option<Advice> {
    let names = names(document, |person| {
        person.groups.contains(group) && !document.can_sign(&person.id, group)
    })?;
    let remedy = if document.group_options(group).passkeys {
        "enrol a passkey that is bound to its device"
    } else {
        "enrol an SSH or Ed25519 key"
    };
    Some(Advice::new(
        Level::Warning,
        format!("no credential of {names} counts in group {group}"),
        &[remedy],
    ))
}

fn plain_keys(document: &Document, group: &GroupId) -> Option<Advice> {
    if !document.group_options(group).user_verification {
        return None;
    }
    let names = names(document, |person| {
        person.groups.contains(group) && person.credentials.values().any(CredentialKey::is_plain)
    })?;
    Some(Advice::new(
        Level::Warning,
        format!(
            "group {group} asks for user verification, and a plain key of {names} counts without it"
        ),
        &["replace it with a security key or a passkey"],
    ))
}
