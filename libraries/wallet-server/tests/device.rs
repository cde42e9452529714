//! A user's device behind a round-robin load balancer, and the user's guardians.

use std::io;
use std::sync::{Arc, Mutex};

use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, Purpose};
use quorate_core::identity::{ExchangeKey, IdentityKey, IdentityPublic};
use quorate_core::party::channel::{ChannelError, Decline, Item, Scheme};
use quorate_core::party::remote::{HttpPost, RemoteTransport, ServerRefusal};
use quorate_core::party::shared::FencedStore;
use quorate_core::party::wallet::{
    Approval, GuardianKey, GuardianPart, Guardians, RecoveryRequest, RecoverySetup, Wallet,
    WalletCard,
};
use quorate_core::party::{Party, PartyError};
use quorate_wallet_server::HttpClient;

use crate::cluster::Cluster;
use crate::memory_store::MemoryStore;

pub(crate) const TIMEOUT_MS: u64 = 600_000;

pub(crate) type DeviceParty = Party<FencedStore<MemoryStore>, RemoteTransport<Balancer>>;

#[derive(Default)]
pub(crate) struct Traffic {
    /// The path and body of every attempt.
    pub(crate) requests: Vec<(String, Vec<u8>)>,
    pub(crate) last_reply: Vec<u8>,
    /// Drops, repeats, alters and misroutes every request before it lets it through.
    pub(crate) is_faulty: bool,
    pub(crate) alters_replies: bool,
}

pub(crate) struct Balancer {
    clients: [HttpClient; 2],
    traffic: Arc<Mutex<Traffic>>,
}

impl HttpPost for Balancer {
    fn now_ms(&self) -> u64 {
        0
    }

    async fn sleep(&mut self, _: u64) {}

    async fn post(&mut self, path: &str, body: &[u8], limit: u64) -> io::Result<(u16, Vec<u8>)> {
        let (count, faulty_attempt, alters_reply) = {
            let mut traffic = self.traffic.lock().unwrap();
            let attempt = traffic.requests.iter().filter(|(_, earlier)| earlier == body).count();
            traffic.requests.push((path.to_owned(), body.to_vec()));
            (traffic.requests.len(), traffic.is_faulty.then_some(attempt), traffic.alters_replies)
        };
        match faulty_attempt {
            Some(0) => {}
            Some(1) => self.misdeliver(path, body).await?,
            _ => {
                let (status, mut reply) = self.clients[count % 2].post(path, body, limit).await?;
                reply[20] ^= u8::from(alters_reply);
                self.traffic.lock().unwrap().last_reply.clone_from(&reply);
                return Ok((status, reply));
            }
        }
        Err(io::ErrorKind::ConnectionReset.into())
    }
}

impl Balancer {
    async fn misdeliver(&mut self, path: &str, body: &[u8]) -> io::Result<()> {
        let [a, b] = &mut self.clients;
        // A large body is refused before its signature is checked, unless it names a connection.
        let refusals: &[u16] = if body.len() > 4096 { &[400, 410] } else { &[400] };
        for position in [0, 1, 40, 68, 80, body.len() - 65, body.len() - 1] {
            let mut altered = body.to_vec();
            altered[position] ^= 1;
            assert!(refusals.contains(&a.post(path, &altered, TIMEOUT_MS).await?.0));
        }
        let (wallet, owner) = path.rsplit_once('/').unwrap();
        let mut other = a.clone().with_bearer_token("other").unwrap();
        assert!(
            refusals.contains(&other.post(&format!("/other/{owner}"), body, TIMEOUT_MS).await?.0)
        );
        let mut again = a.clone();
        let replies = tokio::try_join!(
            a.post(path, body, TIMEOUT_MS),
            again.post(path, body, TIMEOUT_MS),
            b.post(path, body, TIMEOUT_MS),
        )?;
        assert!(replies.0.0 == 200 && replies.0 == replies.1, "a repeat gets the cached reply");
        if owner != "any" {
            assert!(replies.0 == replies.2, "both replicas give the same reply");
            // The other replica may hold the unused connection of a repeated first request.
            for wrong in ["a", "b", "c"].into_iter().filter(|name| *name != owner) {
                let (status, _) = a.post(&format!("{wallet}/{wrong}"), body, TIMEOUT_MS).await?;
                assert!([409, 410].contains(&status), "{status}");
            }
        }
        Ok(())
    }
}

#[derive(Clone)]
pub(crate) struct Device {
    pub(crate) wallet: String,
    pub(crate) store: MemoryStore,
    pub(crate) traffic: Arc<Mutex<Traffic>>,
    pub(crate) server: IdentityPublic,
    pub(crate) seed: [u8; 32],
}

impl Device {
    pub(crate) fn new(cluster: &Cluster, wallet: &str) -> Self {
        Self {
            wallet: wallet.to_owned(),
            store: MemoryStore { history: Some(Arc::default()), ..MemoryStore::default() },
            traffic: Arc::default(),
            server: cluster.storages[0].identity(),
            seed: *IdentityKey::generate(&mut quorate_core::os_rng()).dangerous_to_seed(),
        }
    }

    /// A device with a new Ed25519 wallet.
    pub(crate) async fn with_wallet(cluster: &Cluster, wallet: &str) -> (Self, WalletCard) {
        let device = Self::new(cluster, wallet);
        let card = device.generate(cluster, Purpose::Ed25519).await.unwrap().card();
        (device, card)
    }

    pub(crate) fn identity(&self) -> IdentityKey {
        IdentityKey::from_seed(self.seed.into())
    }

    /// Writes the record that `NodeKeys` would have for this identity.
    pub(crate) fn store_identity(&self) {
        let exchange = ExchangeKey::generate(&mut quorate_core::os_rng()).dangerous_to_bytes();
        let record = [&[1], &self.seed[..], &exchange[..]].concat();
        self.store.records.lock().unwrap().insert("identity".to_owned(), record);
    }

    pub(crate) fn peer(&self) -> NodeId {
        self.server.node_id()
    }

    pub(crate) fn client(&self, cluster: &Cluster, replica: usize) -> HttpClient {
        let client = HttpClient::new(&cluster.replicas[replica].url).unwrap();
        client.with_bearer_token(&self.wallet).unwrap()
    }

    pub(crate) fn transport(&self, cluster: &Cluster) -> RemoteTransport<Balancer> {
        self.transport_over([0, 1].map(|replica| self.client(cluster, replica)))
    }

    pub(crate) fn transport_over(&self, clients: [HttpClient; 2]) -> RemoteTransport<Balancer> {
        let balancer = Balancer { clients, traffic: Arc::clone(&self.traffic) };
        RemoteTransport::new(balancer, &self.identity(), self.server, &self.wallet).unwrap()
    }

    pub(crate) async fn party(&self, cluster: &Cluster) -> DeviceParty {
        self.open(self.transport(cluster)).await
    }

    /// A party that bypasses the load balancer.
    pub(crate) async fn party_over(&self, client: HttpClient) -> DeviceParty {
        self.open(self.transport_over([client.clone(), client])).await
    }

    pub(crate) async fn open(&self, transport: RemoteTransport<Balancer>) -> DeviceParty {
        let store = FencedStore::open(self.store.clone()).await.unwrap();
        Party::open(self.identity(), store, transport).await.unwrap().with_timeout_ms(TIMEOUT_MS)
    }

    pub(crate) fn take_requests(&self) -> Vec<(String, Vec<u8>)> {
        std::mem::take(&mut self.traffic.lock().unwrap().requests)
    }

    pub(crate) async fn generate(
        &self,
        cluster: &Cluster,
        purpose: Purpose,
    ) -> Result<Wallet, PartyError> {
        let (mut party, setup) = (self.party(cluster).await, RecoverySetup::new(guardians()));
        Box::pin(party.generate_wallet(&self.wallet, purpose, &self.server, &setup)).await
    }

    pub(crate) async fn refresh(
        &self,
        cluster: &Cluster,
        epoch: u32,
    ) -> Result<Wallet, PartyError> {
        let mut party = self.party(cluster).await;
        Box::pin(party.refresh_wallet(&self.wallet, quorate_core::id::Epoch(epoch))).await
    }

    /// Signs on a new channel, and verifies the signature with a third-party library.
    pub(crate) async fn pay(
        &self,
        cluster: &Cluster,
        key: &str,
        amount: u128,
    ) -> Result<(), PartyError> {
        let (mut party, items) = (Box::new(self.party(cluster).await), payment(amount));
        let public = party.wallet(&self.wallet).await?.public().public_key();
        let mut channel = Box::pin(party.connect(&self.wallet, self.peer())).await?;
        let signed = Box::pin(channel.sign(key, &items)).await.map_err(|error| error.cause)?;
        let public = ed25519_dalek::VerifyingKey::try_from(&public[..]).unwrap();
        public.verify_strict(&items[0].preimage, &signed[0].to_bytes().into()).unwrap();
        Ok(())
    }

    /// Checks that exactly `amount` is left of the limit, by spending it.
    pub(crate) async fn assert_remaining(&self, cluster: &Cluster, amount: u128) {
        assert_fails!(
            self.pay(cluster, "rest", amount + 1).await,
            PartyError::Channel(ChannelError::Declined(Decline::LimitExceeded(_)))
        );
        self.pay(cluster, "rest", amount).await.unwrap();
    }

    pub(crate) async fn start_recovery(
        &self,
        cluster: &Cluster,
        card: &WalletCard,
    ) -> Result<RecoveryRequest, PartyError> {
        let mut party = self.party(cluster).await;
        let request = Box::pin(party.request_recovery(card, &guardians())).await?;
        Box::pin(party.start_recovery(&request, &approvals(card, &request))).await?;
        Ok(request)
    }

    pub(crate) async fn collect_parts(
        &self,
        cluster: &Cluster,
        card: &WalletCard,
        request: &RecoveryRequest,
    ) -> Result<[GuardianPart; 2], PartyError> {
        let release = Box::pin(self.party(cluster).await.release_backup(request)).await?;
        Ok([1, 3].map(|seed| guardian(seed).release(card, &release, &request.code()).unwrap()))
    }

    pub(crate) async fn finish_recovery(
        &self,
        cluster: &Cluster,
        card: &WalletCard,
        request: &RecoveryRequest,
    ) -> Result<Wallet, PartyError> {
        let parts = self.collect_parts(cluster, card, request).await?;
        Box::pin(self.party(cluster).await.restore(request, &parts)).await
    }

    pub(crate) async fn recover(
        &self,
        cluster: &Cluster,
        card: &WalletCard,
    ) -> Result<Wallet, PartyError> {
        let request = Box::pin(self.start_recovery(cluster, card)).await?;
        Box::pin(self.finish_recovery(cluster, card, &request)).await
    }
}

pub(crate) fn item(scheme: Scheme, preimage: &str) -> Item {
    Item::new(scheme, DerivationPath::new([]).unwrap(), preimage)
}

pub(crate) fn payment(amount: u128) -> [Item; 1] {
    [item(Scheme::Ed25519, &amount.to_string())]
}

fn guardian(seed: u8) -> GuardianKey {
    GuardianKey::from_seed([seed; 32].into())
}

pub(crate) fn guardians() -> Guardians {
    Guardians::new(2, [1, 2, 3].map(|seed| guardian(seed).guardian())).unwrap()
}

pub(crate) fn approvals(card: &WalletCard, request: &RecoveryRequest) -> [Approval; 2] {
    [1, 2].map(|seed| guardian(seed).approve(card, request, &request.code()).unwrap())
}

#[track_caller]
pub(crate) fn refusal<T>(result: Result<T, PartyError>) -> ServerRefusal {
    let error = result.err().unwrap();
    let Some(refusal) = ServerRefusal::cause_of(&error) else { panic!("{error:?}") };
    refusal
}
