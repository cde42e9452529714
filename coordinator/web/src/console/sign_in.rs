//! Signing in with a passkey of the policy in force, and signing out.

use std::{num::NonZeroU32, sync::Arc};

use askama::Template;
use axum::{http::header, response::IntoResponse as _};
use governor::Quota;
use quorate_coordinator_engine::{clock, intake::limit::CallLimit};
use quorate_policy::{
    document::Document,
    passkey::{Assertion, AssertionError},
};
use quorate_proto::v1::FailureCode;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{
    audit, forbid, random_bytes, refuse,
    sessions::{self, CHALLENGE_MS, Holder},
    text::Text,
    visit::{EmptyBody, Guest, Outcome, Visit, json},
    workers,
};
use crate::http::{
    Problem, Remote,
    hexadecimal::Hex,
    input::{self, Query},
};

/// The domain separator of sign-in challenges. A statement's hash input starts with non-text bytes,
/// so an assertion for one cannot be used for the other.
const DOMAIN: &str = "quorate/console/v1/sign-in\n";

const PER_MINUTE: NonZeroU32 = NonZeroU32::MIN.saturating_add(19);

/// Failed sign-ins per address. A valid assertion is never counted, so guessing cannot lock anyone
/// out.
pub(super) type FailedSignIns = CallLimit<Option<Remote>>;

pub(super) fn failed_sign_ins() -> FailedSignIns {
    CallLimit::with_quota(Quota::per_minute(PER_MINUTE))
}

/// A passkey's assertion, as sent by the browser.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Answer {
    credential_id: Hex,
    authenticator_data: Hex,
    client_data_json: Hex,
    signature: Hex,
}

impl Answer {
    pub(super) fn assertion(&self) -> Result<Assertion, Problem> {
        Assertion::new(&self.authenticator_data.0, &self.client_data_json.0, &self.signature.0)
            .map_err(|error| Problem::malformed(&format!("answer.{}", error.field()), error))
    }
}

impl Holder {
    /// Checks that this passkey has signed a challenge.
    pub(super) fn verify(
        &self,
        challenge: &[u8; 32],
        assertion: &Assertion,
    ) -> Result<(), Problem> {
        self.passkey.verify(challenge, assertion).map_err(|error| not_verified(&error))
    }
}

pub(super) fn not_verified(error: &AssertionError) -> Problem {
    let hint = "use an enrolled passkey, on the console's own address";
    forbid(error.to_string(), hint).field(&format!("answer.{}", error.field()))
}

#[derive(Template)]
#[template(path = "sign_in.html")]
struct Page {
    t: Text,
    next: String,
    /// Whether the browser has the cookie of a session that has ended.
    has_ended: bool,
}

pub(super) fn show(guest: &Guest) -> Outcome {
    let next = Query::parse(guest.uri.query())?.text("next");
    let next = next.filter(|path| path.starts_with("/console/")).unwrap_or_else(|| "/".to_owned());
    let sessions = &guest.console.sessions;
    let has_ended =
        guest.session().is_some_and(|id| sessions.find(&id, false, clock::now_ms()).is_none());
    guest.show(guest.t.say("sign_in.title"), &Page { t: guest.t, next, has_ended })
}

pub(super) async fn challenge(guest: Guest, _: EmptyBody) -> Outcome {
    let expires_ms = clock::now_ms().saturating_add(CHALLENGE_MS);
    let ticket = guest.console.tickets.issue(DOMAIN, &hex::encode(random_bytes()?), expires_ms)?;
    Ok(json(&json!({"ticket": ticket})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Proof {
    ticket: String,
    #[serde(deserialize_with = "input::object")]
    answer: Answer,
    /// Signs in although the signature counter is behind. If a clone has advanced it, the owner
    /// must still be able to freeze, suspend and replace the passkey.
    #[serde(default)]
    despite_counter: bool,
}

/// Returns every passkey of the policy.
fn holders(document: &Document) -> impl Iterator<Item = Holder> {
    document.people().iter().flat_map(move |(person, entry)| {
        entry.credentials.iter().filter_map(move |(id, key)| {
            Some(Holder {
                person: person.to_string(),
                credential: id.to_string(),
                passkey: key.passkey()?,
                maybe_copied: false,
                suspended: document.credential(person.as_str(), id.as_str()).is_none(),
            })
        })
    })
}

/// Finds the passkey that made an assertion. Credential ids are optional in the policy, so all
/// passkeys without one are tried.
fn identify(guest: &Guest, proof: &Proof, assertion: &Assertion) -> Result<Holder, Problem> {
    let policy = guest.api().active_policy()?;
    let with_id = |id: Option<&[u8]>| {
        Vec::from_iter(
            holders(policy.document()).filter(|holder| holder.passkey.credential_id() == id),
        )
    };
    let named = with_id(Some(&proof.answer.credential_id.0));
    let challenge = Sha256::new_with_prefix(DOMAIN).chain_update(&proof.ticket).finalize().into();

    let message = "the policy in force does not have this passkey";
    let mut problem = forbid(message, "enrol the passkey first").field("answer.credential_id");
    for holder in named.into_iter().chain(with_id(None)) {
        match holder.verify(&challenge, assertion) {
            Ok(()) if !holder.suspended || holder.is_valid(policy.document()) => return Ok(holder),
            Ok(()) => {
                let hint = "reinstate or replace it through a policy change";
                problem = forbid("this passkey is suspended", hint).field("answer");
                break;
            }
            Err(refusal) if holder.passkey.credential_id().is_some() => problem = refusal,
            Err(_) => {}
        }
    }
    // Counts this failure. Above the rate, the limit's refusal replaces the problem.
    guest.console.failed_sign_ins.check(&guest.remote)?;
    Err(problem)
}

pub(super) async fn begin(guest: Guest, proof: Proof) -> Outcome {
    let guest = Arc::new(guest);
    let proof = Arc::new(proof);
    let console = &guest.console;
    let now_ms = clock::now_ms();
    let spent = |code, message| refuse(code, message, "sign in again").field("ticket");
    if console.tickets.open(DOMAIN, &proof.ticket, now_ms).is_err() {
        let message = "the challenge has expired, or is not from this coordinator";
        return Err(spent(FailureCode::NotAuthorised, message));
    }

    let assertion = proof.answer.assertion()?;
    let identified = workers::SIGN_INS.run({
        let guest = Arc::clone(&guest);
        let proof = Arc::clone(&proof);
        let assertion = assertion.clone();
        move || identify(&guest, &proof, &assertion)
    });
    let mut holder = identified.await?.inspect_err(|problem| audit::refused(&guest, problem))?;

    if !console.sessions.redeem(&proof.ticket, None, CHALLENGE_MS, now_ms) {
        return Err(spent(FailureCode::Replayed, "the challenge has been answered before"));
    }
    match guest.api().record_sign_count(&holder.passkey, &assertion).await {
        Ok(()) => {}
        Err(failure) if failure.code() != FailureCode::Replayed => return Err(failure.into()),
        Err(_) if proof.despite_counter => holder.maybe_copied = true,
        Err(failure) => return Err(Problem::from(failure).field("answer.authenticator_data")),
    }

    tracing::info!(
        person = holder.person,
        credential = holder.credential,
        suspended = holder.suspended,
        "signed in to the console"
    );
    audit::session(&guest, "signed-in", &holder);

    let token = Zeroizing::new(hex::encode(random_bytes()?));
    let session = sessions::token_hash(&token);
    console.sessions.begin(session, holder, now_ms);
    let (name, attributes) = guest.session_cookie();
    let cookie = [(header::SET_COOKIE, format!("{name}={}; {attributes}", *token))];
    Ok((cookie, json(&json!({"csrf_token": sessions::csrf_token(&session)}))).into_response())
}

pub(super) async fn end(visit: Visit, _: EmptyBody) -> Outcome {
    visit.guest.console.sessions.end(&visit.session);
    audit::session(&visit.guest, "signed-out", &visit.me);
    let (name, attributes) = visit.guest.session_cookie();
    let cookie = [(header::SET_COOKIE, format!("{name}=; Max-Age=0; {attributes}"))];
    Ok((cookie, json(&json!({"location": "/"}))).into_response())
}
