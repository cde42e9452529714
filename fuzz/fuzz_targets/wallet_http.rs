//! A device and a wallet server on SQLite, with a script between them in place of a socket. The
//! server accepts only signed requests with a login, answers a repeat with the same bytes, and frees
//! every reservation. The device accepts only signed replies.
#![no_main]

#[expect(dead_code, reason = "the target uses a part of it")]
#[path = "../../mpc-core/tests/party/channel/loopback.rs"]
mod loopback;

use std::io;

use http_body_util::{BodyExt as _, Full};
use libfuzzer_sys::fuzz_target;
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::identity::{IdentityKey, IdentityPublic};
use quorate_core::party::channel::{Charge, Item, Scheme};
use quorate_core::party::remote::{HttpPost, RemoteTransport};
use quorate_core::party::wallet::{GuardianKey, Guardians, PendingRecovery, RecoverySetup};
use quorate_core::party::{Party, PartyError};
use quorate_core::transcript::{self, Tag};
use quorate_core::verify::ed25519_verify_strict;
use quorate_fuzz::{last_round, script::Script};
use quorate_wallet_server::http::{HeaderMap, Request};
use quorate_wallet_server::{
    Backend, Database, MasterKey, ServerConfig, ServerSecret, SigningBatch, Storage, WalletServer,
};
use tempfile::TempDir;

use self::loopback::{DEVICE, KEY, MemoryStore, TwoParties};

const MESSAGE: &[u8] = b"message";

type Device<'a> = Party<MemoryStore, RemoteTransport<ScriptedHttp<'a>>>;

struct PermissiveBackend;

impl Backend for PermissiveBackend {
    async fn authenticate(&self, _: &str, headers: &HeaderMap) -> bool {
        headers["login"] == "1"
    }

    async fn review(&self, _: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        Ok(Vec::new())
    }

    async fn notify(&self, _: &str, _: &PendingRecovery) -> io::Result<()> {
        panic!("a recovery started without a guardian")
    }
}

struct ScriptedHttp<'a> {
    script: Script<'a>,
    server: WalletServer<PermissiveBackend>,
    server_key: IdentityPublic,
    device_key: IdentityKey,
    sent: Vec<Vec<u8>>,
    is_harmed: bool,
    has_forged_reply: bool,
}

impl ScriptedHttp<'_> {
    async fn send(&self, path: &[u8], body: &[u8], is_logged_in: bool) -> (u16, Vec<u8>) {
        let request = Request::post(path).header("login", u16::from(is_logged_in));
        let Ok(request) = request.body(Full::from(body.to_vec())) else { return (400, Vec::new()) };
        let (head, body) = self.server.handle(request).await.into_parts();
        (head.status.as_u16(), body.collect().await.expect("a body").to_bytes().to_vec())
    }
}

impl HttpPost for ScriptedHttp<'_> {
    fn now_ms(&self) -> u64 {
        0
    }

    async fn sleep(&mut self, _: u64) {}

    async fn post(&mut self, path: &str, genuine: &[u8], _: u64) -> io::Result<(u16, Vec<u8>)> {
        assert!(!self.has_forged_reply, "the device continued after a forged reply");
        let (mut path, mut body) = (path.as_bytes().to_vec(), genuine.to_vec());
        self.sent.push(body.clone());
        let decision = self.script.below(10);
        self.is_harmed |= decision > 4;
        match decision {
            1 => assert_ne!(self.send(&path, &body, false).await.0, 200),
            2 => {
                let mut changed = body.clone();
                self.script.change(&mut changed);
                assert!(changed == body || self.send(&path, &changed, true).await.0 != 200);
            }
            3 => {
                let earlier = &self.sent[self.script.below(self.sent.len())];
                self.send(&path, earlier, true).await;
            }
            5 => self.script.change(&mut path),
            6 | 7 => {
                body.truncate(body.len() - 64);
                self.script.change(&mut body);
                let hash = transcript::hash(Tag::REMOTE_REQUEST).field(self.server_key.as_bytes());
                body.extend(self.device_key.sign(&hash.field(KEY).field(&body).digest()));
            }
            _ => {}
        }
        let (mut status, mut reply) = self.send(&path, &body, true).await;
        match decision {
            4 if status == 200 => assert_eq!(self.send(&path, &body, true).await.1, reply),
            8 => {
                let signed = reply.clone();
                self.script.change(&mut reply);
                self.has_forged_reply = status == 200 && reply != signed;
            }
            9 => status = 400 + u16::from(self.script.byte()),
            _ => {}
        }
        Ok((status, reply))
    }
}

/// A wallet. Runs share its database, because no request with a changed frame can alter it.
struct Fixture {
    parties: TwoParties,
    storage: Storage,
    _folder: TempDir,
}

thread_local!(static FIXTURE: Fixture = Fixture::new());

/// Runs a future on a new runtime, and ends the tasks that it leaves.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime").block_on(Box::pin(future))
}

impl Fixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let [database, vault] =
            ["main", "vault"].map(|it| Database::sqlite(folder.path().join(it)));
        let database = database.allow_single_disk();
        let secret = ServerSecret::from_bytes([1; 32].into());
        let keys = vec![MasterKey::from_bytes(1, [2; 32].into())];
        let storage = block_on(Storage::open_with_master_keys(database, vault, secret, keys));
        let (parties, storage) = (TwoParties::default(), storage.expect("a database"));
        let setup = RecoverySetup::new(Guardians::single(GuardianKey::generate().guardian()));
        let (mut device, server) = (block_on(open(&parties, &storage, &[])), storage.identity());
        block_on(device.generate_wallet(KEY, Purpose::Ed25519, &server, &setup)).expect("a wallet");
        Self { parties, storage, _folder: folder }
    }
}

/// Opens the device, with a new replica at the other end.
async fn open<'a>(parties: &TwoParties, storage: &Storage, script: &'a [u8]) -> Device<'a> {
    let server = WalletServer::new(storage.clone(), PermissiveBackend, ServerConfig::default());
    let http = ScriptedHttp {
        script: Script::new(script),
        server: server.await.expect("a replica"),
        server_key: storage.identity(),
        device_key: parties.keys(DEVICE).identity,
        sent: Vec::new(),
        is_harmed: false,
        has_forged_reply: false,
    };
    let (identity, store) = (parties.keys(DEVICE).identity, parties.stores[DEVICE].clone());
    let transport = RemoteTransport::new(http, &identity, storage.identity(), KEY);
    Party::open(identity, store, transport.expect("a valid name")).await.expect("a party")
}

async fn sync_or_sign(device: &mut Device<'_>, is_sync: bool) -> Result<(), PartyError> {
    let wallet = device.wallet(KEY).await.expect("a wallet");
    if is_sync {
        return device.sync_wallet(KEY).await.map(|it| assert_eq!(it.public(), wallet.public()));
    }
    let mut channel = device.connect(KEY, wallet.server().node_id()).await?;
    let items = [Item::new(Scheme::Ed25519, DerivationPath::default(), MESSAGE)];
    let signed = channel.sign("a", &items).await.map_err(|error| error.cause)?;
    let key: [u8; 32] = wallet.public().public_key().try_into().expect("an Ed25519 key");
    assert!(ed25519_verify_strict(&key, MESSAGE, &signed[0].to_bytes()));
    Ok(())
}

fuzz_target!(|bytes: &[u8]| FIXTURE.with(|fixture| {
    let Some((choice, script)) = bytes.split_first() else { return };
    let mut device = block_on(open(&fixture.parties.copy(), &fixture.storage, script));
    let result = block_on(sync_or_sign(&mut device, choice % 2 == 0));
    let http = device.transport_mut().http_mut();
    match result {
        Ok(()) => last_round::count(),
        Err(error) => assert!(http.is_harmed, "{error} in an honest run"),
    }
    assert_eq!((http.server.open_connections(), http.server.reserved_memory()), (0, 0));
}));
