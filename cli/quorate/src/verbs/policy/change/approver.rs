//! `quorate approver`.

use std::path::Path;

use quorate_policy::id::PrincipalId;
use quorate_policy_editors::{
    HolderKey,
    approver::{NewKey, Removal, Suspension},
};
use zeroize::Zeroizing;

use super::Change;
use crate::{
    args::change::{ApproverAddArgs, ApproverCommand, ApproverRemoveArgs},
    bounded,
    context::Context,
    fail::Fail,
    output::Reply,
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
    let new_key = NewKey {
        key: read_key(&args.name, &args.file)?,
        groups: args.groups.clone(),
        new_groups: args.new_groups.clone(),
        credential: args.credential_name.clone(),
        is_machine: args.machine,
    };
    let change = Change::open(context, &args.change).await?;
    let edited = new_key.apply(&change.draft)?;

    let enrolled = edited.document().enrolled(args.name.as_str(), new_key.credential_name());
    let check_code = enrolled.map(|(_, key)| key.check_code());
    Ok(change.finish(context, &args.change, edited).await?.field("check_code", check_code.into()))
}

pub(super) fn read_key(holder: &PrincipalId, path: &Path) -> Result<HolderKey, Fail> {
    // It may be a secret key by mistake.
    let bytes = Zeroizing::new(bounded::read_as_utf8(path, bounded::KEY_FILE)?);
    let text = str::from_utf8(&bytes).unwrap_or_default();
    Ok(HolderKey::parse(holder, &path.to_string_lossy(), text)?)
}

async fn remove(context: &Context, args: &ApproverRemoveArgs) -> Result<Reply, Fail> {
    let change = Change::open(context, &args.change).await?;
    let mut suspensions = Vec::new();
    if let Some(client) = &change.client {
        for suspended in client.cluster_info().await?.suspended {
            suspensions
                .push(Suspension { holder: suspended.person, credential: suspended.credential });
        }
    }

    let removal = Removal {
        holder: args.name.clone(),
        credential: args.credential_name.clone(),
        suspensions,
    };
    change.finish(context, &args.change, removal.apply(&change.draft)?).await
}
