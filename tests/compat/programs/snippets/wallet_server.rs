//! From docs/library/wallet-server.md.

use std::sync::Arc;

use quorate_core::id::Purpose;
use quorate_core::party::channel::{Charge, Item};
use quorate_wallet_server::{Backend, Login, ServerConfig, SigningBatch, Storage, WalletServer, rustls};
use tokio::net::TcpListener;

use crate::Outcome;

const DAILY_LIMIT: u128 = 100;
const DAY_MS: u64 = 86_400_000;

struct Session {
    has_second_factor: bool,
}

async fn test_review(backend: impl Backend, items: Vec<Item>) -> Outcome {
    let public = quorate_core::party::channel::example_key(Purpose::Ed25519)?;
    let login = Login::new(Session { has_second_factor: true }); // review calls batch.login.get::<Session>()
    let mut batch = SigningBatch::new("alice", &public, &items);
    batch.login = &login;
    assert_eq!(backend.review(batch).await?, [Charge::new("daily", 60, DAILY_LIMIT, DAY_MS)]);
    Ok(())
}

async fn serve(storage: Storage, backend: impl Backend, listener: TcpListener, tls: Arc<rustls::ServerConfig>) -> Outcome {
    let config = ServerConfig::replica("replica-1", "https://replica-1.internal:8443");
    WalletServer::new(storage, backend, config).await?.serve_tls(listener, tls).await;
    Ok(())
}
