//! The headers of real requests.

use std::{convert::Infallible, fs, os::unix::fs::PermissionsExt as _};

use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use quorate_host::settings::parse;
use serde_json::json;
use tokio::net::TcpListener;

use crate::{bitcoin::FACTORY, rpc::Endpoints, settings::read_chains};

/// Accepts only the credentials of the example in RFC 7617.
async fn answer(request: Request<Incoming>) -> Result<Response<String>, Infallible> {
    let headers = request.headers();
    let is_known = headers["authorization"] == "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==";
    let body = json!({"result": headers["accept-encoding"].to_str().unwrap()}).to_string();
    Ok(Response::builder().status(if is_known { 200 } else { 401 }).body(body).unwrap())
}

#[tokio::test]
async fn a_new_cookie_is_read_and_gzip_is_requested() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let stream = TokioIo::new(stream);
            tokio::spawn(http1::Builder::new().serve_connection(stream, service_fn(answer)));
        }
    });
    let dir = tempfile::tempdir().unwrap();
    let cookie = dir.path().join(".cookie");
    fs::write(&cookie, "__cookie__:old").unwrap();
    fs::set_permissions(&cookie, fs::Permissions::from_mode(0o600)).unwrap();
    let text = format!(
        "[chain.a]\nid = 'bitcoin:regtest'\ntimeout = '5m'\n\
         [endpoint.b]\nchain = 'a'\nurl = 'http://{address}'\nbasic_auth_file = '.cookie'"
    );
    let (chains, _) = parse(&text, dir.path(), |tables| Some(read_chains(tables)));
    let settings = chains.unwrap().remove(0);
    let endpoints = Endpoints::new(settings.chain, &settings.rpc, FACTORY.identify).unwrap();

    fs::write(&cookie, "Aladdin:open sesame").unwrap();
    assert_eq!(endpoints.all[0].call("read", json!([])).await, Ok(json!("gzip")));
}
