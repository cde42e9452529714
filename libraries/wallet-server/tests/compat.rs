//! The wallets that release 5a494c80 stored. `tests/compat/README.md` describes the archive.

mod outdated_device;

use std::assert_matches;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use quorate_core::Transport;
use quorate_core::id::NodeId;
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::io::FileStore;
use quorate_core::party::channel::{Charge, Decline, Item, Outcome, Scheme, Signed};
use quorate_core::party::remote::RemoteTransport;
use quorate_core::party::wallet::{
    ExitKit, GuardianKey, RecoveryProgress::Waiting, Wallet, WalletCard,
};
use quorate_core::party::{NodeKeys, Party};
use quorate_core::session::{Inbound, Outbound};
use quorate_testkit::archives;
use quorate_wallet_server::{
    Database, HttpClient, ServerConfig, ServerSecret, Storage, WalletServer,
};
use sha3::{Digest as _, Keccak256};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use self::outdated_device::OutdatedDevice;
use crate::cluster::{LIMIT, TestBackend, master_keys};
use crate::device::{TIMEOUT_MS, guardians};

const WALLETS: [(&str, Scheme); 2] = [("eth", Scheme::EcdsaKeccak256), ("sol", Scheme::Ed25519)];

/// The secrets with which the archive was made.
const SERVER_SECRET: [u8; 32] = [7; 32];
const RECOVERY_KEY: [u8; 32] = [8; 32];
const EXIT_KEY: [u8; 32] = [9; 32];

/// A time just after the archived payments: 2027-01-01T08:00:00Z.
const ARCHIVED_MS: u64 = 1_798_790_400_000;

/// Commands and refusal codes of the wallet protocol.
const REFRESH: u8 = 3;
const VETO: u8 = 5;
const SERVER_FAILED: u8 = 1;
const INVALID_FRAME: u8 = 6;

type HttpParty = Party<FileStore, RemoteTransport<HttpClient>>;

struct ArchivedWallets {
    storage: Storage,
    root: PathBuf,
    _dir: TempDir,
}

impl ArchivedWallets {
    async fn open() -> Self {
        let dir = tempfile::tempdir().unwrap();
        archives::unpack("wallets-5a494c80", dir.path());
        let root = dir.path().join("wallets");

        let database = Database::sqlite(root.join("wallets.db")).allow_single_disk();
        let vault = Database::sqlite(root.join("vault.db"));
        let secret = ServerSecret::from_bytes(SERVER_SECRET.into());
        let opened = Storage::open_with_master_keys(database, vault, secret, master_keys(&[1]));
        let storage = opened.await.unwrap();
        Self { storage, root, _dir: dir }
    }

    fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.root.join(file)).unwrap()
    }

    /// Returns the server's record of a wallet.
    async fn wallet(&self, name: &str) -> Wallet {
        self.storage.wallet(name).await.unwrap().unwrap()
    }

    /// Opens a device's store and identity, or creates them.
    async fn device(&self, folder: &str) -> (FileStore, IdentityKey) {
        let mut store = FileStore::open(self.root.join(folder)).unwrap();
        let keys = NodeKeys::load_or_generate(&mut store).await.unwrap();
        (store, keys.identity)
    }

    /// Starts a server without a recovery delay, and returns its URL.
    async fn serve(&self) -> String {
        let backend = TestBackend::default();
        backend.state().exit_key = Some(exit_key().public());
        let mut config = ServerConfig::default();
        config.recovery_delay = Duration::ZERO;
        let server = WalletServer::new(self.storage.clone(), backend, config).await.unwrap();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(server.serve(listener));
        url
    }

    async fn http_party(&self, folder: &str, url: &str, card: &WalletCard) -> HttpParty {
        let (store, identity) = self.device(folder).await;
        let client = HttpClient::new(url).unwrap().with_bearer_token(card.name()).unwrap();
        let transport = RemoteTransport::new(client, &identity, card.server(), card.name());

        let party = Party::open(identity, store, transport.unwrap()).await.unwrap();
        party.with_timeout_ms(TIMEOUT_MS)
    }
}

/// One end of a connection in memory, whose clock stands at [`ARCHIVED_MS`]. Over HTTP the server
/// takes the time from its database, by which the archived charges have expired.
struct FixedClockTransport {
    peer: NodeId,
    outbox: UnboundedSender<Vec<u8>>,
    inbox: UnboundedReceiver<Vec<u8>>,
}

impl FixedClockTransport {
    /// Returns the device's end and the server's.
    fn pair(wallet: &Wallet) -> (Self, Self) {
        let (to_server, from_device) = unbounded_channel();
        let (to_device, from_server) = unbounded_channel();
        (
            Self { peer: wallet.server().node_id(), outbox: to_server, inbox: from_server },
            Self { peer: wallet.device().node_id(), outbox: to_device, inbox: from_device },
        )
    }
}

impl Transport for FixedClockTransport {
    type Error = io::Error;

    fn now_ms(&self) -> u64 {
        ARCHIVED_MS
    }

    async fn send(&mut self, message: Outbound) -> io::Result<()> {
        self.outbox.send(message.bytes).map_err(io::Error::other)
    }

    async fn receive(&mut self, _: u64) -> io::Result<Option<Inbound>> {
        let bytes = self.inbox.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(Some(Inbound { from: self.peer, bytes }))
    }
}

fn exit_key() -> ExchangeKey {
    ExchangeKey::dangerous_from_bytes(&EXIT_KEY.into()).unwrap()
}

/// Returns an item for the child key that signed the archived payment.
fn item(scheme: Scheme, preimage: &str) -> Item {
    Item::new(scheme, "m/0/0".parse().unwrap(), preimage)
}

/// Verifies a signature with a third-party library.
fn verify(wallet: &Wallet, item: &Item, signed: &Signed) {
    let public = wallet.public().derive(&item.path).unwrap().public_key;

    if item.scheme == Scheme::Ed25519 {
        let public = ed25519_dalek::VerifyingKey::try_from(&public[..]).unwrap();
        public.verify_strict(&item.preimage, &signed.to_bytes().into()).unwrap();
    } else {
        let public = secp256k1::PublicKey::from_slice(&public).unwrap();
        let message = secp256k1::Message::from_digest(Keccak256::digest(&item.preimage).into());
        let signature = secp256k1::ecdsa::Signature::from_compact(&signed.to_bytes()).unwrap();
        signature.verify(message, &public).unwrap();
    }
}

/// Signs an amount that fits the limit whether or not the archived charge has expired.
async fn assert_signs(party: &mut HttpParty, wallet: &Wallet, scheme: Scheme, key: &str) {
    let card = wallet.card();
    let items = [item(scheme, "1")];

    let mut channel = Box::pin(party.connect(card.name(), card.server().node_id())).await.unwrap();
    let signed = Box::pin(channel.sign(key, &items)).await.unwrap();
    verify(wallet, &items[0], &signed[0]);
}

#[tokio::test]
async fn archived_devices_sign_and_their_cards_recover_the_wallets() {
    let archive = Box::pin(ArchivedWallets::open()).await;
    let url = archive.serve().await;
    let recovery_key = GuardianKey::from_seed(RECOVERY_KEY.into());
    let next_guardians = guardians();

    for (name, scheme) in WALLETS {
        let card = WalletCard::decode(&archive.read(&format!("{name}.card"))).unwrap();
        let wallet = Box::pin(archive.wallet(name)).await;
        assert_eq!(wallet.card(), card);

        let mut old = Box::pin(archive.http_party(&format!("{name}.phone"), &url, &card)).await;
        assert_eq!(old.wallet(name).await.unwrap().card(), card);
        assert_signs(&mut old, &wallet, scheme, "today").await;

        // The new device gets its share from the backup in the server's archived store.
        let mut new = Box::pin(archive.http_party(&format!("{name}.new"), &url, &card)).await;
        while let Waiting { .. } =
            Box::pin(new.recover_with_key(&card, &recovery_key, &next_guardians)).await.unwrap()
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_signs(&mut new, &wallet, scheme, "recovered").await;
    }
}

#[tokio::test]
async fn an_outdated_device_vetoes_a_recovery_without_a_login_and_then_signs() {
    let archive = Box::pin(ArchivedWallets::open()).await;
    let url = archive.serve().await;
    let key = GuardianKey::from_seed(RECOVERY_KEY.into());

    for (name, scheme) in WALLETS {
        let wallet = Box::pin(archive.wallet(name)).await;
        let card = wallet.card();
        let mut thief = Box::pin(archive.http_party(&format!("{name}.new"), &url, &card)).await;
        let request = Box::pin(thief.request_recovery(&card, &guardians())).await.unwrap();
        let approvals = [key.approve(&card, &request, &request.code()).unwrap()];
        Box::pin(thief.start_recovery(&request, &approvals)).await.unwrap();
        assert!(Box::pin(archive.wallet(name)).await.pending_recovery().is_some());

        let folder = format!("{name}.phone");
        let (_, identity) = archive.device(&folder).await;
        let client = HttpClient::new(&url).unwrap();
        assert_eq!(OutdatedDevice::new(client, identity, &card).send(VETO).await, Ok(()));
        assert!(Box::pin(archive.wallet(name)).await.pending_recovery().is_none());

        // A channel's frames have no marker, so the library stands in for the outdated build.
        let mut phone = Box::pin(archive.http_party(&folder, &url, &card)).await;
        assert_signs(&mut phone, &wallet, scheme, "vetoed").await;
    }
}

#[tokio::test]
async fn only_the_ecdsa_ceremony_of_an_outdated_device_is_refused() {
    let archive = Box::pin(ArchivedWallets::open()).await;
    let url = archive.serve().await;

    // The command has no envelopes, so a ceremony that starts ends in `INVALID_FRAME`.
    for (name, refusal) in [("eth", SERVER_FAILED), ("sol", INVALID_FRAME)] {
        let before = Box::pin(archive.wallet(name)).await;
        let (_, identity) = archive.device(&format!("{name}.phone")).await;
        let client = HttpClient::new(&url).unwrap().with_bearer_token(name).unwrap();
        let device = OutdatedDevice::new(client, identity, &before.card());

        assert_eq!(device.send(REFRESH).await, Err(refusal));
        assert_eq!(Box::pin(archive.wallet(name)).await, before);
    }
}

#[tokio::test]
async fn archived_charges_count_and_idempotency_keys_stay_bound() {
    let archive = Box::pin(ArchivedWallets::open()).await;
    // Each wallet has paid 60 of its limit of 100, under the idempotency key `old`.
    let payments = [
        ("old", 60, Outcome::Repeated),
        ("old", 1, Outcome::Declined(Decline::IdempotencyMismatch)),
        ("new", 41, Outcome::Declined(Decline::LimitExceeded("daily".to_owned()))),
        ("new", 40, Outcome::Signed),
    ];

    for (name, scheme) in WALLETS {
        let wallet = Box::pin(archive.wallet(name)).await;
        let (device_end, server_end) = FixedClockTransport::pair(&wallet);
        let (store, identity) = archive.device(&format!("{name}.phone")).await;
        let mut device = Party::open(identity, store, device_end).await.unwrap();
        let mut server = archive.storage.party(name, server_end).await.unwrap();

        let request = Box::pin(async {
            let mut channel = device.connect(name, wallet.server().node_id()).await.unwrap();
            for (key, amount, expected) in &payments {
                let items = [item(scheme, &format!("pay {amount}"))];
                match Box::pin(channel.sign(key, &items)).await {
                    Ok(signed) => verify(&wallet, &items[0], &signed[0]),
                    Err(error) => assert_matches!(expected, Outcome::Declined(_), "{error:?}"),
                }
            }
        });
        let approve = Box::pin(async {
            let mut channel = server.accept(name).await.unwrap();
            for (key, amount, expected) in &payments {
                let proposal = Box::pin(channel.next()).await.unwrap().unwrap();
                let charges = [Charge::new("daily", *amount, LIMIT, 86_400_000)];
                let outcome = proposal.approve(&charges, ARCHIVED_MS).await.unwrap();
                assert_eq!(outcome, *expected, "{name}: {amount} under {key}");
            }
        });
        tokio::join!(request, approve);
    }
}

#[tokio::test]
async fn archived_exit_kits_give_the_private_keys() {
    let archive = Box::pin(ArchivedWallets::open()).await;

    for (name, scheme) in WALLETS {
        let wallet = Box::pin(archive.wallet(name)).await;
        let kit = ExitKit::decode(&archive.read(&format!("{name}.kit"))).unwrap();

        let (transport, _) = FixedClockTransport::pair(&wallet);
        let (store, identity) = archive.device(&format!("{name}.phone")).await;
        let mut device = Party::open(identity, store, transport).await.unwrap();
        assert_eq!(device.exit_kit(name).await.unwrap().as_ref(), Some(&kit));

        let secret = *kit.open(&exit_key()).unwrap().expose_secret();
        let public = if scheme == Scheme::Ed25519 {
            let secret = curve25519_dalek::Scalar::from_bytes_mod_order(secret);
            curve25519_dalek::EdwardsPoint::mul_base(&secret).compress().as_bytes().to_vec()
        } else {
            let secret = secp256k1::SecretKey::from_secret_bytes(secret).unwrap();
            secret.public_key().serialize().to_vec()
        };
        assert_eq!(wallet.public().public_key(), public);
    }
}
