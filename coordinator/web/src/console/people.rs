//! The list of people on the Policy page, and the form that invites a new person.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use quorate_policy::{
    credential::CredentialKey,
    document::{self, Document, Requirement},
    id::GroupId,
    rule_keys::rule_keys,
};

pub(super) use self::suspension::{describe_suspension, show_suspension};
use super::{
    display::{self, Fact},
    enrolment::{self, NAME_PATTERN},
    proposals::governs,
    text::Text,
    visit::{Outcome, Visit},
};

mod suspension;

/// The people of the policy in force, with the actions that the signed-in person has.
pub(super) struct People {
    pub(super) list: Vec<Person>,
    pub(super) may_add: bool,
    pub(super) may_remove: bool,
}

pub(super) struct Person {
    pub(super) id: String,
    pub(super) groups: String,
    pub(super) credentials: String,
    pub(super) may_invite: bool,
    pub(super) may_suspend: bool,
}

impl People {
    pub(super) fn new(visit: &Visit) -> Self {
        let people = visit.document().people().values();
        Self {
            list: people.map(|person| Person::new(visit, person)).collect(),
            may_add: may_add(visit),
            may_remove: visit.may_propose(),
        }
    }
}

impl Person {
    fn new(visit: &Visit, person: &document::Person) -> Self {
        let t = visit.guest.t;
        let document = visit.document();
        let mut credentials = Vec::new();
        let mut has_active = false;
        for (id, key) in &person.credentials {
            let name = credential_name(t, id.as_str(), key);
            let is_active = document.credential(person.id.as_str(), id.as_str()).is_some();
            credentials.push(if is_active { name } else { t.one("credential.suspended", name) });
            has_active |= is_active;
        }

        Self {
            id: person.id.to_string(),
            groups: t.list(&person.groups),
            credentials: t.list(credentials),
            may_invite: !visit.me.suspended
                && enrolment::may_invite(document, &visit.me.person, &person.id),
            may_suspend: has_active && visit.may_freeze(),
        }
    }
}

/// Names a credential by its kind, and by its id unless that is a default.
fn credential_name(t: Text, id: &str, key: &CredentialKey) -> String {
    let kind = t.name("credential", key.kind());
    match id {
        "key" | "passkey" => kind.to_owned(),
        _ => t.fill("credential.named", &[&kind, &id]),
    }
}

fn may_add(visit: &Visit) -> bool {
    !visit.me.suspended && governs(visit.document(), &visit.me.person)
}

/// Returns the groups that a new person can join.
pub(super) fn groups(document: &Document) -> BTreeSet<&GroupId> {
    document.people().values().flat_map(|person| &person.groups).collect()
}

/// Describes what the members of a group can do.
fn describe_group(t: Text, document: &Document, group: &GroupId) -> String {
    let names_it = |quorum: &[Requirement]| quorum.iter().any(|asked| asked.group == *group);
    let authority = document.authority();
    let lists = document.address_lists();

    let mut approvals = rule_keys(document).flat_map(|keys| keys.approvals);
    let approves = document.gate().is_some_and(|gate| names_it(gate.ask()))
        || approvals.any(|(asked, alternative)| {
            asked.group == *group || alternative.is_some_and(|other| other.group == *group)
        });
    let initiates = rule_keys(document).any(|keys| keys.initiator_group == Some(group));
    let adds = lists.values().any(|list| list.add.group == *group);
    let removes = lists
        .values()
        .any(|list| list.remove.as_ref().unwrap_or(&authority.freeze).contains(group));
    let signs_policies = names_it(&authority.tighten.quorum) || names_it(&authority.loosen.quorum);
    let reshares = names_it(authority.reshare.as_ref().unwrap_or(&authority.loosen.quorum));

    let rights = [
        (initiates, "group.initiate"),
        (approves, "group.approve"),
        (adds, "group.add_recipients"),
        (removes, "group.remove_recipients"),
        (signs_policies, "group.sign_policies"),
        (authority.freeze.contains(group), "group.freeze"),
        (names_it(&authority.unfreeze.quorum), "group.unfreeze"),
        (reshares, "group.reshare"),
        (authority.export.as_deref().is_some_and(names_it), "group.export"),
    ];
    let held = rights.into_iter().filter(|(is_held, _)| *is_held);
    let held = Vec::from_iter(held.map(|(_, key)| t.say(key)));
    if held.is_empty() {
        t.say("group.no_rights").to_owned()
    } else if document.group_options(group).passkeys {
        t.one("group.rights", t.list(held))
    } else {
        t.one("group.rights_without_passkeys", t.list(held))
    }
}

#[derive(Template)]
#[template(path = "new_person.html")]
struct Form {
    t: Text,
    may_add: bool,
    is_pending: bool,
    groups: Vec<Fact>,
    signatures: String,
    needs_key: bool,
}

pub(super) async fn show_form(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let document = visit.document();
    let groups = groups(document).into_iter();
    let form = Form {
        t,
        may_add: may_add(&visit),
        is_pending: visit.api().check_loosening_possible().is_err(),
        groups: groups
            .map(|group| Fact::new(group.as_str(), describe_group(t, document, group)))
            .collect(),
        signatures: display::clause(t, &document.authority().loosen),
        needs_key: document.has_safe_meanings(),
    };
    visit.show("policy", t.say("people.add"), &form).await
}
