//! A server, three devices and three guardians on the simulated network.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;

use quorate_core::id::{Epoch, Purpose};
use quorate_core::identity::IdentityPublic;
use quorate_core::party::channel::{Item, Scheme};
use quorate_core::party::wallet::{
    Approval, GuardianKey, GuardianPart, Guardians, PendingRecovery, RecoveryRelease,
    RecoveryRequest, RecoverySetup, Wallet, WalletCard, WalletError, WalletEvent, WalletPolicy,
};
use quorate_core::party::{PartyError, RecordStore};

use crate::party::cluster::{Cluster, KEY, TestParty, now};

pub(super) const SERVER: usize = 0;
pub(super) const PHONE: usize = 1;
pub(super) const NEW_PHONE: usize = 2;
pub(super) const THIRD_PHONE: usize = 3;
pub(super) const DELAY_MS: u64 = 48 * 3_600_000;

pub(super) type StoreSnapshot = BTreeMap<String, Vec<u8>>;

#[derive(Default)]
pub(super) struct Backend {
    pub(super) is_logged_out: Cell<bool>,
    pub(super) is_mail_down: Cell<bool>,
    pub(super) events: RefCell<Vec<WalletEvent>>,
    pub(super) exit_key: Cell<Option<[u8; 32]>>,
    pub(super) notified: RefCell<Vec<PendingRecovery>>,
}

impl WalletPolicy for &Backend {
    fn is_logged_in(&self) -> bool {
        !self.is_logged_out.get()
    }

    fn exit_key(&self) -> Option<[u8; 32]> {
        self.exit_key.get()
    }

    fn on_event(&mut self, event: WalletEvent, _: &Wallet) {
        self.events.borrow_mut().push(event);
    }

    async fn notify(&mut self, recovery: &PendingRecovery) -> io::Result<()> {
        if self.is_mail_down.get() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        self.notified.borrow_mut().push(recovery.clone());
        Ok(())
    }
}

pub(super) fn approvals_of(
    keys: &[GuardianKey],
    card: &WalletCard,
    request: &RecoveryRequest,
) -> Vec<Approval> {
    keys.iter().map(|key| key.approve(card, request, &request.code()).unwrap()).collect()
}

pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    pub(super) backend: Backend,
    pub(super) keys: [GuardianKey; 3],
    /// Two of `keys`.
    pub(super) guardians: Guardians,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let keys = [(); 3].map(|()| GuardianKey::generate());
        let guardians = Guardians::new(2, keys.iter().map(GuardianKey::guardian)).unwrap();
        let fixture =
            Self { cluster: Cluster::new(4), backend: Backend::default(), keys, guardians };
        fixture.wait(1_800_000_000_000);
        fixture
    }

    pub(super) fn with_wallet() -> (Self, WalletCard) {
        let fixture = Self::new();
        let card = fixture.generate(Purpose::Ed25519, &fixture.setup()).unwrap().card();
        (fixture, WalletCard::decode(&card.encode()).unwrap())
    }

    pub(super) fn setup(&self) -> RecoverySetup {
        RecoverySetup::new(self.guardians.clone())
    }

    pub(super) fn identity(&self, node: usize) -> IdentityPublic {
        self.cluster.keys[node].identity.public()
    }

    pub(super) fn wait(&self, duration_ms: u64) {
        self.cluster.network.borrow_mut().now_ms += duration_ms;
    }

    /// Starts both ends, and makes one call at the device.
    pub(super) fn call<T>(&self, device: usize, call: impl AsyncFn(&mut TestParty) -> T) -> T {
        let mut results = self.cluster.run(&[SERVER, device], async move |node| {
            let party = &mut self.cluster.open(node);
            if node == device {
                return Some(call(party).await);
            }
            drop(party.serve_wallet(KEY, self.cluster.id(device), &mut &self.backend).await);
            None
        });
        results.remove(1).unwrap()
    }

    pub(super) fn generate(
        &self,
        purpose: Purpose,
        setup: &RecoverySetup,
    ) -> Result<Wallet, PartyError> {
        let server = self.identity(SERVER);
        self.call(PHONE, async |party| party.generate_wallet(KEY, purpose, &server, setup).await)
    }

    pub(super) fn convert(&self) -> Result<Wallet, PartyError> {
        self.call(PHONE, async |party| party.convert_to_wallet(KEY, &self.setup()).await)
    }

    pub(super) fn generate_ordinary_key(&self, nodes: &[usize]) {
        let roster = self.cluster.roster(nodes);
        self.cluster
            .agree(nodes, async |party| party.generate(KEY, Purpose::Ed25519, &roster, 2).await);
    }

    pub(super) fn refresh(&self, device: usize, epoch: u32) -> Result<Wallet, PartyError> {
        self.call(device, async |party| party.refresh_wallet(KEY, Epoch(epoch)).await)
    }

    pub(super) fn sync(&self, device: usize) -> Result<Wallet, PartyError> {
        self.call(device, async |party| party.sync_wallet(KEY).await)
    }

    pub(super) fn veto(&self, device: usize) -> Result<(), PartyError> {
        self.call(device, async |party| party.veto_recovery(KEY).await)
    }

    pub(super) fn request(
        &self,
        device: usize,
        card: &WalletCard,
        next: &Guardians,
    ) -> Result<RecoveryRequest, PartyError> {
        let request = self.call(device, async |party| party.request_recovery(card, next).await)?;
        Ok(RecoveryRequest::decode(&request.encode()).unwrap())
    }

    pub(super) fn approvals(&self, card: &WalletCard, request: &RecoveryRequest) -> Vec<Approval> {
        approvals_of(&self.keys[..2], card, request)
    }

    pub(super) fn start(
        &self,
        device: usize,
        request: &RecoveryRequest,
        approvals: &[Approval],
    ) -> Result<u64, PartyError> {
        self.call(device, async |party| party.start_recovery(request, approvals).await)
    }

    /// Starts a request that keeps the guardians.
    pub(super) fn started(&self, device: usize, card: &WalletCard) -> RecoveryRequest {
        let request = self.request(device, card, &self.guardians).unwrap();
        self.start(device, &request, &self.approvals(card, &request)).unwrap();
        request
    }

    pub(super) fn release(
        &self,
        device: usize,
        request: &RecoveryRequest,
    ) -> Result<RecoveryRelease, PartyError> {
        self.call(device, async |party| party.release_backup(request).await)
    }

    /// Runs a recovery up to the restore, with parts from the last two guardians.
    pub(super) fn released(
        &self,
        device: usize,
        card: &WalletCard,
    ) -> (RecoveryRequest, Vec<GuardianPart>) {
        let request = self.started(device, card);
        self.wait(DELAY_MS);
        let release = self.release(device, &request).unwrap();
        let part = |key: &GuardianKey| key.release(card, &release, &request.code()).unwrap();
        let parts = self.keys[1..].iter().map(part).collect();
        (request, parts)
    }

    pub(super) fn restore(
        &self,
        device: usize,
        request: &RecoveryRequest,
        parts: &[GuardianPart],
    ) -> Result<Wallet, PartyError> {
        self.call(device, async |party| party.restore(request, parts).await)
    }

    pub(super) fn recover(&self, device: usize, card: &WalletCard) {
        let (request, parts) = self.released(device, card);
        assert_eq!(self.restore(device, &request, &parts).unwrap().card(), *card);
    }

    pub(super) fn change_guardians(&self, request: &RecoveryRequest) -> Result<Wallet, PartyError> {
        self.call(PHONE, async |party| party.change_guardians(request).await)
    }

    pub(super) fn wallet(&self, node: usize) -> Result<Wallet, PartyError> {
        now(self.cluster.open(node).wallet(KEY))
    }

    /// Signs over a channel with a child key, and verifies with dalek or libsecp256k1.
    pub(super) fn can_sign(&self, device: usize) -> bool {
        let public = self.wallet(device).unwrap().public().clone();
        let is_ecdsa = public.purpose() == Purpose::Ecdsa;
        let scheme = if is_ecdsa { Scheme::EcdsaSha256 } else { Scheme::Ed25519 };
        let items = [Item::new(scheme, "m/0/7".parse().unwrap(), *b"payment")];
        let now_ms = self.cluster.network.borrow().now_ms;
        let results = self.cluster.run(&[SERVER, device], async |node| {
            let party = &mut self.cluster.open(node);
            if node == SERVER {
                let mut channel = party.accept(KEY).await.ok()?;
                channel.next().await.ok()??.approve(&[], now_ms).await.unwrap();
                return None;
            }
            let mut channel = party.connect(KEY, self.cluster.id(SERVER)).await.ok()?;
            Some(channel.sign("payment", &items).await.ok()?[0].to_bytes())
        });
        let Some(signature) = results[1] else { return false };
        let child = public.derive(&items[0].path).unwrap().public_key;
        if is_ecdsa {
            let digest = <sha2::Sha256 as sha2::Digest>::digest(b"payment");
            let digest = secp256k1::Message::from_digest(digest.into());
            let signature = secp256k1::ecdsa::Signature::from_compact(&signature).unwrap();
            let child = secp256k1::PublicKey::from_slice(&child).unwrap();
            signature.verify(digest, &child).unwrap();
        } else {
            let child = ed25519_dalek::VerifyingKey::try_from(&child[..]).unwrap();
            child.verify_strict(b"payment", &(&signature).into()).unwrap();
        }
        true
    }

    pub(super) fn snapshot(&self, node: usize, prefix: &str) -> StoreSnapshot {
        let mut store = self.cluster.load(node).1;
        let keys = now(store.list(prefix)).unwrap().into_iter();
        keys.map(|key| (key.clone(), now(store.get(&key)).unwrap().unwrap().to_vec())).collect()
    }

    pub(super) fn roll_back(&self, node: usize, snapshot: &StoreSnapshot) {
        let current = self.snapshot(node, "");
        let mut store = self.cluster.load(node).1;
        for key in current.keys().filter(|key| !snapshot.contains_key(*key)) {
            now(store.erase(key)).unwrap();
        }
        for (key, value) in snapshot.iter().filter(|(key, value)| current.get(*key) != Some(value))
        {
            now(store.put(key, value)).unwrap();
        }
    }

    /// Checks that only the active sharing's records remain.
    pub(super) fn assert_one_sharing(&self, device: usize) {
        let count = |node| {
            ["wallet-share.", "wallet-backup.", "share.", "key."]
                .map(|prefix| self.cluster.records(node, prefix).len())
        };
        assert_eq!([count(SERVER), count(device)], [[1, 1, 0, 0], [1, 0, 0, 0]]);
    }
}

#[track_caller]
pub(super) fn refusal(result: Result<impl Debug, PartyError>) -> WalletError {
    match result {
        Err(PartyError::Wallet(error)) => error,
        other => panic!("expected a wallet error, got {other:?}"),
    }
}
