//! A dealer imports an existing key into three nodes. Anyone who kept a copy of that key can still
//! sign alone.
//!
//! `cargo run -p quorate-core --example import`
#![expect(clippy::print_stdout, reason = "an example prints its results")]

#[path = "support/node.rs"]
mod node;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::dkg::{KeyGeneration, Setup};
use quorate_core::id::{Attempt, Params, PartyIndex, Purpose, RequestId};
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::import::{Announcement, Dealer};
use quorate_core::io::FileStore;
use quorate_core::keys::KeyShare;
use quorate_core::rand_core::Rng as _;
use quorate_core::roster::{Member, Roster};
use quorate_core::secret::SecretBytes;
use quorate_core::{Transport as _, drive, os_rng};

use self::node::Channels;

// The master key of BIP 32's first test vector.
const SECRET: &str = "e8f32e723decf4051aefac8e2c93c9c5b214313817cdb01a1494b917c8436b35";
const PUBLIC_KEY: &str = "0339a36013301597daef41fbe593a02cc513d0b55527ec2df1050e2e8ff49c85c2";
const CHAIN_CODE: &str = "873dff81c02f525623fd1fe5167eac3a55a049de3d314bb42ee227ffed37d508";

const ROUND_MS: u64 = 120_000;

type Failure = Box<dyn std::error::Error>;

/// Imports the key and returns its 2-of-3 shares.
async fn import() -> Result<Vec<KeyShare>, Failure> {
    let rng = &mut os_rng();
    // The dealer is not a member, and its identity key is used for this import only.
    let [dealer, nodes @ ..] = [(); 4].map(|()| Arc::new(IdentityKey::generate(rng)));
    let everybody = nodes.iter().chain([&dealer]);
    let mut network = Channels::among(everybody.map(|key| key.public().node_id()));
    let mut dealers_channels = network.pop().ok_or("no channels")?;
    let mut members = Vec::new();
    for (index, identity) in (1..=3).zip(&nodes) {
        members.push(Member {
            index: PartyIndex::new(index)?,
            identity: identity.public(),
            exchange: ExchangeKey::generate(rng).public(),
        });
    }

    // The operators announce the key beforehand, so that the dealer cannot substitute another.
    let announcement = Announcement {
        dealer: dealer.public(),
        public_key: hex::decode(PUBLIC_KEY)?,
        chain_code: hex::FromHex::from_hex(CHAIN_CODE)?,
    };
    let (roster, params, mut request) = (Roster::new(members)?, Params::new(2, 3)?, [0; 32]);
    rng.fill_bytes(&mut request);
    let setup = |identity: &IdentityKey| Setup {
        roster: roster.clone(),
        me: identity.public().node_id(),
        purpose: Purpose::Ecdsa,
        params,
        request_id: RequestId::from_bytes(request),
        attempt: Attempt(0),
        pairs: BTreeMap::new(),
    };

    let disk = tempfile::tempdir()?;
    let mut tasks = Vec::new();
    for (key, mut channels) in nodes.into_iter().zip(network) {
        let (told, now_ms) = (announcement.clone(), channels.now_ms());
        let session = KeyGeneration::import(setup(&key), told, key, rng, now_ms, ROUND_MS)?;
        let mut store = FileStore::open(disk.path().join(tasks.len().to_string()))?;
        tasks.push(tokio::spawn(async move { drive(session, &mut channels, &mut store).await }));
    }

    let secret = SecretBytes::take(&mut hex::FromHex::from_hex(SECRET)?);
    let (setup, now_ms) = (setup(&dealer), dealers_channels.now_ms());
    let session = Dealer::start(setup, announcement, secret, dealer, rng, now_ms, ROUND_MS)?;
    let mut stays_empty = FileStore::open(disk.path().join("dealer"))?;
    drive(session, &mut dealers_channels, &mut stays_empty).await?;

    let mut shares = Vec::new();
    for task in tasks {
        shares.push(task.await??.share);
    }
    Ok(shares)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    for share in import().await? {
        let key = hex::encode(share.public().public_key());
        println!("node {} holds a share of {key}", share.index().get());
    }
    Ok(())
}

#[tokio::test]
async fn every_node_has_a_share_of_the_known_key() {
    let shares = import().await.unwrap();
    assert_eq!(shares.len(), 3);
    for share in shares {
        assert_eq!(hex::encode(share.public().public_key()), PUBLIC_KEY);
        assert_eq!(hex::encode(share.public().chain_code()), CHAIN_CODE);
    }
}
