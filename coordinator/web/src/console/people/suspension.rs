//! The page that suspends all credentials of a person, and the result of any suspension.

use std::sync::Arc;

use askama::Template;
use quorate_coordinator_engine::clock;
use quorate_coordinator_store::failure::unknown;
use quorate_policy::{
    document::{Document, Person},
    records::Moment,
    statement::Suspend,
};

use super::credential_name;
use crate::{
    console::{
        display::Fact,
        pages::freeze::{Veto, unconfirmed_nodes, vetoes},
        run_blocking,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::{Problem, input::Query},
};

#[derive(Template)]
#[template(path = "suspend.html")]
struct Page {
    t: Text,
    person: String,
    /// The name and the `person/credential` of each active credential, in the order of signing.
    active: Vec<Fact>,
    suspended: Vec<String>,
    is_me: bool,
    may_freeze: bool,
    may_remove: bool,
    groups: String,
    /// The nodes that may lack a suspension, if they are enough to sign.
    unconfirmed: Option<String>,
    warnings: Vec<String>,
    vetoes: Vec<Veto>,
}

/// Warns if the pending version gives a person a new key, which cannot be suspended in advance.
fn pending_credentials(visit: &Visit, person: &Person) -> Option<String> {
    let t = visit.guest.t;
    let records = visit.calls.governance_records();
    let pending = records.pending(&Moment::of_wall(clock::now_ms()))?.document();
    let mut names = Vec::new();
    for (id, key) in &pending.people().get(&person.id)?.credentials {
        if person.credentials.values().all(|held| held.material() != key.material()) {
            names.push(credential_name(t, id.as_str(), key));
        }
    }
    if names.is_empty() {
        return None;
    }
    Some(t.fill("suspend.pending", &[&pending.version(), &person.id, &t.list(names)]))
}

/// Returns the ways in which a person can sign despite a suspension.
fn warnings(visit: &Visit, document: &Document, person: &Person) -> Vec<String> {
    let holder = person.id.as_str();
    let authority = document.authority();
    let clauses = [&authority.tighten, &authority.loosen, &authority.unfreeze];
    let still_counts = person.credentials.iter().any(|(id, key)| {
        let mut quorums = clauses.iter().flat_map(|clause| &clause.quorum);
        document.credential(holder, id.as_str()).is_none()
            && quorums.any(|asked| document.counts_despite_suspension(holder, key, asked))
    });

    let mut warnings = Vec::from_iter(pending_credentials(visit, person));
    if still_counts {
        warnings.push(visit.guest.t.one("suspend.still_counts", holder));
    }
    warnings
}

/// Says which of the holder's credentials are suspended now, and which still work.
pub(in crate::console) fn describe_suspension(
    visit: &Visit,
    suspend: &Suspend,
) -> Result<String, Problem> {
    let t = visit.guest.t;
    // The visit has the policy from before the suspension.
    let policy = visit.api().active_policy()?;
    let document = policy.document();
    let holder = &suspend.holder;
    let Some(person) = document.people().values().find(|person| person.id.as_str() == holder)
    else {
        return Ok(t.one("done.suspended_service", holder));
    };

    let mut active = Vec::new();
    let mut suspended = Vec::new();
    for (id, key) in &person.credentials {
        let is_active = document.credential(holder, id.as_str()).is_some();
        let names = if is_active { &mut active } else { &mut suspended };
        names.push(credential_name(t, id.as_str(), key));
    }

    let result = if active.is_empty() {
        t.fill("done.suspended_all", &[holder, &t.list(suspended)])
    } else {
        t.fill("done.suspended_some", &[holder, &t.list(suspended), &t.list(active)])
    };
    let mut sentences = vec![result];
    sentences.extend(warnings(visit, document, person));
    Ok(sentences.join(" "))
}

fn unconfirmed(visit: &Visit, holder: &str) -> Option<String> {
    let suspensions = visit.calls.suspended_in_policy();
    suspensions.iter().filter(|ours| ours.person == holder).find_map(|ours| {
        // A node may have somebody else's suspension of the same credential.
        unconfirmed_nodes(visit, ours.since_ms, |status| {
            let mut theirs = status.suspended.iter();
            theirs.any(|theirs| theirs.person == holder && theirs.credential == ours.credential)
        })
    })
}

fn page(visit: &Visit) -> Result<Page, Problem> {
    let t = visit.guest.t;
    let document = visit.document();
    let name = Query::parse(visit.guest.uri.query())?.text("person").unwrap_or_default();
    let person = document.people().values().find(|person| person.id.as_str() == name);
    let person = person.ok_or_else(unknown)?;

    // The session's own passkey goes last, because it signs the other suspensions.
    let mut credentials = Vec::from_iter(&person.credentials);
    credentials
        .sort_by_key(|(id, _)| name == visit.me.person && id.as_str() == visit.me.credential);
    let mut active = Vec::new();
    let mut suspended = Vec::new();
    for (id, key) in credentials {
        let credential = credential_name(t, id.as_str(), key);
        match document.credential(&name, id.as_str()) {
            Some(_) => active.push(Fact::new(credential, format!("{name}/{id}"))),
            None => suspended.push(credential),
        }
    }

    Ok(Page {
        t,
        active,
        suspended,
        is_me: name == visit.me.person,
        may_freeze: visit.may_freeze(),
        may_remove: visit.may_propose(),
        groups: t.list(&document.authority().freeze),
        unconfirmed: unconfirmed(visit, &name),
        warnings: warnings(visit, document, person),
        vetoes: vetoes(visit),
        person: name,
    })
}

pub(in crate::console) async fn show_suspension(visit: Arc<Visit>) -> Outcome {
    let asking = Arc::clone(&visit);
    let page = run_blocking(move || page(&asking)).await??;
    visit.show("policy", &page.t.one("suspend.person", &page.person), &page).await
}
