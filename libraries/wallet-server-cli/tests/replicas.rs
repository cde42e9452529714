//! Two replicas on PostgreSQL.

use std::assert_matches;
use std::io;

use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::channel::Decline;
use quorate_core::party::remote::HttpPost;
use quorate_wallet_client::HttpClient;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::device::{Device, decline};
use crate::program::{Installation, Server};

/// Gives a replica an address that is known before it starts on a free port.
async fn relay() -> (String, watch::Sender<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, target) = watch::channel(String::new());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let address = target.borrow().replace("http://", "");
            tokio::spawn(async move {
                copy_bidirectional(&mut client, &mut TcpStream::connect(address).await?).await?;
                io::Result::Ok(())
            });
        }
    });
    (url, sender)
}

pub(crate) async fn start(installation: &Installation, name: &str) -> Server {
    let (url, target) = relay().await;
    let table = format!("[replica]\nname = \"{name}\"\nurl = \"{url}\"");
    installation.configure(&table);
    let server = installation.run();
    target.send_replace(server.url.clone());
    installation.edit(&format!("\n{table}"), "");
    server
}

#[tokio::test]
#[ignore = "slow: two servers on PostgreSQL"]
async fn replicas_share_wallets_and_limits_and_forward_requests() {
    let Some(database) = quorate_testkit::postgres::database() else { return };
    let installation = Installation::new().await;
    installation.write_secret("database.url", &database);
    installation.write_secret("vault.url", &quorate_testkit::postgres::database().unwrap());
    installation
        .configure("[database]\nurl_file = \"database.url\"\n[vault]\nurl_file = \"vault.url\"");
    let (first, second) = (start(&installation, "a").await, start(&installation, "b").await);

    let (device, _) = Device::with_wallet(&installation, &first, Purpose::Ed25519).await;
    device.pay(&second, "1", 600_000).await.unwrap();
    assert_matches!(decline(device.pay(&first, "2", 600_000).await), Decline::LimitExceeded(_));

    let mut party = device.party_over(&first, Alternating::new(&device, [&first, &second])).await;
    Box::pin(party.refresh_wallet(&device.name, Epoch(1))).await.unwrap();
    drop(party);

    first.stop().await;
    device.pay(&second, "3", 300_000).await.unwrap();
    assert_eq!(installation.succeeds("list")["wallets"][0]["epoch"], 1);
}

/// A load balancer without affinity.
struct Alternating([HttpClient; 2]);

impl Alternating {
    fn new(device: &Device, servers: [&Server; 2]) -> Self {
        Self(servers.map(|server| device.client(server)))
    }
}

impl HttpPost for Alternating {
    fn now_ms(&self) -> u64 {
        0
    }

    async fn sleep(&mut self, _: u64) {}

    async fn post(&mut self, path: &str, body: &[u8], limit: u64) -> io::Result<(u16, Vec<u8>)> {
        self.0.swap(0, 1);
        self.0[0].post(path, body, limit).await
    }
}
