//! Calls to chain nodes and login providers, which have large responses, several paths or `GET`.
//!
//! A `Caller` is an HTTP client for one configured URL, its `Target`.

use core::time::Duration;
use std::sync::Arc;

use super::{Answer, CallError, Caller, Shared, Target, TargetError, pool_for};

/// Like [`Caller::new`], for responses of up to `max_answer` bytes. Only the first
/// [`MAX_ANSWER`](super::MAX_ANSWER) bytes are reliably wiped.
///
/// # Errors
/// [`TargetError::Certificates`].
pub fn caller_with_limit(
    target: Target,
    timeout: Duration,
    max_answer: usize,
) -> Result<Caller, TargetError> {
    let pool = pool_for(&target, timeout)?;
    Ok(Caller(Arc::new(Shared { target, timeout, max_answer, pool })))
}

/// Like [`Caller::post`], to a path below the caller's target.
///
/// # Errors
/// [`CallError`], also for a path that [`Target::below`] refuses.
pub async fn post_below(
    caller: &Caller,
    path: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> Result<Answer, CallError> {
    let target = caller.0.target.below(path).map_err(|_| CallError::Header(":path".to_owned()))?;
    caller.post_to(&target, headers, body).await
}

/// Like [`Caller::post`], with the method `GET`.
///
/// # Errors
/// [`CallError`] if there is no complete response.
#[cfg(not(quorate_node_only))]
pub async fn get(caller: &Caller) -> Result<Answer, CallError> {
    let Shared { target, timeout, .. } = &*caller.0;
    let mut request = Caller::request(target, &[], hyper::body::Bytes::new())?;
    *request.method_mut() = hyper::Method::GET;
    request.headers_mut().remove(hyper::header::CONTENT_TYPE);

    let answer = tokio::time::timeout(*timeout, caller.exchange(request)).await;
    answer.map_err(|_| CallError::TimedOut(*timeout))?
}
