//! A wallet server for tests and first trials. It signs anything for the login `Bearer test`, and
//! its secret is public, so that tests can forge its replies. Never fund its wallets.

use std::{env, error::Error, io, path::Path, time::Duration};

use axum::{Router, extract::Request, http::HeaderMap, serve::ListenerExt as _};
use quorate_core::party::{channel::Charge, wallet::PendingRecovery};
use quorate_core::{Zeroizing, identity::ExchangeKey, os_rng};
use quorate_wallet_server::{
    Backend, Database, Login, MasterKey, ServerConfig, ServerSecret, SigningBatch, Storage,
    WalletServer,
};
use tokio::net::TcpListener;
use tower_http::cors::CorsLayer;

const DAILY_LIMIT: u128 = 100;
const DAY_MS: u64 = 86_400_000;

struct TestBackend {
    exit_key: [u8; 32],
}

impl Backend for TestBackend {
    async fn authenticate(&self, _: &str, headers: &HeaderMap) -> bool {
        headers.get("authorization").is_some_and(|it| it == "Bearer test")
    }

    /// A context of one byte is the amount to charge.
    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        match *batch.context {
            [0] => Err("the amount is zero".to_owned()),
            [amount] => Ok(vec![Charge::new("daily", amount.into(), DAILY_LIMIT, DAY_MS)]),
            _ => Ok(Vec::new()),
        }
    }

    async fn notify(&self, _: &str, _: &PendingRecovery) -> io::Result<()> {
        Ok(())
    }

    async fn allow_copy(&self, wallet: &str, _: &Login) -> bool {
        !wallet.starts_with("no-copy-")
    }

    async fn exit_key(&self, wallet: &str) -> io::Result<Option<[u8; 32]>> {
        Ok(wallet.starts_with("exit-").then_some(self.exit_key))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [_, folder, delay] = &Vec::from_iter(env::args())[..] else {
        return Err("usage: wallet-test-server FOLDER RECOVERY_DELAY_SECONDS".into());
    };
    let mut config = ServerConfig::default();
    config.recovery_delay = Duration::from_secs(delay.parse()?);
    let secret = ServerSecret::from_bytes(Zeroizing::new([0; 32]));
    let master_keys = vec![MasterKey::from_bytes(1, Zeroizing::new([1; 32]))];
    let [database, vault] =
        ["wallets.db", "vault.db"].map(|it| Database::sqlite(Path::new(folder).join(it)));
    let database = database.allow_single_disk();
    let storage = Storage::open_with_master_keys(database, vault, secret, master_keys).await?;

    let exit_key = ExchangeKey::generate(&mut os_rng()).public();
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!(
        "url http://{} serverKey {} exitKey {}",
        listener.local_addr()?,
        hex::encode(storage.identity().as_bytes()),
        hex::encode(exit_key)
    );
    let server = WalletServer::new(storage, TestBackend { exit_key }, config).await?;
    let routes = Router::new()
        .fallback(async move |request: Request| server.handle(request).await)
        .layer(CorsLayer::very_permissive().max_age(Duration::from_hours(1)));
    Ok(axum::serve(listener.tap_io(|socket| drop(socket.set_nodelay(true))), routes).await?)
}
