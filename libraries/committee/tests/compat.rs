//! The stores and backups that releases wrote. `tests/compat/README.md` describes the archives.
#![cfg(test)]

mod compat {
    use std::net::{Ipv4Addr, TcpListener};
    use std::path::Path;
    use std::{fs, process};

    use k256::ecdsa::signature::Verifier as _;
    use k256::ecdsa::signature::hazmat::PrehashVerifier as _;
    use quorate_committee::{
        Committee, Host, Item, PublicKeyPackage, Purpose, RecoveryKey, Scheme, ShareBackup,
        StoreKey,
    };
    use sha2::{Digest as _, Sha256};
    use tempfile::TempDir;

    /// Each release, with the keys that its members share.
    const RELEASES: [(&str, &[&str]); 3] = [
        ("f1ac19c2", &["bip340", "ecdsa", "ed25519"]),
        ("a2c778e9", &["bip340", "ecdsa", "ed25519"]),
        ("85139b1b", &["bip340", "ecdsa", "ed25519", "imported"]),
    ];
    /// An ECDSA key that was left out when member 3 was replaced.
    const FORGOTTEN: &str = "forgotten";
    const MESSAGE: &[u8] = b"pay 60";

    fn unpack(release: &str) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        quorate_testkit::archives::unpack(&format!("committee-{release}"), folder.path());
        folder
    }

    fn archived_key(folder: &Path, name: &str) -> PublicKeyPackage {
        PublicKeyPackage::decode(&fs::read(folder.join(format!("{name}.public"))).unwrap()).unwrap()
    }

    /// Starts these members with the archived cards, at new addresses.
    async fn start<const N: usize>(folder: &Path, indices: [usize; N]) -> [Committee; N] {
        // On a loopback address of its own, no other test takes a port before its member does.
        let [.., high, low] = process::id().to_be_bytes();
        let listeners = [(); 3].map(|()| TcpListener::bind((Ipv4Addr::new(127, 98, high, low), 0)));
        let addresses = listeners.map(|listener| listener.unwrap().local_addr().unwrap());
        let mut members = String::new();
        let archived = fs::read_to_string(folder.join("members.txt")).unwrap();
        for (line, address) in archived.lines().zip(addresses) {
            members += &format!("{} {address}\n", line.rsplit_once(' ').unwrap().0);
        }

        let mut committees = Vec::new();
        for index in indices {
            let store = folder.join(format!("member-{index}"));
            let host = Host::open(store, StoreKey::take(&mut [7; 32])).await.unwrap();
            let address = addresses[index.checked_sub(1).unwrap()];
            let approve = async |_| Ok::<(), String>(());
            let started =
                host.with_time_scale(30).start(address, members.parse().unwrap(), approve);
            committees.push(started.await.unwrap());
        }
        committees.try_into().unwrap()
    }

    /// Signs, and verifies under the archived key with k256 or ed25519-dalek.
    async fn sign(committee: &Committee, folder: &Path, name: &str) {
        let key = archived_key(folder, name);
        let scheme = match key.purpose() {
            Purpose::Ecdsa | Purpose::EcdsaRaw => Scheme::EcdsaSha256,
            Purpose::Ed25519 => Scheme::Ed25519,
            Purpose::Bip340 => Scheme::TaprootScriptPath,
        };
        let item = Item::new(scheme, "m".parse().unwrap(), MESSAGE);
        let signature = committee.sign(name, item).await.unwrap().to_bytes();

        let public_key = key.public_key();
        match key.purpose() {
            Purpose::Ecdsa | Purpose::EcdsaRaw => {
                let key = k256::ecdsa::VerifyingKey::from_sec1_bytes(&public_key).unwrap();
                let signature = k256::ecdsa::Signature::from_slice(&signature).unwrap();
                key.verify(MESSAGE, &signature).unwrap();
            }
            Purpose::Ed25519 => {
                let key = ed25519_dalek::VerifyingKey::try_from(public_key.as_slice()).unwrap();
                key.verify_strict(MESSAGE, &signature.into()).unwrap();
            }
            Purpose::Bip340 => {
                let x_only = public_key.last_chunk::<32>().unwrap();
                let key = k256::schnorr::VerifyingKey::try_from(x_only.as_slice()).unwrap();
                let tag = Sha256::digest("TapSighash");
                let digest = Sha256::digest([tag.as_slice(), tag.as_slice(), MESSAGE].concat());
                let signature = k256::schnorr::Signature::try_from(signature.as_slice()).unwrap();
                key.verify_prehash(&digest, &signature).unwrap();
            }
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_archived_members_sign_refresh_and_finish_a_replacement() {
        for (release, keys) in RELEASES {
            check_members(unpack(release).path(), keys).await;
        }
    }

    async fn check_members(folder: &Path, keys: &[&str]) {
        for pair in [[1, 2], [2, 3], [3, 1]] {
            let members = start(folder, pair).await;
            for name in keys {
                assert_eq!(members[0].key(name).unwrap(), archived_key(folder, name));
                sign(&members[0], folder, name).await;
            }
            for member in members {
                member.shutdown().await;
            }
        }

        let [first, second, third] = start(folder, [1, 2, 3]).await;
        assert_eq!(first.keys_to_replace(), [FORGOTTEN]);
        assert_eq!(first.replace_all().await.unwrap(), [FORGOTTEN]);
        assert!(first.keys_to_replace().is_empty());
        let refreshed = first.refresh("ecdsa").await.unwrap();
        assert!(refreshed.epoch() > archived_key(folder, "ecdsa").epoch());

        second.shutdown().await;
        for name in ["ecdsa", FORGOTTEN] {
            sign(&first, folder, name).await;
        }
        first.shutdown().await;
        third.shutdown().await;
    }

    #[test]
    fn the_imported_key_has_the_children_of_its_bip_32_test_vector() {
        let key = archived_key(unpack("85139b1b").path(), "imported");
        let xpub = "xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8";
        let xpub: bitcoin::bip32::Xpub = xpub.parse().unwrap();
        let context = bitcoin::secp256k1::Secp256k1::verification_only();
        let child = xpub.ckd_pub(&context, 7.into()).unwrap();
        let derived = key.derive(&"m/7".parse().unwrap()).unwrap();
        assert_eq!(derived.public_key, child.public_key.serialize());
    }

    #[test]
    fn the_archived_backups_verify_and_rebuild_their_keys() {
        for (release, keys) in RELEASES {
            check_backups(unpack(release).path(), keys);
        }
    }

    fn check_backups(folder: &Path, keys: &[&str]) {
        let recovery = RecoveryKey::read(folder.join("recovery.key")).unwrap();
        for name in keys {
            let key = archived_key(folder, name);
            let backups = [1, 2, 3].map(|index| {
                let bytes = fs::read(folder.join(format!("{name}-{index}.backup"))).unwrap();
                ShareBackup::decode(&bytes).unwrap()
            });
            for backup in &backups {
                backup.verify(&key, &recovery.public()).unwrap();
            }
            for pair in backups.windows(2) {
                assert_eq!(*recovery.recover(pair).unwrap().public(), key);
            }
        }
    }
}
