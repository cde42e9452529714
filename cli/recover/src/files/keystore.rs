//! Keystore files for EVM and Tron wallets: Web3 Secret Storage, version 3.
//!
//! The files of one run share a random passphrase and a salt, so the slow key derivation runs once.
//! Each file has its own random IV.

use std::num::NonZeroU32;

use alloy_primitives::Keccak256;
use aws_lc_rs::{
    cipher::{AES_128, EncryptingKey, EncryptionContext, UnboundCipherKey},
    error::Unspecified,
    pbkdf2,
};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::SecretDirectory;
use crate::{Error, RecoveredKey, RecoveredWallet, Reporter, key::SecretKeyBytes};

/// PBKDF2 is the one function that every implementation must support. The count is that of the
/// definition's test vector; the strength comes from the passphrase's 128 random bits.
const ITERATIONS: NonZeroU32 = NonZeroU32::MIN.saturating_add(262_143);

/// The keys that a passphrase and a salt give.
struct KeystoreCipher {
    salt: [u8; 32],
    derived: Zeroizing<[u8; 32]>,
}

/// Writes the files, and returns their description.
pub(super) fn write(
    reporter: &dyn Reporter,
    directory: &SecretDirectory,
    key: &RecoveredKey,
    wallet: &RecoveredWallet,
) -> Result<&'static str, Error> {
    let mut passphrase = Zeroizing::new([0; 32]);
    hex::encode_to_slice(Zeroizing::new(random::<16>()?).as_slice(), passphrase.as_mut_slice())
        .map_err(Error::internal)?;
    // Without a line end, which some programs would take for a part of the passphrase.
    directory.write("passphrase.txt", passphrase.as_slice())?;

    let cipher = KeystoreCipher::new(passphrase.as_slice(), random()?);
    let task =
        reporter.begin("writing keystore files", u64::try_from(wallet.accounts().count()).ok());
    for account in wallet.accounts() {
        let crypto = cipher
            .encrypt(key.secret_at(&account.path)?, random()?)
            .map_err(|_| Error::internal("failed to encrypt a keystore file"))?;
        let address = account.address.strip_prefix("0x").map(str::to_ascii_lowercase);
        let address = address.as_deref().unwrap_or(&account.address);
        let file =
            json!({"version": 3, "id": uuid(random()?), "address": address, "crypto": crypto});
        directory.write(&format!("{}.json", account.name), format!("{file}\n").as_bytes())?;
        task.step();
    }

    Ok(concat!(
        "  main.json           the keystore file of the main address\n",
        "  INDEX.json          that of each deposit address, if --children was given\n",
        "  passphrase.txt      the passphrase of all keystore files; carry it separately",
    ))
}

impl KeystoreCipher {
    fn new(passphrase: &[u8], salt: [u8; 32]) -> Self {
        let mut derived = Zeroizing::new([0; 32]);
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        pbkdf2::derive(algorithm, ITERATIONS, &salt, passphrase, derived.as_mut_slice());
        Self { salt, derived }
    }

    /// Returns the `crypto` object of a keystore file.
    fn encrypt(&self, mut data: SecretKeyBytes, iv: [u8; 16]) -> Result<Value, Unspecified> {
        let (cipher_key, mac_key) = self.derived.split_at(16);
        EncryptingKey::ctr(UnboundCipherKey::new(&AES_128, cipher_key)?)?
            .less_safe_encrypt(data.as_mut_slice(), EncryptionContext::Iv128(iv.into()))?;
        let mut mac = Keccak256::new();
        mac.update(mac_key);
        mac.update(data.as_slice());
        Ok(json!({
            "cipher": "aes-128-ctr", "cipherparams": {"iv": hex::encode(iv)},
            "ciphertext": hex::encode(data.as_slice()), "kdf": "pbkdf2",
            "kdfparams": {"c": ITERATIONS, "dklen": 32, "prf": "hmac-sha256", "salt": hex::encode(self.salt)},
            "mac": hex::encode(mac.finalize()),
        }))
    }
}

fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(Error::internal)?;
    Ok(bytes)
}

/// Formats random bytes as a version 4 UUID.
fn uuid(mut bytes: [u8; 16]) -> String {
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    [&bytes[..4], &bytes[4..6], &bytes[6..8], &bytes[8..10], &bytes[10..]]
        .map(hex::encode)
        .join("-")
}

#[cfg(test)]
mod tests {
    use alloy_primitives::hex;

    use super::*;

    /// The PBKDF2 test vector of the Web3 Secret Storage Definition.
    #[test]
    fn encryption_matches_the_published_vector() {
        let salt = hex!("ae3cd4e7013836a3df6bd7241b12db061dbe2c6785853cce422d148a624ce0bd");
        let secret = hex!("7a28b5ba57c53603b0b07b56bba752f7784bf506fa95edc395f5cf6c7514fe9d");
        let crypto = KeystoreCipher::new(b"testpassword", salt)
            .encrypt(Zeroizing::new(secret), hex!("6087dab2f9fdbbfaddc31a909735c1e6"))
            .unwrap();
        let ciphertext = "5318b4d5bcd28de64ee5559e671353e16f075ecae9f99c7a79a38af5f869aa46";
        assert_eq!(crypto["ciphertext"], ciphertext);
        assert_eq!(
            crypto["mac"],
            "517ead924a9d0dc3124507e3393d175ce3ff7c1e96529c6c555ce9e51205e9b2"
        );
    }
}
