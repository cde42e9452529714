//! The changes that an author has collected, as they travel in the page's query.

use form_urlencoded::Serializer;
use quorate_policy::document::PolicyHash;
use quorate_policy_editors::Draft;

use super::{
    change::{Change, FIELDS, Refusal},
    subjects::Topic,
    wording,
};
use crate::{
    console::{display::Fact, form::Form, text::Text, visit::Visit},
    http::Problem,
};

const PATH: &str = "/console/policy/change";
const MAX_CHANGES: usize = 12;
/// The size of all changes in bytes. Encoded once more, they fit the request line of common proxies.
const MAX_BYTES: usize = 2_400;
/// Separates the changes. Each is a query, in which this character is escaped.
const SEPARATOR: &str = ";";

pub(super) struct Plan {
    /// The hash of the policy on which the author began.
    pub(super) base: String,
    changes: Vec<String>,
}

/// One change of a plan, as its author reviews it.
#[derive(Default)]
pub(super) struct Step {
    pub(super) title: String,
    /// The URL of the plan without this change.
    pub(super) undo_link: String,
    pub(super) values: Vec<Fact>,
    pub(super) cautions: Vec<String>,
    /// The person whose credentials count until the version takes effect.
    pub(super) leaver: Option<String>,
    /// Set if the change no longer applies, as after an earlier one was taken out.
    pub(super) refusal: Option<String>,
}

impl Plan {
    pub(super) fn empty(base: &PolicyHash) -> Self {
        Self { base: base.to_string(), changes: Vec::new() }
    }

    pub(super) fn read(base: &str, changes: &str) -> Result<Self, Problem> {
        if changes.len() > MAX_BYTES || changes.split(SEPARATOR).count() > MAX_CHANGES {
            return Err(Problem::malformed("changes", "the link has too many changes"));
        }
        let changes = changes.split_terminator(SEPARATOR).map(str::to_owned).collect();
        Ok(Self { base: base.to_owned(), changes })
    }

    pub(super) fn is_for(&self, policy: &PolicyHash) -> bool {
        self.base == policy.to_string()
    }

    pub(super) const fn count(&self) -> usize {
        self.changes.len()
    }

    pub(super) fn encoded(&self) -> String {
        self.changes.join(SEPARATOR)
    }

    /// Returns the plan with a submitted form as its last change.
    pub(super) fn with(&self, t: Text, form: &Form) -> Result<Self, Refusal> {
        let mut changes = self.changes.clone();
        changes.push(query_of(form));
        Self::read(&self.base, &changes.join(SEPARATOR))
            .map_err(|_| Refusal::general(t.say("edits.full")))
    }

    /// Returns the URL of the plan's review.
    pub(super) fn link(&self) -> String {
        self.link_with(&[])
    }

    /// Returns the URL of a form that adds to the plan. Without a subject, it lists them.
    pub(super) fn form_link(&self, topic: &str, subject: &str) -> String {
        self.link_with(&[("form", topic), ("subject", subject)])
    }

    fn link_without(&self, index: usize) -> String {
        let others = self.changes.iter().enumerate().filter(|(other, _)| *other != index);
        let changes = others.map(|(_, change)| change.clone()).collect();
        Self { base: self.base.clone(), changes }.link()
    }

    /// Returns the URL of the same changes, and of the open form, on another policy.
    pub(super) fn renewed(&self, base: &PolicyHash, form: &Form) -> String {
        let fields = FIELDS.map(|name| (name, form.get(name)));
        Self { base: base.to_string(), changes: self.changes.clone() }.link_with(&fields)
    }

    fn link_with(&self, fields: &[(&str, &str)]) -> String {
        let mut query = Serializer::new(String::new());
        if !self.changes.is_empty() {
            query.append_pair("base", &self.base).append_pair("changes", &self.encoded());
        }
        query.extend_pairs(fields.iter().filter(|(_, value)| !value.is_empty()));
        format!("{PATH}?{}", query.finish())
    }

    /// Returns the draft with every change that applies, and a step for each change.
    pub(super) fn apply(&self, visit: &Visit, base: &Draft) -> Result<(Draft, Vec<Step>), Problem> {
        let t = visit.guest.t;
        let mut draft = base.clone();
        let mut steps = Vec::new();
        for (index, query) in self.changes.iter().enumerate() {
            let undo_link = self.link_without(index);
            let form = Form::read(Some(query), &FIELDS)?;
            let topic = Topic::named(form.get("form"))
                .ok_or_else(|| Problem::malformed("changes", "the link names no form"))?;
            let Some(subject) = topic.subject(t, draft.document(), form.get("subject")) else {
                let title = t.fill("value.named", &[&topic.title(t), &form.get("subject")]);
                let refusal = Some(t.say("edits.gone").to_owned());
                steps.push(Step { title, undo_link, refusal, ..Step::default() });
                continue;
            };

            let change = Change { visit, topic, subject: &subject, form: &form };
            let title = t.fill("value.named", &[&topic.title(t), &subject.name]);
            let mut step = Step { title, undo_link, values: change.values(), ..Step::default() };
            match change.apply(base, &draft) {
                Ok(edited) => draft = edited,
                Err(refusal) => step.refusal = Some(refusal.text),
            }
            for caution in draft.cautions.drain(..) {
                step.cautions.push(wording::caution(t, &caution));
            }
            step.leaver = subject.leaver();
            steps.push(step);
        }
        Ok((draft, steps))
    }
}

fn query_of(form: &Form) -> String {
    let filled = FIELDS.into_iter().filter_map(|name| Some((name, form.filled(name)?)));
    Serializer::new(String::new()).extend_pairs(filled).finish()
}
