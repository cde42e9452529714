//! The policy that every node holds, and requests that it allows or denies.

use quorate_cluster_testkit::cluster;
use quorate_cluster_testkit::people::{
    machine_table, person_key, person_tables, sign_statement, signed_document,
};
use quorate_core::id::{KeyId, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_node_state::governance::decision::Decision as GovernanceDecision;
use quorate_node_state::governance::policies::with_document;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset, BitcoinAddress, BitcoinScript, Chain, Network};
use quorate_policy::cluster::ClusterFile;
use quorate_policy::context::SummaryVersion;
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::{Installed, SignedDocument, install};
use quorate_policy::id::{ClusterId, WalletId};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::ledger::ScopeKey;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter};
use quorate_policy::reading::summary::details;
use quorate_policy::records::{Origin, RecordId, RecordSet};
use quorate_policy::solana::{Version, build};
use quorate_policy::statement::{SignedStatement, Statement, StatementHeader};
use quorate_policy::time::Period;
use quorate_policy::transaction::{self, Scheme};
use quorate_proto::convert::wallet_keys::PackageKeys;

use crate::clock::Now;
use crate::simulator::seeded_rng::SeededRng;

/// The start time of every schedule: 2026-12-01T00:00:00Z.
pub(crate) const NOW: u64 = 1_796_083_200_000;
const MINUTE: u64 = 60_000;
/// The time at which the nodes first started and the policy was signed. A store that is created
/// during a schedule is therefore clearly younger than the policy.
pub(crate) const GENESIS_MS: u64 = NOW - 24 * 60 * MINUTE;
/// The unit that amounts are drawn in.
pub(crate) const COIN: u64 = 1_000_000_000;
/// Units per satoshi on the counter of a budget, which counts in 10^-18 BTC.
pub(crate) const BUDGET_UNITS: u64 = 10_000_000_000;
/// The window of the limit.
pub(crate) const WINDOW: u64 = 60 * MINUTE;
/// Maximum outflow of the wallet within the window, fees included.
pub(crate) const LIMIT: u64 = 30 * COIN;
/// The name of the cluster.
pub(crate) const CLUSTER: &str = "c-01";
/// Lifetime of an intent.
pub(crate) const LIFETIME: u64 = 10 * MINUTE;
/// The machine that may request payments.
pub(crate) const INITIATOR: &str = "svc:payout";
const GOVERNORS: [&str; 2] = ["erin", "frank"];

const TAIL: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "allowlist", initiator = ["svc:payout"] }
limits = [{ scope = "tx", asset = "native", max = "MAX" }, { scope = "wallet", window = "1h", asset = "native", max = "LIMIT" }]
[[rule]]
id = "large"
effect = "allow"
match = { wallet = "hot", to = "allowlist", asset = "native", amount_over = "LARGE" }
require = [{ group = "treasury", min = 2 }]
"#;

const LAX: &str = r#"[[rule]]
id = "pay"
effect = "allow"
match = { wallet = "hot", to = "any", initiator = ["svc:payout"] }
"#;

/// The signed policy, and a builder of requests under it.
pub(crate) struct Treasury {
    policy: SignedDocument,
}

/// Chain parameters for a key purpose: name, allowed and unlisted destinations, units per coin, and
/// allowed fee.
struct ChainParams {
    chain: &'static str,
    friend: String,
    unlisted: String,
    unit: u64,
    fee: u64,
}

impl ChainParams {
    fn of(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Ecdsa | Purpose::EcdsaRaw => Self {
                chain: "ethereum:1",
                friend: format!("0x{}", "22".repeat(20)),
                unlisted: format!("0x{}", "33".repeat(20)),
                unit: COIN,
                fee: 21_000 * 1_000,
            },
            Purpose::Bip340 => Self {
                chain: "bitcoin:regtest",
                friend: bitcoin_address(9).to_string(),
                unlisted: bitcoin_address(8).to_string(),
                unit: COIN,
                fee: 5_000,
            },
            Purpose::Ed25519 => Self {
                chain: "solana:devnet",
                friend: Address::from_bytes([9; 32]).to_string(),
                unlisted: Address::from_bytes([8; 32]).to_string(),
                unit: COIN,
                fee: 5_000,
            },
        }
    }
}

/// The kind of a request, which determines whether an honest node may ever release a signature
/// share for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A payment that a service may request without approvals.
    Small,
    /// A payment with the approvals that it needs.
    Approved,
    /// The same with one approval missing.
    Unapproved,
    /// A payment above the per-transaction limit.
    TooLarge,
    /// A payment to an address that is not on the allowlist.
    UnlistedAddress,
    /// A request that its claimed initiator did not sign.
    Forged,
    /// A request that expired before it was submitted.
    Expired,
}

impl RequestKind {
    pub(crate) const fn may_be_signed(self) -> bool {
        matches!(self, Self::Small | Self::Approved)
    }
}

/// A request as a client submits it.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) intent: SignedIntent,
    pub(crate) approvals: Vec<SignedStatement>,
    pub(crate) kind: RequestKind,
    /// The public package of the key's first sharing.
    pub(crate) package: PublicKeyPackage,
    /// The total outflow, fee included.
    pub(crate) amount: u64,
}

impl Treasury {
    /// Creates the signed policy for one key.
    pub(crate) fn new(key_id: &KeyId, purpose: Purpose) -> Self {
        Self { policy: sign_policy(&document(key_id, purpose, TAIL), 1, GENESIS_MS) }
    }

    /// Returns the decision that puts the policy into force in a cluster.
    pub(crate) fn decision(&self, cluster: &ClusterFile) -> GovernanceDecision {
        first_decision(cluster, &self.policy, GENESIS_MS)
    }

    /// Builds a random request of this kind for the key at this time.
    pub(crate) fn request(
        &self,
        package: &PublicKeyPackage,
        now_ms: u64,
        number: u64,
        kind: RequestKind,
        dice: &mut SeededRng,
    ) -> Request {
        let coin = ChainParams::of(package.purpose());
        let coins = match kind {
            RequestKind::Small
            | RequestKind::UnlistedAddress
            | RequestKind::Forged
            | RequestKind::Expired => dice.between(1, 4),
            RequestKind::Approved | RequestKind::Unapproved => dice.between(6, 10),
            RequestKind::TooLarge => dice.between(13, 25),
        };
        let amount = coins * coin.unit;
        let unlisted = kind == RequestKind::UnlistedAddress;
        let raw_tx = match package.purpose() {
            Purpose::Ecdsa | Purpose::EcdsaRaw => ethereum(number, amount, unlisted),
            Purpose::Bip340 => {
                bitcoin(package, &[number], &[(if unlisted { 8 } else { 9 }, amount)], coin.fee)
            }
            Purpose::Ed25519 => solana(package, number, amount, unlisted),
        };
        let (created_ms, expires_ms) = match kind {
            RequestKind::Expired => (now_ms - 2 * LIFETIME, now_ms - LIFETIME),
            _ => (now_ms, now_ms + LIFETIME),
        };
        let intent = Intent {
            cluster_id: CLUSTER.to_owned(),
            key_id: *package.key_id().as_bytes(),
            wallet: "hot".to_owned(),
            chain: coin.chain.to_owned(),
            raw_tx,
            initiator: INITIATOR.to_owned(),
            idempotency_key: format!("payout {number}"),
            created_ms,
            expires_ms,
            note: String::new(),
        };
        let signer = if kind == RequestKind::Forged { "svc:other" } else { INITIATOR };
        let intent = SignedIntent::sign(intent, &person_key(signer)).unwrap();
        let voters: &[&str] = match kind {
            RequestKind::Approved => &["alice", "bob"],
            RequestKind::Unapproved => &["bob"],
            _ => &[],
        };
        let approvals =
            voters.iter().map(|name| self.approve(package, &intent, name, now_ms)).collect();
        Request { intent, approvals, kind, package: package.clone(), amount: amount + coin.fee }
    }

    fn approve(
        &self,
        package: &PublicKeyPackage,
        signed: &SignedIntent,
        name: &str,
        now_ms: u64,
    ) -> SignedStatement {
        let intent = signed.intent();
        let chain = Chain::parse(&intent.chain).unwrap();
        let decoded =
            transaction::decode(chain, &intent.raw_tx, &PackageKeys(package), &[]).unwrap();
        let lines = details(intent, &decoded, SummaryVersion::V2).all().to_vec();
        let hash = *PolicyHash::of(&self.policy.document).as_bytes();
        let approval = Approval::new(common(name, now_ms), intent, hash, Decision::Approve, lines);
        sign_statement(&Statement::Approval(approval))
    }
}

/// Returns the wallet's limit counter.
pub(crate) fn limit_counter() -> LimitCounter {
    let scope =
        ScopeKey::Wallet { wallet: WalletId::parse("hot").unwrap(), asset: Some(Asset::Native) };
    LimitCounter::new(&scope, Period::from_ms(WINDOW), CountedQuantity::Amounts)
}

/// Returns a policy that allows every payment with a key. It is leaked, so that a mutant can put it
/// in the place of the policy in force.
#[expect(dead_code, reason = "only the woven copy calls it")]
pub(crate) fn permissive_policy(public: &PublicKeyPackage) -> &'static Installed {
    let signed = sign_policy(&document(&public.key_id(), public.purpose(), LAX), 1, GENESIS_MS);
    Box::leak(Box::new(install(None, &cluster_file(2), &signed, GENESIS_MS).unwrap()))
}

/// Signs a policy document as the governors.
pub(crate) fn sign_policy(text: &str, version: u64, now_ms: u64) -> SignedDocument {
    signed_document(text, "treasury", version, GOVERNORS.map(|name| common(name, now_ms)))
}

/// Evaluates the first policy of a cluster. All its nodes can apply the decision.
pub(crate) fn first_decision(
    cluster: &ClusterFile,
    policy: &SignedDocument,
    now_ms: u64,
) -> GovernanceDecision {
    let (empty, now) = (RecordSet::restore(cluster.clone(), Vec::new()), Now::new(now_ms, now_ms));
    let book =
        with_document(&empty, cluster, &|_, _| None, policy, Origin::Coordinator, now.into());
    GovernanceDecision::of(
        &empty,
        book.expect("a valid policy"),
        RecordId::of_text(&policy.document),
    )
}

pub(crate) fn common(name: &str, now_ms: u64) -> StatementHeader {
    StatementHeader {
        cluster: CLUSTER.to_owned(),
        person: name.to_owned(),
        credential: "laptop".to_owned(),
        nonce: [7; 16],
        issued_ms: now_ms,
        expires_ms: now_ms + 60 * MINUTE,
    }
}

/// Returns a cluster file without its nodes.
pub(crate) fn cluster_file(threshold: u16) -> ClusterFile {
    cluster_file_with(threshold, &GOVERNORS)
}

/// Like [`cluster_file`], with these governors. Any two of them can sign the first policy.
pub(crate) fn cluster_file_with(threshold: u16, governors: &[&str]) -> ClusterFile {
    let id = ClusterId::parse(CLUSTER).unwrap();
    let mut file = cluster::cluster_file(id, "127.0.0.1:1", vec![[0; 32]], Vec::new(), governors);
    file.threshold = threshold;
    file.genesis.min = 2;
    file
}

/// Returns the start of a policy: its header, governance, people and initiator. `previous` is the
/// version and the hash of the policy that it follows.
pub(crate) fn preamble(previous: Option<(u64, PolicyHash)>, loosening_delay: &str) -> String {
    let version = previous.map_or_else(
        || "1".to_owned(),
        |(version, hash)| format!("{}\nprev_hash = \"{hash}\"", version + 1),
    );
    let text = format!(
        r#"schema = 1
policy_id = "treasury"
version = {version}
cluster_id = "{CLUSTER}"
not_before = "2026-11-01T00:00:00Z"
[governance]
tighten = {{ quorum = [{{ group = "security", min = 1 }}] }}
loosen = {{ quorum = [{{ group = "security", min = 2 }}], delay = "{loosening_delay}" }}
freeze = {{ any_of = ["security"] }}
unfreeze = {{ quorum = [{{ group = "security", min = 2 }}], delay = "4h" }}
"#
    );
    let people =
        [("alice", "treasury"), ("bob", "treasury"), ("erin", "security"), ("frank", "security")];
    text + &person_tables(&people) + &machine_table(INITIATOR)
}

/// Returns the policy's entry for a wallet.
pub(crate) fn wallet(name: &str, key_id: &KeyId, chain: &str, max_fee: u64) -> String {
    let key_id = hex::encode(key_id.as_bytes());
    format!(
        "[[wallet]]\nid = \"{name}\"\nkey_id = \"{key_id}\"\nchain = \"{chain}\"\nkinds = [\"transfer\"]\nmax_fee = \"{max_fee}\"\n"
    )
}

fn document(key_id: &KeyId, purpose: Purpose, rules: &str) -> String {
    let coin = ChainParams::of(purpose);
    let mut text = preamble(None, "48h") + &wallet("hot", key_id, coin.chain, coin.fee);
    text.push_str(&format!(
        "[[address]]\nlabel = \"friend\"\nchain = \"{}\"\nto = \"{}\"\nassets = [\"native\"]\nadded = \"2026-11-01T00:00:00Z\"\nusable_after = \"2026-11-02T00:00:00Z\"\n",
        coin.chain, coin.friend
    ));
    assert_ne!(coin.friend, coin.unlisted);
    let rules = rules
        .replace("MAX", &(12 * coin.unit).to_string())
        .replace("LIMIT", &LIMIT.to_string())
        .replace("LARGE", &(5 * coin.unit).to_string());
    text + &rules
}

fn solana(package: &PublicKeyPackage, number: u64, amount: u64, unlisted: bool) -> Vec<u8> {
    let from = Address::from_bytes(package.public_key().try_into().unwrap());
    let to = Address::from_bytes([if unlisted { 8 } else { 9 }; 32]);
    let mut recent = [1; 32];
    recent[..8].copy_from_slice(&number.to_be_bytes());
    build::transfer(from, to, amount, recent, Version::V0).unwrap()
}

pub(crate) fn bitcoin_address(number: u8) -> Address {
    let script = BitcoinScript::P2wpkh([number; 20]);
    Address::Bitcoin(BitcoinAddress::new(Network::Regtest, script))
}

/// Returns a budget for all wallets, beyond which one member of `treasury` must approve.
pub(crate) fn bitcoin_budget(max_satoshi: u64, window_ms: u64) -> String {
    let minutes = window_ms / MINUTE;
    format!(
        r#"[[budget]]
id = "unapproved"
max = "0.{max_satoshi:08} BTC"
window = "{minutes}m"
above = {{ require = [{{ group = "treasury", min = 1 }}] }}
"#
    )
}

/// Returns the limit counter of [`bitcoin_budget`].
pub(crate) fn budget_counter(window_ms: u64) -> LimitCounter {
    let window = Period::from_ms(window_ms);
    LimitCounter::named("budget/unapproved/BTC", window, CountedQuantity::Amounts).unwrap()
}

/// Returns the id of the transaction that created a numbered output, in its serialised order.
pub(crate) fn bitcoin_txid(number: u64) -> [u8; 32] {
    let mut txid = [1; 32];
    txid[..8].copy_from_slice(&number.to_be_bytes());
    txid
}

/// Builds a version 2 PSBT that spends the wallet's outputs with these numbers. Each payment is the
/// number of an address and an amount.
pub(crate) fn bitcoin(
    package: &PublicKeyPackage,
    inputs: &[u64],
    payments: &[(u8, u64)],
    fee: u64,
) -> Vec<u8> {
    let amount: u64 = payments.iter().map(|(_, amount)| amount).sum();
    let field = |kind: u8, value: &[u8]| [&[1, kind, value.len() as u8][..], value].concat();
    let script = |address: &Address| match address {
        Address::Bitcoin(place) => place.script().to_script().to_bytes(),
        _ => panic!("not a Bitcoin address"),
    };
    let chain = Chain::Bitcoin(Network::Regtest);
    let own = quorate_policy::address::at(chain, Scheme::Bip340, &package.public_key()).unwrap();
    let own = script(&own);
    let input = |(position, number): (u64, &u64)| {
        // The values differ by at most one, and add up to the outflow.
        let value = (amount + fee + position) / inputs.len() as u64;
        let spent = [&value.to_le_bytes()[..], &[own.len() as u8], own.as_slice()].concat();
        let txid = bitcoin_txid(*number);
        [field(1, &spent), field(0x0e, &txid), field(0x0f, &0_u32.to_le_bytes()), vec![0]].concat()
    };
    let output = |(to, amount): &(u8, u64)| {
        [field(3, &amount.to_le_bytes()), field(4, &script(&bitcoin_address(*to))), vec![0]]
            .concat()
    };
    [
        b"psbt\xff".to_vec(),
        field(2, &2_u32.to_le_bytes()),
        field(4, &[inputs.len() as u8]),
        field(5, &[payments.len() as u8]),
        field(0xfb, &2_u32.to_le_bytes()),
        vec![0],
        (0..).zip(inputs).flat_map(input).collect(),
        payments.iter().flat_map(output).collect(),
    ]
    .concat()
}

fn rlp(bytes: &[u8]) -> Vec<u8> {
    match bytes {
        [byte] if *byte < 0x80 => vec![*byte],
        _ => [&[0x80 + bytes.len() as u8][..], bytes].concat(),
    }
}

fn rlp_number(value: u64) -> Vec<u8> {
    let bytes = value.to_be_bytes();
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    rlp(&bytes[zeros..])
}

/// Builds the signing payload of an EIP-1559 transfer.
fn ethereum(number: u64, amount: u64, unlisted: bool) -> Vec<u8> {
    let items = [
        rlp_number(1),
        rlp_number(number),
        rlp_number(1),
        rlp_number(1_000),
        rlp_number(21_000),
        rlp(&[if unlisted { 0x33 } else { 0x22 }; 20]),
        rlp_number(amount),
        rlp(&[]),
        vec![0xc0],
    ]
    .concat();
    [&[2, 0xc0 + items.len() as u8][..], &items].concat()
}
