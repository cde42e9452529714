//! The page with the policy in force, the pending policy and the proposals.

use std::sync::Arc;

use askama::Template;
use quorate_coordinator_engine::{clock, ending::Topic};
use quorate_policy::{
    compare::describe,
    document::{CURRENT_SCHEMA, Document, Effect},
};
use quorate_proto::v1::Suspended;

use super::{
    freeze::{Veto, vetoes},
    inbox::Item,
};
use crate::{
    console::{
        changes::{Changes, Wording},
        display::{self, Fact, Mark, Time, Tone},
        internal,
        people::People,
        proposals::EndedList,
        quorum::{self, Quorum},
        run_blocking,
        text::Text,
        visit::{Outcome, Visit},
    },
    http::Problem,
};

/// The most informative keys of a rule or a budget, which stay visible while it is collapsed.
const SUMMARY_KEYS: [&str; 10] = [
    "match.amount_over",
    "limits",
    "require",
    "delay",
    "delay_from",
    "each",
    "max",
    "count",
    "window",
    "above",
];

#[derive(Template)]
#[template(path = "policy.html")]
struct Page {
    t: Text,
    version: u64,
    since: Time,
    hash: String,
    text: String,
    pending: Option<Pending>,
    items: Vec<Item>,
    ended: EndedList,
    rules: Vec<Rule>,
    people: People,
    authority: [Fact; 4],
    has_current_schema: bool,
    governs: bool,
    may_withdraw: bool,
    suspensions: Vec<Fact>,
    vetoes: Vec<Veto>,
}

pub(super) struct Pending {
    pub(super) version: u64,
    hash: String,
    pub(super) from: Time,
    /// Whether its delay has ended, so that it waits only for the nodes' votes.
    is_due: bool,
    pub(super) changes: Changes,
}

struct Rule {
    id: String,
    effect: Mark,
    gist: String,
    facts: Vec<Fact>,
}

pub(super) fn pending(visit: &Visit) -> Result<Option<Pending>, Problem> {
    let version = visit.calls.policy_state().pending_version;
    if version == 0 {
        return Ok(None);
    }
    let info = visit.calls.policy(version)?;
    let changes = Changes::new(visit, &Document::parse(&info.document).map_err(internal)?);
    Ok(Some(Pending {
        version,
        hash: hex::encode(&info.hash),
        from: Time::until(info.effective_ms),
        is_due: info.effective_ms <= clock::now_ms(),
        changes,
    }))
}

/// Lists the rules, then the budgets.
fn rules(t: Text, document: &Document) -> Vec<Rule> {
    let entries = describe(document);
    let listed = |part: &str, id: &str, effect: Mark| {
        let entry = entries.iter().find(|entry| entry.part == part && entry.name == id)?;
        let wording = Wording::new(t, document, document, entry);
        let mut facts = Vec::new();
        let mut gist = Vec::new();
        for field in &entry.fields {
            let fact = Fact::new(t.name("key", field.key), wording.values(field.key, &field.after));
            if SUMMARY_KEYS.contains(&field.key) {
                gist.push(t.fill("value.named", &[&fact.name, &t.list(fact.value.lines())]));
            }
            facts.push(fact);
        }
        Some(Rule { id: entry.name.clone(), effect, gist: gist.join(" · "), facts })
    };

    let rules = document.rules().iter().filter_map(|rule| {
        let effect = match rule.effect {
            Effect::Deny => Tone::Bad.says(t.say("effect.deny")),
            Effect::Allow if rule.require.is_empty() => Tone::Good.says(t.say("effect.allow")),
            Effect::Allow => Tone::Wait.says(t.say("policy.needs_approval")),
        };
        listed("rule", rule.id.as_str(), effect)
    });
    let budgets = document.budgets().iter().filter_map(|budget| {
        listed("budget", budget.id().as_str(), Tone::Calm.says(t.say("policy.budget")))
    });
    rules.chain(budgets).collect()
}

/// Lists the suspended credentials, each with the record id by which a policy reinstates it.
fn suspensions(visit: &Visit) -> Vec<Fact> {
    let fact = |Suspended { person, credential, record, .. }| {
        Fact::new(format!("{person}/{credential}"), hex::encode(record))
    };
    visit.calls.suspended_in_policy().into_iter().map(fact).collect()
}

fn page(visit: &Visit, quorums: &[Quorum], ended: EndedList) -> Result<Page, Problem> {
    let t = visit.guest.t;
    let document = visit.document();
    let authority = document.authority();
    // Version 0 selects the policy in force.
    let info = visit.calls.policy(0)?;
    let proposed = quorums.iter().filter(|quorum| quorum.collection.proposal().is_some());
    Ok(Page {
        t,
        version: document.version(),
        since: Time::at(visit.policy.effective_ms()),
        hash: hex::encode(&info.hash),
        text: String::from_utf8_lossy(&info.document).into_owned(),
        pending: pending(visit)?,
        items: proposed.map(|quorum| Item::of_quorum(t, quorum)).collect(),
        ended,
        rules: rules(t, document),
        people: People::new(visit),
        suspensions: suspensions(visit),
        authority: [
            Fact::new(t.say("policy.tighten"), display::clause(t, &authority.tighten)),
            Fact::new(t.say("policy.loosen"), display::clause(t, &authority.loosen)),
            Fact::new(t.say("frame.freeze"), t.one("policy.anyone", t.list(&authority.freeze))),
            Fact::new(t.say("freeze.lift"), display::clause(t, &authority.unfreeze)),
        ],
        has_current_schema: document.schema() == CURRENT_SCHEMA,
        governs: visit.may_propose(),
        may_withdraw: visit.may_withdraw(),
        vetoes: vetoes(visit),
    })
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let quorums = quorum::open(&visit).await?;
    let ended = EndedList::load(&visit, |topic| !matches!(topic, Topic::Addition { .. })).await?;
    let asking = Arc::clone(&visit);
    let page = run_blocking(move || page(&asking, &quorums, ended)).await??;
    visit.show("policy", page.t.say("section.policy"), &page).await
}
