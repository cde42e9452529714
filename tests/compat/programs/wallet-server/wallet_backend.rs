//! A backend and two phones: creates a wallet, signs under a daily limit, and recovers it.
#![expect(clippy::print_stdout, reason = "an example reports its progress")]

// ANCHOR: backend
use std::{io, path::Path, time::Duration};

use quorate_core::party::channel::{Charge, Item, Scheme};
use quorate_core::party::wallet::{GuardianKey, Guardians, PendingRecovery, RecoverySetup};
use quorate_core::party::{NodeKeys, Party, remote::RemoteTransport};
use quorate_core::{Zeroizing, os_rng, rand_core::Rng as _};
use quorate_core::{hd::DerivationPath, id::Purpose, identity::IdentityPublic, io::FileStore};
use quorate_wallet_server::{
    Backend, Database, HttpClient, MasterKey, ServerConfig, ServerSecret, SigningBatch, Storage,
    WalletServer, http::HeaderMap,
};

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;
type Phone = Party<FileStore, RemoteTransport<HttpClient>>;

const DAILY_LIMIT: u128 = 100;
const DAY_MS: u64 = 86_400_000;

struct DemoBackend;

impl Backend for DemoBackend {
    async fn authenticate(&self, wallet: &str, headers: &HeaderMap) -> bool {
        // A real backend looks up the session, and checks that its account owns the wallet.
        wallet == "alice" && headers.get("authorization").is_some_and(|it| it == "Bearer demo")
    }

    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        // A real backend decodes its chain's transactions, and counts their fees too.
        let charge = |item: &Item| {
            let amount = str::from_utf8(&item.preimage).ok()?.strip_prefix("pay ")?.parse().ok()?;
            let charge = Charge::new("daily", amount, DAILY_LIMIT, DAY_MS);
            (item.scheme == Scheme::Ed25519).then_some(charge)
        };
        batch.items.iter().map(|item| charge(item).ok_or_else(|| "not a payment".into())).collect()
    }

    async fn notify(&self, wallet: &str, recovery: &PendingRecovery) -> io::Result<()> {
        println!("to {wallet}: a recovery has started; veto before {}", recovery.ready_at_ms());
        Ok(())
    }
}

fn random_key() -> Zeroizing<[u8; 32]> {
    let mut key = Zeroizing::new([0; 32]);
    os_rng().fill_bytes(&mut *key);
    key
}

/// Returns the server's URL and identity key.
async fn start_server(folder: &Path) -> Result<(String, IdentityPublic)> {
    // A real backend keeps both keys in its secret manager, and keeps the 48-hour delay.
    let secret = ServerSecret::from_bytes(random_key());
    let master_keys = vec![MasterKey::from_bytes(1, random_key())];
    let mut config = ServerConfig::default();
    config.recovery_delay = Duration::ZERO;

    // A real backend has this folder on a volume that outlives the machine, and so does not call
    // `allow_single_disk`.
    let backups = folder.join("backups");
    std::fs::create_dir(&backups)?;
    let database = Database::sqlite(folder.join("wallets.db")).with_backup_folder(backups);
    let database = database.allow_single_disk();
    let vault = Database::sqlite(folder.join("vault.db"));
    let storage = Storage::open_with_master_keys(database, vault, secret, master_keys).await?;

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(WalletServer::new(storage.clone(), DemoBackend, config).await?.serve(listener));
    Ok((url, storage.identity()))
}

async fn open_phone(folder: &Path, url: &str, server: IdentityPublic) -> Result<Phone> {
    let mut store = FileStore::open(folder)?;
    let identity = NodeKeys::load_or_generate(&mut store).await?.identity;
    let http = HttpClient::new(url)?.with_bearer_token("demo")?;
    let transport = RemoteTransport::new(http, &identity, server, "alice")?;
    Ok(Party::open(identity, store, transport).await?)
}

async fn pay(phone: &mut Phone, idempotency_key: &str, amount: u128) -> Result<()> {
    let server = phone.wallet("alice").await?.server().node_id();
    let item = Item::new(Scheme::Ed25519, DerivationPath::new([0])?, format!("pay {amount}"));
    phone.connect("alice", server).await?.sign(idempotency_key, &[item]).await?;
    println!("{idempotency_key}: signed a payment of {amount}");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (url, server) = start_server(folder.path()).await?;

    let guardian = GuardianKey::generate();
    let guardians = Guardians::single(guardian.guardian());
    let setup = RecoverySetup::new(guardians.clone());
    let mut phone = open_phone(&folder.path().join("phone"), &url, server).await?;
    // The user gives the card to the guardian.
    let card = phone.generate_wallet("alice", Purpose::Ed25519, &server, &setup).await?.card();

    pay(&mut phone, "order-1", 60).await?;
    let declined = pay(&mut phone, "order-2", 60).await.err().ok_or("the limit did not hold")?;
    println!("order-2: {declined}");

    // The phone is lost. The user reads the request's code to the guardian.
    let mut new_phone = open_phone(&folder.path().join("new-phone"), &url, card.server()).await?;
    let request = new_phone.request_recovery(&card, &guardians).await?;
    let code = request.code();
    new_phone.start_recovery(&request, &[guardian.approve(&card, &request, &code)?]).await?;
    let release = new_phone.release_backup(&request).await?;
    new_phone.restore(&request, &[guardian.release(&card, &release, &code)?]).await?;

    let refused = pay(&mut phone, "order-3", 1).await.err().ok_or("the lost phone signed")?;
    println!("lost phone: {refused}");
    pay(&mut new_phone, "order-4", 40).await
}
// ANCHOR_END: backend

#[test]
fn runs() -> Result<()> {
    main()
}
