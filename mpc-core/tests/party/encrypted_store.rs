//! `EncryptedStore` over the file store.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use quorate_core::Zeroizing;
use quorate_core::io::FileStore;
use quorate_core::party::{EncryptedStore, NodeKeys, RecordStore, check_store};
use tempfile::{TempDir, tempdir};

use super::cluster::now;

const STORE_KEY: [u8; 32] = [1; 32];
const NEW_KEY: [u8; 32] = [2; 32];
const RECORDS: [&str; 3] = ["one", "three", "two"];

fn open(folder: &TempDir, key: &[u8; 32]) -> io::Result<EncryptedStore<FileStore>> {
    now(EncryptedStore::open(FileStore::open(folder.path().join("store"))?, key))
}

fn file(folder: &TempDir, record: &str) -> PathBuf {
    folder.path().join("store").join(record)
}

#[test]
fn the_store_conforms() {
    let folder = tempdir().unwrap();
    now(check_store(async || open(&folder, &STORE_KEY))).unwrap();
}

#[test]
fn files_hide_secrets_and_repeated_values() {
    let folder = tempdir().unwrap();
    let mut store = open(&folder, &STORE_KEY).unwrap();
    let seed = now(NodeKeys::load_or_generate(&mut store)).unwrap().identity.dangerous_to_seed();
    let stored = fs::read(file(&folder, "identity")).unwrap();
    assert!(!stored.windows(8).any(|window| window == &seed[..8]));

    let value = now(store.get("identity")).unwrap().unwrap();
    now(store.put("identity", &value)).unwrap();
    assert_ne!(fs::read(file(&folder, "identity")).unwrap(), stored);
}

#[test]
fn a_wrong_key_or_a_missing_header_fails_at_opening() {
    let folder = tempdir().unwrap();
    now(open(&folder, &STORE_KEY).unwrap().put("one", b"value")).unwrap();
    assert_eq!(open(&folder, &[2; 32]).unwrap_err().kind(), ErrorKind::InvalidData);
    open(&folder, &STORE_KEY).unwrap();

    fs::remove_file(file(&folder, "encryption")).unwrap();
    assert_eq!(open(&folder, &STORE_KEY).unwrap_err().kind(), ErrorKind::InvalidData);
    assert!(!file(&folder, "encryption").exists());
}

#[test]
fn a_changed_truncated_or_swapped_record_is_an_error() {
    let folder = tempdir().unwrap();
    let other = tempdir().unwrap();
    let mut store = open(&folder, &STORE_KEY).unwrap();
    now(store.put("one", b"value")).unwrap();
    now(store.put("two", b"value")).unwrap();
    now(open(&other, &STORE_KEY).unwrap().put("one", b"value")).unwrap();

    let valid = fs::read(file(&folder, "one")).unwrap();
    let swapped = [file(&folder, "two"), file(&other, "one")];
    let mut damaged = swapped.map(|path| fs::read(path).unwrap()).to_vec();
    for position in 0..valid.len() {
        let mut changed = valid.clone();
        changed[position] ^= 1;
        damaged.extend([changed, valid[..position].to_vec()]);
    }
    for bytes in damaged {
        fs::write(file(&folder, "one"), bytes).unwrap();
        assert_eq!(now(store.get("one")).unwrap_err().kind(), ErrorKind::InvalidData);
        assert!(now(store.replace("one", None, b"new")).is_err());
    }
}

#[test]
fn replace_compares_plaintext() {
    let folder = tempdir().unwrap();
    let mut store = open(&folder, &STORE_KEY).unwrap();
    assert!(now(store.replace("one", None, b"first")).unwrap());
    assert!(now(store.replace("one", Some(b"first"), b"second")).unwrap());
    assert!(!now(store.replace("one", Some(b"first"), b"third")).unwrap());
    assert!(!now(store.replace("one", None, b"third")).unwrap());
    assert_eq!(*now(store.get("one")).unwrap().unwrap(), b"second");
}

#[test]
fn the_header_cannot_be_overwritten_or_erased() {
    let folder = tempdir().unwrap();
    let mut store = open(&folder, &STORE_KEY).unwrap();
    for result in [now(store.put("encryption", b"")), now(store.erase("encryption"))] {
        assert_eq!(result.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

/// A store whose process dies before a write.
struct DyingStore {
    store: FileStore,
    writes_left: usize,
}

impl RecordStore for DyingStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        self.store.get(key).await
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.store.list(prefix).await
    }

    async fn create(&mut self, _: &str, _: &[u8]) -> io::Result<bool> {
        panic!("a rotation creates no record")
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.writes_left = self.writes_left.checked_sub(1).ok_or(ErrorKind::Interrupted)?;
        self.store.put(key, value).await
    }

    async fn erase(&mut self, _: &str) -> io::Result<()> {
        panic!("a rotation erases no record")
    }
}

fn rotate(folder: &TempDir, old_key: &[u8; 32], writes_left: usize) -> io::Result<()> {
    let store = DyingStore { store: FileStore::open(folder.path().join("store"))?, writes_left };
    now(EncryptedStore::rotate_key(store, old_key, &NEW_KEY)).map(drop)
}

fn filled_store() -> TempDir {
    let folder = tempdir().unwrap();
    let mut store = open(&folder, &STORE_KEY).unwrap();
    for record in RECORDS {
        now(store.put(record, record.as_bytes())).unwrap();
    }
    folder
}

fn assert_whole(mut store: EncryptedStore<FileStore>) {
    for record in RECORDS {
        assert_eq!(*now(store.get(record)).unwrap().unwrap(), record.as_bytes());
    }
}

fn decrypt_file(folder: &TempDir, record: &str, key: &[u8]) -> Option<Vec<u8>> {
    let bytes = fs::read(file(folder, record)).unwrap();
    let payload = Payload { msg: &bytes[25..], aad: record.as_bytes() };
    let nonce = XNonce::try_from(&bytes[1..25]).unwrap();
    XChaCha20Poly1305::new_from_slice(key).unwrap().decrypt(&nonce, payload).ok()
}

#[test]
fn a_rotation_replaces_the_data_key_and_no_crash_loses_a_record() {
    // The header is written before and after the records.
    let writes = RECORDS.len() + 2;
    for writes_left in 0..=writes {
        for is_repeated in [false, true] {
            let folder = filled_store();
            let old_data_key = decrypt_file(&folder, "encryption", &STORE_KEY).unwrap();
            assert_eq!(rotate(&folder, &STORE_KEY, writes_left).is_ok(), writes_left == writes);
            if is_repeated {
                rotate(&folder, &STORE_KEY, usize::MAX).unwrap();
            } else if writes_left == 0 {
                assert_whole(open(&folder, &STORE_KEY).unwrap());
                continue;
            }

            open(&folder, &STORE_KEY).unwrap_err();
            assert_whole(open(&folder, &NEW_KEY).unwrap());
            assert_eq!(decrypt_file(&folder, "encryption", &NEW_KEY).unwrap().len(), 32);
            assert!(RECORDS.iter().all(|it| decrypt_file(&folder, it, &old_data_key).is_none()));
        }
    }
}

#[test]
fn a_rotation_needs_a_key_of_the_store_and_passes_a_damaged_record() {
    rotate(&tempdir().unwrap(), &STORE_KEY, 0).expect_err("an empty store");
    let folder = filled_store();
    assert_eq!(rotate(&folder, &[3; 32], usize::MAX).unwrap_err().kind(), ErrorKind::InvalidData);

    fs::write(file(&folder, "damaged"), "").unwrap();
    rotate(&folder, &STORE_KEY, usize::MAX).unwrap();
    assert_whole(open(&folder, &NEW_KEY).unwrap());
}

#[test]
fn no_store_is_created_under_zeros_and_a_rotation_repairs_an_old_one() {
    let empty = tempdir().unwrap();
    assert_eq!(open(&empty, &[0; 32]).unwrap_err().kind(), ErrorKind::InvalidInput);
    assert!(!file(&empty, "encryption").exists());

    // The header that 0.1.7 wrote under a wiped key.
    let folder = filled_store();
    let data_key = decrypt_file(&folder, "encryption", &STORE_KEY).unwrap();
    let payload = Payload { msg: &data_key, aad: b"encryption" };
    let header = XChaCha20Poly1305::new(&[0; 32].into()).encrypt(&XNonce::default(), payload);
    fs::write(file(&folder, "encryption"), [&[1][..], &[0; 24], &header.unwrap()].concat())
        .unwrap();

    open(&folder, &[0; 32]).unwrap_err();
    let error = open(&folder, &STORE_KEY).unwrap_err();
    assert!(error.to_string().contains("key of zeros"), "{error}");
    rotate(&folder, &[0; 32], usize::MAX).unwrap();
    assert_whole(open(&folder, &NEW_KEY).unwrap());
}
