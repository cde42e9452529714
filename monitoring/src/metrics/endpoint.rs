//! The unauthenticated `GET /metrics` endpoint. Connections are limited in number and lifetime, and
//! serve one request each.

use std::{collections::VecDeque, convert::Infallible, sync::Arc, time::Duration};

use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Bytes, Incoming},
    header::{ALLOW, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS},
    http::request::Parts,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use prometheus_client::encoding::prometheus_text;
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

use super::exporter::Source;

/// The connection limit. A new connection evicts the oldest, so that idle connections cannot block
/// scrapes.
pub(super) const CONNECTIONS: usize = 16;

/// The maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of a request head, in bytes.
const MAX_HEAD: usize = 16 << 10;

/// The pause after `accept` fails, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves until dropped, which also closes its connections.
pub(super) async fn serve(listener: TcpListener, source: Arc<Source>) {
    let mut tasks = JoinSet::new();
    let mut open = VecDeque::<AbortHandle>::new();
    loop {
        let Ok((tcp, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };

        while tasks.try_join_next().is_some() {}
        open.retain(|task| !task.is_finished());
        if open.len() >= CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        open.push_back(tasks.spawn(serve_connection(tcp, Arc::clone(&source))));
    }
}

async fn serve_connection(tcp: TcpStream, source: Arc<Source>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let source = Arc::clone(&source);
        async move { Ok::<_, Infallible>(answer(source, request.into_parts().0).await) }
    });

    let mut http = http1::Builder::new();
    http.keep_alive(false).max_buf_size(MAX_HEAD);
    let served = timeout(CONNECTION_TIMEOUT, http.serve_connection(TokioIo::new(tcp), service));
    if let Ok(Err(error)) = served.await {
        tracing::debug!(%error, "metrics connection failed");
    }
}

async fn answer(source: Arc<Source>, request: Parts) -> Response<Full<Bytes>> {
    if request.uri.path() != "/metrics" {
        return reply(StatusCode::NOT_FOUND, "not found; metrics are at /metrics\n".into());
    }
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        let mut refusal = reply(StatusCode::METHOD_NOT_ALLOWED, "use GET\n".into());
        let allowed = HeaderValue::from_static("GET, HEAD");
        refusal.headers_mut().insert(ALLOW, allowed);
        return refusal;
    }

    // `take` returns a snapshot of all metrics, which may be cached.
    let Some(taken) = source.take().await else {
        let text = "failed to collect metrics; see the log\n";
        return reply(StatusCode::INTERNAL_SERVER_ERROR, text.into());
    };
    reply(StatusCode::OK, taken.text)
}

fn reply(status: StatusCode, text: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    let plain = HeaderValue::from_static(prometheus_text::CONTENT_TYPE);
    headers.insert(CONTENT_TYPE, plain);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
