//! Enrols a new passkey. Anyone can get its policy entry as text; only an invitation creates a
//! proposal. The invitation fixes the person's name and, for a new person, their groups.

use std::collections::BTreeSet;

use askama::Template;
use quorate_coordinator_engine::{
    clock,
    ending::{Cause, ProposalState},
};
use quorate_policy::{
    credential::CredentialKey,
    document::{CURRENT_SCHEMA, Document, PolicyHash},
    id::{CredentialId, GroupId, PersonId},
    passkey::{Passkey, PasskeyError},
    statement::MACHINE_CREDENTIAL,
};
use quorate_policy_editors::{Draft, HolderKey, approver::NewKey};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;

use super::{
    display, forbid, internal, people, proposals, refuse, run_blocking,
    sessions::Enrolled,
    text::Text,
    tickets::TicketError,
    visit::{Guest, Outcome, Visit, json},
};
use crate::http::{
    Problem,
    hexadecimal::{self, Hex},
    input::Query,
};

const INVITATION_MS: u64 = 24 * 3_600_000;

/// The pattern that [`PersonId::parse`] accepts, so that the browser rejects a bad name before it
/// creates a passkey.
pub(super) const NAME_PATTERN: &str = r"[a-z0-9._:\-]+";

#[derive(Template)]
#[template(path = "enrol.html")]
struct Page {
    t: Text,
    person: String,
}

fn parse_person(text: &str) -> Result<PersonId, Problem> {
    PersonId::parse(text).map_err(Problem::invalid("person"))
}

pub(super) fn show(guest: &Guest) -> Outcome {
    let named = Query::parse(guest.uri.query())?.text("person");
    if let Some(name) = &named {
        parse_person(name)?;
    }
    guest.show(guest.t.say("enrol.title"), &Page { t: guest.t, person: named.unwrap_or_default() })
}

pub(super) fn may_invite(document: &Document, inviter: &str, person: &PersonId) -> bool {
    document.people().contains_key(person)
        && (inviter == person.as_str() || proposals::governs(document, inviter))
}

fn ticket_purpose(person: &PersonId) -> String {
    format!("invitation/{person}")
}

/// The terms of an invitation, and its issuer.
struct Terms {
    inviter: String,
    /// The inviter's passkey. The invitation is valid only as long as that is.
    credential: String,
    person: PersonId,
    /// The groups of a new person; empty for another passkey of an existing one.
    groups: BTreeSet<GroupId>,
}

impl Terms {
    /// Returns the content of the ticket. The ticket's purpose binds the person.
    fn encode(&self) -> String {
        let mut parts = vec![self.inviter.as_str(), &self.credential];
        parts.extend(self.groups.iter().map(GroupId::as_str));
        parts.join("/")
    }

    fn decode(person: &PersonId, content: &str) -> Option<Self> {
        let mut parts = content.split('/');
        Some(Self {
            inviter: parts.next()?.to_owned(),
            credential: parts.next()?.to_owned(),
            person: person.clone(),
            groups: parts.map(GroupId::parse).collect::<Result<_, _>>().ok()?,
        })
    }

    /// Checks that the inviter, the name and the groups fit a policy.
    fn check(&self, document: &Document) -> Result<(), Problem> {
        let name = self.person.as_str();
        let is_new = !self.groups.is_empty();
        let is_allowed = if is_new {
            proposals::governs(document, &self.inviter)
        } else {
            may_invite(document, &self.inviter, &self.person)
        };
        if !is_allowed || document.credential(&self.inviter, &self.credential).is_none() {
            let message = "the policy has no such person, or the inviter may not invite them";
            return Err(forbid(message, "ask somebody who signs policies").field("person"));
        }

        // People share their namespace with machines and services.
        let is_taken = document.voter(name).is_some()
            || document.suspendable(name, MACHINE_CREDENTIAL).is_some();
        if is_new && is_taken {
            let problem = refuse(FailureCode::Conflict, "the name is taken", "choose another one");
            return Err(problem.field("person"));
        }
        let known = people::groups(document);
        if !self.groups.iter().all(|group| known.contains(group)) {
            let message = "the policy has no such group";
            return Err(refuse(FailureCode::Conflict, message, "choose again").field("groups"));
        }
        Ok(())
    }
}

/// A new passkey is a loosening, so this refuses before anybody creates one in vain.
fn check_loosening_possible(guest: &Guest, document: &Document) -> Result<(), Problem> {
    if document.schema() < CURRENT_SCHEMA {
        return Err(refuse_invitation(FailureCode::Version, "the policy has an old schema"));
    }
    let possible = guest.api().check_loosening_possible();
    possible.map_err(|failure| refuse_invitation(FailureCode::NotYet, &failure.message))
}

/// Refuses an invitation. The page's script chooses its message by the code.
fn refuse_invitation(code: FailureCode, message: &str) -> Problem {
    refuse(code, message, "try again with a new link").field("invitation")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Invitee {
    person: String,
    /// Present for a new person.
    groups: Option<Vec<String>>,
}

pub(super) async fn invite(visit: Visit, invitee: Invitee) -> Outcome {
    let console = &visit.guest.console;
    let t = visit.guest.t;
    // Without a group, the newcomer's passkey could become a credential of a namesake.
    if invitee.groups.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::malformed("groups", "a new person needs a group"));
    }
    let groups = invitee.groups.iter().flatten().map(|group| GroupId::parse(group));
    let terms = Terms {
        inviter: visit.me.person.clone(),
        credential: visit.me.credential.clone(),
        person: parse_person(&invitee.person)?,
        groups: groups.collect::<Result<_, _>>().map_err(Problem::invalid("groups"))?,
    };
    terms.check(visit.document())?;
    check_loosening_possible(&visit.guest, visit.document())?;

    let person = &terms.person;
    let expires_ms = clock::now_ms().saturating_add(INVITATION_MS);
    let ticket = console.tickets.issue(&ticket_purpose(person), &terms.encode(), expires_ms)?;
    // Browsers do not send a fragment, so no proxy logs it.
    let link = format!("{}/console/enrol?person={person}#{ticket}", console.site.origin.as_str());

    let signatures = display::clause(t, &visit.document().authority().loosen);
    let change = if terms.groups.is_empty() {
        t.fill("people.adds_passkey", &[person, &signatures])
    } else {
        t.fill("people.adds_person", &[person, &t.list(&terms.groups), &signatures])
    };
    Ok(json(&json!({"link": link, "change": change})))
}

fn used_invitation() -> Problem {
    refuse_invitation(FailureCode::Replayed, "the invitation has been used")
}

/// Returns the terms of an unused invitation that the policy still allows.
fn verify_invitation(guest: &Guest, person: &PersonId, ticket: &str) -> Result<Terms, Problem> {
    let invalid = || {
        let message = "the invitation is incomplete, or is for somebody else";
        refuse_invitation(FailureCode::NotAuthorised, message)
    };
    let content = guest.console.tickets.open(&ticket_purpose(person), ticket, clock::now_ms());
    let content = content.map_err(|error| match error {
        TicketError::Expired => {
            refuse_invitation(FailureCode::Denied, "the invitation has expired")
        }
        TicketError::OtherProcess => {
            let message = "the invitation is from before a restart, or from another coordinator";
            refuse_invitation(FailureCode::Stale, message)
        }
        TicketError::Invalid => invalid(),
    })?;
    if guest.console.sessions.enrolled_with(ticket).is_some() {
        return Err(used_invitation());
    }

    let terms = Terms::decode(person, content).ok_or_else(invalid)?;
    let policy = guest.api().active_policy()?;
    let allowed = terms.check(policy.document());
    allowed.map_err(|problem| refuse_invitation(FailureCode::Conflict, problem.detail()))?;
    check_loosening_possible(guest, policy.document())?;
    Ok(terms)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Invitation {
    person: String,
    invitation: String,
}

pub(super) async fn check(guest: Guest, shown: Invitation) -> Outcome {
    verify_invitation(&guest, &parse_person(&shown.person)?, &shown.invitation)?;
    Ok(json(&json!({})))
}

fn unusable(error: &PasskeyError) -> Problem {
    Problem::malformed(error.field(), error)
}

fn passkey(guest: &Guest, key: &Hex) -> Result<Passkey, Problem> {
    let origin = &guest.console.site.origin;
    Passkey::new(&key.0, origin.host(), &[origin.as_str()]).map_err(|error| unusable(&error))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Enrolment {
    person: String,
    name: String,
    key: Hex,
    credential_id: Hex,
    /// Whether the authenticator says that it may be copied to other devices.
    synced: bool,
    invitation: Option<String>,
}

pub(super) async fn enrol(guest: Guest, new: Enrolment) -> Outcome {
    let person = parse_person(&new.person)?;
    let name = CredentialId::parse(&new.name).map_err(Problem::invalid("name"))?;
    let passkey =
        passkey(&guest, &new.key)?.with_synced(new.synced).with_credential_id(&new.credential_id.0);
    let key = CredentialKey::from(&passkey.map_err(|error| unusable(&error))?);
    let entry = format!(
        "# under [[person]] id = \"{person}\"\n[[person.credential]]\nid = \"{name}\"\n{}\n",
        key.toml_pairs().join("\n")
    );

    let mut proposal = None;
    if let Some(invitation) = &new.invitation {
        let hash = match guest.console.sessions.enrolled_with(invitation) {
            // A browser that lost the answer sends the same passkey again.
            Some(enrolled) if enrolled.key == key => enrolled.proposal,
            _ => {
                let terms = verify_invitation(&guest, &person, invitation)?;
                let text = draft(&guest, &terms, &name, &entry).await?;
                propose(&guest, terms, invitation, key.clone(), text).await?
            }
        };
        proposal = Some(hash.to_string());
    }
    Ok(json(&json!({"entry": entry, "code": key.check_code(), "proposal": proposal})))
}

/// Returns the next policy version, with the passkey in `entry`.
async fn draft(
    guest: &Guest,
    terms: &Terms,
    name: &CredentialId,
    entry: &str,
) -> Result<String, Problem> {
    // The passkey already exists, so pick a free name instead of starting over.
    let policy = guest.api().active_policy()?;
    let mut free_name = name.clone();
    for number in 2_u32.. {
        if policy.document().enrolled(terms.person.as_str(), free_name.as_str()).is_none() {
            break;
        }
        free_name =
            CredentialId::parse(&format!("{name}-{number}")).map_err(Problem::invalid("name"))?;
    }

    let key = HolderKey::parse(&terms.person.clone().into(), "the passkey", entry);
    let edit = NewKey {
        key: key.map_err(Problem::invalid("key"))?,
        groups: terms.groups.iter().cloned().collect(),
        new_groups: Vec::new(),
        credential: Some(free_name),
        is_machine: false,
    };
    let active = guest.api().active_policy_info()?.document;
    let drafted = run_blocking(move || {
        let successor = Draft::successor(&active).map_err(internal)?;
        let edited = edit.apply(&successor).map_err(Problem::invalid("key"))?;
        Ok(edited.text().to_owned())
    });
    drafted.await?
}

/// Uses up an invitation, and opens its proposal in the inviter's name.
async fn propose(
    guest: &Guest,
    terms: Terms,
    invitation: &str,
    key: CredentialKey,
    text: String,
) -> Result<PolicyHash, Problem> {
    let enrolled = Enrolled { key, proposal: PolicyHash::of(text.as_bytes()) };
    if !guest.console.sessions.redeem(invitation, Some(enrolled), INVITATION_MS, clock::now_ms()) {
        return Err(used_invitation());
    }
    let invitee = Some(terms.person.to_string());
    Ok(guest.api().open_unsigned_proposal(text, terms.inviter, invitee).await?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPasskey {
    key: Hex,
    /// The proposal that an invitation has opened for it.
    proposal: Option<String>,
}

/// Answers with the step of the enrolment page that applies to a new passkey.
pub(super) async fn state(guest: Guest, asked: NewPasskey) -> Outcome {
    let material = |passkey: &Passkey| CredentialKey::from(passkey).material();
    let wanted = material(&passkey(&guest, &asked.key)?);
    // This is read before the policy, so that a version that takes effect in between is seen.
    let proposal = match &asked.proposal {
        Some(id) => Some(guest.api().proposal_state(hexadecimal::array("proposal", id)?).await?),
        None => None,
    };
    let policy = guest.api().active_policy();
    let is_enrolled = policy.is_ok_and(|policy| {
        let document = policy.document();
        let mut all =
            document.people().keys().flat_map(|person| document.passkeys(person.as_str()));
        all.any(|(_, passkey)| material(&passkey) == wanted)
    });

    let answer = match proposal {
        _ if is_enrolled => json!({"state": "enrolled"}),
        None => json!({"state": "made"}),
        Some(ProposalState::Open) => json!({"state": "proposed"}),
        Some(ProposalState::Ended(ended)) if ended.cause == Cause::Signed => {
            json!({"state": "signed"})
        }
        Some(ProposalState::Ended(ended)) => {
            json!({"state": "ended", "cause": describe_ending(guest.t, &ended.cause)})
        }
        Some(ProposalState::Unknown) => json!({"state": "ended"}),
    };
    Ok(json(&answer))
}

/// Says why a passkey's proposal has ended. It names nobody, because the reader has no session.
fn describe_ending(t: Text, cause: &Cause) -> &'static str {
    match cause {
        Cause::Discarded { .. } => t.say("enrol.discarded"),
        Cause::Expired => t.say("enrol.expired"),
        Cause::Superseded { .. } => t.say("enrol.superseded"),
        Cause::Withdrawing | Cause::Withdrawn { .. } => t.say("enrol.withdrawn"),
        Cause::TookEffect => t.say("enrol.removed"),
        Cause::Removed | Cause::Signed | Cause::TooLate { .. } => "",
    }
}
