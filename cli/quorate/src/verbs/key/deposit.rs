//! `quorate key address --wallet`: prints the main address and the deposit addresses of a wallet.

use std::{num::NonZero, thread};

use quorate_client::DepositAddresses;
use quorate_policy::document::children::children_of;
use quorate_proto::keys::DerivationPath;
use serde_json::{Value, json};

use super::{WalletKey, addresses::check_source};
use crate::{
    args::KeyAddressArgs,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::{cluster::funding::withheld, transfer::active_policy_and_hash},
};

const DEFAULT_COUNT: u32 = 20;

pub(in crate::verbs) async fn list(
    context: &Context,
    args: &KeyAddressArgs,
) -> Result<Reply, Fail> {
    let id = args.wallet.as_ref().ok_or_else(|| Fail::new(Exit::Usage, "--wallet is missing"))?;
    let client = context.connect("operator").await?;
    let (document, hash) = active_policy_and_hash(&client).await?;
    let wallet = document.wallets().get(id).ok_or_else(|| {
        Fail::invalid(format_args!("the active policy has no wallet {id}"))
            .hint("`quorate wallet list` lists the wallets")
    })?;
    let funding = check_source(context, &client, args, Some(hash)).await?;
    let WalletKey { key, main_address: main } =
        WalletKey::find(&funding, &client.keys().await?, wallet)?;

    let chain = wallet.chain.to_string();
    let json = json!({
        "wallet": id.as_str(), "chain": chain, "key_id": hex::encode(wallet.key_id),
        "confirmed": true, "main_address": main, "fit_for_funds": funding.is_fit,
    });

    let Some(range) = children_of(&document, id) else {
        // A caller that asks for a list must not take the main address for a deposit address.
        if args.csv || args.first.is_some() || args.count.is_some() {
            return Err(Fail::invalid(format_args!("wallet {id} has no deposit addresses"))
                .hint("add a range such as children = \"m/1/*\" with `quorate policy edit`"));
        }
        let path = DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?;
        return Ok(Reply::new(format!("{main}  {path}  {chain}"), json));
    };

    let parent_path = DerivationPath::new(range.parent()).map_err(Fail::invalid)?;
    let parent = key.child(&parent_path)?;
    let scheme = key.scheme();
    let deposits = DepositAddresses::new(key, &chain, &range.to_string())?;

    let (start, end) = range.indices().into_inner();
    let first = args.first.unwrap_or(start);
    // Refuses a first index outside the range; the end of the range only shortens the list.
    deposits.address(first)?;
    let count = args.count.unwrap_or(DEFAULT_COUNT);
    let mut indices: Vec<u32> =
        (first..first.saturating_add(count)).filter(|index| *index <= end).collect();

    let last_watched = client.last_watched_index(id.as_str()).await?;
    let exit = match last_watched {
        Some(last) => drop_unwatched(context, args, &mut indices, last)?,
        None => Exit::Done,
    };

    let rows = indices.iter().zip(derive_all(&deposits, &indices)?);
    let rows = rows.filter_map(|(index, address)| {
        Some((index, address, DerivationPath::new(range.path_of(*index)?).ok()?))
    });

    if context.output.is_json() {
        let rows = rows.map(
            |(index, address, path)| json!({"index": index, "address": address, "path": path.to_string()}),
        );
        let mut deposit_key = json!({
            "chain": chain, "scheme": scheme, "public_key": hex::encode(parent.public_key()),
            "chain_code": hex::encode(parent.chain_code()), "first": start, "last": end,
        });
        let mut key_field = "deposit_key";
        if let Some(fields) = deposit_key.as_object_mut()
            && !range.suffix().is_empty()
        {
            fields.insert("suffix".to_owned(), range.suffix().into());
            // A program that ignores the suffix must get no key, or it would derive wrong addresses.
            key_field = "suffixed_deposit_key";
        }
        return Ok(Reply::new("", json)
            .field("children", range.to_string().into())
            .field(key_field, deposit_key)
            .field("last_watched_index", last_watched.into())
            .field("addresses", rows.collect())
            .exit(exit));
    }

    // On standard error, so that standard output holds only the list.
    context.output.note(&format!("wallet {id} on {chain}: main address {main}, children {range}"));
    let text: String = if args.csv {
        let rows = rows.map(|(index, address, path)| format!("{index},{address},{path}\n"));
        ["index,address,path\n".to_owned()].into_iter().chain(rows).collect()
    } else {
        rows.map(|(_, address, path)| format!("{address}  {path}  {chain}\n")).collect()
    };
    Ok(Reply::new(text, Value::Null).exit(exit))
}

/// Removes the indices after the `last` that the watcher covers, and returns the exit code.
fn drop_unwatched(
    context: &Context,
    args: &KeyAddressArgs,
    indices: &mut Vec<u32>,
    last: u32,
) -> Result<Exit, Fail> {
    if indices.iter().all(|index| *index <= last) {
        return Ok(Exit::Done);
    }
    indices.retain(|index| *index <= last);

    let message = format!("a deposit beyond index {last} would not be credited");
    let fail = Fail::new(Exit::Unavailable, message)
        .hint("hand out consecutive indices, or raise the watcher's watch.lookahead");
    if indices.is_empty() {
        return Err(fail);
    }
    // The default count is no promise.
    if args.count.is_none() {
        return Ok(Exit::Done);
    }
    context.output.must_see(&format!("the list is incomplete: {}", withheld(&fail)));
    Ok(fail.exit)
}

/// Derives the addresses in order, on all processors.
fn derive_all(deposits: &DepositAddresses, indices: &[u32]) -> Result<Vec<String>, Fail> {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let derive = |part: &[u32]| -> Result<Vec<String>, Fail> {
        part.iter().map(|index| Ok(deposits.address(*index)?)).collect()
    };
    thread::scope(|scope| {
        let parts = indices.chunks(indices.len().div_ceil(threads).max(1));
        let workers: Vec<_> = parts.map(|part| scope.spawn(move || derive(part))).collect();
        let mut addresses = Vec::with_capacity(indices.len());
        for worker in workers {
            addresses
                .extend(worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(addresses)
    })
}
