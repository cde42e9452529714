//! Adds and removes people, backends and credentials.

use std::collections::BTreeSet;

use quorate_policy::{
    document::{Document, Voter},
    id::{CredentialId, GroupId, PrincipalId},
    rule_keys::{RuleKeys, rule_keys},
    statement::MACHINE_CREDENTIAL,
};

use crate::{
    Caution, Draft, EditError, HolderKey,
    editor::Editor,
    error::printable,
    listed, quorums,
    render::{NewTable, strings},
};

/// A new person, another credential of a person, or a new backend.
#[derive(Clone, Debug)]
pub struct NewKey {
    /// The key and its holder.
    pub key: HolderKey,
    /// The existing groups that a new person joins. Without any group, the key becomes another
    /// credential of an existing person.
    pub groups: Vec<GroupId>,
    /// The groups to create for a new person. They are separate so that a typing error creates none.
    pub new_groups: Vec<GroupId>,
    /// The name of the credential; by default the one in the key's file.
    pub credential: Option<CredentialId>,
    /// Whether the author means to add a backend. The key's file must agree.
    pub is_machine: bool,
}

impl NewKey {
    /// Returns the name that the credential gets.
    #[must_use]
    pub fn credential_name(&self) -> &str {
        self.credential.as_ref().map_or_else(|| self.key.credential(), CredentialId::as_str)
    }

    /// Returns the draft with the key.
    ///
    /// # Errors
    /// The groups or the holder do not fit the policy, or the policy already has the key.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        self.check_groups(&draft.document)?;
        let groups = BTreeSet::from_iter(self.groups.iter().chain(&self.new_groups));
        self.check_holder(&draft.document, &groups)?;

        let name = self.key.holder.as_str();
        if self.is_machine {
            draft.append("machine", &[self.key.table(name)])
        } else if groups.is_empty() {
            add_credential(draft, &self.key, self.credential_name())
        } else {
            let person = NewTable::of("id", name)
                .with("groups", strings(groups))
                .with_child("credential", self.key.table(self.credential_name()));
            draft.append("person", &[person])
        }
    }

    fn check_groups(&self, document: &Document) -> Result<(), EditError> {
        let known = quorums::groups(document);
        if let Some(unknown) = self.groups.iter().find(|group| !known.contains(group)) {
            let message = format!("the policy has no group {unknown}");
            return Err(EditError::invalid(message).hint(format_args!(
                "the policy's groups are: {}; to create one, pass --new-group {unknown}",
                listed(&known)
            )));
        }
        if let Some(existing) = self.new_groups.iter().find(|group| known.contains(group)) {
            return Err(EditError::conflict(format_args!("group {existing} exists already"))
                .hint(format_args!("to join it, pass --group {existing}")));
        }
        Ok(())
    }

    /// Checks that the edit means one thing: a newcomer's key must never become a credential of a
    /// namesake.
    fn check_holder(
        &self,
        document: &Document,
        groups: &BTreeSet<&GroupId>,
    ) -> Result<(), EditError> {
        if self.key.is_machine() && !self.is_machine {
            return Err(
                EditError::usage("the file has a backend's key").hint("pass --machine to add it")
            );
        }
        if !self.key.is_machine() && self.is_machine {
            return Err(EditError::usage("the file has a person's key").hint("omit --machine"));
        }

        let name = &self.key.holder;
        let is_new = self.is_machine || !groups.is_empty();
        match document.voter(name.as_str()) {
            None if is_new => Ok(()),
            Some(Voter::Person(_)) if !is_new => Ok(()),
            None => Err(no_approver(document, name).hint(format_args!(
                "to add one, pass --group; the policy's groups are: {}",
                listed(quorums::groups(document))
            ))),
            Some(_) => Err(EditError::conflict(format_args!("the name {name} is taken")).hint(
                "choose another name, or name no group to add a credential to that approver",
            )),
        }
    }
}

/// Returns the draft with the key as another credential of its holder, under the name in its file.
///
/// # Errors
/// The holder is no person of the policy, or has a credential with that name.
pub fn enrol(draft: &Draft, key: &HolderKey) -> Result<Draft, EditError> {
    let name = &key.holder;
    if key.is_machine() {
        return Err(EditError::invalid(format_args!("{} has a backend's key", key.origin))
            .hint("pass the .pub file from `quorate approver keygen NAME` or ssh-keygen"));
    }
    if !matches!(draft.document.voter(name.as_str()), Some(Voter::Person(_))) {
        return Err(no_approver(&draft.document, name));
    }

    let credential = key.credential();
    if draft.document.enrolled(name.as_str(), credential).is_some() {
        let message = format!("{name} already has a credential named {}", printable(credential));
        return Err(EditError::conflict(message).hint(format_args!(
            "generate a key with another name: `quorate approver keygen {name} --credential NAME`"
        )));
    }
    add_credential(draft, key, credential)
}

fn add_credential(draft: &Draft, key: &HolderKey, credential: &str) -> Result<Draft, EditError> {
    draft.edit(|editor| {
        let person = editor.entry("person", &key.holder);
        editor.add_tables(person, "person.credential", &[key.table(credential)])
    })
}

fn no_approver(document: &Document, name: &PrincipalId) -> EditError {
    EditError::invalid(format_args!("the policy has no approver {name}"))
        .hint(format_args!("its approvers are: {}", listed(document.people().keys())))
}

/// A credential that is suspended, and so cannot help to meet a quorum.
#[derive(Clone, Debug)]
pub struct Suspension {
    /// The person or machine.
    pub holder: String,
    /// The name of the credential.
    pub credential: String,
}

/// The removal of a person, a backend or one credential.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The person or backend.
    pub holder: PrincipalId,
    /// The only credential to remove; `None` removes the holder.
    pub credential: Option<CredentialId>,
    /// The suspensions in force, as far as they are known.
    pub suspensions: Vec<Suspension>,
}

impl Removal {
    /// Returns the draft without the holder or the credential.
    ///
    /// # Errors
    /// It is unknown, or a quorum or a rule depends on it.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let document = &draft.document;
        let name = &self.holder;
        let voter = document.voter(name.as_str()).ok_or_else(|| no_approver(document, name))?;
        let credential = self.credential.as_ref().map(CredentialId::as_str);
        if let Some(credential) = credential {
            check_credential(voter, credential)?;
        }

        let is_usable = |holder: &str, held: &str| {
            !self.suspensions.iter().any(|stop| stop.holder == holder && stop.credential == held)
        };
        let is_removed = |holder: &str, held: &str| {
            holder == name.as_str() && credential.is_none_or(|removed| removed == held)
        };
        let remains =
            |holder: &str, held: &str| is_usable(holder, held) && !is_removed(holder, held);
        quorums::check_removal(document, &is_usable, &remains)?;

        let mut edited = draft.edit(|editor| match credential {
            Some(id) => editor.remove(editor.entry("person", name).key("credential"), id),
            None => {
                remove_initiator(editor, document, name)?;
                let array = if voter.is_person() { "person" } else { "machine" };
                editor.remove(editor.root().key(array), name.as_str())
            }
        })?;
        edited.cautions.push(Caution::ValidUntilInForce {
            holder: name.clone(),
            credential: self.credential.clone(),
        });
        Ok(edited)
    }
}

/// Returns the draft without the rules and budgets that name the holder as their only initiator.
/// They apply to nobody else, and a [`Removal`] of the holder is refused while they exist.
///
/// # Errors
/// The document's layout cannot be edited.
pub fn remove_own_rules(draft: &Draft, holder: &PrincipalId) -> Result<Draft, EditError> {
    let only_holder = BTreeSet::from([holder.clone()]);
    draft.edit(|editor| {
        for keys in rule_keys(&draft.document) {
            if keys.initiator_group.is_none() && keys.initiators == Some(&only_holder) {
                editor.remove(editor.root().key(keys.part), keys.id.as_str())?;
            }
        }
        Ok(())
    })
}

/// Checks that the holder has this credential and another one.
fn check_credential(voter: Voter<'_>, credential: &str) -> Result<(), EditError> {
    let name = voter.id();
    let held = match voter {
        Voter::Person(person) => person.credentials.keys().map(CredentialId::as_str).collect(),
        Voter::Machine(_) => vec![MACHINE_CREDENTIAL],
    };
    if !held.contains(&credential) {
        return Err(EditError::invalid(format_args!("{name} has no credential {credential}"))
            .hint(format_args!("the credentials are: {}", listed(held))));
    }
    if held.len() == 1 {
        let message = format!("{credential} is the only credential of {name}");
        return Err(EditError::invalid(message)
            .hint("add another one first, or omit --credential-name to remove the holder"));
    }
    Ok(())
}

/// Removes the holder from the initiators of every rule and budget.
fn remove_initiator(
    editor: &mut Editor<'_>,
    document: &Document,
    name: &PrincipalId,
) -> Result<(), EditError> {
    for RuleKeys { part, id, initiators, initiator_group, .. } in rule_keys(document) {
        let Some(initiators) = initiators else { continue };
        // The holder leaves a group of initiators together with their entry.
        if initiator_group.is_some() || !initiators.contains(name) {
            continue;
        }

        // Without the key, it would match every initiator.
        if initiators.len() == 1 {
            let message = format!("{name} is the only initiator of {part} {id}");
            return Err(EditError::conflict(message).hint(format_args!(
                "change or remove that {part} first, with `quorate policy edit`"
            )));
        }
        editor.remove(editor.entry(part, id).key("match").key("initiator"), name.as_str())?;
    }
    Ok(())
}
