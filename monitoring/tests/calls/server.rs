//! A server that answers each request as its script says, and certificates for it.

use parking_lot::Mutex;
use std::{collections::VecDeque, path::Path, sync::Arc, time::Duration};

use quorate_testkit::files::write_private;
use quorate_testkit::http::StubRequest;
use rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivateKeyDer};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

pub(crate) enum Action {
    /// Sends these bytes and keeps the connection open.
    Send(String),
    /// Sends these bytes and closes the connection.
    HangUp(String),
    /// Sends a response head, then single bytes slowly and forever.
    Drip,
    Silence,
}

pub(crate) fn status(code: u16, headers: &str) -> Action {
    Action::Send(format!("HTTP/1.1 {code} X\r\n{headers}content-length: 2\r\n\r\nok"))
}

/// Answers 200 once its script has ended.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) port: u16,
    pub(crate) script: Arc<Mutex<VecDeque<Action>>>,
    seen: Arc<Mutex<Vec<StubRequest>>>,
}

impl Server {
    pub(crate) async fn start(
        script: impl IntoIterator<Item = Action>,
        tls: Option<TlsAcceptor>,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self {
            port: listener.local_addr().unwrap().port(),
            script: Arc::new(Mutex::new(script.into_iter().collect())),
            seen: Arc::default(),
        };
        let serving = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (server, tls) = (serving.clone(), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => server.serve(tls.accept(stream).await.ok()?).await,
                        None => server.serve(stream).await,
                    }
                });
            }
        });
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/in", self.port)
    }

    pub(crate) fn seen(&self) -> Vec<StubRequest> {
        self.seen.lock().clone()
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let request = StubRequest::read(&mut stream).await?;
            self.seen.lock().push(request);
            let act = self.script.lock().pop_front();
            match act.unwrap_or_else(|| status(200, "")) {
                Action::Send(text) => stream.write_all(text.as_bytes()).await.ok()?,
                Action::HangUp(text) => return stream.write_all(text.as_bytes()).await.ok(),
                Action::Silence => std::future::pending().await,
                Action::Drip => {
                    let head = b"HTTP/1.1 200 X\r\ncontent-length: 60000\r\n\r\n";
                    stream.write_all(head).await.ok()?;
                    loop {
                        stream.write_all(b"x").await.ok()?;
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                }
            }
            stream.flush().await.ok()?;
        }
    }
}

/// Writes `NAME.pem` and `NAME.key` for `localhost`, signed by themselves.
pub(crate) fn certify(folder: &Path, name: &str) -> TlsAcceptor {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    let cert = params.self_signed(&key).unwrap();
    std::fs::write(folder.join(format!("{name}.pem")), cert.pem()).unwrap();
    write_private(&folder.join(format!("{name}.key")), &key.serialize_pem());
    let secret = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], secret);
    TlsAcceptor::from(Arc::new(config.unwrap()))
}
