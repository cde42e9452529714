//! A user's device, on the native HTTP client.

use std::io::ErrorKind;
use std::time::Duration;

use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::io::FileStore;
use quorate_core::party::channel::{ChannelError, Decline, Item, Scheme};
use quorate_core::party::remote::{HttpPost, RemoteTransport, ServerRefusal};
use quorate_core::party::wallet::{GuardianKey, Guardians, RecoverySetup, Wallet};
use quorate_core::party::{NodeKeys, Party, PartyError};
use quorate_wallet_client::HttpClient;
use tempfile::TempDir;

use crate::http::get;
use crate::program::{Installation, Server};

pub(crate) const SYSTEM_PROGRAM: [u8; 32] = [0; 32];

type DeviceParty<H> = Box<Party<FileStore, RemoteTransport<H>>>;

pub(crate) struct Device {
    store: TempDir,
    pub(crate) name: String,
    pub(crate) token: String,
}

impl Device {
    pub(crate) fn new(name: &str, token: &str) -> Self {
        Self { store: tempfile::tempdir().unwrap(), name: name.into(), token: token.into() }
    }

    /// Signs in as Alice, and creates her wallet of this type.
    pub(crate) async fn with_wallet(
        installation: &Installation,
        server: &Server,
        purpose: Purpose,
    ) -> (Self, Wallet) {
        let token = installation.services.token("alice");
        let account = get(&format!("{}/v1/account", server.url), &token).await.json();
        let mut names =
            account["wallets"].as_array().unwrap().iter().map(|it| it.as_str().unwrap());
        let device = Self::new(names.find(|it| it.ends_with(purpose.as_str())).unwrap(), &token);

        let wallet = device.create(server, purpose).await.unwrap();
        (device, wallet)
    }

    pub(crate) fn client(&self, server: &Server) -> HttpClient {
        let client = HttpClient::new(&format!("{}/v1/wallets", server.url)).unwrap();
        client.with_bearer_token(&self.token).unwrap()
    }

    pub(crate) async fn party(&self, server: &Server) -> DeviceParty<HttpClient> {
        self.party_over(server, self.client(server)).await
    }

    pub(crate) async fn party_over<H: HttpPost>(&self, server: &Server, http: H) -> DeviceParty<H> {
        let mut store = self.open_store().await;
        let identity = NodeKeys::load_or_generate(&mut store).await.unwrap().identity;
        let transport = RemoteTransport::new(http, &identity, server.key, &self.name).unwrap();
        Box::new(Party::open(identity, store, transport).await.unwrap())
    }

    /// A process that another test is starting holds the last handle's lock until its `exec`.
    pub(crate) async fn open_store(&self) -> FileStore {
        for _ in 0..1000 {
            match FileStore::open(self.store.path().join("store")) {
                Err(error) if error.kind() == ErrorKind::ResourceBusy => {}
                result => return result.unwrap(),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("the store stays locked");
    }

    pub(crate) async fn create(
        &self,
        server: &Server,
        purpose: Purpose,
    ) -> Result<Wallet, PartyError> {
        let (mut party, setup) = (self.party(server).await, RecoverySetup::new(guardians()));
        Box::pin(party.generate_wallet(&self.name, purpose, &server.key, &setup)).await
    }

    /// Returns the signature.
    pub(crate) async fn sign(
        &self,
        server: &Server,
        key: &str,
        item: Item,
    ) -> Result<[u8; 64], PartyError> {
        let mut party = self.party(server).await;
        let mut channel = Box::pin(party.connect(&self.name, server.key.node_id())).await?;
        let signed = Box::pin(channel.sign(key, &[item])).await.map_err(|error| error.cause)?;
        Ok(signed[0].to_bytes())
    }

    pub(crate) async fn pay(
        &self,
        server: &Server,
        key: &str,
        lamports: u64,
    ) -> Result<(), PartyError> {
        self.call(server, key, SYSTEM_PROGRAM, lamports).await
    }

    /// Signs a legacy Solana message with one instruction in the form of a transfer, and verifies
    /// the signature.
    pub(crate) async fn call(
        &self,
        server: &Server,
        key: &str,
        program: [u8; 32],
        lamports: u64,
    ) -> Result<(), PartyError> {
        let wallet = self.party(server).await.wallet(&self.name).await?;
        let public = wallet.public().public_key();
        let (header, recipient, blockhash) = ([1, 0, 1], [7; 32], [8; 32]);
        let accounts = [&[3], &public[..], &recipient, &program].concat();
        let data = [&2_u32.to_le_bytes()[..], &lamports.to_le_bytes()].concat();
        let instructions = [&[1, 2, 2, 0, 1, 12], &data[..]].concat();
        let message = [&header, &accounts[..], &blockhash, &instructions].concat();

        let item = Item::new(Scheme::Ed25519, DerivationPath::new([]).unwrap(), message.clone());
        let signature = self.sign(server, key, item).await?;
        let public = ed25519_dalek::VerifyingKey::try_from(&public[..]).unwrap();
        public.verify_strict(&message, &signature.into()).unwrap();
        Ok(())
    }

    /// Starts a recovery from another device with the same login.
    pub(crate) async fn start_recovery_elsewhere(
        &self,
        server: &Server,
        wallet: &Wallet,
    ) -> Result<(), PartyError> {
        let (other, card) = (Self::new(&self.name, &self.token), wallet.card());
        let mut party = other.party(server).await;
        let request = Box::pin(party.request_recovery(&card, &guardians())).await?;
        let approval = guardian().approve(&card, &request, &request.code()).unwrap();
        Box::pin(party.start_recovery(&request, &[approval])).await.map(drop)
    }
}

fn guardian() -> GuardianKey {
    GuardianKey::from_seed([1; 32].into())
}

pub(crate) fn guardians() -> Guardians {
    Guardians::single(guardian().guardian())
}

#[track_caller]
pub(crate) fn refusal<T>(result: Result<T, PartyError>) -> ServerRefusal {
    let error = result.err().unwrap();
    ServerRefusal::cause_of(&error).unwrap_or_else(|| panic!("{error:?}"))
}

#[track_caller]
pub(crate) fn decline<T>(result: Result<T, PartyError>) -> Decline {
    match result.err().unwrap() {
        PartyError::Channel(ChannelError::Declined(decline)) => decline,
        other => panic!("{other:?}"),
    }
}
