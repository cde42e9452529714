//! `quorate address add` and `quorate address import`.

use std::{collections::BTreeSet, path::Path};

use quorate_formats::{
    address_book::{
        entry::{EntryFields, read_address, read_recipients},
        import::read_entries,
    },
    message::LineNote,
};
use quorate_node_cli::{clock::now_ms, interrupt};
use quorate_policy::{
    document::{
        address_book::{
            entry::AddressListEntry,
            record::{Addition, Header},
        },
        address_list::AddressList,
    },
    records::{RecordId, addresses::AddressRecord},
};
use serde_json::{Value, json};

use super::{Session, invalid_field, list_named};
use crate::{
    args::address::{AddArgs, AdditionArgs, ImportArgs},
    bounded,
    context::Context,
    disk,
    fail::Fail,
    output::{Reply, shell_word},
    verbs::{policy::addition_summary, proposal},
};

/// The maximum number of skipped lines that are printed. `--json` has all.
const MAX_PRINTED: usize = 20;

/// Connects. If the additions are to be proposed, first checks that a signer is given.
async fn open(context: &Context, args: &AdditionArgs) -> Result<Session, Fail> {
    if args.out.is_none() && !args.dry_run {
        args.signer.person()?;
    }
    Session::open(context).await
}

fn list_of<'s>(session: &'s Session, args: &AdditionArgs) -> Result<&'s AddressList, Fail> {
    list_named(&session.policy, args.list.as_deref().unwrap_or_default())
}

/// Returns the list from `--list`, or else the only one that has a chain for the address.
fn list_for<'s>(session: &'s Session, args: &AddArgs) -> Result<&'s AddressList, Fail> {
    let lists = session.policy.address_lists();
    if args.addition.list.is_some() || lists.len() < 2 {
        return list_of(session, &args.addition);
    }
    let address = read_address(&args.address).map_err(invalid_field)?;
    let chain = args.addition.chain.as_deref().unwrap_or_default();
    let fits = |list: &&AddressList| read_recipients(list, &args.address, chain, "").is_ok();
    match Vec::from_iter(lists.values().filter(fits)).as_slice() {
        [only] => Ok(only),
        [] => Err(Fail::invalid(format_args!("no address list has a chain that fits {address}"))
            .hint(
                "check the address and --chain; with --list, the message names that list's chains",
            )),
        several => {
            let ids = Vec::from_iter(several.iter().map(|list| list.id.as_str())).join(", ");
            Err(Fail::invalid(format_args!("{address} fits several address lists: {ids}"))
                .hint("select one with --list"))
        }
    }
}

pub(super) async fn one(context: &Context, args: &AddArgs) -> Result<Reply, Fail> {
    let session = open(context, &args.addition).await?;
    let list = list_for(&session, args)?;
    let fields = EntryFields {
        address: &args.address,
        label: &args.label,
        chain: args.addition.chain.as_deref().unwrap_or_default(),
        assets: &args.addition.asset.join(","),
        tag: args.tag.as_deref().unwrap_or_default(),
    };
    let entry = fields.resolve(&session.policy, list).map_err(invalid_field)?;
    add(context, &session, &args.addition, list, vec![entry]).await
}

pub(super) async fn import(context: &Context, args: &ImportArgs) -> Result<Reply, Fail> {
    let bytes = bounded::read_or_stdin(&args.file, bounded::LIST_FILE)?;
    let session = open(context, &args.addition).await?;
    let list = list_of(&session, &args.addition)?;
    let file = args.file.display();
    let defaults = EntryFields {
        chain: args.addition.chain.as_deref().unwrap_or_default(),
        assets: &args.addition.asset.join(","),
        ..EntryFields::default()
    };
    let import = read_entries(&bytes, &session.policy, list, defaults)
        .map_err(|error| Fail::invalid(format_args!("{file}: {error}")))?;

    for note in import.notes.iter().take(MAX_PRINTED) {
        context.output.must_see(&format!("{file}: {note}"));
    }
    if let Some(more @ 1..) = import.notes.len().checked_sub(MAX_PRINTED) {
        context.output.must_see(&format!("{file}: {more} more notes; --json lists them all"));
    }
    let note = |note: &LineNote| json!({"line": note.line, "message": note.message});
    let notes = import.notes.iter().map(note).collect();
    Ok(add(context, &session, &args.addition, list, import.entries).await?.field("notes", notes))
}

/// Drafts as many additions as the entries need. Returns them with the entries that the list has
/// already.
///
/// The coordinator only chooses among the signer's own entries, and names removals that the signer
/// sees before signing.
async fn draft(
    session: &Session,
    list: &AddressList,
    entries: Vec<AddressListEntry>,
) -> Result<(Vec<Addition>, Vec<AddressListEntry>), Fail> {
    let header = Header::new(&session.policy, list.id.clone(), now_ms()?);
    let whole = Addition { header, policy: session.hash, restores: BTreeSet::new(), entries };
    if session.is_offline {
        return Ok((whole.split(), Vec::new()));
    }

    let mut additions = Vec::new();
    let mut listed = Vec::new();
    for mut part in whole.split() {
        let review = session.client.review_addition(&part.render()).await?;
        let known: BTreeSet<u32> = review.listed.into_iter().collect();
        for (index, entry) in (0..).zip(std::mem::take(&mut part.entries)) {
            if known.contains(&index) { listed.push(entry) } else { part.entries.push(entry) }
        }
        let removals = review.removals.iter().filter_map(|id| id.as_ref().try_into().ok());
        part.restores = removals.map(RecordId::from_bytes).collect();
        if !part.entries.is_empty() {
            additions.extend(part.split());
        }
    }
    Ok((additions, listed))
}

async fn add(
    context: &Context,
    session: &Session,
    args: &AdditionArgs,
    list: &AddressList,
    entries: Vec<AddressListEntry>,
) -> Result<Reply, Fail> {
    let (additions, listed) = draft(session, list, entries).await?;
    let new: usize = additions.iter().map(|addition| addition.entries.len()).sum();
    if !listed.is_empty() {
        let count = listed.len();
        context.output.must_see(&format!("already in list {}, and left out: {count}", list.id));
    }

    let reply = if args.dry_run {
        preview(&additions)
    } else if additions.is_empty() {
        Reply::new("nothing to add", json!({"proposals": [], "complete": true, "next": null}))
    } else if let Some(out) = &args.out {
        write_files(session, out, additions)?
    } else {
        let documents: Vec<Vec<u8>> = additions.iter().map(Addition::render).collect();
        proposal::propose(context, &session.client, &documents, &args.signer).await?
    };
    let listed = listed.iter().map(|entry| entry.recipient.address.to_string());
    Ok(reply.field("new", new.into()).field("already_listed", listed.collect()))
}

fn preview(additions: &[Addition]) -> Reply {
    let entries = additions.iter().flat_map(|addition| &addition.entries);
    let object = |AddressListEntry { recipient, assets, label }: &AddressListEntry| {
        json!({
            "chain": recipient.chain.to_string(), "address": recipient.address.to_string(), "tag": recipient.tag,
            "assets": Value::from_iter(assets.iter().map(ToString::to_string)), "label": label,
        })
    };
    let mut human: String = entries.clone().map(|entry| format!("{entry}\n")).collect();
    for (number, addition) in (1_usize..).zip(additions) {
        human.extend(addition_summary::of(addition).map(|summary| {
            let count = addition.entries.len();
            let summary = summary.join("\n  ");
            format!("addition {number} has {count} entries:\n  {summary}\n")
        }));
    }
    let json = json!({"entries": Value::from_iter(entries.map(object))});
    Reply::new(human + "dry run: nothing was proposed", json)
}

/// Writes the first addition to `out`, the second to `out` with `-2` after its stem, and so on.
fn write_files(session: &Session, out: &Path, additions: Vec<Addition>) -> Result<Reply, Fail> {
    let _whole = interrupt::defer()?;
    let mut lines = Vec::new();
    let mut objects = Vec::new();
    for (number, addition) in (1_usize..).zip(additions) {
        let mut path = out.to_owned();
        if number > 1 {
            let mut name = out.file_stem().unwrap_or_default().to_owned();
            name.push(format!("-{number}"));
            if let Some(extension) = out.extension() {
                name.push(".");
                name.push(extension);
            }
            path.set_file_name(name);
        }

        let record = AddressRecord::Addition(addition);
        disk::write_new(&path, &record.render())?;
        let file = shell_word(&path);
        lines.push(format!(
            "wrote {file}: {}\nhave it signed, then send it:\n  quorate policy sign {file}\n  quorate address submit {file} --statement …",
            record.summary()
        ));
        objects.push(json!({"record": record.id().to_string(), "file": path.to_string_lossy()}));
    }

    if session.is_offline {
        lines.push(
            "not compared with the address book: a recipient that was removed earlier stays removed"
                .to_owned(),
        );
    }
    Ok(Reply::new(lines.join("\n"), json!({"additions": objects})))
}
