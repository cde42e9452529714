//! The forms for everyday changes of the policy. They apply the CLI's editors, and open an ordinary
//! proposal.
//!
//! The coordinator stores no draft. The page's query holds the hash of the policy on which the
//! author began, and the submitted forms, which each request applies again. A reload, Back and a
//! restart therefore lose nothing, and repeating a request gives the same document.
//!
//! | module | responsibility |
//! |---|---|
//! | `plan` | the changes in a query, and the draft that they make |
//! | `subjects` | what each form can change, and its fields |
//! | `change` | one submitted form, as a call of its editor |
//! | `wording` | the editors' refusals and warnings in the reader's language |

use std::sync::Arc;

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use quorate_policy::document::PolicyHash;
use quorate_policy_editors::Draft;
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use self::{
    change::{Change, FIELDS, Refusal},
    plan::{Plan, Step},
    subjects::{Control, Subject, TOPICS, Topic},
};
use super::{
    changes::Changes,
    forbid,
    form::Form,
    internal, proposals,
    quorum::{self, Cancels, Outlook, Quorum},
    refuse, run_blocking,
    text::Text,
    visit::{Outcome, Visit, json},
};
use crate::http::Problem;

mod change;
mod plan;
mod subjects;
mod wording;

#[derive(Template)]
#[template(path = "edits.html")]
struct Page {
    t: Text,
    version: u64,
    plan: Plan,
    /// The query, whose fields fill the form again after a refusal.
    form: Form,
    /// The same page on the policy in force, if the plan is for an earlier one.
    renewed: Option<String>,
    view: View,
}

impl Page {
    fn is_at_fault(&self, field: &str) -> bool {
        matches!(&self.view, View::Form(_, _, Some(refusal)) if refusal.field == Some(field))
    }

    fn unfolds_rare_fields(&self, subject: &Subject) -> bool {
        let mut rare = subject.fields.iter().filter(|field| field.is_rare);
        rare.any(|field| self.is_at_fault(field.name) || self.form.filled(field.name).is_some())
    }
}

enum View {
    /// Only the notice of an outdated plan, if there is one.
    Notice,
    Subjects(Topic, Vec<Subject>),
    Form(Topic, Box<Subject>, Option<Refusal>),
    Review(Vec<Step>, Option<Box<Preview>>),
}

struct Preview {
    changes: Changes,
    warnings: Vec<String>,
    cancels: Cancels,
    outlook: Outlook,
    is_pending: bool,
}

impl Preview {
    /// Returns whether the nodes would accept it: only a tightening replaces a pending version.
    fn can_be_proposed(&self) -> bool {
        !(self.changes.list.is_empty() || (self.is_pending && self.changes.loosens))
    }
}

/// Returns the successor of the policy in force, unless the plan is for another policy.
fn base_draft(visit: &Visit, plan: &Plan) -> Result<Draft, Problem> {
    let draft = Draft::parse(proposals::successor(visit.api())?).map_err(internal)?;
    if draft.document().prev_hash().is_some_and(|hash| plan.is_for(hash)) {
        return Ok(draft);
    }
    let message = "the policy has changed since these changes were drafted";
    Err(refuse(FailureCode::Conflict, message, "load the page again").field("base"))
}

/// The page's response: a view, or a redirect to the longer plan.
enum Next {
    Show(View),
    /// The submitted change was accepted, and the plan has it.
    Continue(Plan),
}

fn next(visit: &Visit, plan: &Plan, form: &Form, mut open: Vec<Quorum>) -> Result<Next, Problem> {
    let t = visit.guest.t;
    let base = base_draft(visit, plan)?;
    let (draft, steps) = plan.apply(visit, &base)?;

    let Some(topic) = Topic::named(form.get("form")) else {
        if steps.is_empty() || steps.iter().any(|step| step.refusal.is_some()) {
            return Ok(Next::Show(View::Review(steps, None)));
        }
        // After Back, the same document may be proposed already. It does not cancel itself.
        let hash = PolicyHash::of(draft.text().as_bytes());
        open.retain(|quorum| quorum.collection.id != *hash.as_bytes());

        let new = draft.document();
        let findings = draft.warnings(&base);
        let preview = Preview {
            changes: Changes::new(visit, new),
            warnings: findings.iter().map(|finding| wording::finding(t, new, finding)).collect(),
            cancels: Cancels::new(visit, new, &open),
            outlook: Outlook::of_draft(visit, new),
            is_pending: visit.calls.policy_state().pending_version != 0,
        };
        return Ok(Next::Show(View::Review(steps, Some(Box::new(preview)))));
    };

    let Some(subject) = topic.subject(t, draft.document(), form.get("subject")) else {
        return Ok(Next::Show(View::Subjects(topic, topic.subjects(t, draft.document()))));
    };
    if form.filled("add").is_none() {
        return Ok(Next::Show(View::Form(topic, Box::new(subject), None)));
    }

    let change = Change { visit, topic, subject: &subject, form };
    Ok(match change.apply(&base, &draft).and_then(|_| plan.with(t, form)) {
        Ok(longer) => Next::Continue(longer),
        Err(refusal) => Next::Show(View::Form(topic, Box::new(subject), Some(refusal))),
    })
}

pub(super) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    if !visit.may_propose() {
        return Err(forbid(t.say("edits.not_allowed"), "ask somebody who signs policies"));
    }
    let names = [FIELDS.as_slice(), &["base", "changes", "add"]].concat();
    let form = Form::read(visit.guest.uri.query(), &names)?;
    let in_force = visit.policy.hash();
    let plan = match form.filled("base") {
        None if form.filled("changes").is_none() => Plan::empty(in_force),
        _ => Plan::read(form.get("base"), form.get("changes"))?,
    };

    let renewed = if plan.is_for(in_force) { None } else { Some(plan.renewed(in_force, &form)) };
    let version = visit.document().version();
    let mut page = Page { t, version, plan, form, renewed, view: View::Notice };
    // A refresh updates only the notice, so it need not apply the changes.
    if page.renewed.is_none() && !visit.guest.is_background() {
        let open = quorum::open(&visit).await?;
        let asking = Arc::clone(&visit);
        let work = move || (next(&asking, &page.plan, &page.form, open), page);
        let (outcome, returned) = run_blocking(work).await?;
        page = match outcome? {
            Next::Show(view) => Page { view, ..returned },
            Next::Continue(longer) => return Ok(Redirect::to(&longer.link()).into_response()),
        };
    }
    visit.show("policy", t.say("edits.open"), &page).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reviewed {
    base: String,
    changes: String,
}

fn document(visit: &Visit, plan: &Plan) -> Result<String, Problem> {
    let base = base_draft(visit, plan)?;
    let (draft, steps) = plan.apply(visit, &base)?;
    // A version without changes would withdraw a pending one.
    if draft.document() == base.document() || steps.iter().any(|step| step.refusal.is_some()) {
        let message = "these changes cannot be made, or change nothing";
        return Err(refuse(FailureCode::Conflict, message, "load the page again").field("changes"));
    }
    Ok(draft.text().to_owned())
}

pub(super) async fn propose(visit: Visit, reviewed: Reviewed) -> Outcome {
    if !visit.may_propose() {
        return Err(forbid("you are in no group that signs policies", "ask somebody who is"));
    }
    let plan = Plan::read(&reviewed.base, &reviewed.changes)?;
    let visit = Arc::new(visit);
    let asking = Arc::clone(&visit);
    let text = run_blocking(move || document(&asking, &plan)).await??;

    let hash = proposals::open(&visit, text).await?;
    let message = visit.guest.t.say("edits.proposed");
    Ok(json(&json!({"location": format!("/console/proposals/{hash}"), "message": message})))
}
