//! `quorate wallet add`.

use std::collections::BTreeSet;

use quorate_client::{PublicKey, keys};
use quorate_founding::sample;
use quorate_policy::{
    chain::{Asset, Chain, Kind, implementation},
    document::{Document, Scope, address_list::ListId, relayer::is_top_up_machine, units::Units},
    rule_keys::rule_keys,
};
use quorate_proto::states::{KeyStatus, Stateful as _};
use serde_json::Value;

use super::{
    Draft, change_bound, coin,
    editor::{Editor, NewTable, array, string, strings},
    grants, listed, max_fee, quorums, service,
    spending::{self, Conditions, DAY, DEFAULT_APPROVALS, Payments},
};
use crate::{
    args::change::WalletAddArgs,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
};

pub(in crate::verbs) async fn run(context: &Context, args: &WalletAddArgs) -> Result<Reply, Fail> {
    let mut draft = Draft::open(context, &args.change).await?;
    draft.require_current_schema()?;
    // The commented example would only mislead next to a real wallet.
    draft.text = draft.text.replacen(sample::TEMPLATE, "", 1);
    let name = &args.name;
    if draft.document.wallets().contains_key(name) {
        return Err(Fail::new(Exit::Conflict, format_args!("wallet {name} exists already")).hint(
            "choose another name, or change it with `quorate wallet limit set` or `quorate wallet asset add`",
        ));
    }

    match (implementation(args.chain.family()).decodes_effects(), args.daily_count) {
        (true, None) => {}
        (false, Some(count)) => return add_opaque(context, draft, args, count).await,
        (true, Some(_)) => {
            return Err(Fail::new(Exit::Usage, "--daily-count is only for opaque wallets")
                .hint("pass --daily-limit and --approve-above instead"));
        }
        (false, None) => {
            return Err(Fail::new(Exit::Usage, "no amount is known for an opaque wallet")
                .hint("replace --daily-limit and --approve-above with --daily-count N"));
        }
    }

    // The amounts can be read only once the policy names the coin.
    let (named, coin_note) = coin::name(&draft, args)?.unzip();
    let named = named.as_ref().unwrap_or(&draft);
    let document = &named.document;

    let list = args.list.clone().unwrap_or_else(|| format!("{name}-recipients"));
    let list = (!args.any_recipient).then(|| ListId::parse(&list)).transpose();
    let list = list.map_err(|e| Fail::invalid(format_args!("--list: {e}")))?;
    let to = list.as_ref().map(|list| NewTable::default().with("list", string(list)).inline());

    let units = Units::of_chain(document, args.chain);
    let matches = NewTable::default()
        .with("wallet", string(name))
        .with("kind", string(Kind::Transfer))
        .with("to", to.unwrap_or_else(|| string("any")))
        .with("initiator", initiators(document, args)?);
    let payments = Payments {
        prefix: name.to_string(),
        asset: Asset::Native,
        matches,
        like: Vec::new(),
        large: Conditions::default(),
    };
    let rules = payments.rules(document, &units, &args.spending)?;

    let max_fee = max_fee(&units, args)?;
    let (max_change_index, change_note) = change_bound::choose(args)?.unzip();
    let wallet = NewTable::default()
        .with("id", string(name))
        .with("key_id", string(key_id(context, args).await?))
        .with_optional("path", args.path.as_ref().map(string))
        .with_optional("children", children(args).map(string))
        .with_optional("max_change_index", max_change_index.map(|index| index.to_string()))
        .with("chain", string(args.chain))
        .with("kinds", strings([Kind::Transfer]))
        .with("max_fee", max_fee);

    let edited = named.edit(|editor| {
        editor.add_tables(editor.root(), "wallet", &[wallet])?;
        list.iter().try_for_each(|list| add_list(editor, document, list, args))?;
        editor.add_tables(editor.root(), "rule", &rules)
    })?;
    spending::check((&draft, &edited), name, &args.spending)?;

    let note = match &list {
        Some(list) => format!(
            "wallet {name} pays only addresses in list {list}; once this change is in force, add them with `quorate address add`"
        ),
        None => spending::any_recipient_note(name, &args.spending),
    };
    let gate = document.gate().filter(|gate| !gate.covers(name));
    let unscreened =
        gate.map(|gate| format!("risk gate {} does not screen this wallet", gate.id()));
    let notes = [coin_note, Some(note), change_note, unscreened];
    let mut notes = Vec::from_iter(notes.into_iter().flatten());

    let budgets =
        rule_keys(document).filter(|keys| keys.part == "budget" && keys.wallets.is_some());
    notes.extend(budgets.map(|keys| format!("budget {} does not cover this wallet", keys.id)));

    let edited = service::add_founding_relayer(context, edited, name, &mut notes)?;
    let reply = draft.finish(context, &args.change, edited, notes).await?;
    Ok(reply.field("list", list.as_ref().map(ListId::as_str).into()))
}

/// Adds an opaque wallet, with one rule that asks for approvals of every message.
async fn add_opaque(
    context: &Context,
    draft: Draft,
    args: &WalletAddArgs,
    daily_count: u32,
) -> Result<Reply, Fail> {
    let (name, document) = (&args.name, &draft.document);
    let matches = NewTable::default()
        .with("wallet", string(name))
        .with("initiator", initiators(document, args)?);
    let limit = NewTable::default()
        .with("scope", string(Scope::Wallet.as_str()))
        .with("window", string(DAY))
        .with("count", daily_count);
    let rule = NewTable::default()
        .with("id", string(format_args!("{name}-messages")))
        .with("effect", string("allow"))
        .with("match", matches.inline())
        .with("limits", array([limit.inline()]));
    let rule = Conditions::default().with_flags(document, &args.spending)?.add_to(rule);

    let wallet = NewTable::default()
        .with("id", string(name))
        .with("key_id", string(key_id(context, args).await?))
        .with_optional("path", args.path.as_ref().map(string))
        .with("chain", string(args.chain))
        .with("kinds", strings(implementation(args.chain.family()).info().kinds));

    let edited = draft.edit(|editor| {
        editor.add_tables(editor.root(), "wallet", &[wallet])?;
        editor.add_tables(editor.root(), "rule", &[rule])
    })?;
    quorums::check_added(document, &edited.document)?;

    let note = format!(
        "wallet {name} signs any bytes that its approvers accept: no amount or recipient is verified, and its key can never serve a decoded wallet"
    );
    let reply = draft.finish(context, &args.change, edited, vec![note]).await?;
    Ok(reply.field("list", Value::Null))
}

/// Returns the range of deposit addresses. The default lies where Bitcoin wallets have their
/// receiving addresses, which suits the other chains too.
fn children(args: &WalletAddArgs) -> Option<String> {
    let default = || format!("{}/0/*", args.path.as_deref().unwrap_or("m"));
    let given = args.children.as_ref().map(ToString::to_string);
    given.or_else(|| args.deposit_addresses.then(default))
}

/// Returns the initiators of the new rules. A sweeper can look like a backend, so among several
/// machines the default is only one that already makes payments.
fn initiators(document: &Document, args: &WalletAddArgs) -> Result<String, Fail> {
    let all = || document.machines().keys().filter(|id| !is_top_up_machine(document, id.as_str()));
    let machines = Vec::from_iter(all().filter(|id| !grants::is_sweeper_or_gas(document, id)));
    match (args.initiators.is_empty(), machines.as_slice()) {
        (false, _) => Ok(strings(BTreeSet::from_iter(&args.initiators))),
        (true, [only]) if all().count() == 1 || grants::makes_payments(document, only) => {
            Ok(strings([only]))
        }
        (true, _) => {
            Err(Fail::new(Exit::Usage, "pass --initiator to say who may request payments").hint(
                format_args!(
                    "the policy's machines are: {}; `quorate approver add` adds a backend's key",
                    listed(all())
                ),
            ))
        }
    }
}

fn max_fee(units: &Units<'_>, args: &WalletAddArgs) -> Result<String, Fail> {
    if let Some(written) = &args.max_fee {
        spending::resolve(units, "--max-fee", written, Asset::Native)?;
        return Ok(string(written));
    }
    let Some(default) = max_fee::default_for(args.chain) else {
        return Err(Fail::new(
            Exit::Usage,
            format_args!("--max-fee is required on {}", args.chain),
        )
        .hint("pass about ten times the usual fee of a token transfer on that chain"));
    };
    Ok(spending::coin_amount(units, default))
}

/// Creates the list, or makes an existing one cover the wallet's coin.
fn add_list(
    editor: &mut Editor<'_>,
    document: &Document,
    id: &ListId,
    args: &WalletAddArgs,
) -> Result<(), Fail> {
    let Some(list) = document.address_lists().get(id) else {
        let add = NewTable::default()
            .with("group", string(spending::group(document, &args.spending)?))
            .with("min", args.list_approvals.unwrap_or(DEFAULT_APPROVALS));
        let list = NewTable::default()
            .with("id", string(id))
            .with("chains", strings([args.chain]))
            .with("assets", strings([Asset::Native]))
            .with("add", add.inline())
            .with("delay", string(args.list_delay.unwrap_or(DAY)));
        return editor.add_tables(editor.root(), "address_list", &[list]);
    };

    let differs = args.list_approvals.is_some_and(|min| min != list.add.min)
        || args.list_delay.is_some_and(|delay| delay != list.delay);
    if differs {
        let message = format!("address list {id} exists, with other approvals or another delay");
        return Err(Fail::new(Exit::Conflict, message)
            .hint("omit --list-approvals and --list-delay, or name a new list"));
    }

    let table = editor.root().key("address_list").find(id.as_str());
    if !list.chains.contains(&args.chain) {
        editor.add_value(table.key("chains"), string(args.chain))?;
    }
    if !list.assets.contains(&Asset::Native) {
        editor.add_value(table.key("assets"), string(Asset::Native))?;
    }
    Ok(())
}

/// Returns the key's id in hexadecimal. A name counts only if a threshold of nodes have signed that
/// it belongs to that key, so the coordinator cannot substitute another.
async fn key_id(context: &Context, args: &WalletAddArgs) -> Result<String, Fail> {
    let name = args.from_key.as_deref().unwrap_or_else(|| args.name.as_str());
    if name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(name.to_ascii_lowercase());
    }
    let hint = "`quorate key list` shows the keys; without an approver's or operator's certificate or the coordinator, pass the key's id with --from-key";
    let (key, is_imported) = confirmed_key(context, name, hint).await?;
    check_scheme(name, &key, args.chain)?;
    if is_imported && !implementation(args.chain.family()).decodes_effects() {
        let message = format!("key {name} was imported, so nodes sign no opaque message with it");
        return Err(Fail::invalid(message).hint("generate a new key with `quorate key create`"));
    }
    Ok(hex::encode(key.id()))
}

/// Fetches an active key that a threshold of nodes confirm, by its name or its whole id, and
/// whether it was imported. `hint` follows a failed lookup.
pub(in crate::verbs::policy) async fn confirmed_key(
    context: &Context,
    name: &str,
    hint: &str,
) -> Result<(PublicKey, bool), Fail> {
    let lookup = async {
        let client = context.connect("operator").await?;
        let info = client.key(name).await?;
        Ok::<_, Fail>((keys::confirmed_by(client.cluster(), &info).len(), client, info))
    };
    let (confirmations, client, info) = lookup.await.map_err(|fail| fail.hint(hint))?;
    let threshold = client.cluster().threshold;
    if !info.is(KeyStatus::Active) {
        let state = printable(&info.state);
        return Err(Fail::invalid(format_args!("key {name} is not active: it is {state}")));
    }
    if confirmations < usize::from(threshold) {
        let message =
            format!("only {confirmations} of the {threshold} required nodes confirm key {name}");
        return Err(Fail::new(Exit::Unavailable, message).hint(
            "start the nodes and run the command again; if this persists, suspect the coordinator",
        ));
    }
    Ok((PublicKey::decode(&info.public_package)?, info.imported))
}

fn check_scheme(name: &str, key: &PublicKey, chain: Chain) -> Result<(), Fail> {
    let family = implementation(chain.family());
    let mut schemes = Vec::from_iter(family.info().schemes.iter().map(|scheme| scheme.as_str()));
    // An opaque chain is named after its only scheme.
    schemes.retain(|it| family.decodes_effects() || family.parse_network(it) == Some(chain));
    if schemes.contains(&key.scheme()) {
        return Ok(());
    }
    let message =
        format!("key {name} has the scheme {}, which cannot sign for {chain}", key.scheme());
    let schemes = listed(schemes);
    Err(Fail::invalid(message).hint(format_args!("use a key with one of these schemes: {schemes}")))
}
