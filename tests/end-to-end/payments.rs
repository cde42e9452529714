//! The identity of a payment: its sender, its versions, and how limits and reports count them.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::{SystemTime, UNIX_EPOCH},
};

use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{Client, Order, Released, RequestId, Signer, State, Status};
use quorate_demo::{
    local::{Key, LocalCluster, free_address},
    transactions::{TRANSFER_GAS, Withdrawal, ethereum_at},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{
    approval::Decision,
    chain::{Address, BitcoinAddress, BitcoinScript, Network},
    digest::{Tag, hash},
    token::{Call, Token},
};
use quorate_proto::v1::NodeInfo;
use serde_json::{Value, json};

use crate::{
    console::Browser,
    world::{ClusterBuilder, POOL_ENTRIES, WAIT_TIMEOUT, until_nodes},
};

/// Keeps a loaded machine from changing the choice of signers.
const LONG_TIMEOUTS: &str =
    "[signing]\nanswer_timeout = '20s'\nlate_after = '20s'\n[links]\nheartbeat_timeout = '60s'";
const HOST: &str = "pay.example.com";
const PAYEE: [u8; 20] = [0xee; 20];
const OTHER_PAYEE: [u8; 20] = [0xdd; 20];
const VAULT: BitcoinScript = BitcoinScript::P2wsh([0xaa; 32]);
const DAILY: u64 = 1_000_000_000_000_000_000;
/// Larger payments need two approvals.
const LARGE: u64 = DAILY / 2;
/// The highest gas price of the Ethereum wallets, in gwei.
const MAX_PRICE: u64 = 100;

struct Treasury {
    cluster: LocalCluster,
    client: Client,
    initiator: SigningKey,
    bitcoin: Key,
    http: SocketAddr,
    browser: Browser,
    _dir: tempfile::TempDir,
}

fn wallet(id: &str, key: &Key, path: &str, chain: &str, payees: &[Address]) -> SampleWallet {
    let labelled = payees.iter().enumerate();
    SampleWallet {
        id: id.to_owned(),
        key_id: key.id,
        path: path.to_owned(),
        chain: chain.to_owned(),
        kinds: vec!["transfer"],
        max_fee: 2 * MAX_PRICE * 1_000_000_000 * TRANSFER_GAS,
        addresses: labelled.map(|(n, to)| (format!("payee-{n}"), to.to_string())).collect(),
        assets: vec![SampleAsset { name: "native".to_owned(), daily: DAILY, large: LARGE }],
        lock: "0s".to_owned(),
        window: "24h".to_owned(),
    }
}

fn transfer(nonce: u64, gwei: u64, to: [u8; 20], wei: u64) -> Vec<u8> {
    ethereum_at(gwei, 31_337, nonce, TRANSFER_GAS, to, wei, Vec::new())
}

impl Treasury {
    async fn new() -> Self {
        let (http, origin) = (free_address().expect("a port"), format!("https://{HOST}"));
        let config = format!(
            "[http]\nlisten = '{http}'\ntls = 'proxy'\nproxies = ['127.0.0.1']\norigin = '{origin}'\n{LONG_TIMEOUTS}"
        );
        let (cluster, dir) = ClusterBuilder::new().coordinator(&config).start().await;
        let mut browser = Browser::new(http, HOST, &origin);
        let ecdsa = cluster.create_key_of("eth", "ecdsa").await.expect("a key");
        let bitcoin = cluster.create_key_of("btc", "bip340").await.expect("a key");
        let mut sample = cluster.made().sample.clone();
        sample.people[0].credentials.push(("phone".to_owned(), browser.key()));
        let payees = [PAYEE, OTHER_PAYEE].map(Address::Ethereum);
        let vault = Address::Bitcoin(BitcoinAddress::new(Network::Regtest, VAULT));
        sample.wallets.extend([
            wallet("hot", &ecdsa, "m/0", "ethereum:31337", &payees),
            wallet("deposit", &ecdsa, "m/1", "ethereum:31337", &[]),
            wallet("btc", &bitcoin, "m/0", "bitcoin:regtest", &[vault]),
        ]);
        cluster.install(&sample).await.expect("the policy");
        browser.sign_in();
        Self {
            client: cluster.client("client").await.expect("a client"),
            initiator: people::read_key(&cluster.layout().initiator_key()).expect("the initiator"),
            cluster,
            bitcoin,
            http,
            browser,
            _dir: dir,
        }
    }

    /// Waits until each of the three nodes has filled its ECDSA pool with both peers.
    async fn until_pools_are_full(&self) {
        let are_full = |nodes: &[NodeInfo]| {
            let pools = nodes.iter().filter_map(|it| it.status.as_ref()).flat_map(|it| &it.pools);
            pools.filter(|pool| pool.entries >= POOL_ENTRIES).count() == 6
        };
        until_nodes(&self.client, are_full).await;
    }

    async fn submit(&self, wallet: &str, key: &str, raw: Vec<u8>) -> Status {
        let order = Order::new(wallet, raw, key, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await.expect("an intent");
        self.client.submit(&prepared).await.expect("an answer")
    }

    async fn vote(&self, id: RequestId, person: &str, decision: Decision) -> Status {
        let review = self.client.review(id).await.expect("a review");
        let common =
            people::common(self.cluster.id(), person, sample::CREDENTIAL).expect("a nonce");
        let signed = self.cluster.sign(person, &review.statement(common, decision));
        self.client.decide(id, &signed.expect("signed")).await.expect("counted")
    }

    async fn pay(&self, wallet: &str, key: &str, raw: Vec<u8>, approvers: &[&str]) -> Released {
        let id = self.submit(wallet, key, raw).await.id;
        for person in approvers {
            self.vote(id, person, Decision::Approve).await;
        }
        let released = self.client.wait(id, WAIT_TIMEOUT).await;
        released.expect(key)
    }

    fn get(&self, target: &str) -> Value {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock");
        let call = Call { cluster_id: self.cluster.id(), method: "GET", target };
        let expires_ms = now.as_secs() * 1_000 + 100_000;
        let token = Token::sign(sample::INITIATOR, expires_ms, &call, b"", &self.initiator);
        let mut stream = TcpStream::connect(self.http).expect("the listener");
        write!(
            stream,
            "GET {target} HTTP/1.1\r\nhost: {HOST}\r\nauthorization: Quorate {token}\r\nconnection: close\r\n\r\n"
        )
        .expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        serde_json::from_str(answer.split_once("\r\n\r\n").expect("a head").1).expect(&answer)
    }

    /// Reads `/v1/payments` one item at a time, so that versions fall on different pages.
    fn payments(&self, filter: &str) -> Vec<Value> {
        let first = format!("/v1/payments?limit=1&{filter}");
        let (mut items, mut target) = (Vec::new(), first.clone());
        loop {
            let page = self.get(&target);
            items.extend_from_slice(page["items"].as_array().expect("items"));
            match page["next_cursor"].as_str() {
                Some(cursor) => target = format!("{first}&cursor={cursor}"),
                None => return items,
            }
        }
    }

    fn keys(&self, filter: &str) -> Vec<String> {
        let payments = self.payments(filter);
        let keys = payments.iter().map(|one| one["idempotency_key"].as_str());
        keys.map(|key| key.expect("a key").to_owned()).collect()
    }

    /// Returns the other version of a request as recorded in the coordinator's audit log, and
    /// therefore in webhooks.
    async fn logged_other_version(&self, id: RequestId) -> Option<String> {
        // Asking for a proof brings the log up to date.
        self.client.prove_request(id).await.expect("a proof");
        let log = quorate_audit::Reader::open(&self.cluster.layout().coordinator().join("audit"));
        let records = log.expect("a log").request(id.as_bytes()).expect("entries");
        records.iter().find_map(|one| one.entry.text("other_version")).map(str::to_owned)
    }

    fn page(&self, path: &str) -> String {
        self.browser.send("GET", path, "")
    }
}

#[track_caller]
fn assert_warns(status: &Status, other: RequestId, says: &str) {
    let warning = status.reasons.iter().find(|reason| reason.code == "other_version");
    let message = &warning.expect("a warning about another version").message;
    assert!(message.contains(&other.to_string()) && message.contains(says), "{message}");
}

fn ethereum_hash(released: &Released) -> String {
    alloy_primitives::keccak256(released.signed_tx()).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_senders_sign_equal_bytes_once_each() {
    let treasury = Treasury::new().await;
    let sweep = transfer(0, 2, PAYEE, 1_000);
    let mut signed = Vec::new();
    for wallet in ["hot", "deposit"] {
        signed.push((wallet, treasury.pay(wallet, wallet, sweep.clone(), &[]).await));
    }
    assert_ne!(signed[0].1.signed_tx(), signed[1].1.signed_tx());
    for (wallet, first) in &signed {
        let again = treasury.submit(wallet, &format!("{wallet}-again"), sweep.clone()).await;
        let duplicate = format!("already submitted as request {}", first.status().id);
        assert_eq!(again.state, State::Denied);
        assert!(again.why().contains(&duplicate), "{}", again.why());
    }
    assert_eq!(treasury.keys(""), ["deposit", "hot"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn signers_of_two_wallets_find_their_own_requests_for_equal_bytes() {
    let treasury = Treasury::new().await;
    let (sweep, bump) = (transfer(0, 2, PAYEE, 1_000), transfer(0, 3, PAYEE, 1_000));
    let digest = hex::encode(hash(Tag::RAW_TRANSACTION, &[&sweep]));
    let released_key = format!("tx-{digest:.32}");
    let before_upgrade = treasury.pay("hot", &released_key, sweep.clone(), &[]).await;
    let mut requests = Vec::new();
    for wallet in ["deposit", "hot", "deposit", "hot"] {
        let (client, key) = (treasury.client.clone(), treasury.initiator.clone());
        let signer = Signer::new(client, wallet, sample::INITIATOR, key).await;
        let signer = signer.expect("a wallet");
        let first = signer.sign(sweep.clone()).await.expect("released");
        let bumped = signer.replace(first.status().id, bump.clone()).await;
        requests.push([first.status().id, bumped.expect("released").status().id]);
    }
    assert_eq!(requests[1][0], before_upgrade.status().id);
    assert_eq!(requests[..2], requests[2..]);
    assert!(requests[0].iter().all(|id| !requests[1].contains(id)));
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_count_once_in_the_first_window_of_a_limit() {
    let treasury = Treasury::new().await;
    let tenth = DAILY / 10;
    treasury.pay("hot", "first", transfer(0, 2, PAYEE, tenth), &[]).await;
    treasury.pay("hot", "second", transfer(1, 2, PAYEE, 3 * tenth), &[]).await;
    for gwei in 3..6 {
        let raw = transfer(0, gwei, PAYEE, tenth);
        treasury.pay("hot", &format!("bump-{gwei}"), raw, &[]).await;
    }
    // The limit has room for this and its replacement only if each payment counts once.
    for gwei in [2, 3] {
        let raw = transfer(2, gwei, PAYEE, 9 * (tenth / 2));
        treasury.pay("hot", &format!("third-{gwei}"), raw, &[]).await;
    }
    let over = treasury.submit("hot", "over", transfer(3, 2, PAYEE, 2 * tenth)).await;
    assert_eq!(over.reasons[0].code, "limit", "{}", over.why());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_larger_replacement_leaves_the_rest_of_the_limit_usable() {
    let treasury = Treasury::new().await;
    treasury.until_pools_are_full().await;
    let tenth = DAILY / 10;
    treasury.pay("hot", "first", transfer(0, 2, PAYEE, 3 * tenth), &[]).await;
    treasury.pay("hot", "raised", transfer(0, 3, PAYEE, 4 * tenth), &[]).await;
    treasury.pay("hot", "doubled", transfer(0, 4, PAYEE, 6 * tenth), &["alice", "bob"]).await;
    // A thousandth is left for the fees.
    let rest = 4 * tenth - DAILY / 1_000;
    treasury.pay("hot", "rest", transfer(1, 2, PAYEE, rest), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_is_reported_once_with_all_its_versions() {
    let treasury = Treasury::new().await;
    let version = |gwei| transfer(0, gwei, PAYEE, LARGE + 1);
    let first = treasury.pay("hot", "wd-1", version(2), &["alice", "bob"]).await;
    let bump = treasury.pay("hot", "wd-1-bump", version(3), &[]).await;
    let (first_id, bump_id) = (first.status().id, bump.status().id);
    let denied = treasury.submit("hot", "wd-1-bump-2", version(10 * MAX_PRICE)).await;
    assert_eq!((denied.state, denied.replaces), (State::Denied, Some(bump_id)));
    assert_warns(&denied, first_id, "is signed");
    assert_eq!(treasury.logged_other_version(denied.id).await, Some(first_id.to_string()));

    let listed = treasury.payments("");
    let [payment] = listed.as_slice() else { panic!("{listed:?}") };
    assert_eq!(payment["id"], first_id.to_string());
    assert_eq!(payment["approvers"], json!(["alice", "bob"]));
    let versions = &payment["versions"];
    let hashes = [&first, &bump].map(ethereum_hash);
    assert_eq!(versions[0]["transaction_hash"], hashes[0]);
    assert_eq!(versions[1]["transaction_hash"], hashes[1]);
    assert_eq!(versions[1]["approvers"], payment["approvers"]);
    assert_eq!(versions[1]["approvals_from"], payment["id"]);
    assert_eq!(versions[2]["state"], "denied");
    for filter in ["text=wd", "text=bump", &format!("text={bump_id}"), "state=released"] {
        assert_eq!(treasury.keys(filter), ["wd-1"], "{filter}");
    }
    for filter in ["state=denied", &format!("from_ms={}", bump.status().created_ms)] {
        assert_eq!(treasury.keys(filter), [""; 0], "{filter}");
    }

    let csv = treasury.page("payments.csv");
    assert_eq!(csv.matches(",released,").count(), 1, "{csv}");
    assert!(csv.contains(",alice bob,") && csv.contains(&hashes.join(" ")), "{csv}");
    let list = treasury.page("payments");
    assert!(list.matches("id=\"row-").count() == 1 && list.contains("3 versions"), "{list}");
    let page = treasury.page(&format!("requests/{bump_id}"));
    for text in ["in an earlier version", &first_id.to_string(), &hashes[0], &hashes[1]] {
        assert!(page.contains(text), "{text}: {page}");
    }
    let page = treasury.page(&format!("requests/{}", denied.id));
    assert!(page.contains("Do not refund"), "{page}");

    // The same nonce for another recipient is never hidden behind the first payment.
    treasury.pay("hot", "other", transfer(0, 9, OTHER_PAYEE, 5), &[]).await;
    assert_eq!(treasury.keys(""), ["other", "wd-1"]);
    assert_eq!(treasury.payments("")[0]["conflicts_with"][0], first_id.to_string());

    bitcoin_versions(&treasury).await;
    rejected_original(&treasury).await;
}

async fn bitcoin_versions(treasury: &Treasury) {
    let mut txids = Vec::new();
    for fee in [500, 2_000] {
        let withdrawal = Withdrawal {
            key: &treasury.bitcoin.public,
            path: "m/0".to_owned(),
            coins: vec![(60_000, None), (50_000, None)],
            to: BitcoinAddress::new(Network::Regtest, VAULT),
            amount: 70_000,
            fee,
            number: 1,
        };
        let psbt = withdrawal.psbt().expect("a psbt");
        let unsigned = bitcoin::Psbt::deserialize(&psbt).expect("a psbt").unsigned_tx;
        txids.push(unsigned.compute_txid().to_string());
        treasury.pay("btc", &format!("btc-{fee}"), psbt, &[]).await;
    }
    assert_eq!(treasury.keys("wallet=btc"), ["btc-500"]);
    let payment = &treasury.payments("wallet=btc")[0];
    for (number, txid) in txids.iter().enumerate() {
        assert_eq!(payment["versions"][number]["transaction_hash"], *txid);
    }
}

/// The original ends unsigned, and a later version is signed afterwards.
async fn rejected_original(treasury: &Treasury) {
    let version = |gwei| transfer(7, gwei, PAYEE, LARGE + 1);
    let original = treasury.submit("deposit", "wd-2", version(2)).await.id;
    let later = treasury.submit("deposit", "wd-2-bump", version(3)).await.id;
    let rejected = treasury.vote(original, "alice", Decision::Reject).await;
    assert_warns(&rejected, later, "may still be signed");
    for person in ["alice", "bob"] {
        treasury.vote(later, person, Decision::Approve).await;
    }
    treasury.client.wait(later, WAIT_TIMEOUT).await.expect("signed");
    let status = treasury.client.status(original).await.expect("a status");
    assert_warns(&status, later, "is signed");
    assert!(status.reasons.iter().all(|reason| reason.remedy.contains("do not refund")));
    let listed = treasury.client.list("denied", "deposit", 1).await.expect("a list");
    assert_warns(&listed[0], later, "is signed");
    let polled = treasury.get(&format!("/v1/requests/{original}?wait_ms=1"));
    assert_eq!(polled["reasons"][1]["code"], "other_version");
    assert_eq!(treasury.keys("wallet=deposit"), ["wd-2-bump"]);
}
