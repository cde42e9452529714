//! A device whose requests arrive slowly.

use std::io;
use std::time::Duration;

use quorate_core::party::Party;
use quorate_core::party::remote::{HttpPost, RemoteTransport};
use quorate_core::party::shared::FencedStore;
use quorate_wallet_server::http::Uri;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::device::{Device, TIMEOUT_MS};
use crate::memory_store::MemoryStore;

/// A link to replica `a` that waits before each request and between the parts of its body.
pub(crate) struct SlowLink {
    address: String,
    wallet: String,
}

impl SlowLink {
    const DELAY: Duration = Duration::from_millis(300);
    const PART: usize = 20_000;

    fn new(cluster: &Cluster, wallet: &str) -> Self {
        let url: Uri = cluster.replicas[0].url.parse().unwrap();
        Self { address: url.authority().unwrap().to_string(), wallet: wallet.to_owned() }
    }
}

impl HttpPost for SlowLink {
    fn now_ms(&self) -> u64 {
        0
    }

    async fn sleep(&mut self, _: u64) {}

    async fn post(&mut self, path: &str, body: &[u8], _: u64) -> io::Result<(u16, Vec<u8>)> {
        let mut socket = TcpStream::connect(&self.address).await?;
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\
             Authorization: Bearer {}\r\nContent-Length: {}\r\n\r\n",
            self.wallet,
            body.len()
        );
        socket.write_all(head.as_bytes()).await?;
        for part in body.chunks(Self::PART) {
            sleep(Self::DELAY).await;
            socket.write_all(part).await?;
        }

        let mut response = Vec::new();
        socket.read_to_end(&mut response).await?;
        let start = response.windows(4).position(|it| it == b"\r\n\r\n").unwrap() + 4;
        let status = String::from_utf8_lossy(&response[9..12]).parse().unwrap();
        Ok((status, response.split_off(start)))
    }
}

pub(crate) async fn slow_party(
    cluster: &Cluster,
    device: &Device,
) -> Party<FencedStore<MemoryStore>, RemoteTransport<SlowLink>> {
    let link = SlowLink::new(cluster, &device.wallet);
    let transport =
        RemoteTransport::new(link, &device.identity(), device.server, &device.wallet).unwrap();
    let store = FencedStore::open(device.store.clone()).await.unwrap();
    Party::open(device.identity(), store, transport).await.unwrap().with_timeout_ms(TIMEOUT_MS)
}
