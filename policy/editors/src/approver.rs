//! `quorate approver add` and `remove`.

use std::{collections::BTreeSet, path::Path};

use quorate_policy::{
    document::{Document, Voter},
    id::{CredentialId, GroupId, PrincipalId},
    rule_keys::{RuleKeys, rule_keys},
    statement::MACHINE_CREDENTIAL,
};

use super::{
    Draft,
    editor::{Editor, NewTable, string, strings},
    listed,
    public_key::{self, PublicKeyFile},
    quorums,
};
use crate::{
    args::change::{ApproverAddArgs, ApproverCommand, ApproverRemoveArgs},
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::{person, policy::listing},
};

pub(in crate::verbs) async fn run(
    context: &Context,
    command: &ApproverCommand,
) -> Result<Reply, Fail> {
    match command {
        ApproverCommand::Keygen(args) => person::keygen(args),
        ApproverCommand::Code(args) => person::code(args),
        ApproverCommand::List => listing::approvers(context).await,
        ApproverCommand::Add(args) => add(context, args).await,
        ApproverCommand::Remove(args) => remove(context, args).await,
    }
}

async fn add(context: &Context, args: &ApproverAddArgs) -> Result<Reply, Fail> {
    let name = args.name.as_str();
    let file = read_key_of(name, &args.file)?;

    let draft = Draft::open(context, &args.change).await?;
    let groups = checked_groups(&draft.document, args)?;
    check_holder(&draft.document, args, &file, &groups)?;
    let named = args.credential_name.as_ref().map(CredentialId::as_str);
    let credential = named.or(file.credential.as_deref()).unwrap_or(MACHINE_CREDENTIAL);

    let edited = draft.edit(|editor| {
        let root = editor.root();
        if file.is_machine {
            editor.add_tables(root, "machine", &[with_key(name, &file)])
        } else if groups.is_empty() {
            let person = root.key("person").find(name);
            editor.add_tables(person, "person.credential", &[with_key(credential, &file)])
        } else {
            let person = NewTable::default()
                .with("id", string(name))
                .with("groups", strings(&groups))
                .with_child("credential", with_key(credential, &file));
            editor.add_tables(root, "person", &[person])
        }
    })?;

    let code = edited.document.enrolled(name, credential).map(|(_, key)| key.check_code());
    let reply = draft.finish(context, &args.change, edited, Vec::new()).await?;
    Ok(reply.field("check_code", code.into()))
}

/// Returns the draft with the key in this file as a further credential of one of its people.
pub(super) fn enrol(draft: &Draft, name: &PrincipalId, path: &Path) -> Result<Draft, Fail> {
    let file = read_key_of(name.as_str(), path)?;
    if file.is_machine {
        return Err(Fail::invalid(format_args!("{} has a backend's key", path.display()))
            .hint("pass the .pub file from `quorate approver keygen NAME` or ssh-keygen"));
    }
    if !matches!(draft.document.voter(name.as_str()), Some(Voter::Person(_))) {
        return Err(Fail::invalid(format_args!("the policy has no approver {name}"))
            .hint(format_args!("its approvers are: {}", listed(draft.document.people().keys()))));
    }

    let credential = file.credential.as_deref().unwrap_or(MACHINE_CREDENTIAL);
    if draft.document.enrolled(name.as_str(), credential).is_some() {
        let message = format!("{name} already has a credential named {}", printable(credential));
        return Err(Fail::new(Exit::Conflict, message).hint(format_args!(
            "generate a key with another name: `quorate approver keygen {name} --credential NAME`"
        )));
    }
    draft.edit(|editor| {
        let person = editor.root().key("person").find(name.as_str());
        editor.add_tables(person, "person.credential", &[with_key(credential, &file)])
    })
}

/// Reads a public key, and refuses a file that names another holder.
fn read_key_of(name: &str, path: &Path) -> Result<PublicKeyFile, Fail> {
    let file = public_key::read(path)?;
    if let Some(holder) = file.holder.as_deref().filter(|holder| *holder != name) {
        let message =
            format!("{} is the key of {}, not of {name}", path.display(), printable(holder));
        return Err(Fail::invalid(message).hint("check the name and the file"));
    }
    Ok(file)
}

/// Returns the table of a machine or a credential.
fn with_key(id: &str, file: &PublicKeyFile) -> NewTable {
    let id = format!("id = {}", string(id));
    NewTable::from_pairs([id].into_iter().chain(file.pairs.iter().cloned()).collect())
}

/// Returns the groups that a new approver joins. Only `--new-group` creates one, so that a typing
/// error does not.
fn checked_groups<'a>(
    document: &Document,
    args: &'a ApproverAddArgs,
) -> Result<BTreeSet<&'a GroupId>, Fail> {
    let known = quorums::groups(document);
    if let Some(unknown) = args.groups.iter().find(|group| !known.contains(group)) {
        let hint = format!(
            "the policy's groups are: {}; to create one, pass --new-group {unknown}",
            listed(&known)
        );
        return Err(Fail::invalid(format_args!("the policy has no group {unknown}")).hint(hint));
    }
    if let Some(existing) = args.new_groups.iter().find(|group| known.contains(group)) {
        return Err(Fail::new(Exit::Conflict, format_args!("group {existing} exists already"))
            .hint(format_args!("to join it, pass --group {existing}")));
    }
    Ok(args.groups.iter().chain(&args.new_groups).collect())
}

/// Checks that the arguments mean one thing: a newcomer's key must never become a credential of a
/// namesake.
fn check_holder(
    document: &Document,
    args: &ApproverAddArgs,
    file: &PublicKeyFile,
    groups: &BTreeSet<&GroupId>,
) -> Result<(), Fail> {
    if file.is_machine != args.machine {
        let (holder, hint) = if file.is_machine {
            ("a backend", "pass --machine to add it")
        } else {
            ("a person", "omit --machine")
        };
        return Err(Fail::new(Exit::Usage, format_args!("the file has {holder}'s key")).hint(hint));
    }

    let name = &args.name;
    let known = format!("the policy's groups are: {}", listed(quorums::groups(document)));
    let is_new = file.is_machine || !groups.is_empty();
    match document.voter(name.as_str()) {
        None if is_new => Ok(()),
        Some(Voter::Person(_)) if !is_new => Ok(()),
        None => Err(Fail::invalid(format_args!("the policy has no approver {name}"))
            .hint(format_args!("to add one, pass --group; {known}"))),
        Some(_) => Err(Fail::new(Exit::Conflict, format_args!("the name {name} is taken"))
            .hint("choose another name, or name no group to add a credential to that approver")),
    }
}

async fn remove(context: &Context, args: &ApproverRemoveArgs) -> Result<Reply, Fail> {
    let draft = Draft::open(context, &args.change).await?;
    let (name, document) = (args.name.as_str(), &draft.document);
    let voter = document.voter(name).ok_or_else(|| {
        Fail::invalid(format_args!("the policy has no approver {name}"))
            .hint(format_args!("its approvers are: {}", listed(document.people().keys())))
    })?;
    let credential = args.credential_name.as_ref().map(CredentialId::as_str);
    if let Some(credential) = credential {
        check_credential(voter, credential)?;
    }

    let suspended = match &draft.client {
        Some(client) => client.cluster_info().await?.suspended,
        None => Vec::new(),
    };
    let suspended = suspended.iter().map(|it| (it.person.as_str(), it.credential.as_str()));
    quorums::check_removal(document, (name, credential), &suspended.collect())?;

    let edited = draft.edit(|editor| {
        let root = editor.root();
        match credential {
            Some(id) => editor.remove(root.key("person").find(name).key("credential"), id),
            None => {
                remove_initiator(editor, document, args)?;
                editor.remove(root.key(if voter.is_person() { "person" } else { "machine" }), name)
            }
        }
    })?;

    let note = format!(
        "the key stays valid until this change takes effect; to disable it now, run `quorate suspend {name} {}`",
        credential.unwrap_or("CREDENTIAL")
    );
    draft.finish(context, &args.change, edited, vec![note]).await
}

fn check_credential(voter: Voter<'_>, credential: &str) -> Result<(), Fail> {
    let name = voter.id();
    let held = match voter {
        Voter::Person(person) => person.credentials.keys().map(CredentialId::as_str).collect(),
        Voter::Machine(_) => vec![MACHINE_CREDENTIAL],
    };
    if !held.contains(&credential) {
        return Err(Fail::invalid(format_args!("{name} has no credential {credential}"))
            .hint(format_args!("the credentials are: {}", listed(held))));
    }
    if held.len() == 1 {
        return Err(Fail::invalid(format_args!("{credential} is the only credential of {name}"))
            .hint("add another one first, or omit --credential-name to remove the holder"));
    }
    Ok(())
}

/// Removes the holder from the initiators of every rule and budget.
fn remove_initiator(
    editor: &mut Editor<'_>,
    document: &Document,
    args: &ApproverRemoveArgs,
) -> Result<(), Fail> {
    let name = &args.name;
    // The holder leaves a group of initiators together with their entry.
    for keys in rule_keys(document).filter(|keys| keys.initiator_group.is_none()) {
        let RuleKeys { part, id, .. } = keys;
        let Some(initiators) = keys.initiators.filter(|it| it.contains(name)) else {
            continue;
        };
        // Without the key, it would match every initiator.
        if initiators.len() == 1 {
            let message = format!("{name} is the only initiator of {part} {id}");
            return Err(Fail::new(Exit::Conflict, message).hint(format_args!(
                "change or remove that {part} first, with `quorate policy edit`"
            )));
        }
        let table = editor.root().key(part).find(id.as_str());
        editor.remove(table.key("match").key("initiator"), name.as_str())?;
    }
    Ok(())
}
