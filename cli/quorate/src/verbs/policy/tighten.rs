//! `quorate tighten`.

use std::collections::BTreeSet;

use quorate_client::restrictions::Listed;
use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{Document, restriction::Restriction, units::Units},
    draft,
    records::RecordId,
};
use serde_json::{Value, json};

use super::{
    PolicyFile,
    restriction::{PolicySession, describe, origin},
};
use crate::{
    args::{
        defence::{DenyArgs, DraftArgs, LiftArgs, LimitArgs, TightenCommand},
        offline::WithState,
    },
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::{Reply, printable},
};

/// The number of digits of a record id that a denial reason shows, which are enough to select it.
const MIN_DIGITS: usize = 16;

pub(in crate::verbs) async fn run(
    context: &Context,
    command: &TightenCommand,
) -> Result<Reply, Fail> {
    let (order, measure) = match command {
        TightenCommand::Limit(WithState { args, .. }) => {
            let session = PolicySession::for_restriction(context, &args.order).await?;
            let measure = limit(args, resolve_max(context, args, &session.policy.document)?);
            return session
                .sign_and_submit(context, &args.order, &[session.draft(&args.order, &measure)?])
                .await;
        }
        TightenCommand::Delay(WithState { args, .. }) => {
            let wallets = toml_list("wallet", &args.wallet).unwrap_or_default();
            (&args.order, format!("delay = \"{}\"\n{wallets}\n", args.delay))
        }
        TightenCommand::Deny(WithState { args, .. }) => (&args.order, deny(args)),
        TightenCommand::List => {
            let session = PolicySession::open(context).await?;
            return Ok(list(&session.client.restrictions().await?, &session.policy.document));
        }
        TightenCommand::Lift(args) => {
            let session = PolicySession::open(context).await?;
            return lift_chosen(&session, &session.client.restrictions().await?, args);
        }
    };

    let session = PolicySession::for_restriction(context, order).await?;
    session.sign_and_submit(context, order, &[session.draft(order, &measure)?]).await
}

/// Formats `name = ["a", "b"]`, or `None` for an empty list. No name, address, asset or kind needs
/// escaping.
fn toml_list<T: ToString>(name: &str, all: &[T]) -> Option<String> {
    if all.is_empty() {
        return None;
    }
    let sorted: BTreeSet<String> = all.iter().map(T::to_string).collect();
    Some(format!("{name} = {:?}", Vec::from_iter(sorted)))
}

/// Converts `--max` to base units, so that no later change of an `[[asset]]` alters the
/// restriction. The decimals may come from the coordinator, so the signer is shown the result.
fn resolve_max(
    context: &Context,
    args: &LimitArgs,
    policy: &Document,
) -> Result<Option<(Asset, Amount)>, Fail> {
    let Some(written) = &args.max else {
        return Ok(None);
    };
    if let Some(amount) = written.base_units() {
        return Ok(Some((args.asset.unwrap_or(Asset::Native), amount)));
    }
    if let Some(unknown) = args.wallet.iter().find(|id| !policy.wallets().contains_key(id)) {
        return Err(Fail::invalid(format_args!("the policy has no wallet {unknown}"))
            .hint("correct --wallet, or give --max in base units"));
    }

    let wallets = BTreeSet::from_iter(args.wallet.iter().cloned());
    let units = Units::of_wallets(policy, if wallets.is_empty() { None } else { Some(&wallets) });
    let (asset, amount) = units.resolve(written, args.asset).map_err(|error| {
        Fail::invalid(format_args!("--max {written}: {error}"))
            .hint("nothing was restricted; --wallet and --asset say what the amount applies to")
    })?;
    context.output.must_see(&format!("{written} is {amount} base units of {asset}"));
    Ok(Some((asset, amount)))
}

fn limit(args: &LimitArgs, max: Option<(Asset, Amount)>) -> String {
    let usual = if args.window.is_some() { "wallet" } else { "tx" };
    let asset = max.map(|(asset, _)| asset).or(args.asset);
    let keys = [
        Some(format!("scope = \"{}\"", args.scope.as_deref().unwrap_or(usual))),
        args.window.map(|window| format!("window = \"{window}\"")),
        asset.map(|asset| format!("asset = \"{asset}\"")),
        max.map(|(_, max)| format!("max = \"{max}\"")),
        args.count.map(|count| format!("count = {count}")),
    ];
    let wallets = toml_list("wallet", &args.wallet).unwrap_or_default();
    format!("limit = {}\n{wallets}\n", table(keys))
}

fn deny(args: &DenyArgs) -> String {
    let keys = [
        toml_list("wallet", &args.wallet),
        toml_list("initiator", &args.initiator),
        toml_list("to", &args.to),
        toml_list("asset", &args.asset),
        toml_list("kind", &args.kind),
    ];
    format!("deny = {}\n", table(keys))
}

fn table(keys: impl IntoIterator<Item = Option<String>>) -> String {
    format!("{{ {} }}", Vec::from_iter(keys.into_iter().flatten()).join(", "))
}

fn object(listed: &Listed) -> Value {
    let Restriction { record, measure, reason, .. } = &listed.restriction;
    json!({
        "record": record.to_string(), "measure": measure.to_string(), "reason": reason,
        "guardian": listed.guardian.as_ref().map(AsRef::<str>::as_ref), "since_ms": listed.since_ms,
    })
}

fn list(all: &[Listed], policy: &Document) -> Reply {
    let line = |listed: &Listed| {
        let measure = listed.restriction.measure.describe(policy);
        format!("{}  {measure}; {}\n", listed.restriction.record, origin(listed))
    };
    let human = match all {
        [] => "no restriction is in force".to_owned(),
        all => all.iter().map(line).collect(),
    };
    let objects: Vec<Value> = all.iter().map(object).collect();
    Reply::new(human, json!({"restrictions": objects}))
}

fn not_in_force(message: String) -> Fail {
    Fail::invalid(message).hint(
        "`quorate tighten list` shows the active ones; for one that only a node holds, pass all 64 digits from that node's log",
    )
}

/// Resolves a record id or prefix. A full id need not be known here: a node may hold a record that
/// the coordinator lacks.
fn named(all: &[Listed], name: &str) -> Result<RecordId, Fail> {
    let digits = name.trim_start_matches("restriction:").to_ascii_lowercase();
    let mut whole = [0; 32];
    if hex::decode_to_slice(&digits, &mut whole).is_ok() {
        return Ok(RecordId::from_bytes(whole));
    }
    let fits =
        |record: &RecordId| digits.len() >= MIN_DIGITS && record.to_string().starts_with(&digits);
    let fitting = all.iter().map(|listed| listed.restriction.record).filter(fits);
    let [record] = Vec::from_iter(fitting)[..] else {
        let name = printable(name);
        return Err(not_in_force(format!(
            "{name} does not select exactly one active restriction; pass at least {MIN_DIGITS} digits of its record id"
        )));
    };
    Ok(record)
}

/// `quorate tighten lift`. `--by` skips block lists, so that recovering from a stolen key does not
/// lift a sanctions list by accident.
fn lift_chosen(session: &PolicySession, all: &[Listed], args: &LiftArgs) -> Result<Reply, Fail> {
    let records = args.records.iter().map(|name| named(all, name));
    // The loop removes each record that the coordinator lists, which leaves the unknown ones.
    let mut unknown: BTreeSet<RecordId> = records.collect::<Result<_, _>>()?;
    let mut lifted = Vec::new();
    let mut kept = Vec::new();
    for listed in all {
        let is_by_guardian = args.by.is_some() && listed.guardian == args.by;
        let is_spared = listed.restriction.block_list().is_some() && !args.block_lists;
        if unknown.remove(&listed.restriction.record) || (is_by_guardian && !is_spared) {
            lifted.push(listed);
        } else if is_by_guardian {
            kept.push(listed);
        }
    }

    let how = "--block-lists lifts all of them, and a record id lifts one";
    if let Some(by) = &args.by {
        if kept.is_empty() && !lifted.iter().any(|listed| listed.guardian == args.by) {
            return Err(not_in_force(format!("no restriction by {by} is in force")));
        }
        if lifted.is_empty() && unknown.is_empty() {
            let message = format!("{by} has only block lists in force, which --by skips");
            return Err(Fail::invalid(message).hint(how));
        }
    }

    let mut reply = lift(session, &lifted, &unknown, &args.draft)?;
    if !kept.is_empty() {
        reply = reply.line(&format!("--by skips these parts of block lists; {how}:"));
    }
    for listed in &kept {
        reply = reply.line(&format!("  {}  {}", listed.restriction.record, describe(listed)));
    }
    Ok(reply.field("kept", kept.into_iter().map(object).collect()))
}

/// Adds the lifting of these restrictions, including those unknown to the coordinator, to the draft
/// of the next version.
pub(super) fn lift(
    session: &PolicySession,
    lifted: &[&Listed],
    unknown: &BTreeSet<RecordId>,
    args: &DraftArgs,
) -> Result<Reply, Fail> {
    let version = session.policy.document.version().saturating_add(1);
    let path = args.draft.clone().unwrap_or_else(|| format!("policy-{version}.toml").into());
    let file = path.display();

    let text = if path.exists() {
        let existing = PolicyFile::read(&path)?;
        if !session.policy.is_followed_by(&existing.document) {
            let message = format!("{file} does not follow the version in force");
            return Err(Fail::new(Exit::Conflict, message)
                .hint("the file is unchanged; pass a new file name with --draft"));
        }
        String::from_utf8_lossy(&existing.bytes).into_owned()
    } else {
        draft::successor(&session.policy.bytes).map_err(Fail::invalid)?
    };

    let records = lifted.iter().map(|listed| listed.restriction.record);
    let records = records.chain(unknown.iter().copied()).collect();
    let text = draft::with_lifts(&text, &records).map_err(Fail::invalid)?;
    disk::replace(&path, text.as_bytes())?;

    let lines: String = lifted
        .iter()
        .map(|listed| format!("  {}\n", describe(listed)))
        .chain(unknown.iter().map(|record| format!("  {record}, which is not in force at the coordinator: compare it with the node's log\n")))
        .collect();
    let human = format!(
        "{file} is version {version}, which lifts\n{lines}all of these stay in force until that loosening takes effect; next:\n  quorate policy sign {file} --person …"
    );

    let objects: Vec<Value> = lifted.iter().copied().map(object).collect();
    let unknown: Vec<String> = unknown.iter().map(RecordId::to_string).collect();
    let json = json!({"file": path.to_string_lossy(), "version": version, "restrictions": objects, "unknown": unknown});
    Ok(Reply::new(human, json))
}
