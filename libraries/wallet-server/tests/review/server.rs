//! The review in a real server, with a real device.

use std::io;
use std::time::Duration;

use alloy_primitives::{U256, keccak256};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, ecdsa};
use quorate_core::id::Purpose;
use quorate_core::party::PartyError;
use quorate_core::party::channel::{ChannelError, Charge, Decline};
use quorate_core::party::wallet::{PendingRecovery, RecoverySetup};
use quorate_wallet_server::http::HeaderMap;
use quorate_wallet_server::review::Reviewer;
use quorate_wallet_server::{
    Backend, HttpClient, ServerConfig, SigningBatch, Storage, WalletServer,
};
use tokio::net::TcpListener;

use super::evm::{FEE, approval, batch, listed_permit, payment, unknown_call};
use super::{ETH, REVIEWER, USD};
use crate::backup_folder::{Volume, restore};
use crate::cluster::{Cluster, master_keys};
use crate::device::{Device, guardians};

struct ReviewingBackend;

impl Backend for ReviewingBackend {
    async fn authenticate(&self, _: &str, _: &HeaderMap) -> bool {
        true
    }

    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        REVIEWER.review(batch).map(|review| review.charges).map_err(|it| it.to_string())
    }

    async fn notify(&self, _: &str, _: &PendingRecovery) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_device_gets_signatures_only_within_its_limits() {
    let cluster = Cluster::sqlite().await;
    let (storage, device) = (&cluster.storages[0], Device::new(&cluster, "alice"));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/wallets", listener.local_addr().unwrap());
    let config = ServerConfig::replica("reviewing", &url);
    let server = WalletServer::new(storage.clone(), ReviewingBackend, config).await.unwrap();
    let serving = tokio::spawn(server.serve(listener));

    let mut party = Box::new(device.party_over(HttpClient::new(&url).unwrap()).await);
    let setup = RecoverySetup::new(guardians());
    let creation = party.generate_wallet("alice", Purpose::Ecdsa, &device.server, &setup);
    let wallet = Box::pin(creation).await.unwrap();
    let mut channel = Box::pin(party.connect("alice", device.peer())).await.unwrap();

    let (limits, most) = (REVIEWER.limits(), 6 * 10_u128.pow(17));
    let exceeds = |limit: usize| Some(Decline::LimitExceeded(limits[limit].counter.clone()));
    let mismatched = listed_permit(1_000_000).with_context(listed_permit(1).context);
    let refusal = |batch: &super::Batch| {
        Some(Decline::Application(batch.review(&REVIEWER).unwrap_err().to_string()))
    };
    let steps = [
        (None, batch(&payment(most))),
        (exceeds(ETH), batch(&payment(most)).at(&[1])),
        (None, listed_permit(999_999_999)),
        (exceeds(USD), approval(U256::from(2))),
        (exceeds(USD), approval(U256::MAX)),
        (refusal(&mismatched), mismatched),
        (refusal(&unknown_call()), unknown_call()),
    ];

    let public = PublicKey::from_slice(&wallet.public().public_key()).unwrap();
    for (step, (decline, batch)) in steps.into_iter().enumerate() {
        let key = step.to_string();
        let result = Box::pin(channel.sign_with_context(&key, &batch.items, &batch.context)).await;
        match (result.map_err(|error| error.cause), decline) {
            (Ok(signed), None) => {
                let digest = Message::from_digest(keccak256(&batch.items[0].preimage).0);
                let signature = ecdsa::Signature::from_compact(&signed[0].to_bytes()).unwrap();
                Secp256k1::new().verify_ecdsa(&digest, &signature, &public).unwrap();
            }
            (Err(PartyError::Channel(ChannelError::Declined(found))), Some(expected)) => {
                assert_eq!(found, expected);
            }
            other => panic!("step {step}: {other:?}"),
        }
    }

    for (limit, expected) in [(&limits[ETH], 4 * 10_u128.pow(17) - FEE), (&limits[USD], 1)] {
        let remaining = storage.remaining_limit("alice", &limit.counter, limit.amount).await;
        assert_eq!(remaining.unwrap(), expected);
    }
    serving.abort();
}

on_both_databases!(
    a_replaced_limit_stays_for_one_window_while_its_asset_is_limited,
    a_restore_from_the_backup_folder_keeps_replaced_limits,
    an_outdated_backup_folder_ends_no_limit_early,
);

async fn start_reviewer(storage: &Storage, chain: &str, window: &str) -> Reviewer {
    let settings = format!(
        "limit = [{{ chain = '{chain}', asset = 'native', amount = '7', window = '{window}' }}]"
    );
    let builder = Reviewer::builder(&toml::from_str(&settings).unwrap()).unwrap();
    builder.keep_replaced_limits(storage).await.unwrap()
}

fn windows(reviewer: &Reviewer) -> Vec<String> {
    let in_force = reviewer.limits().iter().filter(|limit| limit.is_in_force());
    in_force.map(|limit| limit.window.clone()).collect()
}

async fn a_restore_from_the_backup_folder_keeps_replaced_limits(mut cluster: Cluster) {
    let volume = Volume::attach(&mut cluster).await;
    start_reviewer(&cluster.storages[0], "ethereum:1", "1d").await;
    start_reviewer(&cluster.storages[0], "ethereum:1", "2d").await;

    // A start before the restore must not empty the folder's list.
    let _volume = volume.lose_disk(&mut cluster);
    start_reviewer(&cluster.open(master_keys(&[1])).await.unwrap(), "ethereum:1", "3d").await;
    restore(&mut cluster, &[1]).await.unwrap();

    let reviewer = start_reviewer(&cluster.storages[0], "ethereum:1", "3d").await;
    assert_eq!(windows(&reviewer), ["3d", "1d", "2d"]);
}

async fn an_outdated_backup_folder_ends_no_limit_early(mut cluster: Cluster) {
    let first = Volume::attach(&mut cluster).await;
    start_reviewer(&cluster.storages[0], "ethereum:1", "2s").await;
    start_reviewer(&cluster.storages[0], "ethereum:1", "1d").await;

    // The limit is configured again during an outage of the first folder, where it has ended.
    let _substitute = Volume::attach(&mut cluster).await;
    start_reviewer(&cluster.storages[0], "ethereum:1", "2s").await;
    tokio::time::sleep(Duration::from_millis(2100)).await;

    first.adopt(&mut cluster, &[1]).await;
    let reviewer = start_reviewer(&cluster.storages[0], "ethereum:1", "1d").await;
    let windows: Vec<_> = reviewer.limits().iter().map(|limit| &limit.window).collect();
    assert_eq!(windows, ["1d", "2s"]);
}

async fn a_replaced_limit_stays_for_one_window_while_its_asset_is_limited(cluster: Cluster) {
    let start = |chain, window| start_reviewer(&cluster.storages[0], chain, window);

    start("ethereum:1", "1d").await;
    assert_eq!(windows(&start("solana:mainnet", "2d").await), ["2d"]);
    assert_eq!(windows(&start("ethereum:1", "1s").await), ["1s", "1d"]);

    let reviewer = start("ethereum:1", "24h").await;
    tokio::time::sleep(Duration::from_millis(1100)).await;
    assert_eq!(windows(&reviewer), ["24h"]);
    assert_eq!(batch(&payment(1)).review(&reviewer).unwrap().charges.len(), 1);
    assert_eq!(start("ethereum:1", "24h").await.limits().len(), 1);
}
