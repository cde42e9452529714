//! Transfers and directories for unit tests.
#![expect(clippy::expect_used, reason = "a panic is a failed test")]
#![expect(missing_docs, clippy::missing_panics_doc, reason = "test support")]

use std::sync::Arc;

use ed25519_dalek::SigningKey;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    document::Document,
    intent::{Intent, SignedIntent},
    payload::TransferIntent,
};

use crate::{directory::Directory, driver::Account};

pub const EXPIRES_MS: u64 = 1_000_000;

pub fn payment(asset: Asset) -> TransferIntent {
    TransferIntent {
        asset,
        amount: Amount::from_u64(25),
        stated_amount: String::new(),
        recipient: Address::Ethereum([0xee; 20]),
        memo: String::new(),
        fee_cap: None,
        authorization: Vec::new(),
    }
}

/// Signs a request of the wallet `hot`.
pub fn signed(raw_tx: Vec<u8>) -> SignedIntent {
    let intent = Intent {
        cluster_id: "c-01".to_owned(),
        key_id: [1; 32],
        wallet: "hot".to_owned(),
        chain: "ethereum:1".to_owned(),
        raw_tx,
        initiator: "backend".to_owned(),
        idempotency_key: "key".to_owned(),
        created_ms: 1,
        expires_ms: EXPIRES_MS,
        note: String::new(),
    };
    SignedIntent::sign(intent, &SigningKey::from_bytes(&[2; 32])).expect("a valid intent")
}

pub fn transfer() -> SignedIntent {
    signed(payment(Asset::Native).encode())
}

/// Returns a directory that watches these addresses, each with its wallet selector.
pub fn directory_of(chain: &str, accounts: &[(Address, &str)], tokens: &[Asset]) -> Directory {
    watching(Chain::parse(chain).expect("a chain"), accounts, tokens)
}

/// Returns a directory that watches one account.
pub fn directory(account: &Account, tokens: &[Asset]) -> Directory {
    let address = Address::parse(&account.wallet.address).expect("an address");
    watching(account.chain, &[(address, &account.wallet.id)], tokens)
}

fn watching(chain: Chain, accounts: &[(Address, &str)], tokens: &[Asset]) -> Directory {
    let policy = Document::parse(include_bytes!("../../../examples/policies/tiers.toml"));
    Directory {
        chain,
        quorum: 1,
        accounts: Arc::new(accounts.iter().copied().collect()),
        tokens: tokens.iter().copied().collect(),
        last_scan: 0,
        policy: Arc::new(policy.expect("a policy")),
        blocked: Arc::default(),
    }
}
