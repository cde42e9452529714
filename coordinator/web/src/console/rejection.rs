//! The reason for a rejection.
//!
//! A rejection counts whatever its lines are, so the reason is signed as its only line. Statements
//! are ASCII, so all other characters are percent-encoded.

use quorate_policy::{
    approval::{Approval, Decision, display_digest},
    statement::{SignedStatement, Statement},
    text::check_line,
};

use super::internal;
use crate::http::Problem;

const PREFIX: &str = "reason: ";
/// The longest reason, in characters.
pub(super) const MAX_REASON: usize = 200;

fn check(reason: &str) -> Result<(), String> {
    if reason.chars().count() > MAX_REASON {
        return Err(format!("the reason has more than {MAX_REASON} characters"));
    }
    check_line(reason).map_err(|error| error.to_string())
}

/// Puts a reason, if there is one, into the text of a rejection.
pub(super) fn with_reason(text: String, reason: &str) -> Result<String, Problem> {
    if reason.is_empty() {
        return Ok(text);
    }
    check(reason).map_err(|why| Problem::malformed("reason", why))?;
    let Ok(Statement::Approval(vote)) = Statement::parse(text.as_bytes()) else {
        return Err(internal("a drafted rejection does not parse"));
    };
    let encoded: String = form_urlencoded::byte_serialize(reason.trim().as_bytes()).collect();
    let lines = vec![format!("{PREFIX}{}", encoded.replace('+', " "))];
    let vote = Approval { display: display_digest(&lines), lines, ..vote };
    String::from_utf8(Statement::Approval(vote).render()).map_err(internal)
}

/// Returns the signer and the reason of an encoded statement, if it is a rejection with a reason.
pub(super) fn reason_of(statement: &[u8]) -> Option<(String, String)> {
    let signed = SignedStatement::decode(statement).ok()?;
    let Statement::Approval(Approval { decision: Decision::Reject, lines, .. }) =
        signed.statement()
    else {
        return None;
    };
    let [line] = lines.as_slice() else { return None };
    let (reason, _) = form_urlencoded::parse(line.strip_prefix(PREFIX)?.as_bytes()).next()?;
    check(&reason).ok()?;
    Some((signed.person().to_owned(), reason.into_owned()))
}
