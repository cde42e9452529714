//! Single HTTP requests, as a web page or a monitoring system makes them.

use http_body_util::{BodyExt as _, Empty};
use hyper::body::Bytes;
use hyper::{HeaderMap, Request, Uri};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;

pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) text: String,
}

impl Reply {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap()
    }
}

pub(crate) async fn request(method: &str, url: &str, headers: &[(&str, &str)]) -> Reply {
    let uri: Uri = url.parse().unwrap();
    let host = uri.authority().unwrap().as_str();
    let socket = TokioIo::new(TcpStream::connect(host).await.unwrap());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await.unwrap();
    tokio::spawn(connection);

    let mut request = Request::builder().method(method).uri(uri.path()).header("host", host);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = sender.send_request(request.body(Empty::<Bytes>::new()).unwrap()).await;

    let (head, body) = response.unwrap().into_parts();
    let text = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
    Reply { status: head.status.as_u16(), headers: head.headers, text }
}

pub(crate) async fn get(url: &str, token: &str) -> Reply {
    request("GET", url, &[("authorization", &format!("Bearer {token}"))]).await
}
