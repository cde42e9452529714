//! Responses that browsers save as files, and the limit of one running export per caller.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Weak},
};

use axum::{
    body::{Body, Bytes},
    http::header,
    response::{IntoResponse as _, Response},
};
use futures_util::{Stream, StreamExt as _};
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
    pub(crate) fn take(&self, owner: K) -> Result<ExportSlot, Problem> {
        let mut running = self.0.lock();
        running.retain(|_, slot| slot.strong_count() > 0);
        if running.contains_key(&owner) {
            let message = "another export of yours is running";
            return Err(refuse(FailureCode::Limit, message, "try again when it has ended"));
        }
        let slot = ExportSlot(Arc::new(()));
        running.insert(owner, Arc::downgrade(&slot.0));
        Ok(slot)
    }
}

/// An owner's one running export. Dropping it lets the owner start another.
pub(crate) struct ExportSlot(Arc<()>);

impl ExportSlot {
    /// Returns a body that holds the slot until the download ends or is abandoned. An error aborts
    /// the connection, so that a partial file is never taken for a complete one.
    pub(crate) fn into_body<T: Into<Bytes> + 'static>(
        self,
        parts: impl Stream<Item = io::Result<T>> + Send + 'static,
    ) -> Body {
        Body::from_stream(parts.inspect(move |_| {
            // Naming the slot moves it into the stream.
            let _slot = &self;
        }))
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
        let exports = RunningExports::default();
        let held = exports.take("ann");
        assert!(exports.take("ann").is_err() && exports.take("ben").is_ok());
        drop(held);
        assert!(exports.take("ann").is_ok());
    }
}
