//! Tells a provider's refusal of one method from a rate limit, which can look the same.

use std::collections::HashMap;

use serde::Deserialize;

/// The number of pauses that one method can start without succeeding in between.
const MAX_PAUSES: u8 = 3;
/// The most methods that are counted. Refusals of further ones remain rate limits.
const MAX_METHODS: usize = 64;

/// The number of pauses that each JSON-RPC method has started since its last success.
#[derive(Default)]
pub(super) struct MethodRefusals(HashMap<String, u8>);

impl MethodRefusals {
    /// Notes a refusal by an endpoint that was working. Returns whether the method is at fault.
    pub(super) fn note_refusal(&mut self, request: &str) -> bool {
        let Some(method) = method_of(request) else { return false };
        if self.0.len() >= MAX_METHODS && !self.0.contains_key(method) {
            return false;
        }
        let count = self.0.entry(method.to_owned()).or_default();
        *count = count.saturating_add(1);
        *count > MAX_PAUSES
    }

    pub(super) fn note_success(&mut self, request: &str) {
        if !self.0.is_empty()
            && let Some(method) = method_of(request)
        {
            self.0.remove(method);
        }
    }
}

fn method_of(request: &str) -> Option<&str> {
    #[derive(Deserialize)]
    struct Request<'a> {
        method: &'a str,
    }
    serde_json::from_str::<Request<'_>>(request).ok().map(|request| request.method)
}
