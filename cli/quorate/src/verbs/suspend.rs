//! `quorate suspend`.

mod additions;
mod pending;
mod vetoes;

use std::collections::BTreeSet;

use quorate_client::{Client, stops::deliver_suspension};
use quorate_policy::{
    document::Document,
    statement::{MACHINE_CREDENTIAL, SignedStatement, Statement, Suspend},
    time::format_utc,
};
use quorate_proto::v1::SuspendedList;
use serde_json::{Value, json};

use super::freeze;
use crate::{
    args::{PersonArgs, SuspendArgs},
    context::{ACTIVE_VERSION, Context},
    fail::Fail,
    output::{Reply, printable},
    people::{self, Signing},
};

pub(crate) async fn run(context: &Context, args: &SuspendArgs) -> Result<Reply, Fail> {
    let credential = match &args.suspended {
        Some(credential) if !args.all => credential,
        _ => return suspend_all(context, args).await,
    };
    let Signing::Done(signed) = sign(context, args, credential)? else {
        return Ok(freeze::written(&args.person));
    };
    match &args.out {
        Some(out) => Ok(freeze::write_stop(out, &signed, "suspend")?.line(
            "waiting changes that this credential signed will still take effect; `quorate suspend --statement` lists them, and a freeze stops payments meanwhile",
        )),
        None => send(context, &signed, &args.holder, credential, Some(&args.person)).await,
    }
}

fn sign(context: &Context, args: &SuspendArgs, credential: &str) -> Result<Signing, Fail> {
    let fresh = || {
        Ok(Statement::Suspend(Suspend {
            common: freeze::statement_header(context, &args.person)?,
            holder: args.holder.clone(),
            suspended: credential.to_owned(),
        }))
    };
    let check = |statement: &Statement| match statement {
        Statement::Suspend(signed)
            if signed.holder == args.holder && signed.suspended == credential =>
        {
            Ok(())
        }
        _ => Err(Fail::invalid("the statement does not suspend this credential")),
    };
    people::sign(context, &args.person, fresh, check)
}

/// Returns the names of a holder's credentials in a policy, including suspended ones.
fn credentials_of(policy: &[u8], holder: &str) -> Result<Vec<String>, Fail> {
    Ok(credentials_in(&Document::parse(policy).map_err(Fail::invalid)?, holder))
}

fn credentials_in(document: &Document, holder: &str) -> Vec<String> {
    match document.people().values().find(|person| person.id.as_str() == holder) {
        Some(person) => person.credentials.keys().map(ToString::to_string).collect(),
        None => vec![MACHINE_CREDENTIAL.to_owned()],
    }
}

/// Suspends each of the holder's credentials. One failure does not keep the others from being sent.
async fn suspend_all(context: &Context, args: &SuspendArgs) -> Result<Reply, Fail> {
    let holder = &args.holder;
    let signer = &args.person;
    let client = context.connect("client").await.map_err(freeze::hint_bypass)?;
    // The coordinator could omit a credential, but the known ones must be suspended in any case.
    let confirmed = client.confirmed_policy().await;
    let mut credentials = match &confirmed {
        Ok(policy) => credentials_of(policy, holder)?,
        Err(_) => credentials_of(&client.policy(ACTIVE_VERSION).await?.document, holder)?,
    };
    // The signer's own credential goes last, because it signs the other suspensions.
    credentials.sort_by_key(|name| *holder == signer.person && *name == signer.credential);

    let mut statements = Vec::new();
    for credential in &credentials {
        let Signing::Done(signed) = sign(context, args, credential)? else {
            return Ok(freeze::written(signer));
        };
        statements.push(signed);
    }

    let mut list = SuspendedList::default();
    let mut lacking = BTreeSet::new();
    let mut failed = Vec::new();
    let mut first_failure = None;
    for (credential, signed) in credentials.iter().zip(&statements) {
        match deliver_suspension(&client, signed).await {
            Ok(delivered) => {
                list = delivered.state;
                lacking.extend(delivered.lacking);
            }
            Err(error) => {
                failed.push(credential.as_str());
                first_failure = first_failure.or(Some(error));
            }
        }
    }
    if let Some(error) = first_failure {
        let mut fail = freeze::hint_bypass(error.into());
        let failed = failed.join(", ");
        fail.message = format!("{holder} may still sign with {failed}: {}", fail.message);
        return Err(fail);
    }
    if let Err(error) = confirmed {
        let mut fail = freeze::hint_bypass(error.into());
        let suspended = credentials.join(", ");
        fail.message =
            format!("{holder} may have credentials besides {suspended}: {}", fail.message);
        return Err(fail);
    }

    let credentials = Vec::from_iter(credentials.iter().map(String::as_str));
    let reply = freeze::with_lacking(describe(&list), &Vec::from_iter(lacking));
    let reply = add_active(reply, &client, holder).await;
    let reply = vetoes::add(reply, context, &client, holder, &credentials, Some(signer)).await;
    let reply = pending::add(reply, context, &client, holder, signer).await;
    Ok(additions::add(reply, &client, holder).await)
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
    let delivered = delivered.map_err(|error| freeze::hint_bypass(error.into()))?;

    let reply = freeze::with_lacking(describe(&delivered.state), &delivered.lacking);
    let reply = add_active(reply, &client, holder).await;
    let reply = vetoes::add(reply, context, &client, holder, &[credential], signer).await;
    Ok(additions::add(reply, &client, holder).await)
}

/// Adds the holder's credentials that still work to a reply.
async fn add_active(mut reply: Reply, client: &Client, holder: &str) -> Reply {
    let active = match active_credentials(client, holder).await {
        Ok(active) => active,
        Err(fail) => {
            let cause = printable(&fail.message);
            let warning = format!("WARNING: the check for other credentials failed: {cause}");
            return reply.line(&warning).field("active", Value::Null);
        }
    };
    if !active.is_empty() {
        reply = reply.line(&format!(
            "WARNING: {holder} can still sign with {}; to suspend every credential, run `quorate suspend {holder} --all`",
            active.join(", ")
        ));
    }
    reply.field("active", json!(active))
}

async fn active_credentials(client: &Client, holder: &str) -> Result<Vec<String>, Fail> {
    // Unlike the answer to a suspension, this omits an earlier key that had the same name.
    let suspended = client.cluster_info().await?.suspended;
    let mut names = credentials_of(&client.confirmed_policy().await?, holder)?;
    names.retain(|name| {
        !suspended.iter().any(|stop| stop.person == holder && stop.credential == *name)
    });
    Ok(names)
}

/// Lists the suspended credentials.
fn describe(list: &SuspendedList) -> Reply {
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
    Reply::new(lines.collect::<String>(), json)
}
