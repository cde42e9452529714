//! `quorate address list`.

use quorate_client::Client;
use quorate_formats::address_book::{entry::search_text, import::write_entries};
use quorate_policy::records::addresses::EntryState;
use quorate_policy::{records::addresses::MAX_BOOK_ENTRIES, time::format_utc};
use quorate_proto::v1;
use serde_json::{Value, json};

use crate::{
    args::address::ListArgs,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
};

/// An upper bound on a valid listing. It allows for entries that were removed.
const MAX_LISTED: usize = 10 * MAX_BOOK_ENTRIES;

/// Fetches the pages of a query, up to `limit` entries. Returns them with the number of all matches.
pub(in crate::verbs) async fn fetch(
    client: &Client,
    mut query: v1::AddressQuery,
    limit: Option<u32>,
) -> Result<(Vec<v1::ListedAddress>, u64), Fail> {
    query.limit = limit.unwrap_or(u32::MAX);
    let most = usize::try_from(query.limit).unwrap_or(usize::MAX);
    let mut entries = Vec::new();
    loop {
        let page = client.addresses(query.clone()).await?;
        let is_stuck = page.entries.is_empty();
        entries.extend(page.entries);
        if page.next_cursor.is_empty() || entries.len() >= most {
            entries.truncate(most);
            return Ok((entries, page.total));
        }
        if is_stuck || entries.len() > MAX_LISTED {
            return Err(Fail::new(Exit::Security, "the coordinator's address list does not end")
                .hint("narrow the search, and tell the coordinator's operator"));
        }
        query.cursor = page.next_cursor;
    }
}

pub(super) async fn run(context: &Context, args: &ListArgs) -> Result<Reply, Fail> {
    let is_all = args.state.iter().any(|state| state == "all");
    let query = v1::AddressQuery {
        list: args.list.clone().unwrap_or_default(),
        chain: args.chain.clone().unwrap_or_default(),
        states: if is_all { Vec::new() } else { args.state.clone() },
        search: search_text(args.search.as_deref().unwrap_or_default()),
        ..Default::default()
    };
    let (entries, total) = fetch(&context.connect("client").await?, query, args.limit).await?;
    if context.output.is_json() {
        let entries = Value::from_iter(entries.iter().map(object));
        return Ok(Reply::new("", json!({"entries": entries, "total": total})));
    }
    let human = if args.format == "csv" {
        write_entries(&entries)
    } else {
        let lines: String = entries.iter().map(line).collect();
        format!("{lines}{} of {total} entries", entries.len())
    };
    Ok(Reply::new(human, Value::Null))
}

/// Formats an entry. The label comes last, so that one written from right to left reorders nothing.
pub(super) fn line(entry: &v1::ListedAddress) -> String {
    let state = match EntryState::parse(&entry.state) {
        Some(EntryState::Waiting) => format!("waiting until {}", format_utc(entry.effective_ms)),
        _ => entry.state.clone(),
    };
    let facts = printable(&format!("{}  {}  {}  {state}", entry.list, entry.chain, entry.address));
    let assets = Vec::from_iter(entry.assets.iter().map(|asset| printable(asset))).join(",");
    let tag = if entry.tag.is_empty() { String::new() } else { format!("  memo {:?}", entry.tag) };
    format!("{facts}  {assets}{tag}  \"{}\"\n", printable(&entry.label))
}

fn object(entry: &v1::ListedAddress) -> Value {
    json!({
        "list": entry.list, "chain": entry.chain, "address": entry.address, "tag": (!entry.tag.is_empty()).then_some(&entry.tag),
        "assets": entry.assets, "label": entry.label, "state": entry.state, "effective_ms": entry.effective_ms,
        "addition": hex::encode(&entry.addition), "signers": entry.signers,
        "removal": (!entry.removal.is_empty()).then(|| hex::encode(&entry.removal)),
    })
}
