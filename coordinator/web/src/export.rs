//! Responses that browsers save as files, and the limit of one running export per caller.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use parking_lot::Mutex;
use quorate_proto::v1::FailureCode;

use crate::http::{Problem, refuse};

pub(crate) const CSV: &str = "text/csv; charset=utf-8";

/// The running exports: at most one per owner, so that a slow reader cannot block others.
pub(crate) struct RunningExports<K>(Mutex<BTreeMap<K, Weak<()>>>);

impl<K> Default for RunningExports<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord> RunningExports<K> {
    /// Starts an export, which runs until the result is dropped.
    pub(crate) fn take(&self, owner: K) -> Result<Arc<()>, Problem> {
        let mut running = self.0.lock();
        running.retain(|_, turn| turn.strong_count() > 0);
        if running.contains_key(&owner) {
            let message = "another export of yours is running";
            return Err(refuse(FailureCode::Limit, message, "try again when it has ended"));
        }
        let turn = Arc::new(());
        running.insert(owner, Arc::downgrade(&turn));
        Ok(turn)
    }
}

/// Returns a response that browsers save as a file.
pub(crate) fn file(name: &str, media_type: &str, body: impl Into<Body>) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    ([(header::CONTENT_TYPE, media_type), (header::CONTENT_DISPOSITION, &disposition)], body.into())
        .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_owner_has_one_export_at_a_time() {
        let turns = RunningExports::default();
        let held = turns.take("ann");
        assert!(turns.take("ann").is_err() && turns.take("ben").is_ok());
        drop(held);
        assert!(turns.take("ann").is_ok());
    }
}
