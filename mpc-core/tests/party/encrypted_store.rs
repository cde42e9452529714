//! `EncryptedStore` over the file store.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use quorate_core::io::FileStore;
use quorate_core::party::{EncryptedStore, NodeKeys, RecordStore as _, check_store};
use tempfile::{TempDir, tempdir};

use super::cluster::now;

const STORE_KEY: [u8; 32] = [1; 32];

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
