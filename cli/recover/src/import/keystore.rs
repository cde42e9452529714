//! Keystore files of Ethereum and Tron wallets: Web3 Secret Storage, version 3.

use std::num::NonZeroU32;

use alloy_primitives::{Address, B128, B256, Bytes, Keccak256};
use aws_lc_rs::cipher::{AES_128, DecryptingKey, DecryptionContext, UnboundCipherKey};
use aws_lc_rs::{constant_time, pbkdf2};
use quorate_core::group::Secp256k1;
use quorate_host::passphrase::canonical_passphrase;
use quorate_policy::address;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::public_key;
use super::secret::{Form, ImportedSecret, bare};
use crate::Error;

/// The bound on scrypt's `n * r * p`: four times Geth's setting, and about 1 GiB of memory.
const MAX_SCRYPT_COST: u64 = 1 << 23;
/// The bound on PBKDF2's iterations: ten times the highest common setting.
const MAX_ITERATIONS: u32 = 10_000_000;

#[derive(Deserialize)]
struct Keystore {
    address: Option<String>,
    #[serde(alias = "Crypto")]
    crypto: Encrypted,
}

#[derive(Deserialize)]
struct Encrypted {
    cipher: String,
    cipherparams: CipherParams,
    ciphertext: B256,
    #[serde(flatten)]
    kdf: Kdf,
    mac: B256,
}

#[derive(Deserialize)]
struct CipherParams {
    /// Some writers drop its leading zeros.
    iv: Bytes,
}

#[derive(Deserialize)]
#[serde(tag = "kdf", content = "kdfparams", rename_all = "lowercase")]
enum Kdf {
    Scrypt { n: u64, r: u32, p: u32, salt: Bytes },
    Pbkdf2 { c: NonZeroU32, prf: String, salt: Bytes },
}

/// Decrypts a keystore.
pub(super) fn read(text: &str, passphrase: Option<&str>) -> Result<ImportedSecret, Error> {
    let Keystore { address, crypto } = serde_json::from_str(text).map_err(|_| unsupported())?;
    if crypto.cipher != "aes-128-ctr" || crypto.cipherparams.iv.len() > B128::len_bytes() {
        return Err(unsupported());
    }
    let passphrase = passphrase.ok_or_else(|| {
        Error::invalid("the file is an encrypted keystore")
            .hint("pass its passphrase with --passphrase-file")
    })?;

    // Editors add blanks and decompose accents. The MAC shows which form is the right one.
    let canonical = canonical_passphrase(passphrase.as_bytes());
    let mut secret = crypto.decrypt(passphrase.as_bytes())?;
    if secret.is_none() && *canonical != passphrase.as_bytes() {
        secret = crypto.decrypt(&canonical)?;
    }
    let mut secret = secret.ok_or_else(|| {
        Error::invalid("the passphrase does not open the keystore").hint("check --passphrase-file")
    })?;
    let imported = bare(&mut secret, Form::Keystore);

    // The MAC does not cover the IV, so only the address reveals damage to it.
    if let Some(stated) = address
        && contradicts(&stated, &public_key::<Secp256k1>(&imported.secret)?)
    {
        return Err(Error::invalid("the keystore's key does not have the address that it states")
            .hint("the file is damaged; use another copy"));
    }
    Ok(imported)
}

/// Returns whether a text is the Ethereum or Tron address of another key.
fn contradicts(stated: &str, public_key: &[u8]) -> bool {
    let (chain, stated) = match stated.parse::<Address>() {
        Ok(address) => ("ethereum:1", address.to_string()),
        Err(_) if stated.starts_with('T') => ("tron:mainnet", stated.to_owned()),
        Err(_) => return false,
    };
    address::of(chain, "ecdsa", public_key).is_ok_and(|own| !own.eq_ignore_ascii_case(&stated))
}

impl Encrypted {
    /// Returns the secret key, or `None` if the passphrase is wrong.
    fn decrypt(&self, passphrase: &[u8]) -> Result<Option<Zeroizing<[u8; 32]>>, Error> {
        let derived = self.kdf.derive(passphrase)?;
        let (cipher_key, mac_key) = derived.split_at(16);
        let mut mac = Keccak256::new();
        mac.update(mac_key);
        mac.update(self.ciphertext);
        if constant_time::verify_slices_are_equal(&mac.finalize().0, &self.mac.0).is_err() {
            return Ok(None);
        }

        let mut secret = Zeroizing::new(self.ciphertext.0);
        let iv = DecryptionContext::Iv128(B128::left_padding_from(&self.cipherparams.iv).0.into());
        UnboundCipherKey::new(&AES_128, cipher_key)
            .and_then(DecryptingKey::ctr)
            .and_then(|key| key.decrypt(secret.as_mut_slice(), iv).map(|_| ()))
            .map_err(|_| Error::internal("failed to decrypt the keystore"))?;
        Ok(Some(secret))
    }
}

impl Kdf {
    fn derive(&self, passphrase: &[u8]) -> Result<Zeroizing<[u8; 32]>, Error> {
        let too_costly = |bound: String| {
            Error::invalid(format_args!("the keystore's key derivation is too costly: {bound}"))
                .hint("export the key again with the wallet's standard settings")
        };

        let mut derived = Zeroizing::new([0; 32]);
        match self {
            Self::Scrypt { n, r, p, salt } if *n > 1 && n.is_power_of_two() => {
                if n.saturating_mul(u64::from(*r)).saturating_mul(u64::from(*p)) > MAX_SCRYPT_COST {
                    return Err(too_costly(format!("n * r * p exceeds {MAX_SCRYPT_COST}")));
                }
                let log_n = u8::try_from(n.ilog2()).map_err(|_| unsupported())?;
                let params = scrypt::Params::new(log_n, *r, *p).map_err(|_| unsupported())?;
                scrypt::scrypt(passphrase, salt, &params, derived.as_mut_slice())
                    .map_err(Error::internal)?;
            }
            Self::Pbkdf2 { c, prf, salt } if prf == "hmac-sha256" => {
                if c.get() > MAX_ITERATIONS {
                    return Err(too_costly(format!("c exceeds {MAX_ITERATIONS}")));
                }
                let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
                pbkdf2::derive(algorithm, *c, salt, passphrase, derived.as_mut_slice());
            }
            _ => return Err(unsupported()),
        }
        Ok(derived)
    }
}

fn unsupported() -> Error {
    Error::invalid(
        "the keystore is damaged, or is not of version 3 with aes-128-ctr and scrypt or PBKDF2",
    )
    .hint("export the key from the wallet again, as a keystore or in hexadecimal")
}
