//! `quorate wallet asset add`: lets a wallet pay a token as it pays its coin.

use quorate_policy::{
    chain::{Asset, Kind, all_kinds, kind_class, token_at},
    document::{Destinations, Document, Effect, Rule, Wallet, units::Units},
    time::Period,
};

use super::{
    Draft,
    editor::{Editor, NewTable, string, strings},
    grants, listed,
    spending::{self, Conditions, Payments},
};
use crate::{
    args::change::{AssetAddArgs, AssetCommand},
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
};

pub(in crate::verbs) async fn run(
    context: &Context,
    AssetCommand::Add(args): &AssetCommand,
) -> Result<Reply, Fail> {
    let draft = Draft::open(context, &args.change).await?;
    let wallet = draft.wallet(&args.wallet)?;
    let (asset, kind) = token(&draft.document, wallet, args)?;

    // The amounts can be read only once the policy names the token.
    let named = draft.edit(|editor| add_name(editor, &draft.document, wallet, asset, args))?;
    let document = &named.document;

    let mut existing =
        grants::rules_of(document, wallet).filter(|it| grants::moves(it, wallet, asset));
    if let Some(rule) = existing.find(|rule| rule.limits.iter().any(|it| it.asset == Some(asset))) {
        let message =
            format!("wallet {} already pays {}, under rule {}", wallet.id, args.name, rule.id);
        return Err(
            Fail::new(Exit::Conflict, message).hint("`quorate wallet limit set` changes its limit")
        );
    }

    let like = coin_rule(document, wallet, args)?;
    let large = grants::rules_of(document, wallet).filter(|rule| {
        rule.matches.amount_over.is_some() && grants::moves(rule, wallet, Asset::Native)
    });
    let matches = NewTable::default()
        .with("wallet", string(&wallet.id))
        .with("kind", string(kind))
        .with("to", destinations(like))
        .with_optional("initiator", initiators(like));

    let payments = Payments {
        prefix: rule_prefix(wallet, &args.name),
        asset,
        matches,
        like: grants::rules_of(document, wallet)
            .filter(|rule| grants::covers((rule, like), wallet, Asset::Native))
            .collect(),
        large: Conditions::of(document, large),
    };
    let rules =
        payments.rules(document, &Units::of_chain(document, wallet.chain), &args.spending)?;

    let edited = named.edit(|editor| {
        if !wallet.kinds.contains(&kind) {
            let table = editor.root().key("wallet").find(wallet.id.as_str());
            editor.add_value(table.key("kinds"), string(kind))?;
        }
        add_recipients(editor, document, (wallet, like), asset, args)?;
        editor.add_tables(editor.root(), "rule", &rules)
    })?;
    spending::check((&draft, &edited), &wallet.id, &args.spending)?;

    let notes = notes(document, (wallet, like), asset, args);
    let reply = draft.finish(context, &args.change, edited, notes).await?;
    Ok(reply.field("asset", asset.to_string().into()))
}

/// Returns the start of the ids of a wallet's rules for the token with this name.
pub(super) fn rule_prefix(wallet: &Wallet, name: &str) -> String {
    format!("{}-{}", wallet.id, name.to_ascii_lowercase().replace('+', "-"))
}

/// Returns the kind of a token's payments, or `None` for the coin.
pub(super) fn transfer_kind(asset: Asset) -> Option<Kind> {
    let is_payment = |kind| matches!(kind_class(kind), Kind::SplTransfer | Kind::Erc20Transfer);
    all_kinds().find(|kind| is_payment(*kind) && kind.moves(&asset))
}

/// Returns the token and the kind of its transfers.
fn token(document: &Document, wallet: &Wallet, args: &AssetAddArgs) -> Result<(Asset, Kind), Fail> {
    let chain = wallet.chain;
    let asset = match args.token {
        Some(address) => token_at(address)
            .filter(|_| address.is_on(chain))
            .ok_or_else(|| Fail::invalid(format_args!("{address} is not a token on {chain}")))?,
        None => Units::of_chain(document, chain).asset_named(&args.name).map_err(|_| {
            let message = format!("the policy has no token {} on {chain}", printable(&args.name));
            Fail::new(Exit::Usage, message).hint("pass --token and --decimals")
        })?,
    };
    transfer_kind(asset).map(|kind| (asset, kind)).ok_or_else(|| {
        Fail::invalid(format_args!("{} is the coin of {chain}, not a token", args.name))
            .hint("`quorate wallet limit set` changes its limit")
    })
}

/// Adds the `[[asset]]` entry, unless the policy has the same one.
fn add_name(
    editor: &mut Editor<'_>,
    document: &Document,
    wallet: &Wallet,
    asset: Asset,
    args: &AssetAddArgs,
) -> Result<(), Fail> {
    let Some(decimals) = args.decimals else {
        return Ok(());
    };

    match document.assets().iter().find(|it| (it.chain, it.asset) == (wallet.chain, asset)) {
        Some(it) if it.name.eq_ignore_ascii_case(&args.name) && it.decimals == decimals => Ok(()),
        Some(it) => {
            let message =
                format!("the policy names this token {}, with {} decimals", it.name, it.decimals);
            Err(Fail::new(Exit::Conflict, message)
                .hint("use that name, without --token and --decimals"))
        }
        None => {
            let entry = NewTable::default()
                .with("chain", string(wallet.chain))
                .with("asset", string(asset))
                .with("name", string(&args.name))
                .with("decimals", decimals);
            editor.add_tables(editor.root(), "asset", &[entry])
        }
    }
}

/// Returns the rule for the wallet's coin payments that the token's rule copies.
fn coin_rule<'d>(
    document: &'d Document,
    wallet: &Wallet,
    args: &AssetAddArgs,
) -> Result<&'d Rule, Fail> {
    let rules = Vec::from_iter(grants::rules_of(document, wallet).filter(|rule| {
        let matches = &rule.matches;
        grants::moves(rule, wallet, Asset::Native)
            && matches.kinds.as_ref().is_none_or(|kinds| kinds.contains(&Kind::Transfer))
            && matches.amount_over.is_none()
            && !matches.contracts.is_specified()
    }));

    let only = |is_left_out: &dyn Fn(&Rule) -> bool| {
        let mut left = rules.iter().filter(|rule| !is_left_out(rule));
        left.next().filter(|_| left.next().is_none())
    };
    let is_for_top_ups = |rule: &Rule| grants::is_for_top_ups(document, rule);
    let chosen = match &args.like {
        Some(id) => rules.iter().find(|rule| rule.id == *id),
        None => only(&is_for_top_ups).or_else(|| {
            only(&|rule| is_for_top_ups(rule) || grants::is_for_sweeps(document, rule, wallet))
        }),
    };

    chosen.copied().ok_or_else(|| {
        let message = format!(
            "cannot tell whom wallet {} may pay; its rules for coin payments are: {}",
            wallet.id,
            listed(rules.iter().map(|rule| &rule.id))
        );
        Fail::new(Exit::Usage, message)
            .hint("name one of them with --like, or write the rule with `quorate policy edit`")
    })
}

/// Copies a rule's initiators. A group stays a group, so that both rules follow its members.
fn initiators(rule: &Rule) -> Option<String> {
    match &rule.initiator_group {
        Some(group) => Some(NewTable::default().with("group", string(group)).inline()),
        None => rule.matches.initiators.as_ref().map(strings),
    }
}

fn destinations(rule: &Rule) -> String {
    match &rule.matches.to {
        Destinations::List(list) => NewTable::default().with("list", string(list)).inline(),
        Destinations::Addresses(addresses) => strings(addresses),
        Destinations::Allowlist => string("allowlist"),
        Destinations::Any => string("any"),
    }
}

/// Adds the token to the rule's address list, or to the `[[address]]` entries.
fn add_recipients(
    editor: &mut Editor<'_>,
    document: &Document,
    (wallet, rule): (&Wallet, &Rule),
    asset: Asset,
    args: &AssetAddArgs,
) -> Result<(), Fail> {
    let root = editor.root();
    if rule.matches.to != Destinations::Allowlist {
        if !args.recipients.is_empty() {
            let message =
                format!("rule {} does not use the policy's `[[address]]` entries", rule.id);
            return Err(Fail::new(Exit::Usage, message).hint("omit --address-label"));
        }
        let list = document.list_of(rule).filter(|list| !list.assets.contains(&asset));
        return list.map_or(Ok(()), |list| {
            let table = root.key("address_list").find(list.id.as_str());
            editor.add_value(table.key("assets"), string(asset))
        });
    }

    let entries =
        || document.addresses().iter().enumerate().filter(|(_, it)| it.chain == wallet.chain);
    if let Some(label) = args.recipients.iter().find(|it| entries().all(|(_, e)| e.label != **it)) {
        let message = format!("no address on {} has the label {label:?}", wallet.chain);
        return Err(Fail::invalid(message).hint("`quorate policy show` lists the addresses"));
    }

    for (index, entry) in entries().filter(|(_, entry)| !entry.assets.contains(&asset)) {
        let by_default = args.recipients.is_empty() && entry.assets.contains(&Asset::Native);
        if by_default || args.recipients.contains(&entry.label) {
            editor.add_value(root.key("address").at(index).key("assets"), string(asset))?;
        }
    }
    Ok(())
}

fn notes(
    document: &Document,
    (wallet, like): (&Wallet, &Rule),
    asset: Asset,
    args: &AssetAddArgs,
) -> Vec<String> {
    let name = &args.name;
    let mut notes = Vec::from_iter(document.list_of(like).map(|list| format!(
        "each entry of list {0} names its assets; once this change is in force, add the token's recipients with `quorate address add ADDRESS --list {0} --asset {name}`",
        list.id
    )));
    if like.matches.to == Destinations::Any {
        notes.push(spending::any_recipient_note(&wallet.id, &args.spending));
    }

    let earlier = grants::rules_of(document, wallet).filter(|rule| {
        rule.id != like.id
            && rule.matches.amount_over.is_none()
            && grants::moves(rule, wallet, asset)
    });
    notes.extend(earlier.map(|rule| {
        format!("rule {} already matches {name}; the new limit applies only where the new rule matches too", rule.id)
    }));

    let kinds = |rule: &Rule, asset| {
        rule.matches.kinds.as_ref().is_none_or(|kinds| kinds.iter().any(|it| it.moves(&asset)))
            && rule.matches.assets.as_ref().is_none_or(|assets| assets.contains(&asset))
    };
    // Rules that cover `like`, and those for large payments, are copied; narrower ones are not.
    let not_copied = grants::rules_of(document, wallet).filter(|rule| {
        let has_conditions =
            !rule.require.is_empty() || !rule.limits.is_empty() || rule.delay != Period::ZERO;
        has_conditions
            && !grants::is_for_top_ups(document, rule)
            && rule.matches.amount_over.is_none()
            && grants::moves(rule, wallet, Asset::Native)
            && !grants::covers((rule, like), wallet, Asset::Native)
            && !kinds(rule, asset)
    });

    notes.extend(not_copied.map(|rule| {
        if grants::is_for_sweeps(document, rule, wallet) {
            return format!(
                "rule {} and its conditions do not cover {name}; if it is a sweeper's, run `quorate relayer add` with its fragment again, and give it a threshold for {name}",
                rule.id
            );
        }
        format!(
            "the approvals, delay and limits of rule {} apply to the coin, but not to {name}",
            rule.id
        )
    }));

    let denies = document.rules().iter().filter(|rule| {
        rule.effect == Effect::Deny
            && rule.matches.wallets.as_ref().is_none_or(|wallets| wallets.contains(&wallet.id))
            && rule.matches.kinds.as_ref().is_none_or(|kinds| kinds.contains(&Kind::Transfer))
            && kinds(rule, Asset::Native)
            && !kinds(rule, asset)
    });
    notes
        .extend(denies.map(|rule| format!("deny rule {} stops the coin, but not {name}", rule.id)));
    notes
}
