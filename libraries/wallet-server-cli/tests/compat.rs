//! The server's folder and the devices that releases stored, from c51f889c on.
//! `tests/compat/README.md` describes the archives.

mod snapshot;

use std::assert_matches;
use std::fs;
use std::time::Duration;

use alloy_primitives::keccak256;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use quorate_core::Zeroizing;
use quorate_core::hd::DerivationPath;
use quorate_core::party::PartyError;
use quorate_core::party::channel::Decline;
use quorate_core::party::wallet::{CopySecret, GuardianKey, RecoveryProgress, WalletCard};
use quorate_testkit::archives;
use secp256k1::ecdsa::Signature;
use secp256k1::{Message, PublicKey};
use serde::Deserialize;
use serde_json::Value;

use crate::device::{Device, decline, guardians};
use crate::http::get;
use crate::program::{Installation, Server};
use crate::review::{ETHER, ether_payment, limits};
use crate::services::signed_token;

const SOL: u64 = 10_u64.pow(9);
/// The window of both archived limits. A charge counts for up to 1/24 longer.
const WINDOW_MS: i64 = 366 * 86_400_000;
/// The archived payments precede the manifest by less than this, and a test takes less.
const MARGIN_MS: i64 = 3_600_000;

/// The facts in which the archives differ.
#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    /// The URLs in the archived configuration.
    webhook_url: &'static str,
    jwks_url: &'static str,
}

const RELEASES: [Release; 4] = [
    Release {
        commit: "c51f889c",
        webhook_url: "http://127.0.0.1:43087",
        jwks_url: "http://127.0.0.1:43431/keys",
    },
    Release {
        commit: "f1ac19c2",
        webhook_url: "http://127.0.0.1:45427",
        jwks_url: "http://127.0.0.1:36059/keys",
    },
    Release {
        commit: "a2c778e9",
        webhook_url: "http://127.0.0.1:36859",
        jwks_url: "http://127.0.0.1:46763/keys",
    },
    RELEASE_85139B1B,
];

const RELEASE_85139B1B: Release = Release {
    commit: "85139b1b",
    webhook_url: "http://127.0.0.1:34335",
    jwks_url: "http://127.0.0.1:40257/keys",
};

/// The same server, after it has filled a backup folder.
const WITH_BACKUP_FOLDER: Release = Release { commit: "85139b1b-backups", ..RELEASE_85139B1B };

/// The archive's secrets, and the release's answers.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    made_at_ms: i64,
    claims: Value,
    secret: String,
    copy_secret: String,
    recovery_seed: String,
    wallets: [RecordedWallet; 2],
    keys: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordedWallet {
    name: String,
    #[serde(rename = "type")]
    key_type: String,
    chain: String,
    public_key: String,
    card: String,
    remaining: String,
}

struct ArchivedServer {
    server: Server,
    installation: Installation,
    manifest: Manifest,
    /// A new login to the archived account.
    token: String,
}

impl ArchivedServer {
    async fn start(release: Release) -> Self {
        Self::start_after(release, |_| {}).await
    }

    /// Calls `prepare` before this build's server first runs.
    async fn start_after(release: Release, prepare: impl FnOnce(&Installation)) -> Self {
        let mut installation = Installation::empty().await;
        archives::unpack(&format!("wallet-server-{}", release.commit), &installation.path("."));
        for entry in fs::read_dir(installation.path("server")).unwrap() {
            let entry = entry.unwrap();
            fs::rename(entry.path(), installation.path(".").join(entry.file_name())).unwrap();
        }

        // The issuer stays, because the wallets' names derive from it. It is never contacted.
        let url = &installation.services.url;
        installation.edit(release.webhook_url, &format!("{url}/events"));
        installation.edit(release.jwks_url, &format!("{url}/keys"));

        let manifest: Manifest = serde_json::from_str(&installation.read("manifest.json")).unwrap();
        installation.keys = manifest.keys.clone();

        let mut claims = manifest.claims.clone();
        claims["exp"] = (Timestamp::now().as_second() + 3600).into();
        let token = signed_token(1, &claims);

        prepare(&installation);
        Self { server: installation.run(), installation, manifest, token }
    }

    /// Signs a payment of a percentage of the wallet's limit, and verifies the signature under the
    /// recorded public key.
    async fn pay(
        &self,
        device: &Device,
        wallet: &RecordedWallet,
        percent: u64,
    ) -> Result<(), PartyError> {
        let stored = device.party(&self.server).await.wallet(&wallet.name).await?;
        let public = stored.public().public_key();
        assert_eq!(hex::encode(&public), wallet.public_key);

        let idempotency_key = format!("today-{percent}");
        if wallet.key_type == "ed25519" {
            return device.pay(&self.server, &idempotency_key, SOL / 100 * percent).await;
        }

        let mut item = ether_payment(31337, ETHER / 100 * u128::from(percent));
        item.path = DerivationPath::new([]).unwrap();
        let digest = Message::from_digest(keccak256(&item.preimage).0);
        let signature = device.sign(&self.server, &idempotency_key, item).await?;

        let signature = Signature::from_compact(&signature).unwrap();
        let public = PublicKey::from_slice(&public).unwrap();
        signature.verify(digest, &public).unwrap();
        Ok(())
    }
}

fn secret(text: &str) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(hex::FromHex::from_hex(text).unwrap())
}

#[tokio::test]
async fn the_archived_server_keeps_its_keys_account_and_charges() {
    for release in RELEASES.into_iter().chain([WITH_BACKUP_FOLDER]) {
        assert_keys_account_and_charges(&ArchivedServer::start(release).await).await;
    }
}

#[tokio::test]
async fn the_archived_backup_folder_restores_the_wallets_with_their_charges() {
    let archive = ArchivedServer::start_after(WITH_BACKUP_FOLDER, |installation| {
        for database in ["wallets.db", "vault.db"] {
            fs::remove_file(installation.path(database)).unwrap();
        }
        assert_eq!(installation.succeeds("restore")["wallets"], 2);
    })
    .await;
    assert_keys_account_and_charges(&archive).await;
    assert_devices_sign(&archive).await;
}

async fn assert_keys_account_and_charges(archive: &ArchivedServer) {
    let ArchivedServer { server, installation, manifest, token } = archive;

    assert_eq!(installation.succeeds("check"), manifest.keys);
    assert_eq!(installation.succeeds("verify")["verified"], true);

    let account = get(&format!("{}/v1/account", server.url), token).await.json();
    let age_ms = Timestamp::now().as_millisecond() - manifest.made_at_ms;
    for wallet in &manifest.wallets {
        assert!(account["wallets"].as_array().unwrap().contains(&wallet.name.as_str().into()));

        let limits = limits(server, &Device::new(&wallet.name, token)).await;
        let mut limits = limits.as_array().unwrap().iter();
        let limit = limits.find(|limit| limit["chain"] == wallet.chain).unwrap();
        if age_ms < WINDOW_MS - MARGIN_MS {
            assert_eq!(limit["remaining"], wallet.remaining);
        } else if age_ms > WINDOW_MS + WINDOW_MS / 24 {
            assert_eq!(limit["remaining"], limit["amount"]);
        }
    }
}

#[tokio::test]
async fn archived_devices_sign_within_their_limits() {
    for release in RELEASES {
        assert_devices_sign(&ArchivedServer::start(release).await).await;
    }
}

async fn assert_devices_sign(archive: &ArchivedServer) {
    let ArchivedServer { server, installation, manifest, token } = archive;

    for wallet in &manifest.wallets {
        let path = format!("device/{}/{}/15.snapshot", wallet.key_type, wallet.name);
        let file = fs::read(installation.path(&path)).unwrap();
        let records = snapshot::decrypt(&file, &wallet.name, &*secret(&manifest.secret));
        let device = Device::new(&wallet.name, token);
        snapshot::copy_records(&records, device.open_store().await).await;

        Box::pin(device.party(server).await.sync_wallet(&wallet.name)).await.unwrap();
        archive.pay(&device, wallet, 1).await.unwrap();

        let excess = archive.pay(&device, wallet, 101).await;
        assert_matches!(decline(excess), Decline::LimitExceeded(_));
    }
}

#[tokio::test]
async fn the_archived_wallets_are_copied_to_an_adopted_backup_folder() {
    for release in RELEASES {
        let ArchivedServer { server, installation, manifest, .. } =
            ArchivedServer::start(release).await;
        server.stop().await;
        let wallets = installation.succeeds("list");

        fs::create_dir(installation.path("backups")).unwrap();
        installation.configure("[backup]\nfolder = 'backups'");
        let refusal = installation.fails("run", 6);
        assert!(refusal.contains("`adopt-backup-folder`"), "{refusal}");
        installation.succeeds("adopt-backup-folder");
        installation.run().stop().await;
        installation.configure("[database]\npath = 'new.db'\n[vault]\npath = 'new-vault.db'");

        assert_eq!(installation.succeeds("restore")["wallets"], manifest.wallets.len());
        assert_eq!(installation.succeeds("verify")["verified"], true);
        assert_eq!(installation.succeeds("list"), wallets);
    }
}

#[tokio::test]
async fn archived_copies_sign_on_new_devices() {
    for release in RELEASES {
        let archive = ArchivedServer::start(release).await;
        let ArchivedServer { server, manifest, token, .. } = &archive;
        let now_ms = Timestamp::now().as_millisecond().try_into().unwrap();

        for wallet in &manifest.wallets {
            let device = Device::new(&wallet.name, token);
            let copy_secret = CopySecret::from_bytes(secret(&manifest.copy_secret));
            let mut party = device.party(server).await.with_copy_secret(copy_secret);
            let copy = Box::pin(party.fetch_copy(&wallet.name, &server.key)).await.unwrap();
            Box::pin(party.store_copy(copy, now_ms)).await.unwrap();
            drop(party);

            // The next party has the copy's identity.
            let mut party = device.party(server).await;
            Box::pin(party.activate_copy(&wallet.name, &server.key)).await.unwrap();
            drop(party);

            archive.pay(&device, wallet, 1).await.unwrap();
        }
    }
}

#[tokio::test]
async fn archived_cards_recover_the_wallets() {
    for release in RELEASES {
        let archive = ArchivedServer::start(release).await;
        let ArchivedServer { server, manifest, token, .. } = &archive;
        let recovery_key = GuardianKey::from_seed(secret(&manifest.recovery_seed));

        for wallet in &manifest.wallets {
            let card = WalletCard::decode(&URL_SAFE_NO_PAD.decode(&wallet.card).unwrap()).unwrap();
            let device = Device::new(&wallet.name, token);

            let mut party = device.party(server).await;
            while let RecoveryProgress::Waiting { .. } =
                Box::pin(party.recover_with_key(&card, &recovery_key, &guardians())).await.unwrap()
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            drop(party);

            archive.pay(&device, wallet, 1).await.unwrap();
        }
    }
}
