//! What signers are to make sure of with other people, as `policy edit` and `policy sign` say it.

use quorate_client::restrictions::Listed;
use quorate_policy::{
    document::{
        Document,
        compare::{NewKey, cautions},
    },
    id::{CredentialId, PrincipalId},
    records::RecordId,
};
use quorate_proto::v1::Suspended;

use super::{check, restriction::words, sign::PATIENCE};
use crate::context::Context;

const KEEPERS: &str = "more than one of the nodes that keep the limits changes: if the coordinator withholds this document from some, \
    the old and the new ones can each spend what they do not share; change one at a time";

/// One sentence each.
pub(super) async fn of(context: &Context, old: Option<&Document>, new: &Document) -> Vec<String> {
    let cautions = cautions(old, new, check::cluster(context, new).as_ref());
    let mut all = Vec::from_iter(cautions.new_keys.iter().map(new_key));
    if !cautions.reinstated.is_empty() {
        let suspended = suspended(context).await.unwrap_or_default();
        all.extend(cautions.reinstated.iter().map(|record| reinstated(record, &suspended)));
    }
    let is_new = |record: &&RecordId| old.is_none_or(|old| !old.lifts().contains(record));
    let mut lifts = new.lifts().iter().filter(is_new).peekable();
    if lifts.peek().is_some() {
        let listed = restrictions(context).await.unwrap_or_default();
        all.extend(lifts.map(|record| lifted(record, &listed)));
    }
    all.extend(cautions.several_keepers_change.then(|| KEEPERS.to_owned()));
    all
}

fn new_key(key: &NewKey) -> String {
    format!("ask the holder of {} for its check code: {}", key.name, key.check_code)
}

async fn suspended(context: &Context) -> Option<Vec<Suspended>> {
    let info = async { context.connect("client").await.ok()?.cluster_info().await.ok() };
    Some(tokio::time::timeout(PATIENCE, info).await.ok()??.suspended)
}

async fn restrictions(context: &Context) -> Option<Vec<Listed>> {
    let listed = async { context.connect("client").await.ok()?.restrictions().await.ok() };
    tokio::time::timeout(PATIENCE, listed).await.ok()?
}

/// A record is the hash of its text, so the coordinator cannot pass one restriction off as another.
fn lifted(record: &RecordId, listed: &[Listed]) -> String {
    match listed.iter().find(|one| one.restriction.record == *record) {
        Some(one) => format!("it ends this restriction: {}", words(one)),
        None => format!(
            "it ends a restriction that is not known here; find out which before you sign: record {record}"
        ),
    }
}

/// Only operators are given the records themselves, so the names are the coordinator's word.
fn reinstated(record: &RecordId, suspended: &[Suspended]) -> String {
    let named = || {
        let one = suspended.iter().find(|one| *one.record == *record.as_bytes())?;
        let (holder, by) =
            (PrincipalId::parse(&one.person).ok()?, PrincipalId::parse(&one.by).ok()?);
        let credential = CredentialId::parse(&one.credential).ok()?;
        Some(format!(
            "a suspended key counts again: {holder}/{credential}, says the coordinator; ask {by}, who suspended it, about record {record}"
        ))
    };
    named().unwrap_or_else(|| {
        format!("a suspended key of unknown owner counts again; find out whose before you sign: record {record}")
    })
}
