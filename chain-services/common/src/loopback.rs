//! A small HTTP server for programs on this machine.

use std::{net::SocketAddr, time::Duration};

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    Request, Response, StatusCode,
    body::{Buf, Bytes, Incoming},
    header::{CONTENT_TYPE, HeaderValue},
};
use quorate_net::http::{CancellationToken, Eviction, Limits, Listener};
use tokio::{net::TcpListener, time::timeout};

const LIMITS: Limits = Limits {
    // hyper's default.
    buffer: 408 << 10,
    // A call may wait for approvals as long as its operator allows.
    lifetime: Duration::MAX,
    ..Limits::new(512)
};
/// The time in which a request's body must arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// A response whose body is JSON.
pub type JsonResponse<B = Bytes> = Response<Full<B>>;

/// Refuses an address that other machines could reach.
pub fn check_address(listen: SocketAddr) -> Result<(), String> {
    if listen.ip().is_loopback() {
        return Ok(());
    }
    Err(format!(
        "{listen} is not a loopback address; listen on 127.0.0.1 or [::1], and use an SSH tunnel for remote access"
    ))
}

/// Answers requests until the future is dropped.
pub async fn serve<B, F>(
    socket: TcpListener,
    respond: impl Fn(Request<Incoming>) -> F + Send + Sync + 'static,
) where
    B: Buf + Send + 'static,
    F: Future<Output = JsonResponse<B>> + Send + 'static,
{
    // A caller whose request is interrupted cannot tell whether it has paid.
    let listener = Listener { socket, tls: None, limits: LIMITS, eviction: Eviction::Silent };
    listener.serve(respond, CancellationToken::new()).await;
}

/// Reads a body of at most `limit` bytes.
pub async fn read_body(request: Request<Incoming>, limit: usize) -> Result<Bytes, String> {
    match timeout(READ_TIMEOUT, Limited::new(request.into_body(), limit).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        _ => Err(format!("the body is incomplete or has more than {limit} bytes")),
    }
}

/// Returns a response with this JSON text.
pub fn response(status: StatusCode, json: String) -> JsonResponse {
    response_of(status, json.into())
}

/// Like [`response`], for any kind of buffer.
pub fn response_of<B: Buf>(status: StatusCode, json: B) -> JsonResponse<B> {
    let mut response = Response::new(Full::new(json));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
