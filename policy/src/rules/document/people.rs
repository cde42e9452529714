//! People, machines and the groups they form.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::credential::CredentialKey;
use crate::base::id::{CredentialId, GroupId, MachineId, PersonId};
use crate::base::passkey;
use crate::base::problem::Problems;
use crate::base::public_key::CredentialError;
use crate::base::toml_reader::{Table, Value};

/// A human principal. Quorums count people, not credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// The name.
    pub id: PersonId,
    /// The groups the person belongs to.
    pub groups: BTreeSet<GroupId>,
    /// The keys the person signs with; at least one.
    pub credentials: BTreeMap<CredentialId, CredentialKey>,
}

/// A service with a key of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The name.
    pub id: MachineId,
    /// The groups the machine belongs to.
    pub groups: BTreeSet<GroupId>,
    /// Its Ed25519 public key, 32 bytes.
    pub key: [u8; 32],
    /// Whether the machine counts in a group that also has people. Defaults to false, so that a
    /// group consists of either people or machines.
    pub may_count_as_human: bool,
}

pub(super) fn read_person(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Person> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, PersonId::parse));
    let groups = read_groups(&mut table, problems);
    let credentials = table.required("credential", problems, read_credentials);
    table.finish(problems);
    Some(Person { id: id?, groups: groups?, credentials: credentials? })
}

fn read_groups(
    table: &mut Table<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<BTreeSet<GroupId>> {
    table
        .optional("groups", problems, |v, p| v.set(p, |item, p| item.parsed(p, GroupId::parse)))
        .map(Option::unwrap_or_default)
}

fn read_credentials(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<BTreeMap<CredentialId, CredentialKey>> {
    let mut credentials = BTreeMap::new();
    let mut all_valid = true;
    let items = value.items(problems)?;
    if items.is_empty() {
        return value.fault("a person needs at least one credential", problems);
    }

    for item in items {
        let Some((id, key)) = read_credential(&item, problems) else {
            all_valid = false;
            continue;
        };
        if credentials.contains_key(&id) {
            all_valid = false;
            item.fault::<()>(format!("credential {id} is defined twice for this person"), problems);
        }
        credentials.insert(id, key);
    }
    all_valid.then_some(credentials)
}

fn read_credential(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<(CredentialId, CredentialKey)> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, CredentialId::parse));
    let kind = table.required("kind", problems, |v, p| match v.text(p)? {
        // A build without passkeys refuses the document, because the holder's rejections could not
        // be verified and would be ignored.
        passkey::KIND if !cfg!(feature = "passkey") => {
            v.fault("this program was built without the feature `passkey`", p)
        }
        kind @ ("ed25519" | passkey::KIND | "ssh") => Some(kind),
        _ => v.fault(CredentialError::BadKind.to_string(), p),
    });

    let key = match kind {
        Some(passkey::KIND) => {
            passkey::table::read(&mut table, problems).as_ref().map(CredentialKey::from)
        }
        _ => table.required("key", problems, |v, p| {
            let kind = kind?;
            v.parsed(p, |text| CredentialKey::parse(kind, text))
        }),
    };
    table.finish(problems);
    Some((id?, key?))
}

pub(super) fn read_machine(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Machine> {
    let mut table = value.table(problems)?;
    let id = table.required("id", problems, |v, p| v.parsed(p, MachineId::parse));
    let groups = read_groups(&mut table, problems);
    let key = table.required("key", problems, |v, p| {
        v.parsed(p, |text| CredentialKey::parse("ed25519", text))
    });
    let human = table.optional("may_count_as_human", problems, Value::boolean);
    // `relayer::read_top_ups_only` reads this key, because `Machine` cannot gain a field.
    table.take("top_ups_only");
    table.finish(problems);

    let key = match key? {
        CredentialKey::Ed25519(bytes) => bytes,
        CredentialKey::Passkey(_) | CredentialKey::Ssh(_) => return None,
    };
    Some(Machine { id: id?, groups: groups?, key, may_count_as_human: human?.unwrap_or(false) })
}
