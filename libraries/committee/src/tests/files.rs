//! The members file, the store and backups.

use std::fs;

use quorate_core::group::Secp256k1;
use quorate_core::party::check_store;

use super::cluster::{Cluster, ECDSA, ED25519, policy};
use crate::backup::xprv;
use crate::store::HostStore;
use crate::{
    ErrorKind, Host, Item, Members, RecoveryKey, RecoveryPublicKey, Rotation, Scheme, ShareBackup,
    StoreKey,
};

#[tokio::test(start_paused = true)]
async fn the_members_file_is_read_as_people_save_it() {
    let cluster = Cluster::empty().start_all().await;
    let text = cluster.members_text();
    let marked = format!("\u{feff}{text}");
    let variants: [Vec<u8>; 9] = [
        text.replace('\n', "\r\n\r\n").into(),
        text.replace('\n', " # note\r").into(),
        text.replace(' ', "\t\u{a0}").into(),
        format!("Index;Card;Address\n{};;", text.replace(' ', "\";\"")).into(),
        text.lines().rev().collect::<Vec<_>>().join("\n").into(),
        [b"# Z\xfcrich\n", text.as_bytes()].concat(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        marked.into(),
    ];
    let path = cluster.folder.path().join("members.txt");
    for bytes in variants {
        fs::write(&path, bytes).unwrap();
        assert_eq!(Members::read(&path).unwrap(), cluster.members());
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_members_file_names_its_fault() {
    let cluster = Cluster::empty().start_all().await;
    let [first, second] = [1, 2].map(|index| cluster.cards[&index].to_string());
    for (old, new, message) in [
        ("\n2 ", "\n1 ", "line 2: the index is repeated"),
        ("\n2 ", "\n4 ", "line 2: invalid index"),
        ("\n2 ", "\n#", "found 2 members"),
        (&second, &first, "line 2: the card is repeated"),
        (&second, "abcd", "line 2: invalid card"),
        ("host-2", "host-1", "line 2: the address is repeated"),
        ("host-2", "https://host-2", "line 2: invalid address"),
        (":7100", "", "line 1: invalid address"),
        ("host-2.invalid:7100", "", "line 2: expected"),
    ] {
        let error = cluster.members_text().replace(old, new).parse::<Members>().unwrap_err();
        assert!(error.to_string().starts_with(message), "{error}");
    }

    let unlisted = cluster.open(4).await.unwrap();
    let card = unlisted.card().to_string();
    let started = unlisted.start("127.0.0.1:0", cluster.members(), async |_| Err("no")).await;
    assert!(started.unwrap_err().to_string().contains(&card));
}

#[tokio::test]
#[ignore = "slow: encrypts large records; the core's first tier checks the inner store"]
async fn the_store_conforms() {
    let cluster = Cluster::empty();
    let key = StoreKey::take(&mut [7; 32]);
    check_store(async || HostStore::open(&cluster.path(1), &key).await).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_store_has_no_plaintext_secret_and_needs_its_key() {
    let mut cluster = Cluster::new().await;
    let share = cluster.node(1).turn(1).await.unwrap().worker.party.share(ECDSA).await.unwrap();
    let share = share.view::<Secp256k1>().unwrap().1.dangerous_to_bytes();
    cluster.stop(1).await;
    let keys = cluster.open(1).await.unwrap().keys;
    let records = cluster.records(1);
    for secret in [share, keys.identity.dangerous_to_seed(), keys.exchange.dangerous_to_bytes()] {
        assert!(records.values().flat_map(|bytes| bytes.windows(32)).all(|part| part != *secret));
    }

    let error = Host::open(cluster.path(1), StoreKey::take(&mut [8; 32])).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Store);
    assert_eq!(cluster.records(1), records);

    let path = cluster.folder.path().join("store.key");
    fs::write(&path, "a password of thirty-two letters").unwrap();
    assert!(!StoreKey::read(&path).unwrap_err().to_string().contains("password"));
    fs::write(&path, format!("\u{feff}{}\r\n", "07".repeat(32))).unwrap();
    Host::open(cluster.path(1), StoreKey::read(&path).unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_retry_never_creates_a_store_under_a_wiped_key() {
    let folder = tempfile::tempdir().unwrap();
    let volume = folder.path().join("volume");
    let path = volume.join("state");
    let mut bytes = [7; 32];
    let key = StoreKey::take(&mut bytes);
    Host::open(&path, &key).await.expect_err("the volume is missing");

    fs::create_dir(&volume).unwrap();
    let error = Host::open(&path, StoreKey::take(&mut bytes)).await.unwrap_err();
    assert!(error.to_string().contains("all zeros"), "{error}");
    Host::open(&path, &key).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_signs_after_its_store_key_was_rotated() {
    let mut cluster = Cluster::new().await;
    let [usual, other] = [7, 8].map(|byte| StoreKey::take(&mut [byte; 32]));
    let path = cluster.path(1);
    Host::rotate_store_key(&path, &usual, &other).await.expect_err("the host is running");

    cluster.stop(1).await;
    let rotate = async |old, new| Host::rotate_store_key(&path, old, new).await.unwrap();
    assert_eq!(rotate(&other, &usual).await, Rotation::AlreadyUnderNewKey, "swapped keys");
    assert_eq!(rotate(&usual, &other).await, Rotation::Done);
    cluster.open(1).await.expect_err("the old key");
    assert_eq!(Host::open(&path, &other).await.unwrap().card(), cluster.cards[&1]);

    assert_eq!(rotate(&other, &usual).await, Rotation::Done);
    cluster.restart(1).await;
    cluster.sign(1, ECDSA).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_host_whose_share_is_missing_does_not_start() {
    let mut cluster = Cluster::new().await;
    let share = cluster.records(2).into_keys().find(|name| name.starts_with("share.")).unwrap();
    fs::remove_file(cluster.path(2).join(share)).unwrap();
    let error = cluster.restart_with(2, policy(|_| true)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Store);
}

#[tokio::test(start_paused = true)]
async fn the_backups_of_all_hosts_share_a_folder_and_rebuild_every_key() {
    let cluster = Cluster::new().await;
    let recovery = RecoveryKey::create(cluster.folder.path().join("recovery.key")).unwrap();
    let recipient = recovery.public();
    let folder = cluster.folder.path().join("backups");
    let error = cluster.host(1).backup_all(folder.join("deeper"), &recipient).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot back up key ecdsa and 1 more"), "{error}");

    let first = cluster.host(1).backup_all(&folder, &recipient).await.unwrap();
    let third = cluster.host(3).backup_all(&folder, &recipient).await.unwrap();
    let kept = fs::read(&first[1]).unwrap();
    fs::write(&first[0], "damaged").unwrap();
    assert_eq!(cluster.host(1).backup_all(&folder, &recipient).await.unwrap(), first);
    assert_eq!(fs::read(&first[1]).unwrap(), kept);
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 4);

    for (position, name) in [ECDSA, ED25519].into_iter().enumerate() {
        let backups = [&first[position], &third[position]]
            .map(|file| ShareBackup::decode(&fs::read(file).unwrap()).unwrap());
        assert_eq!(
            *recovery.recover(&backups).unwrap().public(),
            cluster.host(2).key(name).unwrap()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_store_stops_only_its_host() {
    let mut cluster = Cluster::new().await;
    let mut records = cluster.records(2);
    let swapped = records.iter().find(|(name, _)| name.starts_with("replay.")).unwrap().1.clone();
    records.retain(|name, _| name != ".lock" && !name.starts_with("replay."));
    for (name, bytes) in &records {
        for damaged in [&swapped, &bytes[..bytes.len() - 1], &[]] {
            fs::write(cluster.path(2).join(name), damaged).unwrap();
            let error = cluster.restart_with(2, policy(|_| true)).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Store, "{name}");
        }
        fs::write(cluster.path(2).join(name), bytes).unwrap();
    }

    cluster.restart(2).await;
    let share = records.keys().find(|name| name.starts_with("share.ed25519.")).unwrap();
    fs::write(cluster.path(2).join(share), swapped).unwrap();
    cluster.attempt(1, 2, ED25519).await.expect("signing reads no record");
    cluster.host(1).refresh(ED25519).await.unwrap_err();
    assert_eq!(cluster.node(2).check_running().unwrap_err().kind(), ErrorKind::Store);
    cluster.stop(2).await;
    cluster.sign(1, ED25519).await.unwrap();

    fs::remove_file(cluster.path(2).join("identity")).unwrap();
    assert_eq!(cluster.open(2).await.unwrap_err().kind(), ErrorKind::Store);
}

#[tokio::test(start_paused = true)]
async fn two_backups_rebuild_the_key() {
    let cluster = Cluster::new().await;
    let path = cluster.folder.path().join("recovery.key");
    let text = RecoveryKey::create(&path).unwrap().public().to_string();
    RecoveryKey::create(&path).expect_err("an existing key is kept");
    let recovery = RecoveryKey::read(&path).unwrap();
    let recipient = text.parse().unwrap();
    let backup = async |index, name| {
        let backup = cluster.host(index).backup(name, &recipient).await.unwrap();
        ShareBackup::decode(&backup.encode()).unwrap()
    };

    let recovered = recovery.recover(&[backup(3, ECDSA).await, backup(1, ECDSA).await]).unwrap();
    let private = k256::ecdsa::SigningKey::from_slice(recovered.expose_secret()).unwrap();
    let public = cluster.host(2).key(ECDSA).unwrap().public_key();
    assert_eq!(private.verifying_key().to_sec1_bytes().as_ref(), public);

    let old = backup(1, ED25519).await;
    let key = cluster.host(1).refresh(ED25519).await.unwrap();
    let new = backup(2, ED25519).await;
    new.verify(&key, &recipient).unwrap();
    old.verify(&key, &recipient).unwrap_err();
    let other = RecoveryKey::create(path.with_extension("other")).unwrap();
    new.verify(&key, &other.public()).unwrap_err();
    recovery.recover(&[old, new.clone()]).unwrap_err();
    recovery.recover(&[new.clone(), new]).unwrap_err();

    let mistyped = format!("recovery-{}", "11".repeat(36));
    mistyped.parse::<RecoveryPublicKey>().unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_recovered_ed25519_key_signs_for_its_children() {
    let cluster = Cluster::new().await;
    let recovery = RecoveryKey::create(cluster.folder.path().join("recovery.key")).unwrap();
    let recipient = recovery.public();
    let recover = async |name| {
        let first = cluster.host(1).backup(name, &recipient).await.unwrap();
        let second = cluster.host(3).backup(name, &recipient).await.unwrap();
        recovery.recover(&[first, second]).unwrap()
    };
    let item = |scheme, path: &str| Item::new(scheme, path.parse().unwrap(), *b"sweep");

    let recovered = recover(ED25519).await;
    let key = cluster.host(2).key(ED25519).unwrap();
    for path in ["m", "m/0", "m/7/2147483647"] {
        let item = item(Scheme::Ed25519, path);
        let signature = recovered.sign(&item).unwrap();
        let address = key.derive(&item.path).unwrap().public_key;
        let address = ed25519_dalek::VerifyingKey::try_from(address.as_slice()).unwrap();
        address.verify_strict(b"sweep", &signature.into()).unwrap();
    }

    let other_scheme = recovered.sign(&item(Scheme::TaprootScriptPath, "m"));
    assert_eq!(other_scheme.unwrap_err().kind(), ErrorKind::InvalidInput);
    let other_curve = recover(ECDSA).await.sign(&item(Scheme::Ed25519, "m"));
    assert_eq!(other_curve.unwrap_err().kind(), ErrorKind::InvalidInput);
    key.derive_secret(&[1; 32], &"m/0".parse().unwrap()).expect_err("another key's secret");
}

#[test]
fn the_master_key_matches_test_vector_1_of_bip_32() {
    let [chain_code, secret] = [
        "873dff81c02f525623fd1fe5167eac3a55a049de3d314bb42ee227ffed37d508",
        "e8f32e723decf4051aefac8e2c93c9c5b214313817cdb01a1494b917c8436b35",
    ]
    .map(|digits| hex::decode(digits).unwrap().try_into().unwrap());
    assert_eq!(
        *xprv(&chain_code, &secret),
        "xprv9s21ZrQH143K3QTDL4LXw2F7HEK3wJUD2nW2nRk4stbPy6cq3jPPqjiChkVvvNKmPGJxWUtg6LnF5kejMRNNU3TGtRBeJgk33yuGBxrMPHi"
    );
}

#[tokio::test(start_paused = true)]
async fn a_link_in_a_shared_backup_folder_is_not_written_through() {
    let cluster = Cluster::new().await;
    let recipient = RecoveryKey::create(cluster.folder.path().join("key")).unwrap().public();
    let folder = cluster.folder.path().join("backups");
    let file = cluster.host(1).backup_all(&folder, &recipient).await.unwrap().remove(0);
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink(cluster.path(1).join("identity"), file.with_extension("partial"))
        .unwrap();

    let records = cluster.records(1);
    cluster.host(1).backup_all(&folder, &recipient).await.unwrap();
    assert!(cluster.records(1) == records, "the store has changed");
}
