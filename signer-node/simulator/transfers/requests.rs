//! Transfers, attempts and the evidence that ends a round, for one Bitcoin wallet. Coins have
//! numbers, and a coin is a conflict key.

use ed25519_dalek::Signer as _;
use quorate_cluster_testkit::people::person_key;
use quorate_core::keys::PublicKeyPackage;
use quorate_node_state::id::TransferId;
use quorate_policy::amount::Amount;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Asset, Chain, Network};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::governance::Installed;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::payload::{
    Attempt, Claim, Observation, RetryIntent, RoundEnd, RoundKey, SignedObservation, TransferIntent,
};
use quorate_policy::reading::summary::Summary;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_proto::convert::wallet_keys::PackageKeys;
use tonic::codegen::Bytes;

use super::DAY_MS;
use super::chain::{Payment, Transaction};
use crate::simulator::dealer::key_id;
use crate::simulator::treasury::{self, CLUSTER, INITIATOR};

pub(super) const CHAIN: Chain = Chain::Bitcoin(Network::Regtest);
pub(super) const WALLET: &str = "hot";
pub(super) const RELAYER: &str = "relayer-1";
pub(super) const OBSERVER: &str = "observer-1";
/// An initiator that no rule allows to pay.
pub(super) const UNAUTHORISED: &str = "svc:reports";
/// The amount of every payment, in satoshi.
pub(super) const AMOUNT: u64 = 100_000;

fn sign(initiator: &str, key: String, raw_tx: Vec<u8>, lifetime: (u64, u64)) -> SignedIntent {
    let intent = Intent {
        cluster_id: CLUSTER.to_owned(),
        key_id: *key_id(0).as_bytes(),
        wallet: WALLET.to_owned(),
        chain: CHAIN.to_string(),
        raw_tx,
        initiator: initiator.to_owned(),
        idempotency_key: key,
        created_ms: lifetime.0,
        expires_ms: lifetime.1,
        note: String::new(),
    };
    SignedIntent::sign(intent, &person_key(initiator)).unwrap()
}

/// Returns the id of the transaction that created a coin, in the byte order of explorers.
fn txid(coin: u64) -> [u8; 32] {
    let mut txid = treasury::bitcoin_txid(coin);
    txid.reverse();
    txid
}

fn conflict_key(coin: u64) -> [u8; 32] {
    ConflictKey::Outpoint { chain: CHAIN, txid: hex::encode(txid(coin)), vout: 0 }.digest()
}

/// A transfer, with the relayer's evidence that its earlier rounds have ended.
#[derive(Clone)]
pub(super) struct Transfer {
    pub(super) signed: SignedIntent,
    /// Its idempotency key, which also selects the recipient.
    pub(super) key: u8,
    pub(super) ended: Vec<RoundEnd>,
}

impl Transfer {
    pub(super) fn new(key: u8, created_ms: u64) -> Self {
        Self::initiated_by(INITIATOR, key, created_ms)
    }

    /// Returns a transfer that the policy denies.
    pub(super) fn denied(key: u8, created_ms: u64) -> Self {
        Self::initiated_by(UNAUTHORISED, key, created_ms)
    }

    fn initiated_by(initiator: &str, key: u8, created_ms: u64) -> Self {
        let payload = TransferIntent {
            asset: Asset::Native,
            amount: Amount::from_u64(AMOUNT),
            stated_amount: String::new(),
            recipient: treasury::bitcoin_address(key),
            memo: String::new(),
            fee_cap: None,
            authorization: Vec::new(),
        };
        let lifetime = (created_ms, created_ms + DAY_MS);
        let signed = sign(initiator, format!("payout {key}"), payload.encode(), lifetime);
        Self { signed, key, ended: Vec::new() }
    }

    /// Returns a retry that ends a round and names its conflict key, or an unverified one. Attempts
    /// that use it include its approval.
    pub(super) fn retry(&self, round: u8, coin: Option<u64>) -> RoundEnd {
        let (transfer, intent) = (self.signed.clone(), self.signed.intent());
        let payload = match coin.map(txid) {
            Some(txid) => RetryIntent::new(transfer, round, RoundKey::Coin { txid, vout: 0 }),
            None => RetryIntent::unverified(transfer, round, Vec::new()),
        };
        let key =
            format!("retry {} {round} {}", hex::encode(self.signed.digest()), coin.unwrap_or(0));
        RoundEnd::Retry(sign(
            INITIATOR,
            key,
            payload.encode(),
            (intent.created_ms, intent.expires_ms),
        ))
    }

    /// Returns the observer's statement that the transfer is unpaid and a coin is spent.
    pub(super) fn observation(&self, round: u8, coin: u64) -> RoundEnd {
        self.observation_signed_by(OBSERVER, round, coin)
    }

    /// Returns such a statement in the observer's name, with the relayer's signature.
    pub(super) fn forged_observation(&self, round: u8, coin: u64) -> RoundEnd {
        self.observation_signed_by(RELAYER, round, coin)
    }

    fn observation_signed_by(&self, signer: &str, round: u8, coin: u64) -> RoundEnd {
        let observation = Observation {
            observer: OBSERVER.to_owned(),
            transfer: self.signed.digest(),
            round,
            conflict_key: conflict_key(coin),
            block: 1,
        };
        let signature = person_key(signer).sign(&observation.signed_hash()).to_bytes();
        RoundEnd::Observed(vec![SignedObservation { observation, signature }])
    }
}

/// An attempt or a raw request.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) signed: SignedIntent,
    pub(super) approvals: Vec<SignedStatement>,
    /// The reservation proofs of nodes that do not sign.
    pub(super) proofs: Vec<Bytes>,
    pub(super) transaction: Transaction,
}

/// The context of a new request.
pub(super) struct RequestBuilder<'a> {
    pub(super) public: &'a PublicKeyPackage,
    pub(super) policy: &'a Installed,
    /// Unique among the requests of a run. It raises the fee.
    pub(super) number: u64,
    pub(super) now_ms: u64,
    pub(super) lifetime_ms: u64,
}

impl RequestBuilder<'_> {
    fn transaction(&self, inputs: &[u64], payments: Vec<Payment>) -> (Vec<u8>, Transaction) {
        let outputs: Vec<(u8, u64)> = payments.iter().map(|it| (it.key, AMOUNT)).collect();
        let fee = 1_000 + self.number;
        let outflow = AMOUNT * outputs.len() as u64 + fee;
        let raw = treasury::bitcoin(self.public, inputs, &outputs, fee);
        (raw, Transaction { inputs: inputs.to_vec(), payments, outflow })
    }

    /// Builds an attempt that spends `inputs`, for transfers with the coin that each names as its
    /// conflict key. It cannot outlive them.
    pub(super) fn attempt(&self, transfers: &[(&Transfer, u64)], inputs: &[u64]) -> Request {
        let payment = |(transfer, _): &(&Transfer, u64)| Payment {
            key: transfer.key,
            transfer: Some(TransferId::of(&transfer.signed)),
            round: transfer.ended.len(),
        };
        let claim = |(transfer, coin): &(&Transfer, u64)| Claim {
            transfer: transfer.signed.clone(),
            conflict_key: conflict_key(*coin),
            ended: transfer.ended.clone(),
        };
        let claims: Vec<Claim> = transfers.iter().map(claim).collect();
        let ends = claims.iter().flat_map(|claim| &claim.ended);
        let approvals = ends.filter_map(|end| self.approval(end)).collect();
        let expiries = claims.iter().map(|claim| claim.transfer.intent().expires_ms);
        let expires_ms = expiries.fold(self.now_ms + self.lifetime_ms, u64::min);
        let (raw, transaction) = self.transaction(inputs, transfers.iter().map(payment).collect());
        let payload = Attempt { transaction: raw, number: 0, claims }.encode();
        let lifetime = (self.now_ms.min(expires_ms - 1), expires_ms);
        let signed = sign(RELAYER, format!("attempt {}", self.number), payload, lifetime);
        Request { signed, approvals, proofs: Vec::new(), transaction }
    }

    /// Builds a raw request with the idempotency key of a transfer.
    pub(super) fn raw(&self, key: u8, coin: u64) -> Request {
        let payment = Payment { key, transfer: None, round: 0 };
        let (raw, transaction) = self.transaction(&[coin], vec![payment]);
        let lifetime = (self.now_ms, self.now_ms + self.lifetime_ms);
        let signed = sign(INITIATOR, format!("payout {key}"), raw, lifetime);
        Request { signed, approvals: Vec::new(), proofs: Vec::new(), transaction }
    }

    fn approval(&self, end: &RoundEnd) -> Option<SignedStatement> {
        let RoundEnd::Retry(retry) = end else {
            return None;
        };
        Some(self.approve(retry))
    }

    /// Returns an approval by a member of the group `treasury`.
    pub(super) fn approve(&self, signed: &SignedIntent) -> SignedStatement {
        let (document, keys) = (self.policy.document(), PackageKeys(self.public));
        let lines = Summary::v2(document, signed.intent(), &keys).unwrap().lines.all().into();
        let (common, hash) =
            (treasury::common("alice", self.now_ms), *self.policy.hash().as_bytes());
        let approval = Approval::new(common, signed.intent(), hash, Decision::Approve, lines);
        SignedStatement::sign(&Statement::Approval(approval), &person_key("alice")).unwrap()
    }
}
