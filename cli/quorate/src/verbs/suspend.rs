//! `quorate suspend`.

mod additions;
mod vetoes;

use quorate_client::stops::{DeliveredStop, deliver_suspension};
use quorate_policy::{
    statement::{SignedStatement, Statement, Suspend},
    time::format_utc,
};
use serde_json::json;

use super::freeze;
use crate::{
    args::{PersonArgs, SuspendArgs},
    context::Context,
    fail::Fail,
    output::Reply,
    people::{self, Signing},
};

pub(crate) async fn run(context: &Context, args: &SuspendArgs) -> Result<Reply, Fail> {
    let Signing::Done(signed) = sign(context, args)? else {
        return Ok(freeze::written(&args.person));
    };
    match &args.out {
        Some(out) => Ok(freeze::write_stop(out, &signed, "suspend")?.line(
            "waiting changes that this credential signed will still take effect; `quorate suspend --statement` lists them, and a freeze stops payments meanwhile",
        )),
        None => send(context, &signed, &args.holder, &args.suspended, Some(&args.person)).await,
    }
}

fn sign(context: &Context, args: &SuspendArgs) -> Result<Signing, Fail> {
    let fresh = || {
        Ok(Statement::Suspend(Suspend {
            common: freeze::statement_header(context, &args.person)?,
            holder: args.holder.clone(),
            suspended: args.suspended.clone(),
        }))
    };
    let check = |statement: &Statement| match statement {
        Statement::Suspend(signed)
            if signed.holder == args.holder && signed.suspended == args.suspended =>
        {
            Ok(())
        }
        _ => Err(Fail::invalid("the statement does not suspend this credential")),
    };
    people::sign(context, &args.person, fresh, check)
}

/// Sends the suspension of a credential. The printed vetoes use `signer`'s flags, if they
/// are known.
pub(super) async fn send(
    context: &Context,
    signed: &SignedStatement,
    holder: &str,
    credential: &str,
    signer: Option<&PersonArgs>,
) -> Result<Reply, Fail> {
    let client = context.connect("client").await.map_err(freeze::hint_bypass)?;
    let delivered = deliver_suspension(&client, signed).await;
    let DeliveredStop { state: list, lacking } =
        delivered.map_err(|error| freeze::hint_bypass(error.into()))?;

    let lines = list.suspended.iter().map(|suspension| {
        let since = format_utc(suspension.since_ms);
        format!(
            "credential {} of {} is suspended since {since}, by {}: record {}\n",
            suspension.credential,
            suspension.person,
            suspension.by,
            hex::encode(&suspension.record)
        )
    });

    let objects = list.suspended.iter().map(|suspension| {
        json!({
            "record": hex::encode(&suspension.record), "person": suspension.person, "credential": suspension.credential,
            "by": suspension.by, "since_ms": suspension.since_ms,
        })
    });
    let json = json!({"suspended": objects.collect::<Vec<_>>()});

    let reply = freeze::with_lacking(Reply::new(lines.collect::<String>(), json), &lacking);
    let reply = vetoes::add(reply, context, &client, holder, credential, signer).await;
    Ok(additions::add(reply, &client, holder).await)
}
