//! `quorate policy blocklist`. A block list consists of all active restrictions that carry its name:
//! its *parts*.

mod file;
mod report;

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::restrictions::Listed;
use quorate_policy::{
    chain::Address,
    document::restriction::{BlockList, MAX_ADDRESSES},
    id::RuleId,
    records::RestrictionStorage,
};
use serde_json::json;

use super::{
    restriction::{PolicySession, RestrictionDocument, quoted},
    tighten,
};
use crate::{
    args::defence::{BlocklistCommand, ImportArgs},
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
};

pub(in crate::verbs) async fn run(
    context: &Context,
    command: &BlocklistCommand,
) -> Result<Reply, Fail> {
    match command {
        BlocklistCommand::Import(with_state) => import(context, &with_state.args).await,
        BlocklistCommand::List(args) => {
            let all = context.connect("client").await?.restrictions().await?;
            let Some(name) = &args.name else {
                return Ok(list(&all));
            };
            let addresses = addresses(&existing_parts(&all, name)?);
            let lines: Vec<String> = addresses.iter().map(Address::to_string).collect();
            let json = json!({"name": name.as_str(), "addresses": lines});
            Ok(Reply::new(lines.join("\n"), json))
        }
        BlocklistCommand::Remove(args) => {
            let session = PolicySession::open(context).await?;
            let all = session.client.restrictions().await?;
            let parts = existing_parts(&all, &args.name)?;
            tighten::lift(&session, &parts, &BTreeSet::new(), &args.draft)
        }
    }
}

fn parts<'a>(all: &'a [Listed], name: &RuleId) -> Vec<&'a Listed> {
    let is_part =
        |part: &&Listed| part.restriction.block_list().is_some_and(|list| list.name == *name);
    all.iter().filter(is_part).collect()
}

/// Like [`parts`], but fails if there are none.
fn existing_parts<'a>(all: &'a [Listed], name: &RuleId) -> Result<Vec<&'a Listed>, Fail> {
    let parts = parts(all, name);
    if parts.is_empty() {
        return Err(Fail::invalid(format_args!("no block list {name} is in force"))
            .hint("`quorate policy blocklist list` shows the active lists"));
    }
    Ok(parts)
}

fn addresses(parts: &[&Listed]) -> BTreeSet<Address> {
    let lists = parts.iter().filter_map(|part| part.restriction.block_list());
    lists.flat_map(|list| list.addresses.iter().copied()).collect()
}

/// One row for each list, source and date.
fn list(all: &[Listed]) -> Reply {
    let mut rows: BTreeMap<(&RuleId, &str, &str), (usize, Vec<String>)> = BTreeMap::new();
    for Listed { restriction, .. } in all {
        if let Some(BlockList { name, source, date, addresses, .. }) = restriction.block_list() {
            let (count, records) = rows.entry((name, date, source)).or_default();
            *count = count.saturating_add(addresses.len());
            records.push(restriction.record.to_string());
        }
    }

    let mut human = String::new();
    let mut objects = Vec::new();
    for ((name, date, source), (count, records)) in rows {
        human.push_str(&format!("{name}  {date}  {count} addresses from {source:?}\n"));
        objects.push(json!({
            "name": name.as_str(), "source": source, "date": date, "addresses": count, "records": records,
        }));
    }
    if objects.is_empty() {
        human.push_str("no block list is in force");
    }
    Reply::new(human, json!({"lists": objects}))
}

async fn import(context: &Context, args: &ImportArgs) -> Result<Reply, Fail> {
    let found = file::read(&args.file, args.column.as_deref(), args.comments.as_deref())?;
    report::check(&args.file, &found, args.skip_invalid)?;
    let session = PolicySession::for_restriction(context, &args.order).await?;
    let all = session.client.restrictions().await?;

    // Consider only this signer's entries: another signer's may be lifted independently.
    let signer = args.order.guardian.as_ref();
    let guardian = signer.and_then(|name| session.policy.document.guardian(name.as_str()));
    let guardian = guardian.map(|guardian| &guardian.id);
    let own: Vec<Listed> =
        all.into_iter().filter(|listed| listed.guardian.as_ref() == guardian).collect();
    let before = parts(&own, &args.name);
    let listed = addresses(&before);

    let new: Vec<Address> = found.addresses.difference(&listed).copied().collect();
    let drafts =
        new.chunks(MAX_ADDRESSES).map(|part| session.draft(&args.order, &measure(args, part)));
    let mut drafts: Vec<RestrictionDocument> = drafts.collect::<Result<_, _>>()?;
    if !drafts.is_empty() {
        // If the files are only written, their signer is not known yet.
        check_quota(if signer.is_some() { &own } else { &[] }, &drafts)?;
    }
    // Re-sign existing parts: a node that missed one, which too few nodes accepted, needs a fresh
    // consent.
    drafts.extend(before.into_iter().map(RestrictionDocument::resubmission));

    let reply = session.sign_and_submit(context, &args.order, &drafts).await?;
    let name = &args.name;
    let total = found.addresses.len();
    let stay = listed.difference(&found.addresses).count();
    let summary =
        format!("{} has {total} addresses; {} are new on {name}", args.file.display(), new.len());
    let mut reply = report::add_to(reply.line(&summary), &args.file, &found);
    if stay > 0 {
        reply = reply.line(&format!(
            "{stay} addresses of {name} are not in this file and stay blocked: to unblock them, import the file under a new name and remove the old list"
        ));
    }
    Ok(reply
        .field("addresses", total.into())
        .field("new", new.len().into())
        .field("not_in_file", stay.into()))
}

fn measure(args: &ImportArgs, addresses: &[Address]) -> String {
    let lines: String = addresses.iter().map(|address| format!("{address}\n")).collect();
    format!(
        "\n[blocklist]\nname = \"{}\"\nsource = {}\ndate = {}\naddresses = '''\n{lines}'''\n",
        args.name,
        quoted(&args.source),
        quoted(&args.date)
    )
}

/// Checks the signer's restriction quota first, so that a list is never partly imported.
fn check_quota(own: &[Listed], drafts: &[RestrictionDocument]) -> Result<(), Fail> {
    let new =
        drafts.iter().map(|draft| RestrictionStorage::of(&draft.restriction, draft.bytes.len()));
    let taken = own
        .iter()
        .map(|listed| listed.takes)
        .chain(new)
        .fold(RestrictionStorage::default(), RestrictionStorage::and);
    taken.check().map_err(|error| {
        Fail::new(Exit::Denied, format_args!("nothing was imported: {error}"))
            .hint("`quorate policy blocklist remove` drafts a policy that frees quota; each guardian has its own quota")
    })
}
