//! From libraries/wallet-client/README.md.

use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::io::FileStore;
use quorate_core::party::{Party, remote::RemoteTransport};
use quorate_wallet_client::HttpClient;

use crate::Outcome;

async fn open(token: &str, identity: IdentityKey, server_key: IdentityPublic, store: FileStore) -> Outcome {
    let http = HttpClient::new("https://wallets.example.com")?.with_bearer_token(token)?;
    let transport = RemoteTransport::new(http, &identity, server_key, "alice")?;
    let party = Party::open(identity, store, transport).await?;
    Ok(())
}
