//! A cluster whose relayer and watcher reach their chain only through proxies.

use std::{
    collections::BTreeSet,
    env,
    ops::{Deref, DerefMut},
    time::Duration,
};

use alloy_primitives::{Address, keccak256};
use bitcoin::{
    NetworkKind,
    bip32::{ChildNumber, Xpriv},
    secp256k1::{Message, Secp256k1, SecretKey},
};
use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{DepositAddresses, Order, PublicKey, RequestId, Transfer};
use quorate_demo::transactions::{TOKEN_GAS, ethereum};
use quorate_founding::sample::INITIATOR;
use quorate_policy::{chain::Chain, transaction::assemble};
use serde_json::{Value, json};

use super::chain::TestChain;
use crate::{
    chain_services::RelayedCluster,
    relayer::proxy::{Profile, Proxy},
    watched::{LEAKED, import_leaked_key},
    world::ClusterBuilder,
};

/// The longest wait for one transfer, which may be queued behind all others.
const TIMEOUT: Duration = Duration::from_secs(1_800);
/// The backend and the relayer share a certificate, and so a rate limit.
const RATE_LIMIT: &str = "[limits]\nrequests_per_second = 100000\nburst = 100000\n";

/// Returns the number in `QUORATE_SWEEPS`, or else the default.
pub(crate) fn sweep_count(default: u32) -> u32 {
    env::var("QUORATE_SWEEPS").map_or(default, |text| text.parse().expect("a number"))
}

/// The source of the wallets' key.
#[derive(Clone, Copy)]
pub(crate) enum KeyOrigin {
    Generated,
    /// It is imported, and a thief has it too.
    Leaked,
}

/// One provider, at which each service has an API key of its own.
pub(crate) struct Provider {
    pub(crate) relayer: Proxy,
    pub(crate) watcher: Proxy,
}

impl Provider {
    pub(crate) fn set(&self, profile: Profile) {
        self.relayer.set(profile);
        self.watcher.set(profile);
    }
}

/// It has the wallets `hot` and `deposits`. Dropping it kills all processes.
pub(crate) struct Deployment {
    pub(crate) services: RelayedCluster,
    pub(crate) providers: Vec<Provider>,
    pub(crate) chain: TestChain,
    /// Addresses that belong to no wallet.
    pub(crate) customers: DepositAddresses,
    /// The size of the workload.
    pub(crate) sweeps: u32,
    /// The fee cap of transfers that name none; empty for the default.
    fee_cap: String,
    /// Further tables of the watcher's configuration.
    pub(crate) watcher_tables: String,
    chain_id: &'static str,
    initiator: SigningKey,
}

impl Deref for Deployment {
    type Target = RelayedCluster;

    fn deref(&self) -> &RelayedCluster {
        &self.services
    }
}

impl DerefMut for Deployment {
    fn deref_mut(&mut self) -> &mut RelayedCluster {
        &mut self.services
    }
}

impl Deployment {
    /// Starts the chain, the cluster and the proxies. Returns `None` if the test has to be skipped.
    pub(crate) async fn create(chain_id: &'static str, provider_count: usize) -> Option<Self> {
        Self::create_with(chain_id, provider_count, KeyOrigin::Generated, |policy| policy).await
    }

    /// Like [`Self::create`], with a function that edits the policy.
    pub(crate) async fn create_with(
        chain_id: &'static str,
        provider_count: usize,
        origin: KeyOrigin,
        edit: impl FnOnce(String) -> String,
    ) -> Option<Self> {
        let chain = TestChain::start(chain_id).await?;
        let builder = ClusterBuilder::new().coordinator(RATE_LIMIT);
        let mut services = RelayedCluster::start(builder, TIMEOUT).await;
        let cluster = &mut services.cluster;
        let key = match origin {
            KeyOrigin::Generated => {
                cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key").public
            }
            KeyOrigin::Leaked => {
                import_leaked_key(cluster, "ecdsa").await;
                let operator = cluster.client("operator").await.expect("an operator");
                let key = operator.key("leaked").await.expect("the key");
                PublicKey::decode(&key.public_package).expect("a public key")
            }
        };
        let key_id = hex::encode(key.id());
        let mut providers = Vec::new();
        for url in vec![chain.url(); provider_count] {
            let (relayer, watcher) = (Proxy::start(&url).await, Proxy::start(&url).await);
            providers.push(Provider { relayer, watcher });
        }
        let deployment = Self {
            customers: DepositAddresses::new(key, chain_id, "m/9/*").expect("a range"),
            initiator: people::read_key(&cluster.layout().initiator_key()).expect("a key"),
            providers,
            chain,
            services,
            chain_id,
            sweeps: sweep_count(10),
            fee_cap: String::new(),
            watcher_tables: String::new(),
        };
        deployment.install(&edit(deployment.policy(&key_id))).await;
        deployment.chain.fund(&deployment.address("hot").await, 10_000, 1 << 50).await;
        deployment.chain.fund(&deployment.address("deposits").await, 10_000, 0).await;
        Some(deployment)
    }

    /// Creates the gas station's key, and returns the policy with single quotes.
    fn policy(&self, key_id: &str) -> String {
        let chain = self.chain_id;
        let (standard, token) = self.chain.token();
        let mut text = self.policy_with_services("wallets = ['hot', 'deposits']");
        for (id, paths) in
            [("hot", "path = 'm/0'"), ("deposits", "path = 'm/1'\nchildren = 'm/2/*'")]
        {
            text += &format!(
                "[[wallet]]\nid = '{id}'\nkey_id = '{key_id}'\n{paths}\nchain = '{chain}'\n\
                 kinds = ['transfer', '{standard}_transfer']\nmax_fee = '{}'\n\
                 [[rule]]\nid = '{id}'\neffect = 'allow'\n\
                 match = {{ wallet = '{id}', to = 'any', initiator = '{INITIATOR}' }}\n",
                self.chain.max_fee()
            );
        }
        text + &format!(
            "[[asset]]\nchain = '{chain}'\nasset = '{standard}:{token}'\nname = 'USDT'\ndecimals = 6\n\
             [[rule]]\nid = 'gas'\neffect = 'allow'\n\
             match = {{ wallet = 'deposits', kind = 'transfer', to = 'allowlist', initiator = 'gas' }}\n"
        )
    }

    /// Starts the relayer and the watcher, with further keys for the chain and for each endpoint.
    pub(crate) async fn start(&mut self, chain_keys: &str, endpoint_keys: &str) {
        let tables = |proxy: fn(&Provider) -> &Proxy| {
            // A slow machine must not look like an outage.
            let mut text = format!(
                "[chain.test]\nid = \"{}\"\ntimeout = \"2m\"\n{chain_keys}\n",
                self.chain_id
            );
            for (number, provider) in self.providers.iter().enumerate() {
                text += &format!(
                    "[endpoint.provider-{number}]\nchain = \"test\"\nurl = \"{}\"\n{endpoint_keys}\n",
                    proxy(provider).url
                );
            }
            text
        };
        self.services.start_relayer(&tables(|provider| &provider.relayer));
        let watch = format!("patience = \"1h\"\nlookahead = {}\n", self.sweeps);
        let watch = watch + &tables(|provider| &provider.watcher) + &self.watcher_tables;
        self.services.watcher.start(&watch).await;
    }

    /// Lets later transfers pay the wallet's `max_fee`. A sweep's default cap follows the fee that
    /// the endpoint suggests, and cannot cover a far higher one.
    pub(crate) fn raise_fee_caps(&mut self) {
        self.fee_cap = self.chain.max_fee().to_string();
    }

    pub(crate) fn send(&self, mut transfer: Transfer) -> impl Future<Output = RequestId> + use<> {
        if transfer.fee_cap.is_empty() {
            transfer.fee_cap.clone_from(&self.fee_cap);
        }
        let (client, key) = (self.client.clone(), self.initiator.clone());
        async move { client.send_transfer(&transfer, &key).await.expect("a transfer").id }
    }

    /// Builds a wallet's next EVM transaction.
    pub(crate) async fn next_transaction(
        &self,
        wallet: &str,
        to: &str,
        wei: u64,
        data: Vec<u8>,
    ) -> Vec<u8> {
        let (anvil, params) = (self.chain.anvil(), json!([self.address(wallet).await, "pending"]));
        let nonce = anvil.number("eth_getTransactionCount", params).await.expect("anvil");
        let chain_id = anvil.number("eth_chainId", json!([])).await.expect("anvil");
        let to = to.parse::<Address>().expect("an address").into_array();
        ethereum(chain_id.to(), nonce.to(), TOKEN_GAS, to, wei, data)
    }

    /// Submits a raw transaction to the cluster.
    pub(crate) async fn submit(&self, wallet: &str, raw: Vec<u8>) -> RequestId {
        let idempotency_key = keccak256(&raw).to_string();
        let order = Order::new(wallet, raw, idempotency_key, INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await.expect("a request");
        self.client.submit(&prepared).await.expect("accepted").id
    }

    /// Has the cluster sign a raw transaction.
    pub(crate) async fn sign(&self, wallet: &str, raw: Vec<u8>) -> Vec<u8> {
        let id = self.submit(wallet, raw).await;
        self.client.wait(id, TIMEOUT).await.expect("signed").signed_tx().to_vec()
    }

    /// Signs an EVM transaction outside the cluster. The key must be [`KeyOrigin::Leaked`].
    pub(crate) async fn sign_with_leaked_key(&self, wallet: &str, raw: &[u8]) -> Vec<u8> {
        let (wallet, curve) =
            (self.client.wallet(wallet).await.expect("a wallet"), Secp256k1::new());
        let root = Xpriv {
            private_key: SecretKey::from_slice(&LEAKED).expect("a key"),
            chain_code: wallet.key.as_ref().expect("a key").chain_code().into(),
            ..Xpriv::new_master(NetworkKind::Test, &LEAKED).expect("a key")
        };
        let path = Vec::from_iter(wallet.path.indices().iter().map(|it| ChildNumber::from(*it)));
        let key = root.derive_priv(&curve, &path).expect("a child").private_key;

        let digest = Message::from_digest(keccak256(raw).0);
        let (id, compact) = curve.sign_ecdsa_recoverable(&digest, &key).serialize_compact();
        let signature = [compact.as_slice(), &[u8::try_from(id.to_i32()).expect("a parity")]];
        let chain = Chain::parse(self.chain_id).expect("a chain");
        assemble(chain, raw, &wallet, &[], &[signature.concat()]).expect("a transaction")
    }

    /// Restarts the coordinator without its store, and waits until it has recovered.
    pub(crate) async fn lose_coordinator_store(&mut self) {
        let RelayedCluster { cluster, watcher, .. } = &mut self.services;
        cluster.crash_coordinator().expect("a running coordinator");
        cluster.lose_coordinator_store().expect("a store");
        cluster.start_coordinator().expect("a process");

        let has_recovered = async || watcher.client.wallets().await.is_ok_and(|all| all[0].ready);
        watcher.until("the coordinator has the policy and the key", has_recovered).await;
    }

    pub(crate) async fn has_problem(&self, id: RequestId, problem: &str) {
        self.until(id, |status| status.problem.as_deref() == Some(problem)).await;
    }

    pub(crate) async fn wait_for_blocks(&self, count: u64) {
        let last = self.chain.height().await + count;
        while self.chain.height().await < last {
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }

    pub(crate) async fn wait_for_watcher(&self) {
        let height = self.chain.height().await as f64;
        let has_read = async || self.watcher.metric("block_height").await >= height;
        self.watcher.until("the blocks are read", has_read).await;
    }

    /// Checks that the relayer has reported only these problems, apart from the wait for a top-up.
    /// The log has them all, however briefly a status showed them.
    pub(crate) fn reported_only(&self, expected: &[&str]) {
        let (log, mut unexpected) = (self.relayer_log(), BTreeSet::new());
        for entry in log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
            if let Some(problem) = entry["fields"]["problem"].as_str()
                && !problem.is_empty()
                && !entry["fields"]["detail"].to_string().contains("waiting for a gas top-up")
                && !expected.contains(&problem)
                // While it mines, anvil can show a used nonce before the receipt.
                && !entry["fields"]["detail"].to_string().contains("no receipt")
            {
                unexpected.insert(format!("{problem}: {}", entry["fields"]["detail"]));
            }
        }
        assert!(unexpected.is_empty(), "{unexpected:#?}");
    }
}
