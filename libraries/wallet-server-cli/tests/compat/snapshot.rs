//! Reads a store of the npm package by its documented format, without the package.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use quorate_core::io::FileStore;
use quorate_core::party::RecordStore as _;

/// The first byte of the file, and of its plaintext.
const VERSION: &[u8] = &[1];

pub(super) fn decrypt(file: &[u8], wallet: &str, secret: &[u8]) -> Vec<u8> {
    let material = Salt::new(HKDF_SHA256, &[]).extract(secret);
    let info = ["quorate/wallet-store/v1/", wallet].map(str::as_bytes);
    let key = LessSafeKey::new(material.expand(&info, &AES_256_GCM).unwrap().into());

    let (nonce, ciphertext) = file.strip_prefix(VERSION).unwrap().split_at(NONCE_LEN);
    let nonce = Nonce::try_assume_unique_for_key(nonce).unwrap();
    let mut buffer = ciphertext.to_vec();
    key.open_in_place(nonce, Aad::from(wallet), &mut buffer).unwrap().to_vec()
}

/// Copies the records of a decrypted snapshot, unchanged.
pub(super) async fn copy_records(snapshot: &[u8], mut store: FileStore) {
    let mut rest = snapshot.strip_prefix(VERSION).unwrap();
    while !rest.is_empty() {
        let key = str::from_utf8(take_field(&mut rest)).unwrap();
        store.put(key, take_field(&mut rest)).await.unwrap();
    }
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let length = bytes.split_off(..size_of::<u32>()).unwrap();
    let length = u32::from_be_bytes(length.try_into().unwrap());
    bytes.split_off(..usize::try_from(length).unwrap()).unwrap()
}
