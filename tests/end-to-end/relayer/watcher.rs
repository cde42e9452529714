//! The watcher on anvil: ordinary traffic, deposits, a lying endpoint, and three kinds of theft.

mod missing_logs;

use std::{fs, path::Path};

use alloy_primitives::keccak256;
use bitcoin::secp256k1::{Message, Secp256k1, SecretKey};
use quorate_client::{Error, Order, TransferState};
use quorate_demo::{
    demo::chain::ChainCluster,
    transactions::{TRANSFER_GAS, erc20_approve_all, erc20_transfer, ethereum},
};
use quorate_founding::sample::INITIATOR;
use quorate_policy::{
    chain::{Address, Chain},
    transaction::assemble,
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::size::quick_or_full;
use serde_json::{Value, json};

use super::{
    ETHER, USDC,
    proxy::{Profile, Proxy},
};
use crate::{
    chain_services::{block_address, install_second_policy, start_chain_cluster},
    watched::{LEAKED, Watched, import_leaked_key},
    world::{WAIT_TIMEOUT, stopped_cluster},
};

const CHAIN_ID: u64 = 31_337;
/// The number of children of the wallet `deposits`.
const DEPOSIT_ADDRESSES: u32 = 100_000;
const THIEF: [u8; 20] = [0x66; 20];
const PAYEE: [u8; 20] = [0xee; 20];

/// Returns the number of deposit addresses that are watched.
fn lookahead() -> u32 {
    quick_or_full(1_000, DEPOSIT_ADDRESSES)
}

fn text(address: [u8; 20]) -> String {
    Address::Ethereum(address).to_string()
}

fn bytes(address: &str) -> [u8; 20] {
    address.parse::<alloy_primitives::Address>().expect("an address").into_array()
}

/// Signs with the leaked key: r, s and the recovery id.
fn sign(payload: &[u8]) -> Vec<u8> {
    let (key, digest) = (SecretKey::from_slice(&LEAKED).expect("a key"), keccak256(payload).0);
    let signature = Secp256k1::new().sign_ecdsa_recoverable(&Message::from_digest(digest), &key);
    let (id, compact) = signature.serialize_compact();
    [compact.as_slice(), &[u8::try_from(id.to_i32()).expect("a parity")]].concat()
}

struct Fixture {
    chain: ChainCluster,
    watched: Watched,
    proxy: Proxy,
    /// The address of the imported key.
    old: String,
    tables: String,
    _dir: tempfile::TempDir,
}

impl Fixture {
    async fn start() -> Option<Self> {
        let (cluster, dir) = stopped_cluster();
        let edit = |text: String| text.edit("delay = \"24h\"", "delay = \"0s\"");
        let mut chain = start_chain_cluster(cluster, edit).await?;
        let key = import_leaked_key(&mut chain.cluster, "ecdsa").await;
        let mut watched = Watched::create(&chain.cluster).await;
        let additions = watched.guardian()
            + &format!(
                "[[wallet]]\nid = \"old\"\nkey_id = \"{key}\"\nchain = \"ethereum:{CHAIN_ID}\"\n\
                 kinds = [\"transfer\", \"erc20_approve\"]\nmax_fee = \"0.01 ETH\"\n\
                 [[rule]]\nid = \"old\"\neffect = \"allow\"\n\
                 match = {{ wallet = \"old\", to = \"any\", initiator = \"{INITIATOR}\" }}\n\
                 [[rule]]\nid = \"old-large\"\neffect = \"allow\"\nrequire = [{{ group = \"{}\", min = 2 }}]\n\
                 match = {{ wallet = \"old\", to = \"any\", asset = \"native\", amount_over = \"1 ETH\" }}\n",
                quorate_founding::sample::GROUP
            );
        install_second_policy(&chain.cluster, |policy| policy + &additions).await;
        let old = chain.client.wallet("old").await.expect("the wallet").address;
        chain.anvil.set_coins(&old, 100 * ETHER).await.expect("anvil");
        chain.anvil.set_tokens(&chain.token, &old, 500 * USDC).await.expect("anvil");
        block_address(&chain.cluster, &text([0xbb; 20]));

        let proxy = Proxy::start(chain.anvil.url()).await;
        let tables = format!(
            "lookahead = {}\n[chain.local]\nid = \"ethereum:{CHAIN_ID}\"\npoll_interval = \"100ms\"\nconfirmations = 8\n\
             [endpoint.anvil]\nchain = \"local\"\nurl = \"{}\"\n[endpoint.proxy]\nchain = \"local\"\nurl = \"{}\"\n",
            lookahead(),
            chain.anvil.url(),
            proxy.url
        );
        watched.start(&tables).await;
        Some(Self { chain, watched, proxy, old, tables, _dir: dir })
    }

    async fn rpc(&self, method: &str, params: Value) -> Value {
        self.chain.anvil.call(method, params).await.expect("anvil")
    }

    async fn number(&self, method: &str, params: Value) -> u64 {
        self.chain.anvil.number(method, params).await.expect("anvil").to()
    }

    async fn is_quiet(&self) {
        self.watched.is_quiet_up_to(&self.number("eth_blockNumber", json!([])).await.into()).await;
    }

    /// Mines a transaction of any account in one block, and returns its hash.
    async fn mine_from(&self, from: [u8; 20], mut transaction: Value) -> Value {
        transaction["from"] = text(from).into();
        self.chain.anvil.set_coins(&text(from), ETHER).await.expect("anvil");
        self.rpc("anvil_impersonateAccount", json!([text(from)])).await;
        let hash = self.rpc("eth_sendTransaction", json!([transaction])).await;
        self.rpc("evm_mine", json!([])).await;
        hash
    }

    async fn mine_raw(&self, signed: &[u8]) -> Value {
        let hash = self.rpc("eth_sendRawTransaction", json!([hex::encode(signed)])).await;
        self.rpc("evm_mine", json!([])).await;
        hash
    }

    /// Builds the next transaction of the imported key.
    async fn unsigned(&self, to: [u8; 20], wei: u64, data: Vec<u8>) -> Vec<u8> {
        let nonce = self.number("eth_getTransactionCount", json!([self.old, "pending"])).await;
        ethereum(CHAIN_ID, nonce, 5 * TRANSFER_GAS, to, wei, data)
    }

    async fn submit(&self, raw: Vec<u8>) -> quorate_client::Status {
        let (client, key) = (&self.chain.client, keccak256(&raw).to_string());
        let order = Order::new("old", raw, key, INITIATOR);
        let prepared = client.prepare(&order, &self.chain.initiator).await.expect("a request");
        client.submit(&prepared).await.expect("accepted")
    }

    async fn sign_in_cluster(&self, raw: Vec<u8>) -> Result<Vec<u8>, Error> {
        let released = self.chain.client.wait(self.submit(raw).await.id, WAIT_TIMEOUT).await?;
        Ok(released.signed_tx().to_vec())
    }

    async fn ordinary_transfers_and_a_reorg_raise_nothing(&mut self) {
        let (mut ids, count) = (Vec::new(), quick_or_full(20, 1_000));
        for number in 0..count {
            let transfer = ChainCluster::withdrawal("1 USDC", 1, &format!("wd-{number}"));
            ids.push(self.chain.send(&transfer).await.expect("a transfer"));
        }
        // Each transfer has its own timeout, so that only a stall fails, not a slow machine.
        for id in ids.drain(..count / 2) {
            self.chain.wait_for(id, TransferState::Final).await.expect("paid");
        }
        // Blocks are final two blocks later, and the relayer sends the dropped transactions again.
        self.rpc("anvil_reorg", json!([1, []])).await;
        self.watched.process.crash().expect("a running watcher");
        for id in ids {
            self.chain.wait_for(id, TransferState::Final).await.expect("paid");
        }
        self.watched.start(&self.tables).await;
        self.chain.anvil.set_mining(false).await.expect("anvil");
        let approval = self.unsigned(bytes(&self.chain.token), 0, erc20_approve_all(THIEF)).await;
        self.mine_raw(&self.sign_in_cluster(approval).await.expect("signed")).await;
        self.is_quiet().await;
        assert!(self.watched.metric("addresses").await >= lookahead().into());
    }

    async fn deposits_are_confirmed_marked_and_reverted(&self) {
        let last = format!("deposits/{}", lookahead() - 1);
        let to = self.chain.client.wallet(&last).await.expect("a child").address;
        let hash = self.mine_from([0x11; 20], json!({"to": to, "value": "0x64"})).await;
        let seen = self.watched.event("deposit-seen", &hash).await;
        assert_eq!(
            json!([seen["wallet"], seen["amount"], seen["marks"]]),
            json!([last, "100", []])
        );
        self.rpc("anvil_reorg", json!([1, []])).await;
        self.watched.event("deposit-reverted", &hash).await;

        let mut lookalike = PAYEE;
        lookalike[10] = 0;
        for (sender, mark) in [([0xbb; 20], "block_list"), (lookalike, "lookalike")] {
            self.chain.anvil.set_tokens(&self.chain.token, &text(sender), 1).await.expect("anvil");
            let data = hex::encode(erc20_transfer(bytes(&to), 1));
            let hash = self.mine_from(sender, json!({"to": self.chain.token, "data": data})).await;
            self.rpc("anvil_mine", json!([7])).await;
            let event = self.watched.event("deposit-confirmed", &hash).await;
            assert_eq!(json!([event["marks"], event["confirmations"]]), json!([[mark], 8]));
            assert_eq!(event["amount_text"], "0.000001 USDC");
        }
    }

    fn take(&self, token: &str, amount: u64) -> Value {
        let selector = &keccak256("transferFrom(address,address,uint256)")[..4];
        let [from, to] = [bytes(&self.old), THIEF].map(hex::encode);
        json!({"to": token, "data": format!("{}{from:0>64}{to:0>64}{amount:064x}", hex::encode(selector))})
    }

    async fn spam_raises_nothing(&self) {
        let spam = text([0x55; 20]);
        self.chain.anvil.install_token(&spam).await.expect("anvil");
        self.chain.anvil.set_tokens(&spam, &self.old, USDC).await.expect("anvil");
        let approval = self.unsigned(bytes(&spam), 0, erc20_approve_all(THIEF)).await;
        self.mine_raw(&self.sign_in_cluster(approval).await.expect("signed")).await;
        self.mine_from(THIEF, self.take(&spam, USDC)).await;
        assert_eq!(self.chain.anvil.tokens(&spam, &text(THIEF)).await.expect("anvil"), USDC);
        self.mine_from([0x12; 20], self.take(&self.chain.token, 0)).await;
        self.mine_from(THIEF, self.delegation(0)).await;
        self.is_quiet().await;
    }

    async fn refuses_the_next_payment(&self) {
        let next = self.submit(self.unsigned(PAYEE, 1, Vec::new()).await).await;
        assert!(next.why().contains("frozen"), "{next:?}");
    }

    async fn a_drained_allowance_freezes(&self) {
        self.proxy.set(Profile::RefusingLogs);
        let hash = self.mine_from(THIEF, self.take(&self.chain.token, 400 * USDC)).await;
        let alert = self.watched.freezes_for(&hash).await;
        assert_eq!(
            json!([alert["amount_text"], alert["recipient"]]),
            json!(["400 USDC", text(THIEF)])
        );
        self.refuses_the_next_payment().await;
        let incidents =
            fs::read_dir(self.watched.process.dir().join("incidents")).expect("a directory");
        let incident = incidents.flatten().next().expect("an incident").path();
        let record = fs::read_to_string(incident.join("incident.json")).expect("its record");
        assert!(record.contains(hash.as_str().expect("a hash")), "{record}");

        // The coordinator's report of a freeze may be false, so a further theft is signed for too.
        let files = || {
            fs::read_dir(self.watched.process.dir().join("incidents"))
                .expect("a directory")
                .flatten()
                .flat_map(|day| fs::read_dir(day.path()).expect("an incident"))
                .count()
        };
        let before = files();
        let hash = self.mine_from(THIEF, self.take(&self.chain.token, 1)).await;
        self.watched.until("a second statement", async || files() > before).await;
        self.watched.freezes_for(&hash).await;
        self.watched.unfreeze(&self.chain.cluster).await;
    }

    /// The thief signs the very bytes of a request that still waits for its approvals.
    async fn a_leaked_key_freezes(&self) {
        let raw = self.unsigned(THIEF, 2_000_000_000_000_000_000, Vec::new()).await;
        assert_eq!(self.submit(raw.clone()).await.state, quorate_client::State::Announced);
        let wallet = self.chain.client.wallet("old").await.expect("the wallet");
        let signed = assemble(Chain::Ethereum(CHAIN_ID), &raw, &wallet, &[], &[sign(&raw)]);
        let alert =
            self.watched.freezes_for(&self.mine_raw(&signed.expect("a transaction")).await).await;
        assert_eq!(json!([alert["wallet"], alert["amount_text"]]), json!(["old", "2 ETH"]));
        self.refuses_the_next_payment().await;
        self.watched.unfreeze(&self.chain.cluster).await;
    }

    /// Builds a transaction with the leaked key's EIP-7702 authorisation for a nonce below 128.
    fn delegation(&self, nonce: u8) -> Value {
        let encoded_nonce = if nonce == 0 { 0x80 } else { nonce };
        let payload =
            [&[0x05, 0xd9, 0x82, 0x7a, 0x69, 0x94], THIEF.as_slice(), &[encoded_nonce]].concat();
        let signature = sign(&payload);
        let word = |part: &[u8]| format!("{:#x}", alloy_primitives::U256::from_be_slice(part));
        let authorization = json!({
            "chainId": "0x7a69", "address": text(THIEF), "nonce": word(&[nonce]),
            "r": word(&signature[..32]), "s": word(&signature[32..64]), "yParity": word(&signature[64..]),
        });
        json!({"to": text(THIEF), "gas": "0x30000", "authorizationList": [authorization]})
    }

    async fn a_delegation_freezes(&self) {
        let nonce = self.number("eth_getTransactionCount", json!([self.old, "latest"])).await;
        let hash =
            self.mine_from(THIEF, self.delegation(nonce.try_into().expect("a small nonce"))).await;
        let alert = self.watched.freezes_for(&hash).await;
        assert!(alert["reason"].as_str().is_some_and(|it| it.contains("delegated")), "{alert}");
        self.watched.unfreeze(&self.chain.cluster).await;
    }

    async fn one_endpoint_alerts_but_does_not_freeze(&self) {
        // Two readings of a block are compared only if the same addresses were watched for both.
        // The deposits to the last address make the watcher add another lookahead, if it can.
        let watched = &self.watched;
        let all_addresses = f64::from(DEPOSIT_ADDRESSES.min(2 * lookahead()));
        let has_all = async || watched.metric("addresses").await >= all_addresses;
        watched.until("the further addresses are watched", has_all).await;

        self.proxy.set(Profile::HidingLogs);
        let hash = self.mine_from(THIEF, self.take(&self.chain.token, USDC)).await;
        assert_eq!(
            self.watched.event("outflow-unsigned", &hash).await["endpoints"],
            json!(["anvil"])
        );
        watched
            .until("a disagreement", async || !watched.events("endpoints-disagree").is_empty())
            .await;
        watched
            .until("five alerts", async || watched.metric("unsigned_outflows").await == 5.0)
            .await;
        assert!(!watched.is_frozen().await);
    }

    /// No block is mined meanwhile, so only the new depth can confirm the deposit.
    async fn finality_advances_without_a_new_block(&mut self) {
        let hash = self.mine_from([0x13; 20], json!({"to": self.old, "value": "0x1"})).await;
        self.watched.event("deposit-seen", &hash).await;
        let process = &mut self.watched.process;
        process.crash().expect("a running watcher");
        let text = fs::read_to_string(process.config()).expect("the configuration");
        fs::write(process.config(), text.edit("confirmations = 8", "confirmations = 1"))
            .expect("written");
        process.start().expect("a process");
        self.watched.event("deposit-confirmed", &hash).await;
    }

    /// Checks the metrics in the alert rules and in the reference against a real scrape.
    async fn metrics_are_documented(&self) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let names = |text: &str| -> std::collections::BTreeSet<String> {
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            words.filter(|word| word.starts_with("quorate_watcher_")).map(str::to_owned).collect()
        };
        let read = |path: &str| names(&fs::read_to_string(root.join(path)).expect("a file"));
        let exported = names(&self.watched.scrape().await);
        assert_eq!(read("docs/reference/watcher.md"), exported);
        let list_expiry = "quorate_certificate_end_timestamp_seconds{file=\"crl\"} ";
        assert!(self.watched.scrape().await.contains(list_expiry));
        assert!(read("deploy/prometheus/watcher-alerts.yml").is_subset(&exported));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thefts_freeze_within_a_block_and_ordinary_traffic_raises_nothing() {
    let Some(mut fixture) = Fixture::start().await else { return };
    fixture.ordinary_transfers_and_a_reorg_raise_nothing().await;
    // From here on, only the test mines, and it mines no block after a theft's.
    fixture.deposits_are_confirmed_marked_and_reverted().await;
    fixture.spam_raises_nothing().await;
    fixture.a_drained_allowance_freezes().await;
    fixture.a_leaked_key_freezes().await;
    fixture.a_delegation_freezes().await;
    fixture.one_endpoint_alerts_but_does_not_freeze().await;
    fixture.metrics_are_documented().await;
    fixture.finality_advances_without_a_new_block().await;
}
