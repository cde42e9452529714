//! Audit entries for sign-ins and sign-outs.

use quorate_audit::{AuditEntry, Kind};

use super::{sessions::Holder, visit::Guest};
use crate::http::Problem;

fn with_source(guest: &Guest, entry: AuditEntry) -> AuditEntry {
    entry.with("source_ip", guest.remote.map(|remote| remote.0.to_string()))
}

/// Records a session event. `event` is `signed-in` or `signed-out`.
pub(super) fn session(guest: &Guest, event: &str, holder: &Holder) {
    let recorder = guest.api().recorder();
    let entry = recorder
        .entry(Kind::SIGN_IN, event)
        .actor(holder.person.as_str())
        .with("credential", holder.credential.as_str())
        .with("suspended", holder.suspended.then_some(true))
        .with("maybe_copied", holder.maybe_copied.then_some(true));
    recorder.note(with_source(guest, entry));
}

pub(super) fn refused(guest: &Guest, problem: &Problem) {
    let recorder = guest.api().recorder();
    let entry = recorder.refused(Kind::SIGN_IN, problem.detail());
    recorder.note_folded(with_source(guest, entry));
}
