//! `quorate address remove`.

use std::{collections::BTreeSet, path::Path};

use quorate_formats::address_book::entry::{read_address, read_recipients};
use quorate_node_cli::interrupt;
use quorate_policy::{
    chain::{Address, Chain},
    document::{
        address_book::{
            entry::Recipient,
            record::{Header, Removal},
        },
        address_list::AddressList,
    },
    pasted::PastedAddress,
    records::addresses::{AddressRecord, EntryState},
    statement::{SignedStatement, Statement, StatementHeader},
};
use quorate_proto::v1;
use serde_json::json;

use super::{Session, invalid_field, list, list_named, submit};
use crate::{
    args::address::RemoveArgs,
    context::Context,
    disk,
    fail::Fail,
    output::{Reply, printable, shell_word},
    people::{self, Signing},
};

/// The maximum number of covered entries that are shown before signing.
const MAX_SHOWN: usize = 20;

/// Finds the entries that the arguments name, in every list and state.
async fn find(
    session: &Session,
    args: &RemoveArgs,
    addresses: &[Address],
) -> Result<Vec<v1::ListedAddress>, Fail> {
    let mut found = Vec::new();
    if session.is_offline {
        return Ok(found);
    }
    let query = |search: &str| v1::AddressQuery { search: search.to_owned(), ..Default::default() };
    for text in addresses.iter().map(Address::to_string) {
        let (entries, _) = list::fetch(&session.client, query(&text), None).await?;
        found.extend(entries.into_iter().filter(|entry| entry.address == text));
    }
    for record in &args.addition {
        let (entries, _) = list::fetch(&session.client, query(&record.to_string()), None).await?;
        found.extend(
            entries.into_iter().filter(|entry| entry.addition.as_ref() == record.as_bytes()),
        );
    }
    Ok(found)
}

/// Returns whether an entry was removed or vetoed.
fn is_gone(entry: &v1::ListedAddress) -> bool {
    matches!(EntryState::parse(&entry.state), Some(EntryState::Removed | EntryState::Vetoed))
}

/// Returns the list from `--list`, or else the only one that has the entries.
fn list_of<'s>(
    session: &'s Session,
    args: &RemoveArgs,
    found: &[v1::ListedAddress],
) -> Result<&'s AddressList, Fail> {
    // Entries that are gone count only when a removal is repeated.
    let is_repeated = found.iter().all(is_gone);
    let entries = found.iter().filter(|entry| is_repeated || !is_gone(entry));
    let lists: BTreeSet<&str> = entries.map(|entry| entry.list.as_str()).collect();
    let only = if lists.len() == 1 { lists.first().copied() } else { None };
    let id = args.list.as_deref().or(only).unwrap_or_default();
    list_named(&session.policy, id)
}

/// Returns the recipients to remove for one address. Those that follow from the arguments are
/// always among them, so a coordinator can hide only entries whose memo `--tag` does not name.
fn recipients(
    args: &RemoveArgs,
    list: &AddressList,
    pasted: &str,
    found: &[&v1::ListedAddress],
) -> Result<BTreeSet<Recipient>, Fail> {
    let address = read_address(pasted).map_err(invalid_field)?;
    let text = address.to_string();
    let listed = found.iter().filter(|entry| entry.address == text).filter_map(|entry| {
        let tag = Some(entry.tag.as_str()).filter(|tag| !tag.is_empty());
        Recipient::new(Chain::parse(&entry.chain).ok()?, address, tag).ok()
    });
    let chain = args.chain.as_deref();
    let tag = args.tag.as_deref();
    let listed: BTreeSet<Recipient> = listed
        .filter(|recipient| tag.is_none_or(|tag| recipient.tag.as_deref() == Some(tag)))
        .collect();

    let named = read_recipients(list, pasted, chain.unwrap_or_default(), tag.unwrap_or_default());
    let has_chain = chain.is_some()
        || PastedAddress::parse(pasted).is_ok_and(|pasted| pasted.chain().is_some());
    let mut all: BTreeSet<Recipient> = match named {
        Ok(named) => named.into_iter().collect(),
        // An inactive entry is on a chain that the list no longer names.
        Err(_) if !has_chain && !listed.is_empty() => BTreeSet::new(),
        Err(error) => return Err(invalid_field(error)),
    };

    let chains: BTreeSet<Chain> = all.iter().map(|recipient| recipient.chain).collect();
    all.extend(
        listed.into_iter().filter(|recipient| !has_chain || chains.contains(&recipient.chain)),
    );
    Ok(all)
}

fn covers(removal: &Removal, entry: &v1::ListedAddress) -> bool {
    let names = |recipient: &Recipient| {
        recipient.tag.as_deref().unwrap_or_default() == entry.tag
            && recipient.chain.to_string() == entry.chain
            && recipient.address.to_string() == entry.address
    };
    entry.list == removal.header.list.as_str()
        && (removal.additions.iter().any(|id| entry.addition.as_ref() == id.as_bytes())
            || removal.recipients.iter().any(names))
}

/// Refuses a target that matches no entry: after a typing error, the real entry would stay.
fn check_listed(
    args: &RemoveArgs,
    removal: &Removal,
    addresses: &[Address],
    covered: &[&v1::ListedAddress],
) -> Result<(), Fail> {
    let known =
        covered.iter().flat_map(|entry| [entry.address.clone(), hex::encode(&entry.addition)]);
    let known: BTreeSet<String> = known.collect();
    let targets = addresses.iter().map(ToString::to_string);
    let mut targets = targets.chain(args.addition.iter().map(ToString::to_string));
    match targets.find(|target| !known.contains(target)) {
        Some(target) if !args.unlisted => Err(Fail::invalid(format_args!(
            "nothing was removed: list {} has no entry for {target}",
            removal.header.list
        ))
        .hint("check it with `quorate address list`, or pass --unlisted to remove it anyway")),
        _ => Ok(()),
    }
}

/// Describes the other places in which the addresses stay allowed.
fn still_allowed(
    session: &Session,
    addresses: &[Address],
    others: &[&v1::ListedAddress],
) -> Vec<String> {
    let in_book = others.iter().filter(|entry| !is_gone(entry)).map(|entry| {
        printable(&format!("{} stays in list {} on {}", entry.address, entry.list, entry.chain))
    });
    let in_policy =
        session.policy.addresses().iter().filter(|listed| addresses.contains(&listed.to));
    let in_policy = in_policy.map(|listed| {
        format!(
            "{} stays an [[address]] of the policy; `quorate tighten deny --to` blocks it",
            listed.to
        )
    });
    in_book.chain(in_policy).collect()
}

pub(super) async fn run(context: &Context, args: &RemoveArgs) -> Result<Reply, Fail> {
    // Fail early if no signer is given.
    args.signer.person()?;
    let addresses = args.addresses.iter().map(|text| read_address(text).map_err(invalid_field));
    let addresses: Vec<Address> = addresses.collect::<Result<_, _>>()?;
    let session = Session::open(context).await?;
    let found = find(&session, args, &addresses).await?;
    let list = list_of(&session, args, &found)?;
    let in_list: Vec<_> = found.iter().filter(|entry| entry.list == list.id.as_str()).collect();

    // `draft` below replaces the time 0 with that of the statement.
    let mut removal = Removal {
        header: Header::new(&session.policy, list.id.clone(), 0),
        additions: args.addition.iter().copied().collect(),
        recipients: BTreeSet::new(),
    };
    for pasted in &args.addresses {
        removal.recipients.extend(recipients(args, list, pasted, &in_list)?);
    }

    let (covered, others): (Vec<_>, Vec<_>) =
        found.iter().partition(|entry| covers(&removal, entry));
    let mut warnings = still_allowed(&session, &addresses, &others);
    if !session.is_offline {
        check_listed(args, &removal, &addresses, &covered)?;
    } else if args.tag.is_none() && !addresses.is_empty() {
        warnings.push("entries with a memo stay, unless --tag names it".to_owned());
    }

    // It has its statement's date and nonce, so that both runs with --ssh-body build the same one.
    let draft = |common: &StatementHeader| {
        let header = Header::new(&session.policy, list.id.clone(), common.issued_ms);
        AddressRecord::Removal(Removal { header, ..removal.clone() }.with_nonce(common.nonce))
    };

    let output = context.output;
    output.must_see("You are about to sign a removal. It takes effect immediately:");
    output.must_read(&AddressRecord::Removal(removal.clone()).describe());
    for entry in covered.iter().take(MAX_SHOWN) {
        output.must_see(&format!("covers     {}", list::line(entry).trim_end()));
    }
    for warning in &warnings {
        output.must_see(&format!("warning    {warning}"));
    }

    let consent = |common: StatementHeader| Statement::Policy(draft(&common).consent(common));
    let check = |statement: &Statement| {
        if *statement != consent(statement.common().clone()) {
            return Err(Fail::invalid("the signed body is not for this removal"));
        }
        Ok(())
    };
    let signing =
        args.signer.sign(context, session.client.cluster_id(), |header| Ok(consent(header)), check);
    let Signing::Done(signed) = signing.await? else {
        return Ok(args.signer.written());
    };

    let record = draft(signed.statement().common());
    let reply = match &args.out {
        Some(out) => write_files(out, &record, &signed)?,
        None => submit(&session.client, &record, &[*signed]).await?,
    };
    Ok(reply.field("warnings", warnings.into()))
}

fn write_files(
    out: &Path,
    record: &AddressRecord,
    signed: &SignedStatement,
) -> Result<Reply, Fail> {
    let _whole = interrupt::defer()?;
    let statement = out.with_extension(format!("{}.statement", signed.person()));
    disk::write_new(out, &record.render())?;
    people::write_statement(&statement, signed)?;
    let files = format!("{} --statement {}", shell_word(out), shell_word(&statement));
    let human = format!(
        "wrote {}: {}\nit is not in force yet; next:\n  quorate address submit {files}\nor, on each node's host:\n  quorate node order {files} --config node.toml",
        out.display(),
        record.summary()
    );
    let json = json!({
        "record": record.id().to_string(), "file": out.to_string_lossy(), "statement": statement.to_string_lossy(),
    });
    Ok(Reply::new(human, json))
}
