//! `quorate blocklist`. A list is all restrictions in force that carry its name.

mod file;

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::restrictions::Listed;
use quorate_policy::{
    chain::Address,
    document::restriction::{BlockList, MAX_ADDRESSES},
    id::RuleId,
    records::Room,
};
use serde_json::{Value, json};

use self::file::Remark;
use super::{
    restriction::{Session, Text, quoted},
    tighten,
};
use crate::{
    args::{
        defence::{BlocklistCommand, ImportArgs},
        offline::WithState,
    },
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
};

/// Of the lines that keep a file from being imported, so many are named.
const MAX_NAMED: usize = 20;

pub(in crate::verbs) async fn run(
    context: &Context,
    verb: &BlocklistCommand,
) -> Result<Reply, Fail> {
    match verb {
        BlocklistCommand::Import(WithState { args, .. }) => import(context, args).await,
        BlocklistCommand::List(args) => {
            let all = context.connect("client").await?.restrictions().await?;
            let Some(name) = &args.name else {
                return Ok(list(&all));
            };
            let addresses = addresses(known(&all, name)?);
            let lines: Vec<String> = addresses.iter().map(Address::to_string).collect();
            let json = json!({"name": name.as_str(), "addresses": lines});
            Ok(Reply::new(lines.join("\n"), json))
        }
        BlocklistCommand::Remove(args) => {
            let session = Session::open(context).await?;
            let all = session.client.restrictions().await?;
            tighten::lift(&session, &known(&all, &args.name)?, &BTreeSet::new(), &args.draft)
        }
    }
}

fn parts<'a>(all: &'a [Listed], name: &RuleId) -> Vec<&'a Listed> {
    let is_part = |one: &&Listed| one.restriction.block_list().is_some_and(|it| it.name == *name);
    all.iter().filter(is_part).collect()
}

fn known<'a>(all: &'a [Listed], name: &RuleId) -> Result<Vec<&'a Listed>, Fail> {
    let parts = Some(parts(all, name)).filter(|parts| !parts.is_empty());
    parts.ok_or_else(|| {
        Fail::invalid(format_args!("no block list {name} is in force"))
            .hint("`quorate blocklist list` shows those that are")
    })
}

fn addresses(parts: Vec<&Listed>) -> BTreeSet<Address> {
    let lists = parts.into_iter().filter_map(|it| it.restriction.block_list());
    lists.flat_map(|it| it.addresses.iter().copied()).collect()
}

/// One row for each list, source and date.
fn list(all: &[Listed]) -> Reply {
    let mut rows: BTreeMap<(&RuleId, &str, &str), (usize, Vec<String>)> = BTreeMap::new();
    for it in all.iter().map(|one| &one.restriction) {
        if let Some(BlockList { name, source, date, addresses, .. }) = it.block_list() {
            let (count, records) = rows.entry((name, date, source)).or_default();
            *count = count.saturating_add(addresses.len());
            records.push(it.record.to_string());
        }
    }
    let (mut human, mut objects) = (String::new(), Vec::new());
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
    let found = file::read(&args.file, args.column.as_deref())?;
    let file = args.file.display();
    let place = |it: &Remark| format!("{file}:{}: {}", it.line, printable(&it.text));
    if !found.invalid.is_empty() && (!args.skip_invalid || found.addresses.is_empty()) {
        let named: Vec<String> = found.invalid.iter().take(MAX_NAMED).map(place).collect();
        let message = format!(
            "{} lines have no Bitcoin, Ethereum or Solana address, so nothing is imported:\n{}",
            found.invalid.len(),
            named.join("\n")
        );
        return Err(Fail::invalid(message).hint(if found.addresses.is_empty() {
            "the file must have one address on each line, or be CSV with a column of them"
        } else {
            "correct them, or have the rest imported and all of them named with --skip-invalid"
        }));
    }
    if found.addresses.is_empty() {
        return Err(Fail::invalid(format_args!("{file} has no address")));
    }
    let session = Session::for_order(context, &args.order).await?;
    let all = session.client.restrictions().await?;
    // What another signer has listed may be lifted without this one's list.
    let signer = args.order.guardian.as_ref();
    let guardian = signer.and_then(|name| session.policy.guardian(name.as_str()));
    let guardian = guardian.map(|guardian| &guardian.id);
    let own: Vec<Listed> =
        all.into_iter().filter(|one| one.guardian.as_ref() == guardian).collect();
    let before = parts(&own, &args.name);
    let listed = addresses(before.clone());
    let new: Vec<Address> = found.addresses.difference(&listed).copied().collect();
    let texts =
        new.chunks(MAX_ADDRESSES).map(|part| session.write(&args.order, &measure(args, part)));
    let mut texts: Vec<Text> = texts.collect::<Result<_, _>>()?;
    if !texts.is_empty() {
        // Who signs what is only written is not known here.
        check_room(if signer.is_some() { &own } else { &[] }, &texts)?;
    }
    // A node that was away when too few took a part accepts it only with a fresh consent.
    texts.extend(before.into_iter().map(Text::again));

    let mut reply = session.order(&args.order, &texts).await?;
    let (total, stay) = (found.addresses.len(), listed.difference(&found.addresses).count());
    let mut lines =
        vec![format!("{file} has {total} addresses; {} are new on {}", new.len(), args.name)];
    lines.extend(found.heading.iter().map(|it| format!("heading  {}", place(it))));
    lines.extend(found.invalid.iter().map(|it| format!("skipped  {}", place(it))));
    lines.extend(found.doubtful.iter().map(|it| {
        format!(
            "doubtful {} is listed as it stands, but its checksum is wrong: ask the source",
            place(it)
        )
    }));
    if stay > 0 {
        lines.push(format!(
            "{stay} addresses of {} are not in this file and stay blocked: import it under a new name and remove the old list to free them",
            args.name
        ));
    }
    reply = reply.line(&lines.join("\n"));
    let objects = |all: &[Remark]| {
        Value::from_iter(all.iter().map(|it| json!({"line": it.line, "text": it.text})))
    };
    Ok(reply
        .field("addresses", total.into())
        .field("new", new.len().into())
        .field("not_in_file", stay.into())
        .field("heading", found.heading.map(|it| it.line).into())
        .field("skipped", objects(&found.invalid))
        .field("doubtful", objects(&found.doubtful)))
}

fn measure(args: &ImportArgs, addresses: &[Address]) -> String {
    let lines: String = addresses.iter().map(|one| format!("{one}\n")).collect();
    format!(
        "\n[blocklist]\nname = \"{}\"\nsource = {}\ndate = {}\naddresses = '''\n{lines}'''\n",
        args.name,
        quoted(&args.source),
        quoted(&args.date)
    )
}

/// So that a list is not imported by half.
fn check_room(own: &[Listed], texts: &[Text]) -> Result<(), Fail> {
    let new = texts.iter().map(|text| Room::of(&text.restriction, text.bytes.len()));
    let taken = own.iter().map(|one| one.takes).chain(new).fold(Room::default(), Room::and);
    taken.check().map_err(|error| {
        Fail::new(Exit::Denied, format_args!("nothing is imported: {error}"))
            .hint("`quorate blocklist remove` drafts the policy that makes room; each guardian has room of its own")
    })
}
