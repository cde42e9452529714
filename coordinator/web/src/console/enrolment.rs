//! Enrols a new passkey. Anyone can get its policy entry as text; only an invitation creates a
//! proposal.

use askama::Template;
use quorate_coordinator_engine::clock;
use quorate_policy::{
    credential::CredentialKey,
    document::Document,
    draft,
    id::{CredentialId, PersonId},
    passkey::{Passkey, PasskeyError},
};
use serde::Deserialize;
use serde_json::json;

use super::{
    forbid, proposals, run_blocking,
    text::Text,
    visit::{Guest, Outcome, Visit, json},
};
use crate::http::{Problem, hexadecimal::Hex, input::Query};

const INVITATION_MS: u64 = 24 * 3_600_000;

/// The pattern that [`PersonId::parse`] accepts, so that the browser rejects a bad name before it
/// creates a passkey.
const NAME_PATTERN: &str = r"[a-z0-9._:\-]+";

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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Invitee {
    person: String,
}

pub(super) async fn invite(visit: Visit, invitee: Invitee) -> Outcome {
    let console = &visit.guest.console;
    let me = &visit.me;
    let person = parse_person(&invitee.person)?;
    if !may_invite(visit.document(), &me.person, &person) {
        let message = "the policy has no such person, or you may invite only yourself";
        return Err(forbid(message, "ask somebody who signs policies").field("person"));
    }
    visit.api().check_loosening_possible()?;

    let inviter = format!("{}/{}", me.person, me.credential);
    let expires_ms = clock::now_ms().saturating_add(INVITATION_MS);
    let ticket = console.tickets.issue(&ticket_purpose(&person), &inviter, expires_ms)?;
    // Browsers do not send a fragment, so no proxy logs it.
    let link = format!("{}/console/enrol?person={person}#{ticket}", console.site.origin.as_str());
    Ok(json(&json!({"link": link})))
}

/// Verifies an invitation and returns its issuer. An invitation is valid only as long as the
/// passkey with which it was issued.
fn verify_invitation<'i>(
    guest: &Guest,
    person: &PersonId,
    invitation: &'i str,
) -> Result<&'i str, Problem> {
    let policy = guest.api().active_policy()?;
    let content = guest.console.tickets.open(&ticket_purpose(person), invitation, clock::now_ms());
    let (inviter, credential) =
        content.and_then(|text| text.split_once('/')).ok_or_else(invalid_invitation)?;
    if guest.console.sessions.is_redeemed(invitation)
        || policy.document().credential(inviter, credential).is_none()
        || !may_invite(policy.document(), inviter, person)
    {
        return Err(invalid_invitation());
    }
    // A new passkey is a loosening. Refuse it before the invitation is used up.
    guest.api().check_loosening_possible()?;
    Ok(inviter)
}

fn invalid_invitation() -> Problem {
    let message = "the invitation has expired, has been used, or is for somebody else";
    forbid(message, "ask for a new link").field("invitation")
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
    let parse_name = |name: &str| CredentialId::parse(name).map_err(Problem::invalid("name"));
    let person = parse_person(&new.person)?;
    let mut name = parse_name(&new.name)?;
    let passkey =
        passkey(&guest, &new.key)?.with_synced(new.synced).with_credential_id(&new.credential_id.0);
    let key = CredentialKey::from(&passkey.map_err(|error| unusable(&error))?);

    if let Some(invitation) = &new.invitation {
        let inviter = verify_invitation(&guest, &person, invitation)?;
        let policy = guest.api().active_policy()?;
        // The passkey already exists, so pick a free name instead of starting over.
        for number in 2_u32.. {
            if policy.document().enrolled(person.as_str(), name.as_str()).is_none() {
                break;
            }
            name = parse_name(&format!("{}-{number}", new.name))?;
        }

        if !guest.console.sessions.redeem(invitation, INVITATION_MS, clock::now_ms()) {
            return Err(invalid_invitation());
        }
        let drafted = run_blocking({
            let api = guest.api().clone();
            let person = person.clone();
            let name = name.clone();
            let key = key.clone();
            move || {
                draft::with_credential(&proposals::successor(&api)?, &person, &name, &key)
                    .map_err(Problem::invalid("key"))
            }
        });
        let text = drafted.await??;
        guest
            .api()
            .open_unsigned_proposal(text, inviter.to_owned(), Some(person.to_string()))
            .await?;
    }

    let entry = format!(
        "# under [[person]] id = \"{person}\"\n[[person.credential]]\nid = \"{name}\"\n{}\n",
        key.toml_pairs().join("\n")
    );
    Ok(json(&json!({"entry": entry, "code": key.check_code()})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PublicKey {
    key: Hex,
}

pub(super) async fn state(guest: Guest, asked: PublicKey) -> Outcome {
    let material = |passkey: &Passkey| CredentialKey::from(passkey).material();
    let wanted = material(&passkey(&guest, &asked.key)?);
    let policy = guest.api().active_policy();
    let is_enrolled = policy.is_ok_and(|policy| {
        let document = policy.document();
        let mut all =
            document.people().keys().flat_map(|person| document.passkeys(person.as_str()));
        all.any(|(_, passkey)| material(&passkey) == wanted)
    });
    Ok(json(&json!({"state": if is_enrolled { "enrolled" } else { "waiting" }})))
}
