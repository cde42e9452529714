//! ECDSA on three real nodes: pair setups, pools, signatures, and attacks by a hostile node or
//! relay.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k256::ecdsa::signature::hazmat::PrehashVerifier as _;
use quorate_core::ecdsa::{EcdsaSignature, Payload, SigningRequest, combine};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{NodeId, PartyIndex, RequestId, SessionId};
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::Chain;
use quorate_policy::context::SummaryVersion;
use quorate_policy::division::Divisor;
use quorate_policy::document::PolicyHash;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::reading::summary::details;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transaction;
use quorate_proto::convert::reshare::{sharing_of, sharing_to_wire};
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::{
    self, Failure, coordinator_frame::Body as Call, node_frame::Body as Answer,
};

mod batches;
mod blame;
mod decoy;
mod hostile;
mod lifetime;
mod renew;

use crate::engine::cluster::*;

/// Up to 20 finney with one approval.
pub(crate) const RULES: &str = r#"[[address]]
label = "shop"
chain = "ethereum:1"
to = "0x2222222222222222222222222222222222222222"
assets = ["native"]
added = "2026-11-01T00:00:00Z"
usable_after = "2026-11-02T00:00:00Z"
[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "eth", to = "allowlist", initiator = ["svc:payout"] }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "40000000000000000" }]
require = [{ group = "treasury", min = 1 }]
"#;

/// Returns the nodes' indices as used on the wire.
fn indices(quorum: &[usize]) -> Vec<u32> {
    let index = |at: &usize| u32::try_from(at + 1).unwrap();
    quorum.iter().map(index).collect()
}

fn rlp(bytes: &[u8]) -> Vec<u8> {
    match bytes {
        [byte] if *byte < 0x80 => vec![*byte],
        _ => [&[0x80 + u8::try_from(bytes.len()).unwrap()][..], bytes].concat(),
    }
}

fn number(value: u64) -> Vec<u8> {
    let bytes = value.to_be_bytes();
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    rlp(&bytes[zeros..])
}

/// The signing payload of a transfer (EIP-1559).
fn transfer(nonce: u64, value: u64) -> Vec<u8> {
    let items = [
        number(1),
        number(nonce),
        number(1),
        number(100_000_000_000),
        number(21_000),
        rlp(&[0x22; 20]),
        number(value),
        rlp(&[]),
        vec![0xc0],
    ]
    .concat();
    let length = u8::try_from(items.len()).unwrap();
    assert!(length < 56);
    [&[2, 0xc0 + length][..], &items].concat()
}

/// A cluster with the key `eth` and its policy.
async fn ready() -> (Cluster, String) {
    let mut cluster = Cluster::new().await;
    cluster.generate("eth", "ecdsa").await;
    let policy = cluster.document(&[RULES]);
    cluster.install(&policy, &["erin", "frank"]).await;
    (cluster, policy)
}

impl Cluster {
    pub(crate) fn withdrawal(&self, nonce: u8, value: u64) -> SignedIntent {
        let intent = Intent {
            cluster_id: "c-01".to_owned(),
            key_id: self.key_id("eth"),
            wallet: "eth".to_owned(),
            chain: "ethereum:1".to_owned(),
            raw_tx: transfer(nonce.into(), value),
            initiator: "svc:payout".to_owned(),
            idempotency_key: format!("withdrawal {nonce}"),
            created_ms: self.now(),
            expires_ms: self.now() + 20 * HOUR,
            note: String::new(),
        };
        SignedIntent::sign(intent, &key("svc:payout")).unwrap()
    }

    pub(crate) fn approve_ecdsa(&self, signed: &SignedIntent, policy: &str) -> SignedStatement {
        let intent = signed.intent();
        let keys = PackageKeys(&self.keys["eth"]);
        let chain = Chain::parse(&intent.chain).unwrap();
        let decoded = transaction::decode(chain, &intent.raw_tx, &keys, &[]).unwrap();
        let lines = details(intent, &decoded, SummaryVersion::V2).all().to_vec();
        let hash = *PolicyHash::of(policy.as_bytes()).as_bytes();
        let approval =
            Approval::new(self.common("alice", 3), intent, hash, Decision::Approve, lines);
        SignedStatement::sign(&Statement::Approval(approval), &key("alice")).unwrap()
    }

    fn nodes_of(&self, quorum: &[usize]) -> BTreeSet<NodeId> {
        let node = |at: &usize| {
            let index = PartyIndex::new(u16::try_from(at + 1).unwrap()).unwrap();
            self.roster.node_id(index).unwrap()
        };
        quorum.iter().map(node).collect()
    }

    /// Entries that all nodes of a quorum have announced.
    fn entries(&self, quorum: &[usize]) -> Vec<Vec<u8>> {
        let set = indices(quorum);
        let pools = self.pools.lock();
        let list = |at: &usize| pools.get(&(*at, set.clone())).cloned().unwrap_or_default();
        let mut common = list(&quorum[0]);
        for at in &quorum[1..] {
            let other = list(at);
            common.retain(|name| other.contains(name));
        }
        common
    }

    /// Waits until a quorum has `count` unopened entries. An entry that only some signers finished
    /// occupies the pool until it expires, so if none appear, more are requested, as a coordinator
    /// would.
    pub(crate) async fn filled(&self, quorum: &[usize], count: usize) -> Vec<Vec<u8>> {
        let asked_again = Duration::from_secs(2);
        let free = async {
            let mut retries = 0;
            loop {
                let free = || {
                    let mut entries = self.entries(quorum);
                    entries.retain(|name| !self.opened.lock().contains(name));
                    (entries.len() >= count).then_some(entries)
                };
                let in_time = tokio::time::timeout(asked_again, self.until(free));
                if let Ok(mut entries) = in_time.await {
                    self.keep_held(quorum, &mut entries).await;
                    if entries.len() >= count {
                        return entries;
                    }
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    continue;
                }
                // A run that one signer has abandoned ends at the others only when their clocks
                // pass its timeout of ten seconds.
                retries += 1;
                if retries % 8 == 0 {
                    self.advance(11_000);
                }
                for node in quorum {
                    let call = v1::FillPool {
                        signers: indices(quorum),
                        count: u32::try_from(count).unwrap(),
                    };
                    self.call(*node, Call::FillPool(call)).await.unwrap();
                }
            }
        };
        let entries = tokio::time::timeout(WAIT_TIMEOUT, free).await;
        entries.expect("nodes make entries")
    }

    /// Retains the entries that all nodes of a quorum still have. The removal of an old setup's
    /// entries is announced with a delay.
    async fn keep_held(&self, quorum: &[usize], entries: &mut Vec<Vec<u8>>) {
        for node in quorum {
            let call = v1::FillPool { signers: indices(quorum), count: 0 };
            let Ok(Answer::PoolEntries(held)) = self.call(*node, Call::FillPool(call)).await else {
                panic!("no list of entries")
            };
            entries.retain(|name| held.entries.iter().any(|other| other == name));
        }
    }

    async fn until<T>(&self, done: impl FnMut() -> Option<T>) -> T {
        wait_for(done).await.expect("it comes to that")
    }

    /// Spends an entry of every quorum of some nodes.
    pub(crate) async fn every_ecdsa_quorum_signs(
        &self,
        policy: &str,
        nodes: &[usize],
        size: usize,
    ) {
        static NONCE: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(100);
        for quorum in crate::engine::reshare::quorums(nodes, size) {
            let entry = self.filled(&quorum, 1).await.remove(0);
            let nonce = NONCE.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
            let signed = self.withdrawal(nonce, FINNEY);
            let approval = self.approve_ecdsa(&signed, policy);
            self.withdraw_with(&quorum, &signed, &approval, &entry).await.unwrap();
        }
    }

    pub(crate) fn open_call(
        &self,
        quorum: &[usize],
        signed: &SignedIntent,
        approval: &SignedStatement,
        entry: &[u8],
    ) -> v1::EcdsaOpen {
        v1::EcdsaOpen {
            signed_intent: signed.encode().into(),
            approvals: vec![approval.encode().into()],
            receipts: Vec::new(),
            epoch: self.keys["eth"].epoch().0,
            attempt: 0,
            task: 0,
            entry: entry.to_vec().into(),
            signers: indices(quorum),
            sharing: Some(sharing_to_wire(sharing_of(&self.keys["eth"]))),
            vouchers: Vec::new(),
            turn: 0,
            replaced: Vec::new().into(),
        }
    }

    pub(crate) async fn open_entry(
        &self,
        node: usize,
        call: &v1::EcdsaOpen,
    ) -> Result<Vec<u8>, Failure> {
        let mut call = call.clone();
        loop {
            match self.call(node, Call::EcdsaOpen(call.clone())).await {
                Ok(Answer::EcdsaRound1(answer)) => {
                    self.opened.lock().insert(call.entry.to_vec());
                    return Ok(answer.envelope.to_vec());
                }
                Err(failure) if self.needs_acknowledgements(&failure) => {
                    call.receipts = self.receipts(&call.signed_intent).await;
                }
                Err(failure) => return Err(failure),
                other => panic!("{other:?}"),
            }
        }
    }

    /// Runs the first round at each signer in turn, and returns their messages.
    pub(crate) async fn open_at_all(&self, quorum: &[usize], call: &v1::EcdsaOpen) -> Vec<Vec<u8>> {
        let mut messages = Vec::new();
        for node in quorum {
            messages.push(self.open_entry(*node, call).await.unwrap());
        }
        messages
    }

    pub(crate) async fn finish_entry(
        &self,
        node: usize,
        entry: &[u8],
        round1: &[Vec<u8>],
    ) -> Result<Vec<u8>, Failure> {
        let call = v1::EcdsaFinish {
            entry: entry.to_vec().into(),
            round1: round1.iter().map(|bytes| bytes.clone().into()).collect(),
        };
        match self.call(node, Call::EcdsaFinish(call)).await? {
            Answer::EcdsaRound2(answer) => Ok(answer.envelope.to_vec()),
            other => panic!("{other:?}"),
        }
    }

    fn ecdsa_request(&self, quorum: &[usize], signed: &SignedIntent) -> SigningRequest {
        SigningRequest::new(
            &self.keys["eth"],
            &self.nodes_of(quorum),
            &DerivationPath::default(),
            &Payload::Keccak256(&signed.intent().raw_tx),
            RequestId::from_bytes(signed.digest()),
        )
        .unwrap()
    }

    /// Everything a coordinator does for one signature, verified by another library.
    async fn withdraw_with(
        &self,
        quorum: &[usize],
        signed: &SignedIntent,
        approval: &SignedStatement,
        entry: &[u8],
    ) -> Result<EcdsaSignature, Failure> {
        let call = self.open_call(quorum, signed, approval, entry);
        let (mut first, mut second) = (Vec::new(), Vec::new());
        for node in quorum {
            first.push(self.open_entry(*node, &call).await?);
        }
        for node in quorum {
            second.push(self.finish_entry(*node, entry, &first).await?);
        }
        let request = self.ecdsa_request(quorum, signed);
        let name = SessionId::from_bytes(entry.try_into().unwrap());
        let signature = combine(&self.roster, &request, &name, &first, &second).unwrap();
        let public = self.keys["eth"].public_key();
        let verifying = k256::ecdsa::VerifyingKey::from_sec1_bytes(&public).unwrap();
        let parsed = k256::ecdsa::Signature::from_slice(&signature.to_bytes()).unwrap();
        verifying.verify_prehash(request.digest(), &parsed).unwrap();
        Ok(signature)
    }

    fn pair(&self, node: usize, peer: u32) -> v1::PairState {
        let status = self.engine(node).status();
        status.pairs.into_iter().find(|pair| pair.peer == peer).expect("a pair")
    }

    fn pair_names(&self, node: usize) -> BTreeMap<u32, Vec<u8>> {
        let pairs = self.engine(node).status().pairs.into_iter();
        pairs.map(|pair| (pair.peer, pair.name.to_vec())).collect()
    }
}

fn purpose_is_ecdsa(key: &PublicKeyPackage) -> bool {
    key.purpose() == quorate_core::id::Purpose::Ecdsa
}

#[tokio::test]
async fn every_quorum_signs_from_its_pool_and_a_second_key_goes_on_with_the_pairs() {
    let (mut cluster, policy) = ready().await;
    assert!(purpose_is_ecdsa(&cluster.keys["eth"]));
    for (nonce, quorum) in [(0, [0, 1]), (1, [0, 2]), (2, [1, 2])] {
        let entry = cluster.filled(&quorum, 1).await.remove(0);
        let signed = cluster.withdrawal(nonce, FINNEY);
        let approval = cluster.approve_ecdsa(&signed, &policy);
        cluster.withdraw_with(&quorum, &signed, &approval, &entry).await.unwrap();
        let gone = || (!cluster.entries(&quorum).contains(&entry)).then_some(());
        cluster.until(gone).await;
    }
    let before = cluster.pair_names(0);
    assert_eq!(before.len(), 2);
    let states = cluster.engine(0).status().pairs;
    assert!(states.iter().all(|pair| pair.status == "active" && pair.generation == 1));
    cluster.generate("second", "ecdsa").await;
    assert_eq!(cluster.pair_names(0), before);
    // A restart keeps the pairs and starts with empty pools, which fill again.
    cluster.restart(0).await;
    assert_eq!(cluster.pair_names(0), before);
    cluster.filled(&[0, 1], 1).await;
}

#[tokio::test]
async fn a_key_generation_waits_for_the_setups_of_the_one_before_it() {
    let mut cluster = Cluster::new().await;
    let start = |name: &str| v1::StartDkg { nodes: vec![1, 2, 3], ..Cluster::order(name, "ecdsa") };
    let (first, second) = (start("first"), start("second"));
    for node in [0, 1] {
        let begun = cluster.call(node, Call::StartDkg(first.clone())).await;
        begun.expect("begins");
    }
    let later = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.call(2, Call::StartDkg(first.clone())).await
    };
    let early = cluster.call(0, Call::StartDkg(second.clone()));
    let (waited, last) = tokio::join!(early, later);
    waited.expect("waits, and begins");
    last.expect("begins");
    cluster.finish(&first).await;
    let setups = cluster.pair_names(0);
    for node in [1, 2] {
        let begun = cluster.call(node, Call::StartDkg(second.clone())).await;
        begun.expect("begins");
    }
    cluster.finish(&second).await;
    assert_eq!(cluster.pair_names(0), setups, "it uses the setups again");
}

#[tokio::test]
async fn a96_a_higher_fee_is_signed_beside_the_first_version_after_a_restart_as_well() {
    let (mut cluster, policy) = ready().await;
    let quorum = [0, 1];
    let entries = cluster.filled(&quorum, 2).await;
    let first = cluster.withdrawal(4, FINNEY);
    let approval = cluster.approve_ecdsa(&first, &policy);
    let call = cluster.open_call(&quorum, &first, &approval, &entries[0]);
    cluster.open_entry(0, &call).await.unwrap();
    let other = {
        let mut intent = first.intent().clone();
        intent.raw_tx = transfer(4, 2 * FINNEY);
        intent.idempotency_key = "another".to_owned();
        SignedIntent::sign(intent, &key("svc:payout")).unwrap()
    };
    let approval = cluster.approve_ecdsa(&other, &policy);
    for _ in 0..2 {
        let entry = cluster.filled(&quorum, 1).await.remove(0);
        let call = cluster.open_call(&quorum, &other, &approval, &entry);
        cluster.open_entry(0, &call).await.unwrap();
        cluster.restart(0).await;
    }
}

/// Nodes 1 and 2 are dishonest, which two 3-of-4 keys tolerate. Node 5 has no share of either.
#[tokio::test]
async fn a_false_key_record_makes_no_two_payments_versions_of_one() {
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 5, 4).await;
    let decoy = cluster.generate("decoy", "ecdsa").await;
    cluster.keys.clear();
    let mut rules = RULES.split_once("[[rule]]").unwrap().0.to_owned();
    for name in ["eth", "two"] {
        let order =
            v1::StartDkg { threshold: 3, nodes: vec![1, 2, 3, 4], ..Cluster::order(name, "ecdsa") };
        for node in 0..4 {
            cluster.call(node, Call::StartDkg(order.clone())).await.unwrap();
        }
        cluster.finish(&order).await;
        rules.push_str(&format!(
            "[[rule]]\nid = \"{name}\"\neffect = \"allow\"\nmatch = {{ wallet = \"{name}\", to = \"allowlist\" }}\n\
             limits = [{{ scope = \"asset\", window = \"24h\", asset = \"native\", max = \"{}\" }}]\n",
            30 * FINNEY
        ));
    }
    let policy = cluster.document(&[&rules]);
    cluster.install(&policy, &["erin", "frank"]).await;
    let dishonest = [cluster.identity(0), cluster.identity(1)];

    // Each payment is two thirds of the limit, fee included.
    let share = Divisor { holders: 5, threshold: 3 }.share(Amount::from_u64(20 * FINNEY), 4);
    let mut accepted = 0;
    for (name, honest, less) in [("eth", 2, 0), ("two", 3, 1)] {
        let real = cluster.keys[name].clone();
        let intent = Intent {
            key_id: cluster.key_id(name),
            wallet: name.to_owned(),
            idempotency_key: name.to_owned(),
            ..cluster.withdrawal(0, 179 * FINNEY / 10 - less).intent().clone()
        };
        let signed = SignedIntent::sign(intent, &key("svc:payout")).unwrap();

        let mut package = decoy.encode();
        package[1..33].copy_from_slice(real.key_id().as_bytes());
        let package = PublicKeyPackage::decode(&package).unwrap();
        let record = quorate_proto::link::KeyRecord { cluster_id: "c-01", name, package: &package };
        let confirmations = (1..).zip(&dishonest).map(|(node, identity)| v1::Confirmation {
            node,
            signature: identity.sign(&record.digest()).to_vec().into(),
        });
        let meter = v1::Meter {
            scope: "asset/ethereum:1/native".to_owned(),
            window_ms: 24 * HOUR,
            requests: false,
        };
        let announce = v1::Announce {
            signed_intent: signed.encode().into(),
            sharing: Some(sharing_to_wire(sharing_of(&package))),
            parts: vec![v1::Part { meter: Some(meter), part: share.to_be_bytes().to_vec().into() }],
            key: Some(v1::KeyRecord {
                name: name.to_owned(),
                package: package.encode().into(),
                confirmations: confirmations.collect(),
            }),
            ..v1::Announce::default()
        };
        let Ok(Answer::Receipt(proof)) = cluster.call(4, Call::Announce(announce)).await else {
            continue;
        };

        let quorum = [0, 1, honest];
        let entry = cluster.filled(&quorum, 1).await.remove(0);
        let open = v1::EcdsaOpen {
            signed_intent: signed.encode().into(),
            entry: entry.into(),
            signers: indices(&quorum),
            sharing: Some(sharing_to_wire(sharing_of(&real))),
            vouchers: vec![proof.voucher],
            ..v1::EcdsaOpen::default()
        };
        if cluster.open_entry(honest, &open).await.is_ok() {
            accepted += 20;
        }
    }
    assert_eq!(accepted, 20, "under a limit of 30");
}

/// Five holders with a limit of 30 finney, and a decoy key. Node 5 has no share of the 3-of-4 key.
async fn with_holder_without_share() -> (Cluster, PublicKeyPackage) {
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 5, 4).await;
    let decoy = cluster.generate("decoy", "ecdsa").await;
    cluster.keys.clear();
    let order =
        v1::StartDkg { threshold: 3, nodes: vec![1, 2, 3, 4], ..Cluster::order("eth", "ecdsa") };
    for node in 0..4 {
        cluster.call(node, Call::StartDkg(order.clone())).await.unwrap();
    }
    cluster.finish(&order).await;

    let rules = format!(
        "{}[[rule]]\nid = \"eth\"\neffect = \"allow\"\nmatch = {{ wallet = \"eth\", to = \"allowlist\" }}\n\
         limits = [{{ scope = \"asset\", window = \"24h\", asset = \"native\", max = \"{}\" }}]\n",
        RULES.split_once("[[rule]]").unwrap().0,
        30 * FINNEY
    );
    let policy = cluster.document(&[&rules]);
    cluster.install(&policy, &["erin", "frank"]).await;

    let mut false_key = decoy.encode();
    false_key[1..33].copy_from_slice(&cluster.key_id("eth"));
    (cluster, PublicKeyPackage::decode(&false_key).unwrap())
}

/// Asks a node to reserve a fifth of 20 finney for a payment, and shows it a record of the key.
async fn reserve_with_record(
    cluster: &Cluster,
    node: usize,
    signed: &SignedIntent,
    package: &PublicKeyPackage,
) -> Result<(), Failure> {
    let record = quorate_proto::link::KeyRecord { cluster_id: "c-01", name: "eth", package };
    let confirmations = (1..).zip(0..4).map(|(node, at)| v1::Confirmation {
        node,
        signature: cluster.identity(at).sign(&record.digest()).to_vec().into(),
    });
    let meter = v1::Meter {
        scope: "asset/ethereum:1/native".to_owned(),
        window_ms: 24 * HOUR,
        requests: false,
    };
    let share = Divisor { holders: 5, threshold: 3 }.share(Amount::from_u64(20 * FINNEY), 5);
    let announce = v1::Announce {
        signed_intent: signed.encode().into(),
        sharing: Some(sharing_to_wire(sharing_of(package))),
        parts: vec![v1::Part { meter: Some(meter), part: share.to_be_bytes().to_vec().into() }],
        key: Some(v1::KeyRecord {
            name: "eth".to_owned(),
            package: package.encode().into(),
            confirmations: confirmations.collect(),
        }),
        ..v1::Announce::default()
    };
    cluster.call(node, Call::Announce(announce)).await.map(drop)
}

/// Returns a payment of two thirds of the limit, and a replacement with a higher priority fee.
fn payment_and_fee_bump(cluster: &Cluster) -> [SignedIntent; 2] {
    let first = cluster.withdrawal(0, 179 * FINNEY / 10);
    let mut bump = Intent { idempotency_key: "bump".to_owned(), ..first.intent().clone() };
    bump.raw_tx[4] = 2;
    [first, SignedIntent::sign(bump, &key("svc:payout")).unwrap()]
}

#[tokio::test]
async fn a_shown_key_record_counts_a_raw_fee_bump_once() {
    let (cluster, _) = with_holder_without_share().await;
    let real = cluster.keys["eth"].clone();
    // Node 4 is a member, and node 5 is not.
    for node in [3, 4] {
        for signed in payment_and_fee_bump(&cluster) {
            let reserved = reserve_with_record(&cluster, node, &signed, &real).await;
            assert_eq!(reserved, Ok(()), "node {}", node + 1);
        }
    }
}

#[tokio::test]
async fn a_shown_key_record_that_changes_frees_no_quota() {
    let (cluster, false_key) = with_holder_without_share().await;
    let real = cluster.keys["eth"].clone();
    let first = cluster.withdrawal(0, 179 * FINNEY / 10);
    let second = cluster.withdrawal(1, 179 * FINNEY / 10);
    reserve_with_record(&cluster, 4, &first, &real).await.unwrap();
    for shown in [&real, &false_key] {
        // The node may refuse to reserve the first payment again.
        drop(reserve_with_record(&cluster, 4, &first, shown).await);
        for shown in [&real, &false_key] {
            let refusal = reserve_with_record(&cluster, 4, &second, shown).await.unwrap_err();
            assert_eq!(refusal.code(), v1::FailureCode::Limit);
        }
    }
}
