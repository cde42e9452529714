//! An HTTP/1.1 stub on loopback. It sends raw bytes, so a test can also answer wrongly.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    time::timeout,
};

/// A request that a stub has received.
#[derive(Clone, Debug)]
pub struct StubRequest {
    /// The request line.
    pub line: String,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body, which must be UTF-8.
    pub body: String,
}

impl StubRequest {
    /// Reads the next request; `None` once the connection has ended.
    pub async fn read(stream: &mut (impl AsyncBufRead + Unpin)) -> Option<Self> {
        let mut line = String::new();
        if stream.read_line(&mut line).await.ok()? == 0 {
            return None;
        }

        let mut headers = BTreeMap::new();
        loop {
            let mut header = String::new();
            stream.read_line(&mut header).await.ok()?;
            let Some((name, value)) = header.split_once(':') else { break };
            headers.insert(name.to_lowercase(), value.trim().to_owned());
        }

        let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
        stream.read_exact(&mut body).await.ok()?;
        Some(Self { line, headers, body: String::from_utf8(body).ok()? })
    }

    /// Returns the target of the request line.
    pub fn path(&self) -> &str {
        self.line.split(' ').nth(1).expect("a request line")
    }
}

/// Encodes a response. Each of the further `headers` ends with CRLF.
pub fn response(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 {status} \r\n{headers}content-length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// A server on a free port.
#[derive(Debug)]
pub struct HttpStub {
    /// The address on which it listens.
    pub address: SocketAddr,
    /// The idle time after which a connection stays open but gets no answer, as behind a firewall
    /// that has forgotten it.
    pub forgets_after: Duration,
    listener: TcpListener,
}

impl HttpStub {
    /// Takes a port.
    pub async fn bind() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        Self {
            address: listener.local_addr().expect("an address"),
            forgets_after: Duration::MAX,
            listener,
        }
    }

    /// Answers requests until the runtime ends. An answer of `None` closes the connection.
    pub fn serve<F>(self, answer: impl Fn(StubRequest) -> F + Clone + Send + 'static)
    where
        F: Future<Output = Option<Vec<u8>>> + Send,
    {
        tokio::spawn(async move {
            while let Ok((stream, _)) = self.listener.accept().await {
                let answer = answer.clone();
                tokio::spawn(async move {
                    let mut stream = BufReader::new(stream);
                    while let Ok(request) =
                        timeout(self.forgets_after, StubRequest::read(&mut stream)).await
                    {
                        let answering = answer(request?);
                        stream.write_all(&answering.await?).await.ok()?;
                    }
                    std::future::pending::<Option<()>>().await
                });
            }
        });
    }
}
