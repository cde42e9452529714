//! `quorate wallet allowance`: lists and revokes the allowances of EVM wallets, as the chain has them.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use quorate_chain_access::evm::{Allowance, AllowanceList, Allowances};
use quorate_chain_common::initiator::Initiator;
use quorate_client::admin::Wallet;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Chain, token_at},
    document::{
        Document,
        units::format::{format_amount, network_unit},
    },
    pasted::{PastedAddress, trim},
    time::format_utc,
};
use quorate_watcher::Revoke as _;
use serde_json::{Value, json};

use super::transfer::{active_policy, open_initiator};
use crate::{
    args::allowance::{
        AllowanceCommand, AllowanceListArgs, AllowanceRevokeArgs, AllowanceSearchArgs,
    },
    context::Context,
    endpoints,
    fail::Fail,
    output::{Progress, Reply},
};

pub(super) async fn run(context: &Context, command: AllowanceCommand) -> Result<Reply, Fail> {
    match command {
        AllowanceCommand::List(args) => list(context, &args).await,
        AllowanceCommand::Revoke(args) => revoke(context, &args).await,
    }
}

fn evm_chain(wallet: &Wallet) -> Result<Chain, Fail> {
    match Chain::parse(&wallet.chain) {
        Ok(chain @ Chain::Ethereum(_)) => Ok(chain),
        _ => Err(Fail::invalid(format_args!("wallet {} is not on an EVM chain", wallet.id))
            .hint("name a wallet of Ethereum or another EVM chain")),
    }
}

/// Prepares one search for those of the wallets that are on a chain.
fn open(chain: Chain, wallets: &[Wallet], args: &AllowanceSearchArgs) -> Result<Allowances, Fail> {
    let chains = wallets.iter().map(evm_chain).collect::<Result<_, _>>()?;
    let access = endpoints::open(&args.endpoints, &chains)?;
    Allowances::open(chain, wallets, &access, args.from_block).map_err(endpoints::failure)
}

async fn search(
    context: &Context,
    source: &mut Allowances,
    policy: &Document,
    wallet: &Wallet,
) -> Result<AllowanceList, Fail> {
    let spinner = Progress::spinner(context.output, &wallet.id);
    let progress =
        |block, last| spinner.message(&format!("{}: block {block} of {last}", wallet.id));
    source.list(wallet, policy, &progress).await.map_err(endpoints::failure)
}

/// Returns an allowance as a line and as a JSON object.
fn describe(policy: &Document, chain: Chain, allowance: &Allowance) -> (String, Value) {
    let Allowance { standard, token, spender, amount, expires_ms, is_known, .. } = allowance;
    let asset = token_at(*token);
    let amount_text = match asset {
        Some(asset) if *amount != Amount::MAX => format_amount(policy, chain, asset, *amount),
        _ => match asset.and_then(|asset| network_unit(policy, chain, asset)) {
            Some((name, _)) => format!("unlimited {name}"),
            None => format!("all of {token}"),
        },
    };
    let until = expires_ms.map(|ms| format!(", until {}", format_utc(ms))).unwrap_or_default();
    let warning = if *is_known { "" } else { "; the token is not in the policy and may be spam" };
    let line = format!("{:8}  {spender} can take {amount_text}{until}{warning}", standard.as_str());
    let object = json!({
        "standard": standard.as_str(), "token": token.to_string(), "spender": spender.to_string(),
        "amount": amount.to_string(), "amount_text": amount_text, "expires_ms": expires_ms,
        "known_token": is_known,
    });
    (line, object)
}

async fn list(context: &Context, args: &AllowanceListArgs) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let policy = active_policy(&client).await?;
    let mut wallets = Vec::new();
    for id in &args.wallets {
        wallets.push(client.confirmed_wallet(id).await?);
    }
    if wallets.is_empty() {
        wallets = client.wallets().await?;
        wallets.retain(|wallet| evm_chain(wallet).is_ok() && !wallet.address.is_empty());
    }

    let mut sources = BTreeMap::new();
    let mut lines = Vec::new();
    let mut objects = Vec::new();
    for wallet in &wallets {
        let chain = evm_chain(wallet)?;
        let Wallet { id, address, .. } = wallet;
        let source = match sources.entry(chain) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(open(chain, &wallets, &args.search)?),
        };
        let found = search(context, source, &policy, wallet).await?;

        let (descriptions, allowances): (Vec<_>, Vec<_>) =
            found.allowances.iter().map(|allowance| describe(&policy, chain, allowance)).unzip();
        let summary = if descriptions.is_empty() { " no allowances" } else { "" };
        lines.push(format!("{id} ({address}) at block {}:{summary}", found.block));
        lines.extend(descriptions.iter().map(|line| format!("  {line}")));
        if found.omitted > 0 {
            lines.push("  further allowances of unknown tokens were not read".to_owned());
        }
        objects.push(json!({
            "wallet": id, "chain": wallet.chain, "address": address, "block": found.block,
            "allowances": allowances, "omitted": found.omitted,
        }));
    }

    let human =
        if lines.is_empty() { "the policy has no EVM wallet".into() } else { lines.join("\n") };
    Ok(Reply::new(human, json!({"wallets": objects})))
}

/// Parses an address in any case. A wrong one matches no allowance, so it needs no checksum.
fn address(flag: &str, text: Option<&str>, chain: Chain) -> Result<Option<Address>, Fail> {
    let parse = |text: &str| {
        if let Ok(bytes) = trim(text).parse::<alloy_primitives::Address>() {
            return Ok(Address::Ethereum(bytes.into_array()));
        }
        PastedAddress::parse(text)
            .and_then(|pasted| pasted.recipient(chain, None))
            .map_err(|cause| Fail::invalid(format_args!("{flag} {cause}")))
    };
    text.map(parse).transpose()
}

async fn revoke(context: &Context, args: &AllowanceRevokeArgs) -> Result<Reply, Fail> {
    let (id, key) = open_initiator(context, &args.initiator)?;
    let initiator = Initiator { id, key };
    let client = context.connect("client").await?;
    let policy = active_policy(&client).await?;
    let wallet = client.reported_wallet(&args.wallet).await?;
    let chain = evm_chain(&wallet)?;
    let spender = address("--spender", args.spender.as_deref(), chain)?;
    let token = address("--token", args.token.as_deref(), chain)?;

    let mut source = open(chain, std::slice::from_ref(&wallet), &args.search)?;
    let found = search(context, &mut source, &policy, &wallet).await?;

    let matches = |allowance: &&Allowance| {
        (args.all || spender.is_none_or(|spender| spender == allowance.spender))
            && token.is_none_or(|token| token == allowance.token)
    };
    // Revoking the allowance of a spam token only pays for the code of its author.
    let (selected, skipped): (Vec<_>, Vec<_>) = found
        .allowances
        .iter()
        .filter(matches)
        .partition(|allowance| allowance.is_known || token.is_some());

    let mut objects = Vec::new();
    let patience = Duration::from_secs(args.wait);
    for allowance in selected {
        let (line, object) = describe(&policy, chain, allowance);
        let spinner = Progress::spinner(context.output, &line);
        let sent = source.revoke(&client, &policy, &initiator, allowance, patience).await;
        let (request, hash) = sent.map_err(endpoints::failure)?;
        drop(spinner);
        context.output.say(&format!("{line}\n  revocation sent: transaction {hash}"));
        let reply = Reply::new("", object).field("request_id", request.to_string().into());
        objects.push(reply.field("transaction_hash", hash.into()).into_json());
    }

    let mut human = match objects.len() {
        0 => "no allowance matches; nothing was sent".to_owned(),
        _ => "`quorate wallet allowance list` shows the result once the transactions are mined"
            .to_owned(),
    };
    for allowance in &skipped {
        human.push_str(&format!(
            "\nskipped unknown token {}; name it with --token",
            allowance.token
        ));
    }
    Ok(Reply::new(human, json!({"revoked": objects, "skipped": skipped.len()})))
}
