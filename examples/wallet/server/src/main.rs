//! The server of the example wallet. Like its test chain, it forgets everything when it stops.

mod accounts;
mod payments;

use std::{env, error::Error, future::ready, io, path::Path, sync::Arc, time::Duration};

use axum::http::{HeaderMap, header::CONTENT_SECURITY_POLICY};
use axum::routing::{get, post};
use axum::{Json, Router, extract::Request, middleware::map_response, response::Response};
use quorate_core::party::{channel::Charge, wallet::PendingRecovery};
use quorate_core::{Zeroizing, os_rng, rand_core::Rng as _};
use quorate_wallet_server::{
    Backend, Database, ServerConfig, ServerSecret, SigningBatch, Storage, WalletServer,
};
use serde::Serialize;
use tokio::net::TcpListener;
use tower_http::services::ServeDir;

use crate::accounts::Accounts;

const USAGE: &str = "usage: example-wallet-server PAGES EMPTY_FOLDER RPC_URL PORT DELAY_SECONDS";

struct ExampleBackend(Arc<Accounts>);

impl Backend for ExampleBackend {
    async fn authenticate(&self, wallet: &str, headers: &HeaderMap) -> bool {
        self.0.is_logged_in(wallet, headers)
    }

    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        payments::charges(batch.items).ok_or_else(|| "only plain ETH payments are signed".into())
    }

    /// A product sends mail or a push message here. This page shows the warning only while open.
    async fn notify(&self, wallet: &str, _: &PendingRecovery) -> io::Result<()> {
        println!("A recovery of wallet {wallet} has started.");
        Ok(())
    }
}

#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
struct PageSettings {
    server_key: String,
    rpc_url: String,
    daily_limit: String,
}

fn random() -> [u8; 32] {
    let mut bytes = [0; 32];
    os_rng().fill_bytes(&mut bytes);
    bytes
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, pages, folder, rpc_url, port, delay] = &Vec::from_iter(env::args())[..] else {
        return Err(USAGE.into());
    };
    let listener = TcpListener::bind(format!("127.0.0.1:{port}")).await;
    let listener =
        listener.map_err(|it| format!("cannot use port {port} ({it}); choose another"))?;
    let origin = format!("http://localhost:{}", listener.local_addr()?.port());

    let [database, vault] =
        ["wallets.db", "vault.db"].map(|it| Database::sqlite(Path::new(folder).join(it)));
    let secret = ServerSecret::from_bytes(Zeroizing::new(random()));
    let storage = Storage::open(database, vault, secret).await?;
    let settings = PageSettings {
        server_key: hex::encode(storage.identity().as_bytes()),
        rpc_url: rpc_url.clone(),
        daily_limit: payments::DAILY_LIMIT_WEI.to_string(),
    };
    let mut config = ServerConfig::default();
    let delay = delay.parse().map_err(|_| "invalid delay; give a number of seconds")?;
    config.recovery_delay = Duration::from_secs(delay);
    let accounts = Arc::new(Accounts::new(&origin));
    let wallets = WalletServer::new(storage, ExampleBackend(Arc::clone(&accounts)), config).await?;

    let policy = format!(
        "default-src 'self'; script-src 'self' 'wasm-unsafe-eval'; connect-src 'self' {rpc_url}; \
        img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"
    );
    let headers = [(CONTENT_SECURITY_POLICY, policy)];
    let routes = Router::new()
        .route("/api/settings", get(Json(settings)))
        .route("/api/register", post(accounts::register))
        .route("/api/challenge", post(accounts::challenge))
        .route("/api/login", post(accounts::login))
        .route("/wallets/{*rest}", post(async move |it: Request| wallets.handle(it).await))
        .fallback_service(ServeDir::new(pages))
        .layer(map_response(move |response: Response| ready((headers.clone(), response))))
        .with_state(accounts);
    println!("Open {origin}");
    Ok(axum::serve(listener, routes).await?)
}
